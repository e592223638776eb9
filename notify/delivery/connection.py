"""Celery's connections to RabbitMQ, which check that a TLS certificate is for the URL's host.

Kombu demands a valid certificate, but accepts one for any name. It can be given a name, but only
one for all URLs of a list. Each class here overrides one layer of kombu or py-amqp, from the socket
up to ``VerifiedConnection``, to pass the name of the current URL down.

``AmqpTransport`` also reads many messages with one system call.
"""

import ssl
from contextlib import suppress
from typing import Any, Final

import amqp.transport
from kombu.connection import Connection as KombuConnection
from kombu.transport import pyamqp

from notify.config.certificates import certificate_problem, verifying_context

# Bytes per read: about thirty short messages, and more than a TLS record.
_READ_SIZE: Final = 32768


class UntrustedServer(OSError):
    """The server's certificate was refused; the message names the server and the reason."""


class TlsSocket(amqp.transport.SSLTransport):
    """Raises ``UntrustedServer``. Its option ``ssl`` holds the arguments of ``_wrap_socket``."""

    def _setup_transport(self) -> None:
        try:
            super()._setup_transport()
        except ssl.SSLCertVerificationError as error:
            name = self.sslopts["name"]
            host = f"[{name}]" if ":" in name else name
            raise UntrustedServer(certificate_problem(error, f"{host}:{self.port}")) from error

    def _wrap_socket(self, sock: Any, name: str, trusted: str | None) -> ssl.SSLSocket:
        return verifying_context(trusted).wrap_socket(
            sock, server_hostname=name, do_handshake_on_connect=False
        )


class AmqpConnection(pyamqp.Connection):
    def Channel(self, *arguments: Any, **options: Any) -> Any:  # type: ignore[override]
        # Imported late: the beat has an application too, but never connects through it.
        from notify.delivery.consumer import GuardedChannel

        return GuardedChannel(*arguments, **options)

    def Transport(
        self, host: str, connect_timeout: float, ssl: Any = False, *rest: Any, **options: Any
    ) -> Any:
        if not ssl:
            return super().Transport(host, connect_timeout, ssl, *rest, **options)
        read_timeout, write_timeout = rest
        return TlsSocket(
            host,
            connect_timeout=connect_timeout,
            ssl=ssl,
            read_timeout=read_timeout,
            write_timeout=write_timeout,
            **options,
        )


class AmqpTransport(pyamqp.Transport):
    Connection = AmqpConnection

    def on_readable(self, connection: Any, loop: Any) -> None:
        """Reads what has arrived at once, and has py-amqp parse it from its buffer.

        By itself py-amqp makes fifteen system calls for each message, and each one hands the
        interpreter to the thread of the event loop.
        """
        transport, arrived = connection.connected and connection.transport, b""
        # A failure shows again in kombu's own read, which knows how to report it.
        if transport:
            with suppress(OSError), transport.having_timeout(0) as sock:
                arrived = sock.recv(_READ_SIZE)
        if not arrived:
            super().on_readable(connection, loop)
            return
        transport._read_buffer += arrived
        # What TLS has decrypted already would not make the socket readable again.
        decrypted = getattr(transport.sock, "pending", lambda: 0)
        while connection.connected and (transport._read_buffer or decrypted()):
            connection.on_inbound_frame(transport.read_frame())

    def establish_connection(self) -> Any:
        """Connects with our TLS options, so that nothing in a URL can turn verification off.

        The transport option ``trusted`` (a PEM file) replaces the authorities of this machine.
        """
        client: Any = self.client
        hostname, encrypted = client.hostname, client.ssl
        if encrypted:
            client.ssl = {"name": hostname, "trusted": client.transport_options.get("trusted")}
        try:
            return super().establish_connection()
        finally:
            # Kombu replaces the name localhost with an address.
            client.hostname, client.ssl = hostname, encrypted


class AmqpsTransport(AmqpTransport, pyamqp.SSLTransport):
    """The same for URLs with amqps."""


class VerifiedConnection(KombuConnection):
    """A connection for one URL or several; kombu chooses the transport anew for each."""

    def get_transport_cls(self) -> Any:
        usual = super().get_transport_cls()
        ours = {pyamqp.Transport: AmqpTransport, pyamqp.SSLTransport: AmqpsTransport}
        return ours.get(usual, usual)

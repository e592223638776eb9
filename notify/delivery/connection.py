"""Celery's connections to RabbitMQ: kombu's, which trust less.

- Over TLS the server must have a certificate for the host of the URL. Kombu asks for a valid one
  and takes it for any name; where it can be told a name, that is one for all URLs of a list.
- A body that a header calls compressed is not unpacked. Kombu does that without a limit, before
  anybody has seen the message: 337 bytes of bzip2 are 0.9 GB (``kombu.message.Message``).
- JSON that is nested too deeply is not parsed: see ``notify.core.message``.
"""

import ssl
from typing import Any

import amqp.transport
from amqp.serialization import PROPERTY_CLASSES, decode_properties_basic
from amqp.spec import Basic
from kombu.connection import Connection as KombuConnection
from kombu.exceptions import DecodeError
from kombu.transport import pyamqp

from notify.config.certificates import certificate_problem, verifying_context
from notify.core.message import check_depth


class Untrusted(OSError):
    """The server is not the one that it should be; the text names it and says why."""


class Message(pyamqp.Message):
    """A message whose body stays as it came."""

    def __init__(self, message: Any, channel: Any = None, **options: Any) -> None:
        if (message.properties.get("application_headers") or {}).get("compression"):
            self.errors: list[Any] = [(DecodeError, DecodeError("is compressed"), None)]
        super().__init__(message, channel=channel, **options)

    def _decode(self) -> Any:
        body = self.body
        check_depth(body if isinstance(body, str) else bytes(body).decode("latin-1"))
        return super()._decode()


class Channel(pyamqp.Channel):
    Message: Any = Message


class TlsTransport(amqp.transport.SSLTransport):
    """A socket that speaks TLS; raises ``Untrusted``. ``ssl`` are the arguments of
    ``_wrap_socket``."""

    def _setup_transport(self) -> None:
        try:
            super()._setup_transport()
        except ssl.SSLCertVerificationError as error:
            name = self.sslopts["name"]
            place = f"[{name}]" if ":" in name else name
            raise Untrusted(certificate_problem(error, f"{place}:{self.port}")) from error

    def _wrap_socket(self, sock: Any, name: str, trusted: str | None) -> ssl.SSLSocket:
        return verifying_context(trusted).wrap_socket(
            sock, server_hostname=name, do_handshake_on_connect=False
        )


class AmqpConnection(pyamqp.Connection):
    Channel = Channel

    def Transport(
        self, host: str, connect_timeout: float, ssl: Any = False, *rest: Any, **options: Any
    ) -> Any:
        if not ssl:
            return super().Transport(host, connect_timeout, ssl, *rest, **options)
        read_timeout, write_timeout = rest
        return TlsTransport(
            host,
            connect_timeout=connect_timeout,
            ssl=ssl,
            read_timeout=read_timeout,
            write_timeout=write_timeout,
            **options,
        )


class Transport(pyamqp.Transport):
    Connection = AmqpConnection

    def establish_connection(self) -> Any:
        """The transport option ``trusted`` (PEM) takes the place of what this machine trusts, and
        nothing in a URL lets a server off."""
        client: Any = self.client
        hostname, encrypted = client.hostname, client.ssl
        if encrypted:
            client.ssl = {"name": hostname, "trusted": client.transport_options.get("trusted")}
        try:
            return super().establish_connection()
        finally:
            # Kombu writes an address over the name localhost.
            client.hostname, client.ssl = hostname, encrypted


class SSLTransport(Transport, pyamqp.SSLTransport):
    """The same for URLs with amqps."""


class Connection(KombuConnection):
    """A connection by URL, or by several: it asks for the transport anew with each of them."""

    def get_transport_cls(self) -> Any:
        usual = super().get_transport_cls()
        ours = {pyamqp.Transport: Transport, pyamqp.SSLTransport: SSLTransport}
        return ours.get(usual, usual)


def read_properties(content: bytes, offset: int) -> tuple[dict[str, Any], int]:
    """What py-amqp reads of a message's properties, and where they end; what it cannot read
    counts as none.

    A property that is not UTF-8, a header that names a time beyond the year 9999, or tables nested
    a thousand levels deep are an exception in the middle of reading from the socket: each delivery
    of that one message would cost the worker its connection, and the messages behind it a delivery.
    """
    try:
        properties, end = decode_properties_basic(content, offset)
    except Exception:
        return {}, len(content)
    return properties, end


def tolerate_unreadable_properties() -> None:
    """From now on, in this process."""
    PROPERTY_CLASSES[Basic.CLASS_ID] = read_properties

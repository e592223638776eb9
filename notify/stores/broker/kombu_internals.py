"""Subclasses that change how kombu, Celery's messaging library, connects and consumes.

They depend on kombu's private parts, so they are kept together in this module.

Kombu demands a valid TLS certificate, but accepts one for any host name. It can be given a name to
check, but only one for all URLs of a cluster. So each layer, from ``AmqpConnection`` up to
``VerifiedConnection``, is overridden to pass down the host name of the current URL. The other
classes add what kombu has no setting for: a prefetch limit per queue, refusing a compressed body,
and the name of a worker's control queue.
"""

from collections.abc import Callable
from typing import Any, Final
from uuid import uuid4

from kombu.connection import Connection as KombuConnection
from kombu.entity import Queue
from kombu.exceptions import ChannelError, DecodeError
from kombu.pidbox import Mailbox as KombuMailbox
from kombu.transport import pyamqp

from notify.config.file_values import files_of
from notify.config.types import SecretFile
from notify.core.text.untrusted_json import check_depth
from notify.runtime.telemetry.rotation import rotating
from notify.stores.broker.amqp_internals import (
    LoginRefused,
    TlsSocket,
    UntrustedServer,
    is_missing_queue,
    read_arrived,
    write_acks,
)

# How many cancelled consumers keep their callbacks. This is more than a worker has queues, since
# all of those may be paused at once.
_CANCELLED_KEPT: Final = 100


class PrefetchQueue(Queue):
    """A queue with its own prefetch limit, which adds its name to each message that it delivers.

    Celery declares the queue at each reconnect. If the queue does not exist, ``on_missing`` is
    first called with its name, and returns whether it may be created. If not, the declaration fails
    and Celery connects again.
    """

    attrs = (*Queue.attrs, ("prefetch", int), ("on_missing", None))  # type: ignore[assignment]
    prefetch: int
    on_missing: Callable[[str], bool]

    def as_dict(self, recurse: bool = False) -> dict[str, Any]:
        """Returns the queue's attributes, which kombu also uses to copy the queue.

        ``celery inspect`` passes ``recurse`` and needs JSON, so the callback is then left out.
        """
        values: dict[str, Any] = super().as_dict(recurse)
        if recurse:
            del values["on_missing"]
        return values

    def declare(self, nowait: bool = False, channel: Any = None) -> Any:
        # Ask on a temporary channel, because RabbitMQ closes the channel if the queue is missing.
        with (channel or self.channel).connection.channel() as asking:
            try:
                asking.queue_declare(self.name, passive=True)
            except ChannelError as error:
                if not (is_missing_queue(error) and self.on_missing(self.name)):
                    raise
        return super().declare(nowait, channel)

    def consume(
        self, consumer_tag: str = "", callback: Any = None, *arguments: Any, **options: Any
    ) -> Any:
        def named(message: Any) -> None:
            message.delivery_info["queue"] = self.name
            callback(message)

        # A consumer keeps the prefetch that its channel had when it began.
        self.channel.basic_qos(0, self.prefetch, False)
        return super().consume(consumer_tag, named, *arguments, **options)


class LimitedMessage(pyamqp.Message):
    """A message that refuses a compressed body, and JSON that is nested too deeply.

    Kombu decompresses without a limit, before any of Notify's code sees the message, and 337 bytes
    of bzip2 can become 0.9 GB (``kombu.message.Message``).
    """

    def __init__(self, message: Any, channel: Any = None, **options: Any) -> None:
        if (message.properties.get("application_headers") or {}).get("compression"):
            self.errors: list[Any] = [(DecodeError, DecodeError("is compressed"), None)]
        super().__init__(message, channel=channel, **options)

    def decode(self) -> Any:
        body = self.body
        check_depth(body if isinstance(body, str) else bytes(body).decode("latin-1"))
        return super().decode()


class LimitedChannel(pyamqp.Channel):
    """A channel that delivers ``LimitedMessage`` objects, and can write several acks at once."""

    Message: Any = LimitedMessage
    write_acks = write_acks
    _cancelled_tags: tuple[str, ...] = ()

    def basic_cancel(self, consumer_tag: str, *arguments: Any, **options: Any) -> Any:
        """Cancels a consumer, but still accepts the messages that were on their way to it.

        py-amqp would requeue them, which marks them as redelivered.
        """
        callback = self.callbacks.get(consumer_tag)
        result = super().basic_cancel(consumer_tag, *arguments, **options)
        if callback:
            self.callbacks[consumer_tag] = callback
            tags = consumer_tag, *self._cancelled_tags
            self._cancelled_tags = tags[:_CANCELLED_KEPT]
            for tag in tags[_CANCELLED_KEPT:]:
                self.callbacks.pop(tag, None)
        return result


class AmqpConnection(pyamqp.Connection):
    """py-amqp's connection, changed to use ``LimitedChannel`` and, for TLS, ``TlsSocket``."""

    def Channel(self, *arguments: Any, **options: Any) -> Any:  # type: ignore[override]
        return LimitedChannel(*arguments, **options)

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
    """Kombu's AMQP transport, with verified TLS, reloaded credentials and fewer system calls."""

    Connection = AmqpConnection

    def on_readable(self, connection: Any, loop: Any) -> None:
        # If nothing could be read, kombu's own read meets the same failure and reports it.
        if not read_arrived(connection):
            super().on_readable(connection, loop)

    def establish_connection(self) -> Any:
        """Connects with our TLS options, so that nothing in a URL can turn verification off.

        The transport option ``trusted`` (a PEM file) replaces the certificate authorities that
        this machine trusts.
        """
        client: Any = self.client
        # If the login or the certificate is refused, ``rotating`` reads these files again, and
        # tries once more if they have changed.
        logins = rotating((client.password_file, client.transport_options.get("trusted")))
        try:
            return logins.call(
                lambda login: self._log_in(*login),
                lambda error: isinstance(error, LoginRefused | UntrustedServer),
            )
        except LoginRefused as error:
            if not any(files_of(client.password_file)):
                raise
            # Celery tries again after this error, and the file may be rotated by then.
            raise ConnectionRefusedError(str(error)) from error

    def _log_in(self, password: SecretFile | None, trusted: str | None) -> Any:
        client: Any = self.client
        hostname, encrypted = client.hostname, client.ssl
        if password is not None:
            client.password = password.get_secret_value()
        if encrypted:
            client.ssl = {"name": hostname, "trusted": trusted}
        try:
            return super().establish_connection()
        finally:
            # Kombu replaces the name localhost with an address.
            client.hostname, client.ssl = hostname, encrypted


class AmqpsTransport(AmqpTransport, pyamqp.SSLTransport):
    """``AmqpTransport`` for URLs with the scheme amqps."""


class VerifiedConnection(KombuConnection):
    """A kombu connection that uses this module's transports, and so verifies host names.

    It may have several URLs, and kombu chooses the transport anew for each.
    """

    password_file: SecretFile | None = None

    @classmethod
    def with_password(cls, password_file: SecretFile | None) -> type["VerifiedConnection"]:
        """Returns a subclass that takes its password from this file, also after a rotation.

        The password is not a transport option, because ``celery inspect`` would show it.
        """
        return type(cls.__name__, (cls,), {"password_file": password_file})

    def get_transport_cls(self) -> Any:
        usual = super().get_transport_cls()
        ours = {pyamqp.Transport: AmqpTransport, pyamqp.SSLTransport: AmqpsTransport}
        return ours.get(usual, usual)


class ControlMailbox(KombuMailbox):
    """Celery's remote-control mailbox, changed to use a new queue for each connection.

    Celery's own queue has a fixed name for each worker, and lives on one node of RabbitMQ. When
    that node dies, the queue can be neither used nor declared again, so no worker of that name
    could connect to the remaining nodes.
    """

    def get_queue(self, hostname: str) -> Queue:
        return Queue(
            f"{hostname}.{uuid4().hex}.{self.namespace}.pidbox",
            exchange=self.exchange,
            durable=False,
            exclusive=True,
            auto_delete=True,
        )

"""The adapter for kombu's internals: the classes of Celery's connections, queues and messages.

Kombu demands a valid TLS certificate, but accepts one for any name. It can be given a name, but
only one for all URLs of a list. So each layer, from ``AmqpConnection`` up to
``VerifiedConnection``, is overridden to pass the name of the current URL down. Kombu has no setting
either for a prefetch per queue, for refusing a compressed body, or for the control queue's name.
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

# More than the queues of one worker, which may all pause at once.
_CANCELLED_KEPT: Final = 100


class PrefetchQueue(Queue):
    """A queue with a prefetch of its own, which writes its name into each message it delivers.

    Celery declares it at each reconnect. If it is missing, ``on_missing`` first gets its name, and
    returns whether it may be declared. If not, Celery connects again.
    """

    attrs = (*Queue.attrs, ("prefetch", int), ("on_missing", None))  # type: ignore[assignment]
    prefetch: int
    on_missing: Callable[[str], bool]

    def as_dict(self, recurse: bool = False) -> dict[str, Any]:
        """Copies take every attribute. ``celery inspect`` asks with ``recurse``, and needs JSON."""
        values: dict[str, Any] = super().as_dict(recurse)
        if recurse:
            del values["on_missing"]
        return values

    def declare(self, nowait: bool = False, channel: Any = None) -> Any:
        # RabbitMQ closes the channel on which it is asked for a missing queue.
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

    Kombu decompresses without a limit, before anybody has seen the message: 337 bytes of bzip2
    become 0.9 GB (``kombu.message.Message``).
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
    Connection = AmqpConnection

    def on_readable(self, connection: Any, loop: Any) -> None:
        # A failure shows again in kombu's own read, which knows how to report it.
        if not read_arrived(connection):
            super().on_readable(connection, loop)

    def establish_connection(self) -> Any:
        """Connects with our TLS options, so that nothing in a URL can turn verification off.

        The transport option ``trusted`` (a PEM file) replaces the authorities of this machine.
        """
        client: Any = self.client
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
    """The same for URLs with amqps."""


class VerifiedConnection(KombuConnection):
    """A connection for one URL or several; kombu chooses the transport anew for each."""

    password_file: SecretFile | None = None

    @classmethod
    def with_password(cls, password_file: SecretFile | None) -> type["VerifiedConnection"]:
        """A subclass that follows this file. ``celery inspect`` would show a transport option."""
        return type(cls.__name__, (cls,), {"password_file": password_file})

    def get_transport_cls(self) -> Any:
        usual = super().get_transport_cls()
        ours = {pyamqp.Transport: AmqpTransport, pyamqp.SSLTransport: AmqpsTransport}
        return ours.get(usual, usual)


class ControlMailbox(KombuMailbox):
    """Has a new queue for each connection.

    Celery's is one for each worker and lives on one node of RabbitMQ. When that node dies, the
    queue can be neither used nor declared again, and no worker of that name could connect to
    the nodes that are left.
    """

    def get_queue(self, hostname: str) -> Queue:
        return Queue(
            f"{hostname}.{uuid4().hex}.{self.namespace}.pidbox",
            exchange=self.exchange,
            durable=False,
            exclusive=True,
            auto_delete=True,
        )

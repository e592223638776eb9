"""A blocking connection to RabbitMQ, built on pika, in which every wait has a deadline.

Publishing, declaring and counting queues, and consuming outside Celery all use it. It has one AMQP
channel in confirm mode, so RabbitMQ acknowledges or refuses each published message. ``connect``
opens a connection to the first node that responds.

pika does its I/O and calls back only while its loop runs. The thread that owns the connection runs
that loop one step at a time (``run``), so that every wait can have a deadline.
"""

import logging
import time
from collections import deque
from collections.abc import Callable, Iterator
from itertools import takewhile
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import pika
from pika.exceptions import (
    ChannelClosedByBroker,
    ChannelClosedByClient,
    ProbableAccessDeniedError,
    ProbableAuthenticationError,
)

from notify.config import BrokerSettings
from notify.config.certificates import certificate_problem, verifying_context
from notify.core.message import Message
from notify.errors import (
    BrokerBlocked,
    BrokerUnavailable,
    BrokerUntrusted,
    NotifyError,
    PublishError,
    QueueFull,
    Unconfirmed,
    Unroutable,
)
from notify.runtime.telemetry.logs import recurring
from notify.runtime.telemetry.rotation import rotating
from notify.stores.broker.pika_internals import JoiningConnection, MessageProperties, SteppedLoop

log = logging.getLogger(__name__)

_PORTS: Final = {"amqp": 5672, "amqps": 5671}
_NOT_FOUND: Final = 404
# The highest value that RabbitMQ allows for max_message_size.
_LARGEST_BODY: Final = 512 * 1024 * 1024
_CLOSE_TIMEOUT: Final = 1.0
# Seconds without a message after which ``drain`` asks RabbitMQ whether the queue is empty.
_DRAINED_AFTER: Final = 1.0
# A refusal (nack) on a channel that is younger than this many seconds means that the queue is full.
# On an older channel it may have another cause; see ``Connection.doubtful``.
_FRESH_CHANNEL: Final = 1.0


class Connection:
    """A connection for one thread at a time; other threads may only call ``wake``.

    After any failure ``lost`` holds the error. A lost connection is replaced, never repaired.
    """

    def __init__(
        self, broker: BrokerSettings, url: str, timeout: float, *, consumer: str = ""
    ) -> None:
        """Connects to one node, allowing ``timeout`` seconds for each address of its host.

        ``consumer`` is the name under which RabbitMQ lists a consumer's connection. Only such a
        connection has heartbeats, because only a consumer keeps calling ``run``. Raises
        ``BrokerUnavailable``.
        """
        self.url = url
        self.lost: BrokerUnavailable | None = None
        self.blocked = ""
        """RabbitMQ's reason for blocking publishers, or "" while they are not blocked."""
        self.cancelled = False
        self.answers: list[tuple[Any, NotifyError | None]] = []
        """Finished publishes for the caller to collect: each one's key, and its error or None."""
        self.unconfirmed: dict[int, tuple[Any, str, Message]] = {}
        """The key, exchange and message of each unconfirmed publish, by delivery tag."""
        self.unconfirmed_bytes = 0
        self._tag = 0
        self._returned: dict[str, str] = {}
        self._channel: Any = None
        self._loop = SteppedLoop()
        try:
            # If the login or the certificate is refused, ``rotating`` reads the password's file and
            # the CA file again, and tries once more if they have changed.
            self._connection = rotating((url, broker.ca_file)).call(
                lambda login: self._connect(_parameters(broker, *login, timeout, consumer)),
                _is_refusal,
            )
        except BaseException:
            self._loop.close()
            raise
        try:
            self._connection.add_on_close_callback(self._on_closed)
            self._connection.add_on_connection_blocked_callback(self._on_blocked)
            self._connection.add_on_connection_unblocked_callback(self._on_unblocked)
            self._open_channel(time.monotonic() + timeout)
        except BaseException:
            self.abort()
            raise
        self.opened = time.monotonic()

    def _connect(self, parameters: pika.ConnectionParameters) -> Any:
        done: list[Any] = []
        JoiningConnection.create_connection(
            [parameters], on_done=done.append, custom_ioloop=self._loop
        )
        while not done:
            self._loop.step()
        if isinstance(done[0], JoiningConnection):
            return done[0]
        # pika reports one wrapped error for each address.
        errors = [getattr(each, "exception", each) for each in done[0].exceptions]
        host = f"[{parameters.host}]" if ":" in parameters.host else parameters.host
        for error in errors:
            if problem := certificate_problem(error, f"{host}:{parameters.port}"):
                raise BrokerUntrusted(f"RabbitMQ: cannot connect: {problem}") from error
        problem = f"cannot connect to {host}:{parameters.port}: {_reason(errors[-1])}"
        # pika also blames the login if the server stops during the handshake or lacks the virtual
        # host, so only the text shows a real refusal.
        refused = "refused for user" in problem or "ACCESS_REFUSED" in problem
        # A ``lasting`` error is one that waiting will not cure.
        raise BrokerUnavailable(f"RabbitMQ: {problem}").lasting_if(refused) from errors[-1]

    def _open_channel(self, deadline: float) -> None:
        opened: list[Any] = []
        self._channel, self._tag = self._connection.channel(on_open_callback=opened.append), 0
        self._channel.add_on_close_callback(self._on_channel_closed)
        self._channel.add_on_return_callback(self._on_return)
        self._wait_for(opened, deadline)
        self.call("confirm_delivery", self._on_confirm, deadline=deadline)

    def renew_channel(self, deadline: float) -> None:
        """Replaces the channel, which ends its consumers. No publish may be unconfirmed.

        Raises ``BrokerUnavailable``.
        """
        closed: list[Any] = []
        if self.lost is None:
            self._channel.add_on_close_callback(lambda *each: closed.append(each))
            self._channel.close()
        self._wait_for(closed, deadline)
        if self.lost is not None:
            raise self.lost
        self._open_channel(deadline)

    @property
    def doubtful(self) -> bool:
        """Whether a ``QueueFull`` may be the channel's fault, so that a new one is worth a try.

        If a channel was opened while a queue had no leader, RabbitMQ refuses its messages for that
        queue as long as the channel lives. Only a refusal on a new connection is therefore
        believed. While a queue really is full, the caller reconnects about once a second.
        """
        return time.monotonic() - self.opened > _FRESH_CHANNEL

    def call(self, method: str, *arguments: Any, deadline: float, **options: Any) -> Any:
        """Calls a method of pika's channel, and returns RabbitMQ's reply.

        ``deadline`` is on ``time.monotonic``. Raises ``BrokerUnavailable``, whose cause is pika's
        ``ChannelClosedByBroker`` if RabbitMQ refused.
        """
        answers: list[Any] = []
        if self.lost is None:
            getattr(self._channel, method)(*arguments, callback=answers.append, **options)
        self._wait_for(answers, deadline)
        return answers[0].method

    def consume(
        self,
        queue: str,
        on_message: Callable[[Any, Any, bytes], object],
        *,
        prefetch: int,
        deadline: float,
    ) -> None:
        """Starts consuming a queue. ``run`` then calls ``on_message`` for each message.

        The callback gets pika's method frame, the properties and the body.

        ``cancelled`` is set if RabbitMQ ends the consumer. Raises ``BrokerUnavailable``.
        """
        self.call("basic_qos", prefetch_count=prefetch, deadline=deadline)
        self._channel.add_on_cancel_callback(self._on_cancel)
        self.call("basic_consume", queue, lambda _, *each: on_message(*each), deadline=deadline)

    def drain(self, queue: str, *, prefetch: int, timeout: float) -> Iterator[tuple[int, Message]]:
        """Yields a queue's messages with their delivery tags, until the queue is empty.

        At most ``prefetch`` messages are unacknowledged at a time. Those that the caller does not
        ``acknowledge`` return to the queue when the connection closes. Raises ``BrokerUnavailable``
        if RabbitMQ is silent for ``timeout`` seconds.
        """
        received: deque[Any] = deque()
        deadline = time.monotonic() + timeout
        self.consume(
            queue, lambda *each: received.append(each), prefetch=prefetch, deadline=deadline
        )
        while True:
            started = time.monotonic()
            while not received:
                self.run(_DRAINED_AFTER)
                if not received and (self.lost or time.monotonic() > started + _DRAINED_AFTER):
                    left = self.call(
                        "queue_declare", queue, passive=True, deadline=started + timeout
                    )
                    if not left.message_count and not received:
                        return
            method, properties, body = received.popleft()
            values = {name: value for name, value in vars(properties).items() if value is not None}
            headers = values.pop("headers", {})
            message = Message(
                body=body, headers=headers, properties=values, routing_key=method.routing_key
            )
            yield method.delivery_tag, message

    def acknowledge(self, tag: int, *, multiple: bool = False) -> None:
        """Removes a received message from its queue, and with ``multiple`` all before it too.

        If the connection is lost, they stay there.
        """
        if self.lost is None:
            self._channel.basic_ack(tag, multiple)

    def _wait_for(self, answers: list[Any], deadline: float) -> None:
        while not answers:
            if self.lost is not None:
                raise self.lost
            remaining = deadline - time.monotonic()
            if remaining <= 0:
                raise BrokerUnavailable("RabbitMQ: does not answer")
            self.run(remaining)

    def publish(self, key: Any, exchange: str, message: Message) -> None:
        """Hands a message to pika, which sends it during the next calls of ``run``.

        The result appears in ``answers`` with the caller's ``key``. It is None once a majority of
        RabbitMQ's nodes has the message, ``Unroutable`` or ``QueueFull`` if nothing was queued, and
        ``BrokerUnavailable`` if the connection was lost and the outcome is unknown. Raises
        ``ValueError`` if the message cannot be encoded in AMQP.
        """
        if self.lost is not None:
            self.answers.append((key, self.lost))
            return
        # Buffer the message's frames, so that several messages are written together.
        self._connection.joining = True
        try:
            self._channel.basic_publish(
                exchange,
                message.routing_key,
                message.body,
                MessageProperties(message),
                mandatory=True,
            )
        except Exception as error:
            # The error's text may quote the message. pika has sent no part of it.
            raise ValueError(f"no AMQP message: {type(error).__name__}") from None
        finally:
            self._connection.joining = False
        self._tag += 1
        self.unconfirmed[self._tag] = key, exchange, message
        self.unconfirmed_bytes += len(message.body)

    def run(self, seconds: float | None = None) -> None:
        """Sends and receives, waiting at most ``seconds`` for something to do.

        Without ``seconds`` pika's own limit of five seconds applies.
        """
        if self.lost is None:
            self._poll(seconds)

    def _poll(self, seconds: float | None) -> None:
        timer = None if seconds is None else self._loop.call_later(max(0.0, seconds), _nothing)
        try:
            self._connection.flush()
            self._loop.step()
        except Exception as error:
            # pika's own checks fail where a connection is lost at an awkward moment.
            self._on_closed(None, error)
        if timer is not None:
            self._loop.remove_timeout(timer)

    def wake(self) -> None:
        """Makes a waiting ``run`` return. Any thread may call this."""
        self._loop.add_callback_threadsafe(_nothing)

    def timeout_error(self) -> PublishError | BrokerBlocked:
        """The error for a confirm that did not come in time."""
        if self.blocked:
            return BrokerBlocked(f"RabbitMQ does not take messages: {self.blocked}")
        return Unconfirmed()

    def close(self) -> None:
        """Closes the connection with AMQP's handshake, waiting at most a second for RabbitMQ."""
        deadline = time.monotonic() + _CLOSE_TIMEOUT
        if self.lost is None and not self.blocked:
            self._connection.close()
            while not self._connection.is_closed and time.monotonic() < deadline:
                self._poll(deadline - time.monotonic())
        self.abort()

    def abort(self) -> None:
        """Closes the socket without the closing handshake, which RabbitMQ might not answer."""
        if not self._connection.is_closed:
            self._connection.cut()
        self._loop.close()

    def _on_confirm(self, frame: Any) -> None:
        answer = frame.method
        tags = [answer.delivery_tag]
        if answer.multiple:
            # The tags in ``unconfirmed`` are in ascending order.
            tags = list(takewhile(lambda tag: tag <= answer.delivery_tag, self.unconfirmed))
        refused = isinstance(answer, pika.spec.Basic.Nack)
        for tag in tags:
            key, _, message = self.unconfirmed.pop(tag)
            self.unconfirmed_bytes -= len(message.body)
            # RabbitMQ returns an unroutable message before it confirms it. ``_on_return`` has then
            # stored the reason under the message's ``token``, which is its correlation id.
            returned = self._returned.pop(message.token, "") if self._returned else ""
            error = QueueFull() if refused else Unroutable(returned) if returned else None
            self.answers.append((key, error))

    def _on_return(self, _: Any, method: Any, properties: Any, __: bytes) -> None:
        exchange, key = method.exchange, method.routing_key
        unbound = f"no queue is bound to {exchange!r} for {key!r}"
        self._returned[properties.correlation_id] = (
            unbound if exchange else f"there is no queue {key!r}"
        )

    def _on_cancel(self, _: Any) -> None:
        self.cancelled = True

    def _on_channel_closed(self, channel: Any, error: Exception) -> None:
        # If we have closed the channel and the connection is open, ``renew_channel`` is at work,
        # and nothing is lost.
        if not (isinstance(error, ChannelClosedByClient) and self._connection.is_open):
            self._on_closed(channel, error)

    def _on_closed(self, _: Any, error: Exception) -> None:
        """Marks the connection as lost, and fails all unconfirmed publishes.

        Only the first call counts: a closing connection reports its channel first, and then itself.
        """
        if self.lost is not None:
            return
        self.lost = BrokerUnavailable(f"RabbitMQ: connection lost: {_reason(error)}")
        self.lost.__cause__ = error
        missing = ""
        if isinstance(error, ChannelClosedByBroker) and error.reply_code == _NOT_FOUND:
            missing = error.reply_text
        for key, exchange, _message in self.unconfirmed.values():
            # A missing exchange closes the channel, also for messages to other exchanges.
            absent = f"exchange '{exchange}'" in missing
            self.answers.append(
                (key, Unroutable(f"RabbitMQ: {missing}; declare the topology"))
                if absent
                else (key, BrokerUnavailable(str(self.lost)))
            )
        self.unconfirmed.clear()

    def _on_blocked(self, _: Any, frame: Any) -> None:
        self.blocked = frame.method.reason or "it is blocked"

    def _on_unblocked(self, *_: Any) -> None:
        self.blocked = ""


def connect(
    broker: BrokerSettings, *, deadline: float = float("inf"), consumer: str = ""
) -> Connection:
    """Connects to the first of ``broker.urls`` that answers within ``broker.connect_timeout``.

    No URL is tried after ``deadline`` (monotonic). Raises ``BrokerUnavailable``; if any node had a
    bad certificate, ``BrokerUntrusted`` with the problems of all nodes.
    """
    failed: list[BrokerUnavailable] = []
    for url in broker.urls:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            break
        try:
            timeout = min(broker.connect_timeout, remaining)
            connection = Connection(broker, url, timeout, consumer=consumer)
        except BrokerUnavailable as error:
            failed.append(error)
            continue
        for skipped in failed:
            if isinstance(skipped, BrokerUntrusted):
                log.warning("broker not trusted", extra=recurring(problem=str(skipped)))
        return connection
    if any(isinstance(error, BrokerUntrusted) for error in failed):
        raise BrokerUntrusted("; ".join(dict.fromkeys(map(str, failed))))
    # Prefer an error that waiting will not cure, such as a wrong password.
    failed.sort(key=lambda error: error.lasting)
    raise failed[-1] if failed else BrokerUnavailable("RabbitMQ: no time was left to connect")


def _is_refusal(error: Exception) -> bool:
    refused = isinstance(error, BrokerUnavailable) and error.lasting
    return refused or isinstance(error, BrokerUntrusted)


def _parameters(
    broker: BrokerSettings, url: str, trusted: str | None, timeout: float, consumer: str
) -> pika.ConnectionParameters:
    """Returns pika's connection parameters for one node.

    Over TLS the node needs a certificate for the URL's host, signed by one of ``trusted``
    or, by default, by one that this machine trusts. pika's own parser of URLs is not used: it
    rejects a user without a password, and lets a URL weaken that verification.
    """
    parts = urlsplit(url)
    encrypted = parts.scheme == "amqps" or "ssl" in parts.query
    host = parts.hostname or "localhost"
    return pika.ConnectionParameters(
        host=host,
        port=parts.port or _PORTS["amqps" if encrypted else "amqp"],
        virtual_host=unquote(parts.path[1:]) or "/",
        credentials=pika.PlainCredentials(
            unquote(parts.username or "guest"), unquote(parts.password or "guest")
        ),
        ssl_options=pika.SSLOptions(verifying_context(trusted), host) if encrypted else None,
        # No thread would answer heartbeats between publishes; every wait is bounded instead.
        heartbeat=broker.heartbeat if consumer else 0,
        # pika drops the connection at a larger message, which would then block its queue.
        max_inbound_message_body_size=_LARGEST_BODY,
        connection_attempts=1,
        socket_timeout=timeout,
        # This one covers TCP, TLS and the AMQP handshake together.
        stack_timeout=timeout,
        client_properties={"connection_name": consumer or "notify"},
    )


def _reason(error: BaseException) -> str:
    """Returns RabbitMQ's or the operating system's explanation, or else the error's type.

    The text of any other error may contain a secret.
    """
    if isinstance(error, ProbableAuthenticationError | ProbableAccessDeniedError):
        return str(error)
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return getattr(error, "reply_text", "") or type(error).__name__


def _nothing() -> None:
    """A callback that only serves to wake the loop."""

"""Describes the RabbitMQ exchanges, queues, bindings and policies that Notify needs. No I/O.

There are three kinds of queue. Workers consume the *work queues*, of which there is one for each
channel (such as email or SMS) and priority. A *delay queue* keeps a message for a fixed time, as
before a retry, and then returns it to its work queue. The remaining queues carry failed messages,
delivery receipts and other data to the *archiver*, the process that fills the SQL database.

Settings that prevent loss (queue type, dead lettering, overflow) are queue arguments, so a queue
cannot exist without them. Settings that operators tune are policies.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from typing import Any, Final

from notify.core.channels import CHANNEL_NAME
from notify.core.message import EXCHANGE as EXCHANGE
from notify.core.message import Envelope, Message, encode
from notify.core.notification import PRIORITIES
from notify.core.workflows.inbox import INBOX_CHANNEL

RETURN_EXCHANGE: Final = "notify.return"
DEAD: Final = "notify.dead"
RECEIPTS: Final = "notify.receipts"
INBOX: Final = "notify.inbox"
REPLIES: Final = "notify.replies"
CONTENT: Final = "notify.content"
ARCHIVER_QUEUES: Final = (DEAD, RECEIPTS, INBOX, REPLIES, CONTENT)
"""The queues that the archiver may consume. Each is fed by an exchange of the same name."""
# The content queue carries copies of sent messages for the archive. They are dispensable, and must
# not fill the disk that the notifications need.
_CONTENT_LIMITS: Final = {
    "x-max-length-bytes": 128 * 2**20,
    "x-overflow": "reject-publish",
    "x-message-ttl": 86_400_000,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Exchange:
    name: str
    type: str = "topic"
    arguments: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True, slots=True)
class Queue:
    name: str
    arguments: dict[str, Any]


@dataclass(frozen=True, kw_only=True, slots=True)
class Binding:
    exchange: str
    queue: str
    routing_key: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Policy:
    """A RabbitMQ policy for the queues whose names match ``pattern``."""

    name: str
    pattern: str
    definition: dict[str, Any]
    apply_to: str = "queues"

    def covers(self, queue: str) -> bool:
        return re.search(self.pattern, queue) is not None


@dataclass(frozen=True, kw_only=True, slots=True)
class Topology:
    """All that Notify needs in its virtual host, in the order in which to declare it."""

    exchanges: tuple[Exchange, ...]
    queues: tuple[Queue, ...]
    bindings: tuple[Binding, ...]
    delivery_limit: int

    def policies(self, version: tuple[int, ...]) -> tuple[Policy, ...]:
        """Returns the policies for a RabbitMQ of this ``version``, for example (4, 0, 5).

        The archiver's queues, except the content queue, must never drop a message. From 4.0 a
        quorum queue has a delivery limit of 20 unless that is set to -1, a value that earlier
        versions do not know.

        From 4.3 a queue waits a minute before it redelivers what it handed out through a node that
        died; earlier versions do not wait. The policy shortens that wait. This is safe because a
        worker claims each notification in Redis before sending, so a second copy is not sent.

        From 3.12 a policy can be limited to quorum queues. Amazon MQ needs that limit: it adds
        ``ha-mode`` to every policy without it, and quorum queues ignore a policy with ``ha-mode``.
        """
        redelivery = {"consumer-disconnected-timeout": 5000} if version >= (4, 3) else {}
        work = Policy(
            name="notify-work",
            pattern=rf"^notify\.{CHANNEL_NAME.pattern}\.({'|'.join(PRIORITIES)})$",
            definition={"delivery-limit": self.delivery_limit} | redelivery,
            apply_to="quorum_queues" if version >= (3, 12) else "queues",
        )
        dead = replace(
            work,
            name="notify-dead",
            pattern=r"^notify\.(dead|receipts)$",
            definition={"delivery-limit": -1},
        )
        if version < (4, 0):
            return (work,)
        optional = (
            replace(dead, name=each.name.replace(".", "-"), pattern=f"^{re.escape(each.name)}$")
            for each in self.queues
            if each.name in (INBOX, REPLIES)
        )
        return (work, dead, *optional)


def archiver_queues(
    pairs: Sequence[tuple[str, str]], *, replies: bool = False, content: bool = False
) -> tuple[str, ...]:
    """Returns the archiver's queues for an installation with these (channel, priority) pairs.

    ``replies`` says whether any provider passes recipients' replies on to an application, and
    ``content`` whether a channel archives the content of its messages.
    """
    needed = {INBOX: any(channel == INBOX_CHANNEL for channel, _ in pairs), REPLIES: replies}
    needed[CONTENT] = content
    return tuple(name for name in ARCHIVER_QUEUES if needed.get(name, True))


def build(
    pairs: Sequence[tuple[str, str]],
    retry_delays: Sequence[int],
    delivery_limit: int,
    *,
    replies: bool = False,
    content: bool = False,
) -> Topology:
    """The topology with a work queue for each (channel, priority), and the delay queues."""
    archived = archiver_queues(pairs, replies=replies, content=content)
    exchanges = [
        *(Exchange(name=name) for name in archived),
        Exchange(name=EXCHANGE),
        # A delayed message whose work queue is gone goes to the dead-letter queue. Otherwise it
        # would stay at the head of its delay queue, and RabbitMQ stops forwarding from a queue once
        # 32 of its messages are stuck.
        Exchange(name=RETURN_EXCHANGE, arguments={"alternate-exchange": DEAD}),
    ]
    limits = {CONTENT: _CONTENT_LIMITS}
    queues = [
        Queue(name=name, arguments={"x-queue-type": "quorum", **limits.get(name, {})})
        for name in archived
    ]
    bindings = [Binding(exchange=name, queue=name, routing_key="#") for name in archived]

    queues += [Queue(name=work_queue(*pair), arguments=_lossless(DEAD)) for pair in pairs]
    bindings += [
        Binding(exchange=exchange, queue=work_queue(*pair), routing_key=".".join(pair))
        for exchange in (EXCHANGE, RETURN_EXCHANGE)
        for pair in pairs
    ]

    for priority in PRIORITIES:
        for seconds in retry_delays:
            name = delay_queue(priority, seconds)
            arguments = _lossless(RETURN_EXCHANGE) | {"x-message-ttl": seconds * 1000}
            exchanges.append(Exchange(name=name, type="fanout"))
            queues.append(Queue(name=name, arguments=arguments))
            bindings.append(Binding(exchange=name, queue=name, routing_key=""))

    return Topology(
        exchanges=tuple(exchanges),
        queues=tuple(queues),
        bindings=tuple(bindings),
        delivery_limit=delivery_limit,
    )


def _lossless(dead_letter_exchange: str) -> dict[str, Any]:
    """Returns the queue arguments for at-least-once dead lettering, which needs all four."""
    return {
        "x-queue-type": "quorum",
        "x-dead-letter-exchange": dead_letter_exchange,
        "x-dead-letter-strategy": "at-least-once",
        "x-overflow": "reject-publish",
    }


def work_queue(channel: str, priority: str) -> str:
    """The name of the queue that carries a channel's notifications of one priority."""
    return f"notify.{channel}.{priority}"


def direct_to_queue(message: Message) -> tuple[str, Message]:
    """Addresses a message directly to its work queue, and returns the exchange and the message.

    This is for messages that Notify itself publishes. They use RabbitMQ's default exchange, to
    which applications may not write.
    """
    channel, priority = message.routing_key.split(".")
    return "", replace(message, routing_key=work_queue(channel, priority))


def encode_for_queue(envelope: Envelope, *, now: datetime) -> tuple[str, Message]:
    """Encodes an envelope, and routes the message as ``direct_to_queue`` does."""
    return direct_to_queue(encode(envelope, now=now))


def delay_queue(priority: str, seconds: int) -> str:
    """The name of a delay queue, and of the fanout exchange that feeds it."""
    return f"notify.delay.{priority}.{seconds}s"

"""Dead letters: notifications that could not be delivered, and why.

A dead letter reaches the queue ``notify.dead`` in one of two ways. A worker that gives up publishes
one (``from_envelope``, ``encode``), or RabbitMQ dead-letters the original message. The archiver
(the process that writes to the SQL archive) calls ``read``, which accepts both and anything else,
so that no message is lost. An operator can then inspect the dead letter and replay it, which sends
it again under the same id. Each such send is a new *generation*.

The second way relies on these terms:

- A *task* is the original message: a Celery task whose keyword argument is the notification.
- An ``Envelope`` is a decoded task: the notification, with its attempt's number and its times.
- A *work queue* feeds the workers of one channel and priority. A *delay queue* holds retries.
- ``x-death`` is the header in which RabbitMQ notes from which queue it dead-lettered, and why.
"""

import base64
import hashlib
import json
import math
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, NoReturn, Self

from notify.core import message
from notify.core.channels import CHANNELS
from notify.core.kinds import Kind, kind_from_labels
from notify.core.labels import InternalLabels
from notify.core.lifecycle.heartbeats import is_heartbeat
from notify.core.message import EXCHANGE, Envelope, Message, check_id, publishers_headers
from notify.core.notification import ID_PATTERN, PRIORITIES, parse_instant
from notify.core.outcomes import Reason
from notify.core.text.exact_json import ascii_json
from notify.core.text.untrusted_json import TooDeep, read_json
from notify.core.time.times import micros, read_time
from notify.core.workflows.conditions import without_conditions
from notify.errors import InvalidNotification, MessageError

_UNPRINTABLE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]+")
_MAX_DETAIL: Final = 500


@dataclass(frozen=True, kw_only=True, slots=True)
class DeadLetter:
    """A notification that failed permanently, with the data needed for diagnosis and replay.

    ``notification`` is its JSON form as it was found. ``raw`` is the body of a message that
    could not be understood. ``headers`` are the message's, made fit for JSON, for context.
    Each of ``attempts`` holds generation, attempt, at, provider, outcome, reason, detail,
    code and ms. There is personal data in ``recipient``, ``notification``, ``headers`` and
    ``raw``, and nowhere else.
    """

    reason: str
    dead_at: datetime
    id: str | None = None
    generation: int = 1
    attempt: int = 1
    content_hash: str | None = None
    """The hash of the notification's content. The message and the archive call it ``digest``."""
    channel: str | None = None
    priority: str | None = None
    recipient: str | None = None
    detail: str = ""
    notification: dict[str, Any] | None = None
    attempts: tuple[dict[str, Any], ...] = ()
    labels: dict[str, str] = field(default_factory=dict)
    first_queued: datetime | None = None
    headers: dict[str, Any] = field(default_factory=dict)
    raw: bytes | None = None
    trace: str | None = None
    moved: bool = False
    """Whether the notification has normal priority, but was moved to the slower bulk queues as part
    of a burst. The archive keeps this only in the notification's record (the row with its status),
    and not with the dead letter.
    """
    is_second_try: bool = False
    """Whether this was a second try of an undelivered message, through another provider. The
    archive keeps this field, like ``moved``, only in the notification's record.
    """

    @property
    def kind(self) -> Kind:
        """The type of the notification, such as a plain message or a heartbeat (a test message)."""
        if is_heartbeat(self.headers, self.id, self.channel, self.recipient):
            return Kind.HEARTBEAT
        return kind_from_labels(self.id or "", self.channel, self.labels)

    @property
    def provider(self) -> str | None:
        """The provider of the last attempt."""
        name = self.attempts[-1].get("provider") if self.attempts else None
        return name if isinstance(name, str) else None

    @property
    def created_at(self) -> datetime:
        """The earliest time at which the notification is known to have existed."""
        created = read_time((self.notification or {}).get("created_at"))
        return min(filter(None, (created, self.first_queued, self.dead_at)))

    @property
    def is_secret(self) -> bool:
        """Whether the template was marked as secret, as the labels within ``notification`` say."""
        labels = (self.notification or {}).get("labels")
        return isinstance(labels, Mapping) and InternalLabels(labels).is_secret

    def evolve(self, **changes: Any) -> Self:
        return replace(self, **changes)


def from_envelope(
    envelope: Envelope,
    reason: str,
    detail: str,
    attempts: Sequence[Mapping[str, Any]],
    now: datetime,
) -> DeadLetter:
    """Builds the dead letter for a notification that is being given up.

    ``detail`` must not hold personal data.
    """
    notification = envelope.notification
    return DeadLetter(
        id=notification.id,
        generation=envelope.generation,
        attempt=envelope.attempt,
        content_hash=notification.content_hash,
        channel=notification.channel,
        priority=notification.priority,
        recipient=notification.recipient,
        reason=str(reason),
        detail=_one_line(detail),
        notification=notification.to_dict(),
        attempts=tuple(dict(attempt) for attempt in attempts),
        # Leave out the labels that only workers read, including the one for a secret template.
        labels=dict(without_conditions(notification.labels)),
        first_queued=_as_utc(envelope.first_queued),
        dead_at=_as_utc(now),
        trace=envelope.trace,
        moved=envelope.moved,
        is_second_try=envelope.is_second_try,
    )


def identity(letter: DeadLetter, *, accepted: datetime | None = None) -> str:
    """A key that is equal for two copies of the same dead letter.

    If an id was reused for a new notification, passing the time at which that was ``accepted``
    gives its dead letter a different key.
    """
    if letter.id is None:
        content = b"raw\0" + (letter.raw if letter.raw is not None else b"")
        return hashlib.sha256(content).hexdigest()
    key = [letter.id, letter.generation, letter.content_hash, letter.reason]
    if accepted is not None:
        key.append(micros(accepted))
    return hashlib.sha256(_canonical_json(key)).hexdigest()


def _canonical_json(value: Any) -> bytes:
    """JSON in ASCII with sorted names, so that equal values are equal bytes."""
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode("ascii")


def fingerprint(content: bytes) -> str:
    """A substitute hash for content that is not a valid notification."""
    return hashlib.sha256(content).hexdigest()[:32]


def _valid_id(value: Any) -> str | None:
    return value if isinstance(value, str) and ID_PATTERN.fullmatch(value) else None


def _one_line(text: str) -> str:
    return _UNPRINTABLE.sub(" ", text)[:_MAX_DETAIL]


def _as_utc(time: datetime) -> datetime:
    """Converts to UTC. In the years 1 and 9999 that can overflow; then the offset is dropped."""
    try:
        return time.astimezone(UTC)
    except OverflowError:
        return time.replace(tzinfo=UTC)


# The message that a worker publishes: versioned JSON

VERSION: Final = 1
CONTENT_TYPE: Final = "application/vnd.notify.dead+json"
TYPE: Final = "notify.dead"
_SAME_IN_JSON: Final = (
    *("id", "generation", "attempt", "channel", "priority", "recipient"),
    *("reason", "detail", "notification", "attempts", "labels", "trace"),
)


def encode(letter: DeadLetter, *, now: datetime) -> Message:
    """Builds the message for the dead-letter queue. ``letter.headers`` are not included."""
    headers = {
        message.GENERATION: letter.generation,
        message.ATTEMPT: letter.attempt,
        message.REASON: letter.reason,
    }
    optional = {message.ID: letter.id, message.TRACE: letter.trace}
    properties = {
        "content_type": CONTENT_TYPE,
        "content_encoding": "utf-8",
        "delivery_mode": 2,
        "timestamp": int(now.timestamp()),
        "type": TYPE,
    }
    if letter.id:
        properties["message_id"] = letter.id
    values = {name: getattr(letter, name) for name in _SAME_IN_JSON}
    values["v"] = VERSION
    values["digest"] = letter.content_hash
    values["moved"] = letter.moved or None
    values["is_second_try"] = letter.is_second_try or None
    values["dead_at"] = letter.dead_at.isoformat()
    values["first_queued"] = letter.first_queued.isoformat() if letter.first_queued else None
    values["raw"] = None if letter.raw is None else base64.b64encode(letter.raw).decode()
    return Message(
        body=ascii_json(
            {name: values[name] for name in sorted(values) if values[name] is not None}
        ).encode(),
        headers=headers | {name: value for name, value in optional.items() if value},
        properties=properties,
        routing_key=f"{letter.channel or 'unknown'}.{letter.priority or 'unknown'}",
    )


def decode(body: bytes) -> DeadLetter:
    """Reads a body that ``encode`` made. Raises ``MessageError``, naming the field."""
    values = _parse_body(body)
    if not isinstance(values, dict) or values.get("v") != VERSION:
        raise MessageError(f"is not a dead letter of version {VERSION}")
    fields: dict[str, Any] = {}
    for name, reader in _READERS.items():
        try:
            fields[name] = reader(values.get(name))
        except (TypeError, ValueError, InvalidNotification):
            raise MessageError(f"{name}: is missing or not as it should be") from None
    letter = DeadLetter(content_hash=fields.pop("digest"), **fields)
    if letter.id is None and letter.raw is None:
        raise MessageError("id: is missing")
    return letter if letter.content_hash else letter.evolve(content_hash=fingerprint(body))


def _parse_body(body: bytes) -> Any:
    """Parses untrusted JSON. Raises ``MessageError``, also for NaN, which could not be stored."""

    def refuse(constant: str) -> NoReturn:
        raise ValueError(constant)

    try:
        return read_json(body, parse_constant=refuse)
    except TooDeep as error:
        raise MessageError(f"body is {error}") from None
    except ValueError:
        raise MessageError("body is not JSON") from None


def _optional(reader: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda value: None if value is None else reader(value)


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError
    return value


def _reason(value: Any) -> str:
    """Validates a dead letter's reason.

    Accepts any identifier, because a later version may know more reasons.
    """
    if not _text(value).isidentifier() or len(value) > 64:
        raise ValueError
    return str(value)


def _counter(value: Any) -> int:
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value < 2**31:
        raise ValueError
    return value


def _object(value: Any) -> dict[str, Any]:
    if not isinstance(value, dict):
        raise TypeError
    return value


def _time(value: Any) -> datetime:
    time = parse_instant("time", value)
    if time.utcoffset() is None:
        raise ValueError
    return _as_utc(time)


_READERS: Final[dict[str, Callable[[Any], Any]]] = {
    **dict.fromkeys(("channel", "priority", "recipient", "digest", "trace"), _optional(_text)),
    **dict.fromkeys(("generation", "attempt"), _counter),
    "id": _optional(lambda value: _text(_valid_id(value))),
    "reason": _reason,
    "detail": lambda value: _one_line(_text(value or "")),
    "notification": _optional(_object),
    "attempts": lambda value: tuple(_object(attempt) for attempt in value or ()),
    "labels": lambda value: {name: _text(text) for name, text in _object(value or {}).items()},
    "first_queued": _optional(_time),
    "dead_at": _time,
    **dict.fromkeys(("moved", "is_second_try"), lambda value: value is True),
    "raw": _optional(lambda value: base64.b64decode(value, validate=True)),
}


# Reading any message in the dead-letter queue

UNDECODABLE: Final = "notify-undecodable"
"""The key under which the archiver keeps the bytes of a header value that it cannot decode."""
DROPPED: Final = "notify-dropped"
"""The key that counts the headers which were left out to fit the size limit."""
_MAX_HEADERS_BYTES: Final = 16_384
_MAX_HEADER_DEPTH: Final = 6
_MAX_HEADER_NAME: Final = 128
_EARLIEST: Final = datetime(2000, 1, 1, tzinfo=UTC)
_CLOCK_SKEW: Final = timedelta(days=1)
# For each of RabbitMQ's reasons, Notify's reason and the text that precedes the queue's name.
_CAUSES: Final = {
    "rejected": (Reason.INTERNAL_ERROR, "rejected by a worker of"),
    "delivery_limit": (Reason.DELIVERY_LIMIT, "requeued too many times by workers of"),
    "expired": (Reason.EXPIRED, "waited too long in"),
    "maxlen": (Reason.INTERNAL_ERROR, "pushed out by a length limit of"),
}


@dataclass(frozen=True, kw_only=True, slots=True)
class _Death:
    """RabbitMQ's record of dead-lettering a message; ``at`` is exact to the second.

    ``from_publisher`` says that the message came through the exchange to which applications
    publish, so that its headers cannot be trusted.
    """

    queue: str
    reason: str
    from_publisher: bool
    at: datetime | None


def read(
    *,
    body: bytes,
    headers: Mapping[str, Any],
    content_type: str | None,
    routing_key: str,
    now: datetime,
) -> DeadLetter:
    """Makes a dead letter of any message in the dead-letter queue. Never raises.

    A message is trusted as the result of ``encode`` only if it has no ``x-death`` header.
    Applications may not publish to the dead-letter exchange, so a forgery can only arrive by being
    dead-lettered from another queue, which adds that header.
    """
    death = _work_queue_death(headers)
    if death is not None and death.from_publisher:
        # The message came from an application. If it has headers that only Notify may set, keep
        # them for diagnosis under "from-publisher", where no code acts on them.
        trusted = publishers_headers(headers)
        claimed = {name: value for name, value in headers.items() if name not in trusted}
        headers = trusted | ({"from-publisher": claimed} if claimed else {})
    try:
        if content_type == CONTENT_TYPE and headers.keys().isdisjoint(("x-death", UNDECODABLE)):
            letter = decode(body)
        else:
            letter = _read_task(body, headers, routing_key, death, now)
    except Exception as error:  # no message may stop the archiver
        expected = isinstance(error, MessageError)
        problem = str(error) if expected else f"could not be read: {type(error).__name__}"
        letter = _from_headers(headers, routing_key, now).evolve(
            id=_valid_id(headers.get(message.ID)),
            content_hash=fingerprint(body),
            detail=_one_line(problem),
            raw=bytes(body),
        )
    return letter.evolve(headers=_headers_as_json(headers))


def _read_task(
    body: bytes, headers: Mapping[str, Any], routing_key: str, death: _Death | None, now: datetime
) -> DeadLetter:
    """Reads a task message that RabbitMQ dead-lettered.

    Raises ``MessageError`` if the message holds no notification, not even an invalid one.
    """
    if headers.get("task") != message.TASK:
        raise MessageError("is not a notification")
    if headers.get("compression"):
        raise MessageError("body is compressed, and nothing is unpacked")
    try:
        _, keywords, _ = _parse_body(body)
        notification = keywords["notification"]
    except (TypeError, ValueError, KeyError):
        raise MessageError("body is not a task message in JSON") from None
    if not isinstance(notification, dict):
        raise MessageError("notification: must be an object")

    # Use RabbitMQ's time of dead-lettering if it is plausible.
    dead_at = now
    if death and death.at and _EARLIEST < death.at < now + _CLOCK_SKEW:
        dead_at = death.at

    try:
        # ``decode`` raises ``MessageError`` if the task is invalid, and ``check_id`` raises
        # ``InvalidNotification`` if the id is reserved.
        envelope = message.decode(headers, notification)
        if death is not None and death.from_publisher:
            check_id(envelope.notification.id)
    except InvalidNotification as error:
        # An application has used an id that is reserved for Notify's own notifications. That must
        # not be replayed, so it counts as invalid whatever RabbitMQ's reason was.
        reason, detail = Reason.INVALID, str(error)
    except MessageError as error:
        reason, detail = _explain_death(death, str(error), routing_key)
    else:
        reason, detail = _explain_death(death, "", routing_key)
        letter = from_envelope(envelope, reason, detail, (), dead_at)
        moved = letter.priority == "normal" and routing_key.endswith(".bulk")
        return letter.evolve(notification=notification, moved=moved)

    # The notification is invalid. Keep whatever can be read of it.
    known_id, recipient = _valid_id(notification.get("id")), notification.get("recipient")
    return _from_headers(headers, routing_key, dead_at).evolve(
        reason=str(reason),
        detail=_one_line(detail),
        id=known_id,
        content_hash=fingerprint(_canonical_json(notification)),
        recipient=recipient if isinstance(recipient, str) else None,
        notification=notification,
        raw=None if known_id else body,
    )


def _from_headers(headers: Mapping[str, Any], routing_key: str, dead_at: datetime) -> DeadLetter:
    """A dead letter with the little that is known of a message without its body."""
    # Notify's own messages are routed by the name of their queue.
    channel, _, priority = routing_key.removeprefix("notify.").partition(".")
    return DeadLetter(
        reason=str(Reason.UNPARSEABLE),
        generation=_header_counter(headers, message.GENERATION),
        attempt=_header_counter(headers, message.ATTEMPT),
        channel=channel if channel in CHANNELS else None,
        priority=priority if priority in PRIORITIES else None,
        dead_at=_as_utc(dead_at),
    )


def _header_counter(headers: Mapping[str, Any], name: str) -> int:
    value = headers.get(name)
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value < 2**31:
        return 1
    return int(value)


def _work_queue_death(headers: Mapping[str, Any]) -> _Death | None:
    """Returns RabbitMQ's latest record of dead-lettering the message from a work queue.

    Delay queues are ignored, because they dead-letter every retry by design. ``x-death`` lists the
    latest first. ``x-last-death-*`` exists from RabbitMQ 4.0.
    """
    keys = ("queue", "reason", "exchange")
    listed = headers.get("x-death")
    entries = list(listed) if isinstance(listed, list) else []
    for which in ("last", "first"):
        entries.append({key: headers.get(f"x-{which}-death-{key}") for key in keys})
    for entry in entries:
        if not isinstance(entry, Mapping):
            continue
        queue, reason, at = entry.get("queue"), entry.get("reason"), entry.get("time")
        if not (isinstance(queue, str) and isinstance(reason, str) and queue.startswith("notify.")):
            continue
        if queue != "notify.dead" and not queue.startswith("notify.delay."):
            return _Death(
                queue=_one_line(queue),
                reason=_one_line(reason),
                from_publisher=entry.get("exchange") == EXCHANGE,
                at=_as_utc(at) if isinstance(at, datetime) and at.tzinfo else None,
            )
    return None


def _explain_death(death: _Death | None, problem: str, routing_key: str) -> tuple[Reason, str]:
    """Translates RabbitMQ's record of dead-lettering into Notify's reason and detail.

    ``problem`` is set if the notification is invalid. Without a ``death``, no work queue has
    dead-lettered the message, so it is taken to have found no queue.
    """
    suffix = f"; {problem}" if problem else ""
    if death is None:
        return Reason.UNROUTABLE, f"no queue for routing key {routing_key}{suffix}"
    if death.reason == "rejected" and problem:
        return Reason.INVALID, problem
    default = (Reason.INTERNAL_ERROR, f"dead-lettered as {death.reason} from")
    reason, text = _CAUSES.get(death.reason, default)
    return reason, f"{text} {death.queue}{suffix}"


def _headers_as_json(headers: Mapping[Any, Any]) -> dict[str, Any]:
    """Converts AMQP headers to at most 16 kB of JSON; the largest are dropped and counted."""
    safe = {
        _json_key(name): _json_value(value, _MAX_HEADER_DEPTH) for name, value in headers.items()
    }
    if len(json.dumps(safe)) + len(json.dumps({DROPPED: len(safe)})) <= _MAX_HEADERS_BYTES:
        return safe
    sizes = {name: len(json.dumps({name: value})) for name, value in safe.items()}
    total, kept = len(json.dumps({DROPPED: len(sizes)})), set()
    for name in sorted(sizes, key=lambda name: (sizes[name], name)):
        total += sizes[name]
        if total > _MAX_HEADERS_BYTES:
            break
        kept.add(name)
    dropped = {DROPPED: len(safe) - len(kept)} if len(kept) < len(safe) else {}
    return {name: value for name, value in safe.items() if name in kept} | dropped


def _json_key(name: Any) -> str:
    text = name if isinstance(name, str) else repr(name)
    return text[:_MAX_HEADER_NAME]


def _json_value(value: Any, levels: int) -> Any:
    if value is None or isinstance(value, bool | str):
        return value
    # Numbers that some JSON readers would change become text.
    if isinstance(value, int):
        # Some encoders would write pika's subclass of int as "1L".
        return int(value) if abs(value) < 2**63 else hex(value)
    if isinstance(value, float | Decimal):
        return value if isinstance(value, float) and math.isfinite(value) else str(value)
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, bytes | bytearray):
        return {"base64": base64.b64encode(value).decode()}
    if levels == 0:
        return "…"
    if isinstance(value, Mapping):
        return {_json_key(name): _json_value(item, levels - 1) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_json_value(item, levels - 1) for item in value]
    return f"<{type(value).__name__}>"

"""The dead letter as a value, and what makes two of them the same."""

import base64
import hashlib
import json
import math
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, NoReturn, Self

from notify.core import message
from notify.core.message import (
    EXCHANGE,
    Envelope,
    Message,
    TooDeep,
    check_id,
    publishers_headers,
    read_json,
)
from notify.core.notification import CHANNELS, PRIORITIES, parse_instant
from notify.core.outcomes import Reason
from notify.errors import InvalidNotification, MessageError

_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_:-]{0,127}")
_UNPRINTABLE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028\u2029\ud800-\udfff]+")
_MAX_DETAIL: Final = 500

VERSION: Final = 1
CONTENT_TYPE: Final = "application/vnd.notify.dead+json"
TYPE: Final = "notify.dead"

_SAME_IN_JSON: Final = (
    *("id", "generation", "attempt", "digest", "channel", "priority", "recipient"),
    *("reason", "detail", "notification", "attempts", "labels", "trace"),
)


_OURS: Final = "notify."
_DELAY: Final = "notify.delay."
_DEAD: Final = "notify.dead"
_FACTS: Final = ("queue", "reason", "exchange")
_EARLIEST: Final = datetime(2000, 1, 1, tzinfo=UTC)
_CLOCK_SKEW: Final = timedelta(days=1)

_MAX_BYTES: Final = 16_384
_MAX_LEVELS: Final = 6
_MAX_NAME: Final = 128
DROPPED: Final = "notify-dropped"
UNDECODABLE: Final = "notify-undecodable"
"""The name of what stands for a table that could not be read."""


@dataclass(frozen=True, kw_only=True, slots=True)
class DeadLetter:
    """Why a notification is dead, with all that is needed to look into it and to replay it.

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
    digest: str | None = None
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

    @property
    def provider(self) -> str | None:
        """The provider of the last attempt."""
        name = self.attempts[-1].get("provider") if self.attempts else None
        return name if isinstance(name, str) else None

    def evolve(self, **changes: Any) -> Self:
        return replace(self, **changes)


def from_envelope(
    envelope: Envelope,
    reason: Reason,
    detail: str,
    attempts: Sequence[Mapping[str, Any]],
    now: datetime,
) -> DeadLetter:
    """The dead letter of a notification to give up. ``detail`` must not hold personal data."""
    notification = envelope.notification
    return DeadLetter(
        id=notification.id,
        generation=envelope.generation,
        attempt=envelope.attempt,
        digest=notification.digest,
        channel=notification.channel,
        priority=notification.priority,
        recipient=notification.recipient,
        reason=str(reason),
        detail=one_line(detail),
        notification=notification.to_dict(),
        attempts=tuple(dict(attempt) for attempt in attempts),
        labels=dict(notification.labels),
        first_queued=as_utc(envelope.first_queued),
        dead_at=as_utc(now),
        trace=envelope.trace,
    )


def identity(letter: DeadLetter) -> str:
    """What makes two dead letters the same one, whatever else differs between them."""
    if letter.id is None:
        content = b"raw\0" + (letter.raw if letter.raw is not None else b"")
        return hashlib.sha256(content).hexdigest()
    key = [letter.id, letter.generation, letter.digest, letter.reason]
    return hashlib.sha256(canonical(key)).hexdigest()


def canonical(value: Any) -> bytes:
    """JSON in ASCII with sorted names, so that equal values are equal bytes."""
    return json.dumps(value, sort_keys=True, separators=(",", ":")).encode("ascii")


def fingerprint(content: bytes) -> str:
    """A digest for what has none of its own because it is not a valid notification."""
    return hashlib.sha256(content).hexdigest()[:32]


def valid_id(value: Any) -> str | None:
    return value if isinstance(value, str) and _ID.fullmatch(value) else None


def one_line(text: str) -> str:
    return _UNPRINTABLE.sub(" ", text)[:_MAX_DETAIL]


def as_utc(time: datetime) -> datetime:
    """The same instant in UTC; the first or last year with an offset may have none there."""
    try:
        return time.astimezone(UTC)
    except OverflowError:
        return time.replace(tzinfo=UTC)


def encode(letter: DeadLetter, *, now: datetime) -> Message:
    """The message for the queue of the dead. Headers that came with ``letter`` stay behind."""
    headers = {
        message.GENERATION: letter.generation,
        message.ATTEMPT: letter.attempt,
        message.REASON: letter.reason,
    }
    optional = {message.ID: letter.id, message.TRACE: letter.trace}
    return Message(
        body=canonical(_to_dict(letter)),
        headers=headers | {name: value for name, value in optional.items() if value},
        properties=_properties(letter, now),
        routing_key=f"{letter.channel or 'unknown'}.{letter.priority or 'unknown'}",
    )


def _properties(letter: DeadLetter, now: datetime) -> dict[str, Any]:
    properties = {
        "content_type": CONTENT_TYPE,
        "content_encoding": "utf-8",
        "delivery_mode": 2,
        "timestamp": int(now.timestamp()),
        "type": TYPE,
    }
    return properties | ({"message_id": letter.id} if letter.id else {})


def _to_dict(letter: DeadLetter) -> dict[str, Any]:
    values = {name: getattr(letter, name) for name in _SAME_IN_JSON}
    values["dead_at"] = letter.dead_at.isoformat()
    values["first_queued"] = letter.first_queued.isoformat() if letter.first_queued else None
    values["raw"] = None if letter.raw is None else base64.b64encode(letter.raw).decode()
    return {"v": VERSION} | {name: value for name, value in values.items() if value is not None}


def decode(body: bytes) -> DeadLetter:
    """Raises ``MessageError``, naming the field."""
    values = load(body)
    if not isinstance(values, dict) or values.get("v") != VERSION:
        raise MessageError(f"is not a dead letter of version {VERSION}")
    fields: dict[str, Any] = {}
    for name, read in _READERS.items():
        try:
            fields[name] = read(values.get(name))
        except (TypeError, ValueError, InvalidNotification):
            raise MessageError(f"{name}: is missing or not as it should be") from None
    letter = DeadLetter(**fields)
    if letter.id is None and letter.raw is None:
        raise MessageError("id: is missing")
    return letter if letter.digest else letter.evolve(digest=fingerprint(body))


def load(body: bytes) -> Any:
    """JSON from strangers. Raises ``MessageError`` for what could not be written again."""
    try:
        return read_json(body, parse_constant=_refuse)
    except TooDeep as error:
        raise MessageError(f"body is {error}") from None
    except ValueError:
        raise MessageError("body is not JSON") from None


def _refuse(constant: str) -> NoReturn:
    raise ValueError(constant)


def _optional(read: Callable[[Any], Any]) -> Callable[[Any], Any]:
    return lambda value: None if value is None else read(value)


def _text(value: Any) -> str:
    if not isinstance(value, str):
        raise TypeError
    return value


def _reason(value: Any) -> str:
    """Of the closed set, or of the set of a later version."""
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
    return as_utc(time)


_READERS: Final[dict[str, Callable[[Any], Any]]] = {
    **dict.fromkeys(("channel", "priority", "recipient", "digest", "trace"), _optional(_text)),
    **dict.fromkeys(("generation", "attempt"), _counter),
    "id": _optional(lambda value: _text(valid_id(value))),
    "reason": _reason,
    "detail": lambda value: one_line(_text(value or "")),
    "notification": _optional(_object),
    "attempts": lambda value: tuple(_object(attempt) for attempt in value or ()),
    "labels": lambda value: {name: _text(text) for name, text in _object(value or {}).items()},
    "first_queued": _optional(_time),
    "dead_at": _time,
    "raw": _optional(lambda value: base64.b64decode(value, validate=True)),
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Death:
    """One entry: in which queue, why, through which exchange it had come there and, to the second,
    when."""

    queue: str
    reason: str
    exchange: str = ""
    at: datetime | None = None


def read(
    *,
    body: bytes,
    headers: Mapping[str, Any],
    content_type: str | None,
    routing_key: str,
    now: datetime,
) -> DeadLetter:
    """The dead letter in any message: one of our own, a work message, or anything else.

    One of our own was never dead before. Publishers may not write to the exchange of the dead:
    what they publish comes from a queue, and RabbitMQ has noted its death.
    """
    death = work_death(headers)
    foreign = death is not None and death.exchange == EXCHANGE
    if foreign:
        headers = _told_apart(headers)
    try:
        if content_type == CONTENT_TYPE and headers.keys().isdisjoint(("x-death", UNDECODABLE)):
            letter = decode(body)
        else:
            letter = _read_work(body, headers, routing_key, now, death, foreign)
    except MessageError as error:
        letter = _unparseable(body, headers, routing_key, now, str(error))
    except Exception as error:  # nothing that anybody publishes may stop the archiver
        problem = f"could not be read: {type(error).__name__}"
        letter = _unparseable(body, headers, routing_key, now, problem)
    return letter.evolve(headers=context(headers))


def _told_apart(headers: Mapping[str, Any]) -> dict[str, Any]:
    """What only Notify may say stands under ``from-publisher``, where nobody believes it."""
    believed = publishers_headers(headers)
    claimed = {name: value for name, value in headers.items() if name not in believed}
    return believed | ({"from-publisher": claimed} if claimed else {})


def _read_work(
    body: bytes,
    headers: Mapping[str, Any],
    routing_key: str,
    now: datetime,
    death: Death | None,
    foreign: bool,
) -> DeadLetter:
    notification = _notification(body, headers)
    try:
        if "id" not in notification:  # a new one would be made up at every reading
            raise MessageError("id: is missing")
        envelope = message.decode(headers, notification)
        if foreign:
            check_id(envelope.notification.id)
    except InvalidNotification as error:
        # Whatever it died of: it must not be sent again.
        reason, detail = Reason.INVALID, str(error)
        letter = _invalid(body, headers, notification, routing_key, now)
    except MessageError as error:
        reason, detail = cause(death, str(error), routing_key)
        letter = _invalid(body, headers, notification, routing_key, now)
    else:
        reason, detail = cause(death, "", routing_key)
        letter = from_envelope(envelope, reason, detail, (), now)
        letter = letter.evolve(notification=notification)
    return letter.evolve(reason=str(reason), detail=one_line(detail), dead_at=died_at(death, now))


def _notification(body: bytes, headers: Mapping[str, Any]) -> dict[str, Any]:
    if headers.get("task") != message.TASK:
        raise MessageError("is not a notification")
    if headers.get("compression"):
        raise MessageError("body is compressed, and nothing is unpacked")
    try:
        _, keywords, _ = load(body)
        notification = keywords["notification"]
    except (TypeError, ValueError, KeyError):
        raise MessageError("body is not a task message in JSON") from None
    if not isinstance(notification, dict):
        raise MessageError("notification: must be an object")
    return notification


def _invalid(
    body: bytes,
    headers: Mapping[str, Any],
    notification: dict[str, Any],
    routing_key: str,
    now: datetime,
) -> DeadLetter:
    """A work message whose notification or headers are not as they should be."""
    known_id = valid_id(notification.get("id"))
    recipient = notification.get("recipient")
    return _base(headers, routing_key, now).evolve(
        id=known_id,
        digest=fingerprint(canonical(notification)),
        recipient=recipient if isinstance(recipient, str) else None,
        notification=notification,
        raw=None if known_id else body,
    )


def _unparseable(
    body: bytes, headers: Mapping[str, Any], routing_key: str, now: datetime, problem: str
) -> DeadLetter:
    letter = _base(headers, routing_key, now)
    known_id = valid_id(headers.get(message.ID))
    return letter.evolve(
        id=known_id, digest=fingerprint(body), detail=one_line(problem), raw=bytes(body)
    )


def _base(headers: Mapping[str, Any], routing_key: str, now: datetime) -> DeadLetter:
    channel, _, priority = routing_key.partition(".")
    return DeadLetter(
        reason=str(Reason.UNPARSEABLE),
        generation=_header_counter(headers, message.GENERATION),
        attempt=_header_counter(headers, message.ATTEMPT),
        channel=channel if channel in CHANNELS else None,
        priority=priority if priority in PRIORITIES else None,
        dead_at=as_utc(now),
    )


def _header_counter(headers: Mapping[str, Any], name: str) -> int:
    value = headers.get(name)
    if isinstance(value, bool) or not isinstance(value, int) or not 1 <= value < 2**31:
        return 1
    return int(value)


def work_death(headers: Mapping[str, Any]) -> Death | None:
    """The latest death in a work queue."""
    return next((death for death in _deaths(headers) if _is_work(death.queue)), None)


def _deaths(headers: Mapping[str, Any]) -> Iterator[Death]:
    entries = headers.get("x-death")
    for entry in entries if isinstance(entries, list) else ():
        if isinstance(entry, Mapping):
            queue, reason, exchange = (entry.get(what) for what in _FACTS)
            yield from _death(queue, reason, exchange, entry.get("time"))
    for which in ("last", "first"):
        queue, reason, exchange = (headers.get(f"x-{which}-death-{what}") for what in _FACTS)
        yield from _death(queue, reason, exchange, None)


def _death(queue: Any, reason: Any, exchange: Any, at: Any) -> Iterator[Death]:
    if isinstance(queue, str) and isinstance(reason, str):
        time = as_utc(at) if isinstance(at, datetime) and at.tzinfo else None
        yield Death(queue=one_line(queue), reason=one_line(reason), exchange=str(exchange), at=time)


def _is_work(queue: str) -> bool:
    return queue.startswith(_OURS) and not queue.startswith(_DELAY) and queue != _DEAD


def died_at(death: Death | None, now: datetime) -> datetime:
    """When it died, unless the broker's clock is out of its mind."""
    if death and death.at and _EARLIEST < death.at < now + _CLOCK_SKEW:
        return death.at
    return as_utc(now)


def cause(death: Death | None, problem: str, routing_key: str) -> tuple[Reason, str]:
    """Reason and detail; ``problem`` is what is wrong with the notification, if anything."""
    if death is None:
        return Reason.UNROUTABLE, _join(f"no queue for routing key {routing_key}", problem)
    if death.reason == "rejected" and problem:
        return Reason.INVALID, problem
    default = (Reason.INTERNAL_ERROR, f"dead-lettered as {death.reason} from")
    reason, text = _CAUSES.get(death.reason, default)
    return reason, _join(f"{text} {death.queue}", problem)


_CAUSES: Final = {
    "rejected": (Reason.INTERNAL_ERROR, "rejected by a worker of"),
    "delivery_limit": (Reason.DELIVERY_LIMIT, "handed back too many times by workers of"),
    "expired": (Reason.EXPIRED, "waited too long in"),
    "maxlen": (Reason.INTERNAL_ERROR, "pushed out by a length limit of"),
}


def _join(*parts: str) -> str:
    return one_line("; ".join(filter(None, parts)))


def context(headers: Mapping[Any, Any]) -> dict[str, Any]:
    """At most 16 kB of JSON: the largest headers go first, and their number is noted."""
    safe = {_name(name): _plain(value, _MAX_LEVELS) for name, value in headers.items()}
    if len(json.dumps(safe)) + len(json.dumps({DROPPED: len(safe)})) <= _MAX_BYTES:
        return safe
    sizes = {name: len(json.dumps({name: value})) for name, value in safe.items()}
    total, kept = len(json.dumps({DROPPED: len(sizes)})), set()
    for name in sorted(sizes, key=lambda name: (sizes[name], name)):
        total += sizes[name]
        if total > _MAX_BYTES:
            break
        kept.add(name)
    dropped = {DROPPED: len(safe) - len(kept)} if len(kept) < len(safe) else {}
    return {name: value for name, value in safe.items() if name in kept} | dropped


def _name(name: Any) -> str:
    text = name if isinstance(name, str) else repr(name)
    return text[:_MAX_NAME]


def _plain(value: Any, levels: int) -> Any:
    if value is None or isinstance(value, bool | str):
        return value
    if isinstance(value, int | float | Decimal):
        return _number(value)
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, bytes | bytearray):
        return {"base64": base64.b64encode(value).decode()}
    return _nested(value, levels)


def _number(value: int | float | Decimal) -> Any:
    """Numbers that every JSON reader reads as they are; others as text."""
    if isinstance(value, int):
        # pika's own subclass of int would be written as "1L" by some encoders.
        return int(value) if abs(value) < 2**63 else hex(value)
    if isinstance(value, float) and math.isfinite(value):
        return value
    return str(value)


def _nested(value: Any, levels: int) -> Any:
    if levels == 0:
        return "…"
    if isinstance(value, Mapping):
        return {_name(name): _plain(item, levels - 1) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item, levels - 1) for item in value]
    return f"<{type(value).__name__}>"

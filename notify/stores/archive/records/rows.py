"""Converts between ``NotificationRecord`` and the rows of the table ``notifications``.

A record says what became of one notification. Most records come from the workers, but that of a
notification which was given up is derived here from its dead letter. These conversions run for
every notification, so they are written for speed.

The states come in three groups. ``SENT_STATES``: a provider has accepted the notification.
``DEAD_STATES``: it was cancelled, has failed, or has an unknown outcome. ``CLOSED_STATES``: it was
skipped, or has handed its work on to other notifications, as a workflow does to its messages.
"""

import json
from collections.abc import Sequence
from dataclasses import fields, replace
from functools import lru_cache
from hashlib import blake2b
from operator import attrgetter, itemgetter
from typing import Any, Final

from sqlalchemy import Row

from notify.core.channels import CHANNELS, has_phone_numbers, has_segments
from notify.core.copies import CopyRecord, decode_copies, encode_copies
from notify.core.deadletter import DeadLetter
from notify.core.fields.segments import number_of_segments
from notify.core.fields.traces import read_traceparent
from notify.core.kinds import PARENT_KINDS
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.core.lifecycle.status import (
    CLOSED_STATES,
    DEAD_STATES,
    SENT_STATES,
    Ending,
    dead_state,
    is_interruption,
    record_ending,
)
from notify.core.outcomes import Reason
from notify.core.time.times import instant, micros
from notify.formats.recipients import hash_recipient, mask
from notify.formats.recipients.copies import stored_copies
from notify.formats.recipients.routes import calling_code
from notify.stores.archive.columns import clean
from notify.stores.archive.schema import META, NOTIFICATIONS

# The states that a record can have, in order of precedence. A record only ever moves to a later
# one: an email can bounce after it was delivered, and the failure of a duplicate does not undo a
# successful send.
STATES: Final = (State.WAITING, *DEAD_STATES, *CLOSED_STATES, *SENT_STATES)
# Groups of columns: ``_TEXTS`` are cleaned before they are written, ``_PLAIN`` are read unchanged,
# and ``_ENCODED`` must be converted when they are read.
_TEXTS: Final = (
    *("id", "channel", "priority", "recipient", "recipient_key", "template", "callback"),
    *("provider", "provider_id", "reason", "code", "trace", "route", "country"),
)
_get_texts: Final = attrgetter(*_TEXTS)
_PLAIN: Final = (*_TEXTS, "generation", "parts", "segments", "result_cause")
_ENCODED: Final = ("labels", "attempts", "copies", "state", "created_at", "changed_at", "sent_at")
_get_plain: Final = itemgetter(*map(NOTIFICATIONS.c.keys().index, _PLAIN))
_get_encoded: Final = itemgetter(*map(NOTIFICATIONS.c.keys().index, _ENCODED))
_RESULT: Final = NOTIFICATIONS.c.keys().index("result")
_MOVED: Final = NOTIFICATIONS.c.keys().index("moved")
_SECOND_TRY_UNTIL: Final = NOTIFICATIONS.c.keys().index("second_try_until")
_CLICKED_AT: Final = NOTIFICATIONS.c.keys().index("clicked_at")
_IS_SECOND_TRY: Final = NOTIFICATIONS.c.keys().index("is_second_try")
# Reads the three columns that are not part of a record; ``record_row`` explains them.
get_bookkeeping: Final = itemgetter(*map(NOTIFICATIONS.c.keys().index, ("seq", "change", "latest")))
# The fields that ``outcome_row`` writes. ``_get_rest`` reads a record's other compared fields.
_OUTCOME: Final = ("state", "changed_at", "reason", "code")
_get_rest: Final = attrgetter(
    *(
        each.name
        for each in fields(NotificationRecord)
        if each.compare and each.name not in _OUTCOME
    )
)
MAX_TEXT: Final = 256
QUARTER_HOUR: Final = 900_000_000  # in microseconds
# Selects the row of the table ``meta`` with the counter that numbers the records' changes.
CHANGES: Final = META.c.name == "changes"
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


@lru_cache(1024)
def label_key(name: str, value: str) -> int:
    """Returns the 64-bit hash that stands for a label in the table of labels."""
    hashed = blake2b(f"{name}={value}".encode(errors="replace"), digest_size=8)
    return int.from_bytes(hashed.digest(), signed=True)


def record_row(record: NotificationRecord, seq: int, change: int, latest: bool) -> dict[str, Any]:
    """Returns the row of ``notifications`` for a record. Texts are cleaned and cut, not rejected.

    ``seq`` and ``change`` are the numbers of the record's first and last change. ``latest`` says
    whether it is the id's most recent send.
    """
    application, colon, _ = record.id.partition(":")
    texts = _get_texts(record)
    # Checking all texts at once is faster, and nearly no record needs any cleaning.
    together = "".join(filter(None, texts))
    if len(together) > MAX_TEXT or not together.isascii() or "\x00" in together:
        texts = tuple(clean(text, MAX_TEXT) for text in texts)
    return dict(
        zip(_TEXTS, texts, strict=True),
        created_at=micros(record.created_at),
        changed_at=micros(record.changed_at),
        sent_at=micros(record.sent_at),
        clicked_at=micros(record.clicked_at),
        second_try_until=micros(record.second_try_until),
        seq=seq,
        change=change,
        latest=latest,
        generation=record.generation,
        parts=record.parts,
        segments=record.segments,
        moved=record.moved or None,
        is_second_try=record.is_second_try or None,
        copies=copies_column(record.copies),
        state=str(record.state),
        application=application if colon else None,
        labels=_encode(dict(record.labels)) if record.labels else "{}",
        attempts=_encode(record.attempts) if record.attempts else "[]",
    )


def outcome_row(record: NotificationRecord, seq: int, change: int) -> dict[str, Any]:
    """Returns the columns to update if only a record's state, time, reason or code has changed."""
    return {
        "seq": seq,
        "change": change,
        "state": str(record.state),
        "changed_at": micros(record.changed_at),
        "reason": clean(record.reason, MAX_TEXT),
        "code": clean(record.code, MAX_TEXT),
    }


def differ_in_outcome_only(one: NotificationRecord, other: NotificationRecord) -> bool:
    return bool(_get_rest(one) == _get_rest(other))


def copies_column(copies: Sequence[CopyRecord]) -> str | None:
    return _encode(encode_copies(copies)) if copies else None


def label_row(label: tuple[str, str], row: dict[str, Any]) -> dict[str, Any]:
    """Returns the row of ``notification_labels`` for one label of a row of ``notifications``."""
    return {
        "label": label_key(*label),
        "state": row["state"],
        "channel": row["channel"],
        "created_at": row["created_at"],
        "seq": row["seq"],
    }


def record_from_row(row: Row[Any]) -> NotificationRecord:
    """Reads a row that begins with all columns of ``notifications``."""
    # Reading a row's values by position takes a tenth of the time that names take.
    labels, attempts, copies, state, created_at, changed_at, sent_at = _get_encoded(row)
    record = NotificationRecord(
        **dict(zip(_PLAIN, _get_plain(row), strict=True)),
        state=State(state),
        moved=bool(row[_MOVED]),
        result=row[_RESULT] and Result(row[_RESULT]),
        created_at=instant(created_at),
        changed_at=instant(changed_at),
        sent_at=instant(sent_at),
        clicked_at=instant(row[_CLICKED_AT]),
        second_try_until=instant(row[_SECOND_TRY_UNTIL]),
        is_second_try=bool(row[_IS_SECOND_TRY]),
        labels={} if labels == "{}" else json.loads(labels),
        attempts=() if attempts == "[]" else tuple(json.loads(attempts)),
        copies=decode_copies(json.loads(copies)) if copies else (),
    )
    # Correct what an old release has stored, by deriving the state again from the attempts.
    if record.state is State.UNKNOWN and _was_interrupted(record):
        return replace(record, state=dead_state(record_ending(record)))
    return record


def _was_interrupted(record: NotificationRecord) -> bool:
    """Whether the record's state ``unknown`` may really mean that a worker died on a parent.

    A parent, such as a workflow run, only publishes other notifications, and calls no provider.
    Nevertheless, release 0.6 and earlier stored its interruption like a send that got no response.
    """
    # The reason "poison" means that workers have died on the notification repeatedly.
    is_poison = record.reason == Reason.POISON and record.kind in PARENT_KINDS
    return is_poison or any(is_interruption(each, record.kind) for each in record.attempts)


def record_of_letter(letter: DeadLetter) -> NotificationRecord | None:
    """Returns the record of a dead letter, or None if it gets none.

    A message without an id or a known channel gets none. Nor does a conflict, which was rejected
    because its id belongs to another notification.
    """
    if letter.id is None or letter.channel not in CHANNELS or letter.reason == Reason.CONFLICT:
        return None
    # Use only the attempts of this generation, that is, since the last replay. The provider and the
    # code come from the last attempt that got no response, because that one may have sent the
    # message, and otherwise from the last attempt.
    attempts = [each for each in letter.attempts if each.get("generation") == letter.generation]
    unanswered = [
        each
        for each in attempts
        if each.get("outcome") == "unknown" and not is_interruption(each, letter.kind)
    ]
    # A program that publishes directly to RabbitMQ may have put anything into these fields.
    content, last = letter.notification or {}, (unanswered or attempts or [{}])[-1]
    texts = {name: content.get(name) for name in ("template", "callback")}
    texts |= {name: last.get(name) for name in ("provider", "code")}
    valid: dict[str, Any] = {k: v for k, v in texts.items() if v and isinstance(v, str)}
    # Keep what the usage report needs, since a receipt may yet show that the message was sent.
    if attempts:
        if has_segments(letter.channel) and isinstance(body := content.get("body"), str):
            valid["segments"] = number_of_segments(body)
        if has_phone_numbers(letter.channel):
            valid["country"] = calling_code(letter.recipient or "") or None
    ending = Ending(
        generation=letter.generation, reason=letter.reason, attempts=attempts, kind=letter.kind
    )
    return NotificationRecord(
        id=letter.id,
        generation=letter.generation,
        state=dead_state(ending),
        channel=letter.channel,
        priority=letter.priority or "",
        recipient=mask(letter.recipient or ""),
        recipient_key=hash_recipient(letter.channel, letter.recipient or ""),
        created_at=letter.first_queued or letter.dead_at,
        changed_at=letter.dead_at,
        labels=letter.labels,
        reason=letter.reason,
        attempts=tuple(attempts),
        copies=stored_copies(content),
        # These two are needed only for the callback (a webhook with the result). It continues the
        # trace, and uses the bulk queues if the notification was moved there.
        trace=read_traceparent(letter.trace) if "callback" in valid else None,
        moved=letter.moved and "callback" in valid,
        is_second_try=letter.is_second_try,
        **valid,
    )

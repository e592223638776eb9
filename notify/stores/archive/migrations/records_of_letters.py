"""The data migration of schema 2: creates a record for each dead letter that schema 1 stored.

Schema 1 kept only dead letters, the notifications that were given up. Schema 2 adds a record of
every notification's outcome, with one row for each *generation* (each send under one id). Without
this step, searches and charts would miss the existing dead letters.

The module works directly on the rows of those two schemas. It must not use the package ``records``,
which follows the newest schema.
"""

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from hashlib import blake2b
from typing import Any, Final, TypeAlias

import sqlalchemy as sa

from notify.formats.recipients import mask

_Values: TypeAlias = dict[str, Any]

_PAGE_SIZE: Final = 500
_MAX_TEXT: Final = 256
# Times are microseconds.
_QUARTER_HOUR: Final = 900_000_000
_MAX_CLOCK_SKEW: Final = 86_400_000_000
# Of several letters of one generation, the record shows the one whose state comes last here.
_STATES: Final = ("cancelled", "failed", "unknown")


def add_records(connection: sa.Connection) -> int:
    """Fill the empty tables of records, and return the highest change number that was used.

    Every change to a record has a number, so that readers can poll for later changes. A record gets
    its letter's row number (``seq``) both as its own ``seq`` and as its change number.
    """
    names = ("dead_letters", "notifications", "notification_labels", "activity")
    letters, *targets = (sa.Table(name, sa.MetaData(), autoload_with=connection) for name in names)
    records_table, labels_table, activity_table = targets
    counts: Counter[tuple[Any, ...]] = Counter()
    seconds: dict[tuple[Any, ...], float] = defaultdict(float)
    last_change = 0
    for page in _pages(connection, letters):
        # Insert the page's records. Only the labels of an id's latest generation are indexed.
        records = [record for of_id in page for record in _generations(map(_record, of_id))]
        labels = [label for record in records if record["latest"] for label in _labels(record)]
        connection.execute(sa.insert(records_table), records)
        if labels:
            connection.execute(sa.insert(labels_table), labels)
        # Sum up the table ``activity``, which feeds the charts: for each quarter hour, channel,
        # provider and state, the number of records and their seconds from acceptance to outcome.
        for record in records:
            at = record["changed_at"] // _QUARTER_HOUR * _QUARTER_HOUR
            key = at, record["channel"], record["provider"] or "", record["state"]
            counts[key] += 1
            seconds[key] += max(0, record["changed_at"] - record["created_at"]) / 1e6
            last_change = max(last_change, record["change"])
    if sums := [(*key, count, seconds[key]) for key, count in counts.items()]:
        rows = [dict(zip(activity_table.c.keys(), row, strict=True)) for row in sums]
        connection.execute(sa.insert(activity_table), rows)
    return last_change


def _pages(connection: sa.Connection, letters: sa.Table) -> Iterator[Iterable[list[sa.Row[Any]]]]:
    """Yield pages of letters, grouped by id, oldest first within an id.

    A message without an id or a channel gets no record. Nor does a conflict, which was rejected
    because its id belongs to another notification.
    """
    columns, last = letters.c, ""
    wanted = columns.channel.in_(("sms", "email", "webhook")), columns.reason != "conflict"
    next_ids = sa.select(columns.id).order_by(columns.id).limit(_PAGE_SIZE)
    while ids := connection.scalars(next_ids.where(columns.id > last)).all():
        last = ids[-1]
        by_id = defaultdict(list)
        query = sa.select(letters).where(columns.id.in_(ids), *wanted).order_by(columns.seq)
        for letter in connection.execute(query):
            by_id[letter.id].append(letter)
        if by_id:
            yield by_id.values()


def _record(letter: sa.Row[Any]) -> _Values:
    """Return the row of ``notifications`` for a dead letter."""
    attempts = [
        each for each in json.loads(letter.attempts) if each.get("generation") == letter.generation
    ]
    # If a provider never responded, the message may have been sent. The record then shows that
    # attempt and, unless it was cancelled, the state "unknown".
    unanswered = [each for each in attempts if each.get("outcome") == "unknown"]
    last = (unanswered or attempts or [{}])[-1]
    content = json.loads(letter.notification or "{}")
    if letter.reason == "cancelled":
        state = "cancelled"
    else:
        state = "unknown" if unanswered or letter.reason == "unknown_outcome" else "failed"
    # ``first_queued`` comes from the publisher's clock, and may be missing or far in the future.
    created_at = letter.first_queued
    if created_at is None or created_at - letter.dead_at > _MAX_CLOCK_SKEW:
        created_at = letter.dead_at
    application, colon, _ = letter.id.partition(":")
    return {
        "seq": letter.seq,
        "change": letter.seq,
        "created_at": created_at,
        "changed_at": letter.dead_at,
        "generation": letter.generation,
        "id": letter.id,
        "application": application if colon else None,
        "state": state,
        "channel": letter.channel,
        "priority": _text(letter.priority) or "",
        "recipient": _text(mask(letter.recipient or "")),
        "recipient_key": letter.recipient_key or "",
        "template": _text(content.get("template")),
        "callback": _text(content.get("callback")),
        "provider": _text(last.get("provider")),
        "reason": letter.reason,
        "code": _text(last.get("code")),
        "labels": letter.labels,
        "attempts": json.dumps(attempts, separators=(",", ":")),
    }


def _generations(records: Iterable[_Values]) -> list[_Values]:
    """Return one record for each generation of an id.

    If the id was reused for a new notification after its retention, only its last use counts.
    """
    kept: dict[int, _Values] = {}
    for record in records:
        if any(_is_later_use(other, record) for other in kept.values()):
            continue
        kept = {number: each for number, each in kept.items() if not _is_later_use(record, each)}
        kept[record["generation"]] = max(
            kept.get(record["generation"], record),
            record,
            key=lambda each: (_STATES.index(each["state"]), each["changed_at"]),
        )
    return [record | {"latest": number == max(kept)} for number, record in kept.items()]


def _is_later_use(record: _Values, other: _Values) -> bool:
    """Whether ``record`` is of a new notification that has reused the id of ``other``.

    That is so if it was accepted after the other's outcome, and is not a later generation of it. It
    must also have made an attempt, because a letter without one may be a mere duplicate.
    """
    accepted = min(record["created_at"], record["changed_at"])
    return bool(
        record["generation"] <= other["generation"]
        and accepted > max(other["created_at"], other["changed_at"])
        and record["attempts"] != "[]"
    )


def _labels(record: _Values) -> Iterator[_Values]:
    """Yield the record's rows of ``notification_labels``, which has each label as a hash."""
    place = {name: record[name] for name in ("state", "channel", "created_at", "seq")}
    for name, value in json.loads(record["labels"]).items():
        hashed = blake2b(f"{name}={value}".encode(errors="replace"), digest_size=8)
        yield place | {"label": int.from_bytes(hashed.digest(), signed=True)}


def _text(value: Any) -> str | None:
    """Return a text that both databases can store. A publisher may have sent any value."""
    if not value or not isinstance(value, str):
        return None
    return value.replace("\x00", "\ufffd").encode(errors="replace").decode()[:_MAX_TEXT]

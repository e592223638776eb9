"""Converts dead letters (notifications that were given up) to rows of the archive and back.

A row holds the letter's own fields, and derived columns for searching: the last attempt's error
code, the template, the batch (bulk send) and the schedule that it came from, a hash of the
recipient, and the searchable text. This module also defines the states of a stored letter.
"""

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from notify.core.deadletter import DeadLetter, identity
from notify.core.family import is_numbered_after
from notify.core.labels import InternalLabels
from notify.core.lifecycle.status import Ending
from notify.core.text.exact_json import ascii_json, parse_json, readable_json
from notify.core.time.times import instant, micros
from notify.formats.recipients import hash_recipient
from notify.stores.archive.columns import clean, indexed

OPEN: Final = "open"
"""Nobody has dealt with the letter yet."""
REPLAYED: Final = "replayed"
"""The notification was published again."""
DELIVERED: Final = "delivered"
"""A provider's receipt has shown that the notification arrived after all."""
DISMISSED: Final = "dismissed"
"""An operator has decided not to send it again."""
ERASED: Final = "erased"
"""Its recipient's personal data was erased, and only a stub for statistics is left."""
LETTER_STATES: Final = (OPEN, REPLAYED, DELIVERED, DISMISSED, ERASED)

# A letter's fields by how they are stored: unchanged, cut to fit an index, as JSON, as times.
_PLAIN: Final = ("id", "generation", "attempt", "priority", "recipient", "detail", "raw", "trace")
_INDEXED: Final = ("channel", "provider", "reason")
_JSON: Final = ("notification", "attempts", "labels", "headers")
_TIMES: Final = ("first_queued", "dead_at")

_MAX_NAME: Final = 64
_MAX_VALUE: Final = 256
_MAX_WORDS: Final = 4000
_ROW: Final = re.compile(r"(.+):[0-9]+")
_OCCURRENCE: Final = re.compile(r"schedule:([a-z0-9][a-z0-9_-]*):.+")
# The id of one recipient's notification from a schedule with many recipients. Its prefix is the
# name of the batch, which consists of the schedule's name and the planned time.
_AUDIENCE: Final = re.compile(
    r"schedule-([a-z0-9][a-z0-9_-]*)-\d{8}T\d{6}(?:\d{6})?Z:\d+", re.ASCII
)


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchivedLetter:
    """A dead letter in the archive, with its number ``seq`` and its state.

    ``count`` is how often an identical message without an id was seen; a redelivery after a crash
    counts too. ``code`` is the provider's error code from the last attempt. ``batch`` and
    ``schedule`` are derived from the id or the labels.
    """

    seq: int
    letter: DeadLetter
    archived_at: datetime
    count: int
    state: str
    code: str | None = None
    template: str | None = None
    batch: str | None = None
    schedule: str | None = None

    @property
    def ending(self) -> Ending:
        """The letter's fields from which the notification's status is derived."""
        letter = self.letter
        return Ending(
            generation=letter.generation,
            reason=letter.reason,
            attempts=letter.attempts,
            kind=letter.kind,
        )


def to_rows(
    letters: Sequence[DeadLetter], now: datetime, identities: Sequence[str] = ()
) -> list[dict[str, Any]]:
    """Returns the rows for these letters. Texts are cleaned, so no content makes this raise.

    Letters with the same identity are duplicates, and give only one row, from the first of them.
    ``identities`` has each letter's identity, if the caller has computed them already.
    """
    rows: dict[str, dict[str, Any]] = {}
    for key, letter in zip(identities or map(identity, letters), letters, strict=True):
        if key in rows:
            rows[key]["count"] += letter.id is None
        else:
            rows[key] = _to_row(letter) | {"identity": key, "archived_at": micros(now)}
    return list(rows.values())


def _to_row(letter: DeadLetter) -> dict[str, Any]:
    last = letter.attempts[-1] if letter.attempts else {}
    content = letter.notification or {}
    data = content.get("data")
    texts = [
        content.get("subject"),
        content.get("body"),
        None if data is None else readable_json(data),
        letter.detail,
    ]
    if letter.is_secret:  # A text search could reveal a one-time code, digit by digit.
        texts = [letter.detail]
    words = "\n".join(text for text in texts if isinstance(text, str) and text)
    recipient = letter.recipient
    return {
        **{name: clean(getattr(letter, name)) for name in _PLAIN},
        **{name: indexed(getattr(letter, name)) for name in _INDEXED},
        **{name: _to_json(getattr(letter, name)) for name in _JSON},
        **{name: micros(getattr(letter, name)) for name in _TIMES},
        # The column's name means a hash here, and not a summary of several notifications.
        "digest": clean(letter.content_hash),
        "count": 1,
        "state": OPEN,
        "code": _text(last.get("code")),
        "template": _text(content.get("template")),
        "batch": _batch_of(letter),
        "schedule": _schedule_of(letter.id) or _applications_schedule(letter),
        "recipient_key": None
        if recipient is None
        else hash_recipient(letter.channel or "", recipient),
        "words": clean(words[:_MAX_WORDS].casefold()),
    }


def from_row(row: Mapping[str, Any]) -> ArchivedLetter:
    values = {name: row[name] for name in (*_PLAIN, "channel", "reason")}
    values |= {name: None if row[name] is None else parse_json(row[name]) for name in _JSON}
    values |= {name: instant(row[name]) for name in _TIMES}
    values["content_hash"] = row["digest"]
    columns = ("seq", "count", "state", "code", "template", "batch", "schedule")
    return ArchivedLetter(
        letter=DeadLetter(**values | {"attempts": tuple(values["attempts"])}),
        archived_at=instant(row["archived_at"]),
        **{name: row[name] for name in columns},
    )


def _batch_of(letter: DeadLetter) -> str | None:
    """Returns the batch from an id like ``file-2f1c:17``, or else from the label ``batch``.

    A ready-made MIME email to several recipients gives the further recipients ids of that form too:
    the first recipient's id (``first_id``) and a number. Those ids name no batch.
    """
    row = _ROW.fullmatch(letter.id or "")
    if row and not is_numbered_after(row[0], InternalLabels(letter.labels).first_id):
        return row[1]
    return _text(letter.labels.get("batch"))


def _schedule_of(id: str | None) -> str | None:
    """Returns the name of the schedule that has generated this id, or None."""
    occurrence = _OCCURRENCE.fullmatch(id or "") or _AUDIENCE.fullmatch(id or "")
    return occurrence[1] if occurrence else None


def _applications_schedule(letter: DeadLetter) -> str | None:
    """Returns the name of the schedule from the letter's label, if an application has created it.

    The ids that such a schedule generates have only a hash of its name.
    """
    name, application = _text(letter.labels.get("schedule")), (letter.id or "").partition(":")[0]
    return name if name and name.startswith(f"{application}.") else None


def label_rows(row: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Returns the rows of the label table for a letter that has just got its ``seq``."""
    labels = {label_pair(*label) for label in json.loads(row["labels"]).items()}
    return [
        {"name": name, "value": value, "dead_at": row["dead_at"], "dead_seq": row["seq"]}
        for name, value in sorted(labels)
    ]


def label_pair(name: str, value: str) -> tuple[str, str]:
    """Returns a label's name and value as the label table stores them."""
    return clean(name, _MAX_NAME), clean(value, _MAX_VALUE)


def _text(value: Any) -> str | None:
    return indexed(value) if isinstance(value, str) and value else None


def _to_json(value: Any) -> str | None:
    return None if value is None else ascii_json(value)

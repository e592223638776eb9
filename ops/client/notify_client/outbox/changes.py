"""What the relay adds to a change to a person, and what it leaves out after a refusal."""

import json
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from typing import Any, Final, Self

from notify_client.errors import NotifyError
from notify_client.outbox.rows import PendingRow, RowKind, StoredRequest

# Every other field is an address, perhaps of a channel that only the server knows.
_NO_ADDRESSES: Final = ("name", "properties", "language", "zone", "quiet")
_GUARD_FIELD: Final = "unchanged_since"
_GUARD_PARAMETER: Final = "before"
_INDISPENSABLE: Final = (_GUARD_FIELD, "preferences")


@dataclass(frozen=True, kw_only=True)
class ChangeNotes:
    """The relay's notes on a change or an erasure, which it stores in the column ``handles``."""

    retried: bool = False
    follows: float = 0.0
    """When Notify stored the person's previous row. That does not count as a newer change."""
    emptied: tuple[str, ...] = ()
    """The refused addresses."""
    omitted: tuple[str, ...] = ()
    """The other refused fields, such as "zone" or "properties/plan"."""
    problems: tuple[str, ...] = ()

    @classmethod
    def decode(cls, text: str) -> Self:
        stored: dict[str, Any] = json.loads(text or "{}")
        lists = {name: tuple(each) for name, each in stored.items() if isinstance(each, list)}
        return cls(**stored | lists)

    def encode(self) -> str:
        return json.dumps({name: each for name, each in asdict(self).items() if each})

    @property
    def refused(self) -> list[str]:
        return [*dict.fromkeys((*self.emptied, *self.omitted))]


def as_amended(row: PendingRow, request: StoredRequest) -> StoredRequest:
    """Returns the request to send for a change or an erasure."""
    notes = ChangeNotes.decode(row.handles)
    if not (notes.retried or notes.refused):
        return request
    since = datetime.fromtimestamp(max(row.created_at, notes.follows), UTC).isoformat()
    if row.kind == RowKind.ERASURE:
        return replace(request, query=json.dumps({_GUARD_PARAMETER: since}))
    body = json.loads(request.body) | dict.fromkeys(notes.emptied)
    for path in notes.omitted:
        name, _, item = path.partition("/")
        (body.get(name, {}) if item else body).pop(item or name, None)
    return replace(
        request, body=json.dumps(body | ({_GUARD_FIELD: since} if notes.retried else {}))
    )


def after_refusal(row: PendingRow, sent: StoredRequest, error: NotifyError) -> ChangeNotes | None:
    """Returns the notes with which to repeat a change, or None if no other request can succeed.

    A refused address is removed, so that nothing goes to the old one.
    """
    if row.kind != RowKind.CHANGE or error.type != "invalid" or error.foreign or not error.fields:
        return None
    notes, body = ChangeNotes.decode(row.handles), json.loads(sent.body)
    for path, problem in error.fields.items():
        name, _, item = path.partition("/")
        if name not in body or name in _INDISPENSABLE:
            return None
        if name not in _NO_ADDRESSES and body[name] is not None:
            notes = replace(notes, emptied=(*notes.emptied, name))
        else:
            is_item = isinstance(body[name], dict) and item in body[name]
            notes = replace(notes, omitted=(*notes.omitted, path if is_item else name))
        notes = replace(notes, problems=(*dict.fromkeys((*notes.problems, f"{path}: {problem}")),))
    return notes

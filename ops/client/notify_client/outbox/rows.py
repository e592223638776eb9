"""The rows of the outbox. They are a stored format, including the enums' values and the handles."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import sha256
from typing import Final

VERSION: Final = 3
"""The newest format of a row. A relay stops at a row with a higher one.

A row has the lowest format that it needs. Only the rows of sequences need 3, which 0.8 lacks.
"""
SECOND_VERSION: Final = 2
"""The format of finished emails and retried changes, which 0.7 lacks."""
SEQUENCES_PATH: Final = "/sequences"
URGENT: Final = " urgent"
"""Ends the ``handles`` of a row that may pass others."""
WITH_ROLES: Final = " roles"
"""Ends the ``handles`` of a sequence that names further people."""


class RowKind(StrEnum):
    NOTIFICATION = "notification"
    EMAIL = "email"
    BROADCAST = "broadcast"
    EVENT = "event"
    SEQUENCE = "sequence"
    ACKNOWLEDGEMENT = "acknowledgement"
    CANCELLATION = "cancellation"
    CHANGE = "change"
    ERASURE = "erasure"


SENDS: Final = (
    RowKind.NOTIFICATION,
    RowKind.EMAIL,
    RowKind.BROADCAST,
    RowKind.EVENT,
    RowKind.SEQUENCE,
)
ENDINGS: Final = (RowKind.CANCELLATION, RowKind.ACKNOWLEDGEMENT)
PERSON_CHANGES: Final = (RowKind.CHANGE, RowKind.ERASURE)


class AsideReason(StrEnum):
    """Why a row was set aside."""

    REFUSED = "refused"
    RETRIES_EXHAUSTED = "retries_exhausted"
    PERSON_NOT_CHANGED = "person_not_changed"
    UNCONFIRMED = "unconfirmed"
    CANCELLED = "cancelled"
    FIELD_REFUSED = "field_refused"
    NOT_STARTED = "not_started"


@dataclass(frozen=True, kw_only=True)
class StoredRequest:
    """An HTTP request. ``query`` and ``body`` are JSON in ASCII, or empty."""

    method: str
    path: str
    query: str
    body: str = field(repr=False)


@dataclass(frozen=True, kw_only=True)
class NewRow:
    kind: RowKind
    request: StoredRequest
    send_id: str = ""
    person: str = ""
    handles: str = ""
    """Hashes, separated by spaces. An ending covers the sends with which it shares one.

    A change or an erasure has none, so the relay keeps its ``ChangeNotes`` there.
    """

    @property
    def version(self) -> int:
        if self.request.path.startswith(SEQUENCES_PATH):
            return VERSION
        return SECOND_VERSION if self.kind is RowKind.EMAIL else 1


@dataclass(frozen=True, kw_only=True)
class PendingRow:
    """A row that is still to be sent, without its request. Times are Unix times."""

    id: int
    version: int
    created_at: float
    kind: str
    person: str
    handles: str
    size: int
    attempted_at: float | None
    """The first attempt that Notify may have accepted."""
    failing_since: float | None
    retry_at: float

    @property
    def is_urgent(self) -> bool:
        return self.handles.endswith(URGENT)

    @property
    def has_roles(self) -> bool:
        return self.handles.endswith(WITH_ROLES)


# An id may be given with or without the application's prefix, which the outbox does not know. So
# two ids match if they are equal, or if one is the other with any prefix. Sequences have their own
# ``space``, because a notification may have the same id.
def send_handles(id: str, labels: Mapping[str, object], space: str = "") -> str:
    by_id = _hashes(f"{space}id {id}", f"{space}id {_without_prefix(id)}", f"{space}rest {id}")
    return " ".join([by_id, *(label_handle(*each) for each in labels.items())])


def id_handles(id: object, space: str = "") -> str:
    return _hashes(f"{space}id {id}", f"{space}rest {_without_prefix(str(id))}")


def label_handle(name: str, value: object) -> str:
    return _hashes(f"label {name}={value}")


def _without_prefix(id: str) -> str:
    return id.split(":", 1)[-1]


def _hashes(*texts: str) -> str:
    encoded = (each.encode(errors="replace") for each in dict.fromkeys(texts))
    return " ".join(sha256(each).hexdigest()[:16] for each in encoded)

"""The constants of runs, and the kinds of events in a run's history.

A run is one workflow sent to one person. It is queued as a notification on the channel ``person``.
The router, which is a part of the worker, takes it through the workflow's steps, and publishes its
messages as ordinary notifications on channels such as SMS. Their ids and labels tie them to the
run.

A run's history is a list of entries, each of which is a failed attempt or an event. A digest
combines several runs, its items, into one. A broadcast starts runs for many people.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Any, Final

PERSON: Final = "person"
"""The channel of runs."""
ROUTER: Final = "router"
"""The name that a run's record has in place of a provider's."""


RUN_EMAIL_FIELDS: Final = ("recipient_name", "sender", "reply_to", "headers", "attachments")
PASSED_TO_MESSAGES: Final = {"email": RUN_EMAIL_FIELDS, "push": ("collapse_key",)}
"""The fields that a run passes on to its message on each channel."""
PASSED_FIELDS: Final = tuple(name for each in PASSED_TO_MESSAGES.values() for name in each)

# A message's id and labels extend those of its run, within the limits of any notification.
MAX_RUN_ID: Final = 110
MAX_RUN_LABELS: Final = 16

EVENT: Final = "event"
"""The ``outcome`` of an entry in a run's history that is not a failed attempt."""


class HistoryKind(StrEnum):
    """The kind of an event in a run's history, which is stored as the entry's ``reason``.

    The entry's ``detail`` is a sentence for people, and the meaning of its ``code`` depends on the
    kind.
    """

    STARTED = "started"
    """The first messages were rendered. ``code`` is the person's language."""
    MESSAGE = "message"
    """A message was published. ``code`` is its id, and ``detail`` its channel."""
    DEFERRED = "held"
    """The run, or a message, waits for the time in ``code``, such as the end of quiet hours."""
    PASSED = "passed"
    """The channel in ``code`` was passed over, because it could not be used."""
    CONDITION = "condition"
    """The workflow's conditions have decided on a step, or on which digest the run joins, if any.
    For a step, ``code`` has its channels.
    """
    FALLBACK = "fallback"
    """A step did not reach the person. ``code`` has the ids of its messages."""
    REACHED = "reached"
    """A step reached the person. ``code`` has the ids of its messages."""
    DIGEST = "digest"
    """The run has joined a digest. ``code`` is the digest's id."""
    WITHDRAWN = "withdrawn"
    """A cancellation has taken the item out of the digest whose id is in ``code``."""
    BROADCAST = "broadcast"
    """A broadcast has ended. ``code`` has the numbers of its runs, of the people who were excluded,
    and of its audience, such as "9,1,10".
    """
    # Any other event, which its ``detail`` describes.
    NOTE = "note"


def without_quiet_waits(
    history: Iterable[dict[str, Any]], channel: str | None
) -> list[dict[str, Any]]:
    """Returns the history entries that a record or a dead letter lists as ``attempts``.

    For a run, these are all entries. For any other notification, events such as a wait for quiet
    hours are left out.
    """
    return [each for each in history if channel == PERSON or each.get("outcome") != EVENT]


def joined_a_digest(history: Iterable[Mapping[str, Any]]) -> bool:
    """Whether a run's history shows that it has become an item of a digest."""
    return _has_event(history, HistoryKind.DIGEST)


def left_its_digest(history: Iterable[Mapping[str, Any]]) -> bool:
    return _has_event(history, HistoryKind.WITHDRAWN)


def _has_event(history: Iterable[Mapping[str, Any]], kind: HistoryKind) -> bool:
    return any((each.get("outcome"), each.get("reason")) == (EVENT, kind) for each in history)

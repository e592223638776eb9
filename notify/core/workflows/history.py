"""Reads the history of a run (one workflow sent to one person) as typed events.

The history lists what has happened to a run: a message was published, a channel was skipped, a step
failed, and so on. It is shown to operators, and Notify reads it to continue the run and to judge
its result. A digest, which combines several runs as its items, has a history too.

Every stored entry has the keys ``reason`` (the kind of event), ``detail`` (a sentence for people)
and ``code``. Decisions use an event's fields, never its sentence. Releases up to 0.5.0 stored no
further fields, so for their entries ``read_event`` derives the fields from the sentence.

A run tries its workflow's *steps* in order, until the messages of one reach the person.
``HistoryKind`` has the kinds of event, of which these matter here:

    MESSAGE    a message was published; ``code`` is its id
    PASSED     a channel was skipped; ``code`` is the channel
    REACHED    a step has reached the person; ``code`` has the ids of its messages
    FALLBACK   a step has not reached the person; ``code`` has the ids of its messages
    DEFERRED   the run or a message has to wait
    DIGEST     the run has joined the digest whose id is ``code``
    WITHDRAWN  a cancellation has taken the run out of that digest
    NOTE       an event that has no kind of its own

A history also lists failed attempts to send. An entry is an event if its ``outcome`` is ``EVENT``.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from itertools import groupby
from typing import Any, Final, NamedTuple

from notify.core.workflows.runs import EVENT, HistoryKind

ALWAYS: Final = -1
"""The step number of a workflow's ``always`` messages, which are sent outside the steps."""


class Cause(StrEnum):
    """Why an event happened. The values are a stored format."""

    # A channel was skipped.
    NO_ADDRESS = "no_address"
    OPTED_OUT = "opted_out"
    """The person has an address, but has unsubscribed or has switched off the workflow's category,
    such as "newsletter"."""
    SWITCHED_OFF = "switched_off"
    """The person has no address, and has switched the category off too."""
    BLOCKED = "blocked"
    """The person cannot opt out of the category, but a STOP or a complaint blocks the address."""
    SUPPRESSED = "suppressed"
    """The address is on the list of blocked recipients, for example after a bounce."""
    INVALID = "invalid"
    """The message cannot be built, for example because it is too long."""
    CONDITION = "condition"
    """The condition of its step is false."""
    CHANNELS = "channels"
    """The request has limited the run to other channels."""
    # Conditions have chosen a step, a digest, or no digest.
    STEP_CHOSEN = "step_chosen"
    DIGEST_CHOSEN = "digest_chosen"
    NO_DIGEST = "no_digest"
    CONDITION_ERROR = "condition_error"
    """A condition could not be evaluated. It is also the cause of a run's failure."""
    # A step has reached the person.
    SENT = "sent"
    DELIVERED = "delivered"
    READ = "read"
    # A step has failed, or its wait has ended.
    FAILED = "failed"
    UNDELIVERED = "undelivered"
    NOT_SENT = "not_sent"
    NOT_DELIVERED = "not_delivered"
    NOT_READ = "not_read"
    # A run or a message has to wait.
    QUIET_HOURS = "quiet_hours"
    COLLECTING = "collecting"
    """A digest collects items until it is due."""
    LOCAL_TIME = "local_time"
    """The run was planned for a time of day in the person's own zone."""
    EARLIER_STEP = "earlier_step"
    """The run is part of a sequence (a timed series of runs), and waits for an earlier one."""
    # A ready-made MIME email lost something when it was converted for a provider without MIME.
    CONVERTED = "converted"
    # An email's main recipient does not get it, so its cc and bcc copies were queued separately.
    SEPARATE_COPIES = "separate_copies"
    # A message uses the default text, because the tenant's own text could not be used.
    UNFIT_TEXT = "unfit_text"
    # A run takes no further step.
    CAPPED = "capped"
    """The limit on messages to one recipient has stopped a message, so no fallback follows."""
    EXPIRED = "expired"
    ALL_READ = "all_read"
    """The person has read all of a digest's remaining items in the in-app inbox."""
    ALL_UNWANTED = "all_unwanted"
    """None of a digest's items is still wanted, for example because they were cancelled."""
    TOO_FREQUENT = "too_frequent"
    """Other runs have used up the workflow's ``at_most`` limit. The event's ``code`` may name one
    of them.
    """
    # A digest's items have changed.
    CLOSED = "closed"
    """The digest takes no more items, and is about to be sent."""
    SPLIT = "split"
    """Some items need another version of the template, and were moved to a digest of their own."""
    ITEMS_READ = "items_read"
    """The digest leaves out the items that the person has read in the in-app inbox."""
    ITEMS_UNWANTED = "items_unwanted"
    """The digest leaves out items that were cancelled, or whose topic the person has left."""
    # A failed attempt has a general reason, such as "invalid". These causes make it more exact.
    THROTTLE = "throttle"
    """The recipient has had as many messages as the setting ``[throttle]`` allows."""
    UNKNOWN_CATEGORY = "unknown_category"
    """The message's category is not configured."""
    ITEMS_LOST = "items_lost"
    """Redis no longer has the digest's items."""
    NO_STEP_LEFT = "no_step_left"
    """The workflow has no step that the run has not tried."""
    WAITED_TOO_LONG = "waited_too_long"
    """The run has waited for longer than ``retry.give_up_after``."""


EXCLUDING_CAUSES: Final = (Cause.CONDITION, Cause.CHANNELS)
"""The causes for which a channel does not count towards a run's result. A run is judged as if its
workflow lacked the channels that it skipped for these causes."""


class HistoryEvent(NamedTuple):
    """An event in a run's history.

    ``detail`` is a sentence for people, and ``HistoryKind`` explains ``code``.
    """

    kind: str
    detail: str
    code: str = ""
    cause: str = ""
    """A ``Cause``, or a value of a later release."""
    step: int | None = None
    """The step's index in the workflow, or ``ALWAYS``. 0.5 and earlier did not store it."""
    channel: str = ""
    part: str = ""
    """The id of the digest that was split off."""
    why: str = ""
    """A readable explanation of why a channel was skipped."""

    @property
    def ids(self) -> list[str]:
        """The ids of the messages, the items or the digest that the event is about."""
        return self.code.split(",") if self.code and self.kind in _WITH_IDS else []

    @property
    def stored_fields(self) -> dict[str, Any]:
        """The keys that an entry has in addition to those that 0.5 and earlier stored."""
        return {k: v for k, v in zip(_FIELDS, self[3:], strict=True) if v not in ("", None)}

    @property
    def identity(self) -> tuple[str, str, str, str]:
        """A value that two records of the same event share, however they are worded."""
        return self.kind, self.code, self.cause, self.part


_FIELDS: Final = HistoryEvent._fields[3:]
STEP_ENDINGS: Final = (HistoryKind.FALLBACK, HistoryKind.REACHED)
_WITH_IDS: Final = frozenset(
    {
        *STEP_ENDINGS,
        HistoryKind.MESSAGE,
        HistoryKind.DIGEST,
        HistoryKind.WITHDRAWN,
        HistoryKind.NOTE,
    }
)


def read_event(entry: Mapping[str, Any]) -> HistoryEvent:
    """Reads a history entry that any release has stored.

    The entry may come from a dead letter that any publisher has written, so no field is trusted to
    exist or to have the right type.
    """
    get = entry.get
    kind, detail, code = str(get("reason") or ""), str(get("detail") or ""), str(get("code") or "")
    if "cause" not in entry and "channel" not in entry:
        return _from_sentence(kind, detail, code)
    return HistoryEvent(
        kind,
        detail,
        code,
        cause=str(get("cause", "")),
        step=step if isinstance(step := get("step"), int) else None,
        channel=str(get("channel", "")),
        part=str(get("part", "")),
        why=str(get("why", "")),
    )


def read_history(entries: Iterable[Mapping[str, Any]]) -> list[HistoryEvent]:
    """Reads the events of a history, oldest first, and leaves out its failed attempts."""
    events: list[HistoryEvent] = []
    for _, own in groupby(entries, lambda each: each.get("generation")):
        events += _with_always([read_event(each) for each in own if each.get("outcome") == EVENT])
    return events


def passed_channels(events: Sequence[HistoryEvent]) -> list[HistoryEvent]:
    """Returns the latest ``PASSED`` event of each channel that a run has skipped and never used."""
    used = {each.channel for each in events if each.kind == HistoryKind.MESSAGE}
    latest = {each.channel: each for each in events if each.kind == HistoryKind.PASSED}
    return [each for channel, each in latest.items() if channel not in used]


# How the sentences of releases up to 0.5.0 begin. They are stored data, and must not be reworded.
_OLD_SENTENCES: Final[Mapping[str, Mapping[str, Cause]]] = {
    HistoryKind.PASSED: {
        "no address": Cause.NO_ADDRESS,
        "opted out": Cause.OPTED_OUT,
        "has not opted in": Cause.OPTED_OUT,
        "the address is suppressed": Cause.SUPPRESSED,
        "": Cause.INVALID,
    },
    HistoryKind.REACHED: {"sent": Cause.SENT, "delivered": Cause.DELIVERED, "read": Cause.READ},
    HistoryKind.FALLBACK: {
        "not sent": Cause.NOT_SENT,
        "not delivered": Cause.NOT_DELIVERED,
        "not read": Cause.NOT_READ,
        "undelivered": Cause.UNDELIVERED,
        "": Cause.FAILED,
    },
    HistoryKind.DEFERRED: {
        "collecting items": Cause.COLLECTING,
        "planned for": Cause.LOCAL_TIME,
        "": Cause.QUIET_HOURS,
    },
    HistoryKind.NOTE: {
        "no fallback": Cause.CAPPED,
        "expired before": Cause.EXPIRED,
        "no further step: the person has read": Cause.ALL_READ,
        "no further step": Cause.ALL_UNWANTED,
        "closed with": Cause.CLOSED,
        "some items need": Cause.SPLIT,
        "leaves out the items": Cause.ITEMS_READ,
        "continues without the items": Cause.ITEMS_UNWANTED,
    },
}
# The cause of a failed attempt that was stored without one, by its reason and words in its detail.
_OLD_FAILURES: Final = {
    ("capped", "[throttle]"): Cause.THROTTLE,
    ("invalid", "is not in categories.toml"): Cause.UNKNOWN_CATEGORY,
    ("invalid", "no longer has the items"): Cause.ITEMS_LOST,
    ("unreachable", "no step is left"): Cause.NO_STEP_LEFT,
    ("retries_exhausted", "waited past retry.give_up_after"): Cause.WAITED_TOO_LONG,
}


def failure_cause(attempt: Mapping[str, Any]) -> str:
    """Returns the ``Cause`` of a failed attempt, or "" if its reason needs no further cause."""
    reason, detail = attempt.get("reason"), str(attempt.get("detail"))
    old = (v for (own, words), v in _OLD_FAILURES.items() if own == reason and words in detail)
    return str(attempt.get("cause") or next(old, ""))


def _from_sentence(kind: str, detail: str, code: str) -> HistoryEvent:
    if kind not in _OLD_SENTENCES:
        return HistoryEvent(
            kind, detail, code, channel=detail if kind == HistoryKind.MESSAGE else ""
        )
    text = detail.partition(" skipped: ")[2] if kind == HistoryKind.PASSED else detail
    cause = next((v for start, v in _OLD_SENTENCES[kind].items() if text.startswith(start)), "")
    if kind == HistoryKind.PASSED:
        return HistoryEvent(kind, detail, code, cause, channel=code, why=text)
    part = detail.rpartition(" ")[2] if cause == Cause.SPLIT else ""
    return HistoryEvent(kind, detail, code, cause, part=part)


def _with_always(events: list[HistoryEvent]) -> list[HistoryEvent]:
    """Infers which messages were ``always`` messages, in events from release 0.5 or earlier.

    Those events have no step number. After a step's message, a run continues only with an event
    that ends the step and names that message. So if the run has continued without such an event,
    the message was sent outside the steps.
    """
    for position, event in enumerate(events):
        if event.step is None and event.kind == HistoryKind.MESSAGE:
            later = [each for each in events[position + 1 :] if each.kind != HistoryKind.NOTE]
            is_inbox = event.channel == "inbox"
            endings = {each.cause for each in later if event.code in each.ids}
            # A step that sends nothing may wait for an ``always`` inbox item to be read. Its ending
            # names that item too.
            if is_inbox:
                endings -= {Cause.READ, Cause.NOT_READ}
            if not endings and any(is_inbox or each.kind != HistoryKind.MESSAGE for each in later):
                events[position] = event._replace(step=ALWAYS)
    return events

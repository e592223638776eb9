"""Retention of the Redis data that guards a send, and the notifications that outlive that data.

Pure. Each type of such data, like claims or cancellations, is called a *guard*. Keys expire, while
messages and dead letters wait without limit. A missing key proves nothing about a notification that
is older than its guard, so the verdict ends that as ``expired``.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from enum import StrEnum
from typing import Any, Final, NamedTuple

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.time.local_time import ALL_ZONES
from notify.core.time.times import read_time
from notify.core.workflows.runs import HistoryKind

DEFAULT_RETENTION: Final = 7 * 86400.0
CANCELLATIONS_KEPT: Final = 30 * 86400
EXPIRING_SUBJECTS_KEPT: Final = 90 * 86400


class Guard(StrEnum):
    """A type of expiring data in Redis that guards a send.

    The value is stored, as the ``code`` of the attempt that has found a notification too old.
    """

    RUN_STEPS = "run_steps"
    DIGEST_ITEMS = "digest_items"
    CLAIMS = "claims"
    ERASURE_MARKS = "erasure_marks"
    CANCELLATIONS = "cancellations"
    ADMISSIONS = "admissions"


class Retentions(NamedTuple):
    """``send.retention`` in seconds: a channel's own, that of ``person``, and the site's longest.

    A channel's retention is always longer than its retries.
    """

    own: float = DEFAULT_RETENTION
    person: float = DEFAULT_RETENTION
    longest: float = DEFAULT_RETENTION


class GuardRule(NamedTuple):
    """The retention rule of a ``Guard``.

    A guard ``lasts`` so many seconds, and ``ends`` older notifications of these kinds.
    """

    lasts: Callable[[Retentions], float]
    ends: frozenset[Kind]
    detail: str = ""


GUARDS: Final = {
    Guard.RUN_STEPS: GuardRule(
        lambda each: each.person,
        frozenset({Kind.RUN}),
        "it is older than send.retention, so the steps that it has taken are no longer known",
    ),
    # Of messages, it ends only a digest's: the items say whether that is still wanted.
    Guard.DIGEST_ITEMS: GuardRule(
        lambda each: max(each.person, each.own),
        frozenset({Kind.DIGEST, Kind.MESSAGE}),
        "it is older than send.retention, so the digest's items are no longer known",
    ),
    # These kinds publish their children again, and rely on the children's claims. Any other message
    # is still sent, unless a worker has had it without acknowledging it: its outcome is unknown.
    Guard.CLAIMS: GuardRule(
        lambda each: each.own,
        frozenset({Kind.BROADCAST, Kind.EVENT}),
        "it is older than send.retention, so somebody could get it twice",
    ),
    Guard.ERASURE_MARKS: GuardRule(
        lambda each: max(EXPIRING_SUBJECTS_KEPT, each.longest),
        frozenset({Kind.PLAIN, Kind.RUN, Kind.MESSAGE, Kind.DIGEST}),
        "it has waited so long that a cancellation or an erasure would no longer be known",
    ),
    Guard.CANCELLATIONS: GuardRule(
        lambda each: max(CANCELLATIONS_KEPT, each.longest),
        frozenset(Kind),
        "it has waited so long that a cancellation would no longer be known",
    ),
    # The message is still sent. Its id is accepted again, and the claim lets one copy through.
    Guard.ADMISSIONS: GuardRule(lambda each: each.own, frozenset()),
}
_ENDED_BY: Final = {
    kind: [(guard, rule.lasts) for guard, rule in GUARDS.items() if kind in rule.ends]
    for kind in Kind
}


def outlived(
    envelope: Envelope,
    now: datetime,
    retentions: Retentions,
    history: Sequence[Mapping[str, Any]] = (),
) -> Iterator[Guard]:
    """Yields each ``Guard`` whose retention a message has outlived. Any of them ends it."""
    notification = envelope.notification
    match kind := envelope.kind:
        case Kind.RUN:
            since = _run_began(envelope, retentions.person, history)
        case Kind.DIGEST | Kind.BROADCAST | Kind.EVENT:
            since = min(envelope.first_queued, due_time(notification))
        case _:
            since = envelope.first_queued
    age = (now - since).total_seconds()
    for guard, lasts in _ENDED_BY[kind]:
        if age > lasts(retentions) and (
            guard is not Guard.DIGEST_ITEMS or InternalLabels(notification.labels).of_digest
        ):
            yield guard


def due_time(notification: Notification) -> datetime:
    """When a notification was to be queued for the first time. No replay changes that."""
    if notification.via:
        return notification.origin.due
    planned = read_time(notification.labels.get("planned"))
    return max(notification.created_at, planned or notification.created_at)


def is_later_use(accepted: datetime, earlier: datetime, retention: float) -> bool:
    """Whether an id was ``accepted`` anew after the retention of an ``earlier`` use had ended."""
    return (accepted - earlier).total_seconds() > retention


def _run_began(
    envelope: Envelope, retention: float, history: Sequence[Mapping[str, Any]]
) -> datetime:
    """Returns the earliest time at which a run can have published a message.

    The run's age counts from then, because it must not publish that message again.
    """
    run, began = envelope.notification, envelope.first_queued
    if envelope.generation > 1 or run.via:
        due = due_time(run)
        # A run that was too old when it was replayed starts anew: the replay has checked that.
        if (began - due).total_seconds() <= retention:
            began = min(began, due)
    if run.local_time and history and history[0].get("reason") == HistoryKind.DEFERRED:
        deferred_until = read_time(history[0].get("code")) or began
        return min(max(began, deferred_until), began + ALL_ZONES)
    return began

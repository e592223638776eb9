"""Decides whether a notification has waited too long to be sent safely.

Before a send, a worker checks data in Redis that prevents mistakes, such as the claims that stop
duplicates, and the cancellations. Each type of such data is called a *guard*. Guards expire, while
a notification can wait in a queue or as a dead letter without limit. For a notification that is
older than a guard's retention, a missing key proves nothing, so the worker ends it as ``expired``.

This module has the retention of each guard, and the kinds of notifications that depend on it. A run
is one workflow sent to one person, and a digest combines several runs, its items. Both send
notifications of the kind ``MESSAGE``, whereas a ``PLAIN`` one was sent directly to an address. A
broadcast starts a run for each of many people, and an event becomes a webhook for each of a
customer's endpoints.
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
# Seconds for which Redis keeps the marks of erasures, and the other expiring data that stops sends
# and is also copied to the archive.
EXPIRING_SUBJECTS_KEPT: Final = 90 * 86400


class Guard(StrEnum):
    """A type of expiring data in Redis that guards a send.

    The value is stored, as the ``code`` of the attempt that has found a notification too old.
    """

    # The workflow steps that a run has already taken.
    RUN_STEPS = "run_steps"
    # The runs that a digest combines.
    DIGEST_ITEMS = "digest_items"
    # The record that a worker has taken or sent a notification, which stops duplicates.
    CLAIMS = "claims"
    # The times at which recipients' data was erased, which stop their older notifications.
    ERASURE_MARKS = "erasure_marks"
    # The requests not to send certain queued notifications.
    CANCELLATIONS = "cancellations"
    # The record that an id was accepted.
    ADMISSIONS = "admissions"


class Retentions(NamedTuple):
    """The values of the setting ``send.retention`` that the guards depend on, in seconds.

    ``own`` is that of the notification's channel, ``person`` that of the channel of runs, and
    ``longest`` the largest of any channel. A channel's retention is always longer than its retries.
    """

    own: float = DEFAULT_RETENTION
    person: float = DEFAULT_RETENTION
    longest: float = DEFAULT_RETENTION


class GuardRule(NamedTuple):
    """The retention rule of a ``Guard``.

    ``lasts`` computes for how many seconds the guard's data is kept. ``ends`` has the kinds of
    notifications that expire once they are older than that, and ``detail`` is their error text.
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
    # This rule applies to a message only if a digest has made it. The worker needs the digest's
    # items to tell whether that message is still wanted.
    Guard.DIGEST_ITEMS: GuardRule(
        lambda each: max(each.person, each.own),
        frozenset({Kind.DIGEST, Kind.MESSAGE}),
        "it is older than send.retention, so the digest's items are no longer known",
    ),
    # Broadcasts and events may publish their child notifications twice, and rely on the children's
    # claims to stop the duplicates. An old notification of any other kind is still sent, unless a
    # worker has had it without acknowledging it, which makes its outcome unknown.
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
    # An admission records that an id was accepted. Its expiry ends nothing: the id can be accepted
    # again, and the claim lets only one of the two copies be sent.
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
    """Yields each ``Guard`` that a notification needs and has outlived. Any one expires it.

    ``history`` has the entries that were recorded for the notification so far, oldest first.
    """
    notification = envelope.notification
    # Choose the time from which the age counts. ``first_queued`` is when this send of the id was
    # queued. A notification that publishes others may have done so in an earlier send too.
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
    """Returns when a notification was first due. Sending it again does not move that time."""
    # ``via`` is set on a broadcast and on what it produces. ``origin`` is its parsed form, which
    # has the broadcast's due time.
    if notification.via:
        return notification.origin.due
    # A notification from a schedule has its planned time in this label.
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
    # A run that was sent again (its ``generation`` is above 1), or that stems from a broadcast, may
    # have had an earlier copy, which could publish messages from the due time on.
    if envelope.generation > 1 or run.via:
        due = due_time(run)
        # Count from the due time, unless the run was already too old when it was replayed (sent
        # again after a failure). Its age then counts from the replay, which has made its own
        # checks.
        if (began - due).total_seconds() <= retention:
            began = min(began, due)
    # A run that is planned for a time in its person's zone first waits for that time, which its
    # first history entry has as ``code``. At most ``ALL_ZONES`` of this wait is left out of its
    # age: the 26 hours between the world's first and last time zones.
    if run.local_time and history and history[0].get("reason") == HistoryKind.DEFERRED:
        deferred_until = read_time(history[0].get("code")) or began
        return min(max(began, deferred_until), began + ALL_ZONES)
    return began

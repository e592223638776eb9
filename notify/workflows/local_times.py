"""Times a notification that is to be sent at a given time in each person's own time zone.

Such a run (one workflow sent to one person) has a ``local_time``, such as 09:00 on some date. It is
queued when that time comes in the world's first time zone. The router, which carries out workflows,
calls this module to hold the run until the time has come for its person. If the scheduler queued
the run late, this module also decides whether the person's time was missed.
"""

from notify.core.outcomes import PermanentFailure, Reason, Skipped, Waiting
from notify.core.time.local_time import Lateness, instant_in
from notify.core.workflows.history import Cause, HistoryEvent
from notify.core.workflows.runs import HistoryKind, joined_a_digest
from notify.workflows.evaluation import Evaluation


def until_local_time(evaluation: Evaluation) -> Waiting | None:
    """Returns a wait until the person's clock shows the run's ``local_time``, or None if it has."""
    run = evaluation.run
    if run.local_time is None or _has_begun(evaluation) or run.expired(evaluation.now):
        return None
    due = instant_in(run.local_time, evaluation.zone)
    if due <= evaluation.now:
        return None
    shown = f"{due.astimezone(evaluation.zone):%Y-%m-%d %H:%M} {evaluation.zone}"
    evaluation.record(
        HistoryEvent(
            HistoryKind.DEFERRED, f"planned for {shown}", due.isoformat(), Cause.LOCAL_TIME
        )
    )
    return Waiting(min(due, run.expires_at or due))


def too_late(evaluation: Evaluation) -> PermanentFailure | None:
    """Returns how the run ends if the scheduler queued it too late for its person, or else None.

    The scheduler puts a cutoff in the run's field ``late``. The run is too late if ``local_time``,
    in the person's time zone, came before that cutoff.
    """
    run = evaluation.run
    if not run.late or run.local_time is None or _has_begun(evaluation):
        return None
    late = Lateness.from_dict(run.late)
    if (due := instant_in(run.local_time, evaluation.zone)) >= late.before:
        return None
    # ``excused`` is an optional second cutoff, no later than ``before``. People whose time came
    # before it are left out on purpose, and do not count as missed.
    if late.excused and due < late.excused:
        detail = "it replaces a cancelled occurrence only for people whose time was still ahead"
        return Skipped(Reason.EXCLUDED, detail)
    # The scheduler sets this after a restore from a backup, which may lack the record of a send.
    if late.is_unknown:
        detail = "its time has passed, and it may have been sent before the stores were restored"
        return PermanentFailure(Reason.UNKNOWN_OUTCOME, detail)
    return PermanentFailure(Reason.EXPIRED, "it was not queued in time for the person's zone")


def _has_begun(evaluation: Evaluation) -> bool:
    """Whether the run has begun to send, or has been considered for a digest (a combined send)."""
    state = evaluation.state
    # ``steps`` are the steps taken so far, and ``always`` has the messages sent alongside them.
    return bool(state.always or state.steps or state.digest or joined_a_digest(evaluation.history))

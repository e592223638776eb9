"""Decides whether a run for a time in its person's own zone is early or late."""

from notify.core.outcomes import PermanentFailure, Reason, Skipped, Waiting
from notify.core.time.local_time import Lateness, instant_in
from notify.core.workflows.history import Cause, HistoryEvent
from notify.core.workflows.runs import HistoryKind, joined_a_digest
from notify.workflows.evaluation import Evaluation


def until_local_time(evaluation: Evaluation) -> Waiting | None:
    """Holds a run until the person's clock shows its ``local_time``."""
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
    """Returns the failure of a run that the beat has published too long after the person's time."""
    run = evaluation.run
    if not run.late or run.local_time is None or _has_begun(evaluation):
        return None
    late = Lateness.from_dict(run.late)
    if (due := instant_in(run.local_time, evaluation.zone)) >= late.before:
        return None
    if late.excused and due < late.excused:
        detail = "it replaces a cancelled occurrence only for people whose time was still ahead"
        return Skipped(Reason.EXCLUDED, detail)
    if late.is_unknown:
        detail = "its time has passed, and it may have been sent before the stores were restored"
        return PermanentFailure(Reason.UNKNOWN_OUTCOME, detail)
    return PermanentFailure(Reason.EXPIRED, "it was not queued in time for the person's zone")


def _has_begun(evaluation: Evaluation) -> bool:
    state = evaluation.state
    return bool(state.always or state.steps or state.digest or joined_a_digest(evaluation.history))

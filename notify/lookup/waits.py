"""Why a notification is in the state ``waiting``, and until when."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import StrEnum
from typing import Any, Final

from notify.core.channels import channel_title
from notify.core.kinds import WORKFLOW_KINDS
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.time.times import read_time, utc
from notify.core.workflows.history import Cause, read_event
from notify.core.workflows.runs import EVENT, PERSON, HistoryKind
from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.runs import FixedStep


class WaitReason(StrEnum):
    RETRY = "retry"
    QUIET_HOURS = "quiet_hours"
    DIGEST = "digest"
    STEP = "step"
    SEND_AT = "send_at"


_WAITS: Final[Mapping[str, WaitReason]] = {
    Cause.COLLECTING: WaitReason.DIGEST,
    Cause.LOCAL_TIME: WaitReason.SEND_AT,
}


@dataclass(frozen=True, kw_only=True, slots=True)
class Wait:
    """Why a notification waits, and until when.

    ``text`` completes "it is", as in "held for quiet hours until 07:00 Europe/Berlin".
    """

    reason: WaitReason
    text: str
    until: datetime | None = None


def wait_of(ledger: LedgerEntry, stores: Stores) -> Wait | None:
    """Returns why a notification waits, or None unless the ledger says that it waits.

    Raises ``LedgerUnavailable``.
    """
    return _read_waits([ledger], stores).get(ledger.id)


def waits_of(records: Iterable[NotificationRecord], stores: Stores) -> dict[str, Wait]:
    """Returns the wait of each waiting record by its id, in two round trips.

    The archive learns only of a first wait, which has to do while Redis is down.
    """
    waiting = {each.id: each for each in records if each.state is State.WAITING}
    try:
        return _read_waits([*stores.ledger.records(waiting).values()], stores)
    except LedgerUnavailable:
        return {
            id: describe_wait(each.attempts, datetime.now(UTC), is_run=each.kind in WORKFLOW_KINDS)
            for id, each in waiting.items()
        }


def describe_wait(
    history: Sequence[Mapping[str, Any]],
    now: datetime,
    *,
    is_run: bool,
    step: FixedStep | None = None,
    due: datetime | None = None,
) -> Wait:
    """Derives from a notification's history why it waits.

    Pure. ``step`` is a run's current one, and ``due`` is when a worker sees it next.
    """
    last = history[-1] if history else {}
    if last.get("outcome") != EVENT and (last or not is_run):
        return Wait(reason=WaitReason.RETRY, text="waiting for a retry", until=due)
    if last.get("reason") == HistoryKind.DEFERRED:
        if (cause := read_event(last).cause) == Cause.EARLIER_STEP:
            return Wait(reason=WaitReason.STEP, text=str(last.get("detail")), until=due)
        reason = _WAITS.get(cause, WaitReason.QUIET_HOURS)
        until = read_time(last.get("code"))
        if until and until > now:
            return Wait(reason=reason, text=str(last.get("detail")), until=until)
        ended = "its quiet hours have ended" if is_quiet_wait(last) else "its time has come"
        return Wait(reason=reason, text=f"about to be sent: {ended}", until=due)
    if last.get("reason") == HistoryKind.DIGEST:
        return Wait(reason=WaitReason.DIGEST, text="joining a digest", until=due)
    if step and step.until and step.ends_at and step.ends_at > now.timestamp():
        until = datetime.fromtimestamp(step.ends_at, UTC)
        channels = dict.fromkeys(channel_name(channel) for channel, _ in step.messages.values())
        what = "inbox" if step.until == "read" else " or ".join(channels)
        text = f"waiting until {utc(until)} UTC for the {what} message to be {step.until}"
        return Wait(reason=WaitReason.STEP, text=text, until=until)
    return Wait(reason=WaitReason.STEP, text="waiting for the next step of its workflow", until=due)


def is_quiet_wait(entry: Mapping[str, Any]) -> bool:
    """Whether an entry of a history says that quiet hours have held the notification."""
    return entry.get("outcome") == EVENT and read_event(entry).cause == Cause.QUIET_HOURS


def channel_name(channel: str) -> str:
    """A channel's name within a sentence."""
    title = channel_title(channel)
    return title if title.isupper() else title.lower()


def _read_waits(records: Sequence[LedgerEntry], stores: Stores) -> dict[str, Wait]:
    waiting = [each for each in records if each.progress.state is State.WAITING]
    runs = [each.id for each in waiting if each.queue.partition(".")[0] == PERSON]
    states = {id: stores.ledger.runs.get_command(id) for id in runs}
    if states:
        stores.redis.execute(*states.values())
    return {
        each.id: describe_wait(
            [entry for entry in each.attempts if entry["generation"] == each.generation],
            datetime.now(UTC),
            is_run=each.id in states,
            step=states[each.id].reply.current if each.id in states else None,
            due=each.next_attempt_at,
        )
        for each in waiting
    }

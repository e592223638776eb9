"""What to do about a notification or a dead letter, for the command line and the console. Pure."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from notify.archive import ArchivedLetter
from notify.archive.letters import DELIVERED, DISMISSED, ERASED, REPLAYED
from notify.core.outcomes import Reason
from notify.core.record import State
from notify.core.status import CLOSED_STATES, DEAD_STATES, SENT_STATES
from notify.operations.lookup.story import Story
from notify.operations.lookup.timeline import next_attempt_at
from notify.providers.explanations import explain

_CLOSED: Final = {
    ERASED: "nothing: the recipient's data has been erased, and only statistics remain",
    DELIVERED: "nothing: the provider's receipt says that it arrived after all",
    DISMISSED: "nothing: an operator has dismissed it. It can still be replayed",
}
_NOT_REPLAYABLE: Final = (Reason.CONFLICT, Reason.INVALID, Reason.UNPARSEABLE, Reason.EXPIRED)
_NO_CONTENT: Final = (
    "Notify does not keep its content, so only the application can send it again, with a new id"
)


@dataclass(frozen=True, slots=True)
class Advice:
    """``text`` starts in lower case. ``command`` helps to follow it, and ``runbook`` says more."""

    text: str
    command: str = ""
    runbook: str = ""

    def lines(self) -> Iterator[str]:
        yield f"What to do: {self.text}"
        if self.command:
            yield f"Command: {self.command}"
        if self.runbook:
            yield f"More: notify runbook {self.runbook}"


def advise(story: Story, now: datetime) -> Advice:
    """Advises on a notification that is known."""
    state, record = story.state, story.record
    if story.letter:
        return Advice(**story.letter["advice"])
    if story.cancellation:
        return Advice("nothing. If that was a mistake, replay it once it is a dead letter")
    if story.scheduled and not story.ledger and story.scheduled["state"] != "scheduled":
        text = "ask an operator to look at its schedule"
        return Advice(text, f"notify schedule show {story.id}", "schedules")

    runbook = explain(record.reason).runbook if record and record.reason else ""
    if story.awaits_letter:
        text = "it can be replayed once it is a dead letter. If none appears, tell an operator"
        return Advice(text, runbook="archiver-late")
    if state is State.CANCELLED:
        return Advice(
            "nothing. If that was a mistake, the application can send it again with a new id"
        )
    if state in DEAD_STATES:
        return Advice(f"fix the cause. {_NO_CONTENT}", runbook=runbook)
    if state is State.UNDELIVERED:
        return Advice(f"check the recipient with the person. {_NO_CONTENT}", runbook=runbook)
    if state in CLOSED_STATES or (state in SENT_STATES and story.details.channel == "webhook"):
        return Advice("nothing")
    if state in SENT_STATES:
        missing = "nothing, unless it is missing: then ask the provider, and quote its id"
        return Advice(f"{missing}. {_NO_CONTENT}")
    return _advise_pending(story, now)


def _advise_pending(story: Story, now: datetime) -> Advice:
    replays = [replay for letter in story.letters for replay in letter["replays"]]
    if story.state is State.QUEUED and replays and replays[-1]["state"] == "publishing":
        text = "its replay has not finished. If that does not change, resume the replay"
        return Advice(text, "notify dead replays")
    if story.held_until(now):
        return Advice(
            "wait: its recipient has had as many messages as [throttle] in the channel's file"
            " allows. It is held again if others for this recipient go first"
        )
    due = next_attempt_at(story)
    if due and due < now:
        return Advice("its retry is late: check what holds up the queues", "notify queues")
    if due and story.run:
        return Advice("nothing: the run continues automatically")
    if due:
        text = "nothing: Notify retries it automatically. An operator can end the wait"
        return Advice(text, "notify retry")
    return Advice("nothing: Notify sends it automatically")


def advise_letter(
    row: ArchivedLetter, state: State | None, *, may_have_arrived: bool, unsuppressed: bool
) -> Advice:
    """Advises on a dead letter whose notification is now in ``state``.

    ``unsuppressed`` says that the suppression that stopped it has been removed since.
    """
    letter = row.letter
    _, text, runbook = explain(letter.reason)
    replay = f"notify dead replay {letter.id}{' --unknown' if may_have_arrived else ''}"
    if not (letter.id and letter.notification) or letter.reason in _NOT_REPLAYABLE:
        replay = ""

    if row.state in _CLOSED:
        return Advice(_CLOSED[row.state], replay if row.state == DISMISSED else "", runbook)
    if row.state == REPLAYED:
        return Advice("nothing: it was sent again", f"notify status {letter.id}", runbook)
    if state in (State.SENT, State.DELIVERED):
        text = "nothing: another copy of it was sent, so this dead letter can be dismissed"
        return Advice(text, f"notify dead dismiss {row.seq}", runbook)
    if may_have_arrived and letter.reason not in (Reason.CANCELLED, Reason.POISON):
        _, text, runbook = explain(Reason.UNKNOWN_OUTCOME)
    elif state is State.UNDELIVERED:
        text = "a receipt says that it did not arrive, so it is safe to replay it"
    elif unsuppressed:
        text = "the suppression has been removed since, so it can be replayed"
    return Advice(text, replay, runbook)

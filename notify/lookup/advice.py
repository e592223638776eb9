"""What to do about a notification or a dead letter, for the command line and the console. Pure."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any, Final

from notify.core.deadletter import DeadLetter
from notify.core.family import ancestor_ids, digest_in_family, parent_id
from notify.core.kinds import PARENT_KINDS, WORKFLOW_KINDS, Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import Result, State
from notify.core.lifecycle.status import (
    CLOSED_STATES,
    DEAD_STATES,
    DELIBERATE_REASONS,
    FAILED_STATES,
    SENT_STATES,
)
from notify.core.outcomes import DeliveryFailure, Reason
from notify.core.workflows.history import Cause, failure_cause
from notify.core.workflows.runs import joined_a_digest
from notify.lookup.causes import cause_text, explain_for
from notify.lookup.run_outcome import (
    concerning_failures,
    failures,
    needs_action,
    resent_message,
    unconfirmed,
)
from notify.lookup.story import Advice, Descendant, Story
from notify.lookup.timeline import next_attempt_at
from notify.lookup.waits import WaitReason, channel_name
from notify.providers.explanations import (
    ADDRESS_LEFT,
    UNKNOWN_CATEGORY,
    UNRENDERABLE,
    Explanation,
    explain,
    is_vendors_meaning,
)
from notify.providers.remedies import SETUP_FAULTS, diagnose
from notify.stores.archive import ArchivedLetter
from notify.stores.archive.letters.rows import DELIVERED, DISMISSED, ERASED, OPEN, REPLAYED
from notify.stores.archive.records.expired_digests import lacks_its_items
from notify.stores.limits.evidence import FailureKind, evidence_of_receipt

_CLOSED: Final = {
    ERASED: "the recipient's data has been erased, and only statistics remain",
    DELIVERED: "the provider's receipt says that it arrived after all",
    DISMISSED: "an operator has dismissed it. It can still be replayed",
}
_NOT_REPLAYABLE: Final = (Reason.CONFLICT, Reason.INVALID, Reason.UNPARSEABLE, Reason.EXPIRED)
_FIXABLE: Final = (UNKNOWN_CATEGORY, UNRENDERABLE)
_SEND_ANEW: Final = (
    "nothing. If that was a mistake, the application can send it again with a new id"
)
_KEPT_CONTENT: Final = (
    "While its content is kept, it can be sent again, also to a corrected address"
)
_ID_TAKEN: Final = (
    "an unrelated notification has the id that Notify derives for it, so the application must send"
    " it again with a new id"
)
_NO_CONTENT: Final = (
    "Its content is not kept, so only the application can send it again, with a new id"
)


def _no_action(text: str, command: str = "", runbook: str = "") -> Advice:
    return Advice(text, command, runbook, calls_for_action=False)


def _nothing(because: str, command: str = "", runbook: str = "") -> Advice:
    return Advice(f"nothing: {because}", command, runbook, calls_for_action=False, because=because)


def advise(story: Story, now: datetime) -> Advice:
    """Advises on a notification that is known. For a parent, that includes its descendants."""
    if story.kind is Kind.BROADCAST and story.standstill:  # It concerns more people than a failure.
        return story.standstill
    advice = _advise_family(story, now)
    return advice if advice.calls_for_action else story.standstill or advice


def _advise_family(story: Story, now: datetime) -> Advice:
    if story.awaits_recovery:
        text = "queues have lost their messages while it was waiting: find out whether it is lost"
        return Advice(text, "notify recover", explain(Reason.LOST).runbook)
    own = _advise_own(story, now)
    if own.calls_for_action:
        return own
    if story.kind is Kind.BROADCAST and story.descendants.attention:
        return _advise_broadcast(*story.descendants.attention)
    progress = story.descendants.progress
    is_done = story.kind is Kind.BROADCAST and story.state in CLOSED_STATES
    if is_done and progress and not (progress.published or progress.excluded):
        return Advice("check the names of its topics, because it has found nobody to send to")
    if advice := _advise_failures(story, now) or _advise_gaps(story) or _advise_given_up(story):
        return advice
    if resent := resent_message(story):
        return _nothing(f"{_name(resent)} {_resent(resent)}")
    if story.judgment.result is Result.REACHED and (failed := failures(story)):
        last = f"{_name(failed[-1])} {_failure(failed[-1].state)}"
        return _nothing(f"{last}, but the person was reached")
    messages = [each for source in (story, *story.digests) for each in source.messages]
    if story.state is State.ROUTED and messages and all(each.in_sandbox for each in messages):
        return _advise_sandbox(messages[0])
    pending = (_advise_setup(each) or _advise_provider_wait(each) for each in messages)
    return next(filter(None, pending), own)


def needs_attention(story: Story, now: datetime) -> bool:
    """Whether it or a descendant has failed, and nobody has dealt with that.

    For a run, ``core.workflows.results`` says which failures count. The advice then calls for
    action.
    """
    is_set_aside = not story.ledger and (story.scheduled or {}).get("state") == "quarantined"
    is_open = story.is_open_failure
    if story.kind in (Kind.RUN, Kind.DIGEST):
        is_open = story.id in story.judgment.concerns and not story.is_dealt_with
    own = (is_open or is_set_aside) and _advise_own(story, now).calls_for_action
    return bool(own or story.descendants.attention or _advise_gaps(story))


def _advise_broadcast(first: Descendant, *others: Descendant) -> Advice:
    explained = explain(first.reason) if first.reason else None
    text = f"look at the {first.kind} {first.id}, which {_failure(first.state)}"
    text += f": {explained.means}" if explained else ""
    text += ". It is not the only one that needs attention" if others else ""
    command = "notify dead show" if first.reason == Reason.CONFLICT else "notify status"
    return Advice(text, f"{command} {first.id}", explained.runbook if explained else "")


def _failure(state: State | None) -> str:
    words = {
        State.UNDELIVERED: "did not arrive",
        State.UNKNOWN: "may not have arrived",
        State.ROUTED: "has a message that could not be built, or was not sent or confirmed",
    }
    return words.get(state or State.FAILED, "was not sent")


def _advise_failures(run: Story, now: datetime) -> Advice | None:
    """Advises on the latest digest or message that has failed; on one that is still open first."""
    found = [(each, _advise_own(each, now)) for each in reversed(concerning_failures(run))]
    if not found:
        return None
    failed, advice = max(found, key=lambda pair: (needs_action(pair[0]), pair[1].calls_for_action))
    text = f"{_name(failed)} {_failure(failed.state)}"
    if len(found) > 1:
        text += f" ({len(found)} have failed in all)"
    text += f": {advice.because or advice.text}"
    others = [each for source in (run, *run.digests) for each in source.messages]
    went_out = [each for each in others if each.state in (State.SENT, State.DELIVERED)]
    if went_out and run.kind in WORKFLOW_KINDS:  # an event's endpoints do not replace each other
        text += f". That may be unnecessary, since {_name(went_out[-1])} was {went_out[-1].state}"
    # The status of an id that is taken is that of the other notification.
    show = "notify dead show" if failed.id_is_taken else "notify status"
    return Advice(text, advice.command or f"{show} {failed.id}", advice.runbook)


def _advise_given_up(run: Story) -> Advice | None:
    """Advises doing nothing about the failures of a parent that somebody has cancelled.

    A cancellation that came too late to stop anything still says that it is no longer wanted.
    """
    if not run.cancelled_at:
        return None
    if failed := failures(run):
        last = f"{_name(failed[-1])} {_failure(failed[-1].state)}"
    elif run.kind is Kind.BROADCAST and run.descendants.by_state.keys() & FAILED_STATES:
        last = "some of it has failed"
    else:
        return None
    return _nothing(f"{last}, but somebody has asked to cancel the {run.kind}")


def _advise_gaps(run: Story) -> Advice | None:
    """Advises on what a run has left undone without a dead letter."""
    without_letter = (each for each in (run, *run.digests) if not each.has_failed)
    if run.cancelled_at or all(each.id not in run.judgment.concerns for each in without_letter):
        return None
    if event := next((each for each in run.passed if each.cause == Cause.INVALID), None):
        text = f"its {channel_name(event.channel or '')} message could not be built"
        text += ": fix the cause that the timeline names. Only a new run can send it then"
        return Advice(text, "notify config check", UNRENDERABLE.runbook)
    if resent_message(run):
        return None
    if messages := unconfirmed(run):
        text = f"{_name(messages[-1])} was not confirmed in time, and no later step could be used"
        text += ": ask the person whether it arrived, and check their addresses and preferences"
        return Advice(text, f"notify status {messages[-1].id}", "not-delivered")
    text = f"contact the person in another way: {cause_text(run.judgment.cause)}"
    return Advice(text, runbook="not-delivered")


def _name(story: Story) -> str:
    channel = story.details.channel
    what = f"{channel_name(channel)} " if channel and story.kind is Kind.MESSAGE else ""
    return f"the {what}{story.kind} {story.id}"


def _resent(story: Story) -> str:
    id = story.resent_as or ""
    return f"was sent again as {id}, whose state is {story.resends[id]}"


def _resend_command(story: Story) -> str:
    """Only an original can be resent, and only that knows about all its resends."""
    if original := InternalLabels(story.details.labels).resend_of:
        return f"notify status {original}"
    return f"notify resend {story.id}{' --again' if story.resends else ''}"


def _advise_own(story: Story, now: datetime) -> Advice:
    """Advises on the notification itself, whatever became of its descendants."""
    if story.letter:
        return story.advice_by_letter[story.letter["seq"]]
    if story.id_is_taken:
        return Advice(_ID_TAKEN, runbook=explain(Reason.CONFLICT).runbook)
    if advice := _advise_held_back(story) or _advise_without_letter(story):
        return advice
    if story.state is State.ROUTED and story.wait:
        return _nothing("Notify sends it automatically")
    if story.state in CLOSED_STATES:
        return _no_action("nothing")
    return _advise_sent(story) if story.state in SENT_STATES else _advise_pending(story, now)


def _advise_held_back(story: Story) -> Advice | None:
    """Advises on what a cancellation or the state of its schedule keeps from being sent."""
    if story.cancellation and (story.membership or story.is_lost):
        return _no_action(_SEND_ANEW)
    if story.cancellation:
        return _no_action("nothing. If that was a mistake, replay it once it is a dead letter")
    if story.scheduled and not story.ledger and story.scheduled["state"] != "scheduled":
        text = "ask an operator to look at its schedule"
        return Advice(text, f"notify schedule show {story.id}", "schedules")
    return None


def _advise_without_letter(story: Story) -> Advice | None:
    """Advises on what has failed or was cancelled, and has no dead letter to replay."""
    state, record, runbook = story.state, story.record, _recorded_runbook(story)
    if story.letter_is_erased:
        return _nothing(_CLOSED[ERASED])
    if story.awaits_letter:
        text = "it can be replayed once it is a dead letter. If none appears, tell an operator"
        return Advice(text, runbook="archive-away")
    if state is State.CANCELLED:
        return _no_action(_SEND_ANEW)
    if state is State.SKIPPED and story.has_failed:
        text = "if the person still needs it, the application must send it again with a new id"
        return Advice(f"{text}. Notify does not redirect a message", runbook=runbook)
    if story.reason == Reason.LOST or (story.has_failed and _lacks_its_letter(story)):
        return _advise_recovered(story)
    if state is State.FAILED and record and lacks_its_items(record):
        text = "its digest has expired: if it is still wanted, the application must send it again"
        return Advice(text, runbook=runbook)
    if state in DEAD_STATES:
        return Advice(f"fix the cause. {_NO_CONTENT}", runbook=runbook)
    return None


def _advise_sent(story: Story) -> Advice:
    """Advises on a message that a provider has accepted."""
    if story.state is State.UNDELIVERED and story.awaits_second_try:
        return _nothing("Notify sends it through another provider, unless it is stopped first")
    if story.resent_as:
        return _nothing(f"it {_resent(story)}", f"notify status {story.resent_as}")
    again = _KEPT_CONTENT if story.may_have_content else _NO_CONTENT
    if story.state is State.UNDELIVERED:
        return _advise_undelivered(story, again)
    if story.in_sandbox:
        return _advise_sandbox(story)
    if story.details.channel == "webhook":
        return _no_action("nothing")
    missing = "nothing, unless it is missing: then ask the provider, and quote its id"
    return _no_action(f"{missing}. {again}")


def _advise_undelivered(story: Story, again: str) -> Advice:
    """``again`` is the sentence that says how the message can be sent again."""
    if (record := story.record) and _blames_us(record.reason):
        text = f"fix the account or the sender at {record.provider}, which its receipt blames"
        return Advice(f"{text}. {again}", "notify providers", "provider-down")
    if story.provider_trouble:
        text = f"ask an operator to check the provider ({story.provider_trouble})"
        return Advice(f"{text}. {again}", "notify providers", "provider-down")
    command = _resend_command(story) if story.may_have_content else ""
    text = undelivered_remedy(story.reason)
    if story.kind is Kind.MESSAGE:
        text += ", and correct their stored address if it is wrong"
    return Advice(f"{text}. {again}", command, _recorded_runbook(story))


def _recorded_runbook(story: Story) -> str:
    record = story.record
    return explain(record.reason).runbook if record and record.reason else ""


def undelivered_remedy(reason: str | None) -> str:
    """What to do about a receipt that says that a message did not arrive."""
    if _blames_us(reason):
        return "fix the account or the sender at the provider, which the receipt blames"
    if evidence_of_receipt(reason) is None:
        return "check the recipient with the person"
    return (
        "look up the receipt at the provider, because a spam filter may have stopped the text or"
        " the sender; otherwise check the recipient with the person"
    )


def _blames_us(reason: str | None) -> bool:
    return evidence_of_receipt(reason) is FailureKind.BLAMED


def _advise_sandbox(story: Story) -> Advice:
    real = "up --real-webhooks" if story.details.channel == "webhook" else "providers add"
    text = "it went to the sandbox, so nothing left this machine"
    return _nothing(f'{text}. For real messages, use "notify {real}"')


def _advise_setup(story: Story) -> Advice | None:
    """Advises on a retry that will fail again until somebody fixes the provider's settings."""
    attempt, channel = story.last_attempt, story.details.channel
    if (
        story.state is not State.WAITING
        or not attempt
        or not (text := _setup_fix(attempt, channel))
    ):
        return None
    reason, name = attempt["reason"], attempt["provider"]
    command = f"notify providers test {name} --channel {channel} --to RECIPIENT --yes"
    return Advice(f"{text} Notify keeps retrying meanwhile", command, explain(reason).runbook)


def _advise_provider_wait(story: Story) -> Advice | None:
    if story.provider_trouble and not story.provider_wait and story.state is State.WAITING:
        text = f"ask an operator to check the provider ({story.provider_trouble})"
        return Advice(f"{text}. Notify keeps retrying", "notify providers", "provider-down")
    if not story.provider_wait:
        return None
    text = "wait: Notify sends it once a provider can take it. An operator can check the providers"
    return Advice(text, "notify providers", "provider-down")


def _setup_fix(attempt: Mapping[str, Any], channel: str | None) -> str:
    """Says which provider's settings to check after this attempt; "" if none would help."""
    reason, name = str(attempt.get("reason")), attempt.get("provider")
    # A webhook's certificate is the receiver's.
    if reason not in SETUP_FAULTS or (channel == "webhook" and reason != Reason.PROVIDER_DENIED):
        return ""
    detail, code, answer, means = (
        str(attempt.get(key) or "") for key in ("detail", "code", "answer", "code_means")
    )
    failure = DeliveryFailure(Reason(reason), detail, code=code, answer=answer)
    remedy = diagnose(failure, channel, None, is_listed=is_vendors_meaning(code, means)).remedy
    return f"{remedy}. That is the provider {name} in channels/{channel}.toml."


def _lacks_its_letter(story: Story) -> bool:
    return story.ledger is not None and story.ledger.ended_by_recovery and story.ledger.unpublished


def _advise_recovered(story: Story) -> Advice:
    """Advises on what has ended without its content, which only a repeat brings back."""
    runbook = explain(Reason.LOST).runbook
    request = _request_of(story)
    if story.reason != Reason.LOST:
        first = "find out whether it arrived" if story.may_have_arrived else "fix the cause"
        then = f"repeating {request} makes it a dead letter, which can be replayed"
        text = f"{first}. Its content was lost: {then}"
    elif story.kind is Kind.CALLBACK:
        text = "check that the archiver runs, which publishes it again"
    else:
        text = f"have the application repeat {request}, with the same id"
    if story.kind is Kind.DIGEST and any(each.state in SENT_STATES for each in story.messages):
        text = "only its later steps were lost: check whether the message that it sent has arrived"
    return Advice(text, runbook=runbook)


def _request_of(story: Story) -> str:
    """Names the request from which a notification comes."""
    labels = story.details.labels or {}
    if story.kind is Kind.DIGEST or digest_in_family(story.id, labels):
        return "the request of one of the digest's items"
    ancestors = ancestor_ids(story.id, labels)
    return f"the request {ancestors[-1]}" if ancestors else "its request"


def _advise_pending(story: Story, now: datetime) -> Advice:
    replays = [replay for letter in story.letters for replay in letter["replays"]]
    if story.state is State.QUEUED and replays and replays[-1]["state"] == "publishing":
        text = "its replay has not finished. If that does not change, resume the replay"
        return Advice(text, "notify dead replays")
    if story.throttled_until(now):
        return Advice(
            "wait: its recipient has had as many messages as [throttle] in the channel's file"
            " allows. It is held again if others for this recipient go first"
        )
    if advice := _advise_setup(story):
        return advice
    if advice := _advise_provider_wait(story):
        return advice
    due = next_attempt_at(story)
    reason = story.wait.reason if story.wait else WaitReason.RETRY
    if due and due < now:
        late = "its retry" if reason is WaitReason.RETRY else "it"
        text = f"{late} is late: check what holds up the queues"
        return story.standstill or Advice(text, "notify queues")
    if due and story.kind in PARENT_KINDS:
        return _nothing(f"the {story.kind} continues automatically")
    if reason is WaitReason.QUIET_HOURS:
        return _nothing("Notify sends it when the quiet hours end, unless it has expired")
    if due:
        text = "Notify retries it automatically. An operator can end the wait"
        return _nothing(text, "notify retry")
    return _nothing("Notify sends it automatically")


def explain_letter(letter: DeadLetter) -> Explanation:
    """Explains why a notification became a dead letter.

    A letter without attempts was refused as it came, and has never reached the router.
    """
    channel = letter.channel if letter.attempts else None
    last = letter.attempts[-1] if letter.attempts else {}
    cause = failure_cause(last | {"reason": letter.reason, "detail": letter.detail})
    return explain_for(letter.kind, letter.reason, cause, channel)


def advise_letter(
    row: ArchivedLetter,
    state: State | None,
    *,
    may_have_arrived: bool,
    unsuppressed: bool,
    cancelled: bool,
    obstacle: str | None = None,
    repeats_steps: bool = False,
    attempts: Sequence[Mapping[str, Any]],
) -> Advice:
    """Advises on a dead letter whose notification is now in ``state``.

    ``unsuppressed`` says that the suppression that stopped it has been removed since, and
    ``cancelled`` that a cancellation covers it. ``obstacle`` is why no replay can deliver it.
    ``repeats_steps`` says that it is a run whose steps are forgotten. ``attempts`` are its
    attempts with the meanings of their codes.
    """
    letter = row.letter
    explained = explain_letter(letter)
    text, is_replayable = _remedy(letter, explained, attempts)
    runbook, is_needed = explained.runbook, letter.reason not in DELIBERATE_REASONS
    is_risky = may_have_arrived or repeats_steps
    replay = _replay_command(letter, explained, is_risky=is_risky) if is_replayable else ""
    if because := _why_settled(row, cancelled=cancelled, obstacle=obstacle):
        return _nothing(because, runbook=runbook)
    if row.state in _CLOSED:
        return _nothing(_CLOSED[row.state], replay if row.state == DISMISSED else "", runbook)
    if row.state == REPLAYED:
        return _nothing("it was sent again", f"notify status {letter.id}", runbook)
    if state in (State.SENT, State.DELIVERED):
        text = "another copy of it was sent, so this dead letter can be dismissed"
        return _nothing(text, f"notify dead dismiss {row.seq}", runbook)
    if obstacle:
        text = f"{obstacle}, so it cannot be sent again; dismiss this dead letter"
        return Advice(text, f"notify dead dismiss {row.seq}", runbook)
    if may_have_arrived and letter.reason not in (Reason.CANCELLED, Reason.POISON):
        _, text, runbook = explain_for(letter.kind, Reason.UNKNOWN_OUTCOME)
    elif state is State.UNDELIVERED:
        text, is_needed = "a receipt says that it did not arrive, so it is safe to replay it", True
    elif unsuppressed and letter.kind in WORKFLOW_KINDS:
        text = "the person now has an address that is not suppressed, so it can be replayed"
    elif unsuppressed:
        text = "the suppression has been removed since, so it can be replayed"
    if repeats_steps and replay:
        text += ". It is older than send.retention, so a replay also repeats what it has sent"
    return Advice(text, replay, runbook, is_needed)


def _remedy(
    letter: DeadLetter, explained: Explanation, attempts: Sequence[Mapping[str, Any]]
) -> tuple[str, bool]:
    """Returns what to do about the cause of a dead letter, and whether a replay can help."""
    _, text, _ = explained
    hopeless = letter.reason in _NOT_REPLAYABLE and explained not in _FIXABLE
    if letter.reason == Reason.CANCELLED and joined_a_digest(letter.attempts):
        text, hopeless = _SEND_ANEW, True  # Its digest does not take it back.
    elif letter.reason == Reason.INVALID and hopeless and letter.kind is Kind.MESSAGE:
        text = (
            "the last attempt says what is invalid. Fix that in the workflow's template or in the"
            " person's address, then have the application send the run again with a new id"
        )
    elif letter.reason == Reason.SUPPRESSED and letter.kind in WORKFLOW_KINDS:
        text = (
            "correct the person's address, or remove its suppression if that no longer applies."
            " Then replay it"
        )
    elif letter.reason == Reason.CONFLICT and parent_id(letter.id or "", letter.labels):
        text = _ID_TAKEN
    elif letter.reason == Reason.RETRIES_EXHAUSTED and attempts:
        fix = _setup_fix(attempts[-1], letter.channel)
        text = f'{fix} Replay it once "notify providers test" succeeds' if fix else text
    return text, not hopeless


def _replay_command(letter: DeadLetter, explained: Explanation, *, is_risky: bool) -> str:
    """Returns "" for a letter that could not be parsed. A risky replay could send a duplicate."""
    if not (letter.id and letter.notification):
        return ""
    command = f"notify dead replay {letter.id}{' --unknown' if is_risky else ''}"
    return f"{command} --new-recipient ADDRESS" if explained is ADDRESS_LEFT else command


def _why_settled(row: ArchivedLetter, *, cancelled: bool, obstacle: str | None) -> str:
    """Says why an open or dismissed letter is not to be replayed any more, or returns ""."""
    if cancelled and row.letter.reason != Reason.CANCELLED and row.state in (OPEN, DISMISSED):
        return "it was cancelled, and is no longer wanted"
    return "an operator has dismissed it" if row.state == DISMISSED and obstacle else ""

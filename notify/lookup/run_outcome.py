"""What a parent has come to, judged by its descendants. Pure.

The state ``routed`` says only that the router is done with it.
"""

from collections.abc import Iterator
from typing import Final

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.record import Result, State
from notify.core.lifecycle.status import DEAD_STATES, FAILED_STATES, PENDING_STATES, SENT_STATES
from notify.core.workflows.history import ALWAYS
from notify.core.workflows.results import NOT_CONFIRMED
from notify.core.workflows.runs import HistoryKind
from notify.lookup.story import UNRECORDED, RunEvent, Story
from notify.lookup.waits import Wait, WaitReason
from notify.stores.ledger.cancellations import APPLICATION, ID, LABEL

_PUBLISHED: Final = {
    Kind.BROADCAST: "all its runs were published",
    Kind.EVENT: "all its deliveries were published",
}


def run_wait(run: Story) -> Wait | None:
    """What the run waits for, or else its digest, or else one of its messages."""
    waits = (run.wait, *(each.wait for each in (*run.digests, *run.messages)))
    if found := next(filter(None, waits), None):
        return found
    if run.in_open_digest and run.membership and all(each.state is None for each in run.digests):
        until = run.membership.digest.due
        return Wait(reason=WaitReason.DIGEST, text="collecting items", until=until)
    return None


def routed_headline(run: Story) -> str:
    """Returns the headline of a routed parent.

    An example is "routed: its workflow has finished; email skipped: no address".
    """
    parts = [each.text for each in run.run if each.kind == HistoryKind.BROADCAST][-1:]
    parts = parts or [*map(_digest_state, run.digests)]
    parts = parts or [_PUBLISHED.get(run.kind, "its workflow has finished")]
    if len(run.digests) > 1:
        parts = [f"its digest was split, and one of these has it: {parts[0]}", *parts[1:]]
    for event in run.run:
        if event in run.passed:
            parts.append(event.text)
        elif event.kind == HistoryKind.MESSAGE and _is_remarkable(event, run):
            parts.append(f"{event.channel} {event.text}")
    return f"routed: {'; '.join(dict.fromkeys([*parts, *unwanted_remarks(run)]))}"


def unsent_reasons(run: Story) -> list[str]:
    """Says for each channel why the run, or its digest, has skipped it or has failed on it."""
    unsent = (*FAILED_STATES, State.SKIPPED)
    reasons = [each.text for each in run.passed]
    reasons += (
        f"{each.channel} {each.text}"
        for each in run.run
        if each.kind == HistoryKind.MESSAGE and each.state in unsent
    )
    return reasons or [each.outcome for each in (run, *run.digests) if each.state in unsent]


def unwanted_remarks(item: Story) -> Iterator[str]:
    """Says which of its digest's messages have an item although that is no longer wanted."""
    if not item.unwanted:
        return
    yield f"{item.unwanted}, so no later message has it"
    for message in (each for digest in item.digests for each in digest.messages):
        rendered = f"{message.details.channel} was already rendered"
        if message.state in SENT_STATES:
            yield f"{rendered}, and was sent unchanged"
        elif message.state in (None, State.SENDING, *PENDING_STATES):
            yield f"{rendered}, and is sent unchanged unless no item remains"


def was_stopped(parent: Story) -> bool:
    """Whether a broadcast or an event was cancelled after it had published all its children.

    Cancelling a label, a template or a schedule says nothing about those that it had completed.
    """
    cancellation = parent.late_cancellation
    was_missed = parent.state is State.SKIPPED and parent.messages  # by disabled endpoints
    if cancellation is None or not (parent.state is State.ROUTED or was_missed):
        return False
    states = parent.descendants.by_state.keys()
    if cancellation.kind == ID or (
        cancellation.kind in (LABEL, APPLICATION) and UNRECORDED in states
    ):
        return True
    # Once something has gone out, a failure is no sign that the cancellation stopped anything.
    unsent = DEAD_STATES if states.isdisjoint(SENT_STATES) else (State.CANCELLED,)
    return not states.isdisjoint((*unsent, *PENDING_STATES))


def fan_out_remarks(parent: Story) -> Iterator[str]:
    """What the state of a broadcast or an event does not say."""
    found = parent.descendants
    if was_stopped(parent) and parent.state is State.SKIPPED:
        yield "cancelled, so it will not be resent"
        if found.by_state.keys().isdisjoint(SENT_STATES):
            return
    elif was_stopped(parent):
        yield f"cancelled after {_PUBLISHED[parent.kind]}"
    if found.digests and (was_stopped(parent) or parent.state is State.CANCELLED):
        yield (
            "a digest's message that was already rendered is or was sent unchanged,"
            " unless none of its items remains"
        )
    if parent.state is State.SKIPPED and (resent := found.by_state.get(State.SENT)):
        yield f"resent since: {resent}"
    # A purge leaves only the runs with dead letters, which would look like a total failure.
    reached, people = found.results.get(Result.REACHED), sum(found.results.values())
    is_complete = UNRECORDED not in found.by_state
    if reached or (people and is_complete):
        if not is_complete and found.progress:
            people = max(people, found.progress.published)
        audience = f"at most {people + found.not_started}" if found.not_started else people
        yield f"reached {'' if is_complete else 'at least '}{reached} of {audience}"
        others = ((name, n) for name, n in found.results.items() if n and name != Result.REACHED)
        yield from (f"{name.replace('_', ' ')}: {number}" for name, number in others)
    elif failed := sum(found.by_state.get(each, 0) for each in FAILED_STATES):
        yield f"failed: {failed}"
    if found.not_started:
        yield f"not started: {found.not_started}"
    if unrecorded := found.by_state.get(UNRECORDED):
        yield f"the archive keeps no record of {unrecorded}, which may have been sent"


def failures(run: Story) -> list[Story]:
    """The digests and messages that have failed to bring this run to its person, oldest first."""
    of_digests = (each for digest in run.digests for each in (digest, *digest.messages))
    return [
        each for each in (*run.messages, *of_digests) if each.has_failed and not each.lacks_item
    ]


def wanted_failures(run: Story) -> list[Story]:
    """Those of its ``failures`` that were not cancelled. A later replay overrules that."""
    found = [each for each in failures(run) if not (each.letter and each.letter["cancelled"])]
    if (at := run.cancelled_at) is None:
        return found
    replayed = (each for each in found if each.generation > 1 and each in run.messages)
    return [each for each in replayed if each.queued_at and each.queued_at >= at]


def concerning_failures(parent: Story) -> list[Story]:
    """Those ``wanted_failures`` that no other message has made up for."""
    found = wanted_failures(parent)
    if parent.kind is Kind.EVENT:
        return found
    if resent_message(parent):  # It stands for all steps, but not for ``always``.
        always = {each.id for each in parent.run if each.step == ALWAYS}
        found = [each for each in found if each.id in always and each.letter]
    return [each for each in found if each.id in parent.judgment.concerns]


def resent_message(run: Story) -> Story | None:
    """Returns a failed or unconfirmed message that a resend has made up for, or is about to."""
    failed = (each for each in failures(run) if each.id in run.judgment.concerns)
    return next((each for each in (*failed, *unconfirmed(run)) if each.resent_as), None)


def needs_action(failure: Story) -> bool:
    """Whether one of the ``concerning_failures`` is still open."""
    return failure.is_open_failure if failure.kind is Kind.DELIVERY else not failure.is_dealt_with


def unconfirmed(run: Story) -> list[Story]:
    """The messages whose missing receipts leave a run's result unknown."""
    if run.judgment.cause != NOT_CONFIRMED:
        return []
    sent = (e for source in (run, *run.digests) for e in source.messages if e.state is State.SENT)
    return [each for each in sent if InternalLabels(each.details.labels).until]


def _is_remarkable(message: RunEvent, run: Story) -> bool:
    went_out = message.state in SENT_STATES and message.state is not State.UNDELIVERED
    return not went_out or any(each.id == message.id for each in unconfirmed(run))


def _digest_state(digest: Story) -> str:
    name = f"its digest {digest.id}"
    if digest.lacks_item:
        return f"{name} went on without it"
    if digest.state is State.ROUTED:
        return f"{name} has finished"
    if digest.state is State.WAITING and digest.wait:
        return f"{name} is {digest.wait.text}"
    if digest.state in (None, State.QUEUED, State.SENDING):
        return f"{name} has no outcome on record"
    verb = "" if digest.state is State.FAILED else "was "
    return f"{name} {verb}{digest.outcome}"

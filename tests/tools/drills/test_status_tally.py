"""The comparison of statuses with the sandbox finds each kind of untruth in made-up evidence."""

from types import SimpleNamespace

import pytest

from notify.core.labels import BROADCAST_LABEL, RUN_LABEL
from notify.core.lifecycle.record import State
from notify.core.workflows.runs import EVENT, HistoryKind
from notify.lookup.story import Story
from notify_drills.people_tally import PeopleEvidence
from notify_drills.people_traffic import RunCase
from notify_drills.plan import Fault, FaultKind
from notify_drills.status_evidence import observe_members
from notify_drills.status_tally import (
    HIDING,
    NOT_RECEIVED,
    NOT_STOPPED,
    OVERCOUNTED,
    ObservedFamily,
    take_status_tally,
)

PARENT, RUN, EMAIL = "b", "b:p1", "b:p1:email"
REDIS_KILL = Fault(kind=FaultKind.REDIS_KILL, at=100, struck=100, until=101)


def record(id, state, reason=None, labels=None, attempts=()):
    return SimpleNamespace(
        id=id, state=State(state), reason=reason, labels=labels or {}, attempts=attempts
    )


def run(state="routed", event=HistoryKind.MESSAGE, child=EMAIL):
    history = [{"outcome": EVENT, "reason": event, "code": child}]
    return record(RUN, state, labels={BROADCAST_LABEL: PARENT}, attempts=history)


def arrival(id=EMAIL, at=50, accepted=True, body=""):
    return SimpleNamespace(id=id, at=at, accepted=accepted, body=body)


def problems(*records, received=(), attention=False, counted=0, looked_up=None, **changes):
    """Judges a broadcast with one run."""
    evidence = PeopleEvidence(
        runs=[SimpleNamespace(id=RUN, number=1, run_case=RunCase.ERASED)],
        records={each.id: each for each in (record(PARENT, "routed"), run(), *records)},
        received=received,
        **{"begun": {PARENT: 0}, "opted_out": {}, "letters": (), "faults": ()} | changes,
    )
    statuses, members = observe_members(
        [PARENT], evidence, lambda id: Story(id=id, state=looked_up)
    )
    family = ObservedFamily(
        id=PARENT, needs_attention=attention, counted_as_sent=counted, members=members[PARENT]
    )
    return take_status_tally(statuses, [family]).wrong


@pytest.mark.parametrize("state", ["sent", "delivered", "undelivered"])
def test_what_is_sent_must_have_been_accepted(state):
    assert problems(record(EMAIL, state), received=[arrival()]) == {}
    refused = problems(record(EMAIL, state), received=[arrival(accepted=False)])
    assert refused == {NOT_RECEIVED: [EMAIL], HIDING: [PARENT]}


@pytest.mark.parametrize("state", ["cancelled", "skipped"])
def test_what_was_stopped_must_not_have_arrived_unless_notify_could_not_know(state):
    stopped, untrue = record(EMAIL, state, "cancelled"), {NOT_STOPPED: [EMAIL]}
    assert problems(stopped) == {}
    assert problems(stopped, received=[arrival()]) == untrue
    assert problems(stopped, received=[arrival()], faults=[REDIS_KILL]) == untrue
    assert problems(stopped, received=[arrival(at=99.5)], faults=[REDIS_KILL]) == {}
    unanswered = record(EMAIL, state, "cancelled", attempts=[{"outcome": "unknown"}])
    assert problems(unanswered, received=[arrival()]) == {}


def test_a_cancelled_item_must_not_be_listed():
    records = run("cancelled", HistoryKind.DIGEST, "d"), record("d", "routed")
    assert problems(*records, received=[arrival("d:email", body="item 2;")]) == {}
    assert problems(*records, received=[arrival("d:email", body="item 1;")]) == {NOT_STOPPED: [RUN]}


@pytest.mark.parametrize(
    ("state", "reason", "is_intended"),
    [
        ("failed", "retries_exhausted", False),
        ("failed", "suppressed", True),
        ("unknown", "unknown_outcome", False),
        ("skipped", "opted_out", True),
        ("skipped", "unreachable", False),
        ("skipped", None, False),
        ("waiting", None, False),
    ],
)
def test_an_unsent_member_needs_attention_unless_that_was_intended(state, reason, is_intended):
    email = record(EMAIL, state, reason)
    assert problems(email) == ({} if is_intended else {HIDING: [PARENT]})
    assert problems(email, attention=True) == {}


def test_a_family_reaches_through_a_digest():
    email = record("d:email", "failed", "retries_exhausted", {RUN_LABEL: "d"})
    item = run("routed", HistoryKind.DIGEST, "d")
    assert problems(item, record("d", "routed"), email) == {HIDING: [PARENT]}


def test_a_parent_must_not_count_more_than_has_arrived():
    sent = record(EMAIL, "sent")
    assert problems(sent, received=[arrival()], counted=1) == {}
    assert problems(sent, received=[arrival()], counted=2) == {OVERCOUNTED: [PARENT]}


def test_what_has_no_final_record_is_looked_up():
    assert problems(received=[arrival()], looked_up=State.CANCELLED) == {NOT_STOPPED: [EMAIL]}


def test_an_erasure_may_have_deleted_the_reason():
    assert problems(looked_up=State.SKIPPED) == {HIDING: [PARENT]}
    assert problems(looked_up=State.SKIPPED, opted_out={RUN: 5}) == {}


def test_only_a_later_kill_of_redis_excuses_a_member_without_an_end():
    assert problems() == {HIDING: [PARENT]}
    assert problems(faults=[REDIS_KILL]) == {}
    assert problems(faults=[REDIS_KILL], begun={PARENT: 200}) == {HIDING: [PARENT]}
    assert problems(record(EMAIL, "failed"), faults=[REDIS_KILL]) == {HIDING: [PARENT]}

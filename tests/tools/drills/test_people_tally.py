"""The account of the drill ``people`` finds each kind of fault in made-up evidence."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from notify.core.lifecycle.record import State
from notify.testing.sandbox import Received
from notify_drills.excuses import UNEXCUSED
from notify_drills.people_tally import PeopleEvidence, take_people_tally
from notify_drills.people_traffic import RunCase, people_traffic
from notify_drills.plan import DrillPlan, Fault, FaultKind
from notify_drills.tally import OpenLetter

RUNS = people_traffic(DrillPlan(name="people", count=70, every=1, rate=1, seed=1, run="r"))
RUN = {run.run_case: run for run in RUNS}
FALLBACK, ITEM, LEAVING = RUN[RunCase.UNDELIVERED], RUN[RunCase.ITEM], RUN[RunCase.OPTS_OUT]
REDIS_KILL = Fault(kind=FaultKind.REDIS_KILL, at=100, struck=100, until=101)
REPEATED = "sent again although the outcome was known"


def message(run, channel="email", at=50.0, **changes):
    sent = Received(
        channel=channel,
        recipient=run.addresses[channel],
        id=f"{run.id}:{channel}",
        body=f"item {run.number};" if run.run_case.is_item else "text",
        subject="",
        headers={},
        raw="",
        at=at,
        accepted=True,
        answered="200",
    )
    return replace(sent, **changes)


def record(state=State.ROUTED, channel="person", attempts=()):
    return SimpleNamespace(state=state, channel=channel, attempts=attempts)


def problems(run, *received, **changes):
    state = State.SKIPPED if run.run_case is RunCase.OPTED_OUT else State.ROUTED
    values = {"opted_out": {}, "records": {run.id: record(state)}, "letters": (), "faults": ()}
    evidence = PeopleEvidence(runs=[run], begun={run.id: 0}, received=received, **values | changes)
    return list(take_people_tally(evidence).wrong)


@pytest.mark.parametrize(
    ("case", "channels", "expected"),
    [
        (RunCase.DELIVERED, ["sms"], []),
        (RunCase.DELIVERED, ["sms", "email"], []),
        (RunCase.DELIVERED, [], ["lost"]),
        (RunCase.UNDELIVERED, ["sms", "email"], []),
        (RunCase.UNDELIVERED, ["sms"], ["lost"]),
        (RunCase.UNDELIVERED, ["email", "email"], [REPEATED]),
        (RunCase.SMS_OFF, ["email"], []),
        (RunCase.SMS_OFF, ["sms", "email"], ["sent after an opt-out"]),
        (RunCase.STOPPED, ["sms", "email"], ["sent after an opt-out"]),
        (RunCase.OPTED_OUT, [], []),
        (RunCase.OPTED_OUT, ["email"], ["sent after an opt-out"]),
        (RunCase.OPTED_OUT_ITEM, ["email"], ["sent after an opt-out"]),
        (RunCase.ITEM, ["email"], []),
        (RunCase.ITEM, [], ["lost"]),
    ],
)
def test_each_case_needs_some_messages_and_forbids_others(case, channels, expected):
    assert problems(RUN[case], *(message(RUN[case], each) for each in channels)) == expected


def test_an_item_must_be_listed_once_and_to_its_own_person():
    again = ["listed more than once"]
    assert problems(ITEM, message(ITEM), message(ITEM, id="other")) == again
    assert problems(ITEM, message(ITEM, body=f"item {ITEM.number};" * 2)) == again
    assert problems(ITEM, message(ITEM, recipient="x@example.com")) == ["sent to another person"]


@pytest.mark.parametrize(("durable", "expected"), [(9, ["sent after an opt-out"]), (11, [])])
def test_an_opt_out_counts_if_it_was_durable_before_the_wait_could_end(durable, expected):
    assert problems(LEAVING, message(LEAVING), opted_out={LEAVING.id: durable}) == expected


@pytest.mark.parametrize(("channel", "expected"), [("email", []), ("sms", [REPEATED])])
def test_an_unknown_outcome_excuses_one_more_email_but_no_sms(channel, expected):
    run = RUN[RunCase.DELIVERED]
    sent = record(State.SENT, channel, [{"outcome": "unknown"}])
    records = {run.id: record(), f"{run.id}:{channel}": sent}
    assert problems(run, *[message(run, channel)] * 2, records=records) == expected
    assert problems(run, *[message(run, channel)] * 3, records=records) == [REPEATED]


@pytest.mark.parametrize(("first", "expected"), [(99, []), (97, [REPEATED]), (110, [REPEATED])])
def test_a_killed_redis_excuses_only_what_it_may_have_lost(first, expected):
    copies = message(FALLBACK, at=first), message(FALLBACK, at=120)
    assert problems(FALLBACK, *copies, faults=[REDIS_KILL]) == expected


def test_a_run_needs_a_final_record_and_no_dead_letter():
    email = message(FALLBACK)
    assert problems(FALLBACK, email, records={}) == ["without a final record"]
    assert problems(FALLBACK, email, records={}, faults=[REDIS_KILL]) == []
    assert "lost" in problems(FALLBACK, records={}, faults=[REDIS_KILL])
    failed = {FALLBACK.id: record(State.FAILED)}
    assert problems(FALLBACK, email, records=failed) == ["with a wrong state"]
    letter = OpenLetter(id=FALLBACK.id, reason="poison", at=1)
    assert problems(FALLBACK, email, letters=[letter]) == ["archived"]


@pytest.mark.parametrize(("tried_at", "expected"), [(25, []), (29, ["sent to a former device"])])
def test_a_push_may_be_tried_only_until_its_device_has_moved(tried_at, expected):
    run = RUN[RunCase.DEVICE_MOVES]
    push = replace(message(run, at=tried_at), id="p", recipient=run.device, accepted=False)
    assert problems(run, push, message(run), moved={run.id: 20}) == expected
    assert problems(run, moved={run.id: 20}) == ["lost"]


def test_an_erased_person_gets_no_email_and_needs_no_record():
    run = RUN[RunCase.ERASED]
    erased = {"opted_out": {run.id: 5}, "records": {}}
    assert problems(run, message(run, "sms"), **erased) == []
    assert problems(run, message(run), **erased) == ["sent after an opt-out"]


@pytest.mark.parametrize("case", [RunCase.DELIVERED, RunCase.REFUSED, RunCase.NOT_STORED])
def test_the_email_replaces_an_sms_that_was_never_tried_only_after_its_step(case):
    run = RUN[case]
    assert problems(run, message(run, at=1)) == [UNEXCUSED]
    assert problems(run, message(run, at=10)) == []
    assert problems(run, message(run, "sms", at=0, accepted=False), message(run, at=1)) == []


@pytest.mark.parametrize(("faults", "expected"), [([REDIS_KILL], []), ([], [UNEXCUSED])])
def test_an_unknown_sms_that_the_sandbox_never_saw_needs_a_fault(faults, expected):
    letter = OpenLetter(id=f"{FALLBACK.id}:sms", reason="unknown_outcome", at=110)
    facts = {"letters": [letter], "faults": faults, "slots": {"urgent": 1, "normal": 1}}
    assert problems(FALLBACK, message(FALLBACK), **facts) == expected

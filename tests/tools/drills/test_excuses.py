"""A notification that never arrived fails a drill, unless the drill knows an excuse."""

from dataclasses import replace

import pytest

from notify_drills.excuses import UNEXCUSED, UNSEEN, MissingMessage, check_excuses
from notify_drills.plan import FaultKind
from notify_drills.report import tally_dict, wrong_ids
from notify_drills.tally import take_tally
from tests.tools.drills.evidence import GOOD, arrival_of, fault, letter

WORKER = "sms-normal"
UNKNOWN = "unknown_outcome"
FAILED = arrival_of("text", 90.0, accepted=False)
CUT = replace(FAILED, cut=True)
KILLS = [fault(queue=WORKER, at=at) for at in (85.0, 95.0, 105.0)]
OUTAGE = [fault(FaultKind.PROVIDER_OUTAGE)]


def tally(reason, **facts):
    """The account of one SMS that was published at 80, and archived at 110."""
    usual = {"published": ["text"], "begun": {"text": 80.0}, "arrivals": [], "faults": []}
    return take_tally(replace(GOOD, letters=[letter("text", reason)], **usual | facts))


@pytest.mark.parametrize(
    ("reason", "facts"),
    [
        ("refused", {"refused": ["text"], "arrivals": [FAILED]}),
        ("cancelled", {"stopped": ["text"]}),
        ("suppressed", {"stopped": ["text"]}),
        ("expired", {"expiring": ["text"]}),
        ("retries_exhausted", {"retried_for": 30, "faults": OUTAGE}),
        ("poison", {"faults": KILLS}),
        (UNKNOWN, {"arrivals": [CUT]}),
        (UNKNOWN, {"faults": KILLS[:1], "slots": {WORKER: 1}}),
    ],
)
def test_an_excuse_needs_each_of_its_facts(reason, facts):
    assert not tally(reason, **facts).unexcused
    for name in facts:
        found = tally(reason, **{key: each for key, each in facts.items() if key != name})
        assert f"1 {UNEXCUSED}" in found.problems


@pytest.mark.parametrize(
    ("reason", "facts"),
    [
        ("internal_error", {"faults": KILLS, "stopped": ["text"]}),
        ("delivery_limit", {"faults": KILLS}),
        ("poison", {"faults": KILLS[:2]}),
        ("retries_exhausted", {"retried_for": 31, "faults": OUTAGE}),
        (UNKNOWN, {"arrivals": [FAILED]}),
        (UNKNOWN, {"arrivals": [CUT], "resending": ["sms"]}),
        (UNKNOWN, {"faults": KILLS, "slots": {WORKER: 1}, "resending": ["sms"]}),
    ],
)
def test_these_are_no_excuses(reason, facts):
    assert wrong_ids(tally(reason, **facts)) == {UNEXCUSED: ["text"]}


def test_an_unseen_unknown_outcome_is_counted_even_if_it_is_excused():
    rows = tally_dict(tally(UNKNOWN, faults=KILLS, slots={WORKER: 1}))
    assert (rows[UNSEEN], rows[UNEXCUSED]) == (1, 0)
    assert tally_dict(tally(UNKNOWN, arrivals=[CUT]))[UNSEEN] == 0


def excused(lives, faults):
    missing = [
        MissingMessage(id=str(number), reason=UNKNOWN, worker=WORKER, begun=begun, ended=ended)
        for number, (begun, ended) in enumerate(lives)
    ]
    return len(missing) - len(check_excuses(missing, faults, {WORKER: 2}).unexcused)


@pytest.mark.parametrize(
    ("faults", "expected"),
    [
        (KILLS[:1], 2),
        (KILLS, 6),
        ([fault(queue="sms-urgent")], 0),
        ([fault(queue=WORKER, at=79.0), fault(queue=WORKER, at=111.0)], 0),
        ([fault(FaultKind.HOST_CUT)], 2),
        ([fault(FaultKind.REDIS_KILL)], 2),
        ([fault(FaultKind.BROKER_KILL)], 0),
        ([fault(FaultKind.BROKER_KILL), fault(FaultKind.REDIS_KILL)], 4),
        ([fault(FaultKind.REDIS_POWER_LOSS)], 0),
        ([fault(FaultKind.SHARD_KILL), fault(FaultKind.ARCHIVER_KILL), *OUTAGE], 0),
    ],
)
def test_a_fault_excuses_only_what_its_workers_can_have_held(faults, expected):
    assert excused([(80, 110)] * 20, faults) == expected


def test_a_message_does_not_take_the_only_slot_of_another():
    assert excused([(80, 110), (80, 90), (100, 110)] * 2, KILLS) == 6

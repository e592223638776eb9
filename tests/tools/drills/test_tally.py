"""The account as a table: what passes, and what must not."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from notify_drills.plan import Fault, FaultKind
from notify_drills.tally import (
    LATE_LOG,
    SETTLING,
    TRANSIT,
    Arrival,
    DrillTally,
    OpenLetter,
    recoveries,
    take_tally,
)
from tests.tools.drills.evidence import DELAY, GOOD, QUEUES, arrival_of, fault, letter

# An earlier fault that excuses one SMS of each worker, and has no request in flight.
HELD = {
    "faults": (fault(FaultKind.REDIS_KILL, at=50.0), *GOOD.faults),
    "slots": {"sms-normal": 1, "sms-urgent": 1},
}


def tally(**changes: Any) -> DrillTally:
    return take_tally(replace(GOOD, **changes))


def more(*items: Arrival) -> Sequence[Arrival]:
    return (*GOOD.arrivals, *items)


def letters(*items: OpenLetter) -> Sequence[OpenLetter]:
    return (*GOOD.letters, *items)


def test_a_good_account_adds_up() -> None:
    good = tally()
    assert good.problems == ()
    assert good.once == {"text", "other", "mail", "hook"}
    assert (good.repeated, good.unknown, good.in_flight) == (0, 0, 1)
    assert good.archived == {"endpoint_gone": 1}
    assert good.lost == set()


def test_a_mail_in_flight_at_the_kill_of_its_worker_may_come_twice() -> None:
    found = tally(arrivals=more(arrival_of("mail", 108.0)))
    assert found.problems == ()
    assert (found.repeated, found.unknown) == (1, 1)
    assert "mail" not in found.once


def test_an_unknown_text_is_archived_and_may_have_been_delivered() -> None:
    faults = (fault(queue="sms-normal", at=90.2),)
    found = tally(faults=faults, letters=letters(letter("text", "unknown_outcome")))
    assert found.problems == ()
    assert (found.unknown, found.archived["unknown_outcome"]) == (1, 1)
    assert "text" in found.once


def test_one_that_is_neither_here_nor_there_is_lost() -> None:
    found = tally(arrivals=GOOD.arrivals[1:])
    assert found.lost == {"text"}
    assert found.problems == ("1 lost",)


def test_a_failed_attempt_is_no_delivery() -> None:
    assert tally(arrivals=(arrival_of("text", 90.0, accepted=False), *GOOD.arrivals[1:])).lost == {
        "text"
    }


def test_one_that_was_never_confirmed_is_not_lost() -> None:
    assert tally(published=tuple(QUEUES)[1:], arrivals=GOOD.arrivals[1:]).problems == ()


def test_a_text_that_comes_twice_fails_even_when_it_was_in_flight() -> None:
    found = tally(
        faults=(fault(queue="sms-normal", at=90.2),), arrivals=more(arrival_of("text", 98.0))
    )
    assert found.wrongly_repeated == {"text"}
    assert found.problems == ("1 sent again without a fault or against the policy",)


WINDOW = (100.0 - DELAY - SETTLING, 100.0 + TRANSIT)


@pytest.mark.parametrize(
    ("arrival", "queue", "kind", "allowed"),
    [
        (WINDOW[0], "webhook-urgent", FaultKind.WORKER_KILL, True),
        (WINDOW[1], "webhook-urgent", FaultKind.WORKER_KILL, True),
        (WINDOW[0] - 0.01, "webhook-urgent", FaultKind.WORKER_KILL, False),
        (WINDOW[1] + 0.01, "webhook-urgent", FaultKind.WORKER_KILL, False),
        # Another worker's death explains nothing.
        (100.0, "webhook-normal", FaultKind.WORKER_KILL, False),
        (100.0, "", FaultKind.REDIS_KILL, True),
        (100.0, "", FaultKind.GATEWAY_CLOSED, True),
        # These leave nothing unknown.
        (100.0, "", FaultKind.BROKER_RESTART, False),
        (100.0, "", FaultKind.BROKER_KILL, False),
        (100.0, "", FaultKind.ARCHIVER_KILL, False),
        (100.0, "", FaultKind.GATEWAY_BUSY, False),
        (100.0, "", FaultKind.PROVIDER_OUTAGE, False),
        (100.0, "", FaultKind.DISK_FULL, False),
    ],
)
def test_what_counts_as_in_flight(
    arrival: float, queue: str, kind: FaultKind, allowed: bool
) -> None:
    sent = [each for each in GOOD.arrivals if each.id != "hook"]
    twice = (*sent, arrival_of("hook", arrival), arrival_of("hook", 120.0))
    found = tally(faults=(fault(kind, queue),), arrivals=twice)
    assert (found.wrongly_repeated == set()) is allowed
    assert bool(found.problems) is not allowed


def test_a_fault_that_lasts_has_sends_in_flight_all_the_time() -> None:
    away = Fault(kind=FaultKind.REDIS_KILL, at=80.0, struck=80.1, until=99.0)
    assert tally(faults=(away,)).in_flight == 4


def test_redis_may_have_forgotten_its_last_seconds() -> None:
    """It excuses; but what is merely excused does not raise the number of sends in flight."""
    arrival = 100.0 - DELAY - SETTLING - LATE_LOG
    sent = [each for each in GOOD.arrivals if each.id not in ("hook", "mail")]
    twice = (
        *sent,
        arrival_of("mail", 99.9),
        arrival_of("hook", arrival),
        arrival_of("hook", 120.0),
    )
    found = tally(faults=(fault(FaultKind.REDIS_KILL),), arrivals=twice)
    assert (found.problems, found.unknown, found.in_flight) == ((), 1, 1)


def test_each_delivery_but_the_last_needs_an_excuse() -> None:
    found = tally(arrivals=more(arrival_of("mail", 105.0), arrival_of("mail", 109.0)))
    assert found.wrongly_repeated == {"mail"}
    assert found.unknown == 2


def test_a_request_that_the_gateway_cut_is_in_flight() -> None:
    cut = arrival_of("text", 90.0, accepted=False, cut=True)
    found = tally(
        faults=(),
        arrivals=(cut, *GOOD.arrivals[1:]),
        letters=letters(letter("text", "unknown_outcome")),
    )
    assert (found.problems, found.in_flight, found.unknown) == ((), 1, 1)


def test_too_many_unknown_fail() -> None:
    """As many as there are, and one that nobody saw: a worker died before its request left."""
    unseen = tuple(each for each in GOOD.arrivals if each.id not in ("text", "other"))
    unknown = letters(letter("text", "unknown_outcome"), letter("other", "unknown_outcome"))
    found = tally(arrivals=unseen, letters=unknown, **HELD)
    assert found.problems == ("2 unknown, but only 1 sends in flight",)
    assert tally(arrivals=GOOD.arrivals[1:], letters=unknown[:-1], **HELD).problems == ()


def test_unknown_repeats_and_unknown_letters_are_added_up() -> None:
    found = tally(
        arrivals=more(arrival_of("mail", 108.0))[1:],
        **HELD,
        letters=letters(letter("text", "unknown_outcome")),
    )
    assert (found.unknown, found.in_flight) == (2, 1)
    assert found.problems == ("2 unknown, but only 1 sends in flight",)


@pytest.mark.parametrize("reason", ["unknown_outcome", "retries_exhausted", "conflict"])
def test_what_was_known_to_be_delivered_must_not_be_archived(reason: str) -> None:
    found = tally(letters=letters(letter("hook", reason)), faults=[*GOOD.faults] * 3)
    assert found.wrongly_archived == {"hook"}
    assert found.archived[reason] == 1
    assert "1 archived although the outcome was known" in found.problems


def test_a_letter_without_id_is_counted_and_hides_no_loss() -> None:
    found = tally(arrivals=GOOD.arrivals[1:], letters=letters(letter(None, "unparseable")))
    assert found.archived["unparseable"] == 1
    assert found.problems == ("1 lost",)


def test_recovery_is_the_first_delivery_through_the_queue_that_suffered() -> None:
    faults = (
        fault(queue="webhook-urgent", at=92.0),
        fault(queue="sms-urgent", at=92.0),
        fault(FaultKind.BROKER_KILL, at=92.0),
        fault(FaultKind.ARCHIVER_KILL, at=92.0),
        fault(queue="email-urgent", at=92.0),
    )
    assert recoveries(replace(GOOD, faults=faults)) == [1.0, None, 1.0, 18.0, None]


def test_what_was_under_way_is_no_recovery() -> None:
    struck = Fault(kind=FaultKind.BROKER_RESTART, at=90.5, struck=93.0, until=98.0)
    assert recoveries(replace(GOOD, faults=(struck,))) == [pytest.approx(9.4)]

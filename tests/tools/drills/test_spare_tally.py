"""The account of a drill in which texts and mails have a second provider."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest

from notify_drills.plan import Fault, FaultKind
from notify_drills.report import tally_dict, tally_lines, wrong_ids
from notify_drills.tally import Arrival, DrillTally, Evidence, OpenLetter, take_tally

# Somebody hung up on everyone at the first gateway, and it was away for four seconds.
CLOSED = Fault(kind=FaultKind.GATEWAY_CLOSED, at=100.0, struck=100.1, until=104.0)
QUEUES = {
    "text": "sms-urgent",
    "other": "sms-normal",
    "mail": "email-normal",
    "hook": "webhook-normal",
    "nobody": "sms-normal",
}


def arrival_of(id: str, at: float, *, accepted: bool = True, spare: bool = False) -> Arrival:
    return Arrival(id=id, at=at, accepted=accepted, spare=spare)


def letter(id: str, reason: str) -> OpenLetter:
    return OpenLetter(id=id, reason=reason, at=110.0)


GOOD = Evidence(
    published=tuple(QUEUES),
    refused=("nobody",),
    queues=QUEUES,
    resending=("email", "webhook"),
    spared=("sms", "email"),
    arrivals=(
        arrival_of("text", 90.0),
        arrival_of("hook", 91.0),
        arrival_of("other", 92.0, accepted=False),
        arrival_of("other", 92.1, spare=True),
        arrival_of("mail", 101.0, spare=True),
        arrival_of("nobody", 102.0, accepted=False, spare=True),
    ),
    letters=(letter("nobody", "refused"),),
    faults=(CLOSED,),
    longest_delay=0.4,
    slots={"sms-urgent": 1},
    retried_for=60.0,
)


def tally(**changes: Any) -> DrillTally:
    return take_tally(replace(GOOD, **changes))


def test_what_the_spare_delivered_is_counted_by_channel() -> None:
    good = tally()
    assert good.problems == ()
    assert good.once == {"text", "other", "mail", "hook"}
    assert good.by_spare == {"email": 1, "sms": 1}
    # A closed gateway hangs up on nobody at the other one.
    assert (good.unknown, good.in_flight) == (0, 0)


def test_a_spare_that_had_nothing_to_do_is_shown_with_zero() -> None:
    only_first = [replace(each, spare=False) for each in GOOD.arrivals]
    assert tally(arrivals=only_first).by_spare == {"email": 0, "sms": 0}
    assert tally(spared=()).by_spare == {}


def test_the_account_for_people_has_a_line_for_each_channel() -> None:
    lines = tally_lines({"account": tally_dict(tally())})
    assert ("sent by the spare, email", "1") in lines
    assert ("archived: refused", "1") in lines


# As if it had been in flight at the first gateway when that was closed.
IN_FLIGHT = 99.9


@pytest.mark.parametrize(
    ("sends", "allowed"),
    [
        ([arrival_of("mail", IN_FLIGHT), arrival_of("mail", 101.0, spare=True)], True),
        # The first outcome was known.
        ([arrival_of("mail", 95.0), arrival_of("mail", 101.0, spare=True)], False),
        # The spare answers whatever happens to the first, and in whatever order it is written.
        ([arrival_of("mail", IN_FLIGHT, spare=True), arrival_of("mail", 107.0)], False),
        ([arrival_of("mail", 107.0), arrival_of("mail", IN_FLIGHT, spare=True)], False),
        ([arrival_of("mail", IN_FLIGHT, spare=True), arrival_of("mail", 107.0, spare=True)], False),
        # Texts are not sent again when the outcome is unknown.
        ([arrival_of("text", IN_FLIGHT), arrival_of("text", 101.0, spare=True)], False),
        # It was not taken.
        (
            [arrival_of("text", IN_FLIGHT, accepted=False), arrival_of("text", 101.0, spare=True)],
            True,
        ),
    ],
)
def test_both_accept_only_what_was_in_flight_at_the_first(
    sends: Sequence[Arrival], allowed: bool
) -> None:
    id = sends[0].id
    rest = [each for each in GOOD.arrivals if each.id != id]
    found = tally(arrivals=[*rest, *sends])
    assert found.wrongly_repeated == (set() if allowed else {id})
    assert bool(found.problems) is not allowed


@pytest.mark.parametrize("spare", [False, True])
def test_a_killed_worker_leaves_sends_in_flight_at_both(spare: bool) -> None:
    killed = Fault(
        kind=FaultKind.WORKER_KILL, queue="email-normal", at=100.0, struck=100.0, until=100.0
    )
    rest = [each for each in GOOD.arrivals if each.id != "mail"]
    twice = [arrival_of("mail", IN_FLIGHT, spare=spare), arrival_of("mail", 108.0, spare=spare)]
    found = tally(faults=(killed,), arrivals=[*rest, *twice])
    assert (found.problems, found.in_flight, found.unknown) == ((), 1, 1)


@pytest.mark.parametrize(
    ("id", "reason", "arrivals", "allowed"),
    [
        ("nobody", "refused", [102.0], True),
        ("nobody", "recipient_refused", [102.0], True),
        ("nobody", "retries_exhausted", [102.0], False),
        ("text", "retries_exhausted", [95.0], False),
        ("text", "connection_failed", [], False),
        ("mail", "expired", [], False),
        # Nobody was to refuse it.
        ("text", "refused", [95.0], False),
        ("text", "unknown_outcome", [IN_FLIGHT], True),
        ("text", "unknown_outcome", [95.0, IN_FLIGHT], True),
        ("text", "unknown_outcome", [95.0], False),
        # There is no second provider for webhooks.
        ("hook", "retries_exhausted", [95.0], True),
    ],
)
def test_what_a_second_provider_leaves_no_reason_to_archive(
    id: str, reason: str, arrivals: Sequence[float], allowed: bool
) -> None:
    rest = [each for each in GOOD.arrivals if each.id != id]
    others = [each for each in GOOD.letters if each.id != id]
    found = tally(
        arrivals=[*rest, *(arrival_of(id, at, accepted=False) for at in arrivals)],
        letters=[*others, letter(id, reason)],
    )
    assert found.needlessly_archived == (set() if allowed else {id})
    if allowed:
        assert found.problems == ()
    else:
        assert "1 archived although another provider could deliver" in found.problems
        assert wrong_ids(found)["needlessly archived"] == [id]


def test_an_unknown_text_that_nobody_saw_is_left_to_the_number_of_sends_in_flight() -> None:
    unseen = [each for each in GOOD.arrivals if each.id != "text"]
    letters = [*GOOD.letters, letter("text", "unknown_outcome")]
    found = tally(arrivals=unseen, letters=letters)
    assert found.problems == ("1 unknown, but only 0 sends in flight",)
    cut = Arrival(id="hook", at=101.0, accepted=False, cut=True)
    assert tally(arrivals=[*unseen, cut], letters=letters).problems == ()


def test_a_provider_that_goes_in_good_order_excuses_nothing() -> None:
    outage = replace(CLOSED, kind=FaultKind.PROVIDER_OUTAGE)
    twice = [*GOOD.arrivals, arrival_of("mail", IN_FLIGHT)]
    assert tally(faults=(outage,)).problems == ()
    assert tally(faults=(outage,), arrivals=twice).wrongly_repeated == {"mail"}

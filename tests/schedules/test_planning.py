"""What is fired, what is passed over, and how far the watermark moves."""

from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify.schedules.beat.firing import Firing
from notify.schedules.planning import MOST_COUNTED, Backlog, FiringPlan
from notify.schedules.schedule import ON_TIME, Schedule
from notify.schedules.storage.entry import Occurrence, Position, new_entry

BERLIN = {"zone": "Europe/Berlin"}
NIGHT = ("22:00-07:00",)
AT_NINE = datetime(2027, 2, 1, 8, tzinfo=UTC)
DAY = timedelta(days=1)
LATEST: dict[str, Any] = {"policy": "run-latest", "grace": 86400}


def schedule(**values: Any) -> Schedule:
    return Schedule.model_validate({"name": "standup", "recipient": "+491701234567"} | values)


def plan(schedule: Schedule, watermark: datetime, now: datetime) -> FiringPlan:
    return Backlog(schedule, Position(watermark=watermark), now).plan()


def at(hour: int, minute: int = 0, second: int = 0, *, day: int = 1) -> datetime:
    """On a day of February 2027, by UTC."""
    return datetime(2027, 2, day, hour, minute, second, tzinfo=UTC)


DAILY = schedule(cron="0 9 * * *", **BERLIN)


def test_what_is_due_is_fired_once_and_the_next_counts_from_its_planned_instant() -> None:
    assert plan(DAILY, at(7), at(7, 59)) == FiringPlan(watermark=at(7), next_due=AT_NINE)
    found = plan(DAILY, at(7), at(8, 0, 29))
    assert found == FiringPlan(fire=(AT_NINE,), watermark=AT_NINE, next_due=AT_NINE + DAY)
    assert plan(DAILY, found.watermark, at(8, 0, 30)).fire == ()


def test_a_clock_that_was_set_back_fires_nothing_twice() -> None:
    assert plan(DAILY, AT_NINE, at(6)) == FiringPlan(watermark=AT_NINE, next_due=AT_NINE + DAY)


@pytest.mark.parametrize(
    ("misfire", "fire", "missed", "skipped"),
    [
        ("skip", [10], 9, 0),
        ({}, [10], 0, 9),
        ({"grace": 300}, [10], 5, 4),
        ({"policy": "run-all", "cap": 3}, [7, 8, 9, 10], 0, 6),
        ({"policy": "run-all", "grace": 300}, [6, 7, 8, 9, 10], 5, 0),
    ],
)
def test_after_ten_minutes_without_a_beat(
    misfire: Any, fire: list[int], missed: int, skipped: int
) -> None:
    found = plan(schedule(every=60, misfire=misfire), at(8), at(8, 10, 5))
    assert list(found.fire) == [at(8, minute) for minute in fire]
    assert (found.missed, found.skipped) == (missed, skipped)
    assert (found.watermark, found.next_due) == (at(8, 10), at(8, 11))


@pytest.mark.parametrize(
    ("late", "policy", "fired"),
    [
        (29, "skip", True),
        (31, "skip", False),
        (3599, "run-latest", True),
        (3601, "run-latest", False),
        (6 * 3600, "run-all", False),
    ],
)
def test_a_message_of_the_morning_does_not_go_out_in_the_afternoon(
    late: int, policy: str, fired: bool
) -> None:
    late_one = schedule(cron="0 9 * * *", misfire=policy, **BERLIN)
    found = plan(late_one, at(7), AT_NINE + timedelta(seconds=late))
    assert found.fire == ((AT_NINE,) if fired else ())
    assert (found.watermark, found.missed) == (AT_NINE, not fired)


def test_what_has_expired_is_passed_over() -> None:
    brief = schedule(cron="0 9 * * *", expires_after="10m", **BERLIN)
    assert plan(brief, at(7), at(8, 9)).fire == (AT_NINE,)
    assert plan(brief, at(7), at(8, 10)).missed == 1


def test_what_was_missed_does_not_go_out_at_night() -> None:
    """Six hours of outage, over at three: within its grace, but within quiet hours too."""
    quiet = schedule(cron="0 21 * * *", quiet=NIGHT, misfire=LATEST, **BERLIN)
    night, morning = at(2, day=2), at(6, day=2)
    assert plan(quiet, at(19), night) == FiringPlan(watermark=at(19), next_due=morning)
    assert plan(quiet, at(19), morning).fire == (at(20),)
    skipping = quiet.evolve(quiet_policy="skip")
    found = plan(skipping, at(19), night)
    assert (found.fire, found.skipped, found.next_due) == ((), 1, at(20, day=2))


def test_of_many_that_waited_for_the_morning_the_latest_is_fired() -> None:
    quiet = schedule(cron="*/15 * * * *", quiet=NIGHT, **BERLIN)
    found = plan(quiet, at(20, 45), at(6, 0, 2, day=2))
    assert (found.fire, found.skipped) == ((at(6, day=2),), 36)
    everyone = schedule(
        cron="*/15 * * * *", quiet=NIGHT, misfire={"policy": "run-all", "cap": 36}, **BERLIN
    )
    assert len(plan(everyone, at(20, 45), at(6, 0, 2, day=2)).fire) == 37


def test_a_jitter_is_waited_for_always_the_same_and_no_lateness() -> None:
    late = schedule(cron="0 9 * * *", jitter="20m", misfire="skip", **BERLIN)
    due = late.due(AT_NINE)
    assert AT_NINE < due < AT_NINE + timedelta(minutes=20)
    assert due == late.due(AT_NINE) != late.evolve(name="other").due(AT_NINE)
    assert plan(late, at(7), due - timedelta(seconds=1)).next_due == due
    assert plan(late, at(7), due + timedelta(seconds=20)).fire == (AT_NINE,)


def test_jitter_is_even_and_leads_into_no_quiet_hours() -> None:
    """A thousand at nine: each fifth of the time gets a fifth of them."""
    spread = [
        (DAILY.evolve(name=f"s{n}", jitter=100.0).due(AT_NINE) - AT_NINE).total_seconds()
        for n in range(1000)
    ]
    assert all(
        140 < sum(low <= each < low + 20 for each in spread) < 260 for low in range(0, 100, 20)
    )
    last = schedule(cron="59 21 * * *", quiet=NIGHT, jitter="10m", **BERLIN)
    for n in range(50):
        assert at(20, 59) <= last.evolve(name=f"s{n}").due(at(20, 59)) < at(21)
    # All that wait for the same morning wait equally long after it.
    often = schedule(cron="*/15 * * * *", quiet=NIGHT, jitter="5m", **BERLIN)
    assert often.due(at(22)) == often.due(at(5, 45, day=2)) == often.due(at(6, day=2))


def test_a_year_of_every_second_is_not_walked_through() -> None:
    found = plan(schedule(every=1), at(8), at(8) + timedelta(days=365))
    assert len(found.fire) == ON_TIME + 1
    assert found.missed + found.skipped == MOST_COUNTED


def test_a_one_shot_is_fired_late_or_never_and_then_nothing_follows() -> None:
    once = schedule(at=AT_NINE + timedelta(microseconds=250_000))
    assert plan(once, at(7), AT_NINE).fire == ()
    found = plan(once, at(7), at(8, 30))
    assert (found.fire, found.next_due) == ((once.at,), None)
    gone = plan(once, at(7), at(10))
    assert (gone.fire, gone.missed, gone.watermark, gone.next_due) == ((), 1, once.at, None)


_TIMES: st.SearchStrategy[dict[str, Any]] = st.fixed_dictionaries(
    {
        "cron": st.sampled_from(
            ["*/15 * * * *", "0 9 * * *", "30 2 * * *", "0 * * * *", "5,7 6-23 * * *"]
        ),
        "zone": st.sampled_from(["Europe/Berlin", "Australia/LHI", "UTC"]),
        "quiet": st.sampled_from([(), NIGHT, ("12:00-12:30", "SAT,SUN 00:00-24:00")]),
        "exclude": st.sampled_from([(), ("2027-03-28",)]),
    }
) | st.fixed_dictionaries(
    {
        "every": st.sampled_from([60, 420, 900, 5400, 86400]),
        "quiet": st.sampled_from([(), NIGHT]),
    }
)
_GRACES = st.sampled_from([30.0, 300.0, 3600.0, 40000.0])
_MISFIRES = st.fixed_dictionaries(
    {"policy": st.sampled_from(["skip", "run-latest"]), "grace": _GRACES}
) | st.fixed_dictionaries(
    {"policy": st.just("run-all"), "grace": _GRACES, "cap": st.sampled_from([1, 3, 10])}
)
_STEPS = st.lists(
    st.sampled_from([0.3, 1.0, 20.0, 31.0, 100.0, 900.0, 3600.0, 20000.0, 100_000.0]), max_size=12
)
_STARTS = st.integers(0, 3 * 1440).map(
    lambda minutes: datetime(2027, 3, 26, tzinfo=UTC) + timedelta(minutes=minutes)
)


@settings(max_examples=150, deadline=None)
@given(
    _TIMES,
    _MISFIRES,
    st.sampled_from(["defer", "skip"]),
    _STARTS,
    _STEPS,
    st.sampled_from([0.0, 0.1, 0.99]),
)
def test_nothing_is_lost_and_nothing_comes_twice(
    times: dict[str, Any],
    misfire: dict[str, Any],
    quiet_policy: str,
    start: datetime,
    steps: list[float],
    share: float,
) -> None:
    made = schedule(misfire=misfire, **times).evolve(quiet_policy=quiet_policy)
    made = made.evolve(jitter=share * (made.smallest_gap or 0))
    watermark = now = start
    fired: list[datetime] = []
    for step in steps:
        now += timedelta(seconds=step)
        found = plan(made, watermark, now)
        _check(made, watermark, now, found)
        fired += found.fire
        watermark = found.watermark
        again = plan(made, watermark, now)
        assert again == FiringPlan(watermark=watermark, next_due=found.next_due)
    assert all(a < b for a, b in pairwise(fired))


def _check(made: Schedule, watermark: datetime, now: datetime, found: FiringPlan) -> None:
    """One answer, compared with what is planned, one by one."""
    planned = [*made.between(watermark, now)]
    late = {each: (now - made.due(each)).total_seconds() for each in planned}
    prompt = {p for p in planned if late[p] <= ON_TIME and made.quiet_hours(p) is None}
    over = [each for each in planned if each <= found.watermark]
    assert found.watermark == (over[-1] if over else watermark)
    gone = [each for each in over if each not in found.fire]
    assert gone + list(found.fire) == over
    assert found.passed == (gone[-1] if gone else None)
    assert found.missed + found.skipped == min(len(gone), MOST_COUNTED)
    assert prompt.isdisjoint(gone)
    assert all(0 <= late[each] <= made.misfire.grace for each in found.fire)
    others = [each for each in found.fire if each not in prompt]
    if made.misfire.policy != "run-all" and others:
        assert list(found.fire) == others
    assert len(others) <= (made.misfire.cap if made.misfire.policy == "run-all" else 1)
    if made.quiet_hours(now) is not None:
        assert others == []
    assert found.next_due is None or found.next_due > now
    # The latest that could be fired is fired, or waits, or a later one does.
    in_time = [each for each in planned if 0 <= late[each] <= made.misfire.grace]
    if in_time and not (made.quiet_hours(now) and made.quiet_policy == "skip"):
        assert in_time[-1] in found.fire or planned[-1] > found.watermark


def test_a_firing_does_not_move_back_the_watermark_of_a_concurrent_edit() -> None:
    hourly = Schedule(
        name="s", cron="0 * * * *", channel="sms", recipient="+491701234567", body="Hi"
    )
    before, edited_at = AT_NINE - timedelta(minutes=1), AT_NINE + timedelta(hours=2)
    read, edited = (new_entry(hourly, Position(watermark=at)) for at in (before, edited_at))
    done = {AT_NINE: Occurrence(planned=AT_NINE, id="first")}
    firing = Firing(entry=read, schedule=hourly, plan=plan(hourly, before, AT_NINE), done=done)
    assert firing.advanced(read, edited_at).position.watermark == AT_NINE
    assert firing.advanced(edited, edited_at).position.watermark == edited_at

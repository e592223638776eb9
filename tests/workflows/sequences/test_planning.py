"""When steps are due and when they expire, across changes of the clocks."""

from datetime import date, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from notify.config.sequences import SequenceStep
from notify.errors import InvalidNotification
from notify.intake.sequences.planning import StepFacts, plan_steps

pytestmark = pytest.mark.unit

BERLIN, NEW_YORK = ZoneInfo("Europe/Berlin"), ZoneInfo("America/New_York")
# Berlin's clocks go forward on 28 March 2027 at 02:00, and back on 31 October at 03:00.
START = "2027-03-26T10:00+01:00"


def facts(person="ada", zone=BERLIN, lifetime=None, is_digested=False, name="step", **keys):
    step = SequenceStep.model_validate({"name": name, "workflow": "w", **keys})
    return StepFacts(step, None if step.topic else person, zone, lifetime, is_digested)


def plan(*steps, of=None, start=START):
    anchors = {"v": (date if len(of) == 10 else datetime).fromisoformat(of)} if of else {}
    return plan_steps(steps, anchors, datetime.fromisoformat(start))


def minutes(time):
    return time and time.isoformat(timespec="minutes")


@pytest.mark.parametrize(
    ("keys", "of", "zone", "expected"),
    [
        ({}, None, BERLIN, START),
        ({"after": "15m"}, None, BERLIN, "2027-03-26T10:15+01:00"),
        # Without a time a day has 24 hours, and with one it is a calendar day.
        ({"after": "3d"}, None, BERLIN, "2027-03-29T11:00+02:00"),
        ({"after": "3d", "time": "10:00"}, None, BERLIN, "2027-03-29T10:00+02:00"),
        ({"after": "0d", "time": "18:00"}, None, BERLIN, "2027-03-26T18:00+01:00"),
        ({"after": "1d", "time": "9:00"}, None, ZoneInfo("Pacific/Apia"), "2027-03-27T09:00+13:00"),
        ({"after": "1d", "time": "9:00"}, None, None, "2027-03-27T09:00+01:00"),
        ({"before": "1d"}, "2027-03-28T09:00+02:00", BERLIN, "2027-03-27T08:00+01:00"),
        ({"before": "1d"}, "2027-10-31T09:00+01:00", BERLIN, "2027-10-30T10:00+02:00"),
        (
            {"before": "1d", "time": "18:00"},
            "2027-03-28T09:00+02:00",
            BERLIN,
            "2027-03-27T18:00+01:00",
        ),
        # A time that is skipped comes an hour later, and of one that is repeated the first counts.
        ({"after": "2d", "time": "02:30"}, None, BERLIN, "2027-03-28T03:30+02:00"),
        ({"before": "1d", "time": "02:30"}, "2027-11-01", BERLIN, "2027-10-31T02:30+02:00"),
        # The day is the recipient's, for whom this appointment is on the evening before.
        (
            {"before": "1d", "time": "18:00"},
            "2027-04-10T02:00+02:00",
            NEW_YORK,
            "2027-04-08T18:00-04:00",
        ),
        (
            {"before": "1d", "time": "18:00"},
            "2027-04-10T02:00+05:30",
            None,
            "2027-04-09T18:00+05:30",
        ),
        ({"before": "1d", "time": "18:00"}, "2027-04-10", None, "2027-04-09T18:00+00:00"),
        ({"before": "0d", "time": "08:00"}, "2027-04-10", BERLIN, "2027-04-10T08:00+02:00"),
        ({"after": "2h"}, "2027-04-10T09:00Z", BERLIN, "2027-04-10T13:00+02:00"),
        ({"after": "0s"}, "2027-04-10T09:00Z", BERLIN, "2027-04-10T11:00+02:00"),
        ({"after": "1d", "time": "09:00"}, "2028-02-28", BERLIN, "2028-02-29T09:00+01:00"),
    ],
)
def test_when_a_step_is_due(keys, of, zone, expected):
    (step,) = plan(facts(zone=zone, **keys, **({"of": "v"} if of else {})), of=of)
    assert (minutes(step.at), step.overdue) == (expected, False)


@pytest.mark.parametrize(
    ("keys", "of", "at", "overdue"),
    [
        ({"before": "1h"}, "2027-03-26T10:55+01:00", START, False),
        ({"before": "1h"}, "2027-03-26T10:54+01:00", "2027-03-26T09:54+01:00", True),
        # It would remind of something that has begun.
        ({"before": "1m"}, "2027-03-26T09:59+01:00", "2027-03-26T09:58+01:00", True),
        (
            {"before": "0d", "time": "08:00"},
            "2027-03-27T07:30+01:00",
            "2027-03-27T08:00+01:00",
            True,
        ),
        ({"after": "1h"}, "2027-03-26T09:00+01:00", START, False),
        ({"after": "1h"}, "1999-01-01T09:00+01:00", "1999-01-01T10:00+01:00", True),
    ],
)
def test_a_step_that_is_late_at_the_start_is_sent_now_or_skipped(keys, of, at, overdue):
    (step,) = plan(facts(of="v", **keys), of=of)
    assert (minutes(step.at), step.overdue) == (at, overdue)


HOUR = timedelta(hours=1)
VISIT = "2027-03-26T20:00+01:00"


@pytest.mark.parametrize(
    ("steps", "of", "hours"),
    [
        ([facts(after="1h"), facts(after="3h"), facts(after="2h")], None, [2, None, 3]),
        ([facts(), facts(after="1h")], None, [None, None]),
        # Another workflow replaces only a reminder.
        ([facts(after="1h"), facts(after="2h", workflow="x"), facts(after="3h")], None, [None] * 3),
        ([facts(before="2h", of="v"), facts(after="9h", workflow="x")], VISIT, [9, None]),
        ([facts(after="0s"), facts(after="1h")], None, [1, None]),
        ([facts(after="1h"), facts(after="1h")], None, [None, None]),
        ([facts(after="1h", even_if_acknowledged=True), facts(after="2h")], None, [None, None]),
        ([facts(after="1h"), facts(after="2h", even_if_acknowledged=True)], None, [2, None]),
        ([facts(after="1h"), facts("bo", after="2h", role="b")], None, [None, None]),
        ([facts(after="1h"), facts("ada", after="2h", role="b")], None, [2, None]),
        ([facts(after="1h", topic="a"), facts(after="2h", topic="b")], None, [None, None]),
        ([facts(after="1h", topic="a"), facts(after="2h", topic="a")], None, [2, None]),
        ([facts(lifetime=HOUR), facts(after="2h", lifetime=HOUR)], None, [1, 3]),
        ([facts(after="1h", lifetime=5 * HOUR), facts(after="2h")], None, [2, None]),
        ([facts(before="2h", of="v", even_if_acknowledged=True)], VISIT, [10]),
        ([facts(before="2h", of="v", lifetime=HOUR)], VISIT, [9]),
        ([facts(after="2h", of="v")], VISIT, [None]),
        # The day on which the clocks go forward has 23 hours.
        ([facts(before="1d", of="v", time="12:00")], "2027-03-28", [14 + 24 + 23]),
        (
            [facts(before="2h", of="v", lifetime=HOUR, is_digested=True), facts(after="9h")],
            VISIT,
            [None, None],
        ),
        ([facts(after="1h"), facts(after="400d")], None, [1 + 366 * 24, None]),
    ],
)
def test_when_steps_expire(steps, of, hours):
    start = datetime.fromisoformat(START)
    found = [each.expires_at and (each.expires_at - start) / HOUR for each in plan(*steps, of=of)]
    assert found == hours


@pytest.mark.parametrize(
    ("step", "of", "problem"),
    [
        (facts(before="1d", of="v"), "2027-04-10", "variables.v: is a date, but the step step has"),
        (facts(before="1d", of="v"), "2028-05-01T09:00Z", "variables.v: makes the step step due"),
        (facts(after="400d", time="23:00"), None, "sequence: makes the step step due more than"),
    ],
)
def test_what_cannot_be_planned_names_the_step(step, of, problem):
    with pytest.raises(InvalidNotification, match=problem):
        plan(step, of=of)

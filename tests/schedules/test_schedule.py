"""What a schedule may say, how mistakes are told, how it is kept, and what it sends."""

import json
from datetime import UTC, date, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from notify.config import Settings
from notify.core.deadletter import DeadLetter
from notify.core.notification import PRIORITIES
from notify.errors import InvalidInput
from notify.schedules.planning import preview
from notify.schedules.recurrence import Recurrence
from notify.schedules.schedule import Schedule, notification, occurrence_id, read_schedule
from notify.stores.archive.letters.rows import to_rows
from notify.templates import Templates
from tests.support.configs import EMAIL, WEBHOOK, load
from tests.support.notifications import BODY, PHONE

NOW = datetime(2027, 3, 1, tzinfo=UTC)
PLANNED = datetime(2027, 3, 2, 8, tzinfo=UTC)
DAILY: dict[str, Any] = {"cron": "0 9 * * *", "zone": "Europe/Berlin"}
TO_ONE: dict[str, Any] = {"channel": "sms", "recipient": PHONE, "body": BODY}
TO_MANY: dict[str, Any] = {"channel": "sms", "body": BODY, "file": "/people.csv"}
TEMPLATE = """
description = "Says when it was meant to be sent."
[variables.occurrence_planned]
type = "datetime"
sample = 2027-03-01T09:00:00+01:00
[variables.occurrence_date]
type = "date"
sample = 2027-03-01
[variables.occurrence_time]
type = "line"
sample = "09:00"
[variables.text]
type = "line"
sample = "Stand-up"
"""
TEXT = (
    "{{ text }} {{ occurrence_date|date('%-d/%-m') }} {{ occurrence_time }}"
    "{{ occurrence_planned|date(' %H:%M') }}"
)


@pytest.fixture(scope="module")
def config(tmp_path_factory: pytest.TempPathFactory) -> Settings:
    root = tmp_path_factory.mktemp("config")
    standup = root / "templates" / "standup"
    standup.mkdir(parents=True)
    (standup / "sms.txt").write_text(TEXT)
    (standup / "template.toml").write_text(TEMPLATE)
    return load(root, {"channels/email.toml": EMAIL, "channels/webhook.toml": WEBHOOK})


def read(config: Settings, name: str = "standup", /, **values: Any) -> Schedule:
    return read_schedule(config, Templates(config.templates), name, values, now=NOW)


DEEP: Any = []
for _ in range(5000):
    DEEP = [DEEP]

TIMES: list[tuple[dict[str, Any], str]] = [
    ({}, "cron, every, every_days, at: exactly one"),
    ({"cron": "0 9 * * *", "every": "1h"}, "cron, every, every_days, at: exactly one"),
    ({"every": "1h", "timezone": "UTC"}, "timezone: unknown key"),
    ({"every": "1h", "zone": "Europe/Berln"}, "zone: is not a known time zone; is Europe/Berlin"),
    ({"every": "1h", "zone": "GMT+8"}, "like Asia/Shanghai, Asia/Singapore"),
    ({"every": "1h", "zone": "AEST"}, "abbreviations are ambiguous"),
    ({"every": "1h", "zone": "../zone"}, "zone: must be an IANA name"),
    ({"cron": 5}, "cron: "),
    ({"cron": "0 9 * *"}, "cron: must have five fields"),
    ({"cron": "*/10 * * * * *"}, "five fields, not six; for seconds, say every"),
    ({"cron": f"{'1,' * 200}1 * * * *"}, "cron: must have at most 256 characters"),
    ({"cron": "@reboot"}, "cron: must be five fields, or one of @yearly"),
    ({"cron": "0 0 30 2 *"}, "'30' in the third field: fires on no day"),
    ({"cron": "0 0 32 * *"}, "cron: '32' is no day of month"),
    ({"cron": "0 0 */31 2 1#5"}, "cron: fires on no day that exists"),
    ({"cron": "60 * * * *"}, "cron: '60' is no minute"),
    ({"cron": "0 0 * * MON#6"}, "cron: 'MON#6' is no day of week"),
    ({"every": 0.5}, "every: must be at least one second"),
    ({"every": 1.5}, "every: must be whole seconds"),
    ({"every": float("nan")}, "every: must be at least one second"),
    ({"every": "hourly"}, "every: must be a duration"),
    ({"at": "2027-02-28T23:59:59Z"}, "at: is in the past"),
    ({"at": "2027-03-01T09:00"}, "at: has no UTC offset, so zone must be given"),
    ({"at": "2027-03-02"}, "at: must be a date and time"),
    ({"at": 1_800_000_000}, "at: must be a date and time"),
    ({"at": "9999-12-31T23:59:59-10:00"}, "at: must be between the years"),
    ({"at": "2027-03-28T02:30", "zone": "Europe/Berlin"}, "at: does not exist in Europe/Berlin"),
    ({"at": "2027-10-31T02:30", "zone": "Europe/Berlin"}, "at: happens twice in Europe/Berlin"),
    ({"at": "2028-01-01T00:00Z", "end": "2029-01-01T00:00Z"}, "end, exclude: have no meaning"),
    ({"every": "1h", "end": "2028-01-01"}, "end: has no UTC offset"),
    ({"every": "1h", "end": "2027-02-01T00:00Z"}, "end: is in the past"),
    (
        {"every": "1h", "start": "2028-02-01T00:00Z", "end": "2028-01-01T00:00Z"},
        "end: is before start",
    ),
    ({"every": "1h", "exclude": ["2027-12-24", "xmas"]}, "exclude: number 2 must be"),
    (
        {"cron": "0 9 * * *", "end": "2027-03-02T12:00Z", "exclude": ["2027-03-01", "2027-03-02"]},
        "exclude, end: leaves nothing that would ever fire",
    ),
    ({"every": "1h", "quiet": "night"}, 'quiet: must be like "22:00-07:00"'),
    ({"every": "1h", "quiet": "XXX 1:00-2:00"}, "weekdays are MON, TUE"),
    ({"every": "1h", "quiet": ["0:00-12:00", "12:00-24:00"]}, "quiet: leaves no time"),
    (
        {"cron": "0 23 * * *", "quiet": "22:00-07:00", "quiet_policy": "skip"},
        "quiet: leaves nothing that would ever fire",
    ),
    (
        {
            "cron": "0 9 1 6 *",
            "end": "2027-03-02T12:00Z",
            "quiet": "22:00-07:00",
            "exclude": ["2027-03-02"],
        },
        "end: leaves nothing that would ever fire",
    ),
    ({"every": "1h", "quiet_policy": "skip"}, "quiet_policy: needs quiet hours"),
]
CONTENT: list[tuple[dict[str, Any], str]] = [
    ({"chanel": "sms"}, "chanel: unknown key"),
    ({"recipient": None}, "recipient, topic, file, python: exactly one"),
    ({"python": "a:b"}, "recipient, topic, file, python: exactly one"),
    ({"recipient": "Ada"}, "recipient: must "),
    ({"channel": None}, "channel: is required"),
    (
        {"channel": "pigeon"},
        "channel: must be 'sms', 'email', 'webhook', 'person', 'push', 'inbox' or 'whatsapp'",
    ),
    ({"priority": "high"}, "priority: must be 'urgent', 'normal' or 'bulk'"),
    ({"body": None}, "body: is required for sms"),
    ({"html": "x"}, "html: is not used by channel sms"),
    ({"labels": {"schedule": "x"}}, "labels: schedule is set by the firing"),
    ({"labels": {"a b": "x"}}, "labels: a name has characters"),
    ({"note": "a\nb"}, "note: "),
    ({"jitter": "soon"}, "jitter: must be a duration"),
    ({"jitter": -1}, "jitter: must be greater than or equal to 0"),
    ({"cron": "*/5 * * * *", "jitter": "5m"}, "jitter: must be shorter than 300 s"),
    ({"spread": "5m"}, "spread: is for many"),
    ({"expires_after": 60, "jitter": 60}, "expires_after: must be longer"),
    (
        {"cron": "0 23 * * *", "quiet": "22:00-07:00", "expires_after": "8h"},
        "expires_after: must be longer than jitter, spread and quiet hours",
    ),
    ({"data": DEEP}, "data"),
    ({"body": "\ud800"}, "body"),
    ({"misfire": "later"}, "misfire.policy: must be 'skip', 'run-latest' or 'run-all'"),
    ({"misfire": {"grace": 5}}, "misfire.grace: must be from 30 s"),
    ({"v": 2}, "v: must be 1"),
    ({"template": "other", "body": None}, "template: there is no such template"),
    ({"template": "standup", "body": None}, "variables.text: is required"),
]


@pytest.mark.parametrize("priority", PRIORITIES)
def test_each_priority_can_be_scheduled(config: Settings, priority: str) -> None:
    assert read(config, **DAILY, **TO_ONE, priority=priority).priority == priority


@pytest.mark.parametrize(("values", "problem"), TIMES)
def test_times_that_are_refused(config: Settings, values: dict[str, Any], problem: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        read(config, **TO_ONE, **values)
    assert problem in str(caught.value)


@pytest.mark.parametrize(("values", "problem"), CONTENT)
def test_content_that_is_refused_and_not_quoted(
    config: Settings, values: dict[str, Any], problem: str
) -> None:
    with pytest.raises(InvalidInput) as caught:
        read(config, **DAILY | TO_ONE | values)
    assert problem in str(caught.value)
    assert "Ada" not in str(caught.value)
    assert BODY not in str(caught.value)


@pytest.mark.parametrize(
    "values", [{"spread": "1d"}, {"data": {"a": 1}}, {"python": "os.system('x')"}]
)
def test_what_is_refused_for_many(config: Settings, values: dict[str, Any]) -> None:
    with pytest.raises(InvalidInput, match=f"{next(iter(values))}: "):
        read(config, **DAILY | TO_MANY | values)


@pytest.mark.parametrize("name", ["", "Standup", "-x", "a b", ":lock", "x" * 65, "ä", "a\n"])
def test_a_name_that_is_refused(config: Settings, name: str) -> None:
    with pytest.raises(InvalidInput, match=r"^name: must be 1 to 64 lower-case letters"):
        read(config, name, **DAILY, **TO_ONE)


def test_several_problems_are_said_at_once(config: Settings) -> None:
    with pytest.raises(InvalidInput) as caught:
        read(config, **TO_ONE | {"cron": "x", "zone": "y", "channel": "pigeon", "wrong": 1})
    keys = {line.partition(":")[0] for line in str(caught.value).split("\n")}
    assert keys == {"channel", "cron", "wrong", "zone"}


@settings(max_examples=300, deadline=None)
@given(st.text("0123456789*/-,#LWMONFRIJAN@ ", max_size=24))
def test_no_expression_is_a_surprise(text: str) -> None:
    """What is taken fires, and can be described; anything else is an error that says why."""
    for cron in (text, f"{text} * * *", f"0 9 {text}"):
        try:
            made = Recurrence(cron=cron)
        except ValueError:
            continue
        assert made.next_after(NOW) is not None
        assert made.describe()
        assert (made.smallest_gap or 0) >= 60


MADE: list[dict[str, Any]] = [
    DAILY | TO_ONE,
    DAILY | TO_ONE | {"jitter": "30s", "note": "weekly", "paused": True, "labels": {"team": "a"}},
    TO_ONE
    | {"cron": " 0  9 * * mon-fri ", "quiet": ["22:00–07:00"], "exclude": [date(2027, 12, 24)]},
    TO_ONE | {"every": "15m", "start": "2027-04-01", "end": date(2027, 5, 1), "zone": "Asia/Tokyo"},
    DAILY | TO_MANY | {"spread": "10m", "encoding": "utf-16", "misfire": "run-all"},
    {
        "at": "2028-01-01T00:00:00.5Z",
        "channel": "webhook",
        "recipient": "https://x.de/",
        "data": [1],
    },
]


@pytest.mark.parametrize("number", range(len(MADE)))
def test_the_same_when_it_is_read_again(config: Settings, number: int) -> None:
    made = read(config, **MADE[number])
    kept = json.loads(json.dumps(made.to_dict()))
    assert read(config, **kept) == Schedule.model_validate(kept) == made
    shown = json.dumps(made.to_dict(reveal=False))
    assert PHONE not in shown
    assert BODY not in shown


def test_times_on_the_clock_of_the_zone() -> None:
    made = Recurrence(at="2027-07-01T09:00", zone="Europe/Berlin")  # type: ignore[arg-type]
    assert made.at == datetime(2027, 7, 1, 7, tzinfo=UTC)
    days = {"start": "2027-03-10", "end": date(2027, 3, 12)}
    made = Recurrence.model_validate(DAILY | days)
    found = [*made.between(NOW, NOW + timedelta(days=60))]
    assert [each.day for each in found] == [10, 11, 12]
    assert made.last_before(NOW + timedelta(days=60)) == found[-1]
    assert made.last_before(found[0]) is None
    # A day begins where its midnight is skipped.
    skipped = Recurrence.model_validate(
        {"every": "1h", "zone": "Africa/Cairo", "start": "2027-04-30"}
    )
    assert skipped.start == datetime(2027, 4, 29, 22, tzinfo=UTC)


@pytest.mark.parametrize(
    ("values", "words"),
    [
        (DAILY, "at 09:00 every day, in Europe/Berlin"),
        ({"cron": "30 18 L * *"}, "at 18:30 on the last day of every month, in UTC"),
        ({"cron": "0 9 * * MON#2"}, "at 09:00 on the second Monday of the month, in UTC"),
        (
            {"every": 7200, "start": "2027-04-01T00:00Z"},
            "every 2 hours, from 2027-04-01 00:00:00+00:00",
        ),
        (
            {"every": "1d", "quiet": "22:00-07:00", "exclude": ["2027-12-24"]},
            "every 1 day, in UTC, not on 1 date, deferred in quiet hours (22:00-07:00)",
        ),
    ],
)
def test_in_words(values: dict[str, Any], words: str) -> None:
    assert Recurrence.model_validate(values).describe() == words


@pytest.mark.parametrize(
    ("values", "remark"),
    [
        ({"cron": "0 9 31 * *"}, "months without day 31 are skipped; L is the last day"),
        ({"cron": "0 9 13 * FRI"}, "matches either"),
        ({"cron": "0 9 L * *", "zone": "Etc/GMT+8"}, "Etc/GMT+8 is 8 h behind UTC"),
        ({"cron": "*/45 * * * *"}, "starts again each hour"),
        ({"cron": "0 0-23/5 * * *"}, "starts again each day"),
        ({"cron": "0 9 1 */5 *"}, "starts again each year"),
        ({"cron": "*/15 */6 1 */3 *"}, ""),
        (DAILY, ""),
    ],
)
def test_what_somebody_may_not_expect_is_said(values: dict[str, Any], remark: str) -> None:
    remarks = [*Recurrence.model_validate(values).remarks()]
    assert len(remarks) == bool(remark)
    assert all(remark in each for each in remarks)


def shown(after: str, count: int, **values: Any) -> list[tuple[str, str]]:
    made = Schedule.model_validate(
        {"name": "x", "recipient": PHONE, "zone": "Europe/Berlin"} | values
    )
    found = preview(made, datetime.fromisoformat(after).replace(tzinfo=UTC), count)
    return [(f"{each.planned.astimezone(made.tz):%d %H:%M}", each.note) for each in found]


def test_a_preview_says_what_the_clock_does_and_what_is_skipped_or_waits() -> None:
    assert shown("2027-03-27", 3, cron="30 2 * * *") == [
        ("27 02:30", ""),
        ("28 03:00", "clock went forward by 60 min"),
        ("29 02:30", ""),
    ]
    assert shown("2027-10-30T23:30", 3, cron="0 * * * *") == [
        ("31 02:00", "clock goes back: first 02:00 of two"),
        ("31 02:00", "clock goes back: second 02:00 of two"),
        ("31 03:00", ""),
    ]
    assert shown("2027-02-01T12:00", 1, cron="30 23 * * *", quiet="22:00-07:00") == [
        ("01 23:30", "quiet hours: at 2027-02-02 07:00:00+01:00"),
    ]
    closed = {"quiet": "22:00-07:00", "quiet_policy": "skip", "exclude": ["2027-02-02"]}
    assert shown("2027-02-01T19:30", 5, cron="0 * * * *", **closed) == [
        ("01 21:00", ""),
        ("01 22:00", "skipped: quiet hours"),
        ("02 07:00", "skipped: excluded"),
        ("03 00:00", "skipped: quiet hours"),
        ("03 07:00", ""),
    ]


@pytest.mark.parametrize(
    ("instant", "begin", "end"),
    [
        ("2027-03-27T21:00", "2027-03-27T21:00", "2027-03-28T05:00"),
        ("2027-03-27T20:59", None, None),
        ("2027-03-28T05:00", None, None),
        ("2027-03-28T11:00", "2027-03-28T10:00", "2027-03-28T13:00"),
        ("2027-10-30T22:00", "2027-10-30T20:00", "2027-10-31T06:00"),
    ],
)
def test_quiet_hours_are_what_the_clock_on_the_wall_says(
    instant: str, begin: str | None, end: str | None
) -> None:
    spans = ["22:00-07:00", "SUN 12:00-14:00", "SUN 14:00-15:00"]
    made = Recurrence.model_validate(DAILY | {"quiet": spans})
    found = made.quiet_hours(datetime.fromisoformat(instant).replace(tzinfo=UTC))
    expected = [datetime.fromisoformat(each).replace(tzinfo=UTC) for each in (begin, end) if each]
    assert list(found or ()) == expected


def test_the_notification_of_a_firing(config: Settings) -> None:
    made = read(
        config, **DAILY | TO_ONE, expires_after="2h", labels={"team": "a"}, priority="urgent"
    )
    sent = notification(made, PLANNED, Templates(config.templates))
    assert (sent.id, sent.recipient, sent.body) == (
        "schedule:standup:20270302T080000Z",
        PHONE,
        BODY,
    )
    assert (sent.priority, sent.expires_at) == ("urgent", PLANNED + timedelta(hours=2))
    assert sent.labels == {
        "team": "a",
        "schedule": "standup",
        "planned": "2027-03-02T08:00:00+00:00",
    }
    assert (
        notification(made, PLANNED, Templates(config.templates)).content_hash == sent.content_hash
    )
    letter = DeadLetter(reason="refused", dead_at=PLANNED, id=sent.id, labels=dict(sent.labels))
    (found,) = to_rows([letter], PLANNED)
    assert (found["schedule"], found["batch"]) == ("standup", None)
    assert len(occurrence_id("x" * 64, PLANNED + timedelta(microseconds=1))) <= 128


def test_a_template_sees_the_planned_instant(config: Settings) -> None:
    content = {"channel": "sms", "recipient": "+49 170 1234567", "template": "standup"}
    made = read(config, **DAILY, **content, variables={"text": "Stand-up"})
    sent = notification(made, PLANNED, Templates(config.templates))
    assert (sent.recipient, sent.template) == (PHONE, "standup")
    assert sent.body == "Stand-up 2/3 09:00 09:00"


def test_the_shipped_example_is_valid_when_it_is_uncommented(config: Settings) -> None:
    import tomllib

    shipped = Path(__file__).parents[2] / "config" / "schedules" / "example.toml"
    text = shipped.read_text(encoding="utf-8")
    assert tomllib.loads(text) == {}
    lines = [line.removeprefix("# ") for line in text.partition("\n\n")[2].splitlines()]
    written = "\n".join(each for each in lines if "=" in each or each.startswith("["))
    for name, values in tomllib.loads(written).items():
        if "file" not in values:
            read(config, name, **values)


def test_the_stored_form_has_only_the_given_keys():
    given = {"name": "a", "cron": "0 9 * * *", "channel": "sms", "recipient": "+491701234567"}
    assert Schedule(**given).to_dict() == given

"""Which occurrences the beat sends despite a change, and which it records as failed."""

import json
import shutil
from datetime import UTC, datetime, timedelta

import pytest

from notify.errors import Unconfirmed
from notify.schedules.failed.failures import without_directories
from notify.schedules.storage.entry_store import CHUNK
from notify.stores.broker import Publisher, PublishResult
from tests.support.intake.schedule_rig import HOUR, PHONE, id_of, rig

__all__ = ["rig"]
pytestmark = [pytest.mark.redis, pytest.mark.essential]

DAY = 24 * HOUR
NOTE = {"template": "note", "body": None}
MAIL = {"channel": "email", "recipient": "bo@example.com", "subject": "Hello"}


def daily(ago):
    return {"cron": f"{datetime.now(UTC) - ago:%M %H} * * *", "since": ago + HOUR}


def write_note(settings, text="Hello"):
    (folder := settings.templates / "note").mkdir(parents=True, exist_ok=True)
    (folder / "template.toml").write_text('description = "x"')
    (folder / "sms.txt").write_text(text)
    return folder


def recorded(rig):
    return [(each.id, each.detail.partition("it was not")[0]) for each in rig.broker.letters]


@pytest.mark.promise
@pytest.mark.parametrize(
    ("days", "others"),
    [
        (0, ""),
        (2, "the last of 3 such occurrences; "),
        (400, "the last of 100 or more such occurrences; "),
    ],
)
def test_missed_occurrences_get_a_record(rig, days, others):
    first = rig.put("a", **daily(days * DAY + 2 * HOUR))
    rig.put("skips", **daily(days * DAY + 2 * HOUR), misfire="skip")
    assert rig.tick() == rig.tick() == []
    assert recorded(rig) == [(id_of("a", first + days * DAY), others)]


@pytest.mark.parametrize("misfire", ["skip", "run-latest", {"grace": "5h"}])
def test_an_unchanged_cause_gets_one_record_a_day(rig, settings, misfire):
    folder = write_note(settings)
    first = rig.put("a", every="2h", misfire=misfire, **NOTE)
    shutil.rmtree(folder)
    for hours in range(0, 31, 2):
        rig.tick_at(first + hours * HOUR)
    write_note(settings)
    rig.tick_at(first + 30 * HOUR + timedelta(seconds=10))
    rig.schedules.pause("a")
    rig.tick_at(first + 3 * DAY)
    assert recorded(rig) == [
        (id_of("a", first), ""),
        (id_of("a", first + 24 * HOUR), "the last of 12 such occurrences; "),
        (id_of("a", first + 28 * HOUR), "the last of 2 such occurrences; "),
    ]
    assert all("no such template" in each.detail for each in rig.broker.letters)
    assert [each.id for each in rig.broker.taken] == [id_of("a", first + 30 * HOUR)]


@pytest.mark.parametrize("is_from_release_07", [False, True])
def test_other_words_are_no_other_cause(rig, settings, is_from_release_07):
    folder = write_note(settings)
    first = rig.put("a", every="2h", **NOTE)
    for hours in range(0, 9, 2):
        folder = folder.rename(folder.with_name(f"unrelated{hours}"))
        rig.tick_at(first + hours * HOUR)
        if is_from_release_07:
            meta = json.loads(rig.schedules.get("a").meta)
            meta = {key: value for key, value in meta.items() if "source" not in key}
            rig.schedules.redis.hset(f"{rig.schedules.prefix}a", "meta", json.dumps(meta))
    assert recorded(rig) == [(id_of("a", first), "")]


def test_another_cause_is_recorded_at_once(rig, settings):
    folder = write_note(settings)
    first = rig.put("a", every="2h", **NOTE)
    shutil.rmtree(folder)
    for hours in (0, 1.5, 3.5):
        rig.tick_at(first + hours * HOUR)
    causes = ["no such template", "no beat"]
    assert [a in b.detail for a, b in zip(causes, rig.broker.letters, strict=True)] == [True] * 2


def test_records_wait_for_the_firings_and_their_callbacks_give_way(rig):
    rig.put("a", **daily(2 * HOUR))
    entry, letters_before = rig.schedules.get("a"), []
    copies = (entry.schedule.evolve(name=f"a{n}") for n in range(CHUNK))
    rig.schedules.put(copies, entry.position.watermark)
    rig.put("due", **daily(HOUR / 10))
    rig.broker.answer = lambda _: letters_before.append(len(rig.broker.letters))
    rig.tick()
    assert letters_before == [0]
    assert [each.moved for each in rig.broker.letters] == [True] * CHUNK + [False]


def test_a_record_that_is_not_confirmed_is_written_again(rig, monkeypatch):
    def unconfirmed(_, items):
        return (PublishResult(key=each.key, error=Unconfirmed("no confirm")) for each in items)

    first, now = rig.put("a", **daily(2 * HOUR)), datetime.now(UTC)
    with monkeypatch.context() as patch:
        patch.setattr(Publisher, "publish_many", lambda *each, **_: unconfirmed(*each))
        rig.tick_at(now)
    rig.tick_at(now + HOUR)
    assert recorded(rig) == [(id_of("a", first), "")]


@pytest.mark.parametrize(
    "accepted",
    [
        {"callback": "new"},
        {"body": "long " * 400},
        {"body": "large " * 4000},
        MAIL | {"sender": "new@example.org"},
    ],
    ids=["callback", "segments", "size", "sender"],
)
def test_what_another_configuration_has_accepted_is_published(rig, accepted):
    first = rig.put("a", **daily(HOUR / 10))
    entry = rig.schedules.get("a")
    rig.schedules.write([entry.evolve(entry.schedule.evolve(**accepted), entry.position)])
    assert rig.tick() == [id_of("a", first)]


def test_a_channel_that_was_added_since_the_start_is_published(rig, settings):
    first = rig.put("a", **daily(HOUR / 10))
    rig.scheduler.settings = settings.model_copy(update={"channels": {}})
    assert rig.tick() == [id_of("a", first)]


@pytest.mark.parametrize("was_read", [True, False])
def test_a_broken_template_has_its_last_valid_version_or_an_error_without_paths(
    rig, settings, was_read
):
    write_note(settings)
    if was_read:
        rig.tick()
    rig.put("a", **daily(HOUR / 10), **NOTE)
    write_note(settings, "{{")
    rig.tick()
    assert [each.body for each in rig.broker.taken] == ["Hello"] * was_read
    assert rig.schedules.get("a").error.startswith("templates/note/sms.txt") != was_read


@pytest.mark.parametrize(
    ("error", "shown"),
    [
        ("/etc/notify/templates/a/sms.txt: line 1", "templates/a/sms.txt: line 1"),
        (
            "/srv/my site/channels/sms.toml: /run/secrets/key is missing",
            "channels/sms.toml: key is missing",
        ),
        ("1 missed: /srv/texts/a/sms.txt: line 1", "1 missed: sms.txt: line 1"),
        ("zone: like Europe/Berlin, or https://example.org/a/b", None),
    ],
)
def test_an_error_names_no_directory(error, shown):
    assert without_directories(error) == (shown or error)


def waiting_for_quiet_hours(rig):
    """Returns the planned time, three hours ago, and the end of the quiet hours, in two hours."""
    now = datetime.now(UTC).replace(second=0, microsecond=0)
    quiet = f"{now - 4 * HOUR:%H:%M}-{now + 2 * HOUR:%H:%M}"
    return rig.put("a", **daily(3 * HOUR), quiet=quiet, zone="UTC"), now + 2 * HOUR


@pytest.mark.parametrize(
    ("changes", "is_kept"),
    [
        ({"end": "2999-01-01"}, True),
        ({"exclude": ["2999-01-01"]}, True),
        ({"jitter": "1s"}, True),
        ({"body": "New"}, True),
        ({"cron": "* * * * *", "misfire": {"policy": "run-all", "cap": 1000}}, True),
        ({"start": "2999-01-01"}, False),
        ({"quiet_policy": "skip", "cron": "* * * * *"}, False),
        ({"recipient": PHONE[:-1] + "0"}, False),
    ],
)
def test_an_edit_keeps_what_is_pending_and_adds_nothing_in_the_past(rig, changes, is_kept):
    planned, due = waiting_for_quiet_hours(rig)
    rig.schedules.edit("a", changes)
    rig.schedules.edit("a", {"end": "2999-06-01"})
    rig.schedules.resume("a")
    assert (rig.schedules.get("a").next_at == planned) == is_kept
    rig.tick_at(due + timedelta(seconds=2))
    past = [each.id for each in rig.broker.taken if each.id <= id_of("a", due - 2 * HOUR)]
    assert (past, rig.broker.letters) == ([id_of("a", planned)] * is_kept, [])


@pytest.mark.parametrize(
    ("changes", "is_sent"),
    [
        ({"paused": True}, False),
        ({"start": "2999-01-01"}, False),
        ({"end": "2999-01-01"}, False),
        ({"end": "2999-01-01", "misfire": {"grace": "6h"}}, True),
    ],
)
def test_an_edit_hides_no_occurrence_that_is_past_its_grace(rig, changes, is_sent):
    id = id_of("a", rig.put("a", **daily(2 * HOUR), zone="UTC"))
    rig.schedules.edit("a", changes)
    assert (rig.tick(), recorded(rig)) == (([id], []) if is_sent else ([], [(id, "")]))


def test_the_end_can_be_set_to_an_occurrence_that_waits(rig):
    planned, due = waiting_for_quiet_hours(rig)
    rig.schedules.edit("a", {"end": planned.date()})
    rig.tick_at(due)
    assert [each.id for each in rig.broker.taken] == [id_of("a", planned)]
    assert rig.schedules.get("a").state == "ended"


def test_without_its_quiet_hours_a_waiting_occurrence_is_sent_at_once(rig):
    planned, _ = waiting_for_quiet_hours(rig)
    rig.schedules.edit("a", {}, clear=["quiet"])
    assert (rig.tick(), rig.tick()) == ([id_of("a", planned)], [])


def test_a_late_occurrence_is_not_due_during_quiet_hours(rig):
    now = datetime.now(UTC).replace(second=0, microsecond=0)
    quiet = f"{now - HOUR:%H:%M}-{now + HOUR:%H:%M}"
    planned = rig.put("a", **daily(2 * HOUR), quiet=quiet, misfire={"grace": "4h"})
    rig.tick_at(now)
    assert rig.schedules.get("a").score == (now + HOUR).timestamp()
    rig.tick_at(now + HOUR)
    assert [each.id for each in rig.broker.taken] == [id_of("a", planned)]


def test_a_local_time_that_has_fired_is_not_planned_again_in_another_zone(rig):
    planned = rig.put("a", **daily(HOUR / 10))
    assert len(rig.tick()) == 1
    rig.schedules.pause("a")
    rig.schedules.resume("a")
    rig.schedules.edit("a", {"zone": "Etc/GMT+5"})
    assert rig.schedules.get("a").next_at == planned + DAY + 5 * HOUR
    rig.schedules.edit("a", {"cron": f"{planned - 2 * HOUR:%M %H} * * *"})
    assert rig.schedules.get("a").next_at == planned + 3 * HOUR

"""One beat's scheduler on a real Redis, with a broker that answers at will."""

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from notify.client import InternalClient
from notify.core.notification import Notification
from notify.errors import BrokerUnavailable, NotFound, QueueFull, UsageError
from notify.schedules.beat.by_hand import fire_now
from tests.support.intake.schedule_rig import HOUR, PHONE, Rig, id_of, rig

__all__ = ["rig"]


pytestmark = [pytest.mark.redis, pytest.mark.essential]


def test_it_is_fired_once_and_remembers(rig: Rig) -> None:
    planned = rig.put("standup")
    assert rig.tick() == [id_of("standup", planned)]
    assert rig.tick() == []
    entry = rig.schedules.get("standup")
    assert (entry.position.runs, entry.position.watermark, entry.state) == (1, planned, "active")
    assert [each.id for each in entry.position.history] == [id_of("standup", planned)]
    assert entry.next_at == planned + HOUR


def test_more_than_a_thousand_are_fired_in_one_tick(rig: Rig) -> None:
    rig.put("s")
    made = rig.schedules.get("s").schedule
    assert made is not None
    names = [f"s{n}" for n in range(1200)]
    since = datetime.now(UTC) - HOUR
    assert all(rig.schedules.put((made.evolve(name=name) for name in names), now=since))
    assert len(set(rig.tick())) == 1201
    assert rig.tick() == []


def test_a_broker_that_is_away_is_waited_for(rig: Rig) -> None:
    """What was confirmed before goes on; the rest is fired under the same ids when it is back."""
    first = id_of("a", rig.put("a", since=2 * HOUR))
    wanted = {first, id_of("b", rig.put("b")), id_of("c", rig.put("c"))}
    rig.broker.answer = lambda n: None if n.id == first else BrokerUnavailable()
    rig.schedules.redis.zadd(
        f"{rig.schedules.prefix}:schedule", {f"{rig.schedules.prefix}a": 0}, xx=True
    )
    published = rig.tick()
    assert len(published) <= 1
    rig.broker.answer = lambda _: None
    assert {*published, *rig.tick()} >= wanted - {first}
    assert rig.tick() == []


def test_a_queue_that_is_full_holds_up_its_own_schedules_only(rig: Rig) -> None:
    full, free = rig.put("full"), rig.put("free")
    rig.broker.answer = lambda n: QueueFull() if "full" in n.id else None
    assert rig.tick() == [id_of("free", free)]
    entry = rig.schedules.get("full")
    assert (entry.state, entry.error) == ("active", str(QueueFull()))
    assert rig.tick() == []
    rig.broker.answer = lambda _: None
    rig.due("full")
    assert rig.tick() == [id_of("full", full)]
    assert rig.schedules.get("full").error == ""


def test_what_is_missed_is_passed_over_and_told(rig: Rig) -> None:
    rig.put("late", since=5 * HOUR, misfire={"grace": 60}, every=7000)
    rig.tick()
    entry = rig.schedules.get("late")
    assert "missed" in entry.position.history[-1].error


def test_what_fires_once_is_gone_and_what_was_missed_stays(rig: Rig) -> None:
    now = datetime.now(UTC)
    rig.put("once", at=now - timedelta(seconds=5))
    rig.put("missed", at=now - 2 * HOUR, since=3 * HOUR)
    assert len(rig.tick()) == 1
    assert rig.schedules.names() == ["missed"]
    entry = rig.schedules.get("missed")
    assert (entry.state, entry.position.history[0].error) == ("ended", "1 missed")


def test_what_cannot_be_used_is_switched_off_and_stops_nobody(rig: Rig) -> None:
    good = rig.put("good")
    bad = ("text", "json", "foreign", "gone", "kind", "content")
    for name in bad:
        rig.put(name)
    redis, prefix = rig.schedules.redis, rig.schedules.prefix
    redis.hset(f"{prefix}text", "definition", "nonsense")
    redis.hset(f"{prefix}json", "definition", '{"kwargs": {"schedule": "{}"}}')
    redis.hset(
        f"{prefix}foreign", "definition", '{"schedule": {"__type__": "interval", "every": 1}}'
    )
    redis.hdel(f"{prefix}gone", "definition", "meta")
    redis.delete(f"{prefix}kind")
    redis.set(f"{prefix}kind", "a string")
    entry = rig.schedules.get("content")
    assert entry.schedule is not None
    # As an earlier configuration allowed it.
    rig.schedules.write(
        [entry.evolve(entry.schedule.evolve(recipient="0170-31415"), entry.position)]
    )
    assert rig.tick() == [id_of("good", good)]
    assert rig.schedules.counts() == {"stored": 7, "paused": 0, "quarantined": 6}
    shown = {each.name: each for each in rig.schedules.entries()}
    assert all(shown[name].state == "quarantined" and shown[name].error for name in bad)
    assert "31415" not in shown["content"].error
    rig.schedules.edit("content", {"recipient": PHONE})
    assert rig.schedules.get("content").state == "active"
    rig.schedules.remove("text")


def test_a_bug_in_one_stops_nobody(rig: Rig, monkeypatch: pytest.MonkeyPatch) -> None:
    good = [id_of(name, rig.put(name)) for name in ("a", "c")]
    rig.put("b")

    def answer(notification: Notification) -> None:
        if ":b:" in notification.id:
            raise ZeroDivisionError

    rig.broker.answer = answer
    assert set(rig.tick()) == set(good)
    assert rig.schedules.get("b").error == "cannot be fired: ZeroDivisionError"


def test_a_template_that_is_not_there_yet_is_waited_for(rig: Rig) -> None:
    folder: Path = rig.schedules.settings.templates / "news"
    folder.mkdir(parents=True)
    (folder / "sms.txt").write_text("News")
    (folder / "template.toml").write_text('description = "News."\n')
    planned = rig.put("news", body=None, template="news")
    (folder / "sms.txt").rename(folder / "away")
    assert rig.tick() == []
    assert rig.schedules.get("news").state == "active"
    (folder / "away").rename(folder / "sms.txt")
    rig.due("news")
    assert rig.tick() == [id_of("news", planned)]
    assert rig.broker.taken[-1].body == "News"


def test_edits_while_it_is_fired(rig: Rig) -> None:
    """Removed, it stays removed; with other times it owes nothing; another text is not sent
    again."""
    for name in ("gone", "times", "text"):
        rig.put(name)

    def meanwhile(notification: Notification) -> None:
        name = notification.id.split(":")[1]
        if name == "gone":
            rig.schedules.remove(name)
        elif name == "times":
            rig.schedules.edit(name, {"every": 1800})
        else:
            rig.schedules.edit(name, {"body": "Another"})

    rig.broker.answer = meanwhile
    assert len(rig.tick()) == 3
    rig.broker.answer = lambda _: None
    assert rig.tick() == []
    assert rig.schedules.names() == ["text", "times"]
    found = rig.schedules.get("text").schedule
    assert found is not None
    assert found.body == "Another"


def test_an_edit_keeps_what_is_due_and_fires_nothing_of_the_past(rig: Rig) -> None:
    planned = rig.put("text")
    rig.put("times")
    rig.put("paused")
    rig.schedules.edit("text", {"body": "New"})
    rig.schedules.edit("times", {"every": 1800})
    rig.schedules.pause("paused")
    assert rig.tick() == [id_of("text", planned), id_of("times", planned)]
    assert rig.broker.taken[0].body == "New"
    rig.schedules.resume("paused")
    assert rig.tick() == []
    assert rig.schedules.get("paused").state == "active"


def test_of_two_edits_at_once_none_is_lost(rig: Rig) -> None:
    rig.put("a")
    entry = rig.schedules.get("a")
    assert entry.schedule is not None
    rig.schedules.edit("a", {"body": "First"})
    assert not rig.schedules.replace(entry, entry.schedule.evolve(note="second"))


def test_only_one_leads_and_the_next_has_the_lock_at_once(
    rig: Rig, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert rig.tick() == []
    other = rig.another()
    planned = rig.put("standup")
    other.tick()
    assert rig.broker.taken == []
    rig.scheduler.close()
    other.tick()
    assert [each.id for each in rig.broker.taken] == [id_of("standup", planned)]
    rig.scheduler = other


def test_a_batch_is_begun_for_many_until_its_end_is_noted(
    rig: Rig, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    begun: list[Any] = []

    class Process:
        def __init__(self, command: list[str], **_: object) -> None:
            begun.append(command[-3:])

        def poll(self) -> None: ...

        def send_signal(self, _: int) -> None: ...

        def wait(self, _: float) -> None: ...

    monkeypatch.setattr("subprocess.Popen", Process)
    planned = rig.put("bills", recipient=None, file="/people.csv")
    assert rig.tick() == []
    assert begun == [["bills", "--planned", planned.isoformat()]]
    entry = rig.schedules.get("bills")
    assert entry.position.running == (planned,)
    assert entry.position.history[0].id == f"schedule-bills-{planned:%Y%m%dT%H%M%SZ}"
    # Another beat goes on with it.
    rig.scheduler.close()
    rig.scheduler = rig.another()
    rig.due("bills")
    rig.tick()
    assert len(begun) == 2


def test_by_hand_a_planned_instant_is_fired_once(rig: Rig) -> None:
    planned = rig.put("a", since=5 * HOUR)
    third = planned + 2 * HOUR
    schedules, client = rig.schedules, InternalClient(rig.schedules.settings)
    _, fired, before = fire_now(schedules, client, "a", third)
    assert (fired.id, before) == (id_of("a", third), False)
    assert fire_now(schedules, client, "a", third)[2]
    assert [each.id for each in rig.broker.taken] == [id_of("a", third)]
    for instant, kind, problem in (
        (planned, NotFound, "was already fired or skipped"),
        (third + timedelta(minutes=1), UsageError, "plans nothing then; it plans"),
        (planned + 99 * HOUR, NotFound, "that time is in the future"),
    ):
        with pytest.raises(kind, match=problem):
            fire_now(schedules, client, "a", instant)
    extra = {fire_now(schedules, client, "a")[1].id for _ in range(3)}
    assert len(extra) == 3
    assert schedules.get("a").position.watermark == third
    ahead = planned + 99 * HOUR
    fire_now(schedules, client, "a", ahead, early=True)
    assert schedules.get("a").next_at == ahead + HOUR

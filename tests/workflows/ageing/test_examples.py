"""Old runs and digests, ids that are used again, and sites with long retentions."""

from contextlib import contextmanager
from datetime import timedelta

import pytest

from notify import Notification
from notify.client import InternalClient
from notify.core.directory.person import person_key
from notify.core.kinds import Kind
from notify.schedules.beat.firing import Firing
from notify.schedules.failed.recording import record_failures
from notify.schedules.planning import Backlog
from notify.testing.sandbox import Answer
from tests.support.workflows.weeks import weeks_of

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise, pytest.mark.one_redis]


def send(weeks, workflow, *addresses):
    who = weeks.site.someone(*addresses)
    weeks.client.send_to(who.id, workflow, {"code": "7"}, id=who.run, labels={"case": who.run})
    return who


def unreachable(weeks, workflow):
    """The run is a dead letter, and its person has got an email address since."""
    who = send(weeks, workflow, "sms")
    weeks.work()
    assert weeks.open_letters(who.run) == ["unreachable"]
    weeks.site.people.put(who.id, sms=who.sms, email=who.email)
    return who


def sms(who):
    return Notification(id=who.run, channel="sms", recipient=who.sms, body="Hello")


@contextmanager
def runs_kept_for(site, retention):
    path = site.config / "channels/person.toml"
    text = path.read_text()
    path.write_text(f'{text}[send]\nretention = "{retention}"\n')
    site.reload()
    try:
        with weeks_of(site) as weeks:
            yield weeks
    finally:
        path.write_text(text)
        site.reload()


def test_an_old_run_that_has_made_a_message_needs_unknown(weeks):
    who = unreachable(weeks, "both")
    weeks.wait(days=21)
    assert f"replay {who.run} --unknown" in weeks.command("dead", "show", who.run)
    assert "--unknown" in weeks.replay(who.run)
    assert not weeks.queues.waiting
    weeks.replay(who.run, "--unknown")
    weeks.work()
    assert weeks.arrived == {who.sms: 2, who.email: 1}


def test_an_old_run_without_a_message_is_replayed(weeks):
    failed, queued = unreachable(weeks, "email"), send(weeks, "email")
    weeks.wait(days=21)
    weeks.work()
    assert (weeks.open_letters(queued.run), weeks.arrived) == (["expired"], {})
    for who in (failed, queued):
        weeks.replay(who.run)
    weeks.work()
    assert weeks.arrived == {failed.email: 1, queued.email: 1}


@pytest.mark.parametrize("interrupted", [False, True])
def test_a_forgotten_history_does_not_show_that_there_was_no_message(weeks, interrupted):
    who = send(weeks, "steps")
    weeks.deliver(first := weeks.take(Kind.RUN))
    second = weeks.take(Kind.RUN)
    weeks.wait(days=21)
    weeks.put(first.evolve(redelivered=True) if interrupted else second)
    weeks.work()
    assert "--unknown" in weeks.replay(who.run)
    weeks.work()
    assert (weeks.open_letters(who.run), weeks.arrived[who.sms]) == (["expired"], 1)


def test_a_replay_does_not_renew_a_runs_age(weeks):
    who = unreachable(weeks, "both")
    weeks.wait(days=6)
    weeks.replay(who.run)
    weeks.wait(days=2)
    weeks.work()
    assert (weeks.open_letters(who.run), weeks.arrived) == (["expired"], {who.sms: 1})


def test_a_run_that_is_remembered_for_longer_than_its_message_continues(site):
    with runs_kept_for(site, "30d") as weeks:
        who = unreachable(weeks, "both")
        weeks.wait(days=21)
        weeks.replay(who.run)
        weeks.work()
        assert weeks.arrived == {who.sms: 1, who.email: 1}


def test_a_long_retention_keeps_cancellations_and_erasures_as_long(site):
    with runs_kept_for(site, "120d") as weeks:
        wanted, cancelled, erased = people = [site.someone() for _ in range(3)]
        for who in people:
            weeks.client.send(sms(who))
        weeks.command("cancel", cancelled.run, "--yes")
        weeks.command("privacy", "erase", erased.sms, "--yes")
        weeks.wait(days=100)
        weeks.work()
        assert weeks.arrived == {wanted.sms: 1}


def test_age_counts_from_queueing_or_from_a_replay(weeks):
    queued, planned, person = (weeks.site.someone() for _ in range(3))
    weeks.client.send(sms(queued))
    run = weeks.client.render("email", {"code": "7"}, channel="person", recipient=person.id)
    stored = sms(planned), run
    weeks.wait(days=40)
    for each in stored:
        weeks.client.send(each)
    weeks.work()
    assert weeks.arrived == {planned.sms: 1, person.email: 1}
    assert weeks.open_letters(queued.run) == ["expired"]
    weeks.replay(queued.run)
    weeks.work()
    assert weeks.arrived[queued.sms] == 1


@pytest.mark.parametrize(
    ("route", "days_late", "days_dead", "sent"),
    [
        ("notifications", 1, 0, 1),
        ("notifications", 1, 21, 1),
        ("notifications", 21, 0, 0),
        ("broadcasts", 1, 0, 1),
        ("broadcasts", 1, 21, 0),
    ],
)
def test_a_missed_send_at_is_as_old_as_its_time(weeks, route, days_late, days_dead, sent):
    who, schedules = weeks.site.someone(), weeks.notify.schedules
    id, at = f"shop:{who.run}", weeks.now() + timedelta(days=40)
    body = {"id": who.run, "template": "email", "variables": {"code": "7"}}
    run = {"channel": "person", "recipient": who.id}
    body |= {"people": [who.id]} if route == "broadcasts" else run
    assert weeks.site.shop.call("POST", route, body | {"send_at": at.isoformat()}).ok
    weeks.wait(days=40 + days_late)
    beat = InternalClient(weeks.site.settings, publisher=weeks.queues)
    entry, now = schedules.get(id), weeks.now()
    plan = Backlog(entry.schedule, entry.position, now).plan()
    schedules.write([Firing(entry=entry, schedule=entry.schedule, plan=plan).advanced(entry, now)])
    record_failures(schedules, beat, [id], now)
    weeks.wait(days=days_dead)
    assert weeks.open_letters(id) == ["expired"]
    weeks.replay(id)
    weeks.work()
    assert weeks.arrived[who.email] == sent


def test_an_expired_digest_fails_its_items_and_cannot_be_replayed(weeks):
    who = send(weeks, "digest")
    weeks.put(digest := weeks.take(Kind.DIGEST))
    weeks.wait(days=21)
    weeks.work()
    status = weeks.status(who.run)
    assert (status["state"], weeks.stores.records.get(who.run)[-1].reason) == ("failed", "expired")
    assert "its digest has expired" in weeks.command("status", who.run, codes=(0, 1))
    weeks.replay(digest.notification.id, "--unknown")
    assert not weeks.queues.waiting
    assert weeks.open_letters(digest.notification.id) == ["expired"]


def test_the_items_that_an_expired_digest_has_sent_stay_routed(weeks):
    who = send(weeks, "digest-steps")
    weeks.deliver(weeks.take(Kind.MESSAGE))
    weeks.wait(days=21)
    weeks.work()
    assert (weeks.status(who.run)["state"], weeks.arrived) == ("routed", {who.sms: 1})


def test_a_digests_message_is_not_sent_once_its_cancelled_items_are_forgotten(weeks):
    who = send(weeks, "digest")
    weeks.put(message := weeks.take(Kind.MESSAGE))
    weeks.command("cancel", "--label", f"case={who.run}", "--yes")
    weeks.wait(days=21)
    weeks.work()
    assert (weeks.open_letters(message.notification.id), weeks.arrived) == (["expired"], {})


@pytest.mark.parametrize("deleted", [False, True])
def test_an_id_that_is_used_again_gives_a_new_inbox_item(weeks, deleted):
    who, inbox = weeks.site.someone(), weeks.stores.inbox
    key, fields = person_key(who.id), {"id": who.run, "channel": "inbox", "recipient": who.id}
    weeks.client.send(Notification(body="January", **fields))
    weeks.work()
    assert inbox.mark(key, [who.run], weeks.now(), archive=True) == 1
    weeks.wait(days=20)
    if deleted:
        weeks.command("cancel", who.run, "--withdraw", "--yes")
        assert not inbox.all_items(key)
    weeks.wait(days=1)
    weeks.client.send(Notification(body="February", **fields))
    weeks.work()
    assert [(e.body, e.read_at, e.archived_at) for e in inbox.all_items(key)] == [
        ("February", None, None)
    ]


def test_an_id_that_fails_again_has_a_new_letter_that_can_be_replayed(weeks):
    who = weeks.site.someone()

    def fail():
        weeks.site.sandbox.script(who.sms, Answer(status=400))
        weeks.work()
        assert len(weeks.open_letters(who.run)) == 1

    weeks.client.send(sms(who))
    fail()
    weeks.replay(who.run)
    fail()
    weeks.command("dead", "dismiss", who.run, "--yes")
    weeks.wait(days=21)
    weeks.client.send(sms(who))
    fail()
    assert weeks.status(who.run)["needs_attention"]
    plan = weeks.command("dead", "replay", "--recipient", who.sms, "--state=dismissed", codes=[5])
    assert "id reused" in plan
    weeks.replay(who.run)
    weeks.work()
    assert (weeks.arrived, weeks.open_letters(who.run)) == ({who.sms: 1}, [])

"""Cancellations of one selector add up, and only lifting restores anything."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from itertools import product

import pytest

from notify import Notification
from notify.operations.api_keys import create_key
from notify.schedules.schedule import notification
from notify.stores.ledger.cancellations import AcceptedAs, Cancellation

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

START = datetime.now(UTC)


def minute(number):
    return START + timedelta(minutes=number)


def schedule(weeks, id):
    sms = Notification(id=id, channel="sms", recipient="+491701234567", body="Hello")
    weeks.notify.schedules.send_at(sms, minute(1000))


def test_an_entry_covers_exactly_what_its_parts_have_covered():
    times = [*map(minute, range(-1, 50, 4))]
    candidates = [AcceptedAs.queued("a", {}, at, n) for at in times for n in (1, 2)]
    candidates += [AcceptedAs.of_send_at("a", *e) for e in product(times, times) if e[0] <= e[1]]

    def made(at, ahead, keep):
        fields = {"before": minute(at + ahead), "made_at": minute(at), "keep_scheduled": keep}
        return Cancellation(kind="template", value="t", **fields)

    for first, second, third in product(product((0, 5, 25), (False, True)), repeat=3):
        total = made(10, *second).added_to(made(0, *first), minute(10))
        total = Cancellation.from_json(made(20, *third).added_to(total, minute(20)).to_json())
        parts = [made(at, min(each[0], 10), each[1]) for at, each in ((0, first), (10, second))]
        parts.append(made(20, *third))
        old_fields = {"before": total.before, "keep_scheduled": total.keep_scheduled}
        for each in candidates:
            covered = any(part.covers_accepted(each) for part in parts)
            assert total.covers_accepted(each) == covered
            assert Cancellation(kind="", value="", **old_fields).covers_accepted(each) >= covered


def test_concurrent_cancellations_lose_nothing(site):
    fields = {"kind": "template", "value": "raced"}
    made = [Cancellation(**fields, before=minute(-n), keep_scheduled=n != 5) for n in range(1, 9)]
    with ThreadPoolExecutor(8) as pool:
        [*pool.map(site.ledger.cancel, made)]
    total = site.ledger.cancellation("template raced")
    assert (total.before, total.scheduled_before) == (minute(-1), minute(-5))


def test_a_revocation_outlasts_later_cancellations_and_their_lifting(weeks):
    def after(*options, code=0):
        weeks.command("cancel", "--application", "leak", *options, "--yes", codes=[code])
        weeks.notify.archive()
        return [weeks.status(id)["state"] for id in ("leak:intruder", "leak:real")]

    key, _ = create_key(weeks.site.config, name="leak", scopes=["send"])
    schedule(weeks, "leak:intruder")
    weeks.command("api-key", "revoke", key, "--cancel")
    schedule(weeks, "leak:real")
    assert after("--lift", code=2) == ["cancelled", "scheduled"]
    assert after("--keep-scheduled") == ["cancelled", "scheduled"]
    assert after() == ["cancelled", "cancelled"]
    assert after("--keep-scheduled") == ["cancelled", "cancelled"]
    advice = weeks.command("cancel", "--application", "leak", "--lift")
    assert "notify dead list" in advice and "notify dead replay" not in advice
    assert after("--lift") == ["cancelled", "scheduled"]
    assert after("--lift", code=2) == ["cancelled", "scheduled"]
    assert after("--lift", "--revoked") == ["scheduled", "scheduled"]


@pytest.mark.parametrize("channel", ["email", "person"])
def test_keep_scheduled_spares_what_falls_due_during_for(weeks, channel):
    who, schedules = weeks.site.someone(), weeks.notify.schedules
    fields = {"recipient": who.email if channel == "email" else who.id, "labels": {"t": who.id}}
    built = weeks.client.render("email", {"code": "7"}, channel=channel, id=who.run, **fields)
    schedules.send_at(built, weeks.now() + timedelta(minutes=3))
    weeks.command("cancel", "--label", f"t={who.id}", "--for=30m", "--keep-scheduled", "--yes")
    assert weeks.status(who.run)["state"] == "scheduled"
    weeks.wait(minutes=3)
    stored = schedules.get(who.run).schedule
    fired = notification(stored, stored.at, schedules.templates)
    weeks.client.send(fired.evolve(created_at=built.created_at))
    weeks.client.send(built.evolve(id=who.id))
    weeks.work()
    assert (weeks.arrived, weeks.open_letters(who.id)) == ({who.email: 1}, ["cancelled"])

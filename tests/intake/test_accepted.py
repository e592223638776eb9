"""What was accepted is sent once or gets a final state, whatever happens to its template.

A worker takes normal SMS and webhooks. Urgent ones stay in their queue.
"""

import json
import shutil
import signal
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from notify import Client, Schedules
from notify.errors import InvalidInput
from notify.operations.api_keys import create_key
from notify.schedules.schedule import Schedule, read_schedule
from notify.stores import Stores
from tests.intake.templates import write_template
from tests.support.deployment import sms
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, NUMBER, TEXT, Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]

KEYS = {
    "shop": {"callback": "shop"},
    "trial": {"name": "shop", "test": True},
    "slow": {"rate": "6/h"},
    "brisk": {"rate": "6/h"},
}
ADA = {"channel": "sms", "recipient": NUMBER, "variables": {"name": "Ada"}}


@pytest.fixture(scope="module")
def apps(site):
    made, usual = {}, {"scopes": ["send", "read"], "priorities": ["normal", "urgent"]}
    for name, values in KEYS.items():
        _, key = create_key(site.directory / "config", **{"name": name} | usual | values)
        made[name] = Application(site.api_url, key)
    site.api()
    site.worker()
    site.worker("webhook")
    site.archiver()
    site.start("beat")
    return made


@pytest.fixture
def shop(apps):
    return apps["shop"]


@pytest.fixture
def schedules(site, apps):
    with Schedules(site.settings) as opened:
        yield opened


def edit_template(site, folder, text, **variables):
    """Writes or, without a text, removes a template, and has the API read it again."""
    if text:
        write_template(site, folder, text, **variables)
    else:
        shutil.rmtree(site.directory / "config/templates" / folder)
    api = site.processes[0]
    before = api.text().count("read again")
    api.popen.send_signal(signal.SIGHUP)
    eventually(lambda: api.text().count("read again") > before, "the reload")


def bodies(site, id):
    return [each.body for each in site.sandbox.received() if each.id == id]


def until_called_back(site, id):
    def events():
        posted = [json.loads(e.body) for e in site.sandbox.received() if e.id.startswith("status:")]
        return [each["data"] for each in posted if each["data"]["id"] == id]

    (event,) = eventually(events, f"the callback for {id}")
    return event["state"], event["reason"]


def until_skipped(site, id):
    """Waits until a worker has dropped a copy as a duplicate."""

    def skipped():
        lines = [line for process in site.processes for line in process.text().splitlines()]
        return any(f'"id":"{id}"' in line and '"duplicate"' in line for line in lines)

    eventually(skipped, f"the duplicate of {id}")


def ago(**amount):
    return datetime.now(UTC) - timedelta(**amount)


def make_due(schedules, id, at):
    """Moves a stored notification's time into the past, as if that time had come."""

    def change(entry):
        position = replace(entry.position, watermark=at - timedelta(seconds=1))
        return entry.evolve(entry.schedule.evolve(at=at), position)

    schedules.update(id, change)


# Repeats


@pytest.mark.parametrize(
    ("name", "text", "variables"),
    [
        ("typo", "Hello {{ name }}", {"name": "line"}),
        ("required", "Hello {{ name }} {{ more }}", {"name": "line", "more": "line"}),
        ("broken", "Hello {{ name", {"name": "line"}),
        ("removed", None, {}),
    ],
)
def test_a_repeat_is_a_duplicate_after_a_template_edit(site, shop, name, text, variables):
    write_template(site, name, "Helo {{ name }}", name="line")
    request = ADA | {"body": None, "template": name}
    states = {"sent": {}, "queued": {"priority": "urgent"}, "scheduled": {"send_at": LATER}}
    requests = [TEXT | request | more | {"id": f"{name}-{state}"} for state, more in states.items()]
    assert shop.batch(*requests).status_code == 202
    site.until_sent(f"shop:{name}-sent")

    edit_template(site, name, text, **variables)

    for each in requests:
        again = shop.call("POST", "notifications", each)
        assert (again.status_code, again.json()["duplicate"]) == (200, True), again.text
    other = shop.call("POST", "notifications", requests[0] | {"variables": {"name": "Bob"}})
    new = shop.call("POST", "notifications", requests[0] | {"id": f"{name}-new"})
    if name in ("typo", "broken"):  # After a broken edit, the last valid version stays in use.
        assert (problem(other), new.status_code) == ((422, "id-reused"), 202)
    else:
        assert problem(other) == problem(new) == (422, "invalid")
    assert bodies(site, f"shop:{name}-sent") == ["Helo Ada"]
    shutil.rmtree(site.directory / "config/templates" / name, ignore_errors=True)


def test_a_worker_drops_a_repeat_that_was_rendered_after_an_edit(site, apps):
    for text in ("Helo {{ name }}", "Hello {{ name }}"):
        write_template(site, "python", text, name="line")
        with Client(site.settings) as client:
            client.send_template(
                "python", {"name": "Ada"}, id="py", channel="sms", recipient=NUMBER
            )
        site.until_sent("py")
    until_skipped(site, "py")
    assert (bodies(site, "py"), site.store.get("py")) == (["Helo Ada"], [])

    with Client(site.settings) as client:
        client.send_template("python", {"name": "Bob"}, id="py", channel="sms", recipient=NUMBER)
    (row,) = eventually(lambda: site.store.get("py"), "the dead letter of other variables")
    assert row.letter.reason == "conflict"


def test_a_repeat_is_published_if_the_first_was_never_confirmed(site, shop, schedules):
    """An API process that dies while it publishes leaves a pending note."""
    write_template(site, "pending", "Helo {{ name }}", name="line")
    request = ADA | {"body": None, "template": "pending"}
    assert shop.send("pending", **request, priority="urgent").status_code == 202
    key = f"{site.prefix}:note:shop:pending"
    schedules.redis.set(key, schedules.redis.get(key).replace("accepted", "pending", 1))
    edit_template(site, "pending", "Hello {{ name }}", name="line")

    assert shop.send("pending", **request).status_code == 200
    site.until_sent("shop:pending")
    assert bodies(site, "shop:pending") == ["Hello Ada"]


def test_a_test_key_is_told_of_a_reused_id_like_a_live_key(site, apps):
    def responses(application):
        # No worker takes urgent ones here, so the duplicate's state does not move on.
        changes = {}, {}, {"body": "Other"}
        first = [application.send("twice", priority="urgent", **each) for each in changes]
        batch = application.batch(*(TEXT | {"id": "row", "body": body} for body in "AAB"))
        return [(each.status_code, each.json()) for each in (*first, batch)]

    tried = responses(apps["trial"])
    assert [status for status, _ in tried] == [202, 200, 422, 207]
    assert apps["shop"].get("twice").status_code == 404
    assert responses(apps["shop"]) == tried


def test_the_note_has_what_a_lookup_shows_before_any_worker_has_it(site, shop):
    labels = {"order": "7|8"}
    for id, more in {"note-1": {"priority": "urgent"}, "note-2": {"send_at": LATER}}.items():
        shop.send(id, labels=labels, **more)
        found = shop.get(id).json()
        assert (found["channel"], found["labels"]) == ("sms", labels)
        assert found["recipient"] == "+49***21"


# send_at


def test_a_send_at_is_sent_as_it_was_accepted(site, shop, schedules):
    write_template(site, "visit", "See you, {{ name }}", name="line")
    shop.send("visit", **ADA, body=None, template="visit", send_at=LATER)
    schedules.add_once("visit", ADA | {"template": "visit", "at": LATER})
    write_template(site, "visit", "{{ name }} {{ room }}", name="line", room="line")

    for id in ("shop:visit", "visit"):
        make_due(schedules, id, ago(seconds=1))
        site.until_sent(id)
        assert bodies(site, id) == ["See you, Ada"]
    eventually(lambda: shop.get("visit").json()["template"] == "visit", "its template's name")


def test_a_rendered_schedule_is_stored_with_its_content_and_without_its_origin(site, schedules):
    schedules.add_once("rendered", ADA | {"template": "fixed", "variables": {}, "at": LATER})
    stored = json.loads(json.loads(schedules.get("rendered").definition)["kwargs"]["schedule"])
    assert stored.keys() == {"name", "origin", "at", "channel", "recipient", "body"}
    assert stored["body"] == "Wake up"


def test_a_stored_send_at_is_rendered_again_only_on_request(site, schedules):
    def after(**changes):
        _, edited = schedules.edit("edited", changes)
        return edited.body, edited.template

    values = ADA | {"template": "edited", "at": LATER}
    for text in ("Helo {{ name }}", "Hello {{ name }}"):
        write_template(site, "edited", text, name="line")
        with Schedules(site.settings) as fresh:
            fresh.add_once("edited", values)
    with pytest.raises(InvalidInput, match="id: is in use"):
        schedules.add_once("edited", values | {"variables": {"name": "Bob"}})
    assert after(at=LATER.replace("T09", "T10")) == ("Helo Ada", "edited")
    assert after(template="edited") == ("Hello Ada", "edited")
    assert after(variables={"name": "Bob"}) == ("Hello Bob", "edited")
    assert after(body="Mine") == ("Mine", None)


def test_a_send_at_that_has_just_passed_is_sent_now(site, shop, schedules):
    at = ago(seconds=2)
    first, again = (shop.send("now", send_at=at.isoformat()) for _ in range(2))
    assert (first.status_code, first.json()["state"], again.status_code) == (202, "queued", 200)
    for _ in range(2):
        schedules.send_at(sms(id="now-python"), at)
    site.cli("send", "sms", NUMBER, "--body", "Hello", "--id", "now-cli", "--at", at.isoformat())
    for id in ("shop:now", "now-python", "now-cli"):
        site.until_sent(id)
        assert bodies(site, id) == ["Hello"]
    assert problem(shop.send(send_at=ago(minutes=6).isoformat())) == (422, "invalid")


@pytest.mark.parametrize("case", ["missed", "expired", "invalid", "unrendered"])
def test_a_send_at_that_cannot_be_queued_fails_with_a_callback(site, shop, schedules, case):
    id, reason, due = f"shop:{case}", "expired", ago(hours=2)
    if case == "unrendered":
        # As an earlier release stored it. Its template has been removed since.
        values = ADA | {"template": "gone", "callback": "shop", "at": LATER}
        schedules.put([Schedule(name=id, origin="once", **values)])
    elif case == "invalid":
        # No worker could read an SMS with a subject.
        values = TEXT | {"callback": "shop", "at": LATER}
        valid = read_schedule(site.settings, schedules.templates, id, values, origin="once")
        schedules.put([valid.evolve(subject="Hello")])
        reason, due = "invalid", ago(seconds=1)
    else:
        expires_at = LATER.replace("09:00", "09:01") if case == "expired" else None
        assert shop.send(case, send_at=LATER, expires_at=expires_at).status_code == 202
        due = ago(minutes=2) if expires_at else due

    make_due(schedules, id, due)

    assert until_called_back(site, id) == ("failed", reason)
    assert shop.state(case) == "failed"
    eventually(lambda: id not in schedules.names(), "the end of the schedule")
    (row,) = site.store.get(id)
    assert (row.letter.recipient, bodies(site, id)) == (NUMBER, [])
    if case == "missed":
        assert site.cli("dead", "replay", id, "--yes").returncode == 0
        site.until_sent(id)


@pytest.mark.parametrize("way", ["http", "id", "label", "template"])
def test_a_cancelled_send_at_ends_at_once_without_a_dead_letter(site, shop, schedules, way):
    name, id = f"off-{way}", f"shop:off-{way}"
    write_template(site, name, "Secret {{ name }}", name="line")
    request = ADA | {"body": None, "template": name, "labels": {"way": way}, "send_at": LATER}
    assert shop.send(name, **request).status_code == 202

    if way == "http":
        assert shop.cancel(name).status_code == 204
    else:
        selector = {"id": [id], "label": ["--label", "way=label"], "template": ["--template", name]}
        site.cli("cancel", *selector[way])
        assert shop.state(name) == "scheduled", "a dry run changes nothing"
        assert site.cli("cancel", *selector[way], "--yes").returncode == 0

    listed = json.loads(site.cli("schedule", "list", "--prefix", id, "--json").stdout)
    assert [each["state"] for each in listed] == ([] if way in ("http", "id") else ["cancelled"])
    found = shop.get(name).json()
    assert (found["state"], found["channel"]) == ("cancelled", "sms")
    assert (found["recipient"], found["labels"]["way"]) == ("+49***21", way)
    assert json.loads(site.cli("status", id, "--json").stdout)["state"] == "cancelled"
    assert until_called_back(site, id) == ("cancelled", "cancelled")
    assert id in [each["id"] for each in shop.page("state=cancelled")["notifications"]]
    assert site.store.get(id) == []

    assert shop.send(name, **request).json()["state"] == "cancelled"
    assert shop.cancel(name).status_code == 204
    other_time = request | {"send_at": LATER.replace("T09", "T10")}
    assert problem(shop.send(name, **other_time)) == (422, "id-reused")
    with pytest.raises(InvalidInput, match="id: was cancelled"):
        schedules.add_once(id, TEXT | {"at": LATER})
    assert id not in schedules.names()


def test_lifting_a_labels_cancellation_schedules_again_what_nothing_else_covers(
    site, shop, schedules
):
    labels = {"back": {}, "deleted": {}, "both": {"other": "x"}, "over": {}}
    rows = [TEXT | {"id": id, "labels": own | {"oops": "1"}} for id, own in labels.items()]
    assert shop.batch(*(each | {"send_at": LATER} for each in rows)).status_code == 202
    for label in ("oops=1", "other=x"):
        site.cli("cancel", "--label", label, "--yes")
    assert shop.cancel("deleted").status_code == 204
    assert "is cancelled" in site.cli("schedule", "resume", "shop:back").stderr
    schedules.update(
        "shop:over", lambda e: replace(e, schedule=e.schedule.evolve(at=ago(days=1))).as_cancelled()
    )
    schedules.purge_cancelled(datetime.now(UTC))
    assert until_called_back(site, "shop:back") == ("cancelled", "cancelled")

    assert site.cli("cancel", "--label", "oops=1", "--lift", "--yes").returncode == 0

    assert [shop.state(id) for id in labels] == ["scheduled", *["cancelled"] * 3]
    assert {"shop:deleted", "shop:over"}.isdisjoint(schedules.names())
    make_due(schedules, "shop:back", ago(seconds=1))
    site.until_sent("shop:back")
    eventually(lambda: "shop:back" in str(shop.page("state=sent")), "its new record")

    site.cli("cancel", "--label", "other=x", "--keep-scheduled", "--yes")
    assert shop.state("both") == "cancelled"
    site.cli("cancel", "--label", "other=x", "--lift", "--yes")
    assert shop.state("both") == "scheduled"


def test_the_record_of_a_cancelled_send_at_expires_like_others(site, shop):
    shop.send("purged", send_at=LATER)
    shop.cancel("purged")
    until_called_back(site, "shop:purged")
    with Stores(site.settings) as stores:
        assert stores.records.get("shop:purged")
        stores.records.purge(datetime.now(UTC))
        assert stores.records.get("shop:purged") == []


def test_what_a_running_cancellation_covers_ends_without_a_dead_letter(site, shop, schedules):
    site.cli("cancel", "--label", "wave=2", "--for", "1h", "--yes")
    shop.send("wave", labels={"wave": "2"}, send_at=LATER)
    make_due(schedules, "shop:wave", ago(seconds=1))
    assert until_called_back(site, "shop:wave") == ("cancelled", "cancelled")
    assert (site.store.get("shop:wave"), bodies(site, "shop:wave")) == ([], [])


def test_a_copy_that_a_beat_had_published_before_the_cancellation_is_dropped(site, shop):
    shop.send("raced", send_at=LATER)
    assert shop.cancel("raced").status_code == 204
    site.send(sms(id="shop:raced", recipient=NUMBER))
    until_skipped(site, "shop:raced")
    assert (site.store.get("shop:raced"), bodies(site, "shop:raced")) == ([], [])


def test_erasing_a_person_removes_the_note_of_a_cancelled_send_at(site, shop):
    shop.send("erased", recipient="+491701110009", send_at=LATER)
    shop.cancel("erased")
    assert site.ledger.admission("shop:erased").recipient == "+49***09"
    assert site.cli("privacy", "erase", "+491701110009", "--yes").returncode == 0
    assert site.ledger.admission("shop:erased") is None


# Rates


def test_a_batch_cannot_exceed_the_rate_and_can_be_repeated_for_the_rest(site, apps):
    slow, rows = apps["slow"], [TEXT | {"id": f"r{n}"} for n in (0, 0, 1, 2, 3, 4, 5, 6, 6, 7)]
    for repeat in (False, True):
        response = slow.batch({}, *rows)
        invalid, *results = response.json()["results"]
        assert (response.status_code, response.json()["accepted"]) == (207, 7)
        assert [each["duplicate"] for each in results[:7]] == [repeat, True, *[repeat] * 5]
        assert not invalid["problem"]["retryable"]
        for each in results[7:]:
            assert (each["problem"]["status"], each["problem"]["retryable"]) == (429, True)
        assert 0 < int(response.headers["Retry-After"]) <= 600
        assert response.headers["RateLimit-Remaining"] == "0"
    assert problem(slow.get("r6")) == (404, "not-found")
    assert slow.send("r0").status_code == 200
    assert problem(slow.batch(*rows[7:])) == (429, "too-fast")


def test_responses_say_what_is_left_of_the_rate(apps, shop):
    brisk = apps["brisk"]
    first = brisk.send("a")
    assert first.headers["RateLimit-Policy"] == '"key";q=6;w=3600'
    assert first.headers["RateLimit"] == '"key";r=5;t=600'
    assert (first.headers["RateLimit-Limit"], first.headers["RateLimit-Reset"]) == ("6", "600")
    others = brisk.send("a"), brisk.send("a", body="Other"), brisk.batch(*[TEXT] * 5), brisk.send()
    left = [(each.status_code, each.headers["RateLimit-Remaining"]) for each in others]
    assert left == [(200, "5"), (422, "5"), (202, "0"), (429, "0")]
    assert others[-1].headers["RateLimit-Reset"] == others[-1].headers["Retry-After"]
    assert "RateLimit" not in shop.send().headers

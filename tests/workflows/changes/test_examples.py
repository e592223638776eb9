"""Changes that the matrix cannot express: devices, several items, sizes, and running workers."""

import json
import re
import shutil
import time
from datetime import UTC, datetime, timedelta

import pytest
import requests

from notify import Inbox, Notification, run_batch
from notify.core.family import message_ids
from notify.testing.sandbox import Answer
from notify.testing.sandbox.push import example_device
from tests.support.deployment import PROVIDERS, ROOT
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.digests import listed, send_item, until_all_listed, write_digest
from tests.support.workflows.people_site import (
    Someone,
    events,
    people_site,
    sms_then_email,
    write_workflow,
)
from tests.support.workflows.waiting_places import make_due, quiet_now

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

SMS = 'steps = [{ send = ["sms"] }]'
TEXT = 'description = "Test"\nvariables.text = { type = "text", links = true, sample = "a" }'
BUSY = Answer(status=500)
CHAT = """
[[providers]]
name = "{0}-{1}"
type = "profile"
profile = "{1}"
match = [{{ scheme = "http", host = "127.0.0.1", path = "/hook/{0}" }}]
allow = ["127.0.0.0/8"]
text.truncate = {2}
"""
CHATS = [("cut", "discord", "true"), ("two", "discord", "false"), ("two", "teams", "false")]


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    push = (ROOT / "config/channels/optional/push.toml").read_text()
    push = push.replace("[[providers]]\n", "[[providers]]\nbreaker.enabled = false\n")
    push = re.sub("preset = .*", 'first = "1s"\ncap = "2s"', push)
    channels = {
        "push": f"{push}\n[queues.normal]\nnice = 0\n",
        "inbox": "",
        "webhook": PROVIDERS["webhook"] + "".join(CHAT.format(*each) for each in CHATS),
    }
    with people_site(tmp_path_factory.mktemp("changes"), servers, channels) as site:
        site.shop = Application(site.deployment.api_url, site.deployment.api_key("shop"))
        site.worker = site.start_worker()
        site.deployment.archiver()
        site.deployment.api()
        yield site


def cli(site, *arguments):
    ran = site.deployment.cli(*arguments)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def state(site, id):
    return json.loads(site.deployment.cli("status", id, "--json").stdout)["state"]


def only_text(site, channel, text, rule=""):
    """A workflow with the variable ``text``."""
    files = dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt", "push.txt", "inbox.txt"), text)
    steps = f'{rule}\nsteps = [{{ send = ["{channel}"] }}]'
    return site.workflow(steps, files=files | {"template.toml": TEXT})


def collected(site, *items):
    """Waits until the items have joined their digest, and returns its id."""
    for id in items:
        site.until_state(id, "routed")
    return site.stores.digests.membership(items[0]).digest.id


# Addresses and devices


@pytest.mark.promise
@pytest.mark.parametrize("has_another", [False, True])
def test_a_retried_push_does_not_reach_the_next_owner_of_the_device(site, has_another):
    john, mary = site.someone(), site.someone()
    shared, own = example_device("android", john.id), example_device("android", mary.id)
    for device in (shared, own) if has_another else (shared,):
        site.people.add_device(john.id, device)
    site.sandbox.script(shared, then=BUSY)
    site.client.send_to(john.id, only_text(site, "push", "{{ text }}"), {"text": "Hi"}, id=john.run)
    eventually(lambda: site.sandbox.received(shared), "the first attempt", 60)
    site.until_state(john.run, "routed")
    ids = site.ledger.run_messages(john.run)
    eventually(
        lambda: sum(r.state == "sent" for r in site.ledger.records(ids).values()) == has_another,
        "the other push",
    )

    site.people.add_device(mary.id, shared)

    expected = {"sent", "skipped"} if has_another else {"dead"}
    eventually(lambda: {r.state for r in site.ledger.records(ids).values()} == expected, "the end")
    assert site.accepted(shared) == []


def test_the_run_falls_back_when_the_number_is_replaced(site):
    who, new = site.someone(), Someone()
    site.sandbox.script(who.sms, then=BUSY)
    site.send(who, site.workflow(sms_then_email()))
    site.until_state(f"{who.run}:sms", "waiting")
    site.people.update(who.id, sms=new.sms, email=new.email)
    site.sandbox.wait_for(1, 60, new.email)
    assert site.until_archived(f"{who.run}:sms", "skipped").reason == "unreachable"
    assert site.accepted(who.sms) == site.sandbox.received(new.sms) == []


def test_a_message_that_outlives_its_run_is_a_dead_letter_when_the_number_is_replaced(site):
    who = site.someone("sms")
    site.sandbox.script(who.sms, then=BUSY)
    site.send(who, site.workflow(sms_then_email(wait="5s")))
    site.until_state(who.run, "routed")
    site.people.update(who.id, sms=Someone().sms)
    assert site.until_state(f"{who.run}:sms", "dead", "skipped").state == "dead"
    assert site.until_archived(f"{who.run}:sms", "failed").reason == "unreachable"


def test_an_address_in_to_is_not_affected_and_neither_is_another_spelling(site):
    told, respelled, workflow = site.someone(), site.someone(), site.workflow(SMS)
    site.sandbox.script(told.sms, then=BUSY)
    site.sandbox.script(
        respelled.email, then=Answer(smtp_stage="data", smtp_reply="421 4.3.2 Busy")
    )
    labels = {f"l{number}": "a" for number in range(16)}
    site.send(told, workflow, to={"sms": told.sms}, labels=labels)
    site.send(respelled, site.workflow('steps = [{ send = ["email"] }]'))
    for id in (f"{told.run}:sms", f"{respelled.run}:email"):
        site.until_state(id, "waiting")
    site.people.update(told.id, sms=Someone().sms)
    site.people.update(respelled.id, email=respelled.email.upper())
    site.sandbox.script(told.sms)
    site.sandbox.script(respelled.email)
    site.until_state(f"{respelled.run}:email", "sent")
    assert "notify.conditions" not in site.until_archived(f"{told.run}:sms", "sent").labels


def test_an_operator_can_replay_the_letter_to_the_new_number(site):
    who, new = site.someone(), Someone()
    site.sandbox.script(who.sms, then=BUSY)
    site.send(who, site.workflow(SMS))
    site.until_state(f"{who.run}:sms", "waiting")
    site.people.update(who.id, sms=None)
    site.until_archived(f"{who.run}:sms", "failed")
    cli(site, "dead", "replay", f"{who.run}:sms", "--new-recipient", new.sms, "--yes")
    site.sandbox.wait_for(1, 60, new.sms)
    assert site.accepted(who.sms) == []


# Quiet hours


def until_held(site, id):
    def held():
        record = site.ledger.record(id)
        return record and [each for each in events(record) if each[0] == "held"]

    return eventually(held, f"{id} is held", 60)


def test_a_held_message_keeps_its_retries_and_its_time_for_them(tmp_path, servers):
    with people_site(tmp_path, servers, give_up_after="15s") as site:
        who = site.someone()
        site.send(who, site.workflow(SMS))
        site.deployment.worker("person")
        site.until_state(who.run, "routed")
        site.people.update(who.id, quiet=quiet_now())
        site.sandbox.script(who.sms, BUSY)
        site.deployment.worker("sms")
        until_held(site, f"{who.run}:sms")
        # Each hold lasts two seconds.
        eventually(lambda: site.ledger.record(f"{who.run}:sms").attempt > 9, "a long hold", 60)
        assert len(until_held(site, f"{who.run}:sms")) == 1
        assert site.sandbox.received(who.sms) == []
        site.people.update(who.id, quiet=None)
        assert site.until_state(f"{who.run}:sms", "sent", "dead").state == "sent"


def test_a_message_that_expires_in_quiet_hours_says_so(site):
    who = site.someone()
    site.sandbox.script(who.sms, then=BUSY)
    site.send(who, site.workflow(SMS), expires_at=datetime.now(UTC) + timedelta(seconds=20))
    site.until_state(f"{who.run}:sms", "waiting")
    site.people.update(who.id, quiet=quiet_now())
    record = site.until_archived(f"{who.run}:sms", "failed")
    assert record.reason == "expired"
    assert "held for quiet hours" in cli(site, "status", f"{who.run}:sms", "--json")


def test_a_message_of_always_is_not_held(site):
    who = site.someone(quiet=quiet_now())
    site.send(who, site.workflow('always = ["sms"]'))
    site.until_state(f"{who.run}:sms", "sent")


# Templates and categories, with a worker that keeps running


def test_a_waiting_run_follows_an_edit_of_its_steps(site):
    who, workflow = site.someone(), site.workflow(sms_then_email("delivered"))
    site.sandbox.script(who.sms, Answer(receipts="none"))
    site.send(who, workflow)
    site.until_state(f"{who.run}:sms", "sent")
    write_workflow(
        site.config, workflow, 'steps = [{ send = ["email"] }]', files={"subject.txt": "New"}
    )
    time.sleep(1.1)  # a worker reads the files once a second
    site.stores.runs.remember_receipts([(who.run, f"{who.run}:sms", False)])
    assert site.sandbox.wait_for(1, 60, who.email)[0].subject == "New"


def test_the_newest_version_that_fits_renders_a_run(site):
    who, other, workflow = site.someone(quiet=quiet_now()), site.someone(), site.workflow(SMS)
    site.send(who, workflow)
    until_held(site, who.run)
    folder = site.config / "templates" / workflow
    (folder / "sms.txt").write_text("Second {{ code }}")
    site.reload()
    site.send(other, workflow)
    assert site.sandbox.wait_for(1, 60, other.sms)[0].body == "Second 7"
    write_workflow(
        site.config,
        workflow,
        SMS,
        files={"template.toml": TEXT}
        | dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt"), "{{ text }}"),
    )
    site.people.update(who.id, quiet=None)
    assert site.sandbox.wait_for(1, 60, who.sms)[0].body == "Second 7"


def test_a_template_that_cannot_be_read_is_logged_and_the_accepted_text_is_sent(site):
    first, second, workflow = site.someone(), site.someone(), site.workflow(SMS)
    site.send(first, workflow)
    site.until_state(first.run, "routed")
    text = site.config / "templates" / workflow / "sms.txt"
    text.write_text("New {{ code }}")
    site.reload()
    run = site.client.render(workflow, {"code": "7"}, channel="person", recipient=second.id)
    text.write_text("{{ code")
    site.client.send(run)
    assert site.sandbox.wait_for(1, 60, second.sms)[0].body == "New 7"
    (line,) = [
        each
        for each in site.worker.text().splitlines()
        if workflow in each and "cannot be read" in each
    ]
    assert "sms.txt:1" in line


@pytest.mark.parametrize("edit", ["moved", "removed"])
def test_an_earlier_version_does_not_make_a_category_required(site, edit):
    who, workflow = site.someone(), site.workflow(SMS, "account")
    site.stores.people.set_preferences(
        site.stores.people.get(who.id).key,
        {"account": {"*": False}, "news": {"*": False}},
        by="test",
    )
    run = site.client.render(workflow, {"code": "7"}, channel="person", recipient=who.id)
    if edit == "moved":
        files = {"template.toml": TEXT} | dict.fromkeys(
            ("sms.txt", "de/sms.txt", "text.txt"), "{{ text }}"
        )
        write_workflow(site.config, workflow, SMS, "news", files)
    else:
        shutil.rmtree(site.config / "templates" / workflow)
    assert site.until_archived(site.client.send(run), "skipped").reason == "opted_out"


def test_a_new_category_and_its_unsubscribe_link_need_no_restart(site):
    with (site.config / "categories.toml").open("a") as file:
        file.write('[offers]\ntitle = "Offers"\n')
    who = site.someone()
    site.send(who, site.workflow('steps = [{ send = ["email"] }]', "offers"))
    (email,) = site.sandbox.wait_for(1, 60, who.email)
    url = site.deployment.api_url + re.search(r"/p/[^>]+", email.headers["list-unsubscribe"])[0]
    eventually(lambda: "Offers" in requests.get(url, timeout=30).text, "the page offers it")
    assert requests.post(url, data={"List-Unsubscribe": "One-Click"}, timeout=30).ok
    assert not site.people.get(who.id).preference("offers", "email").enabled


@pytest.mark.parametrize("payload", [None, '{"link": {{ preferences_url }}}'])
def test_a_webhook_gets_the_preference_link_only_if_its_payload_names_it(site, payload):
    who = site.someone()
    site.people.update(who.id, webhook=f"{site.sandbox.http_url}/hook/{who.id}")
    files = {"json.json": payload} if payload else {}
    site.send(who, site.workflow('steps = [{ send = ["email", "webhook"] }]', files=files))
    assert "/p/" in site.sandbox.wait_for(1, 60, who.email)[0].body
    assert ("/p/" in site.sandbox.wait_for(1, 60, f"/hook/{who.id}")[0].body) == bool(payload)


# Digests


@pytest.mark.parametrize(
    ("declared", "values", "expected"),
    [
        ('topic = { type = "line", default = "a", sample = "b" }', {}, [[1, 2, 3, 4]]),
        ('who = { type = "line", sample = "b" }', {"who": "Bo"}, [[1, 2, 3], [4]]),
        ('who = { type = "line", default = "a", sample = "b" }', {}, [[1, 2, 3, 4]]),
    ],
    ids=["same variables", "a required one added", "an optional one removed"],
)
def test_editing_the_variables_loses_no_item(site, declared, values, expected):
    who, workflow = site.someone(), write_digest(site, 'wait = "1h"')
    items = [send_item(site, who, workflow, number, "b") for number in (1, 2, 3)]
    digest, folder = collected(site, *items), site.config / "templates" / workflow
    number = 'variables.number = { type = "integer", sample = 1 }'
    (folder / "template.toml").write_text(f'description = "New"\n{number}\nvariables.{declared}')
    (folder / "subject.txt").write_text(f"{{{{ count }}}} {{{{ {declared.split()[0]} }}}}")
    site.reload()
    assert collected(site, site.client.send_to(who.id, workflow, {"number": 4, **values})) == digest
    make_due(site, digest)
    until_all_listed(site, who, [1, 2, 3, 4])
    assert sorted(listed(site, who)) == expected
    counts = sorted(int(each.subject.split()[0]) for each in site.accepted(who.email))
    assert counts == sorted(map(len, expected))


def test_the_rows_of_a_batch_keep_their_order_in_a_digest(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1h"')
    run = {"channel": "person", "recipient": who.id, "template": workflow}
    run_batch(site.settings, who.id, [run | {"variables": {"number": n}} for n in range(1, 13)])
    make_due(site, collected(site, *(f"{who.id}:{n}" for n in range(1, 13))))
    site.sandbox.wait_for(1, 60, who.email)
    assert listed(site, who) == [[*range(1, 13)]]


def test_items_stay_apart_when_the_variable_in_by_is_renamed(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1h", by = "topic"')
    fields = {"channel": "person", "recipient": who.id}
    items = [site.client.render(workflow, {"number": 1, "topic": t}, **fields) for t in "bcb"]
    for name in ("template.toml", "workflow.toml", "subject.txt"):
        path = site.config / "templates" / workflow / name
        path.write_text(path.read_text().replace("topic", "thread"))
    ids = [site.client.send(each) for each in items]
    first, other, same = (collected(site, id) for id in ids)
    assert first == same != other


def test_a_digest_keeps_its_items_when_the_workflow_no_longer_has_one(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1h"')
    digest = collected(site, *(send_item(site, who, workflow, number) for number in (1, 2)))
    folder = site.config / "templates" / workflow
    (folder / "workflow.toml").write_text('category = "news"\nsteps = [{ send = ["email"] }]')
    for name in ("sms.txt", "de/sms.txt", "subject.txt", "text.txt"):
        (folder / name).write_text("#{{ number }} {{ topic }}")
    make_due(site, digest)
    until_all_listed(site, who, [1, 2])


@pytest.mark.promise
def test_a_cancelled_item_leaves_its_digest(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1h", max_items = 2')
    ids = [f"shop:{who.id}-{number}" for number in range(6)]
    for number, id in enumerate(ids):
        send_item(site, who, workflow, number, id=id, labels={"doc": f"{who.id}-{number}"})
    eventually(lambda: site.stores.digests.membership(ids[5]), "the last item joins", 60)
    assert site.shop.cancel(ids[5]).status_code == 204  # perhaps unsettled
    digest = collected(site, *ids[:5])
    for _ in range(2):
        assert site.shop.cancel(ids[4]).status_code == 204
    assert state(site, ids[4]) == "cancelled"
    cli(site, "cancel", "--label", f"doc={who.id}-0", "--yes")
    make_due(site, digest)

    (email,) = site.sandbox.wait_for(1, 60, who.email)
    assert (listed(site, who), email.subject) == ([[2, 3]], "3 up to 3 in a")
    for id in (ids[0], ids[4], ids[5]):
        site.until_archived(id, "cancelled")
    late = site.shop.cancel(ids[3])
    assert late.status_code == 409
    assert "It is in a digest that has closed" in late.json()["detail"]
    assert state(site, ids[3]) == "routed"


def test_a_digest_whose_items_are_all_cancelled_is_skipped(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1h"')
    digest = collected(site, item := send_item(site, who, workflow, 1))
    assert "taken out of its digest" in cli(site, "cancel", item, "--yes")
    assert collected(site, send_item(site, who, workflow, 2)) != digest
    make_due(site, digest)
    assert site.until_archived(digest, "skipped").reason == "cancelled"
    assert site.sandbox.received(who.email) == []


# Sizes


@pytest.mark.parametrize("room", ["cut", "two"])
def test_a_digest_fits_every_provider_of_its_chat(site, room):
    text = "{{ count }} new:{% for item in items %} {{ item.text }}{% endfor %}"
    workflow = only_text(site, "webhook", text, 'digest = { wait = "1h" }')
    who = site.someone(webhook=f"{site.sandbox.http_url}/hook/{room}/digest")
    texts = [f"#{number}-".ljust(400, "a") for number in range(8)]
    digest = collected(site, *(site.client.send_to(who.id, workflow, {"text": e}) for e in texts))
    make_due(site, digest)
    site.until_state(f"{digest}:webhook", "sent")
    (posted,) = (e for e in site.sandbox.received() if e.recipient.endswith(f"{room}/digest"))
    assert " ".join(["8 new:", *texts[4:]]) in posted.body


def test_a_long_text_passes_over_the_provider_that_it_does_not_fit(site):
    url = f"{site.sandbox.http_url}/hook/two/long"
    id = site.client.send(Notification(channel="webhook", recipient=url, body="a" * 2001))
    assert site.until_state(id, "sent", "dead").provider == "two-teams"


SIZES = {"sms": (10, 100), "push": (20, 200), "inbox": (50, 400), "email": (100, 10_000)}


def test_a_digest_that_is_too_large_shows_its_newest_items_and_the_true_count(site):
    text = "{{ count }} new:{% for item in items %} {{ item.text }}{% endfor %}"
    who, device, items = site.someone(), example_device("android", Someone().id), {}
    site.people.add_device(who.id, device)
    for channel, (count, length) in SIZES.items():
        workflow = only_text(site, channel, text, 'digest = { wait = "1h", max_items = 100 }')
        texts = [f"#{number}-".ljust(length, "a") for number in range(count)]
        items[channel] = [site.client.send_to(who.id, workflow, {"text": each}) for each in texts]
    for ids in items.values():
        make_due(site, collected(site, *ids))

    recipients = {"sms": who.sms, "push": device, "email": who.email}
    bodies = {name: site.sandbox.wait_for(1, 120, to)[0].body for name, to in recipients.items()}
    with Inbox(site.settings) as inbox:
        bodies["inbox"] = eventually(lambda: inbox.list(who.id).items, "the item", 60)[0].body
    for channel, (count, length) in SIZES.items():
        shown = re.findall(r"#(\d+)-a*", bodies[channel])
        assert f"{count} new:" in bodies[channel]
        assert 1 < len(shown) < count
        assert [int(each) for each in shown] == list(range(count - len(shown), count))
        assert f"#{count - 1}-".ljust(length, "a") in bodies[channel]


def test_a_long_push_is_shortened_and_a_long_sms_is_not(site):
    who, device, text = site.someone(), example_device("android", Someone().id), "слово " * 400
    site.people.add_device(who.id, device)
    site.client.send_to(who.id, only_text(site, "push", "{{ text }}"), {"text": text})
    body = site.sandbox.wait_for(1, 60, device)[0].body
    assert re.search(r"(слово ){300,}слово…", body)
    site.client.send_to(who.id, only_text(site, "sms", "{{ text }}"), {"text": text}, id=who.run)
    record = site.until_state(who.run, "dead")
    assert "segments" in record.step.detail
    assert message_ids(record.attempts) == []

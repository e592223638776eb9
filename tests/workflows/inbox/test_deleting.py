"""The sender takes an item back: by deleting it, or by cancelling with ``withdraw``."""

import json
from datetime import UTC, datetime
from uuid import uuid4

import notify_client
import pytest
import requests
from notify_client.testing import FakeClient

from notify.core.workflows.inbox import encode_item
from notify.stores.broker import Publisher
from notify.stores.broker.topology import INBOX
from tests.support.archive.inbox_items import fill, ids, new_item
from tests.support.waiting import eventually
from tests.support.web.api_client import Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]

LIKED = {
    "template.toml": 'description = "Liked"',
    "workflow.toml": 'category = "social"\nalways = ["inbox"]\n'
    'steps = [{ send = ["sms"], until = "read", wait = "10m" }, { send = ["email"] }]',
    **dict.fromkeys(("inbox.txt", "sms.txt", "subject.txt", "text.txt"), "Bo likes your post"),
}


@pytest.fixture(scope="module", autouse=True)
def workflow(site):
    config = site.settings.directory
    (config / "categories.toml").write_text('[social]\ntitle = "Social"\n')
    (config / "templates" / "liked").mkdir(parents=True)
    for name, text in LIKED.items():
        (config / "templates" / "liked" / name).write_text(text)
    site.worker("person")
    site.processes[0].stop()
    site.api()


@pytest.fixture
def client(site):
    with notify_client.Client(site.api_url, site.keys["shop"]) as opened:
        yield opened


def listed(inbox, person, id):
    eventually(lambda: id in ids(inbox.list(person)), "the item", 60)
    return id


def like(client, inbox, person):
    to = {"sms": "+491701234567", "email": person}
    run = client.send_to(person, "liked", to=to).id
    listed(inbox, person, f"{run}:inbox")
    return run


def arrive(site, inbox, person, *names):
    """Lets copies of these items reach the archiver, and waits until it is past them."""
    last = f"last-{uuid4().hex}"
    publisher = Publisher(site.settings.broker)
    for id in (*names, last):
        item = new_item(id, person)._replace(created_at=datetime.now(UTC))
        publisher.publish(INBOX, encode_item(item), timeout=60)
    publisher.close()
    inbox.delete(person, listed(inbox, person, last))


def everything(inbox, person):
    current, archived = inbox.list(person), inbox.list(person, archived=True)
    return ids(current), ids(archived), current.unread


@pytest.mark.parametrize("way", ["notify", "notify-client", "fake"])
def test_a_deleted_item_leaves_both_lists_and_the_count(site, client, inbox, person, way):
    sender = FakeClient("shop") if way == "fake" else client
    box = inbox if way == "notify" else sender.inbox
    a, b, c, d = (listed(box, person, sender.send("inbox", person, body="Hi").id) for _ in range(4))
    box.archive(person, a)
    cursor = box.list(person, limit=1).next
    assert box.delete("somebody-else", [b]) == 0
    assert [box.delete(person, [a, d, "no such id"]) for _ in range(2)] == [2, 0]
    assert everything(box, person) == ([c, b], [], 2)
    assert ids(box.list(person, cursor=cursor)) == [c, b]
    for _ in range(2):
        sender.cancel(b, withdraw=True)
    assert everything(box, person) == ([c], [], 1)


@pytest.mark.promise
def test_a_deleted_item_never_arrives_and_never_comes_back(site, client, inbox, person):
    fill(site, person, "shop:stored")
    withdrawn = client.send("inbox", person, body="Hi").id
    site.until_sent(withdrawn)
    client.cancel(withdrawn, withdraw=True)
    assert client.inbox.delete(person, ["stored", "on-its-way"]) == 1
    inbox.delete("somebody-else", ["kept"])
    arrive(site, inbox, person, "shop:stored", "shop:on-its-way", withdrawn, "kept")
    assert everything(inbox, person) == (["kept"], [], 1)


def test_only_the_sender_deletes_over_http(site, inbox, person):
    fill(site, person, "blog:1", "shop:1")
    path, both = f"people/{person}/inbox/delete", {"ids": ["blog:1", "shop:1"]}

    def delete(key):
        return Application(site.api_url, site.keys[key]).call("POST", path, both)

    assert problem(delete("sender"))[0] == 403
    assert requests.post(f"{inbox.url(person)}/delete", json=both, timeout=60).status_code == 404
    assert delete("trial").json() == {"changed": 0, "unread": 2}
    assert delete("shop").json() == {"changed": 1, "unread": 1}
    assert ids(inbox.list(person)) == ["blog:1"]


def test_cancelling_a_run_withdraws_its_item_only_on_request(site, client, inbox, person):
    run = like(client, inbox, person)
    client.cancel(run)
    assert everything(inbox, person) == ([f"{run}:inbox"], [], 1)
    other = Application(site.api_url, site.keys["sender"])
    assert problem(other.cancel(f"{run}?withdraw=true")) == (404, "not-found")
    inbox.archive(person, f"{run}:inbox")
    for _ in range(2):
        client.cancel(run, withdraw=True)
    arrive(site, inbox, person, f"{run}:inbox")
    assert everything(inbox, person) == ([], [], 0)


def test_an_item_is_withdrawn_after_its_record_is_gone(site, client, inbox, person):
    run = f"shop:{uuid4().hex}"
    fill(site, person, f"{run}:inbox", run=run)
    fill(site, person, f"{run}-direct:inbox")
    client.cancel(run, withdraw=True)
    with pytest.raises(notify_client.NotFound):
        client.cancel(f"{run}-direct", withdraw=True)
    assert ids(inbox.list(person)) == [f"{run}-direct:inbox"]


def test_the_command_withdraws_after_a_dry_run(site, client, inbox, person):
    run = like(client, inbox, person)
    assert "inbox item would be deleted" in site.cli("cancel", run, "--withdraw").stdout
    assert inbox.unread_count(person) == 1
    assert json.loads(site.cli("cancel", run, "--withdraw", "--yes", "--json").stdout)["withdrawn"]
    assert everything(inbox, person) == ([], [], 0)
    for other in (("--template", "liked"), (run, "--lift"), ("--list",)):
        refused = site.cli("cancel", *other, "--withdraw")
        assert (refused.returncode, "--withdraw: needs" in refused.stderr) == (2, True)

"""Reading an inbox item ends a workflow that waits for that."""

import pytest
import requests

from notify import Client
from notify.stores import Stores
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

INBOX_STEP = 'steps = [{{ send = ["inbox"], until = "read", wait = "{}" }}, {{ send = ["email"] }}]'
UNUSABLE_STEP = f'always = ["inbox"]\n{INBOX_STEP.replace("inbox", "webhook")}'
WORKFLOWS = {
    "unusable": UNUSABLE_STEP.format("10m"),
    "unusable-hurried": UNUSABLE_STEP.format("2s"),
    "patient": INBOX_STEP.format("10m"),
    "hurried": INBOX_STEP.format("2s"),
    "always": 'always = ["inbox"]\n'
    'steps = [{ send = ["email"], until = "read", wait = "10m" }, { send = ["sms"] }]',
}


@pytest.fixture(scope="module", autouse=True)
def workflows(site):
    config = site.settings.directory
    (config / "categories.toml").write_text('[orders]\ntitle = "Orders"\n')
    for name, steps in WORKFLOWS.items():
        folder = config / "templates" / name
        folder.mkdir(parents=True)
        (folder / "workflow.toml").write_text(f'category = "orders"\n{steps}\n')
        for file in ("inbox.txt", "subject.txt", "text.txt", "sms.txt"):
            (folder / file).write_text("Your order has shipped")
        (folder / "template.toml").write_text('description = "Shipped"')
    site.worker("person")
    site.worker("email")


def start(site, person, workflow):
    with Client(site.settings) as client:
        to = {"email": person, "sms": "+491701234567"}
        return client.send_to(person, workflow, {}, to=to)


def history_of(site, run):
    """Waits until the run has ended, and returns its events."""
    with Stores(site.settings) as stores:
        (record,) = eventually(
            lambda: [each for each in stores.records.get(run) if each.state == "routed"],
            "the end of the run",
            60,
        )
    return [(each["reason"], each.get("detail")) for each in record.attempts]


@pytest.mark.essential
@pytest.mark.parametrize(
    ("workflow", "path", "next_channel"),
    [
        ("patient", "read", "email"),
        ("patient", "archive", "email"),
        ("always", "read", "sms"),
        ("unusable", "read", "email"),
    ],
)
def test_a_read_item_ends_the_run(site, inbox, person, workflow, path, next_channel):
    run = start(site, person, workflow)
    (item,) = eventually(lambda: inbox.list(person).items, "the item", 60)
    assert (item.id, item.category, item.run) == (f"{run}:inbox", "orders", run)
    url = f"{inbox.url(person)}/{path}"
    assert requests.post(url, json={"ids": [item.id]}, timeout=60).json()["changed"] == 1
    history = history_of(site, run)
    assert ("reached", "read") in history
    assert ("message", next_channel) not in history


def test_without_a_read_the_next_step_follows(site, person):
    run = start(site, person, "hurried")
    site.until_sent(f"{run}:email")
    assert ("reached", "read") not in history_of(site, run)


def test_a_step_without_a_usable_channel_waits_in_full_for_the_read(site, person):
    run = start(site, person, "unusable-hurried")
    site.until_sent(f"{run}:email")
    assert history_of(site, run)[-3:] == [
        ("passed", "webhook skipped: no address"),
        ("fallback", "not read within 2s"),
        ("message", "email"),
    ]

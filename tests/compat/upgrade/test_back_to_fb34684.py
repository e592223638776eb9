"""A site with people, push and an inbox is rolled back to fb34684, as the runbook says."""

import json
import re
import shutil
import tomllib
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path

import pytest
import requests

from notify.archive import DeadLetterStore
from notify.broker import Publisher
from notify.broker.topology import RECEIPTS
from notify.core.receipts import DeliveryReceipt, ReceiptState, encode_receipt
from notify.core.replies import Reply, encode_reply
from notify.drills.site import to_toml
from notify.local.servers.ports import choose
from tests.compat.upgrade.releases import TODAY, feed, logged_errors, release
from tests.support.release_data import RELEASES, load_into
from tests.support.waiting import eventually

pytestmark = [
    pytest.mark.drill,
    pytest.mark.upgrade,
    pytest.mark.promise,
    pytest.mark.broker,
    pytest.mark.redis,
]

GIVEN = json.loads((RELEASES / "f1eb9325" / "given.json").read_text())
KEY = GIVEN["api_keys"]["shop"]
STOPPED = "+491709990001"


@pytest.fixture
def old():
    return release("fb34684")


@pytest.fixture
def site(request, deployment):
    with load_into(deployment, request, "f1eb9325", "sqlite", now=GIVEN["made"]) as loaded:
        yield loaded


def edit(path: Path, change) -> None:
    values = tomllib.loads(path.read_text())
    change(values)
    path.write_text(to_toml(values))


def follow_the_checklist(site) -> None:
    """Makes a copy of the configuration without what fb34684 does not know."""
    environ = site.deployment.environ
    config = Path(shutil.copytree(environ["NOTIFY_CONFIG"], site.deployment.directory / "older"))
    environ["NOTIFY_CONFIG"] = str(config)
    for name in ("person", "push", "inbox"):
        (config / "channels" / f"{name}.toml").unlink()
    for workflow in config.glob("templates/*/workflow.toml"):
        shutil.rmtree(workflow.parent)

    def main(values):
        del values["links"], values["suppressions"], values["console"]["zone"]

    def keys(values):
        for id, key in [*values.items()]:
            key["scopes"] = [x for x in key["scopes"] if x not in ("people", "suppressions")]
            key.pop("senders", None)
            if key.get("isolated") or "person" in key.get("channels", ()):
                del values[id]

    def callbacks(values):
        for each in values.values():
            each["events"] = [*{*each["events"]} - {"routed", "skipped", "opted_out"}]

    edit(config / "notify.toml", main)
    edit(config / "api-keys.toml", keys)
    edit(config / "callbacks.toml", callbacks)
    edit(config / "channels/email.toml", lambda values: values.pop("senders"))


def suppressed(site) -> set[str]:
    listed = site.json("suppression list --reveal")
    return {each["recipient"] for each in listed}


@pytest.mark.parametrize("database", ["sqlite", "postgresql"])
def test_it_reads_all_that_is_left_and_the_losses_were_announced(site, old, database, request):
    deployment = site.deployment
    if database == "postgresql":
        opening = request.getfixturevalue("postgres").database(empty=True)
        url = opening.__enter__()
        request.addfinalizer(lambda: opening.__exit__(None, None, None))
        site.run(f"dead copy --to {url} --yes")
        deployment.environ["NOTIFY_ARCHIVE_URL"] = url
        archive = deployment.settings.archive.model_copy(update={"url": url})
        deployment.settings = deployment.settings.model_copy(update={"archive": archive})
    before = site.execute("SELECT id, channel, state FROM notifications")
    assert {"routed", "skipped"} <= {state for *_, state in before}
    letters = site.execute("SELECT id FROM dead_letters")
    ((items,),) = site.execute("SELECT count(*) FROM inbox_items")
    follow_the_checklist(site)

    announced = TODAY.step(deployment, "downgrade-losses", str(old.schema)).stdout
    assert re.search(rf"^ +{items}  inbox items$", announced, re.M)
    assert site.execute("SELECT version_num FROM alembic_version") == [(str(TODAY.schema),)]
    step = TODAY.step(deployment, "downgrade-archive", str(old.schema))
    assert step.returncode == 0, step.stderr
    assert step.stdout.startswith(announced)

    kept = site.execute("SELECT id, channel, state FROM notifications")
    assert re.search(rf"^ +{len(before) - len(kept)}  records of runs", announced, re.M)
    plain = ("sms", "email", "webhook")
    assert {*kept} == {each for each in before if each[1] in plain and each[2] != "skipped"}
    assert site.execute("SELECT id FROM dead_letters") == letters
    ids = sorted({each[0] for each in before})
    old.outputs(
        deployment,
        *(f"status {id}" for id in ids),
        *(f"find {id}" for id, *_ in {*before} - {*kept}),
        *(f"dead show {id} --reveal" for (id,) in letters),
        *("config check", "dead list", "dead count", "dead replays", "dead replay --all", "doctor"),
        *("batch list", "batch show winter", "schedule list", "suppression list", "privacy log"),
        *("find order=7", "find ada@example.com", "privacy show ada@example.com"),
    )
    old.start(deployment, "archiver")
    old.api(deployment, deployment.api_url)
    own = {id for id, *_ in kept if id.startswith("shop:")}
    assert own
    assert own <= feed(deployment.api_url, KEY).keys()
    for path in ("", *(f"/{id[5:]}" for id in ids if id.startswith("shop:"))):
        url = f"{deployment.api_url}/v1/notifications{path}"
        answer = requests.get(url, headers={"Authorization": f"Bearer {KEY}"}, timeout=60)
        assert answer.status_code in (200, 404), f"{path}: {answer.text}"
    assert logged_errors(deployment) == []


def test_no_opt_out_is_lost_wherever_it_was(site, old):
    """They are in the archive alone, because Redis has lost everything, or still in RabbitMQ."""
    deployment, now = site.deployment, datetime.now(UTC)
    archiver = deployment.archiver()
    site.run("send email late@example.com --subject Hi --body Hello --id shop:late --callback shop")
    worker = site.start_worker()
    eventually(lambda: site.execute("SELECT 1 FROM notifications WHERE id = 'shop:late'"), "moved")
    assert (worker.stop(), archiver.stop()) == (0, 0)
    wanted = suppressed(site) | {STOPPED, "l***@example.com"}
    preferences = site.json("person show u-cy")["preferences"]
    assert len(wanted) > 4
    assert preferences
    site.redis.delete(*site.redis.scan_iter(site.key("*")))
    stop = {"sender": STOPPED, "keyword": "STOP", "stop": True, "identity": "1"}
    unsubscribe = DeliveryReceipt(
        channel="email",
        provider="sandbox-mail",
        id="shop:late",
        state=ReceiptState.OPTED_OUT,
        suppress=True,
        unsubscribe=True,
        at=now,
        received_at=now,
    )
    with closing(Publisher(deployment.settings.broker)) as publisher:
        reply = Reply(channel="sms", provider="sandbox-sms", at=now, **stop)
        for message in (encode_reply(reply), encode_receipt(unsubscribe)):
            publisher.publish(RECEIPTS, message)
    newer = deployment.environ["NOTIFY_CONFIG"]
    follow_the_checklist(site)
    step = TODAY.step(deployment, "downgrade-archive", str(old.schema))
    assert step.returncode == 0, step.stderr

    (listed,) = old.outputs(deployment, "suppression list --reveal --json").values()
    # It has no push, and lists no devices.
    devices = {each for each in wanted if each.startswith("android:")}
    assert {each["recipient"] for each in json.loads(listed)} == wanted - devices
    processes = [old.start(deployment, *each) for each in (["archiver"], ["worker", "normal"])]
    old.outputs(deployment, f"send sms {STOPPED} --body Hello --id stopped")
    query = "SELECT reason FROM dead_letters WHERE id = 'stopped'"
    assert eventually(lambda: site.execute(query), "it is archived") == [("suppressed",)]
    eventually(
        lambda: any("opted_out" in each.body for each in deployment.sandbox.received()),
        "the application is told of the unsubscribe",
    )
    assert [process.stop() for process in processes] == [0, 0]

    deployment.environ["NOTIFY_CONFIG"] = newer
    deployment.archiver()
    query = "SELECT 1 FROM consent_changes WHERE subject LIKE 'person:%'"
    eventually(lambda: site.execute(query), "the next upgrade copies people again")
    assert site.json("person show u-cy")["preferences"] == preferences
    assert suppressed(site) == wanted


def test_without_redis_the_archive_keeps_its_schema(site, old):
    site.deployment.environ["NOTIFY_REDIS_URL"] = f"redis://127.0.0.1:{choose(['port'])['port']}/0"
    step = TODAY.step(site.deployment, "downgrade-archive", str(old.schema))
    assert step.returncode == 1
    assert "opt-outs could be lost" in step.stderr
    with closing(DeadLetterStore(site.deployment.settings.archive.url)) as store:
        assert store.version() == TODAY.schema


def test_a_newer_api_with_an_archive_of_its_own_keeps_taking_unsubscribes(site, old, tmp_path):
    deployment, newer = site.deployment, site.deployment.environ["NOTIFY_CONFIG"]
    assert site.json("person show u-bo")["preferences"] == []
    follow_the_checklist(site)
    assert TODAY.step(deployment, "downgrade-archive", str(old.schema)).returncode == 0
    own = {"NOTIFY_CONFIG": newer, "NOTIFY_ARCHIVE_URL": f"sqlite:///{tmp_path}/links.sqlite3"}
    api = TODAY.api(deployment, deployment.api_url, **own)
    link = deployment.api_url + GIVEN["links"]["unsubscribe"]
    assert requests.post(link, data={"List-Unsubscribe": "One-Click"}, timeout=60).ok
    assert api.stop() == 0
    assert site.execute("SELECT version_num FROM alembic_version") == [(str(old.schema),)]

    deployment.environ["NOTIFY_CONFIG"] = newer
    deployment.archiver()
    query = "SELECT 1 FROM consent_changes WHERE actor LIKE 'recipient%' AND fields LIKE '%p:news%'"
    eventually(lambda: site.execute(query), "the next upgrade archives it")
    stored = site.json("person show u-bo")["preferences"]
    assert [each["enabled"] for each in stored if each["category"] == "news"] == [False]

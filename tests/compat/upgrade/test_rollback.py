"""The previous release meets what only today's code, or a later one, stores or configures."""

import json
import re
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import quote

import pytest
from redis import Redis

from notify.core import deadletter
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.stores.broker import Publisher
from notify.stores.broker.topology import DEAD
from notify.stores.ledger.scripts import RecordField
from notify.testing.sandbox import Answer
from tests.compat.upgrade.releases import TODAY, feed, logged_errors, release
from tests.support.deployment import sms
from tests.support.rabbitmq.amqp_client import connect
from tests.support.release_data import PREVIOUS
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import KEY, verifies
from tests.support.workflows.shop import SCOPES

pytestmark = [pytest.mark.drill, pytest.mark.upgrade, pytest.mark.broker, pytest.mark.redis]
# What the archive's values mean does not depend on the database.
on_sqlite = pytest.mark.parametrize("empty_url", ["sqlite"], indirect=True)

ODD_ID = "_zoë/o'hara"
LATER = "of_a_later_release"


def start(version, shop):
    started = [
        version.start(shop.deployment, *each) for each in (["archiver"], ["worker", "normal"])
    ]
    shop.urls = shop.urls[:1]
    return [*started, version.api(shop.deployment, shop.urls[0])]


def until_state(shop, id, *states):
    def reached():
        return feed(shop.urls[0], shop.key).get(f"shop:{id}") in states

    eventually(reached, f"{id} is {states}", 40)


@on_sqlite
def test_what_today_has_cancelled_erased_or_deleted_stays_so(shop, previous):
    deployment, sandbox = shop.deployment, shop.deployment.sandbox
    shop.key = deployment.api_key("shop", *SCOPES.split())
    processes = start(TODAY, shop)
    for person in ("ada", "bo", "cy", "di"):
        shop.store(person)
    for id, person, number in (("kept", "ada", 1), ("left", "ada", 2), ("only", "bo", 3)):
        shop.run(id, "summary", person, number)
    shop.call("PUT", f"/v1/people/{quote(ODD_ID, safe='')}", {"email": "odd@example.com"})
    shop.run("odd", "letter", ODD_ID)
    shop.run("erased", "summary", "cy")
    shop.run("withdrawn", "parcel", "di")
    until_state(shop, "odd:email", "sent")
    for id in ("left", "only"):
        until_state(shop, id, "routed")
        shop.call("DELETE", f"/v1/notifications/{id}")
    eventually(lambda: shop.call("GET", "/v1/people/di/inbox").json()["items"], "it is stored")
    shop.call("POST", "/v1/people/di/inbox/delete", {"ids": ["shop:withdrawn:inbox"]})
    shop.call("DELETE", "/v1/people/cy")
    for process in processes:
        assert process.stop() == 0

    start(previous, shop)
    (mail,) = eventually(lambda: sandbox.received("ada@example.com"), "the digest is sent", 40)
    assert re.findall(r"item (\d+);", mail.body) == ["1"]
    delays = deployment.settings.broker.retry_delays
    eventually(
        lambda: not any(deployment.depth(f"notify.delay.normal.{each}s") for each in delays),
        "the other digests are due",
    )
    ids = ("kept", "left", "only", "withdrawn", "withdrawn:inbox", "odd", "odd:email")
    shown = previous.outputs(
        deployment,
        *(f"status shop:{id}{form}" for id in ids for form in ("", " --json")),
        *(f"{command} person:{id}" for id in ("ada", "cy") for command in ("find", "privacy show")),
        *("privacy log", "privacy erased person:cy", "person show ada", "dead list --json"),
        f"person export {deployment.directory}/people.csv",
    )
    assert f"\n{ODD_ID}," in (deployment.directory / "people.csv").read_text()
    assert json.loads(shown["status shop:left --json"])["state"] == "cancelled"
    assert json.loads(shown["dead list --json"])["dead_letters"] == []
    assert shop.call("GET", "/v1/notifications/left").json()["state"] == "cancelled"
    assert shop.call("GET", "/v1/people/di/inbox").json()["items"] == []
    assert sandbox.received("bo@example.com") == sandbox.received("cy@example.com") == []
    assert logged_errors(deployment) == []


@on_sqlite
def test_dead_letters_of_every_reason_are_archived_shown_and_replayed(shop, previous):
    deployment, now = shop.deployment, datetime.now(UTC)
    shop.key = deployment.api_key("shop", *SCOPES.split())
    # The archiver does not store that one, but has it tried once more.
    reasons = [*(str(each) for each in Reason if each is not Reason.DELIVERY_LIMIT), LATER]
    with closing(Publisher(deployment.settings.broker)) as publisher:
        for reason in reasons:
            envelope = Envelope(notification=sms(id=f"shop:{reason}"), first_queued=now)
            attempt = {"generation": 1, "attempt": 1, "at": now.isoformat(), "provider": "texts"}
            attempt |= {"outcome": "permanent", "reason": reason}
            letter = deadletter.from_envelope(envelope, reason, "Why", [attempt], now)
            publisher.publish(DEAD, deadletter.encode(letter, now=now))
    start(previous, shop)
    until_state(shop, LATER, "failed")
    assert shop.call("GET", f"/v1/notifications/{LATER}").json()["reason"] == LATER
    shown = previous.outputs(
        deployment,
        *(f"{command} shop:{each}" for each in reasons for command in ("status", "dead show")),
        *("dead list --json", "dead list", "dead count", "find +491701234567", "doctor"),
        f"dead replay --id shop:{LATER} --yes",
    )
    assert {each["reason"] for each in json.loads(shown["dead list --json"])["dead_letters"]} == {
        *reasons
    }
    until_state(shop, LATER, "sent", "delivered")
    assert logged_errors(deployment) == []


@on_sqlite
@pytest.mark.parametrize("whose", [PREVIOUS, "today's"])
def test_an_end_that_a_killed_later_worker_had_only_recorded_becomes_a_dead_letter(shop, whose):
    deployment, text = shop.deployment, sms(id="shop:refused")
    shop.key = deployment.api_key("shop", *SCOPES.split())
    deployment.sandbox.script(text.recipient, Answer(status=400))
    worker = deployment.worker()
    deployment.send(text)
    deployment.until_settled(text.id)
    assert worker.stop() == 0
    with closing(connect(deployment.vhost_url, connect_timeout=30, read_timeout=30)) as connection:
        connection.channel().queue_purge(DEAD)
    with closing(Redis.from_url(deployment.environ["NOTIFY_REDIS_URL"])) as redis:
        key = f"{deployment.prefix}:n:{text.id}"
        step = json.loads(redis.hget(key, RecordField.NEXT_STEP)) | {"reason": LATER}
        redis.hset(
            key, mapping={RecordField.NEXT_STEP: json.dumps(step), RecordField.UNPUBLISHED: 1}
        )
    deployment.send(text)

    processes = start(TODAY if whose == "today's" else release(whose), shop)
    until_state(shop, "refused", "failed")
    assert shop.call("GET", "/v1/notifications/refused").json()["reason"] == LATER
    assert [process.stop() for process in processes] == [0, 0, 0]
    assert len(deployment.sandbox.received()) == 1


@on_sqlite
@pytest.mark.parametrize(
    ("file", "added"),
    [
        ("notify.toml", "[api]\nlater_key = 1"),
        ("channels/sms.toml", "later_key = 1"),
        ("api-keys.toml", "later_key = 1"),
        ("categories.toml", "later_key = 1"),
        ("templates/letter/workflow.toml", "later_key = 1"),
        ("templates/letter/template.toml", '[variables.a]\ntype = "text"\nlinks = "later_key"'),
    ],
)
def test_its_check_names_the_file_with_a_setting_that_it_does_not_know(shop, previous, file, added):
    """ops/rollback runs this check, and switches nothing if it fails."""
    shop.deployment.api_key("shop")
    with Path(shop.deployment.environ["NOTIFY_CONFIG"], file).open("a") as opened:
        opened.write(f"\n{added}\n")
    (checked,) = previous.commands(shop.deployment, "config check")
    assert checked.returncode == 3
    assert Path(file).name in checked.stderr


def leave_events(deployment):
    """Today's code queues an event and a delivery's retry. Returns their endpoint's secret."""
    sandbox = deployment.sandbox
    deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
    worker = TODAY.start(deployment, "worker", "normal")
    sandbox.script("/hook/acme", then=Answer(status=500))
    _, added, _ = TODAY.outputs(
        deployment,
        "tenant set acme",
        f"endpoints add acme {sandbox.http_url}/hook/acme --id main --json",
        "endpoints send acme invoice.paid --id retried",
    ).values()
    eventually(lambda: sandbox.received("/hook/acme"), "the first attempt")
    assert worker.stop() == 0
    TODAY.outputs(deployment, "endpoints send acme invoice.paid --id queued")
    sandbox.script("/hook/acme")
    return json.loads(added)["secret"]


def both_arrived(sandbox, secret):
    accepted = (each for each in sandbox.received("/hook/acme") if each.accepted)
    verified = sorted(each.id for each in accepted if verifies(each, secret))
    return verified == ["queued:main", "retried:main"]


@on_sqlite
def test_it_signs_and_sends_the_events_and_deliveries_that_today_has_queued(shop, previous):
    deployment = shop.deployment
    secret = leave_events(deployment)
    previous.start(deployment, "worker", "normal")
    eventually(lambda: both_arrived(deployment.sandbox, secret), "both arrive")
    assert logged_errors(deployment) == []

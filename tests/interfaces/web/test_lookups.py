"""The API, the command line and the console say the same about a notification, in every state.

No worker and no archiver runs: each test takes their steps itself, to look between two of them.
"""

import html
import json
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import httpx
import pytest

from notify.core.message import Envelope
from notify.core.outcomes import Accepted, Reason
from notify.lookup.advice import advise
from notify.lookup.status import look_up
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.ledger import ClaimTerms, HistoryEntry, NextStep
from notify.testing.sandbox import Sandbox
from tests.support.archive.dead_letters import dead
from tests.support.archive.replayable import dead_letter
from tests.support.deployment import Deployment, sms
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.web.api_client import LATER, NUMBER, Application

pytestmark = [pytest.mark.broker, pytest.mark.redis]

LABELS = {"order": "8"}
DETAILS = {"channel": "sms", "priority": "normal", "recipient": "+49***21", "labels": LABELS}


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        directory, prefix = tmp_path_factory.mktemp("lookups"), f"t{uuid4().hex[:8]}"
        with closing(Deployment(directory, sandbox, servers, vhost.url, prefix)) as deployment:
            yield deployment


@pytest.fixture(scope="module")
def applications(site):
    keys = {name: site.api_key(name) for name in ("shop", "crm")}
    site.api(console=True)
    return {name: Application(site.api_url, key) for name, key in keys.items()}


@pytest.fixture
def shop(applications):
    return applications["shop"]


@pytest.fixture
def console(site, applications):
    url = site.console_url
    with httpx.Client(
        base_url=url, headers={"Origin": url}, follow_redirects=True, timeout=60
    ) as client:
        yield client


@pytest.fixture
def stores(site):
    with Stores(site.settings) as opened:
        yield opened


@pytest.fixture
def look(site, shop, console):
    """Checks the state and the details in all three front ends, and returns the command's JSON."""

    def check(id, state, details=DETAILS):
        expected = {"id": id, "state": state, **details}
        status = json.loads(site.cli("status", id, "--json").stdout)
        for answer in (shop.get(id).json(), status):
            assert {name: answer[name] for name in expected} == expected
        page = html.unescape(console.get(f"/notifications/{id}").text).lower()
        printed = site.cli("status", id).stdout.lower()
        events = status["timeline"]
        texts = [details["recipient"], "order=8", status["advice"]["text"]]
        texts += [text for each in events for text in (each["title"], *each["details"])]
        for shown in (page, printed):
            assert [text for text in texts if text.lower() not in shown] == []
            assert NUMBER not in shown
        return status

    return check


def claim(stores, envelope):
    return stores.ledger.claim(envelope, "worker", ClaimTerms(lease=600, retention=600))


def fail(stores, envelope, step, outcome="temporary"):
    failure = HistoryEntry(
        generation=1,
        attempt=envelope.attempt,
        at=datetime.now(UTC).isoformat(),
        provider="texts",
        outcome=outcome,
        reason=Reason.CONNECTION_LOST if outcome == "unknown" else Reason.PROVIDER_BUSY,
    )
    id, claimed = envelope.notification.id, claim(stores, envelope)
    stores.ledger.record_next_step(
        id, claimed, attempt=failure, step=step, retention=600, envelope=envelope
    )


def new_envelope(id):
    # The ledger may have been opened within the same millisecond.
    later = datetime.now(UTC) + timedelta(seconds=1)
    return Envelope(notification=sms(recipient=NUMBER, id=id, labels=LABELS), first_queued=later)


def test_details_are_known_from_acceptance_until_the_archive_has_them(shop, stores, look):
    assert shop.send("on-time", labels=LABELS).status_code == 202
    look("shop:on-time", "queued")

    envelope = new_envelope("shop:on-time")
    fail(stores, envelope, NextStep(do="delay", seconds=600))
    assert "no worker consumes its queue" in look("shop:on-time", "waiting")["advice"]["text"]
    with Schedules(stores.settings) as schedules:
        with_a_worker = advise(look_up("shop:on-time", stores, schedules), datetime.now(UTC))
    assert with_a_worker.command == "notify retry"
    envelope = replace(envelope, attempt=2)
    claimed = claim(stores, envelope)
    look("shop:on-time", "sending")

    stores.ledger.record_sent(
        "shop:on-time",
        claimed,
        content_hash=envelope.notification.content_hash,
        acceptance=Accepted(provider="texts", provider_id="SM1"),
        retention=600,
        envelope=envelope,
    )
    before = look("shop:on-time", "sent")
    assert before["records"] == []
    stores.records.add(stores.stream)
    assert look("shop:on-time", "sent")["timeline"] == before["timeline"]


def test_details_of_a_scheduled_notification_are_known_after_its_cancellation(shop, look):
    assert shop.send("later", labels=LABELS, send_at=LATER).status_code == 202
    look("shop:later", "scheduled")
    assert shop.cancel("later").status_code == 204
    labels = LABELS | {"schedule": "shop:later", "planned": LATER.replace("Z", "+00:00")}
    assert (
        look("shop:later", "cancelled", DETAILS | {"labels": labels})["may_have_arrived"] is False
    )


@pytest.mark.parametrize(("first", "state"), [("temporary", "failed"), ("unknown", "unknown")])
def test_an_end_is_known_before_its_dead_letter_is_archived(site, shop, stores, look, first, state):
    envelope = new_envelope(id := f"shop:ends-{state}")
    fail(stores, envelope, NextStep(do="delay", seconds=1), first)
    step = NextStep(do="dead", reason=Reason.RETRIES_EXHAUSTED)
    fail(stores, replace(envelope, attempt=2), step)
    assert look(id, state)["may_have_arrived"] is (state == "unknown")
    counts = json.loads(site.cli("cancel", id, "--json").stdout)["counts"]
    assert counts == {"unknown" if state == "unknown" else "dead": 1}
    assert shop.cancel(id).status_code == 409


def test_a_replay_has_its_corrected_recipient_at_once(site, look):
    dead_letter(site, sms(recipient=NUMBER, id="shop:typo", labels=LABELS), reason=Reason.REFUSED)
    assert look("shop:typo", "failed")["advice"]["command"] == "notify dead replay shop:typo"
    correction = "--new-recipient", "+491707654399", "--name", "typo"
    assert site.cli("dead", "replay", "shop:typo", *correction, "--yes").returncode == 0
    labels = LABELS | {"replay": "typo"}
    look("shop:typo", "queued", DETAILS | {"recipient": "+49***99", "labels": labels})


def test_erasing_a_record_removes_its_details_from_redis(stores):
    claim(stores, new_envelope("shop:erased"))
    stores.ledger.erase("shop:erased")
    assert stores.ledger.record("shop:erased").details == {}


def found(site, text):
    answer = json.loads(site.cli("find", text, "--json").stdout)
    return sorted(each["id"] for each in answer["notifications"] + answer["unrecorded"])


@pytest.mark.parametrize("state", ["queued", "scheduled", "failed"])
def test_an_id_is_found_without_its_prefix(site, shop, console, state):
    id = f"short-{state}"
    if state == "failed":
        dead_letter(site, sms(id=f"shop:{id}"))
    else:
        shop.send(id, send_at=LATER if state == "scheduled" else None)
    status = site.cli("status", id, "--json")
    facts = json.loads(status.stdout)
    assert (status.returncode, facts["id"], facts["state"]) == (0, f"shop:{id}", state)
    assert found(site, id) == found(site, f"shop:{id}") == [f"shop:{id}"]
    assert f"shop:{id}" in site.cli("find", id).stdout
    assert console.post("/", data={"text": id}).url.path == f"/notifications/shop:{id}"
    assert console.get(f"/notifications/{id}").url.path == f"/notifications/shop:{id}"


def test_all_applications_that_use_an_id_are_listed(site, applications, console):
    for application in applications.values():
        application.send("order-7")
    site.store.add([dead("revoked:order-7")])
    ids = ["crm:order-7", "revoked:order-7", "shop:order-7"]

    status = site.cli("status", "order-7", "--json")
    assert status.returncode == 1
    assert [each["id"] for each in json.loads(status.stdout)["same_id"]] == ids
    assert found(site, "order-7") == ids
    for shown in (
        site.cli("status", "order-7").stdout,
        site.cli("find", "order-7").stdout,
        console.post("/", data={"text": "order-7"}).text,
    ):
        assert [id for id in ids if id not in shown] == []
    # An application still sees only its own.
    assert applications["crm"].get("shop:order-7").status_code == 404


def test_an_exact_id_comes_first_and_names_the_others(site, applications):
    site.store.add([dead("both"), dead("shop:both")])
    status = json.loads(site.cli("status", "both", "--json").stdout)
    assert (status["id"], [each["id"] for each in status["same_id"]]) == ("both", ["shop:both"])
    assert found(site, "both") == ["both", "shop:both"]


def test_commands_that_change_something_name_the_full_id_and_do_not_guess(site, applications):
    site.store.add([dead("shop:careful")])
    assert "id shop:careful" in site.cli("dead", "show", "careful").stdout
    for command in ("replay", "dismiss"):
        refused = site.cli("dead", command, "careful", "--yes")
        assert (refused.returncode, "did you mean shop:careful?" in refused.stderr) == (1, True)
    assert "notify cancel shop:careful" in site.cli("cancel", "careful").stdout
    assert [row.state for row in site.store.get("shop:careful")] == ["open"]


def test_the_text_to_forward_tells_two_numbers_with_the_same_mask_apart(site, stores, console):
    wrong, right = "+491701110011", "+491702220011"
    dead_letter(site, sms(recipient=wrong, id="same-mask"), reason=Reason.RECIPIENT_REFUSED)
    (row,) = site.store.get("same-mask")
    console.post(f"/notifications/same-mask/letters/{row.seq}/send", data={"recipient": right})
    dead_letter(site, sms(recipient=right, id="same-mask"), generation=2)
    page = " ".join(console.get("/notifications/same-mask").text.split())
    assert "It was first addressed to a different number that ends in the same digits" in page
    for shown in (page, console.get("/actions?subject=same-mask").text):
        assert "recipient (both are masked as +49***11)" in shown

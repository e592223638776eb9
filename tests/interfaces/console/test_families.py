"""What a parent's status says of its family: in the API, the commands and the console."""

import html
import json
import re
from contextlib import contextmanager
from datetime import UTC, datetime

import httpx
import pytest
from notify_client import Client
from notify_client.testing import FakeClient

from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Answer
from tests.support.deployment import PROVIDERS
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.digests import FILES, write_digest
from tests.support.workflows.endpoints_site import KEY, Customer
from tests.support.workflows.people_site import Someone, people_site, sms_then_email
from tests.support.workflows.waiting_places import make_due

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

REFUSED = Answer(smtp_stage="rcpt", smtp_reply="550 5.7.1 not wanted")
CODE = {"code": "7"}


@contextmanager
def running_site(directory, servers, *, keep_sent=True):
    providers = {name: f"{text}breaker.enabled = false\n" for name, text in PROVIDERS.items()}
    with people_site(directory, servers, providers=providers) as site:
        deployment = site.deployment
        deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
        del deployment.environ["NOTIFY_RECEIPTS_URL"]
        del deployment.environ["NOTIFY_RECEIPTS_SECRET_FILE"]
        if not keep_sent:
            deployment.environ["NOTIFY_ARCHIVE_KEEP_SENT"] = "0"
        site.email = site.workflow('steps = [{ send = ["email"] }]')
        site.digest = write_digest(site, 'wait = "1h"')
        site.steps = site.workflow(f'digest = {{ wait = "1h" }}\n{sms_then_email()}', files=FILES)
        site.reload()
        scopes = ["send", "read", "topics", "broadcast", "endpoints"]
        _, key = create_key(site.config, name="shop", scopes=scopes)
        site.shop, site.light = (
            Application(deployment.api_url, key),
            Client(deployment.api_url, key),
        )
        deployment.api(console=True)
        site.start_worker()
        deployment.archiver()
        yield site


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("families"), servers) as site:
        yield site


def counted(site, id, **descendants):
    """Waits until the status has these counts, and returns it."""
    seen = []

    def read():
        seen[:] = [site.light.status(id)]
        return seen[0].descendants == descendants and seen[0]

    try:
        return eventually(read, f"{id} has {descendants}")
    except AssertionError as error:
        error.add_note(str(seen))
        raise


def cli(site, *arguments):
    done = site.deployment.cli(*arguments)
    assert done.returncode == 0, done.stderr
    return done.stdout


def page(site, path):
    markup = httpx.get(site.deployment.console_url + path, timeout=30).raise_for_status().text
    return " ".join(html.unescape(re.sub("<.*?>", " ", markup, flags=re.S)).split())


def letter_of(site, id):
    return eventually(lambda: site.stores.dead_letters.get(id), f"the dead letter of {id}")[-1]


def run_of(broadcast, who):
    return run_id(broadcast, person_key(who.id))


def digest_of(site, item):
    return eventually(lambda: site.stores.digests.membership(item), "it joins").digest.id


def forget(site, *ids):
    """What the end of their retention does."""
    for id in ids:
        partition = site.ledger.partitions.of(id)
        site.stores.redis.client.delete(partition.key(id), f"{partition.prefix}:fan-out:{id}")


def test_a_broadcast_needs_attention_until_each_failure_is_dealt_with(site):
    well, refused, unknown, other = site.someone(), site.someone(), Someone(), Someone()
    site.sandbox.script(refused.email, REFUSED)
    people = [each.id for each in (well, refused, unknown, other)]
    id = site.light.broadcast(site.email, CODE, people=people).id
    email, runs = f"{run_of(id, refused)}:email", [run_of(id, e) for e in (unknown, other)]

    found = counted(site, id, routed=2, failed=3, sent=1)
    assert (found.kind, found.state, found.needs_attention) == ("broadcast", "routed", True)
    assert {each["id"] for each in found.attention} == {email, *runs}
    assert site.light.broadcast_status(id).attention == found.attention
    assert json.loads(cli(site, "status", id, "--json"))["attention"] == found.attention
    assert "What to do: look at the " in cli(site, "status", id)
    assert f"run {runs[0]}, failed (unreachable)" in cli(site, "broadcast", "show", id)
    eventually(
        lambda: f"{refused.id} " in page(site, f"/notifications/{id}"), "it names the person"
    )
    assert (site.light.status(runs[0]).parent, site.light.status(email).kind) == (id, "message")
    assert site.deployment.cli("find", "person:broadcast.notify.invalid").returncode == 1

    cli(site, "dead", "replay", email, "--yes")
    cli(site, "dead", "dismiss", runs[0], "--yes")
    site.light.cancel(runs[1])
    assert not counted(site, id, routed=2, failed=2, sent=2).needs_attention
    assert not any(site.light.status(each).needs_attention for each in (email, *runs))
    assert "What to do: nothing" in cli(site, "status", id)


def test_a_cancellation_by_label_is_reported_after_redis_has_forgotten_it(site):
    who = Someone()
    id = site.light.broadcast(site.email, CODE, people=[who.id], labels={"doc": who.id}).id
    assert counted(site, id, failed=1).needs_attention
    site.until_archived(id, "routed")
    assert site.shop.call("DELETE", f"notifications?label=doc={who.id}").status_code == 204
    site.stores.redis.client.delete(f"{site.settings.redis.prefix}:cancelled")
    assert not site.ledger.cancellations()
    forget(site, id, run_of(id, who))

    eventually(lambda: site.light.broadcast_status(id).state == "cancelled", "it is archived")
    assert not site.light.status(id).needs_attention
    advice = cli(site, "status", run_of(id, who)).partition("What to do: ")[2]
    assert advice.startswith("nothing: it was cancelled") and "replay" not in advice


def test_only_the_digests_messages_that_carry_an_item_count_for_it(site):
    who = site.someone()
    site.sandbox.script(who.sms, then=Answer(status=500))
    site.sandbox.script(who.email, REFUSED)
    site.light.topics.add(who.id, [who.id])
    kept, cancelled, left = ids = [
        site.light.broadcast(site.steps, {"number": 1}, **{audience: [who.id]}).id
        for audience in ("people", "people", "topics")
    ]
    (digest,) = {digest_of(site, run_of(each, who)) for each in ids}
    make_due(site, digest)
    for each in ids:
        counted(site, each, routed=1, waiting=2)

    site.light.cancel_broadcast(cancelled)
    site.light.topics.remove(who.id, [who.id])
    for id, why in (cancelled, "it was cancelled"), (left, "the person has left its topic"):
        said = site.light.status(run_of(id, who)).explanation
        assert why in said and "sms was already rendered, and is sent unchanged" in said
    assert "sent unchanged" in site.light.broadcast_status(cancelled).explanation

    site.sandbox.script(who.sms, then=Answer(status=400))
    found = counted(site, kept, routed=2, failed=2)
    assert {each["id"] for each in found.attention} == {f"{digest}:sms", f"{digest}:email"}
    assert "Digests routed 1 Email failed 1 SMS failed 1" in page(site, f"/notifications/{kept}")
    assert not counted(site, cancelled, routed=2, failed=1).needs_attention
    assert site.light.broadcast_status(cancelled).messages == {"sms": {"failed": 1}}
    item = counted(site, run_of(cancelled, who), routed=1, failed=1)
    assert not item.needs_attention and f"{digest}:email" not in str(item)
    assert f"left out of the later messages: {item.id}" in cli(site, "status", digest)


def test_a_child_whose_id_is_taken_has_failed(site):
    who, stranger = site.someone(), Someone()
    run, broadcast = f"shop:{who.run}", f"shop:{stranger.run}"
    taken = {run: f"{run}:email", broadcast: run_of(broadcast, who)}
    for id in taken.values():
        site.shop.call("POST", "notifications", sms(id, stranger)).raise_for_status()
        site.until_archived(id, "sent")
    site.light.send_to(who.id, site.email, CODE, id=run)
    site.light.broadcast(site.email, CODE, people=[who.id], id=broadcast)

    for parent, child in taken.items():
        letter_of(site, child)
        site.until_archived(parent, "routed")
        for _ in "with the ledger", "from the archive alone":
            (named,) = counted(site, parent, failed=1).attention
            assert (named["id"], named["reason"]) == (child, "conflict")
            own = site.light.status(child)
            assert (own.state, own.parent, own.needs_attention) == ("sent", None, False)
            forget(site, parent, child)
        text = cli(site, "status", parent)
        assert f"Command: notify dead show {child}" in text and "sms" not in text.lower()
        assert "+49" not in page(site, f"/notifications/{parent}")


def sms(id, who):
    return {"id": id, "channel": "sms", "recipient": who.sms, "body": "Hi"}


def test_an_endpoint_lists_a_delivery_whose_id_is_taken(site):
    customer = Customer(site)
    customer.add()
    event = f"shop:{customer.id}"
    ids = [f"{event}:main", event, f"{event}-later"]
    for id in ids:
        customer.send(id=id)
        letter_of(site, ids[0]) if id == event else site.until_archived(f"{id}:main", "sent")
    forget(site, event)

    found = counted(site, event, failed=1)
    assert (found.kind, found.attention[0]["kind"]) == ("event", "delivery")
    assert site.light.broadcast_status(event).messages == {"webhook": {"failed": 1}}
    for limit in 1, 2, 3:
        listed, path = [], f"tenants/{customer.id}/endpoints/main/deliveries?limit={limit}"
        cursor = ""
        while cursor is not None:
            body = site.shop.call("GET", path + cursor).json()
            assert len(body["deliveries"]) <= limit
            listed += [(each["event"], each["reason"]) for each in body["deliveries"]]
            cursor = body["next"] and f"&cursor={body['next']}"
        assert listed == [(ids[2], None), (event, "conflict"), (ids[0], None)]


def test_a_delivery_has_its_latest_code_and_is_named_after_its_endpoint(site):
    customer, since = Customer(site), datetime.now(UTC)
    customer.add()
    site.sandbox.script(customer.path(), Answer(status=500), then=Answer(status=502))
    event = site.light.send_event(customer.id, "invoice.paid", {}).id

    def listed(state, code):
        found = site.light.endpoints.deliveries(customer.id, "main")
        return next((each for each in found if (each.state, each.code) == (state, code)), None)

    first = eventually(lambda: listed("waiting", 502), "the second attempt is listed")
    assert first.failed_attempts >= 2
    site.sandbox.script(customer.path(), then=Answer(status=400))
    letter_of(site, first.id)
    texts = [cli(site, *each, first.id) for each in (["status"], ["find"], ["dead", "show"])]
    texts += [page(site, path) for path in (f"/notifications/{first.id}", "/activity", "/dead")]
    assert all(f"the endpoint main of {customer.id}" in each for each in texts)
    assert "the endpoint responded with HTTP 400" in texts[3]
    of_event = [cli(site, "status", event), page(site, f"/notifications/{event}")]
    assert not any("notify.invalid" in each for each in (*texts, *of_event))
    assert not re.search(r"\b(run|broadcast|workflow)s?\b", " ".join(of_event))
    assert site.light.status(first.id).recipient == "https://endpoint.notify.invalid/***"

    site.sandbox.script(customer.path(), then=Answer())
    site.light.endpoints.resend(customer.id, "main", since=since)
    last = eventually(lambda: listed("sent", 200), "it is resent")
    assert last.failed_attempts == len(site.sandbox.received(customer.path())) - 1
    assert abs(last.created_at - first.created_at).total_seconds() < 0.01


def test_without_records_nothing_is_called_queued_and_failures_are_named(servers, tmp_path):
    with running_site(tmp_path, servers, keep_sent=False) as site:
        who = site.someone()
        site.sandbox.script(who.email, REFUSED)
        id = site.light.broadcast(site.digest, {"number": 1}, people=[who.id], labels={"a": "b"}).id
        make_due(site, digest := digest_of(site, run_of(id, who)))
        letter_of(site, f"{digest}:email")

        found = counted(site, id, unrecorded=1)
        assert (found.kind, found.attention[0]["id"]) == ("broadcast", f"{digest}:email")
        assert counted(site, digest, failed=1).kind == "digest"
        site.shop.call("DELETE", "notifications?label=a=b").raise_for_status()
        found = site.light.broadcast_status(id)
        assert (found.state, found.needs_attention) == ("cancelled", False)


def test_the_fake_reports_a_family():
    fake = FakeClient()
    id = fake.broadcast("news", people=["a", "b"]).id
    run = fake.sent[0]["id"]
    fake.set_state(run, "failed", reason="unreachable")
    found = fake.broadcast_status(id)
    assert (found.descendants, found.needs_attention) == ({"failed": 1, "queued": 1}, True)
    assert found.attention == [
        {"id": run, "kind": "run", "state": "failed", "reason": "unreachable"}
    ]
    assert fake.status(run).parent == id
    fake.cancel_broadcast(id)
    assert not fake.broadcast_status(id).needs_attention


def test_a_broadcast_names_a_run_whose_message_could_not_be_built(site):
    who, without_sms = site.someone(), site.someone("email")
    workflow = site.workflow(sms_then_email(), files={"sms.txt": "{{ code }}" * 200})
    id = site.light.broadcast(workflow, {"code": "7" * 50}, people=[who.id, without_sms.id]).id
    assert [each["id"] for each in counted(site, id, routed=2, sent=2).attention] == [
        run_of(id, who)
    ]
    assert "which has a message that could not be built" in cli(site, "status", id)


def test_a_broadcast_names_a_run_whose_last_step_was_not_confirmed(site):
    who, with_email = site.someone("sms"), site.someone()
    workflow = site.workflow(sms_then_email("delivered", "5s"))
    id = site.light.broadcast(workflow, CODE, people=[who.id, with_email.id]).id
    for each in (who, with_email):
        site.until_archived(run_of(id, each), "routed")
    assert [each["id"] for each in site.light.status(id).attention] == [run_of(id, who)]


def test_the_run_of_an_erased_person_is_not_counted_as_queued(site):
    who = site.someone()
    id = site.light.broadcast(site.email, CODE, people=[who.id]).id
    counted(site, id, routed=1, sent=1)
    site.until_archived(id, "routed")
    site.people.erase(who.id)
    assert site.light.status(id).descendants == {"unrecorded": 1}


def test_the_suppression_list_says_what_a_placeholder_stands_for(site):
    address = "https://endpoint.notify.invalid/acme/a"
    site.stores.suppressions.add("webhook", address, reason="asked", source="operator")
    assert "the endpoint a of acme" in cli(site, "suppression", "list")
    assert "endpoint.notify.invalid" in cli(site, "suppression", "list", "--json")


def test_cancelling_a_label_leaves_a_completed_broadcast_routed(site):
    who = site.someone()
    id = site.light.broadcast(site.email, CODE, people=[who.id], labels={"doc": who.id}).id
    counted(site, id, routed=1, sent=1)
    site.until_archived(id, "routed")
    site.light.cancel_labelled("doc", who.id)
    assert site.light.broadcast_status(id).state == "routed"


def test_an_earlier_failure_does_not_make_a_completed_broadcast_cancelled(site):
    who = site.someone()
    site.sandbox.script(who.email, REFUSED)
    people = [who.id, site.someone().id]
    id = site.light.broadcast(site.email, CODE, people=people, labels={"doc": who.id}).id
    counted(site, id, routed=2, sent=1, failed=1)
    site.until_archived(id, "routed")
    site.light.cancel_labelled("doc", who.id)
    assert site.light.broadcast_status(id).state == "routed"
    assert "has failed, but somebody has asked to cancel the broadcast" in cli(site, "status", id)


def test_a_cancelled_run_says_why_its_failure_needs_nothing(site):
    who = site.someone()
    site.sandbox.script(who.email, REFUSED)
    id = site.light.send_to(who.id, site.email, CODE).id
    counted(site, id, failed=1)
    site.light.cancel(id)
    assert "was not sent, but somebody has asked to cancel the run" in cli(site, "status", id)


def test_the_failed_run_of_an_erased_person_needs_no_attention(site):
    who = site.someone("sms")
    id = site.light.send_to(who.id, site.email, CODE).id
    letter_of(site, id)
    site.people.erase(who.id)
    assert not site.light.status(id).needs_attention
    assert "the recipient's data has been erased" in cli(site, "status", id)


def test_the_list_of_broadcasts_shows_a_cancellation_while_the_runs_wait(site):
    kept, cancelled = (
        site.light.broadcast(site.steps, {"number": 1}, people=[site.someone().id]).id
        for _ in range(2)
    )
    for id in kept, cancelled:
        site.until_archived(id, "routed")
    site.light.cancel_broadcast(cancelled)
    rows = httpx.get(f"{site.deployment.console_url}/broadcasts", timeout=30).text.split("<tr>")
    shown = [id for id in (kept, cancelled) for row in rows if id in row and "cancelled" in row]
    assert shown == [cancelled]

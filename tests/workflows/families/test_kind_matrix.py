"""Each kind of notification against each operation, with a real worker, archiver and API.

Each test is a column. It runs for every ``Kind`` for which it states no reason, so a new kind fails
until it is in ``ROWS``. A retry waits for an hour, unless ``notify retry`` ends the wait, so no
operation races with the worker.
"""

import json
from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.kinds import Kind
from tests.support.waiting import eventually
from tests.support.workflows.kind_rows import ROWS, kinds_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

NO_INBOX_ITEM = "it is a webhook, and never leads to an inbox item"
NO_ENDPOINT = "a resend takes the deliveries to a tenant's endpoint, and it leads to none"
NO_TEMPLATE = "it is not rendered from a template"
NO_ITEM = "only a run, perhaps of a broadcast, becomes a digest's item"
NO_PERSON = "it goes to a tenant's endpoints, and an erasure is a person's"


def for_each_kind(**not_applicable):
    """The arguments say for which kinds the operation does not exist, and why."""
    assert all(Kind(name) and reason for name, reason in not_applicable.items())
    return pytest.mark.parametrize("kind", [each for each in Kind if each not in not_applicable])


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with kinds_site(tmp_path_factory.mktemp("kinds"), servers) as site:
        site.start_worker()
        site.deployment.archiver()
        yield site


@pytest.fixture
def families(site, kind):
    """Makes a family of the kind for each state that a leaf is to have."""

    def make(*states, **options):
        made = [ROWS[kind](site, state, **options) for state in states]
        for each in made:
            each.send()
        for each in made:
            each.settle()
        return made

    return make


def retry(*families):
    """Lets the providers accept, ends the waits, and returns each leaf's final status."""
    for each in families:
        each.respond("sent")
    families[0].command("retry", "--yes")
    for each in families:
        each.site.until_state(each.leaf, "sent", "dead", "skipped")
    return [each.status(each.leaf) for each in families]


def until_sent_once(family):
    family.site.until_archived(family.leaf, "sent")
    assert family.arrivals() == 1
    assert not family.status(family.id)["needs_attention"]


def assert_one_state(family):
    """The repeat of its request, the statuses and the lists agree."""
    for state in ("", "waiting", "cancelled"):
        query = f"label={family.label}" + (state and f"&state={state}")
        rows = family.call("GET", f"notifications?{query}")["notifications"]
        listed = {each["id"]: each["state"] for each in rows}
        if not state:
            statuses = {id: family.status(id)["state"] for id in listed}
        assert listed == {id: each for id, each in statuses.items() if state in ("", each)}
    if family.is_request:
        assert family.leaf in statuses
        family.send()
        assert family.response == {"id": family.id, "state": statuses[family.id], "duplicate": True}


def failed_and_cancelled(families, state="failed"):
    """A family whose leaf has failed an attempt, and others that have been cancelled since."""
    failed, by_label, by_id = made = families(state, state, state)
    for each in made:
        each.recover()
    by_label.cancel_by_label()
    if by_id.id == by_id.leaf:  # it has ended, and has no descendants
        return failed, [by_label]
    by_id.cancel_by_id()
    return failed, [by_label, by_id]


@for_each_kind(heartbeat="only the exporter knows its id, and reports its result as a metric")
def test_status(kind, families):
    for family in families("sent", "failed"):
        failed, is_parent = family.state == "failed", family.id != family.leaf
        descendants = Counter({"routed": family.routed_descendants, family.state: int(is_parent)})
        printed = family.printed_status(family.id)
        for status in (family.status(family.id), printed):
            assert (status["kind"], status["parent"]) == (kind, family.parent)
            assert status["state"] == ("routed" if is_parent else family.state)
            assert Counter(status["descendants"]) == descendants
            assert status["needs_attention"] == failed
            named = [(e["id"], e["state"], bool(e["reason"])) for e in status["attention"]]
            assert named == ([(family.leaf, "failed", True)] if failed and is_parent else [])
        assert printed["advice"]["text"].startswith("nothing") != failed
        assert family.arrivals() == (0 if failed else 1)
        assert_one_state(family)


@for_each_kind(heartbeat="it has no record")
def test_find(kind, families):
    family, other = families("sent", "sent")

    def found(words):
        return {e["id"]: e["state"] for e in family.command("find", words)["notifications"]}

    assert found(family.id)[family.id] == family.status(family.id)["state"]
    # A digest is shared by its items, and has none of their labels.
    members = found(f"person:{family.who.id}" if kind is Kind.DIGEST else family.label)
    assert {family.id, family.leaf} <= members.keys()
    assert members.keys().isdisjoint({other.id, other.leaf})


@for_each_kind(heartbeat="it reaches no provider, so there is nothing to stop")
def test_cancel_by_id(families):
    family, other = families("waiting", "waiting")
    family.cancel_by_id()
    assert [each["state"] for each in retry(family, other)] == ["cancelled", "sent"]
    assert (family.arrivals(), other.arrivals()) == (0, 1)
    family.letter(family.leaf)
    assert not family.status(family.id)["needs_attention"]


# By the leaf's state: the API's status, whether the API stores a cancellation, and the state under
# which the command counts the id. The command always stores one.
OF_LEAF = {
    "waiting": (204, True, "waiting"),
    "sent": (409, False, "sent"),
    "failed": (409, False, "dead"),
}
OF_PARENT = {
    "waiting": (204, True, "routed"),
    "sent": (409, True, "routed"),
    "failed": (204, True, "routed"),  # a replay now skips the leaf
}
CANCELLING = {
    **dict.fromkeys((Kind.PLAIN, Kind.MESSAGE, Kind.DELIVERY), OF_LEAF),
    **dict.fromkeys((Kind.RUN, Kind.DIGEST, Kind.EVENT), OF_PARENT),
    Kind.BROADCAST: OF_PARENT | {"sent": (204, True, "routed")},
}
OF_DIGEST_ITEM = {
    "waiting": (204, True, "cancelled"),
    "sent": (409, True, "routed"),
    "failed": (204, True, "cancelled"),
}


def cancel_both_ways(site, over_http, by_command):
    """Cancels two ids that are in the same state, and returns a row of the tables above."""
    status = site.shop.call("DELETE", f"notifications/{over_http}").status_code
    report = json.loads(site.deployment.cli("cancel", by_command, "--yes", "--json").stdout)
    assert site.ledger.cancellation(f"id {by_command}")
    return status, bool(site.ledger.cancellation(f"id {over_http}")), *report["counts"]


def assert_cancelling(table, families, id_of):
    made, found = families(*table, *table), {}
    for state in table:
        pair = [each for each in made if each.state == state]
        found[state] = cancel_both_ways(pair[0].site, *map(id_of, pair))
        first, second = (each.status(each.leaf)["state"] for each in pair)
        assert first == second
    assert found == table


@for_each_kind(callback="no API key reaches it", heartbeat="there is nothing to stop")
def test_what_the_command_and_the_api_answer_to_a_cancellation(kind, families):
    assert_cancelling(CANCELLING[kind], families, lambda family: family.id)


@pytest.mark.parametrize("kind", [Kind.DIGEST])
def test_what_the_command_and_the_api_answer_for_a_digests_item(families):
    assert_cancelling(OF_DIGEST_ITEM, families, lambda family: family.request)


def test_what_the_command_and_the_api_answer_before_a_worker_has_the_id(site):
    """Python's ``Client`` may have queued an id that Redis does not know."""
    assert cancel_both_ways(site, "shop:unseen1", "shop:unseen2") == (404, False)
    pair = [ROWS[Kind.PLAIN](site, "sent") for _ in range(2)]
    for each in pair:
        each.fields["send_at"] = (datetime.now(UTC) + timedelta(days=1)).isoformat()
        each.send()
    assert cancel_both_ways(site, *(each.id for each in pair)) == (204, True, "scheduled")
    assert {each.status(each.id)["state"] for each in pair} == {"cancelled"}


@for_each_kind(heartbeat="it has no labels")
def test_cancel_by_label(kind, families):
    family, other = families("waiting", "waiting")
    family.cancel_by_label()
    assert_one_state(family)
    assert_one_state(other)
    stopped = "skipped" if kind is Kind.DIGEST else "cancelled"  # only its item was cancelled
    assert [each["state"] for each in retry(family, other)] == [stopped, "sent"]
    assert (family.arrivals(), other.arrivals()) == (0, 1)


@pytest.mark.parametrize("kind", [Kind.PLAIN, Kind.RUN, Kind.BROADCAST])
def test_a_repeat_with_a_later_time_is_not_called_scheduled(families):
    (family,) = families("sent")
    family.fields["send_at"] = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    assert_one_state(family)


def test_a_run_that_waits_for_its_local_time_follows_a_cancellation_and_its_lifting(site):
    run = ROWS[Kind.RUN](site, "sent")
    later = datetime.now(UTC) + timedelta(hours=4)
    run.fields = {"send_at": f"{later:%Y-%m-%dT%H:%M}", "zone": "person"}
    run.send()
    site.until_archived(run.id, "waiting")

    def states():
        run.send()
        (listed,) = run.call("GET", f"notifications?label={run.label}")["notifications"]
        (found,) = run.command("find", run.label)["notifications"]
        return {each["state"] for each in (run.response, run.status(run.id), listed, found)}

    run.cancel_by_label()
    assert states() == {"cancelled"}
    run.command("cancel", "--label", f"shop:{run.label}", "--lift", "--yes")
    assert states() == {"waiting"}
    run.cancel_by_id()


def test_a_missed_event_says_that_it_was_cancelled(site):
    family = ROWS[Kind.EVENT](site, "failed")
    family.send()
    family.settle()
    family.fields["id"] = id = f"{family.id}-missed"
    family.send()
    site.until_archived(id, "skipped")
    family.call("DELETE", f"notifications/{id}")
    assert family.status(id)["explanation"].endswith("cancelled, so it will not be resent")


def assert_stopped(waiting, failed):
    """After a retry, neither a waiting leaf nor the replay of a failed one has been sent."""
    recipient = failed.letter(failed.leaf).letter.recipient
    failed.recover()
    failed.site.deployment.cli("dead", "replay", "--recipient", recipient, "--yes")
    assert failed.site.ledger.record(failed.leaf).generation == 1
    assert (waiting.letter(waiting.leaf).letter.reason, waiting.arrivals()) == ("cancelled", 0)
    assert not any(each.status(each.id)["needs_attention"] for each in (waiting, failed))


@for_each_kind(
    callback="it reports cancellations, and belongs to no key", heartbeat="it has no key"
)
def test_cancel_by_application(families):
    waiting, failed = families("waiting", "failed")
    report = waiting.command("cancel", "--application", "shop", "--yes")
    assert report["counts"]["waiting"] >= 1
    assert waiting.status(waiting.leaf)["state"] == "cancelled"
    retry(waiting)
    assert_stopped(waiting, failed)


@for_each_kind(
    event="an endpoint is disabled instead",
    delivery="an endpoint is disabled instead",
    callback="it is cancelled by its label",
    heartbeat="its recipient cannot exist",
)
def test_cancel_by_recipient(kind, families):
    waiting, failed, other = families("waiting", "failed", "waiting")
    for each in (failed, waiting):
        by_address = kind in (Kind.PLAIN, Kind.MESSAGE)
        recipient = each.who.email.upper() if by_address else f"person:{each.who.id}"
        report = each.command("cancel", "--recipient", recipient, "--yes")
    assert report["counts"]["waiting"] == 1
    assert waiting.status(waiting.leaf)["state"] == "cancelled"
    assert retry(waiting, other)[1]["state"] == "sent"
    assert_stopped(waiting, failed)


for_each_kind_with_items = for_each_kind(
    event=NO_INBOX_ITEM,
    delivery=NO_INBOX_ITEM,
    callback=NO_INBOX_ITEM,
    heartbeat="it stores no item, even on the channel inbox",
)


@for_each_kind_with_items
def test_a_tenants_inbox(site, families):
    assert site.shop.call("PUT", "tenants/acme", {}).ok
    (family,) = families("sent", channel="inbox", tenant="acme")
    eventually(lambda: family.inbox("tenant=acme") == [family.leaf], "the item")
    assert family.inbox("tenant=other&with_general=true") == []
    assert family.status(family.id)["tenant"] == "acme"


@for_each_kind(event=NO_TEMPLATE, delivery=NO_TEMPLATE, callback=NO_TEMPLATE, heartbeat=NO_TEMPLATE)
def test_a_providers_template(families):
    """The sandbox's provider has no templates, so a dead letter shows the fields."""
    (family,) = families("failed", channel="sms")
    sms = family.letter(family.leaf).letter.notification
    assert (sms["provider_template"], sms["provider_variables"]) == ("code", {"1": "7"})


@for_each_kind(
    **dict.fromkeys(
        ("plain", "message", "digest", "event", "delivery", "callback", "heartbeat"), NO_ITEM
    )
)
def test_reading_the_item_of_an_unread_digest(site, kind):
    read, unread = made = [ROWS[kind](site, "waiting") for _ in range(2)]
    for each in made:
        each.workflow = "unread"
        each.send()
    for each in made:
        item = site.until_archived(each.leaf.removesuffix(":email"), "routed").id
        each.leaf = f"{each.status(item)['digest']}:email"
        each.settle()
    read.call(
        "POST", f"people/{read.who.id}/inbox/read", {"ids": eventually(read.inbox, "the item")}
    )
    assert retry(read, unread)[0]["reason"] == "already_read"
    assert (read.arrivals(), unread.arrivals()) == (0, 1)
    assert not read.status(read.id)["needs_attention"]


@for_each_kind_with_items
def test_withdraw(families):
    over_http, by_command, other = made = families("sent", "sent", "sent", channel="inbox")
    eventually(lambda: all(each.inbox() == [each.leaf] for each in made), "the items")
    over_http.call("DELETE", f"notifications/{over_http.id}?withdraw=true")
    by_command.command("cancel", by_command.id, "--withdraw", "--yes")
    eventually(lambda: not over_http.inbox() and not by_command.inbox(), "empty inboxes")
    assert other.inbox() == [other.leaf]


@for_each_kind(heartbeat="one that fails is dropped, and never waits in a delay queue")
def test_retry(families):
    (family,) = families("waiting")
    assert not family.status(family.id)["needs_attention"]
    retry(family)
    until_sent_once(family)


@for_each_kind(heartbeat="the archiver drops its dead letter")
def test_replay(families):
    failed, cancelled = failed_and_cancelled(families)
    for each in (failed, *cancelled):
        recipient = each.letter(each.leaf).letter.recipient
        each.site.deployment.cli("dead", "replay", "--recipient", recipient, "--yes")
    until_sent_once(failed)
    for each in cancelled:
        assert (each.site.ledger.record(each.leaf).generation, each.arrivals()) == (1, 0)
        each.command("dead", "replay", each.leaf, "--yes")  # naming it is deliberate
        until_sent_once(each)


@pytest.mark.parametrize("kind", [kind for kind, row in ROWS.items() if row.is_request])
def test_replay_of_a_request_that_was_cancelled_before_it_had_a_family(site, kind):
    family = ROWS[kind](site, "sent")
    family.command("cancel", "--label", family.label, "--for", "1h", "--yes")
    family.send()
    assert (family.letter(family.id).letter.reason, family.arrivals()) == ("cancelled", 0)
    family.command("cancel", "--label", family.label, "--lift", "--yes")
    family.command("dead", "replay", family.id, "--yes")
    family.settle()
    until_sent_once(family)


@for_each_kind(
    plain=NO_ENDPOINT,
    run=NO_ENDPOINT,
    message=NO_ENDPOINT,
    digest=NO_ENDPOINT,
    broadcast=NO_ENDPOINT,
    callback=NO_ENDPOINT,
    heartbeat=NO_ENDPOINT,
)
@pytest.mark.parametrize("state", ["failed", "waiting"])
@pytest.mark.parametrize("field", ["since", "delivery"])
def test_resend(families, state, field):
    def resend(family):
        path = f"tenants/{family.name}/endpoints/main/resend"
        wanted = {"since": "2020-01-01T00:00:00Z", "delivery": family.leaf}
        return family.call("POST", path, {field: wanted[field]})["resent"]

    failed, cancelled = failed_and_cancelled(families, state)
    assert not any(map(resend, cancelled))
    assert resend(failed) == 1
    until_sent_once(failed)
    assert not any(each.arrivals() for each in cancelled)


@for_each_kind(
    event=NO_PERSON,
    delivery=NO_PERSON,
    callback="it goes to an application, and has neither a recipient's address nor content",
    heartbeat="its recipient cannot exist",
)
@pytest.mark.slow
def test_erasure(site, families):
    waiting, failed, other = families("waiting", "failed", "waiting")
    for each in (waiting, failed):
        each.call("DELETE", f"people/{each.who.id}")
    dropped, sent = retry(waiting, other)
    assert (dropped["state"], dropped["reason"]) == ("skipped", "erased"), dropped
    assert sent["state"] == "sent"
    assert (waiting.arrivals(), other.arrivals()) == (0, 1)
    assert not any(row.letter.notification for row in site.stores.dead_letters.get(failed.leaf))
    assert not failed.command("find", failed.who.email, codes=(1,))["notifications"]

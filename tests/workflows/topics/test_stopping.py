"""Cancelling, withdrawing and erasing cover a broadcast's family, and nothing else."""

import json
from datetime import UTC, datetime

import pytest
from notify_client import TooLate
from notify_client.testing import FakeClient

from notify import Schedules
from notify.archiver import withdrawals
from notify.archiver.inbox import InboxArchive
from notify.batches.cancelled_letters import letter_cancellations
from notify.batches.replay_rules import ReplayRequest, read_letter
from notify.core.directory.person import person_key
from notify.core.placeholders import AUDIENCE_RECIPIENT
from notify.core.workflows.inbox import InboxItem, NewItem
from notify.operations.cancelling.withdraw import Withdrawal, withdraw_items
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.testing.sandbox import Answer
from tests.support.directory.tenants_site import SMS_ONLY, cli
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER
from tests.support.workflows.waiting_places import DIGEST, make_due
from tests.workflows.topics.broadcasts import CODE, run_of

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("topics")]

WITH_INBOX = f'always = ["inbox"]\n{SMS_ONLY}'
INBOX = {"inbox.txt": "Code {{ code }}"}


def inbox(site, person):
    return [each.id for each in site.light.inbox.list(person).items]


def item_of(broadcast, person, at):
    run = run_of(broadcast, person)
    return NewItem(person_key(person), at, InboxItem(id=f"{run}:inbox", run=run, at=at, body="Hi"))


def purge_records(site):
    eventually(lambda: len(site.stores.stream) == 0, "the records are archived")
    site.stores.records.purge(datetime.now(UTC))


def digest_of_two(site, who, workflow):
    """Returns the ids of two broadcasts, and of the digest that has their runs and is due."""
    ids = [site.light.broadcast(workflow, {"code": each}, people=[who.id]).id for each in "ab"]
    for id in ids:
        site.until_archived(run_of(id, who.id), "routed")
    digest = site.stores.digests.membership(run_of(ids[0], who.id)).digest.id
    make_due(site, digest)
    return *ids, digest


@pytest.mark.promise
@pytest.mark.parametrize("cancelled", ["broadcast", "failed run", "purged broadcast"])
def test_only_a_deliberate_replay_sends_what_failed_before_its_cancellation(site, cancelled):
    who, workflow = site.someone("email"), site.workflow(SMS_ONLY)
    id = site.light.broadcast(workflow, CODE, people=[who.id]).id
    run = run_of(id, who.id)
    site.until_archived(run, "failed")
    if cancelled == "purged broadcast":
        purge_records(site)
        site.forget(id, run)
    site.light.cancel(run if cancelled == "failed run" else id)
    site.people.update(who.id, sms=who.sms)
    assert (
        "unwanted"
        in site.deployment.cli("dead", "replay", "--template", workflow, "--yes", "--json").stdout
    )
    assert [each.state for each in site.stores.dead_letters.get(run)] == ["open"]
    cli(site, "dead", "replay", run, "--yes")
    site.until_state(f"{run}:sms", "sent")


@pytest.mark.promise
def test_withdrawing_deletes_the_items_of_its_runs_and_no_others(site, topic):
    who, other, workflow = site.someone(), site.someone(), site.workflow(WITH_INBOX, files=INBOX)
    before = datetime.now(UTC)
    unrelated = site.client.send_to(other.id, workflow, CODE, id=run_of(f"shop:{topic}", other.id))
    eventually(lambda: inbox(site, other.id), "the unrelated item")
    id = site.light.broadcast(workflow, {"code": "8"}, id=topic, people=[who.id, other.id]).id
    eventually(lambda: inbox(site, who.id), "the item")
    assert "would be deleted" in cli(site, "broadcast", "cancel", id, "--withdraw")
    assert inbox(site, who.id)

    site.light.cancel_broadcast(id, withdraw=True)
    assert inbox(site, who.id) == []
    assert InboxArchive(site.stores, ArchiverMetrics()).add([item_of(id, "late", before)]) == 0
    eventually(lambda: not site.stores.inbox_deletions.unfinished(), "the archiver's pass")
    assert inbox(site, other.id) == [f"{unrelated}:inbox"]


def test_the_archiver_finishes_a_large_withdrawal_without_any_record(site, topic, monkeypatch):
    id, people = f"shop:{topic}", [f"{topic}-{n}" for n in range(12)]
    site.stores.inbox.add([item_of(id, each, datetime.now(UTC)) for each in people])
    monkeypatch.setattr(withdrawals, "PAGE", 1)
    with Schedules(site.settings) as schedules:
        assert withdraw_items(site.stores, schedules, id, dry_run=True) is Withdrawal.BEGUN
        assert withdraw_items(site.stores, schedules, id, dry_run=False).took_effect
    eventually(lambda: not any(inbox(site, each) for each in people), "every item is deleted")
    site.light.cancel(id, withdraw=True)


@pytest.mark.slow
@pytest.mark.parametrize("forgotten", [False, True])
def test_a_digests_letter_and_inbox_item_go_with_its_last_item(site, forgotten):
    steps = 'steps = [{ send = ["inbox", "sms"] }]'
    who, workflow = site.someone(), site.workflow(f"{DIGEST}\n{steps}", files=INBOX)
    site.sandbox.script(who.sms, then=Answer(status=400))
    first, second, digest = digest_of_two(site, who, workflow)
    (row,) = eventually(lambda: site.stores.dead_letters.get(f"{digest}:sms"), "the letter", 60)
    eventually(lambda: inbox(site, who.id), "the item")
    if forgotten:
        site.until_state(digest, "routed")
        purge_records(site)
        site.stores.digests.erase(person_key(who.id))
        site.forget(digest, f"{digest}:sms", f"{digest}:inbox", first, run_of(first, who.id))

    with pytest.raises(TooLate, match=f"inbox item stays.*{digest}:sms is already rendered"):
        site.light.cancel(run_of(first, who.id), withdraw=True)
    assert letter_cancellations([row.letter], site.stores) == [None]
    assert inbox(site, who.id) == [f"{digest}:inbox"]
    site.light.cancel(second, withdraw=True)
    assert [each.value for each in letter_cancellations([row.letter], site.stores)] == [second]
    assert inbox(site, who.id) == []


@pytest.mark.slow
def test_an_item_can_be_cancelled_between_the_steps_of_its_digest(site):
    steps = 'steps = [{ send = ["email"], until = "delivered", wait = "1h" }, { send = ["sms"] }]'
    files = {"sms.txt": "{% for item in items %}{{ item.code }}{% endfor %}"}
    who = site.someone()
    first, _, digest = digest_of_two(site, who, site.workflow(f"{DIGEST}\n{steps}", files=files))
    site.until_state(f"{digest}:email", "sent")
    site.light.cancel(run_of(first, who.id))
    site.stores.runs.remember_receipts([(digest, f"{digest}:email", False)])
    site.until_state(f"{digest}:sms", "sent")
    assert [each.body for each in site.accepted(who.sms)] == ["b"]
    site.light.cancel(run_of(first, who.id))


def test_a_replays_priority_replaces_the_urgency_of_a_large_broadcast(site):
    who = site.someone("email")
    id = site.light.broadcast(site.workflow(SMS_ONLY), CODE, people=[who.id]).id
    (row,) = eventually(lambda: site.stores.dead_letters.get(run_of(id, who.id)), "the letter")
    row.letter.notification["priority"] = "bulk"
    row.letter.notification["via"]["urgent"] = True
    for priority, expected in (("own", ("bulk", True)), ("normal", ("normal", False))):
        request = ReplayRequest(wanted=(row.seq,), actor="test", priority=priority)
        sent = read_letter(row, request, site.settings, datetime.now(UTC)).notification
        assert (sent.priority, sent.is_urgent) == expected


@pytest.mark.promise
def test_a_person_with_the_placeholder_as_their_id_owns_no_broadcast(site, topic):
    workflow, later = site.workflow(SMS_ONLY), datetime.fromisoformat(LATER)
    scheduled = site.light.broadcast(workflow, CODE, topics=topic, send_at=later).id
    routed = site.light.broadcast(workflow, CODE, topics=topic).id
    cli(site, "cancel", "--label", f"doc={topic}", "--for", "1m", "--yes")
    dead = site.light.broadcast(workflow, CODE, topics=topic, labels={"doc": topic}).id
    own = site.client.send_to(AUDIENCE_RECIPIENT, workflow, CODE)
    for id, state in ((routed, "routed"), (dead, "cancelled"), (own, "failed")):
        site.until_archived(id, state)

    theirs = json.loads(cli(site, "privacy", "show", f"person:{AUDIENCE_RECIPIENT}", "--reveal"))
    assert [each["id"] for each in theirs["records"] + theirs["dead_letters"]] == [own, own]
    assert theirs["schedules"] == []
    site.light.erase_person(AUDIENCE_RECIPIENT)
    site.stores.erasures.mark_checked(0)
    eventually(site.stores.erasures.checked, "the archiver has checked the letters again")
    assert site.light.broadcast_status(scheduled).state == "scheduled"
    assert site.stores.dead_letters.get(dead)
    assert [bool(site.stores.records.get(id)) for id in (routed, own)] == [True, False]


def test_the_fake_cancels_a_broadcast_and_an_event_by_their_ids():
    fake = FakeClient("shop")
    id = fake.broadcast("news", CODE, people=["ada"]).id
    fake.cancel(id)
    assert fake.broadcast_status(id).runs == {"cancelled": 1}
    fake.cancel_broadcast(id, withdraw=True)
    fake.tenants.put("acme")
    fake.cancel(fake.send_event("acme", "invoice.paid").id)


@pytest.mark.slow
def test_a_shared_inbox_item_stays_after_a_withdrawal_and_a_later_cancellation(site):
    who = site.someone()
    workflow = site.workflow(f'{DIGEST}\nsteps = [{{ send = ["inbox"] }}]', files=INBOX)
    first, second, digest = digest_of_two(site, who, workflow)
    eventually(lambda: inbox(site, who.id), "the item", 60)
    assert "stay unchanged" in cli(site, "broadcast", "cancel", first, "--withdraw", "--yes")
    site.light.cancel_broadcast(second)
    assert not any(withdrawals.withdraw_pages(first, site.stores))
    assert inbox(site, who.id) == [f"{digest}:inbox"]


@pytest.mark.slow
def test_a_failed_digest_whose_items_are_cancelled_can_be_replayed_deliberately(site):
    who = site.someone("email")
    first, second, digest = digest_of_two(site, who, site.workflow(f"{DIGEST}\n{SMS_ONLY}"))
    (row,) = eventually(lambda: site.stores.dead_letters.get(digest), "the letter", 60)
    site.light.cancel(first)
    site.light.cancel(run_of(second, who.id))
    assert all(letter_cancellations([row.letter], site.stores))
    site.people.update(who.id, sms=who.sms)
    cli(site, "dead", "replay", digest, "--yes")
    assert eventually(lambda: site.accepted(who.sms), "the SMS", 60)[0].body == "Code b"

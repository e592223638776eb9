"""RabbitMQ loses its messages: what ``notify recover`` says of each kind, and what a repeat
does."""

import json
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest

from notify import Topics
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.core.kinds import Kind
from notify.core.message import Envelope
from notify.maintenance.doctor import queue_notes as doctor
from notify.stores.archive import RecordFilter
from notify.stores.archive.records.writing import delete_records
from notify.stores.ledger.claims import ClaimTerms
from notify.testing.sandbox import Answer
from tests.maintenance.recovery.losing_site import running_site, site
from tests.support.deployment import sms
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.digests import send_item, until_all_listed, write_digest
from tests.support.workflows.kind_rows import ROWS
from tests.support.workflows.people_site import Someone, sms_then_email
from tests.support.workflows.waiting_places import make_due

__all__ = ["running_site", "site"]
pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

PARENTS = (Kind.RUN, Kind.DIGEST, Kind.BROADCAST, Kind.EVENT)


def sent(site, *kinds, state="sent"):
    families = [ROWS[kind](site, state) for kind in kinds]
    for each in families:
        each.send()
    return families


def repeat(family):
    leaf = family.leaf
    family.send()
    family.leaf = leaf
    assert family.response["duplicate"]
    return family.response["state"]


def status(site, id):
    return json.loads(site.deployment.cli("status", id, "--json").stdout)


def assert_reports_its_lost_leaf(family):
    found = status(family.site, family.request)
    assert found["state"] == "routed" and not found["advice"]["text"].startswith("nothing")
    named = [(each["id"], each["state"], each["reason"]) for each in found["attention"]]
    assert named == [(family.leaf, "failed", "lost")]
    assert "queued" not in found["descendants"]
    assert (
        "new id" not in found["advice"]["text"] + status(family.site, family.leaf)["advice"]["text"]
    )
    assert repeat(family) == "routed"


def test_a_queued_request_of_each_kind_is_reported_and_its_repeat_is_sent_once(site):
    families = sent(site, Kind.PLAIN, *PARENTS)
    expected = {each.request: "end_lost" for each in families}
    queues = [f"notify.{name}.normal" for name in ("email", "person", "webhook")]
    assert "notify recover" in site.losses.recreate(*queues)
    later = sent(site, Kind.PLAIN)
    assert status(site, families[0].id)["advice"]["command"] == "notify recover"

    before = site.losses.contents()
    assert site.losses.recover() == expected
    assert site.losses.contents() == before
    assert doctor.check(site.settings)[0].severity.name == "CRITICAL"
    assert site.losses.recover("--yes") == expected
    assert "Client" in site.losses.report["notes"][0]
    assert doctor.check(site.settings)[0].severity.name == "FINE"
    assert site.losses.recover("--yes") == {}

    listed = site.stores.records.find(RecordFilter(state=("failed",))).records
    assert expected.keys() <= {each.id for each in listed if each.reason == "lost"}
    for each in families:
        found = each.status(each.request)
        assert (found["state"], found["reason"], found["needs_attention"]) == (
            "failed",
            "lost",
            True,
        )
        assert [repeat(each), repeat(each)] == ["queued", "queued"]
    site.start_worker()
    for each in (*families, *later):
        each.settle()
        assert each.arrivals() == 1
        assert not each.status(each.request)["needs_attention"]


def test_what_waited_for_a_retry_is_lost_with_its_delay_queue(site):
    site.start_worker()
    plain, callback, *parents = made = sent(
        site, Kind.PLAIN, Kind.CALLBACK, *PARENTS, state="waiting"
    )
    for each in made:
        each.settle()
        each.respond("sent")

    site.losses.recreate("notify.email.normal")
    assert site.losses.recover("--yes") == {}
    site.losses.recreate("notify.delay.normal.3600s")
    lost = {each.leaf: "end_lost" for each in made}
    assert site.losses.recover("--yes") == lost | {callback.id: "resend_callback"}

    for each in parents:
        assert_reports_its_lost_leaf(each)
    assert repeat(plain) == "queued"
    site.start_worker()
    assert [site.until_archived(e.id, "sent").generation for e in (plain, callback)] == [2, 2]
    for each in parents:
        site.until_archived(each.leaf, "sent")
    assert [each.arrivals() for each in made] == [1] * 6


def test_a_message_that_no_worker_saw_is_found_through_its_parent(site):
    site.deployment.worker("person")
    families = sent(site, Kind.RUN, Kind.DIGEST, Kind.BROADCAST)
    site.deployment.until_depth("notify.email.normal", 3)
    families[1].find_ids()
    assert site.losses.lose_and_recover() == {each.leaf: "end_lost" for each in families}
    for each in families:
        assert_reports_its_lost_leaf(each)
    site.start_worker()
    for each in families:
        each.settle()
        assert (each.arrivals(), each.status(each.request)["needs_attention"]) == (1, False)


def test_a_delivery_that_no_worker_saw_is_found_through_its_event(site):
    site.start_worker()
    (event,) = sent(site, Kind.EVENT, state="waiting")
    event.settle()
    site.forget(event.leaf)
    with site.stores.database.writing() as connection:
        delete_records(connection, [event.leaf])
    assert site.losses.lose_and_recover() == {event.leaf: "end_lost"}
    assert_reports_its_lost_leaf(event)
    event.respond("sent")
    site.start_worker()
    site.until_archived(event.leaf, "sent")


def test_a_reopened_broadcast_reaches_its_first_audience_once(site):
    """Its runs go to the bulk queue, which has no worker until the loss."""
    topic, workflow = "many", site.workflow('steps = [{ send = ["email"] }]')
    ids = sorted((f"member{number}" for number in range(501)), key=person_key)
    for id in (ids[0], ids[-1], "latecomer"):
        site.people.put(id, email=f"{id}@example.com")
    with Topics(site.settings) as topics:
        topics.change(topic, add=ids)
        send = partial(site.client.broadcast, workflow, {"code": "7"}, id="many", topics=[topic])
        send(exclude=ids[1:-1], priority="urgent")
        site.deployment.worker("person", "urgent")
        site.deployment.until_depth("notify.person.bulk", 2)
        first = run_id("many", person_key(ids[0]))
        assert site.losses.lose_and_recover() == {"many": "end_lost", first: "end_lost"}
        topics.change(topic, add=["latecomer"])

    send(exclude=ids[1:-1], priority="urgent")
    site.start_worker()
    site.start_worker("urgent")
    done = {"routed": 2, "sent": 2}
    eventually(lambda: status(site, "many")["descendants"] == done, "both emails", 60)
    assert status(site, "many")["state"] == "routed"
    received = [len(site.accepted(f"{id}@example.com")) for id in (ids[0], ids[-1], "latecomer")]
    assert received == [1, 1, 0]


def test_a_reopened_run_neither_repeats_a_step_nor_skips_one_that_was_lost(site):
    workflow = site.workflow(sms_then_email("delivered"))
    between, unsent = site.someone(), site.someone()
    site.deployment.worker("person")
    sender = site.deployment.worker("sms")
    site.send(between, workflow)
    site.deployment.until_sent(f"{between.run}:sms")
    sender.stop()
    site.send(unsent, workflow)
    site.until_state(unsent.run, "waiting")
    lost = (between.run, unsent.run, f"{unsent.run}:sms")
    assert site.losses.lose_and_recover() == dict.fromkeys(lost, "end_lost")

    site.stores.runs.remember_receipts([(between.run, f"{between.run}:sms", False)])
    site.start_worker()
    for who in (between, unsent):
        site.send(who, workflow)
    site.deployment.until_sent(f"{between.run}:email")
    site.deployment.until_sent(f"{unsent.run}:sms")
    site.losses.drain("sms", "email")
    got = [(len(site.accepted(e.sms)), len(site.accepted(e.email))) for e in (between, unsent)]
    assert got == [(1, 1), (1, 0)]


@pytest.mark.parametrize("when", ["before", "after"])
def test_a_repeat_does_not_undo_a_cancellation_or_an_erasure(site, when):
    kinds = Kind.PLAIN, Kind.RUN, Kind.BROADCAST
    by_id, by_label = (sent(site, *kinds, Kind.EVENT) for _ in range(2))
    erased = sent(site, *kinds)
    if when == "after":
        assert {*site.losses.lose_and_recover().values()} == {"end_lost"}
    for each in by_id:
        each.cancel_by_id()
    for each in by_label:
        each.cancel_by_label()
    for each in erased:
        each.call("DELETE", f"people/{each.who.id}")
        each.prepare()  # the same id and address may sign up again
    if when == "before":
        found = site.losses.lose_and_recover()
        assert [id for id, action in found.items() if action != "end_stopped"] == [erased[-1].id]

    for each in (*by_id, *by_label):
        found = each.status(each.id)
        assert (found["state"], found["needs_attention"]) == ("cancelled", False)
    for each in (*by_id, *by_label, *erased):
        repeat(each)
    site.start_worker()
    for id in (erased[0].id, erased[1].id, erased[2].leaf.removesuffix(":email")):
        site.until_state(id, "skipped")
    for each in by_label:
        site.until_archived(each.id, "cancelled")
    assert not any(each.arrivals() for each in (*by_id, *by_label, *erased))


def test_of_a_message_that_turns_up_and_its_repeat_one_is_sent(site):
    alone, *repeated = made = sent(site, Kind.PLAIN, Kind.PLAIN, Kind.RUN, Kind.EVENT)
    assert len(site.losses.recover("--lost-before", "now", "--yes")) == len(made)
    for each in repeated:
        repeat(each)
    site.start_worker()
    for each in made:
        each.settle()
    site.losses.drain("person", "email", "webhook")
    assert [each.arrivals() for each in made] == [1, 1, 1, 1]
    assert alone.status(alone.id)["state"] == "sent"


def test_a_send_that_was_in_flight_is_unknown_and_its_repeat_only_a_dead_letter(site):
    who = Someone()
    message = sms(recipient=who.sms, id=f"shop:{who.run}")
    site.ledger.claim(Envelope(notification=message), "dead", ClaimTerms(lease=60, retention=900))
    assert site.losses.lose_and_recover() == {message.id: "end_unknown"}
    assert status(site, message.id)["advice"]["text"].startswith("find out whether it arrived")

    body = {"id": who.run, "channel": "sms", "recipient": who.sms, "body": message.body}
    assert site.shop.call("POST", "notifications", body).json()["state"] == "unknown"
    site.client.send(message)
    site.start_worker()
    (row,) = eventually(lambda: site.stores.dead_letters.get(message.id), "its dead letter")
    assert (row.letter.reason, status(site, message.id)["state"]) == ("unknown_outcome", "unknown")
    assert not site.accepted(who.sms)
    assert site.deployment.cli("dead", "replay", message.id, "--unknown", "--yes").returncode == 0
    site.deployment.until_sent(message.id)


def test_a_reopened_notification_has_its_whole_time_for_retries(site):
    who, long_ago = Someone(), datetime.now(UTC) - timedelta(days=2)
    message = sms(recipient=who.sms, id=who.run)
    envelope = Envelope(notification=message, first_queued=long_ago)
    site.ledger.release(
        who.run, site.ledger.claim(envelope, "a", ClaimTerms(lease=9, retention=900))
    )
    assert site.losses.lose_and_recover() == {who.run: "end_lost"}
    site.sandbox.script(who.sms, Answer(status=500))
    site.client.send(message)
    site.start_worker()
    record = site.until_archived(who.run, "sent")
    assert (record.created_at, record.generation, len(record.attempts)) == (long_ago, 2, 1)


def test_a_send_at_is_lost_only_once_it_has_fired(site):
    def post(who, at):
        body = {"id": who.run, "channel": "sms", "recipient": who.sms, "body": "A", "send_at": at}
        return site.shop.call("POST", "notifications", body).json()["state"]

    fired, overdue = Someone(), Someone()
    beat = site.deployment.start("beat")
    assert post(fired, at := (datetime.now(UTC) + timedelta(seconds=2)).isoformat()) == "scheduled"
    site.deployment.until_depth("notify.sms.normal", 1)
    beat.stop()
    due = datetime.now(UTC) + timedelta(seconds=2)
    assert post(overdue, due.isoformat()) == "scheduled"
    eventually(lambda: datetime.now(UTC) > due, "its time")

    found = site.losses.lose_and_recover()
    assert [id for id, action in found.items() if action != "will_send"] == [f"shop:{fired.run}"]
    assert post(fired, at) == "queued"
    site.start_worker()
    site.deployment.until_sent(f"shop:{fired.run}")
    assert site.shop.call("DELETE", f"notifications/{overdue.run}").status_code == 204


def test_a_new_item_avoids_a_digest_whose_timer_is_gone_and_the_old_one_is_published_again(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "2h"')
    site.start_worker()
    site.until_state(old := send_item(site, who, workflow, 1), "routed")
    lost = site.stores.digests.membership(old).digest
    site.until_archived(lost.id, "waiting")
    site.losses.recreate("notify.delay.normal.3600s")

    site.start_worker()
    new = send_item(site, who, workflow, 2)
    digest = eventually(lambda: site.stores.digests.membership(new), "its digest").digest
    make_due(site, digest.id)
    until_all_listed(site, who, [2])
    make_due(site, lost.id)
    assert site.losses.recover("--yes") == {lost.id: "republish_digest"}
    until_all_listed(site, who, [1, 2])
    assert not status(site, old)["needs_attention"]


def test_an_item_that_was_lost_with_its_digest_joins_another(site):
    who, workflow = site.someone(), write_digest(site, 'wait = "1s"')
    worker = site.start_worker()
    site.until_state(send_item(site, who, workflow, 1, id=who.run), "waiting")
    worker.kill()
    lost = site.stores.digests.membership(who.run).digest.id
    # As release 0.5 stores it, so that it cannot be published again.
    site.stores.redis.client.hdel(f"{site.deployment.prefix}:digest:{lost}", "route")
    assert site.losses.lose_and_recover() == {who.run: "end_lost", lost: "end_lost"}
    send_item(site, who, workflow, 1, id=who.run)
    site.start_worker()
    until_all_listed(site, who, [1])
    assert not status(site, who.run)["needs_attention"]


def test_a_failure_whose_dead_letter_was_lost_is_recorded_and_a_repeat_brings_the_letter(site):
    site.archiver.stop()
    site.start_worker()
    (family,) = sent(site, Kind.PLAIN, state="failed")
    site.deployment.until_depth("notify.dead", 1)
    try:
        assert site.losses.lose_and_recover()[family.id] == "record_failure"
    finally:
        site.archiver = site.deployment.archiver()
    reason = site.until_archived(family.id, "failed").reason
    assert repeat(family) == "failed"
    site.start_worker()
    assert family.letter(family.id).letter.reason == reason == "refused"


def test_the_application_gets_a_callback_and_the_record_expires(site):
    who, path = Someone(), site.config / "callbacks.toml"
    secret = f'secret_file = "{site.deployment.directory}/callback-secret"'
    path.write_text(
        f'{path.read_text()}[shop]\nurl = "{site.sandbox.http_url}/hook/shop"\n{secret}\n'
    )
    key = site.deployment.api_key("told", "--callback", "shop")
    shop = Application(site.deployment.api_url, key)
    site.archiver.stop()
    next(each for each in site.deployment.processes if each.log.name.startswith("api")).stop()
    site.archiver, _ = site.deployment.archiver(), site.deployment.api()
    body = {"id": who.run, "channel": "sms", "recipient": who.sms, "body": "A"}
    id = shop.call("POST", "notifications", body).json()["id"]
    site.losses.lose_and_recover()
    site.start_worker()
    (request,) = eventually(lambda: site.accepted("/hook/shop"), "the callback")
    assert {"id": id, "state": "failed", "reason": "lost"}.items() <= json.loads(request.body)[
        "data"
    ].items()
    site.stores.records.purge(datetime.now(UTC))
    assert not site.stores.records.get(id)


def test_the_repeat_of_an_erased_persons_send_at_is_not_stored_again(site):
    who, at = site.someone(), (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    body = {"id": who.run, "channel": "sms", "recipient": who.sms, "body": "A", "send_at": at}
    assert site.shop.call("POST", "notifications", body).status_code == 202
    assert site.shop.call("DELETE", f"people/{who.id}").status_code == 204
    assert site.losses.lose_and_recover() == {}
    assert site.shop.call("POST", "notifications", body).json()["state"] == "cancelled"
    assert site.shop.get(who.run).status_code == 404


def test_what_was_cancelled_by_application_or_recipient_is_not_reported_as_lost(site):
    (early,) = sent(site, Kind.BROADCAST)
    early.command("cancel", "--application", "shop", "--yes")
    plain, run, other = sent(site, Kind.PLAIN, Kind.RUN, Kind.PLAIN)
    for recipient in (plain.who.email, f"person:{run.who.id}"):
        plain.command("cancel", "--recipient", recipient, "--yes")
    stopped = {each.id: "end_stopped" for each in (early, plain, run)}
    assert site.losses.lose_and_recover() == stopped | {other.id: "end_lost"}
    other.command("cancel", "--recipient", other.who.email, "--yes")
    assert other.status(other.id)["state"] == "cancelled"


def test_a_repeat_before_the_recovery_keeps_its_first_time(site):
    cancelled, erased = made = sent(site, Kind.PLAIN, Kind.RUN)
    cancelled.cancel_by_label()
    erased.call("DELETE", f"people/{erased.who.id}")
    erased.prepare()
    site.losses.purge()
    for each in made:
        repeat(each)
    site.start_worker()
    site.until_archived(cancelled.id, "cancelled")
    site.until_state(erased.id, "skipped")
    assert not cancelled.arrivals() + erased.arrivals()


def test_a_repeat_that_is_lost_too_is_reported_again(site):
    (family,) = sent(site, Kind.PLAIN)
    for _ in range(2):
        assert site.losses.lose_and_recover() == {family.id: "end_lost"}
        assert repeat(family) == "queued"
    site.start_worker()
    assert site.until_archived(family.id, "sent").generation == 3


def test_a_cancelled_callback_is_not_published_again(site):
    site.deployment.worker("email")
    cancelled, wanted = made = sent(site, Kind.CALLBACK, Kind.CALLBACK)
    for each in made:
        each.find_ids()
    callbacks = site.stores.records.callbacks
    eventually(lambda: all(callbacks(e.request)[0].published_at for e in made), "the callbacks")
    cancelled.cancel_by_id()
    assert site.losses.lose_and_recover() == {wanted.id: "resend_callback"}
    site.start_worker()
    site.until_archived(wanted.id, "sent")


def test_a_lost_replay_can_be_replayed_again(site):
    site.start_worker()
    (family,) = sent(site, Kind.PLAIN, state="failed")
    family.settle()
    family.recover()
    site.losses.stop_workers()
    family.command("dead", "replay", family.id, "--yes")
    assert site.losses.lose_and_recover() == {family.id: "end_lost"}
    family.command("dead", "replay", family.id, "--yes")
    site.start_worker()
    assert (site.until_archived(family.id, "sent").generation, family.arrivals()) == (3, 1)


def test_a_files_lost_rows_are_reported_and_sent_without_repeating_the_others(site, tmp_path):
    early, lost, cancelled = people = [Someone() for _ in range(3)]
    rows = [f"email,{early.email},A,B", f"sms,{lost.sms},,B", f"sms,{cancelled.sms},,B"]
    (file := tmp_path / "rows.csv").write_text("\n".join(["channel,recipient,subject,body", *rows]))
    cli = site.deployment.cli
    site.deployment.worker("email")
    assert cli("send", "--file", str(file), "--name", "rows", "--yes").returncode == 0
    site.deployment.until_sent("rows:2")
    assert cli("cancel", "rows:4", "--yes").returncode == 0
    assert site.losses.lose_and_recover() == {"rows": "check_batch"}
    command = site.losses.report["repairs"][0]["detail"].partition(
        "2 of its rows are lost: notify "
    )[2]
    assert cli(*command.split()).returncode == 0
    site.start_worker()
    site.deployment.until_sent("rows:3")
    site.until_archived("rows:4", "cancelled")
    site.deployment.until_depth("notify.email.bulk", 0)
    site.losses.stop_workers()
    assert [len(site.accepted(e.email) + site.accepted(e.sms)) for e in people] == [1, 1, 0]

    site.ledger.mark_loss(site.ledger.partitions.all)
    assert "could be sent again" in cli(*command.split()).stderr

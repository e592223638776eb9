"""Replies that acknowledge a sequence, and the callback that reports any acknowledgement."""

import json
from datetime import timedelta
from unittest.mock import Mock

import pytest
import requests
from notify_client import AcknowledgedEvent, DeclinedEvent

from notify.archiver.changes import ChangeKeeper
from notify.archiver.reply_texts import ReplyRelay
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.core.time.clock import site_now
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores.archive.acknowledgements import purge_acknowledgements
from notify.stores.archive.callbacks import (
    published_callbacks,
    requeue_callbacks,
    waiting_callbacks,
)
from notify.stores.archive.schema import CALLBACKS
from notify.web.api.callback_schema import AcknowledgedEventBody, DeclinedEventBody
from tests.support.deployment import sms
from tests.support.providers import whatsapp_events as meta
from tests.support.waiting import eventually
from tests.support.workflows.people_site import write_workflow
from tests.support.workflows.sequences_site import write_sms_workflow
from tests.workflows.sequences.answering_site import LATER, answering_site
from tests.workflows.sequences.reply_values import reply_text

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SETTINGS = '[suppressions]\nstart_words = ["START", "YES"]\n'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with answering_site(tmp_path_factory.mktemp("replies"), servers, SETTINGS) as site:
        site.people.start_worker("urgent")
        yield site


def send(site, who, **fields):
    site.deployment.send(message := sms(recipient=who.sms, **fields))
    site.until_sent(message.id)


def report_of(site, plan):
    (event,) = eventually(lambda: site.reports(plan), "the callback")
    return event


@pytest.mark.promise
def test_with_two_incidents_open_only_the_code_says_which_is_meant(site):
    ada = site.someone()
    older, newer = site.asked(ada), site.asked(ada)
    assert site.reply(ada, "YES").text == "YES"
    assert (site.ending(older), site.ending(newer)) == (None, None)
    code = site.people.accepted(ada.sms)[0].body.split()[1]
    site.reply(ada, f"yes, {code}.")
    # One pair in 9,000 has the same code, which acknowledges neither.
    assert (site.ending(older) is not None) is (older.code != newer.code)
    assert site.ending(newer) is None


@pytest.mark.promise
@pytest.mark.parametrize("between", ["urgent code", "secret template", "question"])
def test_a_login_code_in_between_does_not_swallow_a_bare_word_but_a_question_does(site, between):
    ada = site.someone()
    plan = site.asked(ada)
    if between == "secret template":
        write_sms_workflow(site.people.config, "login", declaration="secret = true")
        site.people.client.send_to(ada.id, "login", id=ada.run)
        site.until_sent(f"{ada.run}:sms")
    else:
        send(site, ada, body=between, priority="normal" if between == "question" else "urgent")
    site.reply(ada, "Got it!")
    assert (site.ending(plan) is None) is (between == "question")
    site.reply(ada, f"got it {plan.code}")
    assert (site.ending(plan).how, site.ending(plan).step) == ("reply", "ask")
    assert site.shop.steps(plan.id)["later"] == ("cancelled", "acknowledged")


def test_a_code_counts_only_from_a_number_that_got_a_step_and_not_after_a_cancellation(site):
    ada, bo = site.someone(), site.someone()
    plan, _ = site.asked(ada), site.asked(bo)
    site.reply(bo, f"YES {plan.code}")
    assert site.ending(plan) is None
    assert site.shop.cancel_sequence(plan.id).ok
    site.reply(ada, f"YES {plan.code}")
    assert site.ending(plan) is None


@pytest.mark.promise
def test_a_no_after_a_yes_cancels_every_step_and_is_reported_once(site):
    ada, spared = site.someone(), f"{LATER}; even_if_acknowledged = true"
    plan = site.asked(ada, "ask", spared, callback="desk", labels={"visit": "7"})
    for text in ("Got it", "No, sorry", "NO", "Got it"):
        site.reply(ada, text)
    status = site.shop.sequence(plan.id).json()
    assert (status["state"], status["declined"]["step"]) == ("cancelled", "ask")
    assert site.shop.steps(plan.id)["later"] == ("cancelled", "cancelled")
    assert "declined by reply, at step ask" in site.deployment.cli("status", plan.id).stdout
    assert report_of(site, plan).how == "reply"
    (event,) = eventually(lambda: site.reports(plan, "declined"), "the callback")
    assert isinstance(event, DeclinedEvent)
    assert (event.step, event.role, event.labels) == ("ask", None, {"visit": "7"})
    (body,) = (e.body for e in site.people.sandbox.received("/hook/desk") if ".declined" in e.body)
    assert DeclinedEventBody.model_validate_json(body).data.id == plan.id


def test_neither_a_role_s_no_nor_a_cancellation_is_a_decline(site):
    ada, bo = site.someone(), site.someone()
    plan = site.asked(ada, 'ask role = "desk"', LATER, roles={"desk": bo.id}, callback="desk")
    site.reply(bo, "NO")
    assert site.shop.sequence(plan.id).json()["state"] == "running"
    assert site.shop.cancel_sequence(plan.id).ok
    later = site.asked(bo, callback="desk")
    site.reply(bo, "Got it")
    report_of(site, later)
    assert site.shop.sequence(plan.id).json()["declined"] is None
    assert site.reports(plan, "declined") == []


def test_a_subscriber_of_a_step_s_topic_can_acknowledge(site):
    ada, bo = site.someone(), site.someone()
    assert site.shop.call("POST", "topics/ward/subscribers", {"add": [bo.id]}).ok
    plan = site.start(ada, 'ask topic = "ward"', LATER, callback="desk", labels={"bed": "4"})
    (message,) = eventually(lambda: site.people.accepted(bo.sms), "the topic's step")
    site.until_sent(f"{run_id(f'{plan.id}:ask', person_key(bo.id))}:sms")
    site.reply(bo, f"YES {message.body.split()[1]}")
    event = report_of(site, plan)
    assert (event.how, event.step, event.role, event.labels) == ("reply", "ask", None, {"bed": "4"})


@pytest.mark.parametrize("answer", [meta.tapped, meta.typed])
def test_a_reply_on_whatsapp_acknowledges(site, answer):
    steps, files = 'steps = [{ send = ["whatsapp"] }]', {"whatsapp.txt": "Are you coming?"}
    files["template.toml"] = 'description = "Test"\n'
    files |= dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt"), "-")
    write_workflow(site.people.config, "chat", steps, files=files)
    ada = site.someone()
    site.people.people.put(ada.id, sms=ada.sms, whatsapp=ada.sms)
    plan = site.start(ada, "chat", LATER)
    site.until_sent(f"{plan.id}:chat:whatsapp")
    site.reply_on_whatsapp(ada, answer(ada.sms, "Got it"))
    assert site.ending(plan).how == "reply"


def test_an_acknowledgement_changes_no_opt_out_that_the_reply_would_not_change_anyway(site):
    ada = site.someone()
    plan = site.asked(ada)
    assert site.reply(ada, "STOP").keyword == "stop"
    assert site.ending(plan) is None
    assert site.reply(ada, f"YES {plan.code}").keyword is None
    assert site.ending(plan) and site.stores.suppressions.get("sms", ada.sms)
    bo = site.someone()
    plan = site.asked(bo)
    assert site.reply(bo, "YES").keyword == "start"
    assert site.ending(plan)


def test_a_vendor_s_repeat_acknowledges_no_later_sequence(site):
    ada = site.someone()
    site.post_reply(ada, "Got it", id="once")
    eventually(lambda: site.replies_of(ada), "the reply")
    plan = site.asked(ada)
    site.post_reply(ada, "Got it", id="once")
    site.reply(ada, "something else")
    assert site.ending(plan) is None
    assert [each.text for each in site.replies_of(ada)] == ["Got it", "something else"]


@pytest.mark.promise
def test_a_reply_stays_queued_and_unforwarded_until_its_acknowledgement_is_written(site):
    ada = site.someone()
    plan = site.asked(ada)
    reply = reply_text("Got it", sender=ada.sms, at=site_now())
    failing = Mock(side_effect=LedgerUnavailable("down"))
    with pytest.raises(StoreUnavailable):
        ReplyRelay(site.stores, ArchiverMetrics(), failing).add([reply])
    site.reply(ada, "something else")
    assert len(site.replies_of(ada)) == 1
    with site.without_archiver():
        site.post_reply(ada, "Got it")
    eventually(lambda: site.ending(plan), "the acknowledgement")


@pytest.mark.promise
def test_the_callback_reports_the_first_acknowledgement_once(site):
    ada, bo = site.someone(), site.someone()
    steps, labels = ('ask role = "backup"', LATER), {"incident": "7"}
    plan = site.asked(ada, *steps, roles={"backup": bo.id}, labels=labels, callback="desk")
    assert requests.post(site.link(plan), timeout=30).ok
    site.shop.acknowledge(plan.id)
    assert report_of(site, plan) == AcknowledgedEvent(
        id=plan.id,
        state="acknowledged",
        sequence=0,
        at=site.ending(plan).at,
        channel="person",
        sequence_name=plan.sequence,
        started_at=plan.started_at,
        how="link",
        step="ask",
        role="backup",
        labels=labels,
    )
    (body,) = (
        e.body for e in site.people.sandbox.received("/hook/desk") if f'"{plan.id}"' in e.body
    )
    AcknowledgedEventBody.model_validate_json(body)
    assert (
        json.loads(body)["data"].keys()
        == AcknowledgedEventBody.model_fields["data"].annotation.model_fields.keys()
    )
    # As after a crash between the publish and its mark.
    eventually(lambda: not waiting_callbacks(site.stores.database, ["desk"], 1), "the marks")
    requeue_callbacks(site.stores.database, CALLBACKS, published(site))
    eventually(lambda: not waiting_callbacks(site.stores.database, ["desk"], 1), "the repeats")
    site.reply(bo, f"YES {plan.code}")
    assert len(site.reports(plan)) == 1


def published(site):
    pages = published_callbacks(site.stores.database, CALLBACKS)
    return [seq for page in pages for seq, _, _ in page.values()]


@pytest.mark.promise
def test_the_callback_follows_later_whoever_archives_the_ending_and_only_if_it_is_listed(site):
    with site.without_archiver():
        unlisted = site.start(site.someone(), app=site.quiet, callback="quiet")
        plan = site.start(site.someone(), LATER, callback="desk", labels={"visit": "7"})
        assert site.quiet.acknowledge(unlisted.id).ok and site.shop.acknowledge(plan.id).ok
        ChangeKeeper(site.stores.change_sync, site.stores.database, archiver=False).catch_up()
        purge_acknowledgements(site.stores.database, site_now() + timedelta(days=1), lambda: False)
        assert published(site) == []
    event = report_of(site, plan)
    assert (event.how, event.by, event.step) == ("api", "API key desk", None)
    assert event.labels == {"visit": "7"}
    eventually(lambda: not waiting_callbacks(site.stores.database, ["quiet"], 1), "the outbox")
    assert unlisted.id not in [each.id for each in site.events("acknowledged", "quiet")]


def test_the_callback_has_the_labels_of_a_step_that_is_still_queued(site):
    site.worker.stop()
    try:
        plan = site.start(site.someone(), "ask", callback="desk", labels={"visit": "8"})
        before = len(published(site))
        assert site.shop.acknowledge(plan.id).ok
        eventually(lambda: len(published(site)) > before, "the callback is queued")
    finally:
        site.worker = site.people.start_worker()
    assert report_of(site, plan).labels == {"visit": "8"}


def test_an_example_of_the_event_can_be_posted(site):
    done = site.deployment.cli("callback", "test", "quiet", "--state", "acknowledged")
    assert done.returncode == 0, done.stdout + done.stderr
    assert [each.labels for each in site.events("acknowledged", "quiet")] == [{"test": "true"}]

"""Runs from the client to the sandbox, with a worker, the archiver and the API for receipts."""

import json
from datetime import UTC, datetime, timedelta

import pytest
from notify_client import Client as LightClient

from notify.core.directory.person import person_key
from notify.core.family import message_ids
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.people_site import Someone, events, people_site, sms_then_email

pytestmark = [pytest.mark.broker, pytest.mark.redis]

ONLY_SMS = 'steps = [{ send = ["sms"] }]'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("runs"), servers) as site:
        scopes = ("--scope", "send", "--scope", "read")
        url = site.deployment.api_url
        site.shop = Application(url, site.deployment.api_key("shop", *scopes, "--scope", "people"))
        site.limited = Application(url, site.deployment.api_key("limited", *scopes))
        site.start_worker()
        site.start_worker("urgent")
        site.deployment.archiver()
        site.deployment.api()
        yield site


def cli(site, *arguments):
    ran = site.deployment.cli(*arguments)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def quiet_now():
    now = datetime.now(UTC)
    return f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}"


def letters(site, id):
    return json.loads(cli(site, "dead", "list", "--id", id, "--json"))["dead_letters"]


def test_a_run_sends_one_message_in_the_persons_language(site):
    who, workflow = site.someone(language="de-AT"), site.workflow(sms_then_email())
    site.send(who, workflow, labels={"order": "7"})
    run, message = (
        site.until_archived(who.run, "routed"),
        site.until_archived(f"{who.run}:sms", "delivered"),
    )
    assert [each.body for each in site.accepted(who.sms)] == ["Ihr Code 7"]
    assert site.sandbox.received(who.email) == []
    assert events(run) == [
        ("started", f"workflow {workflow}, in de-AT"),
        ("message", "sms"),
        ("reached", "sent"),
    ]
    assert message.labels == {
        "order": "7",
        "notify.run": who.run,
        "notify.person": person_key(who.id),
        "notify.category": "news",
        "notify.until": "sent",
    }
    assert site.stores.runs.get(who.run).steps == (), "the addresses are deleted"


def test_to_replaces_stored_fields_for_one_run(site):
    who, other = site.someone(), Someone()
    site.send(who, site.workflow(ONLY_SMS), to={"sms": other.sms}, language="de")
    site.until_state(f"{who.run}:sms", "sent")
    assert [each.body for each in site.accepted(other.sms)] == ["Ihr Code 7"]
    assert site.people.get(who.id).addresses["sms"] == who.sms


@pytest.mark.parametrize("category", ["news", "account"])
def test_only_an_optional_category_offers_to_unsubscribe(site, category):
    who = site.someone("email")
    site.send(who, site.workflow(sms_then_email(), category))
    site.until_state(f"{who.run}:email", "sent")
    (email,) = site.accepted(who.email)
    assert "https://notify.example.com/p/" in email.body
    assert ("list-unsubscribe-post" in email.headers) == (category == "news")


@pytest.mark.parametrize(
    ("answer", "wait", "why"),
    [
        (Answer(status=400), "1h", "failed"),
        (Answer(receipts="undelivered"), "1h", "undelivered"),
        (Answer(receipts="none"), "1s", "not delivered within 1s"),
    ],
)
def test_a_run_falls_back(site, answer, wait, why):
    who = site.someone()
    site.sandbox.script(who.sms, answer)
    site.send(who, site.workflow(sms_then_email("delivered", wait)))
    run = site.until_archived(who.run, "routed")
    site.until_state(f"{who.run}:email", "sent")
    # On a busy machine, an SMS may expire before a wait of one second has let it out.
    assert {("fallback", why), ("fallback", "failed")} & {*events(run)}
    assert wait == "1s" or ("fallback", why) in events(run)
    assert message_ids(run.attempts) == [f"{who.run}:sms", f"{who.run}:email"]
    assert len(site.accepted(who.email)) == 1


def test_a_delivered_receipt_ends_the_run(site):
    who = site.someone()
    site.send(who, site.workflow(sms_then_email("delivered")), priority="urgent")
    assert events(site.until_archived(who.run, "routed"))[-1] == ("reached", "delivered")
    assert site.until_archived(f"{who.run}:sms", "delivered").priority == "urgent"
    assert site.ledger.record(f"{who.run}:email") is None


def test_quiet_hours_hold_the_steps_but_neither_always_nor_urgent(site):
    workflow = site.workflow(f'quiet = "{quiet_now()}"\nalways = ["email"]\n{ONLY_SMS}')
    who, hurried = site.someone(), site.someone()
    site.send(who, workflow)
    site.send(hurried, workflow, priority="urgent")
    site.until_state(f"{hurried.run}:sms", "sent")
    site.until_state(f"{who.run}:email", "sent")
    eventually(lambda: site.ledger.record(who.run).attempt >= 3, "three evaluations")
    assert [kind for kind, _ in events(site.ledger.record(who.run))] == [
        "started",
        "message",
        "held",
    ]
    assert site.ledger.record(f"{who.run}:sms") is None

    # The person's own quiet hours take precedence.
    later = datetime.now(UTC) + timedelta(hours=5)
    site.people.update(who.id, quiet=f"{later:%H}:00-{later:%H}:01")
    site.until_state(f"{who.run}:sms", "sent")
    assert len(site.accepted(who.email)) == 1


@pytest.mark.essential
def test_a_person_who_opted_out_is_skipped_without_a_dead_letter(site):
    who = site.someone()
    site.people.set_preferences(who.id, {"news": {"sms": False, "email": False}})
    site.send(who, site.workflow(sms_then_email()))
    run = site.until_archived(who.run, "skipped")
    assert run.reason == "opted_out"
    assert run.attempts[-1]["detail"].startswith("opted out of news on ")
    assert message_ids(run.attempts) == letters(site, who.run) == []


def test_a_suppressed_address_is_passed_over(site):
    who = site.someone()
    cli(site, "suppression", "add", "sms", who.sms)
    site.send(who, site.workflow(sms_then_email()))
    assert message_ids(site.until_archived(who.run, "routed").attempts) == [f"{who.run}:email"]


def test_a_message_that_cannot_be_built_does_not_stop_the_other_steps(site):
    who = site.someone()
    site.send(who, site.workflow(sms_then_email(), files={"sms.txt": "{{ code }}" + "x" * 2000}))
    run = site.until_archived(who.run, "routed")
    assert message_ids(run.attempts) == [f"{who.run}:email"]
    assert any(detail.startswith("sms skipped: body: ") for _, detail in events(run))


def test_an_unreachable_run_is_replayed_once_the_person_is_stored(site):
    who = Someone()
    site.send(who, site.workflow(sms_then_email()))
    assert site.until_archived(who.run, "failed").reason == "unreachable"
    (letter,) = letters(site, who.run)
    assert letter["detail"] == "sms: no address; email: no address"
    site.people.put(who.id, email=who.email)
    cli(site, "dead", "replay", who.run, "--yes")
    assert site.until_archived(who.run, "routed").generation == 2
    site.until_state(f"{who.run}:email", "sent")


def test_a_dead_letter_does_not_show_the_addresses_in_to(site):
    who = Someone()
    site.send(who, site.workflow(ONLY_SMS), to={"email": who.email})
    site.until_archived(who.run, "failed")
    for command in (("dead", "show"), ("status",)):
        assert who.email not in cli(site, *command, who.run, "--json")
    assert who.email in cli(site, "dead", "show", who.run, "--json", "--reveal")


def test_a_waiting_run_of_an_erased_person_is_skipped(site):
    who = site.someone(quiet=quiet_now())
    site.send(who, site.workflow(ONLY_SMS), labels={"name": "Ada"})
    site.until_state(who.run, "waiting")
    site.stores.people.mark_erased(person_key(who.id), by="test")
    run = site.until_archived(who.run, "skipped")
    assert (run.reason, run.labels) == ("erased", {})
    assert site.ledger.record(f"{who.run}:sms") is None


def test_an_edited_workflow_needs_no_restart(site):
    first, second, workflow = site.someone(), site.someone(), site.workflow(ONLY_SMS)
    site.send(first, workflow)
    site.until_state(f"{first.run}:sms", "sent")
    (site.config / "templates" / workflow / "sms.txt").write_text("New {{ code }}")
    cli(site, "send", "person", second.id, "--template", workflow, "--var", "code=8")
    assert eventually(lambda: site.accepted(second.sms), "the SMS")[0].body == "New 8"


def test_the_preview_shows_the_steps_and_sends_nothing(site):
    who, workflow = site.someone("sms", language="de"), site.workflow(sms_then_email(wait="5m"))
    options = ("--template", workflow, "--var", "code=7", "--to", f"quiet={quiet_now()}")
    shown = json.loads(cli(site, "send", "person", who.id, *options, "--id", who.run, "--preview"))
    text = {"channel": "sms", "recipient": f"+49***{who.sms[-2:]}", "body": "Ihr Code 7"}
    assert shown["steps"] == [
        {"send": [text], "until": "sent", "wait": "5m"},
        {"send": [{"channel": "email", "skipped": "no address"}]},
    ]
    assert shown["held_until"]
    assert site.ledger.record(who.run) is None


def test_a_file_of_people_is_a_batch_of_runs(site, tmp_path):
    stored, guest, path = site.someone(), Someone(), tmp_path / "people.csv"
    path.write_text(f"recipient,var.code,to.sms\n{stored.id},1,NULL\n{guest.id},2,{guest.sms}\n")
    options = ("--file", str(path), "--channel", "person", "--template", site.workflow(ONLY_SMS))
    assert guest.sms not in cli(site, "send", *options, "--preview")
    cli(site, "send", *options, "--name", "people", "--yes")
    for line in (2, 3):
        site.until_state(f"people:{line}", "routed")
        site.until_state(f"people:{line}:sms", "sent")
    assert [site.accepted(who.sms)[0].body for who in (stored, guest)] == ["Code 1", "Code 2"]
    assert "routed" in cli(site, "batch", "show", "people")


def test_to_over_http_needs_the_scope_people(site):
    who = Someone()
    request = {"channel": "person", "recipient": who.id, "id": who.run, "to": {"sms": who.sms}}
    request |= {"template": site.workflow(ONLY_SMS), "variables": {"code": 7}}
    refused = site.limited.call("POST", "notifications", request)
    assert (refused.status_code, "people" in refused.text) == (403, True)
    with LightClient(site.deployment.api_url, site.shop.key) as light:
        light.send_to(who.id, request["template"], {"code": 7}, id=who.run, to={"sms": who.sms})
    site.until_state(f"shop:{who.run}:sms", "sent")
    site.until_state(f"shop:{who.run}", "routed")
    assert site.shop.call("GET", f"notifications/{who.run}").json()["state"] == "routed"
    assert site.shop.call("DELETE", f"notifications/{who.run}").status_code == 409


@pytest.mark.promise
@pytest.mark.parametrize("steps", [ONLY_SMS, sms_then_email()], ids=["finished", "waiting"])
def test_cancelling_a_run_stops_its_later_steps_and_its_unsent_messages(site, steps):
    who = site.someone()
    site.sandbox.script(who.sms, then=Answer(status=429, retry_after="1"))
    request = {"channel": "person", "recipient": who.id, "id": who.run}
    request |= {"template": site.workflow(steps), "variables": {"code": "7"}}
    assert site.shop.call("POST", "notifications", request).status_code == 202
    run = f"shop:{who.run}"
    site.until_state(f"{run}:sms", "waiting")
    # While an attempt is in flight, the answer is "too late".
    eventually(lambda: site.shop.call("DELETE", f"notifications/{run}").ok, "the cancellation")
    site.until_archived(f"{run}:sms", "cancelled")
    site.until_archived(run, "routed" if steps == ONLY_SMS else "cancelled")
    assert site.ledger.record(f"{run}:email") is None


@pytest.mark.promise
@pytest.mark.essential
def test_an_sms_that_is_still_retried_is_never_sent_after_the_email(site):
    who = site.someone()
    site.sandbox.script(who.sms, then=Answer(status=429, retry_after="1"))
    site.send(who, site.workflow(sms_then_email(wait="3s")))
    site.until_state(f"{who.run}:email", "sent")
    site.sandbox.script(who.sms)
    assert site.until_archived(f"{who.run}:sms", "skipped").reason == "expired"
    assert site.accepted(who.sms) == letters(site, f"{who.run}:sms") == []


@pytest.mark.promise
def test_an_address_that_changes_during_a_wait_is_used(site):
    who, moved = site.someone(), Someone()
    site.sandbox.script(who.sms, Answer(receipts="none"))
    site.send(who, site.workflow(sms_then_email("delivered")))
    site.until_state(f"{who.run}:sms", "sent")
    site.people.update(who.id, email=moved.email)
    site.stores.runs.remember_receipts([(who.run, f"{who.run}:sms", False)])
    site.until_state(f"{who.run}:email", "sent")
    assert (len(site.accepted(moved.email)), site.sandbox.received(who.email)) == (1, [])


@pytest.mark.promise
def test_copies_of_a_run_and_early_retries_send_each_message_once(site):
    who, workflow = site.someone(), site.workflow(sms_then_email("delivered"))
    site.sandbox.script(who.sms, Answer(receipts="none"))
    for _ in range(3):
        site.send(who, workflow)
    site.until_state(f"{who.run}:sms", "sent")
    before = site.until_state(who.run, "waiting").attempt
    cli(site, "retry", "--yes")
    eventually(lambda: site.ledger.record(who.run).attempt > before + 1, "more evaluations")
    assert site.ledger.record(f"{who.run}:email") is None
    site.stores.runs.remember_receipts([(who.run, f"{who.run}:sms", False)])
    run = site.until_archived(who.run, "routed")
    site.until_state(f"{who.run}:email", "sent")
    assert [detail for kind, detail in events(run) if kind == "message"] == ["sms", "email"]
    assert (len(site.sandbox.received(who.sms)), len(site.sandbox.received(who.email))) == (1, 1)

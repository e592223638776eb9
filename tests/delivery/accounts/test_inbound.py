"""Receipts, replies and STOPs stay with their tenant, with real processes and signatures."""

import hmac
import json
import os
import socket
import subprocess
import sys
import time
from contextlib import contextmanager
from unittest.mock import patch
from uuid import uuid4

import pytest
import requests
from notify_client import InvalidRequest

from notify.local.application import free_address
from tests.delivery.accounts.clinics import (
    GUIDE,
    PLATFORM,
    SECRET,
    Clinic,
    clinics_site,
    events,
    finished,
    new_patient,
    post_as_twilio,
    url_of,
)
from tests.support.manual import commands, fenced
from tests.support.waiting import eventually
from tests.support.workflows.sequences_site import write_sequence

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

OFFER = "Offer a text"


@pytest.fixture(scope="module")
def clinics(servers, tmp_path_factory):
    with clinics_site(tmp_path_factory.mktemp("clinics"), servers) as site:
        site.reminder = site.workflow('steps = [{ send = ["sms"] }]', "account")
        step = f'ask workflow = "{site.reminder}"'
        write_sequence(
            site.config,
            step,
            f'{step.replace("ask", "again")}; after = "1d"',
            name="visit",
            head='reply = ["YES"]',
        )
        for name, text in (*fenced(GUIDE, "toml", OFFER), *fenced(GUIDE, "jinja", OFFER)):
            (path := site.config.parent / name).parent.mkdir(exist_ok=True)
            path.write_text(text)
        # The guide's key is the only one that this command makes.
        (create,) = (each for each in commands(GUIDE) if "api-key" in each.words)
        site.guides_key = site.deployment.cli(*create.words[1:]).stdout.strip()
        site.deployment.start("worker", "normal")
        site.deployment.archiver()
        site.deployment.api()
        yield site


def stopped(clinics, patient, channel="sms"):
    """The tenant of each cause, or "" for one that stops everybody."""
    found = clinics.stores.suppressions.get(channel, patient)
    return sorted(each.tenant for each in found.causes) if found else []


def senders(clinics, patient):
    return [each.sender for each in clinics.vendors.calls if each.fields.get("To") == patient]


def forwarded(clinics, patient, text, type="sms.received"):
    return eventually(lambda: events(clinics, type, sender=patient, text=text), "the reply")[0]


def test_following_the_guide_a_stop_to_one_clinic_leaves_the_others_alone(clinics):
    patient, number, token = "+14155550123", "+12025550101", "1" * 32
    clinics.vendors.tokens[f"AC{token}"] = token
    environ = {"API": f"{clinics.deployment.api_url}/v1", "KEY": clinics.guides_key}
    start = 'curl() { command curl --silent --fail-with-body "$@" && echo; }\n'
    script = start + "\n".join(text for _, text in fenced(GUIDE, "sh"))
    printed = subprocess.check_output(["sh", "-ec", script], env=os.environ | environ, text=True)
    _, account, texts, message, _ = map(json.loads, printed.splitlines())
    clinics.until_archived(message["id"], "sent")
    assert senders(clinics, patient) == [number] and token not in printed.replace(f"AC{token}", "")

    assert texts["previews"]["sms"]["body"] == "Lakeside Clinic: Dr. Li expects you on Mar 1, 2027."
    clinics.people.put("new", sms=(new := new_patient()))
    start = {"start": "2027-03-05T09:00:00Z"}
    clinics.shop.send_to("new", "visit-reminder", start, tenant="lakeside")
    (call,) = eventually(lambda: [e for e in clinics.vendors.calls if e.fields["To"] == new], "it")
    assert (call.sender, "Mar 5, 2027 at 9:00" in call.fields["Body"]) == (number, True)
    assert call.fields["Body"].endswith("Please bring your card.")

    stop = {"From": patient, "To": number, "Body": "STOP"}
    assert post_as_twilio(account["receipts_url"], token=token, **stop) == 200
    other = Clinic(clinics)
    clinics.people.put("pat", sms=patient)
    for tenant, state in (("lakeside", "skipped"), (other.id, "routed"), (None, "routed")):
        run = clinics.shop.send_to("pat", clinics.reminder, {"code": "7"}, tenant=tenant)
        clinics.until_state(run.id, state, *(("failed",) if state == "skipped" else ()))
    eventually(lambda: len(senders(clinics, patient)) == 3, "the other reminders")
    assert finished(clinics, patient, tenant="lakeside").reason == "suppressed"
    assert sorted(senders(clinics, patient)) == sorted([number, other.number, PLATFORM])
    event = forwarded(clinics, patient, "STOP")
    assert (event["tenant"], event["in_reply_to"]) == ("lakeside", message["id"])
    eventually(lambda: events(clinics, "recipient.opted_out", id=message["id"]), "the opt-out")

    for command in (each for each in commands(GUIDE) if "tenant" in each.words):
        ran = subprocess.run(
            ["sh", "-ec", command.line.replace("notify ", '"$PYTHON" -m notify ')],
            env=clinics.deployment.environ | {"PYTHON": sys.executable},
            capture_output=True,
            text=True,
            check=True,
        )
        assert account["receipts_url"] in ran.stdout


@pytest.mark.parametrize("provider", ["clinics", "numbers"])
def test_a_reply_answers_its_own_clinics_message(clinics, provider):
    one, other, patient = Clinic(clinics, provider), Clinic(clinics, provider), new_patient()
    asked = one.send(patient)
    other.send(patient)
    finished(clinics, patient)
    assert one.reply(patient, "Later?") == 200
    event = forwarded(clinics, patient, "Later?")
    assert (event["tenant"], event["in_reply_to"]) == (one.id, asked.id)
    for clinic, text, left in (
        (one, "STOP", [one.id]),
        (other, "START", [one.id]),
        (one, "START", []),
    ):
        assert clinic.reply(patient, text) == 200
        assert stopped(clinics, patient) == left


def test_a_reply_finds_a_tenant_by_its_messaging_service(clinics):
    clinic, patient, service = Clinic(clinics, "numbers"), new_patient(), f"MG{uuid4().hex}"
    clinics.shop.tenants.set_account(clinic.id, "numbers", values={"messaging_service": service})
    assert clinic.reply(patient, "STOP", MessagingServiceSid=service) == 200
    assert stopped(clinics, patient) == [clinic.id]


def test_an_application_lifts_one_tenants_unsubscribe(clinics, tmp_path):
    address, shop = f"{uuid4().hex}@example.com", clinics.shop
    rows = "".join(f"{address},unsubscribed,{each}\n" for each in "ab")
    (path := tmp_path / "list.csv").write_text(f"email,reason,tenant\n{rows}")
    clinics.deployment.cli("suppression", "import", str(path), "--yes")
    with pytest.raises(InvalidRequest, match="tenant: is required"):
        shop.unsuppress("email", address)
    assert [shop.unsuppress("email", address, tenant="a") for _ in "12"] == [True, False]
    assert shop.suppression("email", address).tenants == ("b",)


def test_a_stop_to_an_unknown_number_stops_everything(clinics):
    clinic, patient = Clinic(clinics, "numbers"), new_patient()
    clinic.send(patient)
    post_as_twilio(clinic.url, token=SECRET, From=patient, To="+12025559999", Body="STOP")
    assert (stopped(clinics, patient), clinic.send(patient).reason) == ([""], "suppressed")
    event = forwarded(clinics, patient, "STOP")
    assert (event["tenant"], event["in_reply_to"]) == (None, None)


def test_an_accounts_url_is_believed_only_about_its_tenant(clinics):
    one, other, patient = Clinic(clinics), Clinic(clinics), new_patient()
    own, foreign = one.send(patient), other.send(patient)
    assert one.reply(patient, "STOP", token=other.token) == 403
    moved = one.url.replace(one.id, other.id)
    for url in (moved, one.url.partition("?")[0]):
        assert post_as_twilio(url, token=one.token, From=patient, Body="STOP") == 401
    assert stopped(clinics, patient) == []
    post_as_twilio(one.url, token=one.token, From=patient, To=other.number, Body="STOP")
    assert stopped(clinics, patient) == [one.id]

    for each in (foreign, own):
        sid = clinics.until_archived(each.id, "sent").provider_id
        assert (
            post_as_twilio(one.url, token=one.token, MessageSid=sid, MessageStatus="delivered")
            == 200
        )
    clinics.until_archived(own.id, "delivered")
    assert clinics.shop.status(foreign.id).state == "sent"


@pytest.mark.parametrize("provider", ["clinics", "numbers"])
def test_the_vendors_report_of_a_stop_stays_with_the_tenant(clinics, provider):
    clinic, refused, reported, dead = Clinic(clinics, provider), *(new_patient() for _ in "123")
    clinic.send(reported)
    url = clinics.vendors.calls[-1].fields["StatusCallback"]
    receipt = {"MessageStatus": "undelivered", "ErrorCode": "21610"}
    assert post_as_twilio(url, token="wrong", **receipt) == 403
    assert post_as_twilio(url, token=clinic.token, **receipt) == 200
    for patient, code in ((refused, 21610), (dead, 21614)):
        clinics.vendors.failures[clinic.number] = 400, {"code": code, "message": "Refused"}
        assert clinic.send(patient).state == "failed"
    eventually(lambda: stopped(clinics, reported), "the receipt's STOP")
    found = [stopped(clinics, each) for each in (refused, reported, dead)]
    assert found == [[clinic.id], [clinic.id], [""]]


def test_a_yes_confirms_only_the_visit_at_the_clinic_that_got_it(clinics):
    one, other, third, patient = *(Clinic(clinics) for _ in "123"), new_patient()
    clinics.people.put(patient[1:], sms=patient)

    def start(clinic):
        before = len(senders(clinics, patient))
        started = clinics.shop.start_sequence("visit", patient[1:], {"code": "7"}, tenant=clinic.id)
        eventually(lambda: len(senders(clinics, patient)) > before, "the step")
        return started.id

    visits = start(one), start(other)
    third.send(patient)
    finished(clinics, patient)
    post_as_twilio(url_of(clinics, "platform"), token=SECRET, From=patient, To=PLATFORM, Body="yes")
    third.reply(patient, "Yes")
    one.reply(patient, "YES")
    for text in ("yes", "Yes", "YES"):
        forwarded(clinics, patient, text)
    assert [clinics.shop.sequence(each).state for each in visits] == ["acknowledged", "running"]


def test_a_denied_account_is_reported_once_and_its_run_is_sent_after_the_correction(clinics):
    clinic, other, patient = Clinic(clinics), Clinic(clinics), new_patient()
    clinics.people.put(patient[1:], sms=patient)
    tenants = clinics.shop.tenants
    values = tenants.account(clinic.id, "clinics").values
    tenants.set_account(clinic.id, "clinics", values=values, secrets={"auth_token": "revoked"})
    run = clinics.shop.send_to(patient[1:], clinics.reminder, {"code": "7"}, tenant=clinic.id)
    eventually(lambda: events(clinics, "account.failing", tenant=clinic.id), "the event")
    assert tenants.account(clinic.id, "clinics").state == "failing"
    assert other.send(patient).state == "sent"

    tenants.set_account(clinic.id, "clinics", values=values, secrets={"auth_token": clinic.token})
    eventually(lambda: clinics.shop.status(run.id).result == "reached", "the retry")
    assert {*senders(clinics, patient)} == {clinic.number, other.number}
    (event,) = events(clinics, "account.failing", tenant=clinic.id)
    assert (event["provider"], event["reason"]) == ("clinics", "provider_denied")


def post_as_meta(url, number, patient, text):
    message = {"id": uuid4().hex, "from": patient[1:], "type": "text", "text": {"body": text}}
    message["timestamp"] = str(time.time())
    value = {"metadata": {"phone_number_id": number}, "messages": [message]}
    body = json.dumps({"entry": [{"changes": [{"value": value}]}]}).encode()
    signature = hmac.digest(SECRET.encode(), body, "sha256").hex()
    headers = {"X-Hub-Signature-256": f"sha256={signature}"}
    assert requests.post(url, body, headers=headers, timeout=60).status_code == 200


def test_one_url_of_an_app_at_meta_serves_all_its_numbers(clinics):
    one, other = (Clinic(clinics, "meta-clinics") for _ in "12")
    patient, url = new_patient(), url_of(clinics, "meta", "whatsapp")
    asked = one.send(patient)
    post_as_meta(url, "999", patient, "For somebody else")
    post_as_meta(url, one.number, patient, "STOP")
    post_as_meta(url, other.number, patient, "Stop promotions")
    assert stopped(clinics, patient, "whatsapp") == [one.id, other.id]
    event = forwarded(clinics, patient, "STOP", "whatsapp.received")
    assert (event["provider"], event["tenant"], event["in_reply_to"]) == (
        one.provider,
        one.id,
        asked.id,
    )
    assert not events(clinics, "whatsapp.received", text="For somebody else")
    assert (one.send(patient).state, finished(clinics, patient, "whatsapp").state) == (
        "failed",
        "sent",
    )


@contextmanager
def another_api(clinics, **environ):
    address = free_address()
    with patch.dict(clinics.deployment.environ, environ, NOTIFY_API_LISTEN=address):
        api = clinics.deployment.start("api")
    clinics.deployment.until_logged(api, '"event":"ready"')
    yield f"http://{address}"
    api.stop()


def test_while_redis_is_away_no_stop_is_lost_or_widened(clinics):
    own, shared, patient = Clinic(clinics), Clinic(clinics, "numbers"), new_patient()
    asked = shared.send(patient)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        away = f"redis://127.0.0.1:{closed.getsockname()[1]}"
        with another_api(clinics, NOTIFY_REDIS_URL=away) as api:
            replies = (
                (own, "STOP"),
                (own, "START"),
                (own, "Yes"),
                (shared, "STOP"),
                (shared, "Why?"),
            )
            statuses = [clinic.reply(patient, text, through=api) for clinic, text in replies]
    assert statuses == [200, 503, 503, 200, 200]
    event = forwarded(clinics, patient, "Why?")
    assert (event["tenant"], event["in_reply_to"]) == (shared.id, asked.id)
    eventually(lambda: len(stopped(clinics, patient)) == 2, "both STOPs")
    assert stopped(clinics, patient) == [own.id, shared.id]


def test_without_its_secret_an_account_is_believed_only_about_a_stop(clinics):
    clinic, first, second = Clinic(clinics), new_patient(), new_patient()
    (clinics.config / "secrets/other-key").write_text("o" * 44)
    with another_api(clinics, NOTIFY_ENCRYPTION_KEY_FILE="other-key") as api:
        assert [clinic.reply(first, e, through=api) for e in ("STOP", "START")] == [200, 503]
    clinics.shop.tenants.delete_account(clinic.id, "clinics")
    assert [clinic.reply(second, each) for each in ("STOP", "START")] == [200, 200]
    for patient in (first, second):
        assert stopped(clinics, patient) == [clinic.id]
        assert clinic.send(patient).reason == "suppressed"  # not through the shared number either

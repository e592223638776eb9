"""The shipped ``code`` and ``login`` arrive, with a plain key and only providers in their file."""

import json
import shutil
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
import requests
from notify_client import Client

from notify import Notification
from tests.delivery.second_tries.site import second_try_site
from tests.support.deployment import ROOT
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone

pytestmark = [pytest.mark.broker, pytest.mark.slow, pytest.mark.promise]

TEMPLATES = ("code", "login")


@pytest.fixture(scope="module", params=["shipped", "minimal"])
def running(request, tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("codes")
    with second_try_site(directory, servers, is_minimal=request.param == "minimal") as site:
        for name in TEMPLATES:
            target = site.people.config / "templates" / name
            shutil.copytree(ROOT / "config/templates" / name, target, dirs_exist_ok=True)
        key = site.deployment.api_key("app", "--scope", "send")
        site.workers = [site.people.start_worker(each) for each in ("urgent", "normal")]
        site.deployment.archiver()
        ask = partial(requests.post, f"{site.deployment.api_url}/v1/notifications", timeout=10)
        headers = {"Authorization": f"Bearer {key}"}
        eventually(lambda: ask(headers=headers).status_code != 401, "the API knows the key")
        with Client(site.deployment.api_url, key) as site.app:
            yield site


@pytest.fixture
def site(running):
    running.forget_failures()
    return running


def send(site, template, who, code="552104", **fields):
    """Returns the id of the SMS."""
    if template == "login":
        return f"{site.app.send_to(who.id, 'login', {'code': code}, **fields).id}:sms"
    return site.app.send("sms", who.sms, template=template, variables={"code": code}, **fields).id


def sleeper(site):
    who, now = Someone(), datetime.now(UTC)
    quiet = f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}"
    site.people.people.put(who.id, sms=who.sms, zone="UTC", quiet=quiet)
    return who


def texts(site, who):
    return [(each.provider, each.fields["Body"]) for each in site.vendors.to(who.sms)]


@pytest.mark.parametrize("template", TEMPLATES)
def test_a_code_arrives_during_quiet_hours(site, template):
    id = send(site, template, who := sleeper(site))
    assert "552104" in site.request(who.sms, 1).fields["Body"]
    assert site.until(id, "sent")["priority"] == "urgent"


@pytest.mark.parametrize("template", TEMPLATES)
def test_a_code_arrives_after_a_failed_receipt(site, template):
    who = sleeper(site)
    if template == "login":  # Its next step is an email.
        site.people.people.update(who.id, email=who.email)
    send(site, template, who)
    site.vendors.report(site.request(who.sms, 1), "undelivered", 30003)
    if template == "code":
        assert site.request(who.sms, 2).provider == "backup"
    else:
        eventually(lambda: site.people.sandbox.received(who.email), "the email")


def test_only_the_newest_code_gets_a_second_try(site):
    who = Someone()
    old = send(site, "code", who, "111111")
    first = site.request(who.sms, 1)
    new = send(site, "code", who, "222222")
    second = site.request(who.sms, 2)
    site.until(new, "sent")
    site.vendors.report(first, "undelivered", 30003)
    reason = "a newer code has been sent"
    eventually(lambda: reason in str(site.until(old, "undelivered")), reason)
    site.vendors.report(second, "undelivered", 30003)
    site.until(new, "sent", 2)
    assert [(name, "222222" in text) for name, text in texts(site, who)] == [
        ("acme", False),
        ("acme", True),
        ("backup", True),
    ]


@pytest.mark.parametrize("other", ["text", "application"])
def test_no_unrelated_message_stops_a_second_try(site, other):
    who = Someone()
    id = send(site, "code", who)
    first = site.request(who.sms, 1)
    fields = {"id": f"shop:{who.run}", "channel": "sms", "recipient": who.sms}
    if other == "text":
        site.people.client.send(Notification(**fields, body="Hi", priority="urgent"))
    else:
        site.people.client.send_template("code", {"code": "222222"}, **fields)
    site.until(fields["id"], "sent")
    site.vendors.report(first, "undelivered", 30003)
    site.until(id, "sent", 2)


def test_a_code_for_later_is_stored_as_requested_and_sent_urgently(site):
    id = send(site, "code", Someone(), send_at=datetime.now(UTC) + timedelta(hours=1))
    shown = json.loads(site.cli("schedule", "show", id, "--json").stdout)
    assert shown.get("priority", "normal") == "normal"
    assert site.cli("schedule", "fire", id, "--planned", shown["at"], "--early").returncode == 0
    assert site.until(id, "sent")["priority"] == "urgent"


def test_neither_bulk_nor_a_file_nor_a_lasting_secret_is_raised(site, tmp_path):
    invitation = site.people.config / "templates/invitation"
    shutil.copytree(invitation.with_name("code"), invitation)
    declared = (invitation / "template.toml").read_text()
    (invitation / "template.toml").write_text(declared.replace('"5m"', '"16m"'))
    name, file = Someone().run, tmp_path / "codes.csv"
    file.write_text(f"channel,recipient,var.code\nsms,{Someone().sms},552104\n")
    site.cli("send", "--file", str(file), "--template", "code", "--name", name)
    bulk = {"id": Someone().run, "channel": "sms", "recipient": Someone().sms, "priority": "bulk"}
    site.people.client.send_template("code", {"code": "552104"}, **bulk)
    expected = {
        bulk["id"]: "bulk",
        send(site, "invitation", Someone()): "normal",
        f"{name}:2": "bulk",
    }
    assert {id: site.until(id, "sent")["priority"] for id in expected} == expected


def test_codes_arrive_after_a_campaign_has_used_its_quota(site):
    file = site.people.config / "channels/sms.toml"
    unlimited = file.read_text()
    limit = 'breaker.enabled = false\nlimits.quota = "5/h"\n'
    file.write_text(unlimited.replace("breaker.enabled = false\n", limit))
    try:
        site.reload_workers()
        campaign = [Someone() for _ in range(10)]
        for who in campaign:
            site.app.send("sms", who.sms, body="Sale")
        eventually(lambda: sum(bool(texts(site, who)) for who in campaign) == 8, "the quota's end")
        for template in TEMPLATES:
            send(site, template, who := sleeper(site))
            assert "552104" in site.request(who.sms, 1).fields["Body"]
        assert sum(bool(texts(site, who)) for who in campaign) == 8
    finally:
        file.write_text(unlimited)
        site.reload_workers()

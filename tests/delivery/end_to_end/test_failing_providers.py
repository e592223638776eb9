"""A provider that delivers nothing, with real processes and the default breaker and retries.

``tests/delivery/results`` has the timing of these cases, and of the alerts that the gauges raise.
"""

import json
import os
import re
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from urllib.parse import parse_qsl

import pytest
import requests

from notify import Notification
from notify.config import load_settings
from tests.support.deployment import PROVIDERS, sms
from tests.support.monitoring.scrapes import samples, value
from tests.support.ports import first_of, refused_port
from tests.support.providers import postfix
from tests.support.providers.vendor_api import running_vendor
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

TWILIO = """
[[providers]]
name = "{name}"
type = "profile"
profile = "twilio"
values = {{ account = "AC1", api_key = "SK1", sender = "+4915112345678", api = "{url}" }}
secrets.api_secret_file = "{secret}"
limits = {{ rate = "500/s", unit = "segments" }}
"""


@pytest.fixture
def vendors():
    with ExitStack() as stack:
        found = {name: stack.enter_context(running_vendor()) for name in ("main", "standby")}
        for each in found.values():
            each.answers(201, {"sid": "SM1"})
        yield found


@pytest.fixture
def start(deploy, vendors, tmp_path):
    """Starts a site with these Twilio accounts, or with tables for email."""
    secret = tmp_path / "secret"
    secret.write_text("0123456789abcdef" * 2)

    def start(*names, email=None, sms_settings=""):
        urls = {name: vendors[name].url for name in names}
        texts = "".join(TWILIO.format(name=n, url=url, secret=secret) for n, url in urls.items())
        site = deploy(
            providers={"sms": sms_settings + texts, "email": email, "webhook": None},
            retry_delays=[5, 10, 20, 40, 80, 160],
            metrics=(first := first_of(12)),
            real_mail_server=True,
        )
        for file in site.directory.glob("config/channels/*.toml"):
            file.write_text(re.sub(r"(?s)\[retry\].*?(?=\[send\])", "", file.read_text()))
        site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
        site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = str(secret)
        site.settings, site.first_port = load_settings(environ=site.environ), first
        return site

    return start


def row(site, name="main"):
    rows = json.loads(site.cli("providers", "--json").stdout)
    return next(each for each in rows if each["provider"] == name)


def findings(site, check="providers"):
    found = json.loads(site.cli("doctor", "--json").stdout)["findings"]
    return [each["severity"] for each in found if each["check"] == check]


def gauge(site, name, channel="sms", provider="main"):
    """The highest value among the workers, as the alert rules take it."""
    found = []
    for port in range(site.first_port, site.first_port + 12):
        try:
            found.append(value(samples(port), name, channel=channel, provider=provider))
        except requests.RequestException:
            continue
    return max(each for each in found if each is not None)


def code(number, seconds=300):
    expires_at = datetime.now(UTC) + timedelta(seconds=seconds)
    return sms(recipient=f"+4917012345{number:02}", priority="urgent", expires_at=expires_at)


def test_the_only_provider_refuses_everything(start, vendors):
    site = start("main")
    vendors["main"].answers(400, {"code": 21606})
    site.worker()
    texts = [sms(recipient=f"+49170123{number:04}") for number in range(200)]
    site.send(*texts)
    site.until_depth("notify.delay.normal.80s", 200)
    assert len(vendors["main"].seen) < 260
    assert (row(site)["state"], findings(site)) == ("failing", ["critical"])
    assert "21606" in row(site)["notes"]
    assert gauge(site, "notify_channel_down") == 1

    vendors["main"].answers(201, {"sid": "SM1"})
    assert site.cli("retry").returncode == 0
    site.until_sent(texts[-1].id)
    eventually(lambda: gauge(site, "notify_provider_failing") == 0, "the end of the streak")
    assert row(site)["state"] == "in use"


def test_receipts_blame_the_sender(start, vendors):
    site = start("main", "standby", sms_settings="[second_try]\npriorities = []\n")
    site.api(), site.archiver(), site.worker(priority="urgent")
    for number in range(5):
        site.send(last := code(number))
        assert site.until_sent(last.id).provider == "main"
        url = dict(parse_qsl(vendors["main"].seen[-1].body.decode()))["StatusCallback"]
        receipt = {"MessageSid": "SM1", "MessageStatus": "undelivered", "ErrorCode": "30034"}
        requests.post(url, data=receipt, timeout=10).raise_for_status()
    eventually(lambda: gauge(site, "notify_provider_failing") == 1, "the streak of receipts")
    assert (gauge(site, "notify_channel_down"), findings(site)) == (0, ["warning"])
    assert "fix the account or the sender at main" in site.cli("status", last.id).stdout

    site.send(*(codes := [code(number) for number in range(5, 37)]))
    assert {site.until_sent(each.id).provider for each in codes} == {"standby"}
    # Acceptance does not disprove the receipts, but the operator's word does.
    assert site.cli("providers", "test", "main", "--to", last.recipient, "--yes").returncode == 0
    assert row(site)["state"] == "failing"
    site.cli("providers", "enable", "sms", "main")
    eventually(lambda: gauge(site, "notify_provider_failing") == 0, "the end of the streak")
    site.send(last := code(37))
    assert site.until_sent(last.id).provider == "main"


def test_a_renamed_provider_keeps_its_receipts_while_the_old_name_drains(start, vendors):
    """Follows "Rename a provider" in ``ops/guides/providers.md``."""
    site = start("main")
    file = site.directory / "config/channels/sms.toml"
    head, mark, table = file.read_text().partition("[[providers]]")

    def restart(*names):
        while running:
            running.pop().stop()
        tables = (table.replace('"main"', f'"{n}"\nvendor_account = "ours"') for n in names)
        file.write_text(head + "".join(mark + each for each in tables))
        running.extend([site.api(), site.archiver(), site.worker(priority="urgent")])

    def send(number):
        site.send(text := code(number))
        provider = site.until_sent(text.id).provider
        form = dict(parse_qsl(vendors["main"].seen[-1].body.decode()))
        return text.id, provider, form["StatusCallback"]

    def confirm(url):
        receipt = {"MessageSid": "SM1", "MessageStatus": "delivered"}
        return requests.post(url, data=receipt, timeout=10).status_code

    running = []
    restart("main")
    earlier, _, old_url = send(0)
    restart("renamed", "main")
    assert (
        site.cli("providers", "test", "renamed", "--to", "+491701234567", "--yes").returncode == 0
    )
    assert site.cli("providers", "drain", "sms", "main").returncode == 0
    assert "/receipts/renamed/" in site.cli("providers", "receipts", "renamed").stdout
    later, provider, new_url = send(1)
    assert (provider, confirm(old_url), confirm(new_url)) == ("renamed", 200, 200)
    for id in (earlier, later):
        eventually(lambda id=id: f"{id}: delivered" in site.cli("status", id).stdout, "the receipt")
    restart("renamed")
    assert confirm(old_url) == 401


def test_a_milter_of_postfix_is_down(start):
    if os.geteuid():
        pytest.skip("only root can start Postfix")
    with postfix.running(f"smtpd_milters = inet:127.0.0.1:{refused_port()}\n") as server:
        main = PROVIDERS["email"].replace('"mails"', '"main"')
        main = main.replace("${NOTIFY_SANDBOX_SMTP_PORT}", str(server.ports["pipelining"]))
        site = start(email=main + PROVIDERS["email"])
        site.worker("email")
        emails = [
            Notification(channel="email", recipient=f"{n}@example.com", subject="Hi", body="Hi")
            for n in range(85)
        ]
        site.send(*emails)
        assert {site.until_sent(each.id).provider for each in emails} == {"mails"}
        # Debian 12's Postfix refuses MAIL with 451, and Debian 13's greets with 421.
        action = server.run("postconf", "-h", "milter_default_action").strip()
        reply = {"tempfail": "451", "shutdown": "421"}[action]
        eventually(lambda: reply in row(site)["notes"], "the streak")
        assert gauge(site, "notify_provider_failing", "email") == 1
        assert not server.queued()


def test_three_login_codes_begin_the_page_and_a_test_ends_it(start, vendors):
    site = start("main")
    vendors["main"].answers(503, {})
    site.worker(priority="urgent")
    for number in range(3):
        assert gauge(site, "notify_channel_down") == 0
        site.send(last := code(number))
        eventually(lambda: site.ledger.attempts(last.id), "an attempt")
    eventually(lambda: gauge(site, "notify_channel_down") == 1, "the page")
    assert (row(site)["breaker"], findings(site)) == ("closed", ["critical"])
    assert "check the provider (main: at least 3" in site.cli("status", last.id).stdout

    vendors["main"].answers(201, {"sid": "SM1"})
    assert site.cli("providers", "test", "main", "--to", last.recipient, "--yes").returncode == 0
    assert row(site)["state"] == "in use"
    eventually(lambda: gauge(site, "notify_channel_down") == 0, "the end of the page")


@pytest.mark.slow
def test_nothing_pages_after_an_outage_whose_messages_have_expired(start, vendors):
    site = start("main")
    vendors["main"].answers(401, {"code": 20003})
    worker = site.worker(priority="urgent")
    site.send(*(code(number, seconds=9) for number in range(12)))
    site.until_logged(worker, '"event":"paused"')
    vendors["main"].answers(201, {"sid": "SM1"})
    eventually(lambda: row(site)["state"] == "on trial", "the half-open breaker")
    eventually(lambda: gauge(site, "notify_channel_down") == 0, "the end of the page", 90)
    assert gauge(site, "notify_provider_failing") == 0
    eventually(lambda: findings(site, "workers-paused") == ["warning"], "the empty queue")
    assert findings(site) == ["warning"]

    site.cli("providers", "enable", "sms", "main")
    site.until_logged(worker, '"event":"resumed"')

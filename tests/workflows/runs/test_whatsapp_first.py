"""WhatsApp first, then SMS: the shipped example on a real site, with both vendors' formats."""

import json
import shutil
import time
from functools import partial
from itertools import count
from urllib.parse import parse_qsl, urlencode

import pytest
import requests

from notify import Notification
from notify.formats.recipients import hash_recipient
from notify.local.application import enter_urls, replies_urls
from notify.testing.sandbox import Answer
from tests.support.deployment import PROVIDERS, ROOT
from tests.support.plugins.budgets import check_budget
from tests.support.providers import whatsapp_events as meta
from tests.support.providers.receipt_signing import Meta
from tests.support.providers.vendor_api import running_vendor
from tests.support.waiting import eventually
from tests.support.workflows.people_site import people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

KEY, SID, LOGIN = "k" * 44, f"HX{'0' * 32}", "whatsapp-login"
# Each provider serves one country.
WHATSAPP = """
[[caps]]
to = ["+4915155"]
messages = 1
per = "1h"

[content]
keep = "1d"
untemplated = true

[[providers]]
name = "sandbox"
type = "profile"
profile = "whatsapp-cloud"
countries = ["+4915"]
values = {{ phone_number_id = "2", language = "en_US" }}
sandbox = "${{NOTIFY_SANDBOX_HTTP}}"

[[providers]]
name = "meta"
type = "profile"
profile = "whatsapp-cloud"
countries = ["+4917"]
values = {{ api = "{api}", phone_number_id = "1", language = "en_US" }}
secrets = {{ token_file = "{key}", app_secret_file = "{key}" }}
templates.login = {{ id = "login_code", authentication = true, languages = ["en_US", "de"] }}

[[providers]]
name = "twilio"
type = "profile"
profile = "twilio-whatsapp"
countries = ["+44"]
values = {{ api = "{api}", account = "AC1", sender = "+15005550006" }}
secrets.auth_token_file = "{key}"
templates.login = {{ authentication = true, languages = {{ en = "{sid}" }} }}
"""
_numbers = count(1000)


class Cloud:
    """Plays Meta towards one new person."""

    start, provider, no_marketing = "+49170123", 1, 131050

    def __init__(self, site):
        self.site, self.number = site, f"{self.start}{next(_numbers)}"
        self.id, self.url = (
            f"u{self.number[-4:]}",
            replies_urls(site.settings, "whatsapp")[self.provider],
        )
        site.people.put(self.id, sms=self.number, whatsapp=self.number)

    def run(self, workflow=LOGIN, priority="urgent"):
        id = f"run-{next(_numbers)}"
        return self.site.client.send_to(
            self.id, workflow, {"code": "0552"}, id=id, priority=priority
        )

    def requests(self):
        return [each for each in self.site.vendor.seen if self.number[1:].encode() in each.body]

    def report(self, id, status, code=131026):
        self._post(meta.status(self.number, id, status, code if status == "failed" else None))

    def stop_marketing(self):
        self._post(meta.preference(self.number, "stop"))

    def _post(self, event):
        from pywa.utils import webhook_updates_validator

        headers = Meta(KEY).headers(body := json.dumps(event).encode())
        assert webhook_updates_validator(KEY, body, headers["x-hub-signature-256"])
        assert requests.post(self.url, body, headers=headers, timeout=60).status_code == 200


class Twilio(Cloud):
    start, provider, no_marketing = "+44740012", 2, 63050

    def report(self, id, status, code=63024):
        url = dict(parse_qsl(self.requests()[-1].body.decode()))["StatusCallback"]
        error = {"ErrorCode": str(code)} if status == "failed" else {}
        self._post({"MessageSid": "SM1", "MessageStatus": status, **error}, url.partition("#")[0])

    def stop_marketing(self):
        label = dict.fromkeys(("Body", "ButtonText"), "Stop promotions")
        self._post({"MessageSid": "SM2", "From": f"whatsapp:{self.number}", **label}, self.url)

    def _post(self, form, url):
        from twilio.request_validator import RequestValidator

        headers = {"X-Twilio-Signature": RequestValidator(KEY).compute_signature(url, form)}
        assert requests.post(url, urlencode(form), headers=headers, timeout=60).status_code == 200


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("whatsapp")
    (directory / "key").write_text(KEY)
    with running_vendor() as vendor:
        vendor.answers(200, {"sid": "SM1", "messages": [{"id": "wamid.1"}]})
        providers = {"whatsapp": WHATSAPP.format(api=vendor.url, key=directory / "key", sid=SID)}
        providers["sms"] = WHATSAPP.partition("[content]")[0] + PROVIDERS["sms"]
        # The shortest delay is the default one, which decides how soon a run sees a receipt.
        with people_site(directory, servers, providers=providers, retry_delays=[5, 20]) as site:
            for name, wait in ((LOGIN, "5m"), ("impatient", "5s")):
                path = shutil.copytree(
                    ROOT / "config/examples" / LOGIN, site.config / "templates" / name
                )
                text = (path / "workflow.toml").read_text()
                (path / "workflow.toml").write_text(text.replace('"30s"', f'"{wait}"'))
            site.vendor = vendor
            site.campaign = site.workflow(
                'steps = [{ send = ["whatsapp"] }]', files={"whatsapp.txt": "Sale"}
            )
            with (site.config / "categories.toml").open("a") as file:
                file.write('[sale]\ntitle = "Sale"\nmarketing = true\n')
            steps = (site.config / "templates" / LOGIN / "workflow.toml").read_text()
            steps = steps[steps.index("steps =") :]
            site.sale = site.workflow(steps, "sale", {"whatsapp.txt": "Sale"})
            site.reload()
            enter_urls(site.sandbox, site.settings)
            for priority in ("urgent", "normal"):
                site.start_worker(priority)
            site.deployment.archiver()
            site.deployment.api(console=True)
            yield site


@pytest.fixture
def people(site):
    return Cloud(site), Twilio(site)


def until_result(site, run, result):
    def has_result():
        return [each.result for each in site.stores.records.get(run)] == [result]

    eventually(has_result, f"{run} is {result}", 60)


@pytest.mark.essential
@pytest.mark.budgeted
def test_a_failed_receipt_is_followed_by_an_sms(site, people):
    runs = {who: who.run() for who in people}
    for who, run in runs.items():
        site.until_state(f"{run}:whatsapp", "sent")
        who.report(f"{run}:whatsapp", "failed")
    reported = time.time()
    for who, run in runs.items():
        (sms,) = site.sandbox.wait_for(1, 60, who.number)
        check_budget(sms.at - reported, 15)
        assert (sms.channel, "0552" in sms.body, len(who.requests())) == ("sms", True, 1)
        assert site.until_archived(f"{run}:whatsapp", "undelivered").reason == "recipient_refused"
        assert site.stores.suppressions.get("whatsapp", who.number) is None


def test_without_a_receipt_the_sms_follows_after_the_wait(site, people):
    began = time.time()
    for who in people:
        who.run("impatient")
    for who in people:
        (sms,) = site.sandbox.wait_for(1, 60, who.number)
        assert sms.at - began >= 5 and len(who.requests()) == 1


def test_a_delivered_code_is_followed_by_no_sms(site, people):
    runs = {who: who.run() for who in people}
    for who, run in runs.items():
        site.until_state(f"{run}:whatsapp", "sent")
        who.report(f"{run}:whatsapp", "read")
        who.report(f"{run}:whatsapp", "failed")
    for who, run in runs.items():
        until_result(site, run, "reached")
        assert site.ledger.record(f"{run}:sms") is None and not site.sandbox.received(who.number)


def test_a_late_delivery_corrects_the_result(site, people):
    for who in people:
        run = who.run(site.campaign)
        site.until_state(f"{run}:whatsapp", "sent")
        who.report(f"{run}:whatsapp", "failed")
        until_result(site, run, "missed")
        who.report(f"{run}:whatsapp", "delivered")
        until_result(site, run, "reached")


def test_an_opt_out_of_marketing_stops_a_campaign_and_spares_a_login_code(site, people):
    for who in people:
        who.stop_marketing()
        assert site.until_archived(who.run(site.campaign, "bulk"), "skipped").reason == "opted_out"
        plain = Notification(channel="whatsapp", recipient=who.number, body="Sale")
        site.client.send(plain)
        assert site.until_archived(plain.id, "failed").reason == "suppressed"
        assert not who.requests() and not site.stores.suppressions.get("sms", who.number)
        site.until_state(f"{who.run()}:whatsapp", "sent")


def test_a_receipt_for_an_opt_out_of_marketing_ends_the_campaign(site, people):
    runs = {who: who.run(site.sale, "normal") for who in people}
    for who, run in runs.items():
        site.until_state(f"{run}:whatsapp", "sent")
        who.report(f"{run}:whatsapp", "failed", who.no_marketing)
    for who, run in runs.items():
        site.until_state(run, "routed")
        assert site.until_archived(who.run(site.sale, "bulk"), "skipped").reason == "opted_out"
        assert (site.ledger.record(f"{run}:sms"), len(who.requests())) == (None, 1)
        site.until_state(f"{who.run()}:whatsapp", "sent")


def test_a_message_is_kept_shown_and_sent_again(site):
    who, cli = Cloud(site), site.deployment.cli
    fields = {"provider_template": "hello", "provider_variables": ["Lovelace"]}
    id = site.client.send(Notification(channel="whatsapp", recipient=who.number, **fields))
    site.until_archived(id, "sent")
    for status, state in (("failed", "undelivered"), ("delivered", "delivered")):
        who.report(id, status)
        site.until_archived(id, state)
    eventually(lambda: "Lovelace" in cli("status", id, "--reveal").stdout, "the content")
    page = requests.get(f"{site.deployment.console_url}/notifications/{id}", timeout=60)
    assert (page.status_code, "WhatsApp" in page.text) == (200, True)
    site.until_state(json.loads(cli("resend", id, "--yes", "--json").stdout)["id"], "sent")
    first, again = (each.json["template"] for each in who.requests())
    assert first == again


def test_the_console_suppresses_a_number_on_both_channels(site):
    number, url = "+4915112345671", site.deployment.console_url
    own = {"Origin": url, "Sec-Fetch-Site": "same-origin"}
    added = requests.post(f"{url}/suppressions/add", {"recipient": number}, headers=own, timeout=60)
    assert (added.status_code, "WhatsApp" in added.text) == (200, True)
    assert all(site.stores.suppressions.get(each, number) for each in ("sms", "whatsapp"))


def test_the_api_finds_an_earlier_releases_stop_on_whatsapp(site):
    number, key = "+4915112345672", site.deployment.api_key("crm", "--scope", "suppressions")
    fields = {"recipient": number, "reason": "opted_out", "source": "texts", "by": ""}
    name = f"{site.settings.redis.prefix}:b:sms:{hash_recipient('sms', number)}"
    site.stores.redis.client.hset(name, mapping={**fields, "since": 10**15, "locked": 10**15})
    url, headers = f"{site.deployment.api_url}/v1/suppressions", {"Authorization": f"Bearer {key}"}
    wanted = {"channel": "whatsapp", "recipient": number}
    search = partial(requests.post, f"{url}/search", json=wanted, headers=headers, timeout=60)
    eventually(lambda: search().ok, "the key")
    (found,) = search().json()["suppressions"]
    assert (found["channel"], found["scope"], found["removable"]) == ("whatsapp", "all", False)
    assert requests.delete(f"{url}/{found['id']}", headers=headers, timeout=60).status_code == 403


def send_on_both(site, number):
    sent = [Notification(channel=e, recipient=number, body="Hi") for e in ("sms", "whatsapp")]
    return [site.client.send(each) for each in sent]


def test_a_number_is_found_exported_and_erased_on_both_channels(site):
    number, cli = "+4915112345678", site.deployment.cli
    for id in ("ada", "bo"):  # They share the number, so each loses only that.
        site.people.put(
            id, email=f"{id}@example.com", **{"sms" if id == "ada" else "whatsapp": number}
        )
    ids = send_on_both(site, number)
    for id in ids:
        site.until_archived(id, "delivered")
    site.sandbox.reply(number, "STOP", channel="whatsapp")
    found = cli("find", number, "--json").stdout
    exported = cli("privacy", "show", number, "--reveal").stdout
    assert [(id in found, id in exported) for id in ids] == [(True, True)] * 2

    assert cli("privacy", "erase", number, "--yes").returncode == 0
    for channel in ("sms", "whatsapp"):
        shown = cli("privacy", "show", number, "--channel", channel, "--json").stdout
        assert len(json.loads(shown)["erased_before"]) == 1
    assert [site.stores.records.get(id) for id in ids] == [[], []]
    assert [[*site.people.get(id).addresses] for id in ("ada", "bo")] == [["email"], ["email"]]
    assert number not in repr(site.stores.suppressions.get("whatsapp", number).recipient)


def test_the_sandbox_reports_a_number_without_whatsapp(site):
    number = "+4915112345679"
    site.sandbox.script(number, Answer(receipts="undelivered"))
    fields = {"provider_template": "hello", "provider_variables": ["Ada"]}
    id = site.client.send(Notification(channel="whatsapp", recipient=number, **fields))
    assert site.until_archived(id, "undelivered").code == "131026"
    (seen,) = site.sandbox.received(number)
    assert (seen.id, seen.subject, seen.body) == (id, "hello (en_US)", "body: Ada")


def test_each_channel_counts_for_its_own_cap(site):
    for id in send_on_both(site, "+4915155000001"):
        site.until_state(id, "sent")
    for id in send_on_both(site, "+4915155000002"):
        assert site.until_archived(id, "failed").reason == "capped"


def test_cancelling_a_number_covers_both_channels(site):
    number, cli = "+4915112345670", site.deployment.cli
    assert cli("cancel", "--recipient", number, "--for", "1h", "--yes").returncode == 0
    for id in send_on_both(site, number):
        site.until_archived(id, "cancelled")
    assert cli("cancel", "--recipient", number, "--lift", "--yes").returncode == 0
    assert not site.ledger.cancellations()
    assert "is not cancelled" in cli("cancel", "--recipient", number, "--lift").stderr


def test_a_put_changes_the_whatsapp_number_only_if_it_is_given(site):
    from notify_client import Client
    from notify_client.testing import FakeClient

    key = site.deployment.api_key("shop", "--scope", "people")
    with Client(site.deployment.api_url, key) as real:
        eventually(
            lambda: (
                requests.get(
                    f"{site.deployment.api_url}/v1/people/x",
                    headers={"Authorization": f"Bearer {key}"},
                    timeout=60,
                ).status_code
                == 404
            ),
            "the key",
        )
        for client in (real, FakeClient()):
            client.put_person("cy", sms="+491701234567", whatsapp="+491701234567")
            kept = client.put_person("cy", email="cy@example.com")
            assert (kept.sms, kept.whatsapp[-2:]) == (None, "67")
            assert client.put_person("cy", whatsapp=None).whatsapp is None

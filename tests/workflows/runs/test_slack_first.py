"""The guide's workflow for Slack's direct messages, with a provider from ``providers add``."""

import json
import threading

import pytest

from notify import Notification
from notify.testing.sandbox import Answer
from tests.support.deployment import ROOT
from tests.support.manual import fenced
from tests.support.providers.vendor_api import running_vendor
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone, people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

ADDRESS = "https://slack.com/api/chat.postMessage?channel="
ERRORS = {"UGONE": "channel_not_found", "UFAILS": "internal_error"}
killed = threading.Event()


def respond(seen):
    member = seen.json["channel"]
    if member == "UHANGS":
        killed.wait(120)
    if member in ("UCUT", "UHANGS"):
        return None
    error = ERRORS.get(member)
    return (
        200,
        {},
        json.dumps({"ok": False, "error": error} if error else {"ok": True, "ts": "1.2"}),
    )


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory = tmp_path_factory.mktemp("slack")
    (directory / "token").write_text("xoxb-1")
    with (
        running_vendor() as vendor,
        people_site(directory, servers, providers={}, unknown="resend") as site,
    ):
        vendor.respond, site.vendor = respond, vendor
        options = [f"--secret=token={directory / 'token'}", f"--set=api={vendor.url}"]
        added = site.deployment.cli("providers", "add", "slack-bot", *options)
        # Otherwise the provider would post to the real address.
        assert "It sends to Slack bot at 127.0.0.1" in added.stdout, added
        blocks = (text for _, text in fenced(ROOT / "ops/guides/providers.md", "toml"))
        [steps] = (each.partition("\n")[2] for each in blocks if '["webhook"]' in each)
        site.name = site.workflow(steps, "account")
        site.reload()
        site.worker = site.start_worker("normal")
        site.deployment.archiver()
        yield site


def start(site, member):
    who = Someone()
    site.people.put(who.id, sms=who.sms, webhook=ADDRESS + member)
    site.client.send_to(who.id, site.name, {"code": "0552"}, id=who.run)
    return who


def posts(site, member):
    return [each.json["text"] for each in site.vendor.seen if each.json["channel"] == member]


def test_each_message_is_posted_once_and_an_unknown_member_gets_the_sms(site):
    states = {"UADA": "sent", "UGONE": "failed", "UCUT": "unknown", "UFAILS": "unknown"}
    people = {member: start(site, member) for member in states}
    for member, who in people.items():
        site.until_archived(f"{who.run}:webhook", states[member])
        assert [text.strip() for text in posts(site, member)] == ["Your code\nCode 0552"]
    site.sandbox.wait_for(1, 60, people["UGONE"].sms)
    site.until_archived(people["UADA"].run, "routed")
    assert not site.sandbox.received(people["UADA"].sms)


def test_a_killed_worker_doubles_no_direct_message_and_other_webhooks_are_still_resent(site):
    site.sandbox.script("/hook/other", Answer(delay=60), Answer(reset="after"), then=Answer())
    url = f"{site.sandbox.http_url}/hook/other"
    site.client.send(Notification(id="other", channel="webhook", recipient=url, data={}))
    site.client.send(
        Notification(id="dm", channel="webhook", recipient=f"{ADDRESS}UHANGS", body="7")
    )
    eventually(lambda: posts(site, "UHANGS") and site.sandbox.received("/hook/other"), "both", 60)
    site.worker.kill()
    killed.set()
    site.worker = site.start_worker("normal")
    site.until_archived("dm", "unknown")
    site.until_archived("other", "sent")
    assert (len(posts(site, "UHANGS")), len(site.sandbox.received("/hook/other"))) == (1, 3)

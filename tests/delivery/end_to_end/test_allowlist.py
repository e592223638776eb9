"""A site with an allowlist reaches nobody else."""

import json
from base64 import b64decode
from email import message_from_bytes

import httpx
import pytest

from notify.config.allowlist import Allowlist, AllowlistSettings
from notify.core.directory.person import person_key
from notify.core.kinds import Kind
from notify.core.message import Envelope
from notify.core.notification import Notification
from tests.support.workflows.kind_rows import ROWS, kinds_site
from tests.support.workflows.people_site import sms_then_email

ENTRIES = [
    *("@Example.com", "qa@example.org", "+49 170 1234567", "https://hooks.example.com"),
    *("https://chat.example.com/qa", "fcm:token-of-the-test-phone", "person:qa"),
]


@pytest.mark.parametrize(
    ("channel", "allowed", "other"),
    [
        ("email", "ada@EXAMPLE.com", "ada@mail.example.com"),
        ("email", "QA@example.org", "ada@example.org"),
        ("sms", "+491701234567", "+4917012345678"),
        ("webhook", "https://hooks.example.com:443/a", "https://hooks.example.com.example.org/"),
        ("webhook", "https://chat.example.com/qa", "https://chat.example.com/qa2"),
        ("push", "fcm:token-of-the-test-phone", "fcm:another"),
    ],
)
def test_entries_match_exactly(channel, allowed, other):
    listed = Allowlist(ENTRIES)
    assert listed.allows(channel, allowed)
    assert not listed.allows(channel, other, person_key("ada"))
    assert listed.allows(channel, other, person_key("qa")) == (channel == "push")
    assert not AllowlistSettings(recipients=()).in_force.allows(channel, allowed)


@pytest.mark.parametrize("entry", ["", "@", "example.com", "*@example.com", "0170123", "person:"])
def test_an_ambiguous_entry_is_refused(entry):
    with pytest.raises(ValueError, match="recipients"):
        AllowlistSettings(recipients=(entry,))


@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.promise
def test_every_kind_is_judged_by_its_real_address(tmp_path, servers):
    with kinds_site(tmp_path, servers) as site:
        listed = [row(site, "sent") for row in ROWS.values()]
        others = {kind: row(site, "skipped") for kind, row in ROWS.items()}
        entries = [each.who.email for each in (*listed, others[Kind.CALLBACK])] + ["@example.org"]
        entries += [site.sandbox.http_url + e.recipient for e in listed if "@" not in e.recipient]
        site.deployment.environ["NOTIFY_ALLOWLIST_RECIPIENTS"] = json.dumps(entries)
        site.start_worker()
        site.deployment.archiver()
        families = [*listed, *others.values(), ROWS[Kind.RUN](site, "sent", "inbox")]
        for each in families:
            each.send()
        for each in families:
            each.find_ids()
            site.until_archived(each.leaf, each.state)
        assert all(each.arrivals() == 1 for each in listed)
        for each in others.values():
            assert not site.sandbox.received(each.recipient)
            assert site.until_archived(each.leaf, "skipped").reason == "not_on_allowlist"

        who = site.someone("sms")
        site.send(who, site.workflow(sms_then_email()))
        assert site.until_archived(who.run, "skipped").reason == "not_on_allowlist"

        email = {"channel": "email", "recipient": "qa@example.org", "subject": "A", "body": "B"}
        email |= {"cc": ["bo@example.org"], "bcc": ["real@example.net"]}
        id = site.shop.call("POST", "notifications", email).json()["id"]
        assert [e.reason for e in site.until_archived(id, "sent").copies] == [
            None,
            "not_on_allowlist",
        ]
        assert site.accepted("bo@example.org")
        assert not site.sandbox.received("real@example.net")

        message = "To: QA <cy@example.org>, real@example.net\r\nCc: bo@example.org\r\n\r\nHi\r\n"
        finished = Notification(channel="email", recipient="cy@example.org", mime=message)
        site.deployment.publish_raw(Envelope(notification=finished))
        site.until_archived(finished.id, "sent")
        (arrived,) = (message_from_bytes(b64decode(e.raw)) for e in site.accepted("cy@example.org"))
        assert (arrived["To"], arrived["Cc"]) == ("QA <cy@example.org>", None)


@pytest.mark.broker
@pytest.mark.redis
def test_the_console_says_that_even_an_empty_list_is_in_force(deployment):
    deployment.environ["NOTIFY_ALLOWLIST_RECIPIENTS"] = "[]"
    deployment.api(console=True)
    assert "An allowlist is in force" in httpx.get(deployment.console_url, timeout=30).text

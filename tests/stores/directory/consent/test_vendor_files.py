"""What the rows of other services' suppression lists become, and what then lifts them."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from tests.stores.directory.consent.events import ADA, NUMBER, reply
from tests.support.cli.running import offline, stored

__all__ = ["offline", "stored"]

pytestmark = pytest.mark.redis

POSTMARK = f"EmailAddress,SuppressionReason,Origin\n{ADA},"
SENDGRID = f'status,reason,email,created\n5.7.1,"{{}}",{ADA},1700000000'
MAILCHIMP = f"Email Address,Address,Phone Number,TAGS,UNSUB_TIME\n{ADA},1 Main St,{NUMBER},,2026"
SPAMHAUS = "550 5.7.1 Client host blocked using Spamhaus"
OF_POSTMARK = {"EmailAddress": ADA, "SuppressionReason": "ManualSuppression", "Origin": "Recipient"}
OF_SES = [{"EmailAddress": ADA, "Reason": "COMPLAINT", "LastUpdateTime": 1}]
OF_MAILGUN = [{"address": ADA, "tags": ["*"], "created_at": "Fri, 21 Oct 2011 11:02:55 UTC"}]
SPARKPOST = f"recipient,type,source,description\n{ADA},"
OF_SPARKPOST = {"recipient": ADA, "source": "Manually Added", "non_transactional": True}


@pytest.fixture
def import_(offline, stored, tmp_path):
    def run(content, *options):
        (path := tmp_path / "list").write_text(content)
        arguments = str(path), "--ignore-extra-columns", "--yes", *options
        return offline("suppression", "import", *arguments)

    return run


def causes(stored, channel="email", recipient=ADA):
    found = stored.get(channel, recipient)
    return [f"{each.kind} {each.scope}" for each in found.causes] if found else []


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (f"{POSTMARK}ManualSuppression,Recipient", "unsubscribe optional"),
        (f"{POSTMARK}ManualSuppression,Customer", "request all"),
        (f"{POSTMARK}HardBounce,Recipient", "bounce all"),
        (f"{POSTMARK}SpamComplaint,Recipient", "complaint all"),
        (f"address,tags,created_at\n{ADA},*,today", "unsubscribe optional"),
        (f"address,created_at\n{ADA},today", "request all"),
        (f"Email Address,TAGS\n{ADA},vip", "request all"),
        (f"email,created\n{ADA},1700000000", "request all"),
        *(
            (SENDGRID.format(each), "bounce all")
            for each in (
                *(SPAMHAUS, "554 rejected by antispam", "smtp; 550-5.7.1 write to abuse"),
                *("421 4.7.0 unsolicited spam", "host mx said: 550 5.7.1 spam detected"),
            )
        ),
        (SENDGRID.format("spam report, ticket 512 of May"), "complaint all"),
        (MAILCHIMP, "unsubscribe optional"),
        (f"{SPARKPOST}non_transactional,List Unsubscribe,", "unsubscribe optional"),
        (f"{SPARKPOST}non_transactional,Manually Added,No spam please", "unsubscribe optional"),
        (f"{SPARKPOST}transactional,Manually Added,", "request all"),
        (f"{SPARKPOST}transactional,Unsubscribe Link,", "unsubscribe all"),
        (f"{SPARKPOST}non_transactional,Bounce Rule,550 5.1.1 no such user", "bounce all"),
        (f"{SPARKPOST}non_transactional,Spam Complaint,", "complaint all"),
        (f"{SPARKPOST}non_transactional,FBL,", "complaint all"),
        (json.dumps({"results": [OF_SPARKPOST], "links": []}), "unsubscribe optional"),
        (json.dumps({"results": [OF_SPARKPOST | {"transactional": True}]}), "request all"),
        (f"email,status\n{ADA},unsubscribed", "unsubscribe optional"),
        (f"email,status\n{ADA},cleaned", "bounce all"),
        (f"email,event,source\n{ADA},spamreport,Bounce Rule", "complaint all"),
        (f"email,reason,source\n{ADA},unsubscribed,spamfilter", "unsubscribe optional"),
        (json.dumps({"Suppressions": [OF_POSTMARK]}), "unsubscribe optional"),
        (json.dumps({"SuppressedDestinationSummaries": OF_SES}, indent=4), "complaint all"),
        (json.dumps({"items": OF_MAILGUN, "paging": {"next": "x"}}), "unsubscribe optional"),
    ],
)
def test_a_rows_cause(import_, stored, content, cause):
    assert import_(content).code == 0
    assert (causes(stored), causes(stored, "sms", NUMBER)) == ([cause], [])


@pytest.mark.parametrize(
    ("content", "options"),
    [
        (f"Email Address,Phone Number\n{ADA},{NUMBER}", ()),
        (MAILCHIMP, ("--channel", "sms")),
        (json.dumps({"Suppressions": [OF_POSTMARK]}) * 2, ()),
        (json.dumps({"Suppressions": [OF_POSTMARK], "More": [OF_POSTMARK]}), ()),
        (json.dumps({"Suppressions": [OF_POSTMARK]})[:-1], ()),
    ],
)
def test_a_file_is_refused_if_a_part_would_be_left_out(import_, stored, content, options):
    assert (import_(content, *options).code, causes(stored)) == (2, [])


def test_a_subscribed_person_is_not_suppressed(import_, stored):
    content = f"email,status\n{ADA},enabled\nbo@example.com,blocklisted"
    refused = import_(content)
    assert (refused.code, "is subscribed" in refused.err, stored.count("email")) == (2, True, 0)
    import_(content, "--on-error", "skip")
    assert (causes(stored), stored.count("email")) == ([], 1)


def test_narrow_corrects_an_import_that_did_not_read_the_cause(import_, stored):
    import_(f"recipient,reason,source\n{ADA},imported,List Unsubscribe")
    import_(f"{SPARKPOST}non_transactional,List Unsubscribe,", "--narrow")
    assert causes(stored) == ["unsubscribe optional"]


def test_a_stored_complaint_stays_one_also_through_an_export(import_, offline, stored):
    stored.add("email", ADA, reason="550 5.7.1 Spamhaus", source="import")
    exported = f"recipient,reason,since,scope\n{ADA},550 5.7.1 Spamhaus,2026-01-01,all"
    import_(SENDGRID.format(SPAMHAUS))
    assert causes(stored) == ["complaint all", "bounce all"]
    stored.remove("email", ADA)
    import_(exported)
    assert causes(stored) == ["complaint all"]


@pytest.mark.parametrize(
    ("reason", "left"),
    [
        ("stop", []),
        ("unsubscribed", ["unsubscribe all"]),
        ("opt-out", ["unsubscribe all"]),
        ("imported", ["request all"]),
        ("invalid", ["bounce all"]),
    ],
)
def test_an_import_names_the_opt_outs_that_start_does_not_lift(import_, stored, reason, left):
    said = import_(f"phone\n{NUMBER}", "--reason", reason).out
    assert ("stay suppressed after START" in said) == (left == ["unsubscribe all"])
    for minutes in (-1, 1):
        assert causes(stored, "sms", NUMBER)
        stored.apply_reply(reply("texts", "START", datetime.now(UTC) + timedelta(minutes=minutes)))
    assert causes(stored, "sms", NUMBER) == left


@pytest.mark.parametrize("named", ["+5511987654321", "+551187654321"])
def test_remove_names_a_stop_of_either_form(offline, stored, named):
    stored.add("sms", "+5511987654321", reason="opted_out", source="texts")
    first, second, third = offline("suppression", "remove", "sms", named).out.splitlines()
    assert first.endswith("no longer suppressed") and second.endswith("opted_out (texts)")
    assert third == "that has ended the recipient's own opt-out: a STOP"
    assert stored.count("sms") == 0

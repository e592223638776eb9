"""What a suppression stops, who may remove it, and what STOP and START do to it."""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count
from types import SimpleNamespace
from uuid import uuid4

import pytest

from notify.config.categories import Category
from notify.config.profiles import mail_profile_named, shipped, shipped_names
from notify.config.receipts import ReceiptScope
from notify.core.directory.message_class import classify
from notify.core.directory.replies import Reply
from notify.core.directory.suppression_causes import is_opt_out
from notify.core.notification import Notification
from notify.errors import InvalidNotification, LedgerUnavailable
from notify.operations.suppressions.removal import remove_recipient
from notify.providers.receipts.reading import read_receipt
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.losses.sync import ChangeSync
from notify.stores.redis.connection import SharedRedis

pytestmark = [pytest.mark.redis, pytest.mark.essential]

ADA, NUMBER = "ada@example.com", "+491701234567"
NOW = datetime.now(UTC)
CLASS_OF = partial(classify, categories={"account": Category(title="Account", required=True)})
_identities = count()


@pytest.fixture
def prefix():
    return uuid4().hex


@pytest.fixture
def redis(redis_url):
    with closing(SharedRedis(redis_url, 10)) as opened:
        yield opened


@pytest.fixture
def stored(redis, prefix):
    return SuppressionList(redis, prefix=prefix, class_of=CLASS_OF)


def email(priority="normal", category=None):
    labels = {"notify.category": category} if category else {}
    content = {"subject": "Hi", "body": "Hi", "labels": labels}
    return Notification(channel="email", recipient=ADA, priority=priority, **content)


def reply(keyword, seconds):
    return Reply(
        channel="sms",
        provider="texts",
        sender=NUMBER,
        keyword=keyword,
        stop=keyword == "STOP",
        at=NOW + timedelta(hours=1, seconds=seconds),
        identity=str(next(_identities)),
    )


@pytest.mark.parametrize(
    ("priority", "category", "stopped"),
    [
        ("normal", None, True),
        ("bulk", "news", True),
        ("normal", "no-such-category", True),
        ("urgent", "news", False),
        ("bulk", "account", False),
    ],
)
def test_what_an_unsubscribe_stops(stored, redis, prefix, priority, category, stopped):
    notification = email(priority, category)
    stored.add("email", ADA, reason="opted_out", source="mail", scope="optional")
    assert bool(stored.stopping(notification)) is stopped
    assert bool(redis.client.exists(stored.key(notification))) is stopped
    switched_back = SuppressionList(
        redis, prefix=prefix, class_of=CLASS_OF, unsubscribe_scope="all"
    )
    assert switched_back.stopping(notification)

    assert stored.add("email", ADA, reason="requested", source="api")
    assert not stored.add("email", ADA, reason="opted_out", source="mail", scope="optional")
    assert stored.stopping(notification)
    assert stored.count("email") == 1


def test_only_addresses_and_numbers_have_the_scope_optional(stored):
    added = stored.add("sms", NUMBER, reason="requested", source="api", scope="optional")
    assert (added.scope, added.protected) == ("optional", False)
    with pytest.raises(InvalidNotification, match="scope: optional is only for email addresses"):
        stored.add("webhook", "https://example.com/", reason="r", source="api", scope="optional")


def mailgun(**values):
    return {"event-data": {"user-variables": {"notify-id": "n"}, **values}}


POSTMARK = {"MessageID": "m", "RecordType": "SubscriptionChange"}


@pytest.mark.parametrize(
    ("profile", "event", "unsubscribe"),
    [
        ("sendgrid-api", {"notify_id": "n", "event": "unsubscribe"}, True),
        (
            "sendgrid-api",
            {"notify_id": "n", "event": "dropped", "reason": "Unsubscribed Address"},
            True,
        ),
        ("sendgrid-api", {"notify_id": "n", "event": "spamreport"}, False),
        ("mailgun", mailgun(event="unsubscribed"), True),
        ("mailgun", mailgun(severity="permanent", reason="suppress-unsubscribe"), True),
        ("mailgun", mailgun(severity="permanent", reason="suppress-complaint"), False),
        ("mailgun", mailgun(event="complained"), False),
        ("postmark", {"MessageID": "m", "Type": "Unsubscribe"}, True),
        (
            "postmark",
            POSTMARK | {"SuppressionReason": "ManualSuppression", "Origin": "Recipient"},
            True,
        ),
        (
            "postmark",
            POSTMARK | {"SuppressionReason": "ManualSuppression", "Origin": "Admin"},
            False,
        ),
        (
            "postmark",
            POSTMARK | {"SuppressionReason": "SpamComplaint", "Origin": "Recipient"},
            False,
        ),
    ],
)
def test_only_a_clear_unsubscribe_event_counts_as_one(profile, event, unsubscribe):
    if profile == "sendgrid-api":
        spec = shipped(profile).receipts
    else:
        spec = mail_profile_named(profile, SimpleNamespace(context=None)).receipts
    receipt = read_receipt(event, spec, ReceiptScope("email", "mail"), NOW)
    assert (receipt.suppress, receipt.unsubscribe) == (True, unsubscribe)


def test_the_sms_profiles_words_tell_a_stop_from_a_dead_number():
    found = set()
    for profile in map(shipped, shipped_names()):
        rules = (*profile.answers.codes, *((profile.receipts and profile.receipts.codes) or ()))
        for rule in rules if profile.channels == ("sms",) else ():
            if rule.action == "suppress" and is_opt_out("recipient_refused", "texts", rule.means):
                found.add((profile.name, rule.code))
    assert {("twilio", 21610), ("vonage", 4), ("vonage", 9), ("plivo", 200)} <= found
    assert {("telnyx", 40300), ("aliyun", "USER_REJECT")} <= found
    assert found.isdisjoint({("twilio", 21211), ("twilio", 21614), ("vonage", 3), ("vonage", 7)})


@pytest.mark.parametrize("erased", [False, True])
@pytest.mark.parametrize(
    ("reason", "source", "by", "result"),
    [
        ("requested", "api", "stop-shop", "removed"),
        ("unsubscribed", "api", "shop", "removed"),
        ("recipient_refused", "texts", "the number is not valid", "removed"),
        ("recipient_refused", "texts", "HTTP 400: the recipient has opted out", "protected"),
        ("opted_out", "texts", "", "protected"),
        ("STOP", "api", "shop", "protected"),
        ("Spam complaint", "import", "eve", "protected"),
    ],
)
def test_an_application_cannot_remove_a_stop_or_a_complaint(
    stored, reason, source, by, result, erased
):
    stored.add("sms", NUMBER, reason=reason, source=source, by=by)
    if erased:
        stored.erase("sms", NUMBER)
    assert stored.get("sms", NUMBER).protected is (result == "protected")


def test_a_stop_that_arrives_during_a_removal_stays(site, monkeypatch):
    stored = site.suppressions
    stored.add("sms", NUMBER, reason="requested", source="api")
    write = stored.editor._write

    def interrupted(*arguments):
        monkeypatch.undo()
        stored.apply_reply(reply("STOP", 0))
        return write(*arguments)

    monkeypatch.setattr(stored.editor, "_write", interrupted)
    lifted, rest = remove_recipient(site, "sms", NUMBER, (), by="eve")
    assert ([each.kind for each in lifted], [each.kind for each in rest]) == (["request"], ["stop"])


@pytest.mark.parametrize(
    ("replies", "suppressed"),
    [
        ([("STOP", 1)], True),
        ([("START", 1)], False),
        ([("STOP", 1), ("START", 2)], False),
        ([("START", 2), ("STOP", 1)], False),
        ([("STOP", 2), ("START", 1)], True),
        ([("STOP", 1), ("START", 1)], True),
        ([("STOP", 1), ("STOP", 3), ("START", 2)], True),
        ([("STOP", 1), ("START", 2), ("STOP", 3)], True),
    ],
)
def test_the_latest_reply_decides_in_any_order(stored, replies, suppressed):
    replies = [reply(*each) for each in replies]
    for each in [*replies, *replies]:
        stored.apply_reply(each)
    assert bool(stored.get("sms", NUMBER)) is suppressed


def test_start_removes_a_providers_opt_out_but_not_an_operators_block(stored):
    stored.add("sms", NUMBER, reason="recipient_refused", source="texts", by="has opted out")
    assert stored.apply_reply(reply("START", 1))
    stored.add("sms", NUMBER, reason="fraud", source="operator")
    stored.apply_reply(reply("STOP", 2))
    assert stored.get("sms", NUMBER).protected
    stored.apply_reply(reply("START", 3))
    assert (stored.get("sms", NUMBER).reason, stored.get("sms", NUMBER).protected) == (
        "fraud",
        False,
    )


def test_a_repeated_stop_does_not_undo_an_operators_removal(stored):
    stop = reply("STOP", 1)
    stored.apply_reply(stop)
    stored.remove("sms", NUMBER, by="eve")
    assert not stored.apply_reply(stop)


def test_during_a_restore_stop_works_and_start_waits(stored, redis, prefix):
    ChangeSync(redis, prefix=prefix).mark_lost()
    assert stored.apply_reply(reply("STOP", 1))
    with pytest.raises(LedgerUnavailable, match="not restored"):
        stored.apply_reply(reply("START", 2))

"""Which opt-outs cover WhatsApp, which cover SMS, and what lifts each."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify import People
from notify.config.categories import Category
from notify.core.directory.replies import Reply
from notify.core.notification import Notification
from notify.core.time.times import micros
from notify.formats.recipients import hash_recipient
from notify.operations.suppressions.removal import remove_recipient
from notify.stores import Stores
from tests.stores.directory.consent.events import report

pytestmark = pytest.mark.redis

ADA, BEGAN = "+491701234567", datetime.now(UTC) - timedelta(hours=1)
ALL = {"sms urgent", "sms normal", "whatsapp urgent", "whatsapp normal"}
SMS, WHATSAPP = ({each for each in ALL if name in each} for name in ("sms", "whatsapp"))


def reply(site, word, minute, channel="whatsapp", provider="meta", **more):
    at = BEGAN + timedelta(minutes=minute)
    fields = {"stop": word.startswith("STOP"), "marketing": word.endswith("PROMOTIONS"), **more}
    site.suppressions.apply_reply(
        Reply(
            channel=channel,
            provider=provider,
            sender=ADA,
            keyword=word,
            at=at,
            identity=uuid4().hex,
            **fields,
        )
    )


def store_as_earlier_release(site, reason="opted_out"):
    fields = {
        "recipient": ADA,
        "reason": reason,
        "source": "texts",
        "by": "",
        "since": micros(BEGAN),
    }
    fields |= {"locked": micros(BEGAN)} if reason == "opted_out" else {}
    name = hash_recipient("sms", ADA)
    site.redis.client.hset(f"{site.prefix}:b:sms:{name}", mapping=fields)
    site.redis.client.zadd(f"{site.prefix}:b:sms", {name: fields["since"]})


def stopped(site):
    """Asks as a claim does, and checks that a replay agrees."""
    found = set()
    for name in ALL:
        channel, priority = name.split()
        message = Notification(channel=channel, recipient=ADA, body="Hi", priority=priority)
        site.redis.execute(command := site.suppressions.status_command(ADA, message))
        assert command.reply.suppression == site.suppressions.stopping(message)
        found |= {name} if command.reply.suppression else set()
    return found


def test_a_new_stop_covers_only_its_channel(site):
    reply(site, "STOP", 1)
    reply(site, "START", 2, "sms")
    assert stopped(site) == WHATSAPP
    reply(site, "STOP", 3, "sms")
    reply(site, "START", 4)
    assert stopped(site) == SMS


def test_the_sms_profile_stores_a_stop_for_both_channels(site):
    reply(site, "STOP", 1, "sms", also_for=("whatsapp",))
    assert stopped(site) == ALL
    reply(site, "START", 2, "sms", also_for=("whatsapp",))
    assert not stopped(site)


def test_only_a_later_resume_lifts_an_opt_out_of_marketing(site):
    reply(site, "STOP PROMOTIONS", 2)
    reply(site, "START", 3)
    reply(site, "RESUME PROMOTIONS", 1)
    reply(site, "RESUME PROMOTIONS", 3, provider="another-business")
    assert site.suppressions.get("whatsapp", ADA).protected
    assert stopped(site) == {"whatsapp normal"}
    reply(site, "RESUME PROMOTIONS", 5)
    reply(site, "STOP PROMOTIONS", 4)  # It comes late.
    assert not stopped(site)


def test_a_resume_lifts_no_stop(site):
    store_as_earlier_release(site)
    reply(site, "STOP", 1)
    reply(site, "RESUME PROMOTIONS", 2)
    assert [each.kind for each in site.suppressions.get("whatsapp", ADA).causes] == ["stop"]
    assert site.suppressions.get("sms", ADA).causes[0].is_earlier_stop


def test_an_earlier_releases_dead_number_says_nothing_about_whatsapp(site):
    store_as_earlier_release(site, "recipient_refused")
    assert stopped(site) == SMS


@pytest.mark.parametrize("by_operator", [False, True])
def test_an_earlier_releases_stop_covers_whatsapp_until_it_is_lifted_there(site, by_operator):
    store_as_earlier_release(site)
    reply(site, "STOP PROMOTIONS", 1)
    reply(site, "RESUME PROMOTIONS", 2)
    reply(site, "START", -1)
    assert stopped(site) == ALL
    site.copy()
    if by_operator:
        assert remove_recipient(site, "whatsapp", ADA, (), by="eve").causes
    else:
        reply(site, "START", 3)
    assert stopped(site) == SMS
    site.archive()
    site.flush()
    site.archive()
    assert stopped(site) == SMS
    reply(site, "START", 4, "sms")
    assert not stopped(site)


@pytest.mark.parametrize("during_restore", [False, True])
@pytest.mark.parametrize(
    ("whatsapp", "given", "left"),
    [(ADA, {}, None), (ADA, {"whatsapp": ADA}, ADA), ("+491701234560", {}, "+491701234560")],
)
def test_a_restore_brings_no_former_number_back(site, during_restore, whatsapp, given, left):
    people, new = People.on(site, by="shop"), "+491701234568"
    people.put("u1", sms=ADA, whatsapp=whatsapp)
    site.copy()
    if during_restore:
        site.flush()
        site.redis.client.hset(f"{site.prefix}:consent", "lost", micros(datetime.now(UTC)))
    people.update("u1", sms=new, **given)
    for _ in range(2):
        site.archive()
        found = people.get("u1").addresses
        assert (found["sms"], found.get("whatsapp")) == (new, left)
        site.flush()


@pytest.mark.parametrize(
    ("marketing", "resumed", "expected"),
    [(True, 0, {"whatsapp normal"}), (True, 2, set()), (False, 0, {"whatsapp normal"})],
)
def test_a_receipt_stores_an_opt_out_of_marketing(site, tmp_path, marketing, resumed, expected):
    categories = {"news": Category(title="News", marketing=marketing)}
    record, receipt = report("bounce", ADA, "meta", BEGAN + timedelta(minutes=1))
    record = replace(record, channel="whatsapp", recipient_key=hash_recipient("whatsapp", ADA))
    receipt = replace(receipt, channel="whatsapp", unsubscribe=True)
    settings = site.settings.model_copy(update={"categories": categories}).read_from(tmp_path)
    with Stores(settings) as marked:
        reply(site, "RESUME PROMOTIONS", resumed)
        marked.suppressions.add_for(record, receipt)
        assert stopped(site) == expected
        reply(site, "RESUME PROMOTIONS", 3)
        marked.suppressions.add_for(record, receipt)
        assert not stopped(site)


def test_a_required_category_cannot_be_marketing():
    assert Category(title="Account", required=True, marketing=False).required
    with pytest.raises(ValueError, match="marketing: a required category cannot be marketing"):
        Category(title="Account", required=True, marketing=True)

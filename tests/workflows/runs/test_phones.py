"""Which of a person's numbers a run uses, and what an opt-out of WhatsApp's marketing stops."""

from datetime import UTC, datetime, timedelta
from unittest.mock import patch
from uuid import uuid4

import pytest

from notify import Notification
from notify.core.directory.replies import Reply
from tests.support.deployment import ROOT
from tests.support.workflows import stepping
from tests.support.workflows.people_site import Someone, events, people_site

pytestmark = [pytest.mark.broker, pytest.mark.redis]

FIRST = '{ send = ["whatsapp"], until = "delivered", wait = "5m" }'
THEN_SMS = f'steps = [{FIRST}, {{ send = ["sms"] }}]'
SMS_FIRST = (
    'steps = [{ send = ["sms"], until = "delivered", wait = "5m" }, { send = ["whatsapp"] }]'
)
THEN_BOTH = f'steps = [{FIRST}, {{ send = ["sms", "email"] }}]'
TOGETHER = 'steps = [{ send = ["sms", "whatsapp"] }]'
WHATSAPP, SMS = (f'steps = [{{ send = ["{each}"] }}]' for each in ("whatsapp", "sms"))


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    channels = {"whatsapp": (ROOT / "config/channels/optional/whatsapp.toml").read_text()}
    options = {"retry_delays": [1, 60, 600], "give_up_after": "3d"}
    with people_site(tmp_path_factory.mktemp("phones"), servers, channels, **options) as site:
        shipped = (ROOT / "config/categories.toml").read_text()
        (site.config / "categories.toml").write_text(f'{shipped}[unmarked]\ntitle = "Other"\n')
        site.reload()
        yield site


@pytest.fixture
def notify(site):
    with (
        patch.object(stepping, "CHANNELS", ("person", "sms", "email", "whatsapp")),
        stepping.stepped_notify(site) as notify,
    ):
        yield notify


@pytest.fixture
def who(site):
    who = site.someone()
    site.people.update(who.id, whatsapp=who.sms)
    return who


def send(notify, who, steps, category="account", **fields):
    workflow = notify.site.workflow(
        steps, category, {"whatsapp.txt": "Hi", "de/whatsapp.txt": "Hi"}
    )
    notify.client().send_to(who.id, workflow, {"code": "7"}, id=who.run, **fields)


def work(notify, before=None):
    """Returns the channel and recipient of each arrival. Stops before a message on a channel."""
    queues, sent = notify.queues, []
    end = queues.time + timedelta(hours=1)
    while due := [each for each in queues.waiting if each[0] <= end]:
        first = min(due, key=lambda each: each[0])
        message = first[1].notification
        if message.channel == before:
            break
        queues.waiting.remove(first)
        queues.time = max(queues.time, first[0])
        if notify.deliver(first[1])[1]:
            sent.append((message.channel, message.recipient))
    return sent


def reply(site, who, *, marketing=True):
    values = {"keyword": "STOP", "stop": True, "at": datetime.now(UTC), "identity": uuid4().hex}
    site.stores.suppressions.apply_reply(
        Reply(channel="whatsapp", provider="meta", sender=who.sms, marketing=marketing, **values)
    )


@pytest.mark.promise
@pytest.mark.parametrize("waits_in", [None, "person", "whatsapp"])
def test_a_code_reaches_only_the_new_number(site, notify, who, waits_in):
    new = Someone().sms
    if waits_in:
        send(notify, who, THEN_SMS, priority="urgent")
        assert work(notify, before=waits_in) == []
    site.people.put(who.id, sms=new)
    if not waits_in:
        send(notify, who, THEN_SMS, priority="urgent")
    assert work(notify) == [("sms", new)]


@pytest.mark.parametrize(
    ("steps", "to", "channels", "expected"),
    [
        (THEN_SMS, "sms=new", None, "sms=new"),
        (SMS_FIRST, "sms=new", None, "sms=new"),
        (TOGETHER, "sms=new", None, "sms=new"),
        (THEN_SMS, "sms=old", None, "whatsapp=old sms=old"),
        (THEN_SMS, "sms=new whatsapp=new", None, "whatsapp=new sms=new"),
        (THEN_SMS, "sms=new whatsapp=old", None, "whatsapp=old sms=new"),
        (THEN_SMS, "sms=new", ["whatsapp"], "whatsapp=old"),
        (WHATSAPP, "sms=new", None, "whatsapp=old"),
    ],
)
def test_another_number_in_to(site, notify, who, steps, to, channels, expected):
    numbers = {"old": who.sms, "new": Someone().sms}

    def pairs(text):
        return [(each.split("=")[0], numbers[each.split("=")[1]]) for each in text.split()]

    send(notify, who, steps, to=dict(pairs(to)), channels=channels)
    assert work(notify) == pairs(expected)
    assert site.people.get(who.id).addresses["whatsapp"] == who.sms
    if expected == "sms=new":
        notify.archive()
        assert "to.sms is another number" in str(events(site.stores.records.get(who.run)[-1]))


def test_a_second_phone_for_whatsapp_is_used_whatever_to_has(site, notify, who):
    second, new = Someone().sms, Someone().sms
    site.people.update(who.id, whatsapp=second)
    send(notify, who, THEN_SMS, to={"sms": new})
    assert work(notify) == [("whatsapp", second), ("sms", new)]


@pytest.mark.promise
@pytest.mark.parametrize(
    ("category", "steps", "fields", "expected"),
    [
        ("news", THEN_SMS, {}, ""),
        ("news", THEN_BOTH, {}, "email"),
        ("news", f'always = ["whatsapp"]\n{SMS}', {}, ""),
        ("news", f'digest = {{ wait = "1m" }}\n{THEN_SMS}', {}, ""),
        ("news", THEN_SMS, {"priority": "urgent"}, "whatsapp sms"),
        ("news", THEN_SMS, {"channels": ["sms"]}, "sms"),
        ("news", SMS, {}, "sms"),
        ("news", SMS_FIRST, {}, "sms"),
        ("news", TOGETHER, {}, "sms"),
        ("orders", WHATSAPP, {}, "whatsapp"),
        ("account", WHATSAPP, {}, "whatsapp"),
        ("unmarked", THEN_SMS, {}, ""),
        ("orders", THEN_SMS, {}, "whatsapp sms"),
        ("account", THEN_SMS, {}, "whatsapp sms"),
    ],
)
def test_an_opt_out_of_marketing(site, notify, who, category, steps, fields, expected):
    reply(site, who)
    send(notify, who, steps, category, **fields)
    assert " ".join(channel for channel, _ in work(notify)) == expected
    notify.archive()
    if not expected:
        assert site.stores.records.get(who.run)[-1].result == "not_wanted"


@pytest.mark.parametrize(
    ("category", "arrives"), [("news", False), ("unmarked", False), ("orders", True)]
)
def test_an_opt_out_of_marketing_while_the_sms_waits(site, notify, who, category, arrives):
    send(notify, who, THEN_SMS, category)
    assert work(notify, before="sms") == [("whatsapp", who.sms)]
    reply(site, who)
    (sms,) = (e.notification for _, e in notify.queues.waiting if e.notification.channel == "sms")
    assert (site.stores.suppressions.stopping(sms) is None) == arrives  # as a replay asks
    assert bool(work(notify)) == arrives


def test_a_stop_covers_what_is_no_marketing_and_spares_the_sms(site, notify, who):
    reply(site, who, marketing=False)
    send(notify, who, THEN_SMS, "news")
    assert work(notify) == [("sms", who.sms)]
    reply(site, who)
    who.run += "-2"
    send(notify, who, THEN_SMS, "orders")
    assert work(notify) == [("sms", who.sms)]


@pytest.mark.parametrize(
    ("category", "other_cause", "arrives"),
    [("orders", False, True), ("orders", True, False), ("news", False, False), ("", False, False)],
)
def test_a_plain_message_follows_its_category(site, notify, who, category, other_cause, arrives):
    reply(site, who)
    if other_cause:
        notes = {"reason": "asked", "source": "operator", "scope": "optional"}
        site.stores.suppressions.add("whatsapp", who.sms, **notes)
    labels = {"notify.category": category} if category else {}
    message = Notification(channel="whatsapp", recipient=who.sms, body="Hi", labels=labels)
    notify.client().send(message)
    assert bool(work(notify)) == arrives

"""What WhatsApp's webhooks mean: replies, opt-outs of marketing, and a late delivery."""

import json
from dataclasses import replace
from datetime import timedelta
from itertools import permutations
from unittest.mock import Mock
from urllib.parse import urlencode

import pytest

from notify.core.directory.replies import decode_reply, encode_reply
from notify.core.lifecycle.callbacks import callback_for, reply_callback_for
from notify.core.lifecycle.record import State
from notify.providers.receipts.reading import read_events, read_receipt
from notify.stores.archive.records.sums import quarters
from tests.providers.receipts.records import records
from tests.support.archive.dead_letters import NOW
from tests.support.archive.records import sent
from tests.support.providers import whatsapp_events as meta
from tests.support.providers.receipt_examples import posted, provider_named, settings
from tests.support.providers.receipt_values import receipt
from tests.support.providers.reply_reading import read_replies

__all__ = ["records", "settings"]
ADA, USER = "+491701234567", "DE.13491208655302741918"


def twilio(text, sender=f"whatsapp:{ADA}", **more):
    fields = {"MessageSid": "SM1", "From": sender, "To": "whatsapp:+15005550006", "Body": text}
    return "twilio-whatsapp", posted(urlencode(fields | more))


def cloud(event, name="whatsapp-cloud"):
    return name, posted(json.dumps(event))


@pytest.mark.parametrize(
    ("sent", "stop", "marketing"),
    [
        (cloud(meta.typed(ADA, "Stop")), True, False),
        (cloud(meta.typed(ADA, "start")), False, False),
        (cloud(meta.tapped(ADA, "Stop promotions")), True, True),
        (cloud(meta.tapped(ADA, "Resume promotions")), False, True),
        (cloud(meta.preference(ADA, "stop")), True, True),
        (cloud(meta.preference(ADA, "resume")), False, True),
        (cloud(meta.tapped(ADA, "Stop promotions"), "whatsapp"), True, True),
        (cloud(meta.preference(ADA, "stop"), "whatsapp"), True, True),
        (twilio("STOP"), True, False),
        (twilio("Stop promotions", ButtonText="Stop promotions"), True, True),
    ],
)
def test_an_opt_out_needs_no_callback(settings, sent, stop, marketing):
    reply, *texts = read_replies(settings, *sent, replies_callback=None)
    # A start word may also answer a sequence.
    assert [each.callback for each in texts] == ([] if stop or marketing else [""])
    assert (reply.sender, reply.stop, reply.marketing) == (ADA, stop, marketing)
    channels = ["sms", "whatsapp"] if sent[0] == "whatsapp" else ["whatsapp"]
    assert [reply.channel, *reply.also_for] == channels
    body = encode_reply(reply).body
    assert decode_reply(body) == reply
    # An archiver of 0.7 reads only version 1, and would take a resume for START.
    assert json.loads(body)["v"] == (2 if marketing else 1)


@pytest.mark.parametrize(
    "sent",
    [
        cloud(meta.tapped(ADA, "Cancel", "visit-7")),
        twilio("Cancel", ButtonText="Cancel", ButtonPayload="visit-7"),
    ],
)
def test_a_button_reaches_the_application_with_its_payload(settings, sent):
    effect, text = read_replies(settings, *sent)
    event = reply_callback_for(text, None).data
    assert (effect, event["type"]) == ("other_reply", "whatsapp.received")
    expected = {"sender": ADA, "to": "+15005550006", "text": "Cancel", "button_payload": "visit-7"}
    assert {key: event["data"][key] for key in expected} == expected


@pytest.mark.parametrize(
    ("id", "label", "effect"),
    [
        ("cancel", "Cancel my visit", None),
        ("end", "End", None),
        ("start", "Start the survey", None),
        ("3", "Unsubscribe", (True, False)),
        ("unsubscribe", "No more messages", (True, False)),
        ("3", "Stop promotions", (True, True)),
    ],
)
def test_a_list_item_at_twilio_is_a_button(settings, id, label, effect):
    found, text = read_replies(settings, *twilio(id, ListId=id, ListTitle=label))
    assert (None if found == "other_reply" else (found.stop, found.marketing)) == effect
    assert (text.text, text.button_payload) == (id, id)


@pytest.mark.parametrize(
    ("label", "marketing"),
    [
        ("Unsubscribe", False),
        ("Unsubscribe from All", False),
        ("Unsubscribe from Promos", True),
        ("Stop promotions", True),
    ],
)
def test_the_labels_of_metas_examples_are_known(settings, label, marketing):
    reply, _ = read_replies(settings, *cloud(meta.tapped(ADA, label)))
    assert (reply.stop, reply.marketing) == (True, marketing)


@pytest.mark.parametrize(
    ("only_own", "written_to", "forwarded"),
    [
        (True, "7", True),
        (True, "9", False),
        (False, "9", False),
        (True, "", True),
        (True, "1", True),
    ],
)
def test_a_reply_to_another_number_still_opts_out(settings, only_own, written_to, forwarded):
    """The URL's provider has the number 7, and another provider of the channel has 1."""
    event = meta.typed(ADA, "STOP")
    event["entry"][0]["changes"][0]["value"]["metadata"]["phone_number_id"] = written_to
    own = {"only_own_replies": only_own, "values": {"phone_number_id": "7"}}
    reply, *texts = read_replies(settings, *cloud(event), **own)
    assert (reply.stop, bool(texts)) == (True, forwarded)


def test_a_preference_is_no_text_for_the_application(settings):
    assert len(read_replies(settings, *cloud(meta.preference(ADA, "stop")))) == 1


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("Hi", "unidentified"),
        ("START", "unidentified"),
        ("STOP", "sender"),
        ("Stop promotions", "sender"),
    ],
)
def test_a_sender_without_a_whatsapp_number_raises_an_alert_only_with_an_opt_out(
    settings, text, result
):
    hidden = meta.webhook("messages", from_user_id=USER, type="text", text={"body": text})
    for each in (
        cloud(hidden),
        cloud(hidden, "whatsapp"),
        twilio(text, f"whatsapp:{USER}"),
        twilio(text, ADA),
    ):
        assert read_replies(settings, *each) == [result], each


def test_a_preference_without_a_number_raises_an_alert_only_if_it_is_a_stop(settings):
    for value, result in (("stop", "sender"), ("resume", "unidentified")):
        event = meta.webhook(
            "user_preferences", user_id=USER, category="marketing_messages", value=value
        )
        assert read_replies(settings, *cloud(event)) == [result]


@pytest.mark.parametrize("name", ["whatsapp", "whatsapp-cloud"])
def test_what_cannot_be_a_stop_is_ignored(settings, name):
    kinds = ("edit", "revoke", "order", "unsupported", "interactive", "reaction", "system")
    events = [meta.message(ADA, each, {"type": "nfm_reply"}) for each in kinds]
    scope, provider = provider_named(settings, name)
    for each in (*events, meta.preference(ADA, "signup")):
        _, request = cloud(each)
        assert read_replies(settings, name, request) == []
        (event,) = read_events(request, provider, provider.receipt_spec)
        assert read_receipt(event, provider.receipt_spec, scope, NOW) == "ignored"
    assert read_replies(settings, *cloud(meta.message(ADA, "hologram", {}), name)) == ["text"]


def test_the_events_fit_the_models_of_pywa():
    from pywa.types import CallbackButton, Message, MessageStatus, UserMarketingPreferences

    assert Message.from_update(Mock(), meta.typed(ADA, "Stop")).text == "Stop"
    assert CallbackButton.from_update(Mock(), meta.tapped(ADA, "Yes", "7")).data == "7"
    assert (
        UserMarketingPreferences.from_update(Mock(), meta.preference(ADA, "stop")).value == "stop"
    )
    status = MessageStatus.from_update(Mock(), meta.status(ADA, "shop:7", "failed", 131026))
    assert (status.status, status.tracker, status.error.code) == ("failed", "shop:7", 131026)


def test_a_delivery_prevails_in_any_order_and_is_counted_once(records):
    for number, order in enumerate(permutations(range(3))):
        own = {"id": f"n-{number}", "channel": "whatsapp"}
        steps = [
            (records.add, sent(callback="shop", **own)),
            (records.add_receipts, receipt("undelivered", 10, code="131026", **own)),
            (records.add_receipts, receipt("delivered", 20, **own)),
        ]
        for add, item in (steps[each] for each in order * 2):
            add([item])
        (record,) = records.get(own["id"])
        assert (record.state, record.reason, record.code) == ("delivered", None, None)
        assert records.callbacks(own["id"])[-1].state == "delivered"
    day = NOW - timedelta(hours=1), NOW + timedelta(hours=1)
    (sums,) = records.deliveries(quarters(*day))
    assert (sums.sent, sums.delivered, sums.undelivered) == (6, 6, 0)
    counts = {each.state: each.count for each in records.activity(*day) if each.count}
    assert counts == {"sent": 6, "delivered": 6}


@pytest.mark.parametrize(("channel", "last"), [("whatsapp", "delivered"), ("email", "undelivered")])
def test_the_state_that_prevails_has_the_highest_sequence(channel, last):
    states = State.SENT, State.DELIVERED, State.UNDELIVERED
    events = (
        callback_for(sent(callback="shop", channel=channel, state=e)).data["data"] for e in states
    )
    assert max(events, key=lambda each: each["sequence"])["state"] == last


@pytest.mark.parametrize(
    ("name", "code", "refuses"),
    [
        ("whatsapp-cloud", 131050, True),
        ("whatsapp-cloud", 131049, False),
        ("whatsapp", 131050, False),
    ],
)
def test_a_failure_for_an_opt_out_of_marketing(settings, records, name, code, refuses):
    scope, provider = provider_named(settings, name)
    _, request = cloud(meta.status(ADA, "n-1", "failed", code))
    (event,) = read_events(request, provider, provider.receipt_spec)
    found = read_receipt(event, provider.receipt_spec, scope, NOW)
    # An archiver of 0.8 would store ``suppress`` as a dead number.
    assert (found.refuses_marketing, found.suppress) == (refuses, False)
    records.add([sent(id="n-1", channel=scope.channel, provider=name)])
    records.add_receipts([replace(found, unsubscribe=False)])  # as 0.8 has read it
    records.add_receipts([found])
    assert len(records.receipts(["n-1"])["n-1"]) == 1

"""Each format in which a built-in vendor posts a reply, checked with its SDK where that can."""

import hashlib
import json
from dataclasses import replace
from datetime import UTC, datetime
from unittest.mock import Mock
from urllib.parse import urlencode

import pytest
from pydantic import SecretStr

from notify.config.profiles import shipped, shipped_names
from notify.core.directory.replies import decode_reply_text, encode_reply
from notify.errors import ForgedReceipt, MessageError
from notify.formats.recipients import read_recipient
from notify.providers.receipts.reply_fields import read_sender
from tests.support.providers.receipt_examples import (
    EXAMPLES,
    GATEWAYS,
    KEY,
    WHATSAPP,
    posted,
    settings,
)
from tests.support.providers.reply_reading import read_replies

__all__ = ["settings"]

ADA, OURS, AT = "+8613812345678", "+12025550100", datetime(2026, 3, 1, 10, tzinfo=UTC)
FILE = {"url": "https://files.example/1.jpg"}
MEDIA, TIMED = {"has_media": True}, {"at": AT}


def form(fields):
    return posted(urlencode(fields))


def query(fields):
    return posted("", f"https://n.example/?{urlencode(fields)}")


def body(content):
    return posted(json.dumps(content))


def twilio(how=form, **more):
    fields = {"MessageSid": "SM1", "SmsStatus": "received", "From": ADA, "To": OURS, "NumMedia": 0}
    return "twilio", how(fields | more)


def plivo(how=form, **more):
    return "plivo", how({"MessageUUID": "1", "From": ADA[1:], "To": OURS[1:]} | more)


def vonage_sms(how=query, **more):
    fields = {"messageId": "1", "msisdn": ADA[1:], "to": OURS[1:]}
    return "vonage", how(fields | {"message-timestamp": "2026-03-01 10:00:00"} | more)


def vonage(**more):
    fields = {"message_uuid": "1", "from": ADA[1:], "to": OURS[1:]}
    return "vonage", body(fields | {"timestamp": "2026-03-01T10:00:00Z"} | more)


def telnyx(**more):
    to = [{"phone_number": OURS, "status": "webhook_delivered"}]
    payload = {"id": "1", "from": {"phone_number": ADA}, "to": to, "media": []} | more
    return "telnyx", body({"data": {"event_type": "message.received", "payload": payload}})


def infobip(**more):
    fields = {"messageId": "1", "receivedAt": "2026-03-01T11:00:00.000+0100"}
    return "infobip", body({"results": [fields | more]})


def infobip_messages(channel, *content):
    numbers = {"sender": ADA[1:], "destination": OURS[1:]}
    return infobip(event="MO", channel=channel, content=content, messageCount=1, **numbers)


def whatsapp(kind, content):
    message = {"from": ADA[1:], "id": "1", "timestamp": "1772359200", "type": kind, kind: content}
    value = {
        "metadata": {"display_phone_number": OURS[1:], "phone_number_id": "1"},
        "contacts": [{"profile": {"name": "Ada"}, "wa_id": ADA[1:], "user_id": "CN.1"}],
        "messages": [message],
    }
    return "whatsapp", body({"entry": [{"id": "1", "changes": [{"value": value}]}]})


def kannel(**more):
    return "kannel", query({"from": ADA, "to": OURS, "id": "1", "time": 1772359200} | more)


def generic(**more):
    return "generic-http", body({"type": "reply", "id": "1", "from": ADA, "to": OURS} | more)


NESTED = {"from": {"type": "sms", "number": ADA[1:]}, "to": {"type": "sms", "number": OURS[1:]}}
ALIYUN = {"phone_number": ADA[3:], "content": "Stop", "send_time": "2026-03-01 18:00:00"}
TENCENT = {"nationcode": "86", "mobile": ADA[3:], "text": "Stop", "time": 1772359200}
INFOBIP_TEXT = {"type": "TEXT", "text": "Stop", "cleanText": "Stop"}
STOPS = [
    (*twilio(Body="Stop"), {}),
    (*twilio(query, Body="Stop"), {}),
    (*twilio(Body="Stop", NumMedia=2), MEDIA),
    (*twilio(Body="Stop", From=f"rcs:{ADA}", To="rcs:shop_agent"), {"to": "shop_agent"}),
    (*twilio(Body="", ButtonText="Stop", To="894546"), {"to": "894546"}),
    (*plivo(Type="sms", Text="Stop"), {}),
    (*plivo(query, Text="Stop"), {}),
    (*plivo(Type="mms", Body="Stop", MediaCount=0), {}),
    (*plivo(Type="mms", Text="", Body="Stop", MediaCount=1), MEDIA),
    *((*vonage_sms(how, text="Stop"), TIMED) for how in (query, form, body)),
    (*vonage(channel="sms", text="Stop", sms={"num_messages": "1"}), TIMED),
    (*vonage(channel="mms", image=FILE | {"caption": "Stop"}), MEDIA),
    *(
        (*vonage(channel="mms", **{kind: FILE | {"caption": "Stop"}}), MEDIA)
        for kind in ("file", "video", "audio", "vcard")
    ),
    (*vonage(channel="mms", content=[FILE, FILE | {"caption": ""}, {"caption": "Stop"}]), MEDIA),
    (*vonage(channel="rcs", reply={"id": "1", "title": "Stop"}), {}),
    (*vonage(message={"content": {"type": "text", "text": "Stop"}}, **NESTED), {}),
    (*telnyx(type="SMS", text="Stop"), {}),
    (*telnyx(type="MMS", text="Stop", media=[FILE]), MEDIA),
    (*telnyx(type="RCS", body={"text": "Stop"}, to=[{"agent_id": "shop"}]), {"to": "shop"}),
    (*telnyx(type="RCS", body={"suggestion_response": {"text": "Stop"}}), {}),
    (*infobip(text="Stop", to=OURS[1:], **{"from": ADA[1:]}), TIMED),
    (*infobip_messages("SMS", INFOBIP_TEXT), TIMED),
    (*infobip_messages("MMS", *[{"type": "IMAGE"} | FILE] * 3, INFOBIP_TEXT), MEDIA),
    (*whatsapp("text", {"body": "Stop"}), TIMED),
    (*whatsapp("button", {"text": "Stop", "payload": "1"}), {}),
    (*whatsapp("interactive", {"button_reply": {"id": "1", "title": "Stop"}}), {}),
    (*whatsapp("image", {"id": "1", "caption": "Stop"}), MEDIA),
    ("aliyun", body([ALIYUN]), TIMED | {"to": None}),
    ("tencent", body(TENCENT), TIMED | {"to": None}),
    (*kannel(text="Stop"), TIMED),
    (*kannel(text="Stop".encode("utf-16-be"), charset="UTF-16BE"), {}),
    (*generic(text="Stop", has_media=False, part_count=1), {}),
]


def stops_of(name):
    return [request for each, request, _ in STOPS if each == name]


def test_every_sms_vendor_with_a_webhook_has_cases():
    reading = {name for name in shipped_names() if shipped(name).replies} - {*WHATSAPP}
    assert {each[0] for each in STOPS} == reading == set(GATEWAYS)


@pytest.mark.parametrize(("name", "sent", "differences"), STOPS)
def test_a_stop_is_read_in_every_format(settings, name, sent, differences):
    effect, text = read_replies(settings, name, sent)
    assert (effect.sender, effect.stop) == (ADA, True)
    expected = {"text": "Stop", "to": OURS, "has_media": False, "partial": False} | differences
    assert {key: getattr(text, key) for key in expected} == expected
    without_callback = read_replies(settings, name, sent, replies_callback=None)
    assert without_callback == ["ignored" if name == "whatsapp" else effect]
    assert read_replies(settings, name, sent, id="shop:7") == ["url"]


def taps(label, payload):
    """A tap in each format that has buttons, lists or suggestions."""
    item, suggestion = {"id": payload, "title": label}, {"text": label, "postback_data": payload}
    return [
        twilio(Body=label, ButtonText=label, ButtonPayload=payload),
        vonage(channel="rcs", reply=item),
        vonage(channel="rcs", button={"text": label, "payload": payload}),
        telnyx(type="RCS", body={"suggestion_response": suggestion}),
        whatsapp("button", {"text": label, "payload": payload}),
        *(whatsapp("interactive", {kind: item}) for kind in ("button_reply", "list_reply")),
        infobip_messages("RCS", {"type": "BUTTON_REPLY", "text": label, "payload": payload}),
        infobip_messages("RCS", {"type": "LIST_REPLY", "text": label, "id": payload}),
        generic(text=label, button_payload=payload),
    ]


@pytest.mark.parametrize(
    ("label", "keyword"),
    [
        *((each, None) for each in ("Cancel", "END", "Quit", "Revoke now", "Start", "Yes", "")),
        *((each, "stop") for each in ("STOP", "Unsubscribe", "Stop messages", "Opt out")),
        ("Unstop", "start"),
    ],
)
def test_a_button_is_a_keyword_only_if_its_label_is_unambiguous(settings, label, keyword):
    for request in taps(label, "stop"):
        effect, text = read_replies(settings, *request)
        assert (text.text, text.button_payload, text.keyword) == (label, "stop", keyword)
        assert effect.stop == (keyword == "stop") if keyword else effect == "other_reply"
        assert decode_reply_text(encode_reply(text).body) == text


@pytest.mark.parametrize(
    ("fields", "keyword", "payload"),
    [
        ({}, "stop", None),
        ({"ButtonText": "", "ButtonPayload": ""}, "stop", None),
        ({"ButtonText": "Cancel"}, None, ""),
        ({"ButtonPayload": "7", "OptOutType": "STOP"}, "stop", "7"),
    ],
)
def test_cancel_opts_out_if_it_is_typed_or_the_vendor_says_so(settings, fields, keyword, payload):
    _, text = read_replies(settings, *twilio(Body="Cancel", **fields))
    assert (text.keyword, text.button_payload) == (keyword, payload)


def test_the_taps_fit_the_models_of_the_sdks():
    from infobip_api_client import MessagesApiWebhookEvent
    from pywa.types import CallbackButton, CallbackSelection
    from telnyx.types import MessagingInboundMessagePayload

    sent = [json.loads(each.body) for _, each in taps("Cancel", "7")[3:]]
    model = MessagingInboundMessagePayload.model_validate(sent[0]["data"]["payload"])
    assert model.body.suggestion_response.postback_data == "7"
    models = (CallbackButton, CallbackButton, CallbackSelection)
    for each, cls in zip(sent[1:4], models, strict=True):
        (message,) = each["entry"][0]["changes"][0]["value"]["messages"]
        message["context"] = {"id": "0", "from": OURS[1:]}
        tap = cls.from_update(Mock(), each)
        assert (tap.title, tap.data) == ("Cancel", "7")
    button, item = (MessagesApiWebhookEvent.from_dict(each["results"][0]) for each in sent[4:6])
    assert (button.content[0].payload, item.content[0].id) == ("7", "7")


@pytest.mark.parametrize(
    ("sender", "recipient"),
    [
        ("+5215512345678", "+525512345678"),
        *((each, each) for each in ("+525512345678", "+541123456789", "+5491123456789")),
        *((each, each) for each in ("+551187654321", "+5511987654321")),
    ],
)
def test_either_form_of_a_sender_can_be_answered(settings, sender, recipient):
    _, text = read_replies(settings, *twilio(Body="Hola", From=sender))
    assert (text.sender, read_recipient("sms", text.sender)) == (sender, recipient)


def test_the_cases_fit_the_models_of_the_sdks():
    from infobip_api_client import MessagesApiWebhookEvent, SmsInboundMessage
    from pywa.types import Message
    from telnyx.types import MessagingInboundMessagePayload

    for each in stops_of("telnyx"):
        payload = json.loads(each.body)["data"]["payload"]
        model = MessagingInboundMessagePayload.model_validate(payload)
        assert (model.text or model.body.text or model.body.suggestion_response.text) == "Stop"
    plain, *others = (json.loads(each.body)["results"][0] for each in stops_of("infobip"))
    model = SmsInboundMessage.from_dict(plain)
    assert (model.var_from, model.text, model.received_at) == (ADA[1:], "Stop", AT)
    for model in map(MessagesApiWebhookEvent.from_dict, others):
        assert (model.sender, model.content[-1].text) == (ADA[1:], "Stop")
    message = Message.from_update(Mock(), json.loads(stops_of("whatsapp")[0].body))
    assert (message.text, message.metadata.display_phone_number) == ("Stop", OURS[1:])


def test_twilios_sdk_signs_each_format_and_writes_the_same_response(settings):
    from twilio.request_validator import RequestValidator
    from twilio.twiml.messaging_response import MessagingResponse

    secrets = {"auth_token_file": SecretStr(KEY)}
    for each in stops_of("twilio"):
        fields = each.content("form") if each.body else {}
        signature = RequestValidator(KEY).compute_signature(each.url, fields)
        signed = replace(each, headers={"x-twilio-signature": signature})
        assert read_replies(settings, "twilio", signed, secrets=secrets)[0].stop
        with pytest.raises(ForgedReceipt):
            read_replies(settings, "twilio", replace(signed, url=f"{each.url}1"), secrets=secrets)
    empty = MessagingResponse().to_xml(xml_declaration=False)
    assert shipped("twilio").replies.xml_answer == empty.replace(" ", "")


@pytest.mark.filterwarnings("ignore::DeprecationWarning:vonage_jwt")
def test_vonages_token_must_have_the_accounts_signature_and_the_bodys_hash(settings):
    import jwt
    from vonage_jwt import verify_signature

    def read(token):
        signed = replace(sent, headers={"authorization": f"Bearer {token}"})
        secrets = {"signature_secret_file": SecretStr(KEY)}
        return read_replies(settings, name, signed, secrets=secrets)

    name, sent = vonage(text="Stop")
    claims = {"iss": "Vonage", "payload_hash": hashlib.sha256(sent.body).hexdigest()}
    token = jwt.encode(claims, KEY)
    assert verify_signature(token, KEY)
    assert read(token)[0].stop
    for wrong in (
        jwt.encode(claims, KEY[::-1]),
        jwt.encode(claims, None, "none"),
        jwt.encode({"payload_hash": "0" * 64}, KEY),
        jwt.encode({}, KEY),
        *("", "..", "ä.ä.ä", token[:-1]),
    ):
        with pytest.raises(ForgedReceipt):
            read(wrong)


@pytest.mark.parametrize(
    ("name", "sent"),
    [
        twilio(NumMedia=1),
        plivo(Type="mms", MediaCount=1),
        vonage(channel="mms", image=FILE),
        vonage(channel="mms", content=[{"type": "image"} | FILE]),
        telnyx(media=[FILE], text=None),
        telnyx(body={"user_file": {"payload": {"file_name": "1.jpg"}}}),
        whatsapp("sticker", {"id": "1"}),
        generic(has_media=True),
    ],
)
def test_a_picture_alone_is_a_reply(settings, name, sent):
    effect, text = read_replies(settings, name, sent)
    assert (effect, text.text, text.has_media) == ("other_reply", "", True)


@pytest.mark.parametrize(
    ("name", "sent", "result"),
    [
        *((*twilio(Body="Yes", From=each), "sender") for each in ("", f"new:{ADA}", "01701234567")),
        *((*generic(text="Yes", **{"from": each}), "sender") for each in (None, [ADA], "9" * 999)),
        (*twilio(Body="Stop", From="12345"), "sender"),
        (*twilio(Text="Stop"), "text"),
        (*plivo(Content="Stop"), "text"),
        (*vonage_sms(type="binary", data="00"), "text"),
        (*telnyx(words="Stop"), "text"),
        (*generic(text={"body": "Stop"}), "text"),
        (*kannel(text="Stop".encode("utf-16-be")), "text"),
        (*kannel(text=b"\xff\xfe", charset="8-BIT"), "text"),
        (*generic(type="inbound", text="Stop"), "format"),
        ("kannel", query({"phone": ADA, "message": "Stop"}), "format"),
        ("twilio", body({"from": ADA, "body": "Stop"}), "format"),
        # These raise no alert.
        *((*twilio(Body="Hi", From=e), "unidentified") for e in ("12345", "Bank", "whatsapp:+1")),
        (*plivo(Type="whatsapp", Body="Stop"), "ignored"),
        (*vonage(channel="messenger", text="Stop"), "ignored"),
        (*infobip_messages("WHATSAPP", INFOBIP_TEXT), "ignored"),
    ],
)
def test_a_reply_without_effect_has_a_cause(settings, name, sent, result):
    for callback in ("desk", None):
        assert read_replies(settings, name, sent, replies_callback=callback) == [result]


def test_receipts_and_empty_requests_are_no_replies(settings):
    requests = [
        (name, posted(each.get("body", ""), f"https://n.example/?{each.get('query', '')}"))
        for name in GATEWAYS
        for each in EXAMPLES[name]
        if "message.received" not in each.get("body", "")
    ]
    requests += [("vonage", posted("")), vonage(status="delivered"), whatsapp("reaction", {})]
    requests += [plivo(Status="sent", MediaCount=1), twilio(MessageStatus="teleported")]
    for name, sent in requests:
        assert read_replies(settings, name, sent) == [], (name, sent.body)


@pytest.mark.parametrize(
    ("region", "given", "number"),
    [
        *(("DE", each, "+491701234567") for each in ("01701234567", "00491701234567")),
        *((each, "491701234567", "+491701234567") for each in ("DE", "US", None)),
        *(("US", each, "+12025550123") for each in ("2025550123", "12025550123")),
        ("DE", "33612345678", "+33612345678"),
        ("MX", "5215512345678", "+5215512345678"),
    ],
)
def test_kannels_numbers_may_be_national(settings, region, given, number):
    texts = settings.texts.model_copy(update={"default_region": region})
    channel = settings.channel("sms").model_copy(update={"texts": texts})
    there = settings.model_copy(update={"channels": {"sms": channel}})
    assert read_replies(there, *kannel(text="Stop", **{"from": given}))[0].sender == number


@pytest.mark.parametrize("given", ["4155550123", "9876543210", "01701234567"])
def test_a_national_number_without_a_region_is_not_guessed(given):
    assert read_sender({"from": given}, shipped("kannel").replies, None) is None


def test_a_part_has_its_place_and_is_no_keyword(settings):
    identities = set()
    for n in (3, 1, 2):
        place = {"concat-ref": 0, "concat-part": n, "concat-total": 3}
        for request in (
            vonage_sms(text="end", messageId=f"m{n}", concat="true", **place),
            vonage_sms(body, text="end", concat=True, **place),
            generic(text="end", part_reference="0", part_number=n, part_count=3),
        ):
            effect, text = read_replies(settings, *request)
            assert (effect, text.partial) == ("other_reply", True)
            assert (text.part_reference, text.part_number, text.part_count) == ("0", n, 3)
            identities.add(text.identity)
    assert len(identities) == 9


@pytest.mark.parametrize("odd", [[], {"a": 1}, True, 1.5, "", "\ud800", "a\0", "9" * 101])
def test_an_odd_optional_field_does_not_lose_a_stop(settings, odd):
    names = "to", "part_reference", "part_number", "part_count"
    effect, text = read_replies(settings, *generic(text="Stop", **dict.fromkeys(names, odd)))
    assert effect.stop
    assert [getattr(text, name) for name in names] == [None] * 4


def test_a_queued_reply_needs_only_the_fields_of_0_6(settings):
    _, text = read_replies(settings, *generic(text="Yes"), replies_routed_to=("clinic",))
    assert decode_reply_text(encode_reply(text).body) == text
    new = json.loads(encode_reply(text).body)
    names = "v channel provider callback sender sender_key text partial keyword at received_at"
    old = {name: new[name] for name in (*names.split(), "identity")}
    assert decode_reply_text(json.dumps(old).encode()) == replace(text, to=None, routed_to=())
    lacking = ({key: old[key] for key in old if key != name} for name in old)
    for broken in (*lacking, old | {"routed_to": "clinic"}, old | {"to": 1}, [], 1):
        with pytest.raises(MessageError):
            decode_reply_text(json.dumps(broken).encode())

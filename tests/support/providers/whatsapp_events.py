"""Webhooks in the format of Meta's Cloud API."""

import time
from uuid import uuid4


def webhook(kind, number="+10", **item):
    value = {
        "messaging_product": "whatsapp",
        "metadata": {"display_phone_number": "15005550006", "phone_number_id": "1"},
        "contacts": [{"profile": {"name": "Ada"}, "wa_id": number[1:], "user_id": "DE.1"}],
        kind: [{"timestamp": str(int(time.time())), **item}],
    }
    field = kind if kind == "user_preferences" else "messages"
    entry = {"id": "1", "changes": [{"field": field, "value": value}]}
    return {"object": "whatsapp_business_account", "entry": [entry]}


def message(number, kind, content):
    item = {"from": number[1:], "id": f"wamid.{uuid4().hex}", "type": kind, kind: content}
    return webhook("messages", number, **item)


def typed(number, text):
    return message(number, "text", {"body": text})


def tapped(number, label, payload="1"):
    return message(number, "button", {"text": label, "payload": payload})


def preference(number, value):
    item = {"wa_id": number[1:], "detail": "-", "category": "marketing_messages", "value": value}
    return webhook("user_preferences", number, **item, timestamp=int(time.time()))


def status(number, id, word, code=None):
    errors = {"errors": [{"code": code, "title": "-", "message": "-"}]} if code else {}
    item = {"id": "wamid.1", "status": word, "recipient_id": number[1:], **errors}
    return webhook("statuses", number, **item, biz_opaque_callback_data=id)

"""The formats of Meta's Cloud API, in which the sandbox plays WhatsApp. No I/O."""

import json
import time
from collections.abc import Mapping
from typing import Any, Final, NamedTuple
from uuid import uuid4

from notify.errors import InvalidInput

_STATUSES: Final = {"pending": "sent", "undelivered": "failed"}
# The code for a number without WhatsApp.
_UNREACHABLE: Final = 131026


class WhatsAppRequest(NamedTuple):
    """A message. ``text`` is its free text, or the values of its ``template``."""

    recipient: str
    id: str
    template: str
    text: str


def read_whatsapp(body: bytes) -> WhatsAppRequest:
    """Raises ``InvalidInput``."""
    try:
        sent = json.loads(body)
        recipient, id = str(sent["to"]), str(sent.get("biz_opaque_callback_data", ""))
        if sent["type"] == "text":
            return WhatsAppRequest(recipient, id, "", str(sent["text"]["body"]))
        template = sent["template"]
        name = f"{template['name']} ({template['language']['code']})"
        lines = (
            f"{part['type']}: {', '.join(map(_value, part['parameters']))}"
            for part in template.get("components", ())
        )
        return WhatsAppRequest(recipient, id, name, "\n".join(lines))
    except (AttributeError, KeyError, RecursionError, TypeError, ValueError):
        raise InvalidInput("whatsapp: must be a message of the profile whatsapp-cloud") from None


def _value(parameter: Mapping[str, Any]) -> str:
    value = parameter[parameter["type"]]
    return str(value["link"] if isinstance(value, dict) else value)


def status_event(recipient: str, id: str, status: str) -> dict[str, Any]:
    """Returns the webhook for a status of the profile ``generic-http``."""
    number = recipient.removeprefix("+")
    if status == "opted_out":
        choice = {"wa_id": number, "category": "marketing_messages", "value": "stop"}
        return _webhook("user_preferences", choice)
    event = {"status": _STATUSES.get(status, status), "recipient_id": number}
    errors = {"errors": [{"code": _UNREACHABLE}]} if status == "undelivered" else {}
    return _webhook("statuses", {**event, "biz_opaque_callback_data": id, **errors})


def reply_event(sender: str, text: str, payload: object = None, to: str = "") -> dict[str, Any]:
    """Returns the webhook for a typed reply or, with a ``payload``, for a tapped button.

    ``to`` is the id of the number that gets it.
    """
    content: dict[str, Any] = {"type": "text", "text": {"body": text}}
    if payload is not None:
        content = {"type": "button", "button": {"text": text, "payload": payload}}
    return _webhook("messages", {"from": sender.removeprefix("+"), **content}, to)


def _webhook(kind: str, event: Mapping[str, Any], to: str = "") -> dict[str, Any]:
    # With whole seconds, as Meta has them, a START could have the time of its STOP.
    item = {"id": f"wamid.{uuid4().hex}", "timestamp": str(time.time()), **event}
    metadata = {"metadata": {"phone_number_id": to}} if to else {}
    change = {"value": {"messaging_product": "whatsapp", **metadata, kind: [item]}}
    return {"object": "whatsapp_business_account", "entry": [{"changes": [change]}]}

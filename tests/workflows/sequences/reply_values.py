"""Builds a reply as the API passes it to the archiver."""

from uuid import uuid4

from notify.core.directory.replies import ReplyText
from notify.formats.recipients import hash_recipient


def reply_text(text, *, at, sender="+491701234567", **fields):
    values = {"channel": "sms", "provider": "texts", "partial": False, "keyword": None} | fields
    return ReplyText(
        callback="desk",
        sender=sender,
        sender_key=hash_recipient("sms", sender),
        text=text,
        at=at,
        received_at=at,
        identity=uuid4().hex,
        **values,
    )

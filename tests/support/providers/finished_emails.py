"""Finished emails, as programs write them."""

from email import message_from_bytes, policy
from email.message import EmailMessage
from typing import Any

from notify.core.notification import Notification
from tests.support.providers.vendor_api import PDF, PNG

ADA, MARY, CHARLES = "ada@example.com", "mary@example.com", "charles@example.com"
HEAD = f'To: "Lovelace, Ada" <{ADA}>, {MARY}\nCc: Charles <{CHARLES}>\nSubject: Minutes\n'
CALENDAR = "BEGIN:VCALENDAR\nMETHOD:REQUEST\nEND:VCALENDAR\n"


def finished(message: str | bytes | EmailMessage = f"{HEAD}\nHello\n", **changes: Any):
    if isinstance(message, EmailMessage):
        message = message.as_bytes()
    raw = message.encode() if isinstance(message, str) else message
    text = raw.decode("latin-1").replace("\r\n", "\n").replace("\n", "\r\n")
    values = {"id": "shop:7", "channel": "email", "recipient": ADA, "mime": text}
    return Notification(**values | changes)


def parsed(content: bytes) -> EmailMessage:
    return message_from_bytes(content, policy=policy.default)


def letter(text: str = "Grüße\n.\n", **options: Any) -> EmailMessage:
    message = parsed(HEAD.encode())
    message.set_content(text, **options)
    return message


def everyday() -> EmailMessage:
    message = letter(charset="iso-8859-1", cte="quoted-printable")
    message.add_alternative('<p>Grüße</p><img src="cid:1%40host">', subtype="html", cte="base64")
    html = message.get_body(("html",))
    html.add_related(PNG, "image", "png", cid="<1@host>", filename="Our logo.png")
    message.add_attachment(PDF, "application", "pdf", filename="Rechnung März.pdf")
    return message


def invitation() -> EmailMessage:
    message = letter()
    message.add_alternative(CALENDAR, subtype="calendar", params={"method": "REQUEST"})
    return message


def forwarded() -> EmailMessage:
    message = letter()
    message.add_attachment(parsed(b"From: a@example.net\nX-Notification-Id: 1\n\nHi  \n"))
    return message

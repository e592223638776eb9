"""An example of each field of an email."""

from notify import Attachment

PDF = Attachment.from_bytes("7.pdf", b"%PDF\x00\xff")
EACH_FIELD = {
    "recipient_name": "Ada",
    "sender": "shop@example.com",
    "reply_to": "help@example.com",
    "cc": ["mary@example.com"],
    "bcc": ["mary@example.com"],
    "headers": {"X-Order": "7"},
    "attachments": (PDF,),
}

"""A Django email backend: ``EMAIL_BACKEND = "notify_client.django.EmailBackend"``."""

import logging
import mimetypes
import re
from collections.abc import Sequence
from email.header import decode_header, make_header
from email.message import Message
from email.utils import parseaddr
from typing import Any, Final, cast

from django.conf import global_settings, settings
from django.core.mail import EmailMessage
from django.core.mail.backends.base import BaseEmailBackend

from notify_client.client import Client
from notify_client.errors import InvalidRequest, NotifyError
from notify_client.request import Attachment, Notification
from notify_client.results import Accepted

log = logging.getLogger(__name__)

# Django's senders for a project that has configured none.
_PLACEHOLDERS: Final = (global_settings.DEFAULT_FROM_EMAIL, global_settings.SERVER_EMAIL)
# The parameters of a media type that change how a mail client reads the file.
_TYPE_PARAMETERS: Final = ("charset", "method", "component", "format", "delsp", "header")
# Notify writes these headers itself.
_AUTOMATIC: Final = ("auto-submitted", "list-unsubscribe-post")


class EmailBackend(BaseEmailBackend):
    """Submits emails to Notify, and sets ``notify_ids`` on each message that was accepted.

    The URL and the key are the settings ``NOTIFY_API_URL`` and ``NOTIFY_API_KEY``, or else the
    environment variables of those names. A message's attribute ``notify`` may hold further fields,
    such as ``{"id": "reset-7", "priority": "urgent"}``.
    """

    def __init__(self, fail_silently: bool = False, **options: Any) -> None:
        super().__init__(fail_silently=fail_silently, **options)
        self._client: Client | None = None

    def open(self) -> bool:
        if self._client is not None:
            return False
        url, key = (getattr(settings, name, None) for name in ("NOTIFY_API_URL", "NOTIFY_API_KEY"))
        self._client = Client(url, key)
        return True

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def send_messages(self, email_messages: Sequence[EmailMessage]) -> int:
        """Returns how many were accepted. Raises the first error, unless ``fail_silently``."""
        opened = self.open()
        try:
            return sum(self._send(each) for each in email_messages if each.recipients())
        finally:
            if opened:
                self.close()

    def _send(self, message: EmailMessage) -> bool:
        assert self._client is not None
        try:
            results = self._client.send_many(notifications_of(message))
            message.notify_ids = [each.id for each in results if isinstance(each, Accepted)]
            for each in results:
                if isinstance(each, NotifyError):
                    raise each
        except NotifyError as error:
            if not self.fail_silently:
                raise
            # Not an error: Django would report that by email, through this backend.
            log.warning("email not accepted: %s", error)
            return False
        return True


def notifications_of(message: EmailMessage) -> list[Notification]:
    """Returns the notifications for a message. Raises ``InvalidRequest`` rather than drop a part.

    The first visible address is the recipient, and the others are copies. A message that has only
    ``bcc`` becomes one notification per address, because an email needs a visible recipient.
    """
    fields = {"channel": "email", **_content(message), **_headers(message)}
    fields |= getattr(message, "notify", {})
    visible = [_decoded(each) for each in (*message.to, *message.cc) if each]
    hidden = [_decoded(each) for each in message.bcc if each]
    if visible:
        addressed = [_recipient(visible[0]) | {"cc": visible[1:], "bcc": hidden}]
    else:
        id = fields.get("id")
        addressed = [
            _recipient(each) | {"id": id and f"{id}:{number}"}
            for number, each in enumerate(hidden, start=1)
        ]
    return [cast(Notification, fields | each) for each in addressed]


def _recipient(mailbox: str) -> dict[str, Any]:
    # A list of addresses is passed on whole, so that Notify refuses it instead of losing some.
    name, address = parseaddr(mailbox) if mailbox.count("<") == 1 else ("", mailbox)
    return {"recipient": address or mailbox, "recipient_name": name or None}


def _headers(message: EmailMessage) -> dict[str, Any]:
    sender, reply_to = str(message.from_email), [str(each) for each in message.reply_to]
    fields: dict[str, Any] = {"headers": {}}
    for name, value in message.extra_headers.items():
        if name.lower() == "from":
            sender = str(value)
        elif name.lower() == "reply-to":
            reply_to = [str(value)]
        elif name.lower() == "list-unsubscribe" and (link := re.search("<(https:.*?)>", value)):
            fields["unsubscribe"] = link[1]
        elif name.lower() not in _AUTOMATIC and value is not None:
            fields["headers"][name] = str(value)
    if len(reply_to) > 1:
        raise InvalidRequest("reply_to: Notify takes only one address")
    fields["sender"] = None if sender in _PLACEHOLDERS else _decoded(sender)
    fields["reply_to"] = _decoded(reply_to[0]) if reply_to else None
    return fields


def _decoded(mailbox: object) -> str:
    """Undoes what ``email.utils.formataddr`` does to a name outside ASCII."""
    name, address = parseaddr(str(mailbox))
    if "=?" not in name:
        return str(mailbox)
    escaped = re.sub(r'["\\]', r"\\\g<0>", str(make_header(decode_header(name))))
    return f'"{escaped}" <{address}>'


def _content(message: EmailMessage) -> dict[str, Any]:
    parts = [(message.body, f"text/{message.content_subtype}")] if message.body else []
    fields: dict[str, Any] = {"subject": str(message.subject) or None, "attachments": []}
    for text, media_type in (*parts, *getattr(message, "alternatives", ())):
        name = {"text/plain": "body", "text/html": "html"}.get(media_type.partition(";")[0])
        if name is None or name in fields:
            raise InvalidRequest(f"alternatives: {media_type} cannot be sent; attach it instead")
        fields[name] = text.decode() if isinstance(text, bytes) else str(text)
    for number, each in enumerate(message.attachments, start=1):
        content_id = (
            str(each.get("Content-ID", "")).strip("<> ") if isinstance(each, Message) else ""
        )
        link = re.compile(rf"cid:{re.escape(content_id)}(?![\w.@-])")
        inline = bool(content_id and link.search(fields.get("html", "")))
        attachment = _attachment(each, number, inline=inline)
        if inline:
            fields["html"] = link.sub(f"cid:{attachment.filename}", fields["html"])
        fields["attachments"].append(attachment)
    return fields


def _attachment(part: Any, number: int, *, inline: bool) -> Attachment:
    if isinstance(part, Message):
        part = (
            part.get_filename(),
            part.get_payload(decode=True),
            part.get("Content-Type", part.get_content_type()),
        )
    filename, content, media_type = part
    if not isinstance(content, str | bytes):
        essence = str(media_type).partition(";")[0]
        raise InvalidRequest(f"attachments: {essence} cannot be sent; attach its bytes instead")
    media_type = media_type and _with_parameters(str(media_type), is_text=isinstance(content, str))
    # An inline image's name is its Content-ID, for which Notify allows fewer characters.
    if inline or not filename:
        extension = mimetypes.guess_extension((media_type or "").partition(";")[0])
        filename = f"attachment-{number}{extension or ''}"
    data = content.encode() if isinstance(content, str) else content
    return Attachment(str(filename), data, media_type, inline)


def _with_parameters(media_type: str, *, is_text: bool) -> str:
    """Leaves out a charset that Notify sets itself. A string is always sent as UTF-8."""
    header = Message()
    header["Content-Type"] = media_type
    kept = [media_type.partition(";")[0].strip()]
    for name, value in (header.get_params() or [])[1:]:
        usual = name == "charset" and (is_text or str(value).lower() in ("utf-8", "us-ascii"))
        if name in _TYPE_PARAMETERS and not usual:
            kept.append(f"{name}={value}")
    return "; ".join(kept)

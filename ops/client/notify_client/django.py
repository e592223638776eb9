"""A Django email backend, for ``MAILERS`` or ``EMAIL_BACKEND``."""

import logging
import mimetypes
import re
from collections.abc import Mapping, Sequence
from email.header import decode_header, make_header
from email.message import Message
from email.utils import parseaddr
from typing import Any, Final, cast

from django.conf import global_settings, settings
from django.core.exceptions import ImproperlyConfigured
from django.core.mail import EmailMessage
from django.core.mail.backends.base import BaseEmailBackend

from notify_client.client import Client
from notify_client.errors import InvalidRequest, NotifyError
from notify_client.outbox.django import DjangoOutbox
from notify_client.request import Attachment, Fields, Notification
from notify_client.results import Accepted

log = logging.getLogger(__name__)

# Django's senders for a project that has configured none.
_PLACEHOLDERS: Final = (global_settings.DEFAULT_FROM_EMAIL, global_settings.SERVER_EMAIL)
# The parameters of a media type that change how a mail client reads the file.
_TYPE_PARAMETERS: Final = ("charset", "method", "component", "format", "delsp", "header")
# Notify writes these headers itself.
_AUTOMATIC: Final = ("auto-submitted", "list-unsubscribe-post")
_DEFAULT_FIELDS: Final = Fields.__annotations__.keys() - {"id", "recipient_name", "cc", "bcc"}


def client_from_settings(**options: float) -> Client:
    """Returns a client for the settings ``NOTIFY_API_URL`` and ``NOTIFY_API_KEY``.

    They default to the environment variables. ``options`` are ``timeout`` and ``retry_for``.
    """
    url, key = (getattr(settings, name, None) for name in ("NOTIFY_API_URL", "NOTIFY_API_KEY"))
    return Client(url, key, **options)


class EmailBackend(BaseEmailBackend):
    """Submits emails to Notify, and sets ``notify_ids`` on each message that was accepted.

    The URL and the key are the settings ``NOTIFY_API_URL`` and ``NOTIFY_API_KEY``, or else the
    environment variables of those names. A message's attribute ``notify`` may have further fields,
    such as ``{"id": "reset-7", "priority": "urgent"}``.

    ``fields`` are defaults for every message. ``timeout`` is the client's ``timeout`` and its
    ``retry_for``. With ``outbox``, which is True or a database's alias, emails are written to the
    outbox. Without ``MAILERS``, these options default to the settings ``NOTIFY_EMAIL_FIELDS``,
    ``EMAIL_TIMEOUT`` and ``NOTIFY_EMAIL_OUTBOX``.
    """

    def __init__(
        self,
        fail_silently: bool = False,
        *,
        fields: Fields | None = None,
        timeout: float | None = None,
        outbox: bool | str | None = None,
        **options: Any,
    ) -> None:
        def option(given: Any, setting: str) -> Any:
            is_mailer = options.get("alias") is not None
            return getattr(settings, setting, None) if given is None and not is_mailer else given

        # Since Django 6.1, the base class refuses fail_silently.
        super().__init__(**options)
        self.fail_silently = fail_silently
        self._fields = option(fields, "NOTIFY_EMAIL_FIELDS") or {}
        self._timeout = option(timeout, "EMAIL_TIMEOUT")
        self._outbox = option(outbox, "NOTIFY_EMAIL_OUTBOX")
        self._client: Client | None = None
        if wrong := sorted(self._fields.keys() - _DEFAULT_FIELDS):
            raise ImproperlyConfigured(f"These cannot be default fields of emails: {wrong}")

    def open(self) -> bool:
        if self._client is not None or self._outbox:
            return False
        limits = {"timeout": self._timeout, "retry_for": self._timeout} if self._timeout else {}
        try:
            self._client = client_from_settings(**limits)
        except ValueError as error:
            if not self.fail_silently:
                raise
            log.warning("emails cannot be submitted: %s", error)
        return self._client is not None

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def send_messages(self, email_messages: Sequence[EmailMessage]) -> int:
        """Returns how many were accepted. Raises the first error, unless ``fail_silently``."""
        opened = self.open()
        if self._client is None and not self._outbox:
            return 0
        try:
            return sum(self._send(each) for each in email_messages if each.recipients())
        finally:
            if opened:
                self.close()

    def _send(self, message: EmailMessage) -> bool:
        try:
            self._submit(message, notifications_of(message, self._fields))
        except NotifyError as error:
            if not self.fail_silently:
                raise
            # Not an error: Django would report that by email, through this backend.
            log.warning("email not accepted: %s", error)
            return False
        return True

    def _submit(self, message: EmailMessage, notifications: list[Notification]) -> None:
        if self._outbox:
            alias = self._outbox if isinstance(self._outbox, str) else None
            message.notify_ids = DjangoOutbox(alias).send_many(notifications)
            return
        assert self._client is not None
        results = self._client.send_many(notifications)
        message.notify_ids = [each.id for each in results if isinstance(each, Accepted)]
        for each in results:
            if isinstance(each, NotifyError):
                raise each


def notifications_of(
    message: EmailMessage, defaults: Mapping[str, Any] | None = None
) -> list[Notification]:
    """Returns the notifications for a message. Raises ``InvalidRequest`` rather than drop a part.

    The first visible address is the recipient, and the others are copies. A message that has only
    ``bcc`` becomes one notification per address, because an email needs a visible recipient.
    """
    fields = {"channel": "email", **_content(message), **_headers(message)}
    fields |= getattr(message, "notify", {})
    for name, default in (defaults or {}).items():
        own = fields.get(name)
        fields[name] = (
            {**default, **(own or {})} if isinstance(default, Mapping) else own or default
        )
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

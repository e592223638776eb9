"""Turns a notification into an email: envelope, headers, texts, attachments and a signature.

``MailComposer.prepare`` gives every email provider what it must send. A provider whose API takes
fields reads them from that ``Email``; one that takes a MIME message passes it to ``write``.
"""

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from email.contentmanager import raw_data_manager
from email.message import MIMEPart
from email.policy import Compat32
from email.utils import format_datetime
from typing import Final, Protocol, Self
from urllib.parse import quote

from notify.config import AttachmentSettings
from notify.config.dkim import DkimSettings
from notify.config.folders import FileMissing, FileTooLarge, FolderUnreadable, read_below
from notify.core.copies import LeftOut
from notify.core.fields.attachments import Attachment
from notify.core.fields.email_fields import COPY_FIELDS, THREAD_HEADERS, Mailbox
from notify.core.fields.media_types import outgoing_type
from notify.core.fields.recipient_syntax import quoted_address
from notify.core.fields.thread_ids import message_id_prefix, newest_ids
from notify.core.notification import Notification, has_control
from notify.core.outcomes import PermanentFailure, Reason, TemporaryFailure
from notify.errors import ConfigError
from notify.formats.recipients.addressees import name_of_recipient
from notify.formats.recipients.copies import copies_of
from notify.providers.email.finished import ONE_CLICK, completed
from notify.providers.email.header_values import (
    ascii_address,
    encode_header,
    filename_parameter,
    mailbox_header,
    with_ascii_domain,
)
from notify.providers.email.mime_bytes import as_bytes, set_text
from notify.providers.email.seven_bits import in_seven_bits

# Some relays refuse a long header, even if it is folded. This also fits one line, for APIs.
_MAX_THREAD_IDS: Final = 900


class SenderSettings(Protocol):
    """What the composer reads of a provider's settings."""

    @property
    def name(self) -> str: ...
    @property
    def sender(self) -> str: ...
    @property
    def sender_name(self) -> str | None: ...
    @property
    def reply_to(self) -> str | None: ...
    @property
    def unsubscribe_mailto(self) -> str | None: ...
    @property
    def dkim(self) -> DkimSettings | None: ...


@dataclass(frozen=True, kw_only=True, slots=True)
class Email:
    """Everything that a provider must send for one notification.

    Domains are in ASCII. Names and header values are plain text, not yet encoded. No address
    appears twice in ``to``, ``cc`` and ``bcc``.
    """

    notification: Notification
    """The source of the subject, the text (``body``) and the ``html``, or of the ``mime``."""
    sender: Mailbox
    return_path: str
    """The envelope sender, to which bounces go: always the provider's configured address."""
    to: Mailbox
    cc: tuple[Mailbox, ...]
    bcc: tuple[Mailbox, ...]
    reply_to: Mailbox | None
    message_id: str
    headers: Mapping[str, str]
    """All other headers: Notify's own, those for unsubscribing and receipts, and the caller's."""
    files: Sequence[tuple[Attachment, bytes]]
    """Each attachment with its content. An inline image's Content-ID is its ``file``."""
    left_out: tuple[LeftOut, ...]
    """Copies whose address no server would accept. Pass them on in ``Accepted``."""

    @property
    def copies(self) -> tuple[str, ...]:
        """The addresses that get the email in addition to the recipient."""
        return tuple(each.address for each in (*self.cc, *self.bcc))

    @property
    def has_own_sender(self) -> bool:
        """Whether it is from another address than the provider's."""
        return self.sender.address.lower() != self.return_path.lower()

    @property
    def bcc_header(self) -> bytes:
        """The Bcc line, if any. It is only for an API that takes no envelope, and removes it."""
        return f"Bcc: {mailbox_header('Bcc', self.bcc)}\r\n".encode() if self.bcc else b""

    def with_ascii_copies(self) -> Self:
        """Leaves out the copies that need SMTPUTF8, for a provider that lacks it."""
        others = [each for each in self.copies if not each.isascii()]
        refused = [LeftOut(address=each, reason=Reason.RECIPIENT_REFUSED) for each in others]
        return replace(
            self,
            cc=tuple(each for each in self.cc if each.address.isascii()),
            bcc=tuple(each for each in self.bcc if each.address.isascii()),
            left_out=(*self.left_out, *refused),
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class Mail:
    """An email as a server gets it: the envelope, and the MIME message, which has no Bcc header."""

    sender: str
    recipient: str
    content: bytes
    copies: tuple[str, ...] = ()


class MailComposer:
    """Writes the emails of one provider. Raises ``ConfigError`` for an unusable sender or key.

    A finished email keeps its To and Cc only if the provider ``obeys_envelope``. Any other provider
    would send each recipient's email to all of them.
    """

    def __init__(
        self,
        settings: SenderSettings,
        attachments: AttachmentSettings,
        *,
        obeys_envelope: bool = False,
    ) -> None:
        self._obeys_envelope = obeys_envelope
        self._attachments = attachments
        if has_control(name := settings.sender_name or ""):
            raise ConfigError([f"provider {settings.name}: sender_name must be one line"])
        self._sender = Mailbox(_configured_address(settings, "sender"), name)
        reply_to = _configured_address(settings, "reply_to")
        self._reply_to = Mailbox(reply_to) if reply_to else None
        self._unsubscribe = _configured_address(settings, "unsubscribe_mailto")
        self._dkim = None
        if settings.dkim:
            # The import is lazy, because only signing needs OpenSSL's bindings.
            from notify.providers.email.dkim import DkimSigner

            self._dkim = DkimSigner(settings.name, settings.dkim)

    @property
    def domain(self) -> str:
        """The configured sender's domain, in ASCII."""
        return self._sender.address.rpartition("@")[2]

    def compose(
        self,
        notification: Notification,
        now: datetime,
        *,
        eight_bit: bool = False,
        extra_headers: Mapping[str, str] | None = None,
    ) -> Mail:
        """``prepare`` and ``write`` in one step."""
        return self.write(self.prepare(notification, extra_headers), now, eight_bit=eight_bit)

    def prepare(
        self, notification: Notification, extra_headers: Mapping[str, str] | None = None
    ) -> Email:
        """Applies the provider's defaults to a notification, and reads its attachments.

        Raises ``DeliveryFailure`` if the notification cannot become an email; no detail names a
        file or an address.
        """
        name = notification.recipient_name
        if notification.mime is not None and not self._obeys_envelope:
            name = name_of_recipient(notification)
        to = Mailbox(_encode_recipient(notification.recipient), name or "")
        copies: dict[str, list[Mailbox]] = {name: [] for name in COPY_FIELDS}
        left_out = []
        for kind, copy in copies_of(notification):
            try:
                copies[kind].append(copy._replace(address=_encode_recipient(copy.address)))
            except PermanentFailure as failure:
                left_out.append(LeftOut(address=copy.address, reason=failure.reason))
        return Email(
            notification=notification,
            sender=_own_mailbox("sender", notification.sender) or self._sender,
            return_path=self._sender.address,
            to=to,
            cc=tuple(copies["cc"]),
            bcc=tuple(copies["bcc"]),
            reply_to=_own_mailbox("reply_to", notification.reply_to) or self._reply_to,
            # The same for each attempt, so that a receiver can recognise a duplicate.
            message_id=f"{message_id_prefix(notification.id)}{self.domain}>",
            headers=self._other_headers(notification, extra_headers or {}),
            files=_read_files(notification.attachments, self._attachments),
            left_out=tuple(left_out),
        )

    def _other_headers(
        self, notification: Notification, extra: Mapping[str, str]
    ) -> dict[str, str]:
        headers = {"X-Notification-Id": notification.id}
        if notification.mime is None:  # a help desk submits what people wrote
            headers["Auto-Submitted"] = "auto-generated"
        if notification.unsubscribe:
            # RFC 8058 requires both headers, and an https URL, which ``Notification`` ensures.
            links = [f"<{notification.unsubscribe}>"]
            if self._unsubscribe:
                links.append(f"<mailto:{quote(self._unsubscribe, safe='@+')}>")
            headers["List-Unsubscribe"] = ", ".join(links)
            headers |= ONE_CLICK
        headers |= {name: value for name, value in extra.items() if value}
        for name in notification.headers:
            if name.lower() in map(str.lower, extra):
                detail = f"headers: {name} is reserved for this provider's receipts"
                raise PermanentFailure(Reason.INVALID, detail)
        return headers | {
            name: newest_ids(value.split(" "), _MAX_THREAD_IDS)
            if name.lower() in THREAD_HEADERS
            else value
            for name, value in notification.headers.items()
        }

    def write(self, email: Email, now: datetime, *, eight_bit: bool = False) -> Mail:
        """Writes and signs the MIME message. Raises ``PermanentFailure`` if signing fails.

        ``eight_bit`` leaves texts unencoded where their lines allow it, for a server that takes
        8BITMIME.
        """
        build = self._built if email.notification.mime is None else self._finished
        content = build(email, now, eight_bit=eight_bit)
        if self._dkim is not None:
            content = self._dkim.sign(content)
        return Mail(
            sender=email.return_path,
            recipient=email.to.address,
            copies=email.copies,
            content=content,
        )

    def _finished(self, email: Email, now: datetime, *, eight_bit: bool) -> bytes:
        message = email.notification.mime or ""
        own = {"From": mailbox_header("From", [email.sender]), **email.headers}
        defaults = {
            "To": mailbox_header("To", [email.to]),
            "Reply-To": mailbox_header("Reply-To", [email.reply_to] if email.reply_to else []),
            "Date": format_datetime(now),
            "Message-ID": email.message_id,
        }
        message = message if eight_bit else in_seven_bits(message)
        return completed(message, own, defaults, keeps_addressees=self._obeys_envelope)

    def _built(self, email: Email, now: datetime, *, eight_bit: bool) -> bytes:
        message = MIMEPart(policy=_POLICY)
        headers = {
            "From": mailbox_header("From", [email.sender]),
            "To": mailbox_header("To", [email.to]),
            "Cc": mailbox_header("Cc", email.cc),
            "Reply-To": mailbox_header("Reply-To", [email.reply_to] if email.reply_to else []),
            "Subject": encode_header("Subject", email.notification.subject or ""),
            "Date": format_datetime(now),
            "Message-ID": email.message_id,
            "MIME-Version": "1.0",
            **{name: _other_header(name, value) for name, value in email.headers.items()},
        }
        for name, value in headers.items():
            if value:
                message[name] = value
        # A relay that encoded the texts on their way would break a signature (RFC 6376, 5.3).
        self._add_content(message, email, eight_bit=eight_bit and self._dkim is None)
        return as_bytes(message)

    def _add_content(self, message: MIMEPart, email: Email, *, eight_bit: bool) -> None:
        """Adds the texts, inline images and attachments, in as few MIME parts as possible."""
        notification, files = email.notification, email.files
        images = [
            _file_part(attachment, content) for attachment, content in files if attachment.inline
        ]
        attached = [
            _file_part(attachment, content)
            for attachment, content in files
            if not attachment.inline
        ]
        # No text can contain its own hash, and every attempt gets the same boundary.
        boundary = f"=_{notification.content_hash}"
        html = MIMEPart(policy=_POLICY) if notification.body else message
        if notification.html:
            set_text(html, notification.html, "html", eight_bit=eight_bit)
            if images:
                html.make_related(boundary=f"{boundary}.1")
                # RFC 2387, 3.1 requires the type of the first part.
                html.replace_header("Content-Type", f'{html["Content-Type"]};\r\n type="text/html"')
                for image in images:
                    html.attach(image)
        if notification.body:
            set_text(message, notification.body, "plain", eight_bit=eight_bit)
            if notification.html:
                message.make_alternative(boundary=f"{boundary}.2")
                message.attach(html)
        if attached:
            message.make_mixed(boundary=f"{boundary}.3")
            for part in attached:
                message.attach(part)


class _HeadersAsGiven(Compat32):
    """Keeps headers as they are given here: encoded, and folded where they may be.

    ``email.policy.SMTP`` reads each one anew and folds what it understood. In supported versions of
    Python an encoded word in a subject or in the name of a file becomes a header of its own
    (python/cpython#121650), names lose their quotes (#80222) and encoded words the space between
    them (#144156).
    """

    linesep = "\r\n"
    content_manager = raw_data_manager


_POLICY: Final = _HeadersAsGiven()


def _read_files(
    attachments: Sequence[Attachment], settings: AttachmentSettings
) -> list[tuple[Attachment, bytes]]:
    """Reads the attachments, and verifies that they have not changed since they were published."""
    if sum(each.size for each in attachments) > settings.max_bytes:
        raise PermanentFailure(
            Reason.INVALID, f"attachments: more than {settings.max_bytes} bytes together"
        )
    files = []
    for number, each in enumerate(attachments, 1):
        if each.content is not None:
            files.append((each, each.content))
            continue
        folder = settings.folders.get(each.folder)
        if folder is None:
            detail = f"attachment {number}: its folder is not declared here"
            raise PermanentFailure(Reason.INVALID, detail)
        content = None
        try:
            content = read_below(folder, each.file, each.size)
        except FileTooLarge:
            pass
        except FileMissing as error:
            raise PermanentFailure(Reason.INVALID, f"attachment {number}: {error}") from None
        except FolderUnreadable as error:
            # This host has a problem that may pass; neither provider nor file is at fault.
            detail = f"attachment {number}: its folder cannot be read: {error}"
            raise TemporaryFailure(Reason.INTERNAL_ERROR, detail) from None
        if content is None or hashlib.sha256(content).hexdigest() != each.sha256:
            detail = f"attachment {number}: changed since it was published"
            raise PermanentFailure(Reason.INVALID, detail)
        files.append((each, content))
    return files


def _file_part(attachment: Attachment, content: bytes) -> MIMEPart:
    part = MIMEPart(policy=_POLICY)
    disposition = "inline" if attachment.inline else "attachment"
    essence, parameters = outgoing_type(attachment.type, attachment.name, content)
    part.set_content(
        content,
        *essence.split("/"),
        params=parameters,
        disposition=f"{disposition};\r\n {filename_parameter(attachment.name)}",
        cid=f"<{attachment.file}>" if attachment.inline else None,
    )
    return part


def _other_header(name: str, value: str) -> str:
    """Encodes a header that programs read. ASCII stays as it is, because few of them decode."""
    if name == "List-Unsubscribe":
        return value.replace(", ", ",\r\n ")
    if name.lower() in THREAD_HEADERS:
        return value.replace(" ", "\r\n ")
    return value if value.isascii() else encode_header(name, value)


def _own_mailbox(field: str, text: str | None) -> Mailbox | None:
    """Reads a notification's sender or reply address, which must be usable with every server."""
    if text is None:
        return None
    address, name = Mailbox.parse(text)
    if encoded := ascii_address(address):
        return Mailbox(quoted_address(encoded), name)
    raise PermanentFailure(Reason.INVALID, f"{field}: the address cannot be written in ASCII")


def _encode_recipient(address: str) -> str:
    # Some mail clients decode an encoded word even inside an address.
    if "=?" in address:
        raise PermanentFailure(Reason.REFUSED, "a header cannot be encoded safely")
    try:
        return quoted_address(with_ascii_domain(address))
    except ValueError:
        raise PermanentFailure(
            Reason.RECIPIENT_REFUSED, "the domain is not a valid internationalised name"
        ) from None


def _configured_address(settings: SenderSettings, key: str) -> str:
    """Returns a configured address in ASCII, or "" if it is not set. Raises ``ConfigError``."""
    configured: str | None = getattr(settings, key)
    if configured is None:
        return ""
    if address := ascii_address(configured):
        return address
    raise ConfigError([f"provider {settings.name}: {key} cannot be used as an address"])

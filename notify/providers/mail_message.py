"""Writes the mail for a notification: headers, texts, attached files, and a signature."""

import hashlib
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from email.contentmanager import raw_data_manager
from email.header import Header
from email.message import MIMEPart
from email.policy import Compat32
from email.utils import format_datetime, formataddr
from typing import Final
from urllib.parse import quote

import idna

from notify.config import AttachmentSettings
from notify.config.dkim import DkimSettings
from notify.config.folders import FileMissing, FileTooLarge, FolderUnreadable, read_below
from notify.config.providers import SmtpProvider
from notify.core.attachments import Attachment
from notify.core.notification import Notification, has_control
from notify.core.outcomes import PermanentFailure, Reason, TemporaryFailure
from notify.errors import ConfigError

_MAX_LINE: Final = 998
# RFC 2045: the longest line that no server or relay will break.
_MAX_SAFE_LINE: Final = 76
# The limits for a header's text and a piece of a file name leave room for the rest of the line.
_MAX_PLAIN_HEADER: Final = 60
_MAX_NAME_PIECE: Final = 48
_PLAIN: Final = re.compile(r"[!-~]+(?: [!-~]+)*")
_PLAIN_NAME: Final = re.compile(r"(?:[ !#-~](?<![\\%]))+")
_NOT_IN_ADDRESSES: Final = re.compile(r'[<>,;:"()\\]|=\?')
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")

# DKIM signs every header that a reader sees or acts on, present or not, so that nobody can add it.
# Signing a header once more than it occurs keeps others from adding a second one. RFC 8058 requires
# both unsubscribe headers to be signed.
_SIGNED: Final = (
    b"from",
    b"to",
    b"cc",
    b"reply-to",
    b"subject",
    b"date",
    b"message-id",
    b"mime-version",
    b"content-type",
    b"content-transfer-encoding",
    b"list-unsubscribe",
    b"list-unsubscribe-post",
)
_SIGNED_TWICE: Final = (b"from", b"to", b"reply-to", b"subject", b"date", b"content-type")


@dataclass(frozen=True, kw_only=True, slots=True)
class Mail:
    """A mail as a server gets it: envelope and content."""

    sender: str
    recipient: str
    content: bytes


class MailComposer:
    """Writes the mails of one provider. Raises ``ConfigError`` for an unusable sender or key."""

    def __init__(self, settings: SmtpProvider, attachments: AttachmentSettings) -> None:
        self._attachments = attachments
        self._sender = _configured_address(settings, "sender")
        self._reply_to = _configured_address(settings, "reply_to")
        self._unsubscribe = _configured_address(settings, "unsubscribe_mailto")
        self._from = self._sender
        if name := settings.sender_name:
            if has_control(name):
                raise ConfigError([f"provider {settings.name}: sender_name must be one line"])
            encoded = _encode_header("From", name)
            self._from = (
                formataddr((name, self._sender))
                if encoded == name
                else f"{encoded}\r\n <{self._sender}>"
            )
        self._dkim = DkimSigner(settings.name, settings.dkim) if settings.dkim else None

    @property
    def domain(self) -> str:
        """The sender's domain, in ASCII."""
        return self._sender.rpartition("@")[2]

    def compose(
        self,
        notification: Notification,
        now: datetime,
        *,
        eight_bit: bool = False,
        extra_headers: dict[str, str] | None = None,
    ) -> Mail:
        """The mail for a notification, with its files as they were when it was published.

        ``eight_bit`` leaves texts unencoded where their lines allow it, for a server that takes
        8BITMIME. Raises ``DeliveryFailure`` if the notification cannot become a mail; no detail
        names a file or an address.
        """
        recipient = _encode_recipient(notification.recipient)
        message = MIMEPart(policy=_POLICY)
        headers = {
            "From": self._from,
            "To": recipient,
            "Reply-To": self._reply_to,
            "Subject": _encode_header("Subject", notification.subject or ""),
            "Date": format_datetime(now),
            # The same for each attempt, so that a receiver can tell a repeat.
            "Message-ID": f"<{notification.id.replace(':', '=3A')}@{self.domain}>",
            "X-Notification-Id": notification.id,
            "Auto-Submitted": "auto-generated",
            "MIME-Version": "1.0",
        }
        if notification.unsubscribe:
            # RFC 8058 requires both headers, and an https URL, which ``Notification`` ensures.
            links = [f"<{notification.unsubscribe}>"]
            if self._unsubscribe:
                links.append(f"<mailto:{quote(self._unsubscribe, safe='@+')}>")
            headers["List-Unsubscribe"] = ",\r\n ".join(links)
            headers["List-Unsubscribe-Post"] = "List-Unsubscribe=One-Click"
        headers.update(extra_headers or {})
        for name, value in headers.items():
            if value:
                message[name] = value
        # A relay that encoded the texts on their way would break a signature (RFC 6376, 5.3).
        self._add_content(message, notification, eight_bit=eight_bit and self._dkim is None)
        content = message.as_bytes()
        if self._dkim is not None:
            content = self._dkim.sign(content)
        return Mail(sender=self._sender, recipient=recipient, content=content)

    def _add_content(
        self, message: MIMEPart, notification: Notification, *, eight_bit: bool
    ) -> None:
        """Add the texts, inline images and attachments, in as few MIME parts as possible."""
        files = _read_files(notification.attachments, self._attachments)
        images = [
            _file_part(attachment, content) for attachment, content in files if attachment.inline
        ]
        attached = [
            _file_part(attachment, content)
            for attachment, content in files
            if not attachment.inline
        ]
        # No text can contain its own digest, and every attempt gets the same boundary.
        boundary = f"=_{notification.digest}"
        html = MIMEPart(policy=_POLICY) if notification.body else message
        if notification.html:
            _set_text(html, notification.html, "html", eight_bit=eight_bit)
            if images:
                html.make_related(boundary=f"{boundary}.1")
                for image in images:
                    html.attach(image)
        if notification.body:
            _set_text(message, notification.body, "plain", eight_bit=eight_bit)
            if notification.html:
                message.make_alternative(boundary=f"{boundary}.2")
                message.attach(html)
        if attached:
            message.make_mixed(boundary=f"{boundary}.3")
            for part in attached:
                message.attach(part)


class DkimSigner:
    """Signs mails with a domain's key (RFC 6376). Raises ``ConfigError`` if the key cannot sign."""

    def __init__(self, provider: str, settings: DkimSettings) -> None:
        self._settings = settings
        self._key = settings.key
        try:
            self._signature(b"From: probe@example.com\r\n\r\nprobe\r\n")
        except Exception:
            # The exception's message might quote the key.
            raise ConfigError([f"provider {provider}: dkim: the key cannot sign"]) from None

    def sign(self, mail: bytes) -> bytes:
        """Prepend the signature. Raises ``PermanentFailure``, so that no mail leaves unsigned."""
        try:
            return self._signature(mail) + mail
        except Exception:
            raise PermanentFailure(
                Reason.INTERNAL_ERROR, "the mail could not be signed (DKIM)"
            ) from None

    def _signature(self, mail: bytes) -> bytes:
        # The import is lazy, because dkimpy loads a DNS client and a crypto library.
        import dkim

        header: bytes = dkim.sign(
            mail,
            selector=self._settings.selector.encode(),
            domain=self._settings.domain.encode(),
            privkey=self._key.text.encode(),
            signature_algorithm=self._key.algorithm.encode(),
            canonicalize=(b"relaxed", b"relaxed"),
            include_headers=[*_SIGNED, *_SIGNED_TWICE],
        )
        name, _, rest = header.partition(b":")
        if name != b"DKIM-Signature" or not rest.endswith(b"\r\n") or b"\r\n\r\n" in rest:
            raise ValueError("not a header")
        return header


class _HeadersAsGiven(Compat32):
    """Writes headers as they are given here: encoded, and folded where they may be.

    ``email.policy.SMTP`` reads each one anew and folds what it understood. In supported versions of
    Python an encoded word in a subject or in the name of a file becomes a header of its own
    (python/cpython#121650), names lose their quotes (#80222) and encoded words the space between
    them (#144156).
    """

    linesep = "\r\n"
    content_manager = raw_data_manager

    def fold_binary(self, name: str, value: str) -> bytes:
        return f"{name}: {value}{self.linesep}".encode()


_POLICY: Final = _HeadersAsGiven()


def _read_files(
    attachments: Sequence[Attachment], settings: AttachmentSettings
) -> list[tuple[Attachment, bytes]]:
    """Read the attachments, and verify that they have not changed since they were published."""
    if sum(each.size for each in attachments) > settings.max_bytes:
        raise PermanentFailure(
            Reason.INVALID, f"attachments: more than {settings.max_bytes} bytes together"
        )
    files = []
    for number, each in enumerate(attachments, 1):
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
    part.set_content(
        content,
        *attachment.type.split("/"),
        disposition=f"{disposition};\r\n {_filename(attachment.name)}",
        cid=f"<{attachment.file}>" if attachment.inline else None,
    )
    return part


def _filename(name: str) -> str:
    """Return the ``filename`` parameter, folded: ``email`` would write any name on one line."""
    if len(name) <= _MAX_NAME_PIECE and _PLAIN_NAME.fullmatch(name) and "=?" not in name:
        return f'filename="{name}"'
    pieces = [""]
    for character in name:
        quoted = quote(character, safe="")
        if len(pieces[-1]) + len(quoted) > _MAX_NAME_PIECE:
            pieces.append("")
        pieces[-1] += quoted
    if len(pieces) == 1:
        return f"filename*=utf-8''{pieces[0]}"
    # RFC 2231, section 4.1: the charset stands in the first piece.
    pieces[0] = f"utf-8''{pieces[0]}"
    return ";\r\n ".join(f"filename*{number}*={piece}" for number, piece in enumerate(pieces))


def _set_text(part: MIMEPart, text: str, subtype: str, *, eight_bit: bool) -> None:
    """Set the part's content, in a transfer encoding that no server will need to change."""
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    longest = max(map(len, text.encode().split(b"\n")))
    encoding = "base64"
    if not _CONTROL.search(text):
        if text.isascii():
            encoding = "7bit" if longest <= _MAX_SAFE_LINE else "base64"
        elif eight_bit and longest <= _MAX_LINE:
            encoding = "8bit"
    part.set_content(text, subtype=subtype, cte=encoding)


def _encode_header(name: str, text: str) -> str:
    """Encode a header's text as RFC 2047 words, unless it is short and unambiguous ASCII."""
    if len(text) <= _MAX_PLAIN_HEADER and _PLAIN.fullmatch(text) and "=?" not in text:
        return text
    return Header(text, "utf-8", header_name=name).encode(linesep="\r\n")


def _with_ascii_domain(address: str) -> str:
    """The address with its domain in ASCII (IDNA 2008). Raises ``ValueError``."""
    local, _, domain = address.rpartition("@")
    return address if domain.isascii() else f"{local}@{idna.encode(domain, uts46=True).decode()}"


def _encode_recipient(address: str) -> str:
    # Some mail clients decode an encoded word even inside an address.
    if "=?" in address:
        raise PermanentFailure(Reason.REFUSED, "a header cannot be encoded safely")
    try:
        return _with_ascii_domain(address)
    except ValueError:
        raise PermanentFailure(
            Reason.RECIPIENT_REFUSED, "the domain is not a valid internationalised name"
        ) from None


def _configured_address(settings: SmtpProvider, key: str) -> str:
    """Return a configured address in ASCII, or "" if it is not set. Raises ``ConfigError``."""
    configured: str | None = getattr(settings, key)
    if configured is None:
        return ""
    with suppress(ValueError):
        address = _with_ascii_domain(configured)
        if address.isascii() and address.isprintable() and not _NOT_IN_ADDRESSES.search(address):
            return address
    raise ConfigError([f"provider {settings.name}: {key} cannot be used as an address"])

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
from notify.core.fieldchecks import has_control
from notify.core.notification import Notification
from notify.core.outcomes import PermanentFailure, Reason, TemporaryFailure
from notify.errors import ConfigError

_LONGEST_LINE: Final = 998
# RFC 2045: the most that no server and no relay breaks.
_LONGEST_SAFE: Final = 76
# A text in a header, and a piece of a file's name, with what stands around them in their lines.
_LONGEST_PLAIN: Final = 60
_LONGEST_PIECE: Final = 48
_PLAIN: Final = re.compile(r"[!-~]+(?: [!-~]+)*")
_PLAIN_NAME: Final = re.compile(r"(?:[ !#-~](?<![\\%]))+")
_NO_ADDRESS: Final = re.compile(r'[<>,;:"()\\]|=\?')
_CONTROL: Final = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")

# All that a reader sees or acts on, whether or not it is there: signing what is missing keeps
# others from adding it. Each of ours stands once, and is signed once more than it stands.
# RFC 8058 wants both headers about unsubscribing signed.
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
    """Writes the mails of one provider. Raises ``ConfigError`` for what no mail can have."""

    def __init__(self, settings: SmtpProvider, attachments: AttachmentSettings) -> None:
        self._attachments = attachments
        self._sender = _configured_address(settings, "sender")
        self._reply_to = _configured_address(settings, "reply_to")
        self._unsubscribe = _configured_address(settings, "unsubscribe_mailto")
        self._from = self._sender
        if name := settings.sender_name:
            if has_control(name):
                raise ConfigError([f"provider {settings.name}: sender_name must be one line"])
            encoded = _encoded("From", name)
            self._from = (
                formataddr((name, self._sender))
                if encoded == name
                else f"{encoded}\r\n <{self._sender}>"
            )
        self._dkim = DkimSigner(settings.name, settings.dkim) if settings.dkim else None

    @property
    def domain(self) -> str:
        """The sender's, in ASCII."""
        return self._sender.rpartition("@")[2]

    def compose(
        self, notification: Notification, now: datetime, *, eight_bit: bool = False
    ) -> Mail:
        """The mail for a notification, with its files as they were when it was published.

        ``eight_bit`` leaves texts unencoded where their lines allow it, for a server that takes
        8BITMIME. Raises ``DeliveryFailure`` if the notification cannot become a mail; no detail
        names a file or an address.
        """
        recipient = _recipient(notification.recipient)
        message = MIMEPart(policy=_POLICY)
        headers = {
            "From": self._from,
            "To": recipient,
            "Reply-To": self._reply_to,
            "Subject": _encoded("Subject", notification.subject or ""),
            "Date": format_datetime(now),
            # The same for each attempt, so that a receiver can tell a repeat.
            "Message-ID": f"<{notification.id.replace(':', '=3A')}@{self.domain}>",
            "X-Notification-Id": notification.id,
            "Auto-Submitted": "auto-generated",
            "MIME-Version": "1.0",
        }
        if notification.unsubscribe:
            # RFC 8058: both headers together, and an https URL, which notifications see to.
            links = [f"<{notification.unsubscribe}>"]
            if self._unsubscribe:
                links.append(f"<mailto:{quote(self._unsubscribe, safe='@+')}>")
            headers["List-Unsubscribe"] = ",\r\n ".join(links)
            headers["List-Unsubscribe-Post"] = "List-Unsubscribe=One-Click"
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
        """Texts, the images that the HTML shows, and files, in the fewest parts that they need."""
        files = _read_files(notification.attachments, self._attachments)
        images = [_file_part(about, content) for about, content in files if about.inline]
        others = [_file_part(about, content) for about, content in files if not about.inline]
        # No text can contain it, as it is made of the texts' digest; a repeat has the same.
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
        if others:
            message.make_mixed(boundary=f"{boundary}.3")
            for other in others:
                message.attach(other)


class DkimSigner:
    """One key of one domain. Raises ``ConfigError`` if the key cannot sign."""

    def __init__(self, provider: str, settings: DkimSettings) -> None:
        self._settings = settings
        self._key = settings.key
        try:
            self._signature(b"From: probe@example.com\r\n\r\nprobe\r\n")
        except Exception:
            # What went wrong might quote the key.
            raise ConfigError([f"provider {provider}: dkim: the key cannot sign"]) from None

    def sign(self, mail: bytes) -> bytes:
        """The mail with its signature. Raises ``PermanentFailure``: it is never sent without."""
        try:
            return self._signature(mail) + mail
        except Exception:
            raise PermanentFailure(
                Reason.INTERNAL_ERROR, "the mail could not be signed (DKIM)"
            ) from None

    def _signature(self, mail: bytes) -> bytes:
        # It brings a DNS client and a crypto library, which a worker that signs nothing spares.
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
    """The attachments with their content, which must be what it was when they were published."""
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
            # Of this host, perhaps for a moment: neither the provider's fault nor the file's.
            detail = f"attachment {number}: its folder cannot be read: {error}"
            raise TemporaryFailure(Reason.INTERNAL_ERROR, detail) from None
        if content is None or hashlib.sha256(content).hexdigest() != each.sha256:
            detail = f"attachment {number}: changed since it was published"
            raise PermanentFailure(Reason.INVALID, detail)
        files.append((each, content))
    return files


def _file_part(about: Attachment, content: bytes) -> MIMEPart:
    part = MIMEPart(policy=_POLICY)
    part.set_content(
        content,
        *about.type.split("/"),
        disposition=f"{'inline' if about.inline else 'attachment'};\r\n {_filename(about.name)}",
        cid=f"<{about.file}>" if about.inline else None,
    )
    return part


def _filename(name: str) -> str:
    """The parameter with the name of a file, in lines that are short enough.

    The library writes any name into one line, however long.
    """
    if len(name) <= _LONGEST_PIECE and _PLAIN_NAME.fullmatch(name) and "=?" not in name:
        return f'filename="{name}"'
    pieces = [""]
    for character in name:
        coded = quote(character, safe="")
        if len(pieces[-1]) + len(coded) > _LONGEST_PIECE:
            pieces.append("")
        pieces[-1] += coded
    if len(pieces) == 1:
        return f"filename*=utf-8''{pieces[0]}"
    # RFC 2231, section 4.1: the charset stands in the first piece.
    pieces[0] = f"utf-8''{pieces[0]}"
    return ";\r\n ".join(f"filename*{number}*={piece}" for number, piece in enumerate(pieces))


def _set_text(part: MIMEPart, text: str, subtype: str, *, eight_bit: bool) -> None:
    """Make the text the part's content, in lines that every server takes as they are."""
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    longest = max(map(len, text.encode().split(b"\n")))
    encoding = "base64"
    if not _CONTROL.search(text):
        if text.isascii():
            encoding = "7bit" if longest <= _LONGEST_SAFE else "base64"
        elif eight_bit and longest <= _LONGEST_LINE:
            encoding = "8bit"
    part.set_content(text, subtype=subtype, cte=encoding)


def _encoded(name: str, text: str) -> str:
    """Text as a header has it: in encoded words (RFC 2047), unless nobody can misread it."""
    if len(text) <= _LONGEST_PLAIN and _PLAIN.fullmatch(text) and "=?" not in text:
        return text
    return Header(text, "utf-8", header_name=name).encode(linesep="\r\n")


def _with_ascii_domain(address: str) -> str:
    """The address with its domain in ASCII (IDNA 2008). Raises ``ValueError``."""
    local, _, domain = address.rpartition("@")
    return address if domain.isascii() else f"{local}@{idna.encode(domain, uts46=True).decode()}"


def _recipient(address: str) -> str:
    # Some readers decode it in an address, too.
    if "=?" in address:
        raise PermanentFailure(Reason.REFUSED, "a header cannot be encoded safely")
    try:
        return _with_ascii_domain(address)
    except ValueError:
        raise PermanentFailure(
            Reason.RECIPIENT_REFUSED, "the domain is not a valid internationalised name"
        ) from None


def _configured_address(settings: SmtpProvider, key: str) -> str:
    """An address of the configuration in ASCII, or "" where there is none."""
    given: str | None = getattr(settings, key)
    if given is None:
        return ""
    with suppress(ValueError):
        address = _with_ascii_domain(given)
        if address.isascii() and address.isprintable() and not _NO_ADDRESS.search(address):
            return address
    raise ConfigError([f"provider {settings.name}: {key} cannot be used as an address"])

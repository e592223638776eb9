"""Takes a received email apart, as a mail client would."""

import re
from base64 import b64decode
from contextlib import suppress
from dataclasses import dataclass
from email import message_from_bytes, policy
from email.message import EmailMessage, MIMEPart
from html.parser import HTMLParser
from typing import Final

from notify.testing.sandbox import Received
from notify.web.console.email_frames import framed_html

_WEB_URL: Final = re.compile(r"https?://[^\s<>\"]*[^\s<>\".,;:!?)]", re.IGNORECASE)


@dataclass(frozen=True, kw_only=True)
class EmailFile:
    name: str
    type: str
    content: bytes
    content_id: str


@dataclass(frozen=True, kw_only=True)
class OpenedEmail:
    headers: list[tuple[str, str]]
    text: str | None
    html: str | None
    files: list[EmailFile]

    @property
    def links(self) -> list[str]:
        """The web addresses in it, which cannot be opened from within the frame."""
        found = _Anchors()
        with suppress(AssertionError):  # for a malformed declaration
            found.feed(self.html or "")
        return [*dict.fromkeys([*found.urls, *_WEB_URL.findall(self.text or "")])]

    def framed_html(self) -> str:
        images = {each.content_id: (each.type, each.content) for each in self.files}
        return framed_html(self.html or "", images)


class _Anchors(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.urls: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        url = (dict(attrs).get("href") or "").strip()
        if tag == "a" and _WEB_URL.match(url):
            self.urls.append(url)


def open_email(received: Received) -> OpenedEmail:
    """Shows an email as plain text if Python's parser fails on it, as on some malformed ones."""
    content = b64decode(received.raw)
    try:
        return _opened(content)
    except Exception:
        headers, text = [*received.headers.items()], content.decode(errors="replace")
        return OpenedEmail(headers=headers, text=text, html=None, files=[])


def _opened(content: bytes) -> OpenedEmail:
    message = message_from_bytes(content, EmailMessage, policy=policy.default)
    text, html = (message.get_body([kind]) for kind in ("plain", "html"))
    files = [
        EmailFile(
            name=part.get_filename() or "unnamed",
            type=part.get_content_type(),
            content=_content(part),
            content_id=str(part.get("content-id", "")).strip("<> "),
        )
        for part in message.walk()
        if not part.is_multipart() and part is not text and part is not html
    ]
    return OpenedEmail(
        headers=[(name, str(value)) for name, value in message.items()],
        text=_text(text),
        html=_text(html),
        files=files,
    )


def _content(part: MIMEPart) -> bytes:
    content = part.get_payload(decode=True)
    return content if isinstance(content, bytes) else b""


def _text(part: MIMEPart | None) -> str | None:
    if part is None:
        return None
    try:
        text = _content(part).decode(part.get_content_charset("utf-8"), "replace")
    except LookupError:
        text = _content(part).decode(errors="replace")
    return text.replace("\r\n", "\n")

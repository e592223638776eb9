"""Takes a received email apart, as a mail client would."""

import re
from base64 import b64decode
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from html.parser import HTMLParser
from typing import Final

from notify.core.fields import mime
from notify.errors import InvalidNotification
from notify.formats.mail.charsets import decode
from notify.formats.mail.layout import MailLayout
from notify.formats.mail.parts import bytes_of, file_name, header_reader
from notify.testing.sandbox import Received
from notify.web.console.email_frames import framed_html

WEB_URL: Final = re.compile(r"https?://[^\s<>\"]*[^\s<>\".,;:!?)]", re.IGNORECASE)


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
        return [*dict.fromkeys([*found.urls, *WEB_URL.findall(self.text or "")])]

    def framed_html(self) -> str:
        images = {each.content_id: (each.type, each.content) for each in self.files}
        return framed_html(self.html or "", images)


class _Anchors(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.urls: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        url = (dict(attrs).get("href") or "").strip()
        if tag == "a" and WEB_URL.match(url):
            self.urls.append(url)


def open_email(received: Received) -> OpenedEmail:
    """Shows an email as plain text if it exceeds the limits on parts and headers."""
    content = b64decode(received.raw)
    message = mime.with_crlf(content.decode("latin-1"))
    try:
        layout = MailLayout(message)
    except InvalidNotification:
        headers = [*received.headers.items()]
        return OpenedEmail(headers=headers, text=decode(content), html=None, files=[])
    read = header_reader(message)
    files = [
        EmailFile(
            name=file_name(part) or "unnamed",
            type=part.media_type,
            content=bytes_of(message, part),
            content_id=mime.first_value(part.headers, "content-id").strip("<> "),
        )
        for part in layout.files
    ]
    return OpenedEmail(
        headers=[(name, read(value)) for name, value in layout.top.headers],
        text=_joined(each.text for each in layout.plain if not each.is_html),
        html=_joined(each.text for each in layout.rich if each.is_html),
        files=files,
    )


def _joined(texts: Iterable[str]) -> str | None:
    return "\n".join(texts).replace("\r\n", "\n") or None

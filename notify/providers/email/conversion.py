"""Converts a finished email to fields, for a provider that takes no MIME message.

What a mail client shows is joined into the text and the HTML, and everything else is a file. Only
encrypted email cannot be converted.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from html import escape
from itertools import islice
from typing import Final

from notify.config.providers import AnyProvider
from notify.core.fields import mime
from notify.core.fields.email_fields import (
    MAX_HEADERS,
    Mailbox,
    check_header_name,
    name_problem,
    read_header,
    read_mailbox,
)
from notify.core.fields.recipient_syntax import unsubscribe_problem
from notify.core.notification import Notification
from notify.core.outcomes import CannotSend, Reason
from notify.errors import InvalidNotification
from notify.formats.mail.charsets import declaring_utf8
from notify.formats.mail.headers import readable
from notify.formats.mail.layout import ConversionLoss, MailLayout, ShownText
from notify.formats.mail.parts import header_reader
from notify.formats.recipients.addressees import mailboxes_in, name_of_recipient
from notify.providers.capabilities import cannot_send
from notify.providers.email.converted_files import ConvertedFiles
from notify.providers.email.finished import ONE_CLICK, one_click_link
from notify.templates.html_text import html_to_text

# The field ``headers`` does not allow these, because Notify writes them for other email.
_LIST_HEADERS: Final = ("Auto-Submitted", "List-Unsubscribe", *ONE_CLICK)
_BRACKETED: Final = re.compile(r"<[^<>]*>")
_END_OF_DOCUMENT: Final = re.compile(r"</(?:body|html)\s{0,20}>", re.IGNORECASE)


class Conversion:
    """One finished email at one provider. Raises ``CannotSend`` if the email is encrypted."""

    def __init__(self, finished: Notification, provider: AnyProvider) -> None:
        self._finished, self._provider = finished, provider
        layout = self._layout = MailLayout(finished.mime or "")
        if layout.is_encrypted:
            remedy = "add a provider that takes MIME, such as the vendor's SMTP server"
            raise CannotSend(Reason.UNSUPPORTED, f"cannot carry an encrypted email; {remedy}")
        self._html = _joined_html(layout.rich)
        self._files = ConvertedFiles(finished.mime or "", layout.files, self._html, provider)

    @property
    def losses(self) -> tuple[ConversionLoss, ...]:
        found = self._layout.losses | self._files.losses
        return tuple(each for each in ConversionLoss if each in found)

    def as_fields(self) -> Notification:
        """Returns the email as the provider can send it. Raises ``CannotSend``."""
        finished, carried = self._finished, self._provider.carried
        headers, link = self._layout.top.headers, one_click_link(finished)
        fallback = finished.reply_to if "reply_to" in carried else None
        read = header_reader(finished.mime or "")
        converted = finished.evolve(
            mime=None,
            subject=read(mime.first_value(headers, "subject")) or "(no subject)",
            body=_joined_text(self._layout.plain) or (None if self._html else " "),
            html=self._files.with_names(self._html) or None,
            recipient_name=name_of_recipient(finished) if "recipient_name" in carried else None,
            reply_to=_reply_to(headers, read) or fallback,
            unsubscribe=link if link and not unsubscribe_problem(link) else None,
            headers=dict(islice(_custom_headers(headers), MAX_HEADERS * ("headers" in carried))),
        ).with_converted_files(self._files.attachments())
        if cause := cannot_send(self._provider, converted):
            raise CannotSend(Reason.UNSUPPORTED, cause)
        return converted


def list_headers(message: str) -> dict[str, str]:
    """Returns the message's own headers for unsubscribing and against automatic replies."""
    headers = mime.read_headers(message)[0]
    values = {name: readable(mime.first_value(headers, name.lower())) for name in _LIST_HEADERS}
    return {
        name: _BRACKETED.sub(lambda url: url[0].replace(" ", ""), value)  # It may have been folded.
        for name, value in values.items()
        if value and value.isascii()
    }


def _joined_text(texts: Sequence[ShownText]) -> str:
    """Returns "" if all texts are HTML."""
    if all(each.is_html for each in texts):
        return ""
    return "\r\n".join(html_to_text(each.text) if each.is_html else each.text for each in texts)


def _joined_html(texts: Sequence[ShownText]) -> str:
    """Returns "" if no text is HTML."""
    if not any(each.is_html for each in texts):
        return ""
    pieces = [
        declaring_utf8(each.text)
        if each.is_html
        else f'<pre style="white-space: pre-wrap">{escape(each.text, quote=False)}</pre>'
        for each in texts
    ]
    # Some clients show nothing after the end of the first document.
    return "\r\n".join([*(_END_OF_DOCUMENT.sub("", each) for each in pieces[:-1]), pieces[-1]])


def _reply_to(headers: Sequence[mime.MimeHeader], read: Callable[[str], str]) -> str | None:
    for address, name in mailboxes_in(headers, ("reply-to",), read):
        with suppress(InvalidNotification):
            return read_mailbox(
                "reply_to", str(Mailbox(address, "" if name_problem(name) else name))
            )
    return None


def _custom_headers(headers: Sequence[mime.MimeHeader]) -> Iterator[tuple[str, str]]:
    """Yields the headers that the field ``headers`` allows, the standard ones first."""
    seen = set()
    for name, value in sorted(headers, key=lambda each: each[0][:2].lower() == "x-"):
        with suppress(InvalidNotification):
            check_header_name(name)
            if name.lower() not in seen and (text := read_header(name, readable(value))):
                seen.add(name.lower())
                yield name, text

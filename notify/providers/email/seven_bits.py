"""Writes a finished email in ASCII, for an API or a mail server that lacks 8BITMIME."""

import re
from collections.abc import Callable
from typing import Final

from notify.core.fields import mime
from notify.formats.mail.headers import as_encoded_words
from notify.formats.mail.parts import file_name, header_reader
from notify.formats.recipients.addressees import mailboxes_in
from notify.providers.email.finished import WITH_MAILBOXES
from notify.providers.email.header_values import ascii_address, filename_parameter, mailbox_header

_WITH_FILE_NAMES: Final = ("content-type", "content-disposition")
_NAME_PARAMETER: Final = re.compile(
    r""";\s*+(?:file)?name[*0-9]*+\s*+=\s*+(?:"(?:[^"\\]|\\.)*")?[^;]*+""", re.IGNORECASE
)


def in_seven_bits(message: str) -> str:
    """Encodes the headers, file names and parts. Signed parts stay as they are."""
    if message.isascii():
        return message
    message = mime.reencoded(message, lambda text: not text.isascii())
    pieces: list[str] = []
    at, read = 0, header_reader(message)
    for part in mime.parts(message):
        if not part.is_signed and not message[part.start : part.body_start].isascii():
            pieces += (message[at : part.start], mime.join(_ascii_headers(part, read), ""))
            at = part.body_start
    return "".join([*pieces, message[at:]])


def _ascii_headers(part: mime.MimePart, read: Callable[[str], str]) -> list[mime.MimeHeader]:
    headers = [(name, _ascii_value(name, value, read)) for name, value in part.headers]
    is_ascii = all(mime.first_value(part.headers, each).isascii() for each in _WITH_FILE_NAMES)
    if is_ascii or not (name := file_name(part)):
        return headers
    # A part without a disposition may be an image that the HTML shows.
    value = f" {part.disposition or 'inline'};\r\n {filename_parameter(name)}"
    others = [each for each in headers if each[0].lower() != "content-disposition"]
    return [*others, ("Content-Disposition", value)]


def _ascii_value(name: str, value: str, read: Callable[[str], str]) -> str:
    if value.isascii():
        return value
    if name.lower() in _WITH_FILE_NAMES:
        return _NAME_PARAMETER.sub("", value)
    if name.lower() in (*WITH_MAILBOXES, "from"):
        mailboxes = mailboxes_in([("to", value)], ("to",), read)
        usable = [
            each._replace(address=address)
            for each in mailboxes
            if (address := ascii_address(each.address))
        ]
        return f" {mailbox_header(name, usable)}"
    # Other parts refer to these by their bytes.
    is_reference = name.lower() in ("content-id", "content-location")
    return value if is_reference else as_encoded_words(name, read(value))

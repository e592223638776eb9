"""What a person would read in a finished email, for showing, searching and redacting it."""

from typing import Final, NamedTuple

from notify.core.fields import mime
from notify.errors import InvalidNotification
from notify.formats.mail.headers import readable
from notify.formats.mail.parts import bytes_of, file_name, header_reader, text_of

_TEXT_FIELDS: Final = {"text/plain": "body", "text/html": "html"}


class MimeContent(NamedTuple):
    """``body`` and ``html`` join all texts of their type. ``files`` names the other parts."""

    to: str = ""
    cc: str = ""
    reply_to: str = ""
    body: str = ""
    html: str = ""
    files: tuple[str, ...] = ()


def content_of(message: object) -> MimeContent:
    """Reads the ``mime`` of a notification or a dead letter, in which it may be anything."""
    if not isinstance(message, str):
        return MimeContent()
    try:
        message.isascii() or message.encode("latin-1")
        parts = mime.parts(message)
    except (InvalidNotification, UnicodeError):
        return MimeContent(body=message)
    texts: dict[str, list[str]] = {"body": [], "html": []}
    files = []
    for part in (each for each in parts if not each.has_parts):
        if (field := _TEXT_FIELDS.get(part.media_type)) and part.disposition != "attachment":
            texts[field].append(text_of(bytes_of(message, part), part).replace("\r\n", "\n"))
        else:
            files.append(file_name(part) or readable(part.media_type))
    read = header_reader(message)
    to, cc, reply_to = (
        ", ".join(read(value) for name, value in parts[0].headers if name.lower() == each)
        for each in ("to", "cc", "reply-to")
    )
    body, html = ("\n".join(each) for each in texts.values())
    return MimeContent(to, cc, reply_to, body, html, tuple(files))

"""The people whom a finished email's headers name. Only its envelope says who gets it."""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Final

from notify.core.fields import mime
from notify.core.fields.email_fields import Mailbox, name_problem
from notify.core.notification import Notification
from notify.formats.mail.headers import readable
from notify.formats.mail.parts import header_reader
from notify.formats.recipients.identity import hash_recipient

ADDRESSEE_HEADERS: Final = ("to", "cc")

# The standard library's parser gives up on a whole header if one entry is malformed, and cannot
# write the other entries back as they were.
_QUOTED: Final = r'"(?:[^"\\]|\\.)*+"'
_ENTRY: Final = re.compile(rf"(?:{_QUOTED}|\([^()]*+\)|<[^<>]*+>|\\.|[^,;:])++", re.DOTALL)
# Programs forget the quotes around a name like "Acme, Inc.", which is then still one entry.
_UNQUOTED_NAME: Final = re.compile(r'[^<>@"()]*+<[^<>\s]*+>\s*+')
_PART: Final = re.compile(rf"{_QUOTED}|\((?P<comment>[^()]*+)\)|<(?P<address>[^<>]*+)>", re.DOTALL)
_SIGN: Final = r'[^ \t\r\n<>(),;:"@]'
_ADDRESS: Final = re.compile(rf"(?<!{_SIGN}){_SIGN}++@{_SIGN}++")
_COMMA_AFTER: Final = re.compile(r",(?=[ \t\r\n]*+(?:;|\Z))")


def mailboxes_in(
    headers: Sequence[mime.MimeHeader],
    names: Collection[str],
    read: Callable[[str], str] = readable,
) -> Iterator[Mailbox]:
    """Yields the mailboxes in the headers of these lower-case names. They are not validated.

    ``read`` decodes their display names.
    """
    for name, value in headers:
        if name.lower() in names:
            for entry in _entries(value):
                yield from _mailboxes(entry[0], read)


def _entries(value: str) -> Iterable[re.Match[str]]:
    whole = _UNQUOTED_NAME.fullmatch(value)
    return [whole] if whole else _ENTRY.finditer(value)


def _mailboxes(entry: str, read: Callable[[str], str] = readable) -> list[Mailbox]:
    name, addresses, parts = "", entry, [*_PART.finditer(entry)]
    if bracketed := [each for each in parts if each["address"] is not None]:
        name = read(entry[: bracketed[0].start()])
        addresses = " ".join(each["address"] for each in bracketed)
    elif comments := [each["comment"] for each in parts if each["comment"]]:
        name = read(comments[0])
        addresses = " ".join([_PART.sub(" ", entry), *(each[0] for each in parts)])
    if name.startswith('"') and name.endswith('"'):
        name = re.sub(r"\\(.)", r"\1", name[1:-1])
    found = (
        each.encode("latin-1").decode(errors="replace") for each in _ADDRESS.findall(addresses)
    )
    return [Mailbox(each, name) for each in found]


def _key(mailbox: Mailbox) -> str:
    return hash_recipient("email", mailbox.address)


def addressee_keys(message: str) -> tuple[str, ...]:
    """Returns the hashes of the addresses in To and Cc."""
    return tuple(map(_key, mailboxes_in(mime.read_headers(message)[0], ADDRESSEE_HEADERS)))


def name_of_recipient(notification: Notification) -> str | None:
    """Returns the display name that a finished email gives its recipient, if it is usable."""
    key = hash_recipient("email", notification.recipient)
    message = notification.mime or ""
    named = mailboxes_in(mime.read_headers(message)[0], ADDRESSEE_HEADERS, header_reader(message))
    names = (each.name for each in named if _key(each) == key)
    usable = (each for each in names if each and not name_problem(each))
    return notification.recipient_name or next(usable, None)


def without_addressees(message: str) -> str:
    """Removes To and Cc. A worker then writes a To that names only the recipient."""
    headers, body = mime.split(message)
    return mime.join([each for each in headers if each[0].lower() not in ADDRESSEE_HEADERS], body)


def for_recipient_only(notification: Notification) -> Notification:
    """Returns a finished email without To and Cc, and with its recipient's name as a field."""
    message = without_addressees(notification.mime or "")
    return notification.evolve(mime=message, recipient_name=name_of_recipient(notification))


def without_addressee(message: str, keys: Collection[str]) -> str:
    """Removes the addresses with these hashes from To and Cc, together with their names."""
    if not any(each in keys for each in addressee_keys(message)):
        return message
    headers, body = mime.split(message)
    kept = []
    for name, value in headers:
        if name.lower() not in ADDRESSEE_HEADERS:
            kept.append((name, value))
        elif (rest := _without_entries(value, keys)).strip():
            kept.append((name, rest))
    return mime.join(kept, body)


def _without_entries(value: str, keys: Collection[str]) -> str:
    """Keeps the line breaks of the removed entries, so that no line becomes too long."""
    pieces: list[str] = []
    at = 0
    for entry in _entries(value):
        if any(_key(each) in keys for each in _mailboxes(entry[0])):
            pieces += (value[at : entry.start()], "\r\n " if "\n" in entry[0] else "")
            at = entry.end() + value.startswith(",", entry.end())
    if not pieces:
        return value
    first, *lines = _COMMA_AFTER.sub("", "".join([*pieces, value[at:]])).split("\r\n")
    return "\r\n".join([first, *filter(str.strip, lines)])

"""Writes texts, mailboxes and file names for an email's headers, in ASCII."""

import re
from collections.abc import Sequence
from contextlib import suppress
from email.header import Header
from email.utils import quote as quote_string
from typing import Final
from urllib.parse import quote

import idna

from notify.core.fields.email_fields import MAX_NAME, Mailbox

# The limits for a header's text and a piece of a file name leave room for the rest of the line.
_MAX_PLAIN_HEADER: Final = 60
_MAX_NAME_PIECE: Final = 48
_PLAIN: Final = re.compile(r"[!-~]+(?: [!-~]+)*")
_PLAIN_NAME: Final = re.compile(r"(?:[ !#-~](?<![\\%]))+")
_NOT_IN_ADDRESSES: Final = re.compile(r'[<>,;:"()\\]|=\?')
_ATOMS: Final = re.compile(r"[A-Za-z0-9!#$%&'*+/=?^_`{|}~ -]+")


def filename_parameter(name: str) -> str:
    """Returns the ``filename`` parameter, folded: ``email`` would write any name on one line."""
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


def encode_header(name: str, text: str) -> str:
    """Encodes a header's text as RFC 2047 words, unless it is short and unambiguous ASCII."""
    if len(text) <= _MAX_PLAIN_HEADER and _PLAIN.fullmatch(text) and "=?" not in text:
        return text
    return Header(text, "utf-8", header_name=name).encode(linesep="\r\n")


def mailbox_header(name: str, mailboxes: Sequence[Mailbox]) -> str:
    return ",\r\n ".join(encode_mailbox(each, name, folding="\r\n ") for each in mailboxes)


def encode_mailbox(mailbox: Mailbox, header: str = "", *, folding: str = " ") -> str:
    """Returns a mailbox with its name quoted or encoded (RFC 2047), by default on one line."""
    address, name = mailbox
    if not name:
        return address
    if len(name) > MAX_NAME or not _PLAIN.fullmatch(name) or "=?" in name:
        words = Header(name, "utf-8", header_name=header).encode().split()
        return folding.join([*words, f"<{address}>"])
    if not _ATOMS.fullmatch(name):
        name = f'"{quote_string(name)}"'
    return f"{name} <{address}>"


def ascii_address(address: str) -> str | None:
    """Returns the address in ASCII, or None if a header cannot carry it so."""
    with suppress(ValueError):
        address = with_ascii_domain(address)
        if address.isascii() and address.isprintable() and not _NOT_IN_ADDRESSES.search(address):
            return address
    return None


def with_ascii_domain(address: str) -> str:
    """The address with its domain in ASCII (IDNA 2008). Raises ``ValueError``."""
    local, _, domain = address.rpartition("@")
    return address if domain.isascii() else f"{local}@{idna.encode(domain, uts46=True).decode()}"

"""Locates the headers and parts of a finished email: a MIME message that another program built.

``Notification.mime`` holds one as text, with one character for each byte (Latin-1), and with CRLF
after every line. The standard library cannot write a message back byte for byte, which signatures
need. So these functions only locate headers and parts, and leave all other bytes alone.
"""

import binascii
import re
from base64 import encodebytes
from collections.abc import Callable, Iterator, Sequence
from io import IncrementalNewlineDecoder
from typing import Final, NamedTuple

from notify.core.fields.email_fields import is_reserved_header
from notify.errors import InvalidNotification

MAX_DEPTH: Final = 32
MAX_PARTS: Final = 1000
MAX_HEADER_COUNT: Final = 10_000
"""The most headers in all parts of a message together."""
MAX_HEADER_BYTES: Final = 262_144
"""The size limit for the headers of the message, or of any one part."""

MimeHeader = tuple[str, str]
"""A name, and everything after its colon, still folded and encoded."""

_HEADER: Final = re.compile(r"([!-9;-~]++)[ \t]*+:([^\r]*+(?:\r\n[ \t][^\r]*+)*+)(?:\r\n|\Z)")
# The headers that are removed from a submitted email. Notify writes them itself, or they would be
# untrue or reveal private data once Notify has passed the email on.
_REMOVED: Final = re.compile(
    r"from|sender|bcc|return-path|errors-to|received(-spf)?|delivered-to|content-length"
    r"|(dkim|domainkey)-signature|authentication-results|(resent|resend|arc)-.*"
)
_BOUNDARY: Final = re.compile(r';\s*boundary\s*=\s*(?:"([^"]{1,200})"|([^\s;"]{1,200}))', re.I)
_AFTER_BOUNDARY: Final = re.compile(r"(--)?[ \t]{0,200}(?:\r\n|\Z)")
_TOKEN: Final = re.compile(r"\s*([^\s;(]*)")
_UNENCODED: Final = ("", "7bit", "8bit", "binary")
_MESSAGES: Final = ("message/rfc822", "message/global")
# The limit on lines that begin like a boundary but are none. Each is examined in Python, so very
# many would make parsing slow.
_MAX_FALSE_BOUNDARIES: Final = 1000


class MimePart(NamedTuple):
    """A message or one of its parts. The positions are those in the whole message's text."""

    headers: list[MimeHeader]
    media_type: str
    """In lower case, such as ``text/plain``."""
    start: int
    body_start: int
    end: int
    depth: int
    is_signed: bool
    """Whether it is inside a ``multipart/signed``, so that none of its bytes may change."""
    has_parts: bool

    @property
    def encoding(self) -> str:
        return _token(first_value(self.headers, "content-transfer-encoding"))

    @property
    def disposition(self) -> str:
        return _token(first_value(self.headers, "content-disposition"))

    def hashed_content(self, message: str) -> bytes:
        """Returns the part's decoded body, for computing ids and hashes.

        Stored hashes depend on the result, so this decoding must not change. To read a part for any
        other purpose, use ``formats.mail.parts.bytes_of``. Raises ``ValueError`` if the encoding is
        broken.
        """
        body = message[self.body_start : self.end].encode("latin-1")
        if self.encoding == "base64":
            return binascii.a2b_base64(body + b"==")
        if self.encoding == "quoted-printable":
            return binascii.a2b_qp(body)
        if self.encoding not in _UNENCODED:
            raise ValueError("unknown transfer encoding")
        return body


def with_crlf(message: str) -> str:
    """Ends every line with CRLF, including the last."""
    if not _has_crlf(message):
        message = message.replace("\r\n", "\n").replace("\r", "\n").replace("\n", "\r\n")
    return message if message.endswith("\r\n") else message + "\r\n"


def _has_crlf(message: str) -> bool:
    """Whether every line break is CRLF. The decoder is five times as fast as counting them."""
    decoder = IncrementalNewlineDecoder(None, translate=False)
    decoder.decode(message, final=True)
    return decoder.newlines in (None, "\r\n")


def split(message: str) -> tuple[list[MimeHeader], str]:
    """Returns the headers and the body. Raises ``InvalidNotification`` for oversized headers."""
    headers, at = read_headers(message)
    return headers, message[at:]


def read_headers(
    message: str, start: int = 0, end: int | None = None
) -> tuple[list[MimeHeader], int]:
    """Returns the headers at ``start``, and the position of their body, which is not copied.

    The first line that is no header begins the body, as in Postfix.
    """
    headers: list[MimeHeader] = []
    at, end = start, len(message) if end is None else end
    while found := _HEADER.match(message, at, end):
        at = found.end()
        if at - start > MAX_HEADER_BYTES:
            raise _too_much(f"{MAX_HEADER_BYTES} bytes of headers")
        headers.append((found[1], found[2]))
    return headers, at + 2 if message.startswith("\r\n", at, end) else at


def join(headers: Sequence[MimeHeader], body: str) -> str:
    return "".join([*(f"{name}:{value}\r\n" for name, value in headers), "\r\n", body])


def first_value(headers: Sequence[MimeHeader], name: str) -> str:
    """Returns the first header of a lower-case name, unfolded, or "" if there is none."""
    for each, value in headers:
        if each.lower() == name:
            return value.replace("\r\n", "").strip(" \t")
    return ""


def is_passed_on(name: str) -> bool:
    """Whether a header of a submitted email is kept. Ids depend on this, so it must not change."""
    name = name.lower().replace("_", "-")
    return not (_REMOVED.fullmatch(name) or is_reserved_header(name))


def _token(value: str) -> str:
    found = _TOKEN.match(value)
    return found[1].lower() if found else ""


def parts(message: str) -> list[MimePart]:
    """Returns the message and all its parts, also those of attached messages, in their order.

    Raises ``InvalidNotification`` if the message exceeds a limit.
    """
    found: list[MimePart] = []
    # ``pending`` is a stack of the parts that are still to be read. Each has its start, its end,
    # its depth, whether it is signed, and its media type if it declares none.
    pending, header_count = [(0, len(message), 0, False, "text/plain")], 0
    while pending:
        start, end, depth, is_signed, default_type = pending.pop()
        headers, body_start = read_headers(message, start, end)
        if (header_count := header_count + len(headers)) > MAX_HEADER_COUNT:
            raise _too_much(f"{MAX_HEADER_COUNT} headers")
        if depth > MAX_DEPTH:
            raise _too_much(f"{MAX_DEPTH} levels of nested parts")
        media_type = _token(first_value(headers, "content-type")) or default_type
        part = MimePart(headers, media_type, start, body_start, end, depth, is_signed, False)
        is_signed = is_signed or media_type == "multipart/signed"
        inner_type = "message/rfc822" if media_type == "multipart/digest" else "text/plain"
        inner = []
        for span in _inner_spans(message, part):
            inner.append((*span, depth + 1, is_signed, inner_type))
            if len(found) + len(pending) + len(inner) > MAX_PARTS:
                raise _too_much(f"{MAX_PARTS} parts")
        found.append(part._replace(has_parts=True) if inner else part)
        pending += reversed(inner)
    return found


def _inner_spans(message: str, part: MimePart) -> Iterator[tuple[int, int]]:
    if part.media_type in _MESSAGES and part.encoding in _UNENCODED:
        yield part.body_start, part.end
    elif part.media_type.startswith("multipart/") and (
        named := _BOUNDARY.search(first_value(part.headers, "content-type"))
    ):
        yield from _between(message, f"\r\n--{(named[1] or named[2]).rstrip()}", part)


def _between(message: str, delimiter: str, part: MimePart) -> Iterator[tuple[int, int]]:
    """Yields the start and the end of each part between the boundaries of a multipart body.

    The line break before a boundary belongs to the boundary. The closing boundary may be missing.
    """
    start, at, false = None, max(part.start, part.body_start - 2), 0
    while (found := message.find(delimiter, at, part.end)) >= 0:
        at = found + len(delimiter)
        if rest := _AFTER_BOUNDARY.match(message, at, part.end):
            if start is not None:
                yield start, max(start, found)
            if rest[1]:
                return
            start = rest.end()
        elif (false := false + 1) > _MAX_FALSE_BOUNDARIES:
            raise _too_much(f"{_MAX_FALSE_BOUNDARIES} lines that begin like a boundary")
    if start is not None:
        yield start, part.end


def _too_much(limit: str) -> InvalidNotification:
    return InvalidNotification("mime", f"has more than {limit}")


def check_mime(message: object) -> None:
    """Raises ``InvalidNotification`` unless this is the stored form of a finished email."""
    if not isinstance(message, str):
        raise InvalidNotification("mime", "must be text")
    try:
        message.isascii() or message.encode("latin-1")
    except UnicodeEncodeError:
        raise InvalidNotification("mime", "must have one character for each byte") from None
    if not (message.endswith("\r\n") and _has_crlf(message)):
        raise InvalidNotification("mime", "must end every line with CRLF")
    top = parts(message)[0]
    for name, _ in top.headers:
        if not is_passed_on(name):
            raise InvalidNotification("mime", f"must not have the header {name[:80]}")


def reencoded(message: str, needs_it: Callable[[str], bool]) -> str:
    """Encodes in base64 each part for whose body ``needs_it`` is true.

    A signed part stays as it is, and so does one whose encoding is broken.
    """
    pieces: list[str] = []
    at = 0
    for part in parts(message):
        is_composite = part.has_parts or part.media_type.startswith("multipart/")
        if is_composite or part.is_signed or not needs_it(message[part.body_start : part.end]):
            continue
        try:
            body = encodebytes(part.hashed_content(message)).decode().replace("\n", "\r\n")
        except ValueError:
            continue
        headers = [each for each in part.headers if each[0].lower() != "content-transfer-encoding"]
        headers.append(("Content-Transfer-Encoding", " base64"))
        if part.depth == 0 and not first_value(headers, "mime-version"):
            headers.append(("MIME-Version", " 1.0"))
        pieces += (message[at : part.start], join(headers, body))
        at = part.end
    return "".join([*pieces, message[at:]])

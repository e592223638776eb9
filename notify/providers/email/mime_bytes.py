"""Encodes texts and serializes MIME parts, with the bytes that the ``email`` package would write.

That package handles a text line by line in Python, which for a long HTML email takes as long as
all the rest of its delivery.
"""

from base64 import b64encode
from email.message import Message, MIMEPart
from typing import Final

_MAX_LINE: Final = 998
# RFC 2045: the longest line that no server or relay will break.
_MAX_SAFE_LINE: Final = 76
_CONTROLS: Final = bytes({*range(32), 127} - {*b"\t\n"})


def set_text(part: MIMEPart, text: str, subtype: str, *, eight_bit: bool) -> None:
    """Sets the part's content, in a transfer encoding that no server will need to change."""
    data = text.encode()
    if b"\r" in data:
        data = data.replace(b"\r\n", b"\n").replace(b"\r", b"\n")
    if not data.endswith(b"\n"):
        data += b"\n"
    encoding = _encoding_for(data, eight_bit=eight_bit)
    part.set_content("", subtype=subtype, cte=encoding)
    if encoding == "base64":
        line = b64encode(data.replace(b"\n", b"\r\n"))
        starts = range(0, len(line), _MAX_SAFE_LINE)
        data = b"\n".join([line[start : start + _MAX_SAFE_LINE] for start in starts]) + b"\n"
    part.set_payload(data.decode())


def _encoding_for(data: bytes, *, eight_bit: bool) -> str:
    encoding, limit = ("7bit", _MAX_SAFE_LINE) if data.isascii() else ("8bit", _MAX_LINE)
    fits = (encoding == "7bit" or eight_bit) and max(map(len, data.split(b"\n"))) <= limit
    return encoding if fits and len(data.translate(None, _CONTROLS)) == len(data) else "base64"


def as_bytes(part: Message) -> bytes:
    """The part with CRLF. Its headers must be encoded and folded, and its boundaries set."""
    head = "".join([f"{name}: {value}\r\n" for name, value in part.raw_items()]).encode()
    payload = part.get_payload()
    if isinstance(payload, str):
        return b"%s\r\n%s" % (head, payload.encode().replace(b"\n", b"\r\n"))
    delimiter = f"\r\n--{part.get_boundary()}".encode()
    parts = [
        b"%s\r\n%s" % (delimiter, as_bytes(each)) for each in payload if isinstance(each, Message)
    ]
    return b"".join([head, *parts, delimiter, b"--\r\n"])

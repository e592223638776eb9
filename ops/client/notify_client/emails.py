"""The request for a finished email, and the API's fixed rules for it."""

import json
import re
import unicodedata
from base64 import b64encode
from collections.abc import Iterable, Mapping
from datetime import datetime
from email import message_from_bytes
from email.errors import MessageError
from email.generator import BytesGenerator
from email.message import Message
from email.policy import EmailPolicy
from io import BytesIO
from typing import Any, Final, Literal, TypedDict
from uuid import UUID

from notify_client.errors import InvalidRequest
from notify_client.fake_checks import check_fields, check_notification, require
from notify_client.request import Encoded, encode

MAX_BYTES: Final = 10 * 2**20
MAX_RECIPIENTS: Final = 1000
MAX_TOTAL_BYTES: Final = 50 * 2**20
"""For the message's size times its recipients."""
_MAX_DEPTH: Final = 32
_MAX_PARTS: Final = 1000
_MAX_HEADERS: Final = 10_000
_MAX_HEADER_BYTES: Final = 262_144
_OPTION_HEADERS: Final = ("x-notify-id", "x-notify-priority", "x-notify-category")
_LONG_WORD: Final = re.compile(r"(?<![^ ,\r\n])[^ ,\r\n]{998}")
_LOCAL_SIGNS: Final = frozenset("!#$%&'*+-/=?^_`{|}~.")
_DOMAIN_SIGNS: Final = frozenset("-\u200c\u200d\u00b7\u30fb\u0375\u05f3\u05f4")


class EmailFields(TypedDict, total=False):
    """The optional fields of a finished email. None counts as not given."""

    id: str | UUID | None
    priority: Literal["urgent", "normal", "bulk"] | None
    labels: Mapping[str, str] | None
    expires_at: datetime | None
    callback: str | None


def encode_email(
    message: bytes | Message, recipients: str | Iterable[str], fields: Mapping[str, Any]
) -> Encoded:
    """Returns the body for ``POST /v1/emails``, with an id.

    Raises ``InvalidRequest`` for what no site would accept.
    """
    check_fields(fields, EmailFields.__annotations__)
    addresses = _read_recipients(recipients)
    mime = _as_bytes(message, is_international=not "".join(addresses).isascii())
    _check_size(len(mime), len(addresses))
    _check_structure(mime)
    given = {name: value for name, value in fields.items() if value is not None}
    envelope = encode(given | {"recipients": addresses})
    new = json.loads(envelope.json)
    # These fields follow the rules of any notification.
    usual = {name: new[name] for name in new.keys() - {"recipients"}}
    content = {"channel": "email", "recipient": addresses[0], "subject": "-", "body": "-"}
    check_notification(usual | content, envelope.id)
    return Encoded(envelope.id, b'%b, "mime": "%b"}' % (envelope.json[:-1], b64encode(mime)))


def distinct(addresses: Iterable[str]) -> list[str]:
    """Returns the addresses in their order, without those that differ only in case."""
    first: dict[str, str] = {}
    for each in addresses:
        first.setdefault(each.lower(), each)
    return [*first.values()]


def is_address(text: str) -> bool:
    """Whether Notify can send to this bare address. Its domain needs a full stop."""
    local, _, domain = text.rpartition("@")
    if quoted := re.fullmatch(r'"(.*\.\..*|.*\.)"', local):  # as in "taro..sato"@
        local = quoted[1]
    labels = re.split("[.\u3002\uff0e\uff61]", domain)
    top = labels[-1]
    return (
        len(text) <= 254
        and len(local.encode(errors="replace")) <= 64
        and _is_word(local, _LOCAL_SIGNS)
        and not local.startswith(".")
        and len(labels) > 1
        and not (top.isdigit() or (top.isascii() and len(top) < 2))
        and all(_is_word(each, _DOMAIN_SIGNS) for each in labels)
        and all(len(each) <= 63 and each == each.strip("-") for each in labels)
    )


def _is_word(text: str, signs: frozenset[str]) -> bool:
    return bool(text) and all(c in signs or unicodedata.category(c)[0] in "LMN" for c in text)


def _read_recipients(recipients: str | Iterable[str]) -> list[str]:
    require(isinstance(recipients, Iterable), "recipients", "must be a list of addresses")
    given = [recipients] if isinstance(recipients, str) else [*recipients]
    require(given, "recipients", "must have at least one address")
    require(len(given) <= MAX_RECIPIENTS, "recipients", f"must be at most {MAX_RECIPIENTS}")
    addresses = [trimmed(str(each)) for each in given]
    for number, each in enumerate(addresses, start=1):
        problem = f"entry {number} must be an email address like name@example.com"
        require(is_address(each), "recipients", problem)
    return addresses


def trimmed(text: str) -> str:
    """Removes white space and invisible characters from both ends, as the API does."""
    return text.strip("".join(c for c in text if c.isspace() or not c.isprintable()))


def _as_bytes(message: bytes | Message, *, is_international: bool) -> bytes:
    if isinstance(message, bytes | bytearray | memoryview):
        return bytes(message)
    problem = f"must be bytes or an email.message.Message, not {type(message).__name__}"
    require(isinstance(message, Message), "mime", problem)
    policy = message.policy
    if is_international and isinstance(policy, EmailPolicy):
        policy = policy.clone(utf8=True)
    output = BytesIO()
    try:
        BytesGenerator(output, mangle_from_=False, policy=policy).flatten(message, linesep="\r\n")
    except (MessageError, ValueError, TypeError, RecursionError) as error:
        # The error's own text may quote the content.
        problem = f"cannot be written as bytes ({type(error).__name__})"
        raise InvalidRequest(
            f"mime: {problem}", type="invalid", fields={"mime": problem}
        ) from error
    return output.getvalue()


def _check_size(size: int, recipients: int) -> None:
    require(size, "mime", "must not be empty")
    if size > MAX_BYTES:
        problem = f"has {size} bytes, but the limit is {MAX_BYTES}"
    elif size * recipients > MAX_TOTAL_BYTES:
        problem = f"has {size} bytes for each of {recipients} recipients"
        problem += f", but the limit for all is {MAX_TOTAL_BYTES}"
    else:
        return
    raise InvalidRequest(f"mime: {problem}", type="too-large", fields={"mime": problem})


def _check_structure(mime: bytes) -> None:
    too_deep = f"has more than {_MAX_DEPTH} levels of nested parts"
    try:
        message = message_from_bytes(mime)
    except RecursionError:
        raise InvalidRequest(
            f"mime: {too_deep}", type="invalid", fields={"mime": too_deep}
        ) from None
    for name, value in message.raw_items():
        _check_header(name, value)
    pending, parts, headers = [(message, 0)], 0, 0
    while pending:
        part, depth = pending.pop()
        parts, headers = parts + 1, headers + len(part)
        size = sum(len(name) + len(value) for name, value in part.raw_items())
        require(depth <= _MAX_DEPTH, "mime", too_deep)
        require(parts <= _MAX_PARTS, "mime", f"has more than {_MAX_PARTS} parts")
        require(headers <= _MAX_HEADERS, "mime", f"has more than {_MAX_HEADERS} headers")
        problem = f"has more than {_MAX_HEADER_BYTES} bytes of headers"
        require(size <= _MAX_HEADER_BYTES, "mime", problem)
        if part.is_multipart():
            pending += (
                (each, depth + 1) for each in part.get_payload() if isinstance(each, Message)
            )


def _check_header(name: str, value: str) -> None:
    folded, shown = name.lower(), name[:80]
    problem = "has the header X-Notification-Id, so Notify has already sent it"
    require(folded != "x-notification-id", "mime", problem)
    problem = f"has the header {shown}; Notify knows only X-Notify-Id, -Priority and -Category"
    require(not folded.startswith("x-notify-") or folded in _OPTION_HEADERS, "mime", problem)
    problem = f"the header {shown} has a word of more than 998 bytes"
    require(not _LONG_WORD.search(value), "mime", problem)

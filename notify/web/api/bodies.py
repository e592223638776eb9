"""Reads a request's JSON body. Limits are enforced before it is parsed or validated."""

import asyncio
import json
import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import parse_qsl

from fastapi import Request
from fastapi.exceptions import RequestValidationError
from pydantic import BaseModel, ValidationError
from starlette.requests import ClientDisconnect

from notify.core.text.exact_json import read_number
from notify.core.text.untrusted_json import MAX_JSON_DEPTH
from notify.errors import InvalidNotification
from notify.web.api.headers import header
from notify.web.api.json_outline import containers_at, count_values, is_deeper_than, outline_of
from notify.web.api.problems import MAX_ERRORS, ProblemError

_JSON_IN_UTF8: Final = re.compile(r'application/json\s*(;\s*(charset="?utf-?8"?)?)?', re.IGNORECASE)
# ``int`` raises for NaN and Infinity, which RFC 8259 forbids and Python would accept.
_decode: Final = json.JSONDecoder(parse_constant=int, parse_float=read_number).decode
# In {"notifications": [{…}]}, the outer object is at level 1 and the rows are at level 3.
_ROW_LEVEL: Final = 3
# A larger body is parsed row by row: with one emoji, Python needs 4 bytes for every character.
_PARSED_AT_ONCE: Final = 1_000_000
# A larger body is parsed in a thread, so that the event loop keeps running.
_PARSED_INLINE: Final = 16_384
# More threads would not parse faster, but would multiply the memory in use.
_PARSERS: Final = ThreadPoolExecutor(2, thread_name_prefix="parse")


@dataclass(frozen=True, kw_only=True, slots=True)
class BodyLimits:
    """``values`` counts the keys of objects and the items of arrays together, at all levels."""

    size: int
    values: int
    rows: "RowLimits | None" = None

    def exceeded_by(self, outline: bytearray) -> str | None:
        """Returns the limit that a JSON text exceeds, in words."""
        if len(outline) > self.size:
            return f"{self.size} bytes"
        if count_values(outline) > self.values:
            return f"{self.values} keys and array items"
        return None


@dataclass(frozen=True, kw_only=True, slots=True)
class RowLimits:
    """For a body whose ``field`` is an array of up to ``count`` objects.

    ``each`` applies to every row, and to the body without its rows.
    """

    field: str
    count: int
    each: BodyLimits


class _Row:
    """A row that is parsed on demand, so that a large body is never in memory as objects."""

    __slots__ = ("_body", "_exceeded", "_span", "memory")

    def __init__(self, body: bytes, span: slice, outline: bytearray, limits: BodyLimits) -> None:
        self._body, self._span, self._exceeded = body, span, limits.exceeded_by(outline)
        # At worst, a character takes 4 bytes, and a value is a dict of its own.
        self.memory = 0 if self._exceeded else 4 * len(outline) + 200 * count_values(outline)

    def check_syntax(self) -> None:
        if not self._exceeded:
            self()

    def __call__(self) -> Any:
        if self._exceeded:
            raise ProblemError("too-large", f"The item has more than {self._exceeded}")
        return _parse_json(self._body[self._span], f"The item at byte {self._span.start}")


def memory_to_read(item: Any) -> int:
    """Returns the most bytes that ``inputs.read_row`` allocates for a row."""
    return item.memory if isinstance(item, _Row) else 0


def had_large_body(request: Request) -> bool:
    """Whether processing the body could take long enough to stall the event loop."""
    return "large_body" in request.scope


async def read_body(request: Request, model: type[BaseModel], limits: BodyLimits) -> BaseModel:
    """Returns the validated body. Raises ``NotifyError`` or ``RequestValidationError``."""
    if (encoding := header(request, b"content-encoding")) is not None and (
        encoding.lower() != "identity"
    ):
        raise ProblemError("unsupported-encoding", "Content-Encoding is not supported")
    if not _JSON_IN_UTF8.fullmatch(header(request, b"content-type") or ""):
        raise ProblemError("unsupported-encoding", "Content-Type is not JSON in UTF-8")
    body = await _receive(request, limits.size)
    if len(body) <= _PARSED_INLINE:
        return _validate(body, model, limits)
    request.scope["large_body"] = True
    loop = asyncio.get_running_loop()
    return await loop.run_in_executor(_PARSERS, _validate, body, model, limits)


async def read_unexpected_body(request: Request, limits: BodyLimits) -> dict[str, Any]:
    """Returns the fields, in JSON or as a form, that were sent to a route that takes no body."""
    headers = request.headers
    if headers.get("content-length", "0") == "0" and "transfer-encoding" not in headers:
        return {}
    body = await _receive(request, limits.size)
    return await asyncio.get_running_loop().run_in_executor(_PARSERS, _any_fields, body, limits)


def _any_fields(body: bytes, limits: BodyLimits) -> dict[str, Any]:
    try:
        parsed = parse_body(body, limits)
    except ProblemError as error:
        if error.kind != "malformed":
            raise
        return dict(parse_qsl(body[:_PARSED_INLINE].decode("latin-1")))
    if isinstance(parsed, list):
        return {"only": parsed}
    return parsed if isinstance(parsed, dict) else {}


async def _receive(request: Request, limit: int) -> bytes:
    """Starlette's own ``max_body_size`` is fixed at startup, and responds in plain text."""
    # The first read makes the server send "100 Continue", so the header is checked before it.
    if int(header(request, b"content-length") or 0) <= limit:
        body = bytearray()
        try:
            async for chunk in request.stream():
                body += chunk
                if len(body) > limit:
                    break
            else:
                return bytes(body)
        except ClientDisconnect:
            raise ProblemError("malformed", "The body is incomplete") from None
    raise ProblemError("too-large", f"The body has more than {limit} bytes")


def _validate(body: bytes, model: type[BaseModel], limits: BodyLimits) -> BaseModel:
    try:
        return model.model_validate(parse_body(body, limits))
    except ValidationError as error:
        items = error.errors(include_url=False, include_input=False)[:MAX_ERRORS]
    raise RequestValidationError([item | {"loc": ("body", *item["loc"])} for item in items])


def parse_body(body: bytes, limits: BodyLimits) -> Any:
    """Parses JSON that is within the limits. Use ``inputs.read_row`` for each of its rows."""
    if not limits.rows and _is_plainly_within(body, limits):
        return _parse_json(body, "The body")
    outline = outline_of(body)
    if exceeded := limits.exceeded_by(outline):
        raise ProblemError("too-large", f"The body has more than {exceeded}")
    if is_deeper_than(outline, MAX_JSON_DEPTH):
        raise ProblemError(
            "malformed", f"The body is nested more than {MAX_JSON_DEPTH} levels deep"
        )
    if limits.rows and (len(body) > _PARSED_AT_ONCE or limits.rows.each.exceeded_by(outline)):
        return _parse_by_rows(body, outline, limits.rows)
    del outline
    return _parse_json(body, "The body")


def _is_plainly_within(body: bytes, limits: BodyLimits) -> bool:
    """Whether the body is too short, and has too few brackets, to exceed any limit."""
    short = len(body) <= min(limits.size, limits.values, _PARSED_INLINE)
    return short and body.count(b"[") + body.count(b"{") <= MAX_JSON_DEPTH


def _parse_by_rows(body: bytes, outline: bytearray, limits: RowLimits) -> Any:
    """Cuts out the rows, and parses the rest with the placeholder ``[INDEX]`` for each row."""
    rows: list[_Row] = []
    rest, end = bytearray(), 0
    for span in containers_at(outline, _ROW_LEVEL):
        if len(rows) == limits.count:
            raise InvalidNotification(limits.field, f"must have at most {limits.count} items")
        rest += body[end : span.start] + b"[%d]" % len(rows)
        rows.append(_Row(body, span, outline[span], limits.each))
        end = span.stop
    rest += body[end:]
    if exceeded := limits.each.exceeded_by(outline_of(bytes(rest))):
        raise ProblemError("too-large", f"Outside of its items, the body has more than {exceeded}")
    parsed = _parse_json(bytes(rest), "The body")
    # A syntax error must refuse the whole request, before any row is accepted.
    for row in rows:
        row.check_syntax()
    if isinstance(parsed, dict) and isinstance(items := parsed.get(limits.field), list):
        parsed[limits.field] = [rows[item[0]] if isinstance(item, list) else item for item in items]
    return parsed


def _parse_json(text: bytes, subject: str) -> Any:
    try:
        return _decode(text.decode("utf-8-sig"))
    except UnicodeDecodeError as error:
        problem = f"{subject} is not UTF-8 at byte {error.start}"
    except json.JSONDecodeError as error:
        problem = f"{subject} is not valid JSON: {error}"
    except ValueError:
        problem = "A number is NaN, infinite or too long"
    raise ProblemError("malformed", problem)

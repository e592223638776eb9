"""What the answer of a provider over HTTP means for the delivery. Pure.

The profile's table of codes decides first, then its list of successes, then the HTTP status. Any
2xx is a success: 202, 204 and 207 too, because what else they may mean differs between providers,
and is what the table is for. A server that answers 5xx is taken at its word that it failed, a 504
included; where it means "perhaps", the table can say ``outcome = "unknown"``.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from typing import Any, Final

from notify.config.profiles import REASONS, Answers, Code
from notify.core.nesting import read_json
from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.providers.http import Response

_PROVIDER_ID: Final = re.compile(r"[ -~]{1,64}")
# A code that is all of an answer, or stands as a text where a number does.
_NUMBER: Final = re.compile(r"-?[0-9]{1,32}")
_WHOLE: Final = re.compile(r"(-?[0-9]+)\.0+")
# Clocks that are closer than that have nothing to do with a signature that is refused.
_CLOSE: Final = 60.0
_FAILURES: Final[dict[str, type[DeliveryFailure]]] = {
    "temporary": TemporaryFailure,
    "permanent": PermanentFailure,
    "unknown": UnknownOutcome,
}
_TEMPORARY: Final = {
    # Credentials and unpaid bills are ours to mend, no reason to archive everything meanwhile.
    **dict.fromkeys((401, 402, 403, 407), Reason.PROVIDER_DENIED),
    # 421 is about the connection: another one may lead to a server that takes the request.
    **dict.fromkeys((408, 421, 425), Reason.PROVIDER_ERROR),
    **dict.fromkeys((429, 503), Reason.PROVIDER_BUSY),
}

LONGEST: Final = 86400.0

_SECONDS: Final = re.compile(r"([0-9]+(?:\.[0-9]+)?)(?: *(?:s|secs?|seconds?))?", re.IGNORECASE)
_RESETS: Final = (
    *("ratelimit-reset", "x-ratelimit-reset", "x-rate-limit-reset"),
    "x-ogw-ratelimit-reset",  # Feishu and Lark
)
# Nobody asks for 30 years: a number like that is an instant, in seconds since 1970, or in
# milliseconds where in seconds it would be in the year 5138.
_EPOCH: Final = 1e9
_EPOCH_MS: Final = 1e11


class TokenRefused(TemporaryFailure):
    """The message was not taken, for its token; another token may do."""


@dataclass(frozen=True, kw_only=True, slots=True)
class ParsedBody:
    """What the body of an answer says; ``code`` is None where it has none."""

    code: Any = None
    message: str = ""
    id: str = ""
    wait: str = ""


def judge(
    response: Response,
    answers: Answers,
    parsed: ParsedBody,
    now: datetime,
    harmless: Callable[[str], bool] = lambda code: False,
) -> DeliveryFailure | None:
    """The failure that an answer means, or None if the message was accepted.

    ``harmless`` says whether a code that is not listed may be kept: it could be something private.
    """
    if answers.retry_after_header is not None:
        asked = response.headers.get(answers.retry_after_header.lower(), "")
        response = replace(response, headers={**response.headers, "retry-after": asked})
    listed = lookup(answers, response.status, parsed)
    if listed is not None:
        return _by_code(listed, response, parsed, now)
    failure = _unlisted(response, answers, parsed, now)
    code = str(parsed.code) if isinstance(parsed.code, int | str) else ""
    if failure is not None and code.isascii() and 0 < len(code) <= 32 and harmless(code):
        failure.code = code
    return failure


def lookup(answers: Answers, status: int, parsed: ParsedBody) -> Code | None:
    """The first entry of the table that is about this answer."""

    def holds(entry: Code) -> bool:
        if entry.status is not None and status != entry.status:
            return False
        if entry.code is not None and not _same(parsed.code, entry.code):
            return False
        message = parsed.message.lower()
        return not entry.contains or any(part.lower() in message for part in entry.contains)

    return next(filter(holds, answers.codes), None)


def _by_code(
    listed: Code, response: Response, parsed: ParsedBody, now: datetime
) -> DeliveryFailure | None:
    if listed.outcome == "sent":
        return None
    too_much = listed.action == "slow_down"
    usual = Reason.PROVIDER_BUSY if too_much else REASONS[listed.outcome][0]
    wait = None
    if listed.outcome == "temporary":
        asked = _wait(response, parsed, now, too_much=too_much)
        wait = listed.wait if asked is None else asked
    detail = listed.means or f"HTTP {response.status}"
    kind = TokenRefused if listed.action == "refresh_token" else _FAILURES[listed.outcome]
    return kind(
        listed.reason or usual,
        _clock(response, now) if listed.action == "check_clock" else detail,
        code=str(response.status if listed.code is None else listed.code),
        retry_after=wait,
        slow_down=too_much,
        suppress=listed.action == "suppress",
    )


def _unlisted(
    response: Response, answers: Answers, parsed: ParsedBody, now: datetime
) -> DeliveryFailure | None:
    """What an answer means of which the table says nothing."""
    status = response.status
    detail, code = f"HTTP {status}", str(status)
    if 200 <= status <= 299:
        if answers.success is None and parsed.code is None:
            return None
        if parsed.code is None:
            # The gateway has the message, and neither "sent" nor "not taken" was said.
            detail = f"{detail} with an answer that cannot be read"
            return UnknownOutcome(Reason.CONNECTION_LOST, detail, code=code)
        if any(_same(parsed.code, wanted) for wanted in answers.success or ()):
            return None
        meaning = answers.otherwise
        if meaning.outcome == "sent":
            return None
        reason = meaning.reason or REASONS[meaning.outcome][0]
        return _FAILURES[meaning.outcome](reason, f"{detail} with an error", code=code)
    if 300 <= status <= 399:
        return PermanentFailure(Reason.REDIRECTED, detail, code=code)
    if status == 410:
        return PermanentFailure(Reason.ENDPOINT_GONE, detail, code=code)
    if 400 <= status <= 499 and status not in _TEMPORARY:
        return PermanentFailure(Reason.REFUSED, detail, code=code)
    reason = _TEMPORARY.get(status, Reason.PROVIDER_ERROR)
    wait = _wait(response, parsed, now, too_much=reason is Reason.PROVIDER_BUSY)
    # A server that is down for a while says 503, too: with a time it asks for patience.
    slow_down = status == 429 or (status == 503 and wait is not None)
    return TemporaryFailure(reason, detail, code=code, retry_after=wait, slow_down=slow_down)


def _clock(response: Response, now: datetime) -> str:
    """Why a signature with a time in it was refused."""
    theirs = _parse_date(response.headers.get("date", ""))
    if theirs is None:
        return "the signing secret is wrong, or the clock"
    apart = abs((now - theirs).total_seconds())
    return (
        f"the clock differs by {apart:.0f} s" if apart > _CLOSE else "the signing secret is wrong"
    )


def _same(value: Any, wanted: bool | int | float | str) -> bool:
    """Gateways write a code as a number or as text: ``"0"`` is 0. But 1 is not true."""
    if isinstance(value, bool) or isinstance(wanted, bool):
        return value is wanted
    return isinstance(value, int | float | str) and _as_text(value) == _as_text(wanted)


def _as_text(value: int | float | str) -> str:
    text = str(int(value) if isinstance(value, float) and value.is_integer() else value).strip()
    whole = _WHOLE.fullmatch(text)
    return whole[1] if whole else text


# Reading the body.


def read_body(response: Response, answers: Answers) -> ParsedBody:
    """What is said where ``answers`` looks for it; nothing, where the body is broken off."""
    if not response.whole:
        return ParsedBody()
    if answers.format == "text":
        text = response.body.decode(errors="replace").strip()
        if len(text) > 2 and text[0] == text[-1] == '"':
            text = text[1:-1]
        return ParsedBody(code=text or None, message=text)
    try:
        value = read_json(response.body)
    except ValueError:
        return ParsedBody()
    code, message = _first(value, answers.code), _first(value, answers.message)
    if code is None and answers.code:
        # A body that is only a number, or a string of digits, is itself the code.
        number = isinstance(value, int | float) and not isinstance(value, bool)
        if number or (isinstance(value, str) and _NUMBER.fullmatch(value.strip())):
            code = value
    found = find(value, answers.id) if answers.id else None
    id = str(found) if isinstance(found, str | int) and not isinstance(found, bool) else ""
    wait = find(value, answers.retry_after) if answers.retry_after else None
    return ParsedBody(
        code=code,
        message=message if isinstance(message, str) else "",
        id=id if _PROVIDER_ID.fullmatch(id) else "",
        wait=str(wait) if isinstance(wait, str | int | float) else "",
    )


def find(value: Any, path: str) -> Any:
    """What stands at a path such as ``messages.0.id``; None if nothing does."""
    for step in path.split("."):
        if isinstance(value, dict):
            value = value.get(step)
        elif isinstance(value, list) and step.isascii() and step.isdecimal():
            value = value[int(step)] if int(step) < len(value) else None
        else:
            return None
    return value


def _first(value: Any, paths: Sequence[str]) -> Any:
    found = (find(value, path) for path in paths)
    return next((item for item in found if item is not None), None)


# Reading how long the server asks us to wait.


def _wait(response: Response, parsed: ParsedBody, now: datetime, *, too_much: bool) -> float | None:
    asked = wait_asked(response.headers, now, too_much=too_much)
    return read_wait(parsed.wait, now) if asked is None else asked


def wait_asked(
    headers: Mapping[str, str], now: datetime, *, too_much: bool = False
) -> float | None:
    """Seconds to wait according to ``Retry-After``, at most a day; None if it says nothing.

    Who gets ``too_much`` may name the end of its rate limit instead. Instants count from the
    answer's own ``Date``, so that a wrong clock does not matter.
    """
    base = _parse_date(headers.get("date", "")) or now
    names = ("retry-after", *(_RESETS if too_much else ()))
    found = (read_wait(headers.get(name, ""), base) for name in names)
    return next((seconds for seconds in found if seconds is not None), None)


def read_wait(text: str, now: datetime) -> float | None:
    """Seconds from a number of them or an instant; None where it is neither, or has passed."""
    text = text.strip()
    until = _parse_date(text)
    if until is not None and not _SECONDS.fullmatch(text):
        return _ahead((until - now).total_seconds())
    # Repeated headers arrive as a list: the longest wait satisfies all of them.
    waits: list[float | None] = []
    for part in text.split(","):
        number = _SECONDS.fullmatch(part.strip())
        if number is not None:
            seconds = float(number[1])
            if seconds > _EPOCH_MS:
                seconds /= 1000
            instant = seconds > _EPOCH
            waits.append(_ahead(seconds - now.timestamp()) if instant else min(seconds, LONGEST))
    return max((wait for wait in waits if wait is not None), default=None)


def _ahead(seconds: float) -> float | None:
    """An instant that has passed asks for nothing."""
    return min(seconds, LONGEST) if seconds > 0 else None


def _parse_date(text: str) -> datetime | None:
    """The three forms of HTTP (RFC 9110, 5.6.7), and ISO 8601, which some send instead."""
    for parse in (parsedate_to_datetime, datetime.fromisoformat):
        try:
            parsed = parse(text.strip())
            zoned = parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)
            return zoned.astimezone(UTC)
        except (ValueError, TypeError, IndexError, OverflowError):
            continue
    return None

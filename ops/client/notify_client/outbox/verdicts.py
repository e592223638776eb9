"""Decides what follows from Notify's response to a row."""

import json
import socket
import ssl
from datetime import UTC, datetime, timedelta, timezone
from enum import Enum, auto
from typing import Any, Final
from zoneinfo import ZoneInfo

import requests

from notify_client.errors import NotifyError
from notify_client.outbox.rows import AsideReason, PendingRow, RowKind

# In seconds.
_RETRY_FOR: Final = 3600.0
_SHORTEST_DELAY: Final = 5.0
_LONGEST_DELAY: Final = 300.0
_LAST_ZONE: Final = timezone(timedelta(hours=-12))
_NOT_QUEUED: Final = ("queue-full", "not-declared", "misconfigured")
_NOT_CONNECTED: Final = (
    ConnectionRefusedError,
    requests.ConnectTimeout,
    socket.gaierror,
    ssl.SSLCertVerificationError,
)


class RowVerdict(Enum):
    DONE = auto()
    WAIT = auto()
    """No row can be sent now."""
    RETRY = auto()
    """This row cannot be sent now."""
    POSTPONE = auto()
    """An outage stops this row, but not those that only send."""
    REFUSED = auto()


def judge(kind: str, error: NotifyError | None) -> RowVerdict:
    if error is None:
        return RowVerdict.DONE
    if error.type == "too-large":  # also from a proxy
        return RowVerdict.REFUSED
    if error.foreign or error.type == "no-key":
        return RowVerdict.WAIT
    if error.type == "archive-unavailable":
        return RowVerdict.POSTPONE
    if error.retryable:
        return RowVerdict.RETRY if error.type in (*_NOT_QUEUED, "internal") else RowVerdict.WAIT
    if kind == RowKind.CANCELLATION and error.type in ("not-found", "too-late"):
        return RowVerdict.DONE
    if kind == RowKind.ACKNOWLEDGEMENT and error.type in ("not-found", "sequence-cancelled"):
        return RowVerdict.DONE
    return RowVerdict.REFUSED


def after_failure(
    row: PendingRow, verdict: RowVerdict, error: NotifyError, now: float
) -> dict[str, Any]:
    """Returns the columns to change. ``row`` is as it was before the attempt was recorded."""
    changes: dict[str, Any] = {"error_type": "" if error.foreign else error.type or ""}
    changes["error"] = one_line(str(error))
    if not _may_be_accepted(error):
        changes["attempted_at"] = row.attempted_at
    if verdict is RowVerdict.WAIT:
        return changes
    if verdict is RowVerdict.POSTPONE:
        return changes | {"retry_at": now + _SHORTEST_DELAY}
    if verdict is RowVerdict.REFUSED:
        return changes | aside(AsideReason.REFUSED)
    since = now if row.failing_since is None else row.failing_since
    if now - since >= _RETRY_FOR:
        return changes | aside(AsideReason.RETRIES_EXHAUSTED)
    delay = min(max((now - since) / 2, _SHORTEST_DELAY), _LONGEST_DELAY)
    return changes | {"failing_since": since, "retry_at": min(now + delay, since + _RETRY_FOR)}


def is_overdue(body: str, now: float) -> bool:
    """Whether a send has a ``send_at`` that has passed, so that Notify would send it at once."""
    if '"send_at"' not in body or not (new := json.loads(body)).get("send_at"):
        return False
    try:
        planned = datetime.fromisoformat(new["send_at"])
        if planned.tzinfo is None:
            zone = _LAST_ZONE if new["zone"] == "person" else ZoneInfo(new["zone"])
            planned = planned.replace(tzinfo=zone)
    except (KeyError, OSError, TypeError, ValueError):
        return True  # Only Notify knows the zone, or it will refuse the row.
    return planned <= datetime.fromtimestamp(now, UTC)


def one_line(text: str) -> str:
    """An error can quote a variable's name, with characters that a database refuses."""
    return "".join(each if each.isprintable() else " " for each in text[:1000])


def aside(reason: AsideReason) -> dict[str, Any]:
    return {"aside": True, "reason": str(reason)}


def _may_be_accepted(error: NotifyError) -> bool:
    cause = error.__cause__
    while cause is not None:
        if isinstance(cause, _NOT_CONNECTED):
            return False
        cause = cause.__cause__ or cause.__context__
    is_refusal = error.type in (*_NOT_QUEUED, "too-fast", "too-large", "not-found")
    return (error.foreign or error.retryable) and not is_refusal

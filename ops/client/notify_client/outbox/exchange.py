"""Sends rows in one request, and accepts only a response that has the form of Notify's."""

import json
import time
from collections.abc import Sequence
from datetime import datetime
from typing import Any, NamedTuple
from urllib.parse import urlencode

from notify_client.errors import InvalidRequest, NotFound, NotifyError, from_problem
from notify_client.outbox.rows import (
    PendingRow,
    RowKind,
    StoredRequest,
)
from notify_client.transport import Transport


class RowResults(NamedTuple):
    errors: Sequence[NotifyError | None]
    """One for each row."""
    changed_at: float = 0.0
    """When Notify stored a change or an erasure, by its own clock if it says so."""


def exchange(
    transport: Transport, rows: Sequence[PendingRow], requests: Sequence[StoredRequest]
) -> RowResults:
    """Raises the ``NotifyError`` of the request as a whole."""
    kind, only = rows[0].kind, requests[0]
    options: dict[str, Any] = {}
    query = _read_query(only)
    if any('"send_at"' in each.body for each in requests):
        options["headers"] = {"Notify-Written-At": f"{min(e.created_at for e in rows):.0f}"}
    try:
        if len(requests) > 1:
            return RowResults(_send_batch(transport, requests, options))
        body = only.body.encode() or None
        reply = transport.request(only.method, only.path, body=body, query=query, **options)
        _confirm(kind, reply.json)
        at = reply.changed_at
        return RowResults([None], datetime.fromisoformat(at).timestamp() if at else time.time())
    except NotFound:
        _check_url(transport)
        raise
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        message = "The response is not from Notify; check the URL and the proxy"
        raise NotifyError(message, foreign=True) from error


def _read_query(request: StoredRequest) -> Any:
    """Raises ``InvalidRequest`` for a row that fits no URL, which is no outage of Notify."""
    try:
        query = json.loads(request.query or "{}")
        urlencode(query)
    except (TypeError, ValueError) as error:
        message = f"The row's query cannot be put into a URL ({type(error).__name__})"
        raise InvalidRequest(message, type="malformed") from None
    return query


def _check_url(transport: Transport) -> None:
    """Raises unless the API is at the URL. Notify answers an unknown route like an unknown id.

    Any other refusal than a 404 shows the route.
    """
    try:
        transport.request("GET", "/notifications", query={"limit": 1})
    except NotFound:
        message = "Notify's API is not at this URL; check its path and the proxy"
        raise NotifyError(message, type="not-found", foreign=True) from None
    except NotifyError as error:
        if error.foreign or error.type is None:
            raise


def _send_batch(
    transport: Transport, requests: Sequence[StoredRequest], options: dict[str, Any]
) -> list[NotifyError | None]:
    body = b'{"notifications":[%b]}' % ",".join(each.body for each in requests).encode()
    reply = transport.request("POST", "/notifications/batch", body=body, **options)
    errors: list[NotifyError | None] = []
    for _, result in zip(requests, reply.json["results"], strict=True):
        if problem := result.get("problem"):
            errors.append(from_problem(problem, reply.retry_after))
        else:
            _confirm(RowKind.NOTIFICATION, result)
            errors.append(None)
    return errors


def _confirm(kind: str, result: Any) -> None:
    if result is None and kind in (RowKind.CANCELLATION, RowKind.ERASURE):
        return
    if not {"id", "devices" if kind == RowKind.CHANGE else "state"} <= result.keys():
        raise ValueError("a field is missing")

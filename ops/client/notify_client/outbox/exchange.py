"""Sends rows in one request, and accepts only a response that has the form of Notify's."""

import json
import time
from collections.abc import Sequence
from datetime import datetime
from typing import Any, NamedTuple
from urllib.parse import urlencode

from notify_client.errors import InvalidRequest, NotFound, NotifyError, Unavailable, from_problem
from notify_client.outbox.changes import GUARDS
from notify_client.outbox.rows import (
    PERSON_CHANGES,
    SEQUENCES_PATH,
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
    except NotFound as error:
        needs_sequences = only.path.startswith(SEQUENCES_PATH) and not error.foreign
        if needs_sequences and kind != RowKind.SEQUENCE and _has_route(transport, SEQUENCES_PATH):
            raise
        _check_url(transport)
        if needs_sequences:
            raise Unavailable("A sequence needs a newer Notify", type="old-api") from None
        if kind == RowKind.EMAIL and not error.foreign:
            raise NotFound("A finished email needs a newer Notify", type=error.type) from None
        raise
    except InvalidRequest as error:
        if kind in PERSON_CHANGES and not GUARDS.isdisjoint(error.fields):
            message = "Retrying this row needs a newer Notify; write it again instead"
            raise InvalidRequest(message, type=error.type) from None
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
    """Raises unless the API is at the URL. Notify answers an unknown route like an unknown id."""
    if not _has_route(transport, "/notifications"):
        message = "Notify's API is not at this URL; check its path and the proxy"
        raise NotifyError(message, type="not-found", foreign=True) from None


def _has_route(transport: Transport, path: str) -> bool:
    """Any other refusal than a 404 shows the route, also that of the method."""
    try:
        transport.request("GET", path, query={"limit": 1})
    except NotFound:
        return False
    except NotifyError as error:
        if error.foreign or error.type is None:
            raise
    return True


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

"""Sends rows in one request, and accepts only a response that has the form of Notify's."""

import json
from collections.abc import Sequence
from typing import Any

from notify_client.errors import NotFound, NotifyError, from_problem
from notify_client.outbox.rows import RowKind, StoredRequest
from notify_client.transport import Transport


def exchange(
    transport: Transport, kind: str, requests: Sequence[StoredRequest]
) -> list[NotifyError | None]:
    """Returns each row's error. Raises the ``NotifyError`` of the request as a whole."""
    try:
        if len(requests) > 1:
            return _send_batch(transport, requests)
        [only] = requests
        body, query = only.body.encode() or None, json.loads(only.query or "{}")
        _confirm(kind, transport.request(only.method, only.path, body=body, query=query).json)
    except NotFound:
        _check_url(transport)
        raise
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        message = "The response is not from Notify; check the URL and the proxy"
        raise NotifyError(message, foreign=True) from error
    return [None]


def _check_url(transport: Transport) -> None:
    """Raises unless the API is at the URL. Notify answers an unknown route like an unknown id."""
    try:
        transport.request("GET", "/notifications", query={"limit": 1})
    except NotFound:
        message = "Notify's API is not at this URL; check its path and the proxy"
        raise NotifyError(message, type="not-found", foreign=True) from None
    except NotifyError as error:
        if error.foreign or error.type is None:
            raise


def _send_batch(
    transport: Transport, requests: Sequence[StoredRequest]
) -> list[NotifyError | None]:
    body = b'{"notifications":[%b]}' % ",".join(each.body for each in requests).encode()
    reply = transport.request("POST", "/notifications/batch", body=body)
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

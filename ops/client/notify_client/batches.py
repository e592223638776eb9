"""Sends many notifications or sequences in few requests, and retries only those that need it."""

from collections.abc import Callable, Iterable, Iterator
from copy import copy
from typing import Any, Final, TypeVar

from notify_client.errors import NotifyError, from_problem
from notify_client.request import Encoded
from notify_client.transport import Transport

# The API takes 500 items and 10 MB in one request.
_MAX_ITEMS: Final = 500
_MAX_BYTES: Final = 9_000_000

_T = TypeVar("_T")


def send_all(
    transport: Transport,
    kind: str,
    items: Iterable[Encoded | NotifyError],
    read: Callable[[dict[str, Any]], _T],
) -> list[_T | NotifyError]:
    """Returns a result for each item. After a batch has failed for an outage, none is tried.

    ``kind`` names the route and the body's list.
    """
    results: list[_T | NotifyError] = []
    outage: NotifyError | None = None
    for batch in _split(items):
        pending = {n: each for n, each in enumerate(batch) if isinstance(each, Encoded)}
        done: dict[int, _T | NotifyError] = {
            n: e for n, e in enumerate(batch) if isinstance(e, NotifyError)
        }
        failure = outage or _send_batch(transport, kind, read, pending, done)
        if failure is not None:
            done |= {n: _with_id(failure, each.id) for n, each in pending.items()}
            outage = failure if failure.retryable else None
        results += (done[n] for n in range(len(batch)))
    return results


def _split(items: Iterable[Encoded | NotifyError]) -> Iterator[list[Encoded | NotifyError]]:
    batch: list[Encoded | NotifyError] = []
    size = 0
    for item in items:
        length = len(item.json) if isinstance(item, Encoded) else 0
        if batch and (len(batch) == _MAX_ITEMS or size + length > _MAX_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(item)
        size += length
    if batch:
        yield batch


def _send_batch(
    transport: Transport,
    kind: str,
    read: Callable[[dict[str, Any]], _T],
    pending: dict[int, Encoded],
    done: dict[int, _T | NotifyError],
) -> NotifyError | None:
    """Moves items from ``pending`` to ``done``, and returns why any are left."""

    def attempt() -> None:
        body = b'{"%b":[%b]}' % (kind.encode(), b",".join(each.json for each in pending.values()))
        reply = transport.request("POST", f"/{kind}/batch", body=body)
        postponed = None
        for number, item in zip(list(pending), reply.json["results"], strict=True):
            if not item.get("problem"):
                done[number] = read(item)
            elif (error := from_problem(item["problem"], reply.retry_after)).retryable:
                postponed = error
                continue
            else:
                done[number] = _with_id(error, pending[number].id)
            del pending[number]
        if postponed is not None:
            raise postponed

    try:
        if pending:
            transport.retrying(attempt)
    except NotifyError as error:
        return error
    return None


def _with_id(error: NotifyError, id: str) -> NotifyError:
    own = copy(error)
    own.id = id
    return own

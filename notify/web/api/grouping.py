"""Group commit: requests that arrive while others are being published go out together.

A group shares one thread, its round trips to Redis, and its writes to RabbitMQ. That saves much
of the processor time of a request under load; a request that comes alone waits for nobody.
"""

import asyncio
from collections.abc import Callable, Hashable
from typing import Any, Final, TypeVar

from fastapi.concurrency import run_in_threadpool

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")

# The seconds that a group waits for the one before it, which may be waiting for a timeout.
_MAX_WAIT: Final = 2.0


class GroupCommit:
    """Belongs to one event loop."""

    def __init__(self) -> None:
        self._open: dict[Hashable, list[Any]] = {}
        self._latest: dict[Hashable, asyncio.Task[Any]] = {}

    async def join(
        self,
        kind: Hashable,
        item: _Item,
        commit: Callable[[list[_Item]], _Result],
        patience: float = _MAX_WAIT,
    ) -> _Result:
        """Adds the item to the open group of its kind, and returns or raises the group's result.

        The ``commit`` of the group's first item is called in a thread, with all its items. That
        happens when the previous group has ended, or else after ``patience`` seconds.
        """
        if kind not in self._open:
            self._open[kind] = []
            after = self._latest.get(kind)
            self._latest[kind] = asyncio.create_task(self._commit(kind, commit, after, patience))
        self._open[kind].append(item)
        result: _Result = await asyncio.shield(self._latest[kind])
        return result

    async def _commit(
        self,
        kind: Hashable,
        commit: Callable[[list[Any]], Any],
        after: asyncio.Task[Any] | None,
        patience: float,
    ) -> Any:
        if after and not after.done():
            await asyncio.wait([after], timeout=patience)
        try:
            return await run_in_threadpool(commit, self._open.pop(kind))
        finally:
            if self._latest.get(kind) is asyncio.current_task():  # callers choose the kinds
                del self._latest[kind]

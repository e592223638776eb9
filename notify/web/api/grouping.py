"""Group commit: notifications that arrive while others are being published go out together.

A group shares one thread, its round trips to Redis, and its writes to RabbitMQ. That saves much
of the processor time of a request under load; a request that comes alone waits for nobody.
"""

import asyncio
from collections.abc import Hashable
from typing import Final

from fastapi.concurrency import run_in_threadpool

from notify.config.api_keys import ApiKey
from notify.intake.accepting import Submission
from notify.ledger.admissions import Allowance
from notify.web.api.accepting import accept_all
from notify.web.services import Services

# The seconds that a group waits for the one before it, which may be waiting for a timeout.
_MAX_WAIT: Final = 2.0


class GroupCommit:
    """Belongs to one event loop.

    Only notifications of one key and one queue are grouped, so that urgent ones never wait for
    normal ones, and a queue in trouble holds up no other.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._open: dict[Hashable, list[Submission]] = {}
        self._latest: dict[Hashable, asyncio.Task[Allowance | None]] = {}

    async def accept(self, key: ApiKey, submission: Submission) -> Allowance | None:
        """Like ``accept_all``, for one submission."""
        note = submission.admission
        kind = key, note.channel, note.priority, submission.schedule is None
        if kind not in self._open:
            self._open[kind] = []
            commit = self._commit(key, kind, after=self._latest.get(kind))
            self._latest[kind] = asyncio.create_task(commit)
        self._open[kind].append(submission)
        return await asyncio.shield(self._latest[kind])

    async def _commit(
        self, key: ApiKey, kind: Hashable, after: asyncio.Task[Allowance | None] | None
    ) -> Allowance | None:
        if after and not after.done():
            await asyncio.wait([after], timeout=_MAX_WAIT)
        return await run_in_threadpool(accept_all, self._services, key, self._open.pop(kind))

"""Hashes of what a batch's rows say to whom, so that a corrected file repeats none of them.

batch-rows:NAME    a hash of numbered pages; ``batches/corrected_files.py`` has their form
"""

from collections.abc import Iterable, Iterator
from itertools import count
from typing import Final

from notify.stores.redis.connection import Command, Replication, SharedRedis

CORRECTION_SECONDS: Final = 86400
"""For this long after its batch began, a file can be corrected."""
# The key outlasts that time, so that it does not expire during a comparison.
_KEPT: Final = CORRECTION_SECONDS + 3600


class BatchContents:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def keep(self, batch: str, pages: Iterable[str]) -> None:
        """Stores the pages. Storing them again, even at the same time, changes nothing."""
        key = self._key(batch)
        for number, page in enumerate(pages):
            commands = Command[int]("HSET", key, number, page), Command[int]("EXPIRE", key, _KEPT)
            self._replication.confirm(self._prefix, *commands)

    def pages(self, batch: str) -> Iterator[str]:
        """Yields the pages in order, up to the first that is missing."""
        for number in count():
            page: Command[str | None] = Command("HGET", self._key(batch), number, read_only=True)
            self._redis.execute(page)
            if page.reply is None:
                return
            yield page.reply

    def _key(self, batch: str) -> str:
        return f"{self._prefix}:batch-rows:{batch}"

"""Remembers in Redis which rows a batch had, so that a corrected file does not send them again.

A batch is a job that sends one notification for each row of a file. If some rows are invalid, the
user may fix the file and send it again. The first batch therefore stores hashes of its rows'
recipients and content here, and ``batches/corrected_files.py`` compares the new file with them.
That module also defines the format of a page, which is a group of such hashes.

    PREFIX:batch-rows:NAME    a Redis hash from a page's number to the page
"""

from collections.abc import Iterable, Iterator
from itertools import count
from typing import Final

from notify.stores.redis.connection import Command, Replication, SharedRedis

CORRECTION_SECONDS: Final = 86400
"""For how long after the start of a batch a new file can count as a correction of its file."""
# The key outlasts that time, so that it does not expire during a comparison.
_KEPT: Final = CORRECTION_SECONDS + 3600


class BatchContents:
    """The pages of row hashes of each batch. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def keep(self, batch: str, pages: Iterable[str]) -> None:
        """Stores a batch's pages. Repeating the call, even concurrently, is harmless."""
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

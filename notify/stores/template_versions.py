"""Keeps past versions of templates in Redis, so that they can be rendered after their files change.

A run (one workflow sent to one person) may wait for a long time, and a batch (a job that sends to
each row of a file) may be resumed. Both need the template as it was when they were accepted.

    template:VERSION         the packed files of one version
    template-history:NAME    the versions that workers have read, by when they last were current
    template-file:HASH       the versions with which a file of recipients was sent

A program that publishes runs can store a version's files too, but only workers add a version to a
history, after reading it from their own template files. A version that is in no history is used
only for the runs that name it.
"""

import time
from collections.abc import Iterable
from typing import Any, Final

from notify.stores.redis.connection import Command, Replication, SharedRedis

# Seconds to keep a version: six years. A run can be scheduled five years ahead, and may then wait
# or be sent again after a failure.
_KEPT: Final = 6 * 366 * 86400
_MAX_HISTORY: Final = 50


class TemplateVersions:
    """The stored versions of templates. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def keep(self, version: str, packed: str, *, current_of: str | None = None) -> None:
        """Stores a version's files. ``current_of`` names a template whose newest version it is."""
        self.keep_all([(version, packed, current_of)])

    def keep_all(self, versions: Iterable[tuple[str, str, str | None]]) -> None:
        """Like ``keep`` for each tuple of (version, packed, current_of), in one round trip."""
        commands: list[Command[Any]] = []
        for version, packed, current_of in versions:
            commands.append(Command("SET", self._key(version), packed, "EX", _KEPT))
            if current_of is not None:
                history = self._history_key(current_of)
                commands += [
                    Command("ZADD", history, time.time(), version),
                    Command("ZREMRANGEBYRANK", history, 0, -_MAX_HISTORY - 1),
                    Command("EXPIRE", history, _KEPT),
                ]
        if commands:
            self._replication.confirm(self._prefix, *commands)

    def get(self, version: str) -> str | None:
        packed: Command[str | None] = Command("GET", self._key(version), read_only=True)
        self._redis.execute(packed)
        return packed.reply

    def history(self, name: str) -> list[str]:
        """Returns a template's latest versions, newest first."""
        key = self._history_key(name)
        versions: Command[list[str]] = Command("ZREVRANGE", key, 0, -1, read_only=True)
        self._redis.execute(versions)
        return versions.reply

    def record_file(self, file_hash: str, version: str) -> None:
        """Records that a batch of this file has begun with this version."""
        key = self._file_key(file_hash)
        commands = Command[int]("SADD", key, version), Command[int]("EXPIRE", key, _KEPT)
        self._replication.confirm(self._prefix, *commands)

    def of_file(self, file_hash: str) -> list[str]:
        """Returns the versions with which batches of this file have begun.

        A batch that is resumed after its template was edited finds its original version among them.
        """
        versions: Command[list[str]] = Command(
            "SMEMBERS", self._file_key(file_hash), read_only=True
        )
        self._redis.execute(versions)
        return sorted(versions.reply)

    def _file_key(self, file_hash: str) -> str:
        return f"{self._prefix}:template-file:{file_hash}"

    def _key(self, version: str) -> str:
        return f"{self._prefix}:template:{version}"

    def _history_key(self, name: str) -> str:
        return f"{self._prefix}:template-history:{name}"

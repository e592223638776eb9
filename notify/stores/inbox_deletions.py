"""Remembers deleted inbox items, so that the archiver drops a copy that is still on its way.

inbox-deleted:HASH    exists for a deleted item; the hash covers its person and its id
"""

import hashlib
from collections.abc import Iterable, Sequence
from typing import Any, Final

from notify.redis_client.connection import Command, Replication, SharedRedis

ANYBODY: Final = ""
"""In place of a person's hash, for a deletion that knows only the item's id."""


class InboxDeletions:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def add(self, person_key: str, ids: Iterable[str], *, keep: float) -> None:
        """Notes the deletion of these items for ``keep`` seconds."""
        keys = (self._key(person_key, id) for id in ids)
        if commands := [Command[Any]("SET", key, 1, "EX", int(keep)) for key in keys]:
            self._replication.confirm(self._prefix, *commands)

    def cover(self, items: Sequence[tuple[str, str]]) -> list[bool]:
        """Returns for each person's hash and id whether that item was deleted."""
        commands = [
            Command[int]("EXISTS", self._key(key, id), self._key(ANYBODY, id), read_only=True)
            for key, id in items
        ]
        if commands:
            self._redis.execute(*commands)
        return [each.reply > 0 for each in commands]

    def _key(self, person_key: str, id: str) -> str:
        hashed = hashlib.sha256(f"{person_key}\0{id}".encode(errors="replace")).hexdigest()[:32]
        return f"{self._prefix}:inbox-deleted:{hashed}"

"""Remembers in Redis what each recent erasure of personal data has covered.

If the archive (the SQL database) is restored from a backup that is older than an erasure, the
erased data is back. ``notify recover`` then reads these notes and repeats the erasures.

``PREFIX:erasure:note:ID`` has one ``ErasureNote`` as JSON. A note names people and addresses only
by their hashes, and expires after ``KEPT_SECONDS``.
"""

import json
import secrets
from collections.abc import Iterator
from dataclasses import asdict
from datetime import timedelta

from notify.core.directory.changes import ErasureNote
from notify.core.storage.stored_values import from_known_fields
from notify.stores.directory.expiring_subjects import KEPT_SECONDS
from notify.stores.redis.connection import Command, Replication, SharedRedis, translated


class ErasureNotes:
    """Stores what each recent erasure has covered.

    Thread-safe. Methods raise ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._start = f"{prefix}:erasure:note:"

    def add(self, note: ErasureNote, *, age: timedelta = timedelta(0)) -> None:
        """Stores a note. ``age`` is how long ago the erasure was, and shortens the note's life."""
        key, text = self._start + secrets.token_hex(8), json.dumps(asdict(note))
        kept = max(1, KEPT_SECONDS - int(age.total_seconds()))
        self._replication.confirm(self._prefix, Command[bool]("SET", key, text, "EX", kept))

    def scan(self) -> Iterator[ErasureNote]:
        """Yields the notes in no order. This scans all keys in Redis."""
        client = self._redis.client
        with translated(client):
            for text in filter(None, map(client.get, client.scan_iter(f"{self._start}*", 10_000))):
                yield from_known_fields(ErasureNote, json.loads(str(text)))

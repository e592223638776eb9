"""Keeps a running process from using an SQLite file that was deleted, moved away or replaced.

That happens when an operator restores the archive from a backup. SQLite would go on writing to the
old file without an error, and no other process would see those rows. So each connection is replaced
when the file's inode has changed. Closing the old connection is safe: SQLite then leaves the
write-ahead log at that path alone.
"""

import errno
from pathlib import Path

from sqlalchemy import Engine, event
from sqlalchemy.exc import DisconnectionError
from sqlalchemy.pool import ConnectionPoolEntry


def follow_replacement(engine: Engine, path: Path) -> None:
    """Makes each transaction use the file that is now at ``path``, and fail while there is none."""
    path, was_opened = path.absolute(), False

    def inode() -> int | None:
        try:
            return path.stat().st_ino
        except FileNotFoundError:
            return None

    @event.listens_for(engine, "do_connect")
    def refuse_to_create(*_: object) -> None:
        # Do not let SQLite create a new file. Its write-ahead log would remain, and would damage
        # the backup that the operator is about to put at this path.
        if was_opened and inode() is None:
            raise FileNotFoundError(errno.ENOENT, "its file was deleted or moved")

    @event.listens_for(engine, "checkout")
    def compare(_driver: object, entry: ConnectionPoolEntry, _proxy: object) -> None:
        nonlocal was_opened
        found = inode()
        was_opened = was_opened or found is not None
        if entry.info.setdefault("inode", found) != found:
            raise DisconnectionError

    @event.listens_for(engine, "engine_disposed")
    def forget(_: Engine) -> None:
        nonlocal was_opened
        was_opened = False

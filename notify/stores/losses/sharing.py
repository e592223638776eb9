"""Tells Redis which archive a process uses, so that the doctor notices if they differ."""

import hashlib
import os
import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from typing import TYPE_CHECKING, Final

from notify.config import Settings
from notify.config.platform import in_container, sqlite_file
from notify.errors import Unavailable
from notify.runtime.telemetry.jobs import Jobs
from notify.stores.losses.archive_probe import ArchiveProbe
from notify.stores.redis.connection import SharedRedis
from notify.stores.redis.process_notes import RENEW_NOTE_EVERY, ProcessNotes

if TYPE_CHECKING:
    from notify.stores.archive.database import Database

_RETRY_AFTER: Final = 5.0


def archive_location(url: str, opened: "Database | None" = None) -> str:
    """A hash that is equal for all URLs of one archive. Raises ``StoreUnavailable``."""
    if file := sqlite_file(url):
        # The file may not exist yet. Containers have host names of their own, also on one volume.
        path = file.resolve()
        folder = next(each for each in path.parents if os.access(each, os.F_OK))
        host, found = "" if in_container() else socket.gethostname(), folder.stat()
        facts = f"{host} {found.st_dev} {found.st_ino} {path.relative_to(folder)}"
    elif opened:
        facts = opened.postgresql_identity()
    else:
        from notify.stores.archive.database import Database

        with closing(Database(url)) as database:
            facts = database.postgresql_identity()
    return _hash(facts)


def archive_address(url: str) -> str:
    """Like ``archive_location``, without a connection. For PostgreSQL, it differs between hosts."""
    if sqlite_file(url):
        return archive_location(url)
    server_and_database = url.partition("?")[0].rpartition("@")[2]
    return _hash(f"{socket.gethostname()} {server_and_database}")


def process_name(process: str) -> str:
    return f"{process} on {socket.gethostname()} (pid {os.getpid()})"


def _hash(facts: str) -> str:
    return hashlib.sha256(facts.encode(errors="replace")).hexdigest()[:12]


@contextmanager
def announcing_archive(
    settings: Settings, process: str, *, in_child: bool = False
) -> Iterator[None]:
    """Renews this process's note in a thread, and removes it at the end. Outages are ignored.

    ``in_child`` keeps PostgreSQL's libraries out of this process's memory. Starting a child is
    costly, so its answer is used for as long as the other processes agree with it.
    """
    name, stop, url = process_name(process), threading.Event(), settings.archive.url

    def locate(uses: ProcessNotes) -> str:
        if not in_child or sqlite_file(url):
            return archive_location(url)
        others = uses.read()
        if (own := others.pop(name, "")) and {*others.values()} == {own}:
            return own
        identity = ArchiveProbe(url, in_child=True).result.identity
        return identity and _hash(identity)

    def announce(_: object) -> None:
        with closing(SharedRedis(settings.redis.url, settings.redis.timeout)) as redis:
            uses, pause = ProcessNotes(redis, prefix=settings.redis.prefix), 0.0
            while not stop.wait(pause):
                pause = _RETRY_AFTER
                with suppress(Unavailable):
                    if location := locate(uses):
                        uses.record(name, location)
                    pause = RENEW_NOTE_EVERY
            with suppress(Unavailable):
                uses.forget(name)

    with Jobs({"archive's note": announce}, stop):
        yield

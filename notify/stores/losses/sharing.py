"""Publishes in Redis which archive each process uses, so that a misconfigured host is noticed.

All hosts of an installation must share one archive, which is its SQL database. Their URLs cannot
simply be compared: different URLs may lead to one PostgreSQL database, and the same SQLite path is
a different file on each host. So the API, the scheduler and the archiver each compute a hash of the
actual database, its *location*, and keep it in an expiring note in Redis. ``notify doctor`` reports
if the notes differ.
"""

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
    """Returns a hash that is equal for all URLs of one archive. Raises ``StoreUnavailable``.

    For PostgreSQL it queries the server, through ``opened`` if that is given.
    """
    if file := sqlite_file(url):
        # The file may not exist yet, so the nearest existing folder identifies it. The host name is
        # left out in containers, which have different names even if they share a volume.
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
    """Returns a substitute for ``archive_location`` that needs no connection to the database.

    For SQLite it is the same hash. For PostgreSQL it is a hash of the URL and this host's name.
    """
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
    """Keeps this process's note in Redis renewed from a thread, and removes it at the end.

    Outages are ignored. With ``in_child``, a child process queries PostgreSQL, which keeps its
    libraries out of this process's memory. Starting a child is costly, so its last answer is reused
    for as long as all other processes report the same location.
    """
    name, stop, url = process_name(process), threading.Event(), settings.archive.url

    def locate(uses: ProcessNotes) -> str:
        if not in_child or sqlite_file(url):
            return archive_location(url)
        others = uses.read()
        if (own := others.pop(name, "")) and {*others.values()} == {own}:
            return own
        # The identity is empty if the probe could not read the database.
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

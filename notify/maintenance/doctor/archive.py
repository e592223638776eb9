"""Checks of the archive. ``gather`` asks the database; the checks are pure."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Final

from notify.archiver.ownership import ADVICE
from notify.archiver.wrong_archive import find_conflict
from notify.config import Settings
from notify.config.platform import sqlite_file
from notify.errors import Unavailable
from notify.maintenance.doctor.checks import Finding, critical, fine, note, warning
from notify.stores import Stores
from notify.stores.archive import SCHEMA, DeadLetterStore
from notify.stores.archive.meta import read_meta
from notify.stores.broker.management import Management
from notify.stores.broker.topology import DEAD
from notify.stores.losses.sharing import archive_location
from notify.stores.redis.process_notes import ProcessNotes

_MAX_BACKLOG: Final = 10_000


@dataclass(frozen=True, kw_only=True, slots=True)
class ArchiveFacts:
    """The input of the archive's checks.

    ``version`` is None if there are no tables yet. ``waiting`` counts the dead letters that are not
    yet archived; it is None if RabbitMQ does not answer.
    """

    version: int | None
    newest: int
    embedded: bool
    retention: bool
    waiting: int | None
    uncompacted: tuple[str, ...] = ()
    """The channels that compaction has to leave out, because their records go first."""
    write_problem: str = ""


def gather(settings: Settings) -> ArchiveFacts:
    """Collects the facts about the archive.

    Raises ``StoreUnavailable``. Makes neither tables nor a file.
    """
    url = settings.archive.url
    path, write_problem = sqlite_file(url), ""
    if path is not None and not path.exists():
        version = None
    else:
        with closing(DeadLetterStore(url)) as store:
            version = store.version()
            try:
                if version == SCHEMA:
                    store.check()
            except Unavailable as error:
                write_problem = str(error)
    try:
        with closing(Management(settings.broker)) as api:
            dead = api.queues().get(DEAD)
    except Unavailable:
        dead = None
    return ArchiveFacts(
        version=version,
        newest=SCHEMA,
        write_problem=write_problem or _archivers_problem(settings),
        embedded=path is not None,
        retention=settings.archive.keep is not None or settings.archive.keep_most is not None,
        waiting=None if dead is None else dead.ready + dead.unacknowledged,
        uncompacted=tuple(
            name
            for name, channel in settings.channels.items()
            if settings.redis.compact_after and channel.send.retention > settings.archive.keep_sent
        ),
    )


def _archivers_problem(settings: Settings) -> str:
    """An archiver can fail where this command does not: as another user, or on another host."""
    with suppress(Unavailable), Stores(settings) as stores:
        for each in stores.archivers.read().notes:
            if each.problem:
                return f"the {each.process} reports that {each.problem}"
    return ""


def check(facts: ArchiveFacts) -> Iterator[Finding]:
    if facts.version is None:
        yield note(
            "archive-schema",
            "the archive is empty: the archiver creates its tables when it first starts",
        )
    elif facts.version != facts.newest:
        message = f"the archive has schema {facts.version}, this program makes {facts.newest}"
        yield critical("archive-schema", message)
    else:
        yield fine("archive-schema", f"schema {facts.version}")
    if facts.write_problem:
        yield critical("archive-writes", facts.write_problem)
    elif facts.version == facts.newest:
        yield fine("archive-writes", "it accepts writes")
    if facts.uncompacted:
        yield warning(
            "archive-compaction",
            f"entries of {', '.join(facts.uncompacted)} are not compacted, because"
            " archive.keep_sent is shorter than their send.retention",
        )
    else:
        yield fine("archive-compaction", "archive.keep_sent keeps nothing from being compacted")
    if facts.waiting is None:
        yield note("archive-backlog", "not looked at: RabbitMQ does not answer")
    elif facts.waiting > _MAX_BACKLOG:
        yield warning("archive-backlog", f"{facts.waiting} dead letters wait for the archiver")
    else:
        yield fine("archive-backlog", f"{facts.waiting} dead letters wait for the archiver")


def gather_conflicts(settings: Settings) -> tuple[str, list[str]]:
    """Why this host's archive is not the site's, or "", and the archivers that wait.

    Raises ``Unavailable``. Makes neither tables nor a file.
    """
    path = sqlite_file(settings.archive.url)
    with Stores(settings, create_tables=False) as stores:
        waiting = sorted(each.process for each in stores.archivers.read().notes if each.waits)
        if path is not None and not path.exists():  # as on a host that only has workers
            return "", waiting
        meta = read_meta(stores.database) if stores.dead_letters.version() == SCHEMA else {}
        return find_conflict(stores, meta), waiting


def check_conflicts(own: str, waiting: Sequence[str]) -> Iterator[Finding]:
    if own:
        yield critical("archive-same", own)
    for process in waiting:
        cause = f"the {process} waits, because Redis belongs to another archive"
        yield critical("archive-same", f"{cause}; stop it, or {ADVICE}")


def gather_uses(settings: Settings) -> dict[str, str]:
    """The archive of each running process and of this command. Raises ``Unavailable``."""
    with Stores(settings) as stores:
        uses = ProcessNotes(stores.redis, prefix=settings.redis.prefix).read()
        for killed in stores.archivers.read().silent:
            uses.pop(killed, None)
    return uses and uses | {"this command": archive_location(settings.archive.url)}


def check_uses(uses: Mapping[str, str]) -> Finding:
    users: dict[str, list[str]] = {}
    for process, archive in sorted(uses.items()):
        users.setdefault(archive, []).append(process)
    if len(users) <= 1:
        return fine("archive-same", "no process uses another archive")
    groups = "; ".join(", ".join(each) for each in users.values())
    return warning("archive-same", f"{len(users)} different archives are in use, by {groups}")


def check_go_live(facts: ArchiveFacts) -> Iterator[Finding]:
    if facts.embedded:
        yield note("archive-shared", "SQLite: suitable for one host; use PostgreSQL for several")
    else:
        yield fine("archive-shared", "PostgreSQL")
    if facts.retention:
        yield fine("archive-retention", "dead letters have a retention limit")
    else:
        yield warning("archive-retention", "neither archive.keep nor archive.keep_most is set")

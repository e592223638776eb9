"""``notify archive``."""

import shlex
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from shutil import copyfileobj
from tempfile import TemporaryDirectory
from typing import Final
from urllib.parse import urlsplit

import click

from notify.archive import SCHEMA, DeadLetterFilter, DeadLetterStore
from notify.cli.context import Context, by_option, echo, json_option, pass_context, show, yes_option
from notify.cli.dead import copy, reveals
from notify.compat.cli.forms import OldCommand, alias
from notify.config.folders import private_file
from notify.errors import InvalidInput, StoreUnavailable

_RUNBOOK: Final = "the commands in: notify runbook restore-from-backup"
_file_argument = click.argument("file", type=click.Path(path_type=Path, dir_okay=False))

archive = click.Group("archive", hidden=True)
archive.add_command(alias("copy", copy, "notify dead copy"))
archive.add_command(alias("reveals", reveals, "notify dead reveals"))


@archive.command(cls=OldCommand, use="notify doctor")
@json_option
@pass_context
def version(context: Context, as_json: bool) -> None:
    """Show the archive's schema, without migrating it."""
    with closing(DeadLetterStore(context.settings.archive.url)) as store:
        found = store.version()
    has = "no tables" if found is None else f"schema {found}"
    text = f"the archive has {has}, this program knows schema {SCHEMA}"
    show({"schema": found, "known": SCHEMA}, text, as_json=as_json)


@archive.command(cls=OldCommand, use=_RUNBOOK)
@_file_argument
@by_option
@pass_context
def backup(context: Context, file: Path) -> None:
    """Copy a SQLite archive into a new file, while it is in use."""
    path = _archive_path(context, "pg_dump --format=custom --file={file} --dbname={url}", file)
    if file.exists():
        raise InvalidInput(f"{file}: exists already")
    letters = context.stores.dead_letters.count(DeadLetterFilter())
    _save(path, file)
    echo(f"{file}: schema {SCHEMA}, dead letters: {letters}")


@archive.command(cls=OldCommand, use=_RUNBOOK)
@_file_argument
@yes_option
@by_option
@pass_context
def restore(context: Context, file: Path, yes: bool) -> None:
    """Replace a SQLite archive with a backup. What it held is saved beside the backup."""
    command = "pg_restore --clean --if-exists --single-transaction --no-owner --dbname={url} {file}"
    path = _archive_path(context, command, file)
    path.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
    # The backup is checked and migrated in a copy, before the archive is touched.
    with _temporary_copy(file, path.parent, InvalidInput) as prepared:
        with closing(DeadLetterStore(f"sqlite:///{prepared}")) as store:
            found = store.version()
            if found is None:
                raise InvalidInput(f"{file}: is not a backup of an archive")
            store.create()
            echo(f"the backup: schema {found}, dead letters: {store.count(DeadLetterFilter())}")
        if not yes:
            echo("nothing was changed; repeat with --yes")
            return
        if path.exists():
            saved = file.with_name(f"{file.name}.replaced-{datetime.now(UTC):%Y%m%dT%H%M%SZ}")
            _save(path, saved)
            echo(f"what was there is in {saved}")
        _copy(prepared, path, StoreUnavailable)
    echo("restored")


def _archive_path(context: Context, for_postgresql: str, file: Path) -> Path:
    """Raises ``InvalidInput`` with the command to use instead if the archive is in PostgreSQL."""
    # These commands read and write any file of the account notify.
    context.caller.refuse_if_restricted(click.get_current_context().command_path)
    url = context.settings.archive.url.partition("?")[0]
    if url.startswith("sqlite:///"):
        return Path(url.removeprefix("sqlite:///"))
    parts = urlsplit(url)
    address = f"postgresql://{parts.username or ''}@{parts.netloc.rpartition('@')[2]}{parts.path}"
    command = for_postgresql.format(url=shlex.quote(address), file=shlex.quote(str(file)))
    raise InvalidInput(f"the archive is in PostgreSQL, so use: {command}")


def _save(path: Path, target: Path) -> None:
    """The target appears complete or not at all, and only its owner can read it."""
    with (
        _temporary_copy(path, target.absolute().parent, StoreUnavailable) as prepared,
        prepared.open("rb") as source,
        private_file(target) as output,
    ):
        copyfileobj(source, output)


@contextmanager
def _temporary_copy(source: Path, folder: Path, error: type[Exception]) -> Iterator[Path]:
    with TemporaryDirectory(dir=folder) as directory:
        path = Path(directory, "archive.sqlite3")
        _copy(source, path, error)
        with closing(sqlite3.connect(path)) as copied:
            # Without a write-ahead log, the copy is a single file.
            copied.execute("PRAGMA journal_mode=DELETE")
            if copied.execute("PRAGMA quick_check(1)").fetchone() != ("ok",):
                raise error(f"{source}: is damaged")
        yield path


def _copy(source: Path, target: Path, error: type[Exception]) -> None:
    """Copies in one transaction, which is safe while others use either file."""
    try:
        with (
            closing(sqlite3.connect(f"{source.absolute().as_uri()}?mode=ro", uri=True)) as reading,
            closing(sqlite3.connect(target)) as writing,
        ):
            reading.backup(writing)
    except sqlite3.Error as problem:
        raise error(f"{source}: cannot be copied: {problem}") from None

"""Writes commands to the audit log: the system log, and the archive's table that the console lists.

A command must work while the archive is down, and must not wait for it. So the system log gets its
line before the command starts, and the archive gets its entry afterwards, if it can.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import click

from notify.config import load_settings
from notify.config.load import load_log_settings
from notify.config.platform import sqlite_file
from notify.errors import ConfigError, StoreUnavailable, UsageError
from notify.runtime.telemetry.audit import log_action

# Options and arguments whose values hold neither personal data nor secrets.
_PUBLIC: Final = {
    *("id", "ids", "key", "keys", "name", "names", "batch", "schedule", "template", "sequence"),
    *("channel", "provider", "with-provider", "code", "file", "output", "copy"),
    *("for", "since", "until", "older-than", "at", "cron", "every", "zone", "planned"),
    *("every-days", "time", "language", "application"),
}
# Elsewhere, the option names a batch, a replay or a tenant.
_PERSONAL: Final = {("person set", "--name")}
_NOT_IN_ARCHIVE: Final = {
    # These write entries of their own, as does every command with --reveal.
    *("dead replay", "batch retry-failed", "privacy show", "privacy erase"),
    # Programs and timers run these all day. A batch from a file has an entry of its own.
    *("send", "schedule export"),
}


@contextmanager
def audited(
    command: click.Context,
    given: Sequence[click.Parameter],
    *,
    user: str,
    by: str,
    directory: Path | None,
    warn: Callable[[str], None],
) -> Iterator[None]:
    """Records a command with its ``given`` parameters. ``directory`` has the configuration."""
    at = datetime.now(UTC)
    line = f"{command.command_path} {_words(command, given)}".strip()
    log_action(load_log_settings(directory).audit, user=user, by=by, command=line)
    action = command.command_path.partition(" ")[2]
    changes = command.params.get("yes", True) and "reveal" not in command.params
    # --print and --preview store nothing.
    changes = changes and not (command.params.get("form") or command.params.get("preview"))
    wanted = changes and action not in _NOT_IN_ARCHIVE
    try:
        yield
    except (UsageError, ConfigError, StoreUnavailable, click.UsageError):
        wanted = False  # It was refused, or has just found the archive down.
        raise
    finally:
        if wanted:
            subject = _words(command, [each for each in given if isinstance(each, click.Argument)])
            detail = _words(command, [each for each in given if isinstance(each, click.Option)])
            try:
                entry = by, action, subject, f"command line {detail}".strip()
                _record_in_archive(directory, entry, at)
            except (ConfigError, StoreUnavailable) as error:
                warn(f"recorded in the system log only: {str(error).splitlines()[0]}")


def _record_in_archive(
    directory: Path | None, entry: tuple[str, str, str, str], at: datetime
) -> None:
    # ``notify send`` would otherwise load the database's libraries.
    from notify.stores.archive import migrations
    from notify.stores.archive.actions import store_action
    from notify.stores.archive.database import Database

    url = load_settings(directory).archive.url
    if not _may_write(url):
        return
    with closing(Database(url)) as archive:
        with archive.reading() as connection:
            # Like a missing file, an empty database is left for the first process to set up.
            has_tables = migrations.version(connection) is not None
        if has_tables:
            store_action(archive, *entry, at=at)


def _may_write(url: str) -> bool:
    """No command creates an SQLite archive just for its entry, and root leaves the service's alone:
    it would come to own files that the archiver needs."""
    if (file := sqlite_file(url)) is None:
        return True
    try:
        return file.stat().st_uid == os.geteuid()
    except OSError:
        return False


def _words(command: click.Context, parameters: Sequence[click.Parameter]) -> str:
    """The parameters as they were given; asterisks replace what may be personal."""
    words, action = [], command.command_path.partition(" ")[2]
    for parameter in parameters:
        name, value = parameter.opts[0], command.params[parameter.name or ""]
        if name == "--by" or value is False:
            continue
        for each in value if isinstance(value, tuple) else [value]:
            if isinstance(parameter, click.Option):
                words.append(name)
            public = name.lstrip("-") in _PUBLIC or isinstance(parameter.type, click.Choice)
            public = public and (action, name) not in _PERSONAL
            if each is not True:
                words.append(str(each) if public or isinstance(each, int | float) else "***")
    return " ".join(words)

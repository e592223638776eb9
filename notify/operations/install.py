"""Steps for the installer's scripts: ``python -m notify.operations.install STEP``.

The previous release's scripts run these steps too, so their names and arguments stay as they are.
"""

import argparse
import os
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

from notify.config import Settings, load_settings
from notify.errors import NotifyError
from notify.operations.rotation_check import rotation_problems
from notify.stores import Stores
from notify.stores.archive import migrations
from notify.stores.archive.database import Database, translated
from notify.stores.broker.queues import reach


def back_up(archive: Database) -> None:
    """Copies an SQLite archive to ``schema-N.bak`` beside it. Raises ``StoreUnavailable``."""
    path = Path(archive.url.database or "")
    if archive.dialect != "sqlite" or not path.exists():
        return
    with archive.reading() as connection:
        backup = path.with_name(f"schema-{migrations.version(connection) or 0}.bak")
    partial = backup.with_suffix(".partial")
    with translated(), closing(sqlite3.connect(path)) as source:
        try:
            with closing(sqlite3.connect(partial)) as copy:
                source.backup(copy)
            partial.replace(backup)
        finally:
            partial.unlink(missing_ok=True)
    sys.stdout.write(f"backed up the archive to {backup}\n")


def run(options: argparse.Namespace, settings: Settings) -> list[str]:
    """Runs one step and returns the problems that it finds. Raises ``NotifyError``."""
    if options.step == "check-servers":
        reach(settings.broker)
        with Stores(settings) as stores:
            return [f"Redis: {problem}" for problem in stores.ledger.check()]
    if options.step == "check-rotation":
        return rotation_problems(settings, options.files)
    with closing(Database(settings.archive.url)) as archive:
        back_up(archive)
    return []


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    steps = parser.add_subparsers(dest="step", required=True)
    steps.add_parser("check-servers")
    steps.add_parser("back-up-archive")
    steps.add_parser("check-rotation").add_argument("files", nargs="+")
    os.umask(0o027)
    try:
        sys.exit("\n".join(run(parser.parse_args(), load_settings())) or 0)
    except NotifyError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()

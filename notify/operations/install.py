"""Steps for ops/install and ops/rollback: ``python -m notify.operations.install STEP``.

One version's scripts run these steps in other versions, so their names and arguments never change.
"""

import argparse
import os
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

from notify.archive import migrations
from notify.archive.database import Database, translated
from notify.broker.queues import reach
from notify.config import Settings, load_settings
from notify.core.times import utc
from notify.errors import NotifyError
from notify.operations.downgrade import (
    delete_content,
    describe_losses,
    downgrade,
    generalise_opt_outs,
)
from notify.operations.rotation_check import rotation_problems
from notify.operations.tenants.endpoints import all_endpoints
from notify.stores import Stores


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


def _compaction_problems(settings: Settings) -> list[str]:
    """Says why a rollback to 0.3 or earlier, which cannot read compacted entries, must wait."""
    if settings.redis.compact_after is not None:
        return ["redis.compact_after is set: remove it, and restart the archivers"]
    with Stores(settings) as stores:
        until = stores.ledger.compaction.last_expiry()
        if until is None or until <= stores.ledger.now():
            return []
    return [f"the ledger has compacted entries until {utc(until)} UTC"]


def run(options: argparse.Namespace, settings: Settings) -> list[str]:
    """Runs one step and returns the problems that it finds. Raises ``NotifyError``."""
    if options.step == "check-servers":
        reach(settings.broker)
        with Stores(settings) as stores:
            return [f"Redis: {problem}" for problem in stores.ledger.check()]
    if options.step == "check-rotation":
        return rotation_problems(settings, options.files)
    if options.step == "check-uncompacted":
        return _compaction_problems(settings)
    if options.step == "list-success-codes":
        with Stores(settings) as stores:
            found = (each for each in all_endpoints(stores) if each.success_codes)
            sys.stdout.writelines(f"{each.tenant} {each.id}\n" for each in found)
        return []
    if options.step == "delete-content":
        sys.stdout.write(f"deleted copies of kept content: {delete_content(settings)}\n")
        return []
    if options.step == "generalise-opt-outs":
        with Stores(settings) as stores:
            sys.stdout.write(f"people with new general opt-outs: {generalise_opt_outs(stores)}\n")
        return []
    with closing(Database(settings.archive.url)) as archive:
        if options.step == "archive-dialect":
            sys.stdout.write(f"{archive.dialect}\n")
        if options.step in ("downgrade-losses", "downgrade-archive"):
            sys.stdout.write(describe_losses(archive, options.schema))
            sys.stdout.flush()
        if options.step in ("back-up-archive", "downgrade-archive"):
            back_up(archive)
        if options.step == "downgrade-archive":
            downgrade(settings, archive, options.schema)
    return []


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    steps = parser.add_subparsers(dest="step", required=True)
    for step in (
        "check-servers",
        "check-uncompacted",
        "archive-dialect",
        "back-up-archive",
        "generalise-opt-outs",
        "delete-content",
        "list-success-codes",
    ):
        steps.add_parser(step)
    for step in ("downgrade-losses", "downgrade-archive"):
        steps.add_parser(step).add_argument("schema", type=int)
    steps.add_parser("check-rotation").add_argument("files", nargs="+")
    os.umask(0o027)
    try:
        sys.exit("\n".join(run(parser.parse_args(), load_settings())) or 0)
    except NotifyError as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main()

"""What the operator does in a round: the steps of ``restore-from-backup.md``, as commands."""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Any, Final

from notify.config.platform import sqlite_file
from notify.errors import NotifyError, UsageError
from notify.local.processes import notify
from notify.maintenance.recovery.backup.postgresql import POSTGRESQL_DUMP, run_on_postgresql
from notify.maintenance.recovery.backup.redis_snapshot import REDIS_SNAPSHOT
from notify.maintenance.recovery.backup.sqlite import SQLITE_COPY
from notify.maintenance.recovery.backup.taking import FILES, LATEST, LATEST_KEYS, SCHEDULES
from notify.stores.archive.database import Database
from notify.stores.broker.connection import connect
from notify_drills.plan import Loss
from notify_drills.site import DrillSite

_PARTLY: Final = 5
_START_OF_MARK: Final = b"*2\r\n$6\r\nSELECT"
_TABLES: Final = "SELECT quote_ident(tablename) FROM pg_tables WHERE schemaname = current_schema()"


class DrillOperator:
    """Commands are logged to ``log/operator.log``, and raise ``NotifyError`` if they fail."""

    def __init__(self, site: DrillSite) -> None:
        assert site.servers is not None
        self._site, self._servers = site, site.servers
        self._backups, self._keys = site.directory / "backups", site.directory / "keys"
        self._latest = self._backups / LATEST
        self._copy = site.directory / SCHEDULES
        self._copy.unlink(missing_ok=True)

    def notify(self, *arguments: str) -> str:
        return self._run(notify(*arguments)).stdout

    def replay_refused(self) -> None:
        """The command is partly done if it leaves out cancelled letters."""
        self._run(notify("dead", "replay", "--reason", "refused", "--yes"), expected=(0, _PARTLY))

    def back_up(self) -> None:
        options = str(self._backups), "--keys", str(self._keys), "--keep", "1"
        self._run([sys.executable, "-m", "notify.cli.backup", *options])

    def replace_stores(self, loss: Loss) -> None:
        """Destroys what is lost, and restores what the backup has of it. No process may run."""
        self.destroy(loss)
        # On a new host, the installer does this before the other stores are restored.
        self.notify("queues", "declare")
        if loss.of_archive:
            self.restore_archive()
        if loss.of_redis:
            self.restore_redis(loss)

    def destroy(self, loss: Loss) -> None:
        """Leaves RabbitMQ and the archive empty, if they are lost, and restores a host's files."""
        if loss is Loss.HOST:
            self._replace_files()
        if loss.of_rabbitmq:
            self._servers.replace_broker()
        if loss.of_archive:
            self._empty_archive()

    def restore_redis(self, loss: Loss, *, marked: bool = True) -> None:
        """Replaces Redis, if it is lost."""
        snapshot = self._latest / REDIS_SNAPSHOT
        if not marked:
            content, snapshot = snapshot.read_bytes(), self._backups / "unmarked.rdb"
            snapshot.write_bytes(content.rsplit(_START_OF_MARK, 1)[0])
        if loss.of_redis:
            self._servers.replace_redis(None if loss is Loss.REDIS_EMPTY else snapshot)

    def restore_archive(self) -> None:
        url = self._site.settings.archive.url
        if file := sqlite_file(url):
            self._empty_archive()
            shutil.copy(self._latest / SQLITE_COPY, file)
        else:
            options = "--single-transaction", "--no-owner", f"--schema={_empty_schema(url)}"
            run_on_postgresql("pg_restore", url, *options, str(self._latest / POSTGRESQL_DUMP))

    def empty_queue(self, name: str, *, delete: bool) -> None:
        broker = self._site.settings.broker
        with closing(connect(broker)) as connection:
            deadline = time.monotonic() + broker.confirm_timeout
            connection.call("queue_delete" if delete else "queue_purge", name, deadline=deadline)

    def recover(self, loss: Loss) -> list[dict[str, Any]]:
        """Returns the repairs that it reports. It is killed after half of them, and repeated."""
        arguments = ["recover"]
        repairs = [*json.loads(self.notify(*arguments, "--json"))["repairs"]]
        halfway = [sys.executable, "-m", f"{__package__}.interrupted", str(len(repairs) // 2 or 1)]
        self._run([*halfway, *arguments, "--yes"], expected=[-signal.SIGKILL])
        self.notify(*arguments, "--yes")
        return repairs

    def _replace_files(self) -> None:
        config = (self._site.directory / "config").absolute()
        shutil.rmtree(config)
        # The files may name others, which are not the drill's to replace.
        member = os.path.normpath(config).lstrip("/")
        for file in (self._latest / FILES, self._keys / LATEST_KEYS):
            self._run(["tar", "-xf", str(file.absolute()), "-C", "/", member])
        shutil.copy(self._latest / SCHEDULES, self._copy)

    def _empty_archive(self) -> None:
        url = self._site.settings.archive.url
        if file := sqlite_file(url):
            for each in file.parent.glob(f"{file.name}*"):
                each.unlink()
        else:
            _empty_schema(url)

    def _run(
        self, command: Sequence[str], expected: Sequence[int] = (0,)
    ) -> subprocess.CompletedProcess[str]:
        done = subprocess.run(
            command, env=self._site.environ, capture_output=True, text=True, check=False
        )
        log = self._site.directory / "log" / "operator.log"
        with log.open("a", encoding="utf-8") as file:
            file.write(f"$ {' '.join(command)}\n{done.stderr}{done.stdout}\n")
        if done.returncode not in expected:
            raise NotifyError(f"the last command in {log} had the exit code {done.returncode}")
        return done


@contextmanager
def borrowed_database(url: str) -> Iterator[None]:
    """Leaves a database as empty as it must be at first. Raises ``UsageError``."""
    if not url.startswith("postgresql"):
        raise UsageError("--archive: disaster needs the URL of a PostgreSQL database")
    with closing(Database(url)) as database, database.reading() as connection:
        if connection.exec_driver_sql(_TABLES).first():
            raise UsageError("--archive: disaster destroys it, so give a database without tables")
    try:
        yield
    finally:
        _empty_schema(url)


def _empty_schema(url: str) -> str:
    """Drops all its tables, and returns its name."""
    with closing(Database(url)) as database, database.writing() as connection:
        for table in connection.exec_driver_sql(_TABLES).scalars().all():
            connection.exec_driver_sql(f"DROP TABLE {table} CASCADE")
        return str(connection.exec_driver_sql("SELECT current_schema()").scalar())

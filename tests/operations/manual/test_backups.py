"""Backups of the archive, by the commands that stand in the runbook."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from notify.archive import DeadLetterFilter, DeadLetterStore
from tests.support.archive.dead_letters import dead
from tests.support.archive.postgres import PASSWORD, PostgresServer, programs

ROOT = Path(__file__).parents[3]
RUNBOOK = (ROOT / "ops/runbooks/restore-from-backup.md").read_text(encoding="utf-8")
DATABASE = "postgresql://notify@db.example/notify"


def run(program: str, places: dict[str, str]) -> None:
    """Each command of the runbook that begins with ``program``, with other places in it."""
    lines = [line.strip() for line in RUNBOOK.splitlines() if line.startswith(f"    {program} ")]
    assert lines
    path = f"{programs()}:{os.environ['PATH']}"
    for line in lines:
        for place, other in places.items():
            line = line.replace(place, other)
        environment = os.environ | {"PGPASSWORD": PASSWORD, "PATH": path}
        subprocess.run(["bash", "-ec", line], check=True, env=environment)


@pytest.fixture
def store(archive_url: str) -> Iterator[DeadLetterStore]:
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.create()
        opened.add([dead(f"n-{n}") for n in range(6)])
        yield opened


@pytest.mark.parametrize("archive_url", ["sqlite"], indirect=True)
def test_of_sqlite_while_others_write(store: DeadLetterStore, tmp_path: Path) -> None:
    with store.writing() as connection:
        connection.exec_driver_sql("UPDATE dead_letters SET count = 2")
        run("sqlite3", {"/backup/": f"{tmp_path}/", "/var/lib/notify/": f"{tmp_path}/"})
    with closing(DeadLetterStore(f"sqlite:///{tmp_path}/archive.bak")) as copy:
        copy.check()
        found = copy.find(DeadLetterFilter(oldest=True))
    assert [(row.letter.id, row.count) for row in found] == [(f"n-{n}", 1) for n in range(6)]


@pytest.mark.parametrize("archive_url", ["postgresql"], indirect=True)
def test_of_postgresql(
    store: DeadLetterStore, archive_url: str, postgres: PostgresServer, tmp_path: Path
) -> None:
    folder = {"/backup/": f"{tmp_path}/"}
    run("pg_dump", {DATABASE: archive_url} | folder)
    with postgres.database(empty=True) as empty:
        run("pg_restore", {DATABASE: empty} | folder)
        with closing(DeadLetterStore(empty)) as copy:
            copy.check()
            assert copy.find(DeadLetterFilter()) == store.find(DeadLetterFilter())

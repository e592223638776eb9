"""The migrations are frozen, and together they build exactly the schema that the code uses."""

import ast
import re
import shutil
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from sqlalchemy import select

from notify.errors import StoreUnavailable
from notify.stores.archive import SCHEMA, DeadLetterFilter, DeadLetterStore, RecordStore, migrations
from notify.stores.archive.schema import ACTIVITY, METADATA, NOTIFICATION_LABELS, NOTIFICATIONS
from tests.support.archive import next_schema
from tests.support.archive.dead_letters import NOW, dead, raw
from tests.support.archive.older_schemas import rebuild_as
from tests.support.archive.schema import describe

pytestmark = pytest.mark.essential

SOURCES = sorted(Path(migrations.__file__).parent.rglob("*.py"))


def test_the_migrations_build_the_live_schema(empty_url):
    with closing(DeadLetterStore(empty_url)) as store:
        with store.writing() as connection:
            METADATA.create_all(connection)
            live = describe(connection)
            METADATA.drop_all(connection)
        store.create()
        with store.reading() as connection:
            assert describe(connection) == live


def test_an_archive_of_schema_13_gets_the_additions_and_keeps_its_version(store):
    with store.writing() as connection:
        newest = describe(connection)
        connection.exec_driver_sql("DROP INDEX inbox_items_id")
    store.create()
    assert store.version() == 13
    with store.reading() as connection:
        assert describe(connection) == newest


@pytest.mark.parametrize("source", SOURCES, ids=lambda path: path.name)
def test_a_migration_imports_nothing_that_follows_the_live_schema(source):
    imported = set()
    for node in ast.walk(ast.parse(source.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            imported |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            imported |= {f"{node.module}.{alias.name}" for alias in node.names}
    # A record's recipient is masked in the same way, whenever the record is written.
    allowed = re.compile(r"notify\.(stores\.archive\.migrations\..*|errors\..*|.*\.mask)")
    ours = {name for name in imported if name.startswith("notify")}
    assert {name for name in ours if not allowed.fullmatch(name)} == set()


@pytest.mark.parametrize("schema", [1, 2, *range(8, SCHEMA)])
def test_every_schema_is_migrated_to_the_newest(store, schema):
    with store.reading() as connection:
        newest = describe(connection)
    rebuild_as(store, schema)
    assert store.version() == schema
    store.create()
    with store.reading() as connection:
        assert describe(connection) == newest


def test_a_new_migration_keeps_the_letters_and_locks_older_programs_out(
    store, tmp_path, monkeypatch
):
    store.add([dead("kept")])
    scripts = shutil.copytree(Path(migrations.__file__).parent, tmp_path / "migrations")
    shutil.copy(next_schema.__file__, scripts / "versions")
    with monkeypatch.context() as later:
        later.setattr(migrations, "files", lambda _: scripts)
        later.setattr(migrations, "NEWEST", SCHEMA + 1)
        store.create()
        assert [row.letter.id for row in store.find(DeadLetterFilter())] == ["kept"]
    with pytest.raises(StoreUnavailable, match=f"has schema {SCHEMA + 1}"):
        store.create()


def test_migrated_letters_get_the_records_that_the_archiver_gives_them(store, archive_url):
    unanswered = ({"generation": 1, "outcome": "unknown", "provider": "texts", "code": "504"},)
    later = NOW + timedelta(days=30)
    letters = [
        dead("shop:plain", labels={"order": "7", "team": "ops"}),
        dead("twice"),
        replace(dead("twice", attempts=unanswered), reason="unknown_outcome"),
        dead("replayed", labels={"order": "8"}),
        dead("replayed", generation=2, labels={"order": "9"}),
        dead("reused", generation=2),
        replace(dead("reused", attempts=unanswered), first_queued=later, dead_at=later),
        replace(dead("cancelled"), reason="cancelled"),
        replace(dead("conflict"), reason="conflict"),
        raw(),
    ]
    for letter in letters:
        store.add([letter])

    def written():
        labels = select(NOTIFICATIONS.c.id, NOTIFICATION_LABELS.c.label).join(
            NOTIFICATION_LABELS, NOTIFICATION_LABELS.c.seq == NOTIFICATIONS.c.seq
        )
        latest = select(NOTIFICATIONS.c["id", "generation", "application", "latest"])
        with closing(RecordStore(archive_url)) as records, records.reading() as connection:
            rows = [set(connection.execute(query)) for query in (labels, latest)]
            return rows, [records.get(letter.id) for letter in letters if letter.id]

    before = written()
    rebuild_as(store, 1)
    store.create()
    assert written() == before
    with store.reading() as connection:
        assert sum(connection.scalars(select(ACTIVITY.c.count))) == 6
    store.add([dead("afterwards")])

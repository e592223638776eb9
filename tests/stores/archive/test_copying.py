"""An archive that moves from one database to another, and back."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import select

from notify.batches import Batch
from notify.batches.store import BatchStore, StoredRow
from notify.core.outcomes import Reason
from notify.errors import InvalidInput, StoreUnavailable
from notify.stores.archive import SCHEMA, DeadLetterFilter, DeadLetterStore, Purge
from notify.stores.archive.copying import check_target, copy_archive, count_rows
from notify.stores.archive.schema import METADATA
from tests.support.archive.databases import on_postgresql, on_sqlite
from tests.support.archive.dead_letters import dead, raw, replayed
from tests.support.archive.postgres import PostgresServer

ALL = DeadLetterFilter(limit=None)


def ignore_progress(_: str, __: int) -> None:
    """Tell nobody."""


@pytest.fixture
def filled(store: DeadLetterStore, archive_url: str) -> DeadLetterStore:
    """Something in many tables; the last letter was deleted, and its number is not free."""
    many = [dead(f"n-{n}", labels={"team": f"t-{n % 3}", "ünï": "✓"}) for n in range(1203)]
    store.add([*many, raw(b"\x00\xff"), raw(b""), dead("last", reason=Reason.CONFLICT)])
    replayed(store, 2)
    store.store_reveal("ann", "dead show 2", 1)
    store.purge(Purge(filter=DeadLetterFilter(id="last"), open_before=None, keep=0))
    with closing(BatchStore(archive_url)) as batches:
        batches.add(Batch(name="b", rate=2.5, total=7))
        taken = batches.take("b", "me", 0)
        assert taken is not None
        batches.save(replace(taken, cursor=4), [StoredRow(number=3, id="b:3", error="no")])
    return store


@contextmanager
def other_kind(url: str, directory: Path, postgres: PostgresServer) -> Iterator[DeadLetterStore]:
    if url.startswith("postgresql"):
        with closing(DeadLetterStore(f"sqlite:///{directory}/other.sqlite3")) as opened:
            yield opened
        return
    with postgres.database(empty=True) as made, closing(DeadLetterStore(made)) as opened:
        yield opened


@pytest.fixture
def target(archive_url: str, tmp_path: Path, postgres: PostgresServer) -> Iterator[DeadLetterStore]:
    with other_kind(archive_url, tmp_path, postgres) as opened:
        yield opened


def rows(store: DeadLetterStore) -> dict[str, list[Any]]:
    with store.reading() as connection:
        return {
            table.name: sorted(map(tuple, connection.execute(select(table))), key=repr)
            for table in METADATA.sorted_tables
        }


def test_all_that_is_there_arrives(filled: DeadLetterStore, target: DeadLetterStore) -> None:
    progress: dict[str, int] = {}

    def on_progress(table: str, more: int) -> None:
        progress[table] = progress.get(table, 0) + more

    copied = copy_archive(filled, target, on_progress)
    assert copied == count_rows(filled) == count_rows(target)
    assert progress == {name: number for name, number in copied.items() if number}
    assert (copied["dead_letters"], copied["batch_rows"]) == (1205, 1)
    assert rows(target) == rows(filled)
    assert target.find(ALL) == filled.find(ALL)
    assert target.version() == SCHEMA


def test_numbers_of_what_was_deleted_are_not_given_again(
    filled: DeadLetterStore, target: DeadLetterStore
) -> None:
    copy_archive(filled, target, ignore_progress)
    for each in (filled, target):
        each.add([dead("next")])
    assert target.get("next")[0].seq == filled.get("next")[0].seq == 1207
    target.store_reveal("ann", "dead show 3", 1)
    assert len(target.reveals(10)) == 2


def test_a_copy_of_a_copy(filled: DeadLetterStore, target: DeadLetterStore, tmp_path: Path) -> None:
    copy_archive(filled, target, ignore_progress)
    with closing(DeadLetterStore(f"sqlite:///{tmp_path}/third.sqlite3")) as third:
        copy_archive(target, third, ignore_progress)
        assert rows(third) == rows(filled)


def test_a_copy_that_is_interrupted_has_left_nothing(
    filled: DeadLetterStore, target: DeadLetterStore
) -> None:
    def stop(table: str, _: int) -> None:
        if table == "dead_labels":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        copy_archive(filled, target, stop)
    assert target.count(ALL) == 0
    check_target(target)
    copy_archive(filled, target, ignore_progress)
    assert target.count(ALL) == 1205


def test_what_is_added_meanwhile_stays_behind(
    filled: DeadLetterStore, target: DeadLetterStore, archive_url: str
) -> None:
    def add_more(table: str, _: int) -> None:
        if table in ("dead_letters", "dead_labels"):
            with closing(DeadLetterStore(archive_url)) as writer:
                writer.add([dead("meanwhile", labels={"a": "b"})])

    copy_archive(filled, target, add_more)
    assert (target.count(ALL), filled.count(ALL)) == (1205, 1206)
    assert target.count(DeadLetterFilter(labels=(("a", "b"),))) == 0


def test_a_target_that_is_not_empty(filled: DeadLetterStore, target: DeadLetterStore) -> None:
    target.create()
    check_target(target)
    target.add([dead("there")])
    for use in (
        lambda: check_target(target),
        lambda: copy_archive(filled, target, ignore_progress),
    ):
        with pytest.raises(
            InvalidInput, match=r"not empty.* 1 in dead_letters, 1 in delivery_sums, 1 in notif"
        ):
            use()
    assert target.count(ALL) == 1


def test_onto_itself(filled: DeadLetterStore) -> None:
    with pytest.raises(InvalidInput, match="not empty"):
        copy_archive(filled, filled, ignore_progress)


def test_a_target_of_a_newer_schema(filled: DeadLetterStore, target: DeadLetterStore) -> None:
    target.create()
    with target.writing() as connection:
        connection.exec_driver_sql("UPDATE alembic_version SET version_num = '99'")
    with pytest.raises(StoreUnavailable, match="schema 99"):
        copy_archive(filled, target, ignore_progress)


@on_sqlite
def test_a_row_that_does_not_fit(filled: DeadLetterStore, target: DeadLetterStore) -> None:
    """SQLite keeps no lengths; the message says where, and not what."""
    with filled.writing() as connection:
        connection.exec_driver_sql(f"UPDATE dead_letters SET id = '{'x' * 200}' WHERE seq = 700")
    with pytest.raises(StoreUnavailable, match=r"dead_letters, rows 501 to 1000: .*nothing") as e:
        copy_archive(filled, target, ignore_progress)
    assert "xxx" not in str(e.value)
    assert target.count(ALL) == 0


@on_sqlite
def test_texts_that_only_sqlite_takes(filled: DeadLetterStore, target: DeadLetterStore) -> None:
    with filled.writing() as connection:
        connection.exec_driver_sql("UPDATE reveals SET what = 'a' || char(0) || 'b'")
    copy_archive(filled, target, ignore_progress)
    assert target.reveals(1)[0].what == "a\N{REPLACEMENT CHARACTER}b"


@on_postgresql
def test_a_server_that_is_impatient(
    filled: DeadLetterStore, target: DeadLetterStore, archive_url: str
) -> None:
    with filled.writing() as connection:
        name = archive_url.rpartition("/")[2]
        connection.exec_driver_sql(f"ALTER DATABASE {name} SET statement_timeout = '30ms'")
    with closing(DeadLetterStore(archive_url)) as impatient, impatient.snapshot() as connection:
        connection.exec_driver_sql("SELECT pg_sleep(0.1)")

"""Archives without tables, with those of this program, and with those of another."""

from collections.abc import Iterator
from contextlib import closing

import pytest
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

from notify.errors import StoreUnavailable
from notify.stores.archive import SCHEMA, DeadLetterFilter, DeadLetterStore
from notify.stores.archive.schema import METADATA
from tests.support.archive.dead_letters import NOW


@pytest.fixture
def empty(empty_url: str) -> Iterator[DeadLetterStore]:
    with closing(DeadLetterStore(empty_url)) as opened:
        yield opened


def test_it_has_the_tables_that_the_code_describes(empty: DeadLetterStore) -> None:
    assert empty.version() is None
    empty.create()
    assert empty.version() == SCHEMA
    empty.check()
    with empty.reading() as connection:
        context = MigrationContext.configure(connection)
        assert compare_metadata(context, METADATA) == []


@pytest.mark.parametrize("number", [SCHEMA + 1, 99])
def test_a_newer_archive_is_left_alone(store: DeadLetterStore, number: int) -> None:
    with store.writing() as connection:
        connection.exec_driver_sql(f"UPDATE alembic_version SET version_num = '{number}'")
    with pytest.raises(StoreUnavailable, match=f"schema {number}, and this program knows only"):
        store.create()
    assert store.version() == number


def test_a_version_that_nobody_knows(store: DeadLetterStore) -> None:
    with store.writing() as connection:
        connection.exec_driver_sql("UPDATE alembic_version SET version_num = 'abc'")
    with pytest.raises(StoreUnavailable, match="not written by this program"):
        store.create()


def test_reading_needs_no_lock(store: DeadLetterStore, archive_url: str) -> None:
    """What only looks something up does not wait for a writer."""
    with (
        closing(DeadLetterStore(archive_url)) as other,
        store.writing(),
    ):
        other.create()
        assert other.find(DeadLetterFilter(since=NOW)) == []

"""Today's programs work on an archive to which a later release has only added things."""

from contextlib import closing

import pytest

from notify.errors import StoreUnavailable
from notify.stores.archive import SCHEMA, DeadLetterFilter, DeadLetterStore
from notify.stores.archive.copying import copy_archive
from notify.stores.archive.migrations import additions
from notify.stores.archive.migrations.additions import Addition
from notify.stores.archive.records import RecordStore
from tests.support.archive.dead_letters import dead

KNOWN = additions.ADDITIONS[-1].number
LATER = (
    Addition(
        number=KNOWN + 1,
        table="remarks",
        kind="table",
        statement="CREATE TABLE remarks (id TEXT PRIMARY KEY)",
    ),
    *(
        Addition(
            number=KNOWN + n,
            table=table,
            kind="column",
            name="remark",
            statement=f"ALTER TABLE {table} ADD COLUMN remark TEXT NOT NULL DEFAULT ''",
        )
        for n, table in enumerate(("dead_letters", "notifications"), 2)
    ),
    Addition(
        number=KNOWN + 4,
        table="notifications",
        kind="index",
        name="notifications_remark",
        statement="CREATE INDEX notifications_remark ON notifications (remark)",
    ),
)


def as_the_later_release(store):
    with pytest.MonkeyPatch.context() as later:
        later.setattr(additions, "ADDITIONS", (*additions.ADDITIONS, *LATER))
        store.create()
        with store.reading() as connection:
            assert additions.are_complete(connection)


@pytest.fixture
def store(archive_url):
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.add([dead("before")])
        as_the_later_release(opened)
        yield opened


def test_it_is_opened_written_and_read_and_can_be_upgraded_again(store):
    store.create()
    store.check()
    store.add([dead("after")])
    assert store.version() == SCHEMA
    assert {row.letter.id for row in store.find(DeadLetterFilter())} == {"before", "after"}
    assert [each.state for each in RecordStore(store).get("after")] == ["failed"]
    as_the_later_release(store)


def test_a_copy_that_would_miss_the_later_data_is_refused(store, tmp_path):
    store.create()
    problem = f"has addition {KNOWN + 4}, and this program knows only {KNOWN}"
    with closing(DeadLetterStore(f"sqlite:///{tmp_path}/copy")) as target:
        with pytest.raises(StoreUnavailable, match=f"{problem}: copy it"):
            copy_archive(store, target, lambda *_: None)
        assert target.count(DeadLetterFilter()) == 0
    assert store.version() == SCHEMA


def test_the_additions_are_numbered_in_order():
    assert [each.number for each in additions.ADDITIONS] == [*range(1, KNOWN + 1)]

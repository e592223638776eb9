"""Batches of schedules, in the archive's database."""

from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest

from notify.batches import Batch
from notify.batches.batch import PUBLISHED
from notify.batches.store import BatchStore, StoredRow


@pytest.fixture
def batches(archive_url: str) -> Iterator[BatchStore]:
    with closing(BatchStore(archive_url)) as opened:
        opened.create()
        yield opened


def test_what_a_schedule_began_is_forgotten_once_it_is_over(batches: BatchStore) -> None:
    own = {"schedule": "x"}
    for name, source in (("over", own), ("under-way", own), ("file", {"path": "x"})):
        batches.add(Batch(name=name, source=source))
    for name in ("over", "file"):
        taken = batches.take(name, "me", 10)
        assert taken is not None
        batches.save(taken, [StoredRow(number=1, id="x", error="x")])
        assert batches.release(taken, PUBLISHED)
    now = datetime.now(UTC)
    assert batches.purge(now - timedelta(minutes=1)) == 0
    assert batches.purge(now + timedelta(minutes=1)) == 1
    found = [batches.find(name) is not None for name in ("over", "under-way", "file")]
    assert found == [False, True, True]
    assert (batches.errors("over"), batches.errors("file")) == ({}, {"x": 1})

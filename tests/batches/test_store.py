"""What the archive's database keeps of batches."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from notify.batches import Batch
from notify.batches.batch import PUBLISHED
from notify.batches.replay_rules import ReplayRequest
from notify.batches.store import BatchStore, StoredRow
from notify.stores.archive import DeadLetterFilter

pytestmark = pytest.mark.essential


@pytest.fixture
def batches(archive_url: str) -> Iterator[BatchStore]:
    with closing(BatchStore(archive_url)) as opened:
        opened.create()
        yield opened


def test_the_stored_fingerprint_of_a_replay_is_the_same_in_every_version() -> None:
    """Otherwise the same command would not resume a replay that an update interrupted."""
    request = ReplayRequest(wanted=DeadLetterFilter(reason="x"), actor="a", times=("s",))
    # Until 0.9.0, a replay without a priority was stored as one with the priority normal.
    stored = "5e08ddfb5447799f48935828a32f60ff0cd386d2e37399b58371d80c9d7631bd"
    assert replace(request, priority="normal").fingerprint == stored
    assert request.has_begun(Batch(name="x", source={"replay": {}}, fingerprint=stored))
    assert request.fingerprint == replace(request, priority="own").fingerprint != stored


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


def test_a_batch_is_added_with_its_last_heartbeat(batches: BatchStore) -> None:
    heartbeat = datetime(2026, 3, 1, 9, 30, 0, 250, tzinfo=UTC)
    batches.add(Batch(name="copied", source={"path": "x"}, beat_at=heartbeat))
    assert batches.get("copied").beat_at == heartbeat

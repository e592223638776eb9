"""What the configured retention dooms, and how quietly it goes."""

import threading
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from queue import SimpleQueue
from typing import Any
from unittest.mock import Mock, patch

import pytest

from notify.archiver import retention
from notify.archiver.mover import LARGEST_BATCH
from notify.batches.batch import PAUSED, PUBLISHED, Batch
from notify.batches.store import BatchStore, StoredRow
from notify.config import ArchiveSettings, load_settings
from notify.core.outcomes import Reason
from notify.runtime.telemetry.jobs import Jobs
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from notify.stores.archive.actions import list_actions, store_action
from notify.stores.archive.database import Database
from tests.support.archive.dead_letters import dead
from tests.support.archive.records import sent
from tests.support.configs import EMAIL, write

pytestmark = pytest.mark.essential

NOW = datetime.now(UTC)
DAY = timedelta(days=1)


@pytest.fixture
def filled(store: DeadLetterStore) -> DeadLetterStore:
    """A letter of each of the last 12 tens of days, every second one refused, by email."""
    for n in range(12):
        changes: dict[str, Any] = {"reason": Reason.REFUSED, "channel": "email"} if n % 2 else {}
        store.add([dead(f"n-{n}", dead_at=NOW - 10 * n * DAY, **changes)])
    return store


def never() -> bool:
    return False


@pytest.mark.parametrize(
    ("values", "left"),
    [
        ({}, range(12)),
        ({"keep": "55d"}, range(6)),
        ({"keep": "10d"}, range(4)),
        ({"keep": "10d", "keep_open": "1d"}, range(2)),
    ],
)
@pytest.mark.promise
def test_what_is_left(filled: DeadLetterStore, values: dict[str, Any], left: Any) -> None:
    settings = ArchiveSettings.model_validate(values)
    plans = retention.plans(settings, NOW)
    purgeable = sum(filled.count_purgeable(*plans).values()) if plans else 0
    assert retention.purge(filled, settings, NOW, never) == purgeable == 12 - len(left)
    found = filled.find(DeadLetterFilter())
    assert [row.letter.id for row in found] == [f"n-{n}" for n in left]


def test_the_newest_are_kept_beside_an_age(store: DeadLetterStore) -> None:
    store.add([dead(f"n-{n}", dead_at=NOW - timedelta(hours=n)) for n in range(1200)])
    settings = ArchiveSettings.model_validate({"keep": "45d", "keep_most": 1000})
    asked: list[int] = []

    def stop() -> bool:
        asked.append(store.count(DeadLetterFilter()))
        return False

    retention.purge(store, settings, NOW, stop)
    # What is open and younger than keep_open stays, however many there are.
    assert store.count(DeadLetterFilter()) == 1000
    assert asked


def test_it_ends_when_it_is_told_to(store: DeadLetterStore) -> None:
    store.add([dead(f"n-{n}", dead_at=NOW - 90 * DAY) for n in range(700)])
    settings = ArchiveSettings.model_validate({"keep": "45d"})
    assert retention.purge(store, settings, NOW, lambda: True) == 500
    assert store.count(DeadLetterFilter()) == 200


def test_the_background_thread_purges_and_reports(
    filled: DeadLetterStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(retention, "FIRST_DELAY", 0.0)
    settings = ArchiveSettings.model_validate({"keep": "55d"})
    purged: SimpleQueue[int] = SimpleQueue()
    stop = threading.Event()
    with Jobs({"retention": retention.purging(filled, settings, stop, purged.put)}, stop):
        assert purged.get(timeout=20) == 6
    assert filled.count(DeadLetterFilter()) == 6


@pytest.mark.parametrize(
    ("url", "pauses"), [("postgresql://nowhere/x", [0.01, 0.25]), ("sqlite://", [0.1, 0.25])]
)
def test_pauses_follow_the_work_and_let_sqlites_other_writers_in(url, pauses) -> None:
    stop = Mock()
    with patch.object(retention, "time", Mock(monotonic=Mock(side_effect=[0, 0.04, 1, 9, 10]))):
        pause = retention.pausing(Database(url), stop)
        pause(), pause()
    assert [each.args[0] for each in stop.wait.mock_calls] == pauses


def test_a_purge_deletes_more_in_one_turn_than_the_archiver_writes(records) -> None:
    records.add(sent(f"n-{n}") for n in range(LARGEST_BATCH + 1))
    assert records.purge(NOW + DAY, stop=lambda: True) == LARGEST_BATCH + 1


def test_the_audit_log_is_purged_only_if_it_has_a_retention(store: DeadLetterStore) -> None:
    later = NOW + 100 * DAY
    store.store_reveal("ada", "a letter", 1)
    for subject, at in (("old", NOW), ("new", later)):
        store_action(store, "ada", "batch pause", subject, "", at)
    for values, left in (({}, ["new", "a letter", "old"]), ({"keep_audit": "90d"}, ["new"])):
        retention.purge(store, ArchiveSettings.model_validate(values), later, never)
        entries, _ = list_actions(store, limit=10)
        assert [each.subject for each in entries] == left


def test_a_batch_stays_until_it_has_ended_and_has_no_letter(store: DeadLetterStore) -> None:
    batches = BatchStore(store)
    store.add([dead("failed:1", dead_at=NOW)])
    for name, state in (("sent", PUBLISHED), ("failed", PUBLISHED), ("paused", PAUSED)):
        batches.add(Batch(name=name, source={"path": "x"}))
        taken = batches.take(name, "me", 10)
        batches.save(taken, [StoredRow(number=n, id=f"own-{n}", error=None) for n in range(1, 6)])
        batches.release(taken, state)
    batches.begin(Batch(name="replay", source={"replay": "x"}, state=PUBLISHED), DeadLetterFilter())
    batches.record_results([replace(batches.letters("replay")[0], result="sent")])

    def left(**values: str) -> set[str]:
        with patch("notify.stores.archive.history._PAGE", 2):
            retention.purge(store, ArchiveSettings.model_validate(values), NOW + 100 * DAY, never)
        return {each.name for each in batches.latest(10)}

    assert left() == left(keep_batches="200d") == {"sent", "failed", "paused", "replay"}
    assert left(keep_batches="90d") == {"failed", "paused", "replay"}
    assert left(keep_batches="90d", keep="90d") == {"paused"}
    assert len([*batches.stored_rows("paused")]) == 5


def test_purging_begins_once_an_invalid_channel_is_fixed(filled, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(retention, "FIRST_DELAY", 0.0)
    monkeypatch.setattr(retention, "_ROUND", 0.01)
    files = {"notify.toml": '[archive]\nkeep = "55d"', "channels/email.toml": "wrong = 1"}
    settings = load_settings(write(tmp_path, files), {})
    purged, stop = SimpleQueue(), threading.Event()
    job = retention.purging_when_valid(filled, settings, stop, purged.put)
    with Jobs({"retention": job}, stop):
        assert not stop.wait(0.3)
        assert filled.count(DeadLetterFilter()) == 12

        (tmp_path / "channels/email.toml").write_text(EMAIL)

        assert purged.get(timeout=20) == 6

"""A small batch of plain records needs one commit, and leaves all other work to the jobs."""

from contextlib import closing
from datetime import UTC, datetime

import pytest

from notify.archiver.changes import record_checkpoint
from notify.archiver.health import is_archive_restored
from notify.archiver.mover import SMALL_BATCH, move_batch
from notify.config import load_settings
from notify.core.lifecycle.record import State
from notify.core.storage.archive_meta import CHECKPOINT, LAST_RECORD
from notify.errors import LedgerUnavailable
from notify.stores import Stores
from notify.stores.archive import RecordStore
from notify.stores.archive.meta import read_meta
from notify.stores.archive.records.results import has_unjudged, update_results
from tests.support.archive.dead_letters import record_sent, sms
from tests.support.archive.records import sent

pytestmark = pytest.mark.broker


@pytest.fixture
def stores(deployment, archive_url):
    """An archive in use, whose jobs have no work."""
    environ = deployment.environ | {"NOTIFY_ARCHIVE_URL": archive_url}
    with Stores(load_settings(environ["NOTIFY_CONFIG"], environ)) as opened:
        move(opened, sms("first"))
        run_jobs(opened)
        yield opened


def move(stores, *notifications):
    for each in notifications:
        record_sent(stores.ledger, each)
    assert move_batch(stores.stream, stores.database, sync=stores.change_sync) == len(notifications)


def run_jobs(stores):
    update_results(stores.database, 86400)
    record_checkpoint(stores.change_sync, stores.database)


def jobs_with_work(stores):
    meta = read_meta(stores.database)
    checkpoints = {meta[CHECKPOINT], stores.change_sync.records_checkpoint()}
    found = {"results": has_unjudged(meta), "checkpoints": checkpoints != {meta[LAST_RECORD]}}
    return {name for name, has_work in found.items() if has_work}


def add_routed_run(stores):
    now = datetime.now(UTC)
    made = {"outcome": "event", "reason": "message", "detail": "sms", "code": "run:sms"}
    fields = {"state": State.ROUTED, "channel": "person", "attempts": (made,)}
    with closing(RecordStore(stores.settings.archive.url)) as another_process:
        another_process.add([sent("run", created_at=now, changed_at=now, **fields)])


def test_only_a_small_batch_leaves_no_work_for_the_jobs(stores):
    commits = []
    stores.database.on_write(lambda: commits.append(1))
    move(stores, sms("a"), sms("b"))
    assert (len(commits), jobs_with_work(stores)) == (1, set())

    move(stores, *(sms(f"n-{n}") for n in range(SMALL_BATCH + 1)))
    assert jobs_with_work(stores) == {"results", "checkpoints"}


def test_a_runs_changes_are_still_judged(stores):
    add_routed_run(stores)
    move(stores, sms("after-the-run"))
    assert jobs_with_work(stores) == {"results"}
    run_jobs(stores)
    run_jobs(stores)
    assert stores.records.get("run")[0].result == "pending"

    move(stores, sms("plain"), sms("run:sms").evolve(labels={"notify.run": "run"}))
    assert jobs_with_work(stores) == {"results"}
    run_jobs(stores)
    assert stores.records.get("run")[0].result == "reached"


@pytest.mark.promise
def test_new_records_do_not_hide_that_the_archive_was_restored(stores):
    checkpoint = read_meta(stores.database)[CHECKPOINT]
    stores.change_sync.store_records_checkpoint(checkpoint + 1)
    for id in "abc":
        move(stores, sms(id))
    assert read_meta(stores.database)[CHECKPOINT] == checkpoint
    assert is_archive_restored(stores)


@pytest.mark.parametrize("failing", ["records_checkpoint", "store_records_checkpoint"])
def test_records_move_although_the_checkpoint_in_redis_fails(stores, monkeypatch, failing):
    def refuse(*_):
        raise LedgerUnavailable("Redis is down or full")

    with monkeypatch.context() as patched:
        patched.setattr(stores.change_sync, failing, refuse)
        move(stores, sms("a"))
    assert len(stores.stream) == 0
    assert "checkpoints" in jobs_with_work(stores)
    run_jobs(stores)
    assert jobs_with_work(stores) == set()

"""Nothing is lost and nothing is doubled, whatever goes away at whatever moment."""

import signal
import threading
from pathlib import Path

import pytest

from notify.local.servers import PrivateServers
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from tests.stores.archive.rabbit import Rabbit
from tests.stores.archive.running import FaultyStore, Outage, archiving
from tests.stores.archive.waiting import ALL, letters, until_archived, until_empty
from tests.support.archive.databases import on_sqlite
from tests.support.forking import run_python
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker


@pytest.mark.promise
def test_killed_between_commit_and_acknowledgement(
    rabbit: Rabbit, store: DeadLetterStore, archive_url: str
) -> None:
    rabbit.kill(letters(300))
    command = ["-m", "tests.stores.archive.killed", rabbit.url]
    for _ in range(4):
        killed = run_python(*command, archive_url)
        assert killed.returncode == -signal.SIGKILL
    assert 60 <= store.count(ALL) < 300
    with archiving(rabbit.url, store=store):
        until_archived(store, 300)
        until_empty(rabbit)
    rows = store.find(ALL)
    assert sorted(str(row.letter.id) for row in rows) == sorted(f"n-{n}" for n in range(300))
    assert {row.count for row in rows} == {1}


@on_sqlite
def test_a_store_slower_than_the_heartbeat(rabbit: Rabbit, store: DeadLetterStore) -> None:
    slow = FaultyStore(store, lambda: threading.Event().wait(4.5))
    rabbit.kill(letters(10))
    with archiving(rabbit.url, store=slow, heartbeat=2) as running:
        until_archived(store, 10)
        until_empty(rabbit)
    assert slow.additions == 1
    assert running.statuses.count("connecting to RabbitMQ") == 1


def test_a_store_that_goes_away_and_comes_back(
    rabbit: Rabbit, store: DeadLetterStore, caplog: pytest.LogCaptureFixture
) -> None:
    outage = Outage()
    faulty = FaultyStore(store, outage)
    rabbit.kill(letters(100))
    with archiving(rabbit.url, store=faulty, batch_size=20) as running:
        running.until("waiting for the archive")
        eventually(lambda: rabbit.ready() == 100, "all letters are back in RabbitMQ")
        eventually(lambda: faulty.additions >= 3, "the store is tried again")
        assert rabbit.ready() == 100
        assert rabbit.consumers() == 0
        outage.over.set()
        until_archived(store, 100)
        until_empty(rabbit)
    assert running.statuses.count("connecting to RabbitMQ") == 2
    deliveries = [row.letter.headers.get("x-delivery-count", 0) for row in store.find(ALL)]
    assert max(deliveries) <= 1
    assert caplog.text.count("archive is unavailable") == 1


def test_a_store_that_is_away_at_the_start(rabbit: Rabbit, tmp_path: Path) -> None:
    blocker = tmp_path / "var"
    directory = blocker / "db"
    blocker.mkdir()
    late = DeadLetterStore(f"sqlite:///{directory}/archive.sqlite3")
    directory.rmdir()
    rabbit.kill(letters(1))
    with archiving(rabbit.url, store=late) as running:
        running.until("waiting for the archive")
        assert rabbit.consumers() == 0
        directory.mkdir()
        eventually(lambda: running.statuses[-1].startswith("archiving"), "it archives")
        until_archived(late, 1)
    late.close()


@on_sqlite
def test_a_broker_that_is_killed_and_restarts(
    rabbit: Rabbit, store: DeadLetterStore, restartable: PrivateServers
) -> None:
    with archiving(rabbit.url, store=store, heartbeat=2) as running:
        rabbit.kill(letters(5, "before"))
        until_archived(store, 5)
        restartable.restart_broker(kill=True)
        rabbit.kill(letters(5, "after"))
        until_archived(store, 10)
        until_empty(rabbit)
    assert any("RabbitMQ is unavailable" in status for status in running.statuses)
    assert store.count(DeadLetterFilter(reason="recipient_refused")) == 10

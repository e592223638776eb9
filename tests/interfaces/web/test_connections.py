"""A process opens one connection of each kind, and only when it needs it."""

import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from sqlalchemy import Engine

from notify.config import Settings, load_settings
from notify.errors import StoreUnavailable
from notify.lookup.queues import read_queues
from notify.operations.cancelling.by_selector import CancelRequest, cancel
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, database
from notify.stores.broker import Publisher
from notify.web.api.app import build_api
from notify.web.console.app import build_console
from notify.web.services import open_services
from tests.support.deployment import ROOT

PARTS = (
    *("publisher", "redis", "ledger", "limits", "suppressions", "admissions", "sessions"),
    *("stream", "database", "dead_letters", "records"),
)


@pytest.fixture
def archive(tmp_path: Path) -> Path:
    return tmp_path / "archive.sqlite3"


@pytest.fixture
def settings(archive: Path) -> Settings:
    return load_settings(ROOT / "config", environ={"NOTIFY_ARCHIVE_URL": f"sqlite:///{archive}"})


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> list[type]:
    """The class of every Redis client, SQL engine and publisher that is created."""
    found: list[type] = []

    def count(kind: type, owner: object, name: str) -> None:
        original = getattr(owner, name)

        def counted(*arguments, **options):
            found.append(kind)
            return original(*arguments, **options)

        monkeypatch.setattr(owner, name, counted)

    count(redis.Redis, redis.Redis, "__init__")
    count(Publisher, Publisher, "__init__")
    count(Engine, database, "create_engine")
    return found


def test_the_api_and_the_console_share_their_connections(settings: Settings, opened: list) -> None:
    with open_services(settings) as services:
        build_api(services)
        build_console(services)
        for _ in ("start", "reload"):
            assert all(getattr(services.stores, name) is not None for name in PARTS)
            assert services.batches.latest(1) == services.replays.batches.latest(1) == []
            services.adopt(settings)
    assert opened.count(Engine) == opened.count(Publisher) == 1
    # The second client belongs to the schedules, and decodes invalid UTF-8 differently.
    assert opened.count(redis.Redis) == 2


@pytest.mark.broker
@pytest.mark.redis
def test_cancelling_and_reading_the_queues_open_no_further_client(deployment, opened) -> None:
    with open_services(deployment.settings) as services:
        request = CancelRequest(kind="label", value="order=7", by="ada")
        assert cancel(services.stores, services.schedules, request, dry_run=False).done
        assert read_queues(services.stores).alarms == []
    assert (opened.count(redis.Redis), opened.count(Engine)) == (2, 1)


def test_only_what_is_used_is_opened(settings: Settings, opened: list, archive: Path) -> None:
    with Stores(settings) as stores:
        assert opened == []
        assert stores.ledger is stores.ledger
    assert opened == [redis.Redis]
    assert not archive.exists()


def test_concurrent_threads_get_the_same_stores(settings: Settings, opened: list) -> None:
    start = threading.Barrier(8)

    def use(_: int) -> tuple[int, ...]:
        start.wait()
        return tuple(id(getattr(stores, name)) for name in reversed(PARTS))

    with Stores(settings) as stores, ThreadPoolExecutor(start.parties) as pool:
        assert len(set(pool.map(use, range(start.parties)))) == 1
    assert sorted(each.__name__ for each in opened) == ["Engine", "Publisher", "Redis"]


def test_an_unavailable_archive_is_tried_again(settings: Settings, archive: Path) -> None:
    archive.mkdir()
    with Stores(settings) as stores:
        with pytest.raises(StoreUnavailable):
            stores.dead_letters.count(DeadLetterFilter())
        archive.rmdir()
        assert stores.dead_letters.count(DeadLetterFilter()) == 0

"""A Redis that somebody else runs: without CONFIG, or with a user that may do little."""

import re
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from notify.config import Settings
from notify.maintenance.doctor import redis_server
from notify.maintenance.doctor.checks import Severity
from notify.stores import Stores
from notify.stores.ledger import Ledger
from notify.stores.redis.connection import SharedRedis
from notify.stores.redis.durability import wait_for_fsync
from tests.support.deployment import Deployment, sms
from tests.support.redis.relay import Relay
from tests.support.redis.replicas import Server, server

pytestmark = pytest.mark.redis

DURABLE = ("--appendonly", "yes")
WITHOUT = ("--rename-command", "CONFIG", "")


@pytest.fixture
def hosted(tmp_path: Path) -> Iterator[Server]:
    with server(tmp_path / "hosted", *DURABLE, *WITHOUT) as running:
        yield running


def problems(url: str, **options: bool) -> list[str]:
    with closing(Ledger(SharedRedis(url), **options)) as ledger:
        return ledger.check()


def test_it_is_asked_by_info(hosted: Server) -> None:
    assert problems(hosted.url) == []


def test_what_is_wrong_is_said_all_the_same(tmp_path: Path) -> None:
    with server(tmp_path / "cache", "--maxmemory-policy", "allkeys-lru", *WITHOUT) as cache:
        found = problems(cache.url)
        assert problems(cache.url, assume_noeviction=True) == found
    assert [problem.split(",")[0] for problem in found] == [
        "Redis: maxmemory-policy must be noeviction",
        "Redis: appendonly must be yes",
    ]


def test_a_user_needs_info_and_no_config(tmp_path: Path) -> None:
    with server(tmp_path / "own", *DURABLE) as own:
        url = own.url.replace("//", "//ada:secret@")
        own.client.acl_setuser("ada", True, passwords=["+secret"], keys="*", categories=["+@all"])
        own.client.acl_setuser("ada", True, commands=["-config"])
        assert problems(url) == []
        own.client.acl_setuser("ada", True, commands=["-info"])
        (found,) = problems(url)
    assert "neither INFO nor CONFIG GET tells maxmemory-policy" in found
    assert "+info" in found


class Secretive(Relay):
    """Hides every field of INFO but ``aof_enabled``, by changing its first letter."""

    def edit(self, reply: bytes) -> bytes:
        if not re.search(rb"# [A-Z]\w+\r\n", reply):
            return reply
        return re.sub(rb"(?m)^(?!aof_enabled:|txt:)\w(?=\w+:)", b"X", reply)


@pytest.mark.parametrize("assumed", [False, True])
def test_info_may_lack_its_fields(hosted: Server, assumed: bool) -> None:
    with Secretive(hosted.url) as relay:
        redis = {"url": relay.url, "assume_noeviction": assumed, "timeout": 20}
        settings = Settings.model_validate({"redis": redis})
        with Stores(settings) as stores:
            refusals, health = stores.ledger.check(), stores.ledger.health()
            wait_for_fsync(stores.redis, marker="probe")
        findings = redis_server.check(redis_server.gather(settings))
    assert (health.used_bytes, health.fill) == (0, 0)
    assert ["redis.assume_noeviction" in each for each in refusals] == ([] if assumed else [True])
    found = {each.check.name: each.severity for each in findings}
    assert found["redis-memory"] is found["redis-version"] is Severity.NOTE
    assert found["redis-eviction"] is (Severity.NOTE if assumed else Severity.CRITICAL)


@pytest.mark.broker
def test_worker_and_beat_start_and_deliver(
    hosted: Server, deploy: Callable[..., Deployment]
) -> None:
    deployment = deploy()
    deployment.environ["NOTIFY_REDIS_URL"] = hosted.url
    deployment.worker()
    notification = sms()
    deployment.send(notification)
    assert deployment.sandbox.wait_for(1, 20)[0].id == notification.id
    deployment.until_logged(deployment.start("beat"), '"event":"leading"')

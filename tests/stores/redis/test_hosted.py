"""A Redis that somebody else runs: without CONFIG, or with a user that may do little."""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from notify.ledger import Ledger
from notify.redis_client.connection import SharedRedis
from tests.support.deployment import Deployment, sms
from tests.support.redis.replicas import Server, server

pytestmark = pytest.mark.redis

DURABLE = ("--appendonly", "yes")
WITHOUT = ("--rename-command", "CONFIG", "")


@pytest.fixture
def hosted(tmp_path: Path) -> Iterator[Server]:
    with server(tmp_path / "hosted", *DURABLE, *WITHOUT) as running:
        yield running


def problems(url: str) -> list[str]:
    with closing(Ledger(SharedRedis(url))) as ledger:
        return ledger.check()


def test_it_is_asked_by_info(hosted: Server) -> None:
    assert problems(hosted.url) == []


def test_what_is_wrong_is_said_all_the_same(tmp_path: Path) -> None:
    with server(tmp_path / "cache", "--maxmemory-policy", "allkeys-lru", *WITHOUT) as cache:
        found = problems(cache.url)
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

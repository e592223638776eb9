"""Redis away, frozen, full, read-only or closed to us: one error, in time, without values."""

import os
import signal
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from urllib.parse import urlsplit

import pytest
import redis

from notify.errors import LedgerUnavailable
from notify.local.servers import PrivateServers
from notify.stores.ledger import Claimed, Ledger
from notify.stores.redis.connection import SharedRedis
from tests.support.plugins.budgets import check_budget
from tests.support.redis.ledger_driver import ID, LedgerDriver
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis

CLAIM = Claimed(owner="me", generation=1, attempt=1)
WRITES: dict[str, Callable[[LedgerDriver], object]] = {
    "claim": lambda driver: driver.claim(),
    "settle sent": lambda driver: driver.record(CLAIM, "sent"),
    "settle dead": lambda driver: driver.record(CLAIM, "dead"),
    "replay": lambda driver: driver.replay(2),
    "probe": lambda driver: driver.ledger.probe(),
    "record_progress": lambda driver: driver.ledger.record_progress("q", 1),
}
READS: dict[str, Callable[[LedgerDriver], object]] = {
    "clear": lambda driver: driver.ledger.mark_published(ID, 1, 1),
    "record": lambda driver: driver.ledger.record(ID),
    "progress": lambda driver: driver.ledger.progress(["q"]),
    "now": lambda driver: driver.ledger.now(),
    "check": lambda driver: driver.ledger.check(),
}
ALL = WRITES | READS


def refusal(
    driver: LedgerDriver, act: Callable[[LedgerDriver], object], seconds: float = 1.0
) -> str:
    """The error's text, which tells nothing of the notification."""
    started = time.monotonic()
    with pytest.raises(LedgerUnavailable) as raised:
        act(driver)
    check_budget(time.monotonic() - started, seconds)
    text = str(raised.value)
    assert text.startswith("Redis: ")
    for value in (
        ID,
        driver.notification.recipient,
        driver.notification.content_hash,
        "me",
        "wr0ng",
    ):
        assert value not in text.split()
    return text


@contextmanager
def setting(raw: redis.Redis, name: str, value: str) -> Iterator[None]:
    before = str(raw.config_get(name)[name] or "")
    raw.config_set(name, value)
    try:
        yield
    finally:
        raw.config_set(name, before)


@pytest.mark.budgeted
@pytest.mark.parametrize("act", ALL.values(), ids=list(ALL))
def test_a_refused_connection(act: Callable[[LedgerDriver], object], raw: redis.Redis) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    driver = LedgerDriver(Ledger(SharedRedis(f"redis://127.0.0.1:{port}", 1)), raw, "notify")
    refusal(driver, act)
    driver.ledger.close()


@pytest.mark.budgeted
@pytest.mark.parametrize("act", ALL.values(), ids=list(ALL))
def test_a_frozen_server(
    act: Callable[[LedgerDriver], object],
    raw: redis.Redis,
    redis_url: str,
    restartable_redis: PrivateServers,
) -> None:
    """Over a connection that is open, and over one that is not yet."""
    driver = LedgerDriver(Ledger(SharedRedis(redis_url, 0.3)), raw, "frozen")
    driver.ledger.now()
    os.kill(restartable_redis.redis_pid, signal.SIGSTOP)
    try:
        assert "Timeout" in refusal(driver, act, 0.7)
        assert "Timeout" in refusal(driver, act, 0.7)
    finally:
        os.kill(restartable_redis.redis_pid, signal.SIGCONT)
    driver.ledger.now()
    driver.ledger.close()


def url_without_password(raw: redis.Redis) -> str:
    options = raw.connection_pool.connection_kwargs
    return f"redis://{options['host']}:{options['port']}/{options['db']}"


@pytest.mark.budgeted
@pytest.mark.parametrize("act", WRITES.values(), ids=list(WRITES))
def test_a_full_server_takes_no_claims_but_answers(
    act: Callable[[LedgerDriver], object],
    driver: LedgerDriver,
    raw: redis.Redis,
    restartable_redis: PrivateServers,
) -> None:
    with setting(raw, "maxmemory", "1"):
        assert "OutOfMemory" in refusal(driver, act) or "OOM" in refusal(driver, act)
        assert driver.ledger.record(ID) is None
    assert isinstance(driver.claim(), Claimed)


@pytest.mark.budgeted
@pytest.mark.parametrize("act", WRITES.values(), ids=list(WRITES))
def test_a_replica_takes_no_claims(
    act: Callable[[LedgerDriver], object],
    driver: LedgerDriver,
    raw: redis.Redis,
    restartable_redis: PrivateServers,
) -> None:
    raw.execute_command("REPLICAOF", "127.0.0.1", "1")
    try:
        assert "ReadOnly" in refusal(driver, act) or "READONLY" in refusal(driver, act)
    finally:
        raw.execute_command("REPLICAOF", "NO", "ONE")
    assert isinstance(driver.claim(), Claimed)


@pytest.mark.budgeted
def test_a_wrong_password(raw: redis.Redis, redis_url: str) -> None:
    address = urlsplit(redis_url).netloc.rpartition("@")[2]
    driver = LedgerDriver(
        Ledger(SharedRedis(f"redis://nobody:wr0ng@{address}/0", 1)), raw, "notify"
    )
    for act in ALL.values():
        refusal(driver, act)
    driver.ledger.close()


@pytest.mark.budgeted
def test_a_missing_password(raw: redis.Redis, restartable_redis: PrivateServers) -> None:
    raw.ping()
    with setting(raw, "requirepass", "s3cret"):
        driver = LedgerDriver(Ledger(SharedRedis(url_without_password(raw), 1)), raw, "notify")
        assert refusal(driver, WRITES["claim"]).startswith("Redis: AuthenticationError at ")
        driver.ledger.close()


@pytest.mark.parametrize(
    ("name", "value", "problem"),
    [
        ("maxmemory-policy", "allkeys-lru", "maxmemory-policy must be noeviction"),
        ("maxmemory-policy", "volatile-ttl", "maxmemory-policy must be noeviction"),
        ("appendonly", "no", "appendonly must be yes"),
    ],
)
def test_settings_that_would_lose_the_ledger(
    name: str,
    value: str,
    problem: str,
    driver: LedgerDriver,
    raw: redis.Redis,
    restartable_redis: PrivateServers,
) -> None:
    assert driver.ledger.check() == []
    with setting(raw, name, value):
        (found,) = driver.ledger.check()
    # Redis cannot be stopped while it writes its first file.
    eventually(lambda: not raw.info("persistence")["aof_rewrite_in_progress"], "a whole file")
    assert problem in found
    assert driver.ledger.check() == []


def test_a_server_that_forgot_the_scripts_is_told_them_again(
    driver: LedgerDriver, raw: redis.Redis, restartable_redis: PrivateServers
) -> None:
    driver.claim()
    raw.script_flush()
    assert driver.record(CLAIM, "sent")


def test_a_restart_of_redis_keeps_the_records(
    driver: LedgerDriver, restartable_redis: PrivateServers
) -> None:
    driver.arrange("dead!", 1, 2)
    before = driver.dump()
    restartable_redis.restart_redis()
    driver.raw.close()
    assert driver.dump() == before

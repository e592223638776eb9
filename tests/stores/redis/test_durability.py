"""Waiting for Redis's disk where WAITAOF is unknown or denied, or is never confirmed."""

from contextlib import closing

import pytest
import redis

from notify.errors import LedgerUnavailable
from notify.stores.redis import durability
from notify.stores.redis.connection import SharedRedis
from tests.support.redis.replicas import server

pytestmark = [pytest.mark.redis, pytest.mark.essential]


@pytest.fixture
def own(tmp_path):
    """A server that refuses WAITAOF: by its ACL, or because it is too old to know the command."""
    with server(tmp_path / "redis", "--appendonly", "yes") as started:
        if started.client.execute_command("COMMAND LIST FILTERBY PATTERN waitaof"):
            started.client.execute_command("ACL SETUSER default -waitaof")
        yield started


def wait(own):
    with closing(SharedRedis(own.url, 5)) as shared:
        durability.wait_for_fsync(shared, marker="marker")


def script_info(monkeypatch, fields):
    """Adds ``fields()`` to each reply of INFO: no test server has a slow or full disk."""
    real = redis.Redis.info
    monkeypatch.setattr(redis.Redis, "info", lambda *given: real(*given) | fields())


@pytest.mark.promise
@pytest.mark.parametrize("denied", [[], ["-config"]])
def test_it_returns_only_after_the_next_fsync_was_due(denied, own):
    own.client.execute_command("ACL SETUSER default", *denied)
    written, _ = own.client.time()
    wait(own)
    assert own.client.time()[0] > written


@pytest.mark.promise
def test_it_waits_for_the_running_fsync_and_for_the_one_after_it(own, monkeypatch):
    pending, clock = [1, 1, 1, 0, 1, 1, 0], iter(range(0, 10**8, 10**6))
    script_info(
        monkeypatch,
        lambda: {"aof_pending_bio_fsync": pending.pop(0), "server_time_usec": next(clock)},
    )
    wait(own)
    assert pending == []


@pytest.mark.parametrize("fields", [{"aof_pending_bio_fsync": 1}, {"aof_last_write_status": "err"}])
def test_a_disk_that_hangs_or_is_full_is_an_error(fields, own, monkeypatch):
    clock = iter(range(0, 10**10, 10**6))
    script_info(monkeypatch, lambda: fields | {"server_time_usec": next(clock)})
    monkeypatch.setattr(durability, "_TIMEOUT", 1.5)
    with pytest.raises(LedgerUnavailable, match="did not reach its disk"):
        wait(own)


def test_a_clock_that_is_set_back_is_not_taken_for_a_slow_disk(own, monkeypatch, caplog):
    clock = iter([600 * 10**6, *range(0, 10**7, 10**6)])
    script_info(monkeypatch, lambda: {"aof_pending_bio_fsync": 0, "server_time_usec": next(clock)})
    monkeypatch.setattr(durability, "_TIMEOUT", 60)
    wait(own)
    assert "cannot confirm that Redis has written to disk" in caplog.text


def test_a_server_that_never_calls_fsync_is_reported(own, caplog):
    own.client.config_set("appendfsync", "no")
    wait(own)
    assert "cannot confirm that Redis has written to disk" in caplog.text
    own.client.config_set("appendonly", "no")
    with pytest.raises(LedgerUnavailable, match="appendonly is off"):
        wait(own)


@pytest.fixture
def unconfirmed(tmp_path, monkeypatch):
    """A server that never confirms WAITAOF. That is scripted, unless it knows the command."""
    execute = redis.Redis.execute_command

    def without_fsync(client, *command, **options):
        return [0, 0] if command[0] == "WAITAOF" else execute(client, *command, **options)

    with server(tmp_path / "redis", "--appendonly", "yes", "--appendfsync", "no") as started:
        if not started.client.execute_command("COMMAND LIST FILTERBY PATTERN waitaof"):
            monkeypatch.setattr(redis.Redis, "execute_command", without_fsync)
        monkeypatch.setattr(durability, "_TIMEOUT", 0.1)
        yield started


@pytest.mark.parametrize("denied", [[], ["-config"]], ids=["visible", "hidden"])
def test_a_server_that_does_not_try_to_confirm_is_reported_and_used(unconfirmed, denied, caplog):
    unconfirmed.client.execute_command("ACL SETUSER default", *denied)
    wait(unconfirmed)
    assert "cannot confirm that Redis has written to disk" in caplog.text


@pytest.mark.parametrize("fields", [{"aof_pending_bio_fsync": 1}, {"aof_last_write_status": "err"}])
def test_a_hidden_policy_does_not_excuse_a_slow_or_full_disk(unconfirmed, fields, monkeypatch):
    unconfirmed.client.execute_command("ACL SETUSER default -config")
    script_info(monkeypatch, lambda: fields)
    with pytest.raises(LedgerUnavailable, match="did not reach its disk"):
        wait(unconfirmed)


def test_a_server_that_skips_fsync_while_it_saves_is_not_trusted_to_write_each_claim(own):
    own.client.config_set("appendfsync", "always")
    assert durability.fsync_policy(own.client) == "always"
    own.client.config_set("no-appendfsync-on-rewrite", "yes")
    assert durability.fsync_policy(own.client) == "unknown"

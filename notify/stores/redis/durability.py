"""Waits until earlier writes would survive a crash of Redis.

Redis replies to a write before the write is on disk or on a replica. Code that must not lose a
write, such as the storing of a scheduled notification, therefore calls ``wait_until_durable``
before it reports success. The setting ``redis.durability`` says whether that waits for the
append-only file's fsync or for the replicas.
"""

import logging
import time
from collections.abc import Mapping
from typing import Any, Final

from redis.exceptions import ResponseError

from notify.config.settings import RedisSettings
from notify.errors import LedgerUnavailable
from notify.runtime.telemetry.logs import recurring
from notify.stores.redis.connection import Replication, SharedRedis, appends, translated

log = logging.getLogger(__name__)

# Advice in the errors about a server without an append-only file, or with an unknown eviction
# policy.
WITHOUT_FILE: Final = 'for a managed server with replicas, set redis.durability = "replicas"'
WITHOUT_POLICY: Final = (
    "if your service hides it, choose noeviction there and set redis.assume_noeviction = true"
)
SKIPS_FSYNC: Final = "no-appendfsync-on-rewrite"
# The pattern for CONFIG GET that matches both ``appendfsync`` and the setting above.
FSYNC_SETTINGS: Final = "*appendfsync*"

_UNCONFIRMED: Final = "cannot confirm that Redis has written to disk"
# Seconds to wait for an fsync. By default Redis calls fsync once a second, and a second later if
# the disk is slow.
_TIMEOUT: Final = 5.0
_POLL_SECONDS: Final = 0.02
_SECOND: Final = 1_000_000
_NEEDED_FIELDS: Final = {"server_time_usec", "aof_pending_bio_fsync", "redis_version"}


def check_can_keep(redis: SharedRedis, settings: RedisSettings) -> None:
    """Raises ``LedgerUnavailable`` if ``wait_until_durable`` could never succeed."""
    with translated(redis.client):
        if settings.durability == "disk" and appends(redis.client) is False:
            problem = f"nothing would keep it: Redis has no append-only file; {WITHOUT_FILE}"
            # "at" is the field of a one-off schedule that has its time, and errors begin with the
            # field.
            raise LedgerUnavailable(f"at: {problem}", not_durable=True)


def wait_until_durable(redis: SharedRedis, settings: RedisSettings, *, marker: str) -> None:
    """Waits until earlier writes are on disk or on the replicas, as ``settings.durability`` says.

    ``marker`` is a scratch key for ``wait_for_fsync``. Raises ``LedgerUnavailable``.
    """
    if settings.durability == "replicas":
        Replication(redis, settings.replicas).confirm(settings.prefix)
    else:
        wait_for_fsync(redis, marker=marker)


def wait_for_fsync(redis: SharedRedis, *, marker: str) -> None:
    """Returns once all earlier writes are on disk, unless the server calls no fsync at all.

    WAITAOF covers only the writes of its own connection, so this first sets the scratch key
    ``marker`` on that connection. Redis appends commands to its file in order, so all earlier
    writes are on disk once that key is. Raises ``LedgerUnavailable``.
    """
    deadline = time.monotonic() + _TIMEOUT
    with translated(redis.client), redis.client.client() as connection:
        connection.set(marker, 1, ex=60)
        try:
            # Half of the socket's timeout, so that the reply arrives in time.
            synced = _wait_with_waitaof(connection, int(redis.timeout * 500), deadline)
            synced = synced or _is_skipping_fsync(connection)
        except ResponseError:  # Redis is older than 7.2, or an ACL denies the command.
            synced = _wait_with_info(connection, deadline)
    if not synced:
        problem = "what was written did not reach its disk in time"
        raise LedgerUnavailable(problem, server="Redis", not_durable=True)


def _wait_with_waitaof(connection: Any, timeout_ms: int, deadline: float) -> bool:
    while time.monotonic() < deadline:
        local, _ = connection.execute_command("WAITAOF", 1, 0, timeout_ms)
        if int(local):
            return True
    return False


def _is_skipping_fsync(connection: Any) -> bool:
    """Returns whether WAITAOF timed out because the server calls no fsync, and not for a slow disk.

    Waiting for such a server would never end, so this logs a warning, and the caller goes on.
    """
    if fsync_policy(connection) in ("always", "everysec"):
        return False
    info = connection.info("persistence")
    if info.get("aof_pending_bio_fsync") or info.get("aof_last_write_status", "ok") != "ok":
        return False
    log.warning(_UNCONFIRMED, extra=recurring(why="it does not call fsync; check appendfsync"))
    return True


def _wait_with_info(connection: Any, deadline: float) -> bool:
    """Waits for an fsync by polling INFO. Returns False if the fsync fails or is late.

    With ``appendfsync everysec``, once an fsync is due and none is running, Redis starts one before
    it reads the next command, unless an earlier fsync has covered all writes. So the writes are on
    disk when INFO has twice shown no running fsync after the due time.
    """
    info, policy = connection.info(), fsync_policy(connection)
    if not int(info.get("aof_enabled", 1)):
        problem = "appendonly is off, so writes do not reach its disk"
        raise LedgerUnavailable(problem, server="Redis", not_durable=True)
    if policy == "always":
        return True
    if policy == "no" or not info.keys() >= _NEEDED_FIELDS:
        problem = "appendfsync is no" if policy == "no" else "INFO does not report fsync"
        log.warning(_UNCONFIRMED, extra=recurring(why=problem))
        return True

    # Parsing all sections takes three times as long, but older servers cannot select two.
    sections = ("server", "persistence") if _version(info) >= (7, 0) else ()
    due, idle_reports = _fsync_due(info), 0
    while time.monotonic() < deadline:
        if _fsync_due(info) < due:
            log.warning(_UNCONFIRMED, extra=recurring(why="its clock was set back"))
            due, idle_reports = _fsync_due(info), 0
        if info["server_time_usec"] >= due and not info["aof_pending_bio_fsync"]:
            idle_reports += 1
            if idle_reports == 2:
                return bool(info.get("aof_last_write_status", "ok") == "ok")
        else:
            time.sleep(max(_POLL_SECONDS, min(1, (due - info["server_time_usec"]) / _SECOND)))
        info = connection.info(*sections)
    return False


def fsync_policy(connection: Any) -> str:
    """Returns the server's setting ``appendfsync``, or "unknown" if that cannot be relied on.

    The result is "unknown" if the server refuses CONFIG, as hosted servers do, or if it is
    configured to skip fsync while it saves or rewrites its files.
    """
    try:
        config = connection.config_get(FSYNC_SETTINGS)
    except ResponseError:
        return "unknown"
    policy = str(config.get("appendfsync", "unknown"))
    return "unknown" if policy != "no" and config.get(SKIPS_FSYNC) == "yes" else policy


def _fsync_due(info: Mapping[str, Any]) -> int:
    """Returns the server time, in microseconds, from which the next fsync is certainly due."""
    now = int(info["server_time_usec"])
    # Older servers fsync when the clock's second changes, newer ones a second after the last fsync.
    return (now // _SECOND + 1) * _SECOND if _version(info) < (7, 2) else now + _SECOND


def _version(info: Mapping[str, Any]) -> tuple[int, ...]:
    return tuple(int(part) for part in str(info["redis_version"]).split(".")[:2])

"""Counts a workflow's recent runs in Redis, to enforce its frequency limit ``at_most``.

A run is one workflow sent to one person, and ``at_most`` allows only a number of runs per period.
Each allowed run holds a *place*, from before its first message until one period after it has sent.
The runs that compete for the same places are *rivals*. ``workflows.frequency`` asks for a place,
and skips the run if its rivals hold them all.

The hash ``at-most:HASH`` has a field for each run with a place, by the run's id. The value is the
time of the run's message in epoch seconds, or 0, and the run's ``Stage``. The hash is on the main
Redis even if there is a cluster, because the rivals' own records are on different shards. If Redis
loses the hash, counting starts again.
"""

from collections.abc import Collection
from enum import StrEnum
from typing import Any, Final, NamedTuple

from notify.stores.redis.connection import Command, Script, SharedRedis


class Stage(StrEnum):
    """How far a run with a place has got. The values are a stored format."""

    WAITING = "waiting"
    """The run has yet to send its first step, and keeps its place for as long as that takes."""
    URGENT = "urgent"
    """Like ``WAITING``, for an urgent run. Runs that are ``WAITING`` do not count against it."""
    DONE = "done"
    """The run has sent or has ended. Its place is free one period after its message."""


class Place(NamedTuple):
    """A run's stage, and the time ``at`` of its message in epoch seconds, or 0 if it has none."""

    at: float
    stage: Stage


# Implements ``Places.take``, and deletes the places that have expired. If the run is refused, it
# returns the id, time and stage of each rival, and otherwise an empty list.
_TAKE: Final = Script(f"""
local key, id, own_at, own_stage = KEYS[1], ARGV[1], ARGV[2], ARGV[3]
local now, per, runs, keep = tonumber(ARGV[4]), tonumber(ARGV[5]), tonumber(ARGV[6]), ARGV[7]
local ended, rivals, is_new = {{}}, {{}}, redis.call('HEXISTS', key, id) == 0
for i = 8, #ARGV do ended[ARGV[i]] = true end
redis.call('HSET', key, id, own_at .. ' ' .. own_stage)
local entries, ttl, own_ttl = redis.call('HGETALL', key), 0, 0
for i = 1, #entries, 2 do
  local run, at, stage = entries[i], string.match(entries[i + 1], '^(%S+) (%S+)$')
  if ended[run] then
    stage = '{Stage.DONE}'
    redis.call('HSET', key, run, at .. ' ' .. stage)
  end
  local left = stage == '{Stage.DONE}' and at + per - now or keep + per
  if left <= 0 then
    redis.call('HDEL', key, run)
  elseif run ~= id and not (own_stage == '{Stage.URGENT}' and stage == '{Stage.WAITING}') then
    rivals[#rivals + 1] = {{run, at, stage}}
  end
  if run ~= id then ttl = math.max(ttl, left) else own_ttl = left end
end
local is_refused = is_new and runs > 0 and #rivals >= runs
if is_refused then redis.call('HDEL', key, id) else ttl = math.max(ttl, own_ttl) end
redis.call('EXPIRE', key, math.ceil(ttl))
return is_refused and rivals or {{}}
""")


class Places:
    """Gives out the places under ``at_most``. Thread-safe. Raises ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix

    def take(
        self,
        group: str,
        run_id: str,
        place: Place,
        *,
        now: float,
        per: float,
        runs: int | None,
        keep: float,
        ended: Collection[str] = (),
    ) -> dict[str, Place]:
        """Gives a run a place, or updates the place that it has. Safe to repeat.

        Returns an empty dict if the run has a place. If rivals hold all places, the run gets none,
        and the rivals' places are returned by their run ids.

        ``group`` identifies the runs that compete. ``runs`` is the number of places, or None for no
        limit, and ``per`` is the period in seconds. The runs in ``ended`` are first marked as
        ``DONE``. A waiting run must call again within ``keep`` seconds.
        """
        arguments = run_id, place.at, str(place.stage), now, per, runs or 0, keep, *ended
        command: Command[Any] = _TAKE.command([f"{self._prefix}:at-most:{group}"], arguments)
        self._redis.execute(command)
        return {id: Place(float(at), Stage(stage)) for id, at, stage in command.reply}

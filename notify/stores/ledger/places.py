"""``at-most:HASH``: the runs that have a place under a workflow's ``at_most``.

The hash has a field for each run's id. Its value is the time of the run's message in epoch seconds,
or 0, and the run's ``Stage``. It is at home even if the ledger is on a cluster, because the runs
that compete are in different partitions. If Redis loses it, counting starts again.
"""

from collections.abc import Collection
from enum import StrEnum
from typing import Any, Final, NamedTuple

from notify.stores.redis.connection import Command, Script, SharedRedis


class Stage(StrEnum):
    """The values are a stored format."""

    WAITING = "waiting"
    """The run's steps have yet to send, and it keeps its place for as long as that takes."""
    URGENT = "urgent"
    """The same for an urgent run, to which only other urgent ones and sent ones are rivals."""
    DONE = "done"


class Place(NamedTuple):
    at: float
    stage: Stage


# Returns the id, time and stage of each rival if they have all places, and otherwise nothing.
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
    """Thread-safe. Raises ``LedgerUnavailable``."""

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
        """Gives a run a place, or updates the one that it has. It is safe to repeat.

        If its rivals have all ``runs`` places, it gets none, and they are returned by their ids.
        The runs in ``ended`` become ``DONE`` first. A waiting run must call again within ``keep``
        seconds.
        """
        arguments = run_id, place.at, str(place.stage), now, per, runs or 0, keep, *ended
        command: Command[Any] = _TAKE.command([f"{self._prefix}:at-most:{group}"], arguments)
        self._redis.execute(command)
        return {id: Place(float(at), Stage(stage)) for id, at, stage in command.reply}

"""Detects that Redis has lost data, and makes notifications wait until that data is restored.

Without the wait, workers could send to people whose opt-outs Redis has forgotten. The archiver
process copies each change to people, suppressions and the like (the directory) into the archive, an
SQL database that numbers the changes. Redis stores the number that it has reached, its *position*.
The position never falls, so a worker that has seen a higher one knows of a loss. Workers check this
in each *claim*, the Redis call that reserves a notification before a send. Until an archiver has
run, nothing could restore a loss, so Redis gives workers no position to remember, and nothing
waits.

There are two kinds of wait. If only the position has fallen, the wait ends when the directory is
restored. A *hold* lasts until the results of sends and the schedules are restored too. A claim
begins a hold if Redis proves to be an older copy: its field ``counter``, which otherwise only
rises, has fallen, or it has the mark (the field ``snapshot``) that every backup contains. ``notify
recover`` ends every hold. The archiver also ends one, unless Redis has a backup's mark.

The state is in the hash ``PREFIX:consent``, which has these fields:

    position   Redis has every archived change up to this number
    archiver   set once an archiver has run, which could restore a loss
    lost       when a loss was noticed, in milliseconds; notifications wait while it is set, and
               the restore deletes it together with ``seen`` and ``ended``
    seen       the position that the worker who noticed the loss had seen
    ended      who let notifications go out before the restore
    version    a random value that changes with every step of an archiver, so that a step which
               began under an older value is repeated; see ``stores.losses.sync``
    recopy     set while the archive may lack what Redis has, until an archiver has copied it
    records    the number of a recent change to the archive's records of notifications, by which
               a restored archive is detected; see ``stores.archive.records.counter``
    archive    the identity of the archive that the position refers to, see ``archive_identity``
    location   where that archive was last used, see ``stores.losses.archivers``
    counter    a number that only rises, and of which the archive has a copy; see
               ``ledger.counters``
    durable    a value that ``counter`` cannot fall below, even in a restart or failover
    snapshot   the mark of a backup, see ``stores.losses.snapshots``
    noticed    the value of ``snapshot`` for which a hold has already begun
    held       when the hold began, in milliseconds
    restored   set during a hold if this Redis itself has lost data, and not only a shard
    reported   set once a loss of claims or results was noticed, see ``stores.ledger.health``
    reviewed   the time of the latest such loss that ``notify recover`` has seen, in microseconds
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.core.time.times import instant, instant_from_ms, micros
from notify.stores.directory.changes import state_key
from notify.stores.redis.connection import Command, Script, SharedRedis

HOLD_REMEDY: Final = "notify recover --yes"
"""The command with which an operator ends any wait or hold."""

# Lua functions, in which ``state`` is the key of the hash above. ``watch_restore`` compares the
# hash with what the calling process remembers, and begins a wait or a hold if that shows a loss.
# It first checks for an older copy of Redis (a fallen counter or a new backup's mark), which begins
# a hold, and then for a fallen position, which begins a wait. ``later_ms`` returns Redis's time in
# milliseconds, raised above its argument if necessary.
WATCH_FUNCTIONS: Final = """
local function later_ms(than)
  local time = redis.call('TIME')
  return string.format('%.0f', math.max(time[1] * 1000 + math.floor(time[2] / 1000), than + 1))
end
local function raise_counter(state, above)
  local value = later_ms(math.max(redis.call('HGET', state, 'counter') or 0, above))
  redis.call('HSET', state, 'counter', value)
  return value
end
-- A restore that is under way cannot end the new hold, because its time differs.
local function begin_hold(state)
  local now = later_ms(redis.call('HGET', state, 'held') or 0)
  redis.call('HSET', state, 'held', now, 'lost', now)
  redis.call('HDEL', state, 'ended')
  return now
end
-- Takes "POSITION:COUNTER", the highest values that the caller knows of.
-- Returns the position to remember, and 1 if notifications must wait, or else 0.
local function watch_restore(state, known)
  local seen, durable = string.match(known, '(%d+):(%d+)')
  local position, lost, ended, archiver, counter, snapshot, noticed = unpack(redis.call(
    'HMGET', state, 'position', 'lost', 'ended', 'archiver', 'counter', 'snapshot', 'noticed'))
  if (tonumber(counter) or 0) < tonumber(durable) or snapshot and snapshot ~= noticed then
    lost, ended = begin_hold(state), false
    raise_counter(state, durable)
    redis.call('HSET', state, 'restored', 1, 'noticed', snapshot or '', 'seen', seen)
  end
  position = tonumber(position) or 0
  if position < tonumber(seen) and not lost then
    lost = redis.call('TIME')[1] .. '000'
    redis.call('HSET', state, 'lost', lost, 'seen', seen)
  end
  return archiver and position or 0, lost and not ended and 1 or 0
end
"""

# Runs ``watch_restore``, and returns its two results and the fields ``durable`` and ``held``.
_WATCH: Final = Script(
    WATCH_FUNCTIONS
    + """
local position, waiting = watch_restore(KEYS[1], ARGV[1])
return {position, waiting, unpack(redis.call('HMGET', KEYS[1], 'durable', 'held'))}
"""
)
_HOLD: Final = Script(
    WATCH_FUNCTIONS + "if redis.call('HEXISTS', KEYS[1], 'held') == 0 then begin_hold(KEYS[1]) end"
)
# Ends a hold. Returns 0 instead if another hold has begun, or if a backup's mark forbids it.
# ARGV: the time at which the hold began, and 1 if the caller knows of a backup's mark.
_END_HOLD: Final = Script("""
local held, snapshot, noticed = unpack(redis.call('HMGET', KEYS[1], 'held', 'snapshot', 'noticed'))
if snapshot and (snapshot ~= noticed or ARGV[2] ~= '1') or held and held ~= ARGV[1] then
  return 0
end
redis.call('HDEL', KEYS[1], 'held', 'restored', 'snapshot', 'noticed')
return 1
""")
# Records who (ARGV[1]) ends the wait early. Returns 0 if there is no wait, or it was ended already.
_END_WAIT: Final = Script("""
if redis.call('HEXISTS', KEYS[1], 'lost') == 0 then return 0 end
return redis.call('HSETNX', KEYS[1], 'ended', ARGV[1])
""")


@dataclass(frozen=True, kw_only=True, slots=True)
class RestoreState:
    """How far Redis is known to agree with the archive."""

    position: int = 0
    lost_at: datetime | None = None
    """When a loss was noticed that has not been restored yet."""
    ended_by: str | None = None
    """Who has let notifications go out before that restore."""
    hold: str = ""
    """The field ``held``: the time at which the hold began, which identifies it. Empty if none."""
    is_marked: bool = False
    """Whether Redis is from a backup, and waits for ``notify recover``."""
    is_restored: bool = False
    """Whether the main Redis (``redis.url``) has lost data, and not only a shard.

    Shards are the servers of an optional Redis cluster that holds the claims and results of sends.
    """

    @property
    def is_held(self) -> bool:
        """Whether a hold has begun or is due, even if an operator has let sending resume."""
        return self.is_marked or bool(self.hold)

    @property
    def waiting(self) -> bool:
        return self.lost_at is not None and self.ended_by is None


@dataclass(frozen=True, slots=True)
class LossReport:
    """What is known about losses of the ledger, the claims and results of sends in Redis.

    ``is_noticed`` says whether a process has ever seen such a loss. ``reviewed_until`` is the time
    of the latest loss that an operator has reviewed with ``notify recover``.
    """

    is_noticed: bool = False
    reviewed_until: datetime | None = None


def _read_state(fields: list[str | None]) -> RestoreState:
    """Parses the fields of the hash that ``RestoreWatch.state_command`` reads."""
    position, lost, ended, held, restored, snapshot, noticed = fields
    lost_at = instant_from_ms(since) if (since := lost or held) else None
    # Redis is from a backup, but no process has begun the hold yet. Report the wait that the next
    # claim will begin.
    if snapshot is not None and snapshot != noticed:
        lost_at, ended = site_now(), None
    return RestoreState(
        position=int(position or 0),
        lost_at=lost_at,
        ended_by=ended,
        hold=held or "",
        is_marked=snapshot is not None,
        is_restored=snapshot is not None or bool(restored),
    )


class RestoreWatch:
    """Remembers the highest position and counter that this process has seen, to detect a loss.

    It also begins and ends holds. ``waiting`` says whether notifications had to wait at the latest
    claim or ``check``. Thread-safe. Methods raise ``LedgerUnavailable`` if Redis fails.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self.key = state_key(prefix)
        self.seen = 0
        self.waiting = False
        self.is_held = False
        self._durable = 0
        self._intact_at: datetime | None = None

    @property
    def known(self) -> str:
        """The highest position and durable counter seen, as the argument of ``watch_restore``."""
        return f"{self.seen}:{self._durable}"

    def remember_durable(self, counter: int) -> None:
        """Remembers the highest ``durable`` that was seen. A lower ``counter`` shows a loss."""
        self._durable = max(self._durable, counter)

    def remember(self, position: int, waiting: int) -> None:
        """Remembers the results of the Lua function ``watch_restore``."""
        # Threads may race here. At worst a lower position is remembered until the next claim.
        self.seen, self.waiting = max(self.seen, position), bool(waiting)

    def check(self, *others: Command[Any]) -> bool:
        """Looks for a loss as a claim does, and returns whether notifications wait.

        ``others`` are executed in the same round trip.
        """
        asked = site_now()
        watch: Command[Any] = _WATCH.command([self.key], [self.known])
        self._redis.execute(watch, *others)
        position, waiting, durable, held = watch.reply
        self.remember(position, waiting)
        self.remember_durable(int(durable or 0))
        self.is_held = bool(held)
        # Keep the last time at which Redis was intact, for ``holds_back``. A process that has never
        # seen Redis intact uses the time at which the loss was noticed.
        self._intact_at = (self._intact_at or self.state().lost_at) if waiting else asked
        return self.waiting

    def holds_back(self, notification: Notification) -> bool:
        """Whether this notification has to wait while lost data is being restored.

        All notifications wait except urgent ones. An urgent one waits only if it is older than the
        loss, because Redis may have forgotten that it was cancelled or erased.
        """
        if notification.priority != "urgent":
            return True
        return self._intact_at is not None and notification.created_at < self._intact_at

    def state(self) -> RestoreState:
        """Reads the hash, and changes nothing."""
        self._redis.execute(read := self.state_command())
        return read.reply

    def state_command(self) -> Command[RestoreState]:
        names = "position", "lost", "ended", "held", "restored", "snapshot", "noticed"
        return Command("HMGET", self.key, *names, parse=_read_state, read_only=True)

    def hold(self) -> None:
        """Begins a hold, unless there is one."""
        self._redis.run(_HOLD, [self.key], [])

    def end_hold(self, began: RestoreState) -> bool:
        """Ends the hold that ``began`` describes. Sends still wait until the directory is restored.

        Returns False, and changes nothing, if another hold has begun since, or if Redis has a
        backup's mark that ``began`` does not account for.
        """
        return bool(self._redis.run(_END_HOLD, [self.key], [began.hold, int(began.is_marked)]))

    def report_loss(self) -> None:
        """Makes ``notify doctor`` and monitoring report the latest loss of claims or results.

        They report it until ``review_losses`` is called.
        """
        self._redis.execute(Command("HSET", self.key, "reported", 1))

    def review_losses(self, until: datetime) -> None:
        """Marks the losses up to this time as reviewed, which ends their report."""
        self._redis.execute(Command("HSET", self.key, "reviewed", micros(until)))

    def loss_report(self) -> LossReport:
        names = "reported", "reviewed"
        read: Command[list[str | None]] = Command("HMGET", self.key, *names, read_only=True)
        self._redis.execute(read)
        reported, reviewed = read.reply
        return LossReport(bool(reported), instant(reviewed) if reviewed else None)

    def end_wait(self, by: str) -> bool:
        """Lets notifications go out before the restore. Returns False if they were not waiting."""
        self.check()
        return bool(self._redis.run(_END_WAIT, [self.key], [by]))

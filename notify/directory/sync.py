"""The archiver's side of consent in Redis: takes changes from the log, and restores subjects.

A step begins with ``read`` and ends with ``settle``, which does nothing if Redis has changed in
between: through another archiver's step, or through a loss. ``consent_watch`` describes the hash.
"""

import json
import secrets
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from itertools import filterfalse
from typing import Any, Final

from notify.core.channels import ADDRESS_CHANNELS
from notify.core.consent import (
    CANCELLATIONS,
    DEVICES,
    ENDPOINTS,
    FOLLOWING,
    PEOPLE,
    SUPPRESSIONS,
    TENANTS,
    Change,
    Mode,
    SubjectState,
)
from notify.core.times import micros
from notify.directory.addresses import AddressIndex
from notify.directory.cancellations import (
    ADOPT,
    CANCELLATION_FUNCTIONS,
    cancellation_subject,
    cancelled_key,
    is_hashed,
    script_arguments,
)
from notify.directory.changes import CHANGE_FUNCTIONS, log_key, read_change, state_key
from notify.directory.tenants import TENANT_INDEX_FUNCTIONS
from notify.directory.topics import TOPIC_INDEX_FUNCTIONS
from notify.redis_client.connection import Command, Script, SharedRedis, translated

PAGE: Final = 1000
"""So many entries or subjects block the server for a few milliseconds."""
INDEXED: Final = (TENANTS, FOLLOWING, CANCELLATIONS)
"""How the subjects begin whose lists are derived from them, and are rebuilt with them."""


@dataclass(frozen=True, kw_only=True, slots=True)
class LogPage:
    """The oldest changes in the log, and the fields of the hash at the same moment."""

    changes: tuple[Change, ...]
    version: str
    position: int
    lost: bool
    has_archiver: bool
    recopy: bool


class ConsentSync:
    """Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix
        self._keys = log_key(prefix), state_key(prefix)
        self._addresses = AddressIndex(redis, prefix=prefix)

    def read(self, limit: int = PAGE) -> LogPage:
        state, entries = self._redis.run(_READ, self._keys, [limit])
        version, position, lost, archiver, recopy = state
        return LogPage(
            changes=tuple(
                read_change(id, dict(zip(flat[::2], flat[1::2], strict=True)))
                for id, flat in entries
            ),
            version=version or "",
            position=int(position or 0),
            lost=bool(lost),
            has_archiver=bool(archiver),
            recopy=bool(recopy),
        )

    def mark_lost(self, *, everything: bool = False) -> None:
        """Makes notifications wait. With ``everything``, the restore begins at the first change."""
        self._redis.run(_MARK_LOST, self._keys, [secrets.token_hex(8) if everything else ""])

    def settle(
        self,
        page: LogPage,
        restored: Sequence[SubjectState],
        *,
        position: int,
        complete: bool,
        archiver: bool,
    ) -> bool:
        """Removes the page from the log, writes the restored subjects, and moves the position.

        ``complete`` ends the wait. Returns False if the step has to be made again.
        """
        arguments = (
            *(page.version, secrets.token_hex(8), position, int(complete), int(archiver)),
            json.dumps([each.entry for each in page.changes]),
            _encode(restored),
        )
        self.index(page.changes)
        settled = bool(self._redis.run(_SETTLE, self._keys, arguments))
        self._addresses.repair(_people_among(each.subject for each in restored))
        return settled

    def index(self, changes: Iterable[Change]) -> None:
        """Indexes the addresses in these changes, which an earlier release may have made."""
        self._addresses.repair(
            _people_among(
                each.subject
                for each in changes
                if each.mode is not Mode.CHANGE or {*each.set, *each.unset} & {*ADDRESS_CHANNELS}
            )
        )

    def reindex(self, subjects: Sequence[str]) -> None:
        """Repairs the lists of ``INDEXED`` subjects, which an earlier release does not restore."""
        self._redis.run(_REINDEX, self._keys, subjects)

    # Copying what Redis has and the archive lacks.

    def request_recopy(self, wanted: bool) -> None:
        """Notes that everything has to be compared with the archive, or that this is done."""
        state = self._keys[1]
        arguments = ("HSET", state, "recopy", 1) if wanted else ("HDEL", state, "recopy")
        self._redis.execute(Command[int](*arguments))

    def suppressions(self, channel: str, since: datetime | None) -> Iterator[list[str]]:
        """Yields pages of the subjects of a channel's suppressions: all, or the recent ones."""
        client: Any = self._redis.client
        start, index = f"{SUPPRESSIONS}{channel}:", f"{self._prefix}:{SUPPRESSIONS}{channel}"
        lowest = "-inf" if since is None else str(micros(since))
        while True:
            with translated(client):
                page = client.zrangebyscore(index, lowest, "+inf", 0, PAGE, withscores=True)
            if page:
                yield [start + name for name, _ in page]
            if len(page) < PAGE:
                return
            # The next page begins with the last score again, which several entries may share.
            first, last = page[0][1], page[-1][1]
            lowest = f"{'(' if first == last else ''}{last:.0f}"

    def cancellations(self) -> Iterator[list[str]]:
        """Yields pages of the subjects of the cancellations in force, and writes missing ones."""
        client: Any = self._redis.client
        cursor, key = None, cancelled_key(self._prefix)
        while cursor != 0:
            with translated(client):
                cursor, page = client.hscan(key, cursor or 0, count=PAGE)
            adopted: dict[str, Command[Any]] = {}
            for selector in filterfalse(is_hashed, page):
                with suppress(KeyError, TypeError, ValueError):  # damage must not end the archiver
                    arguments = script_arguments(selector, page[selector])
                    adopted[cancellation_subject(selector)] = ADOPT.command([key], arguments)
            if adopted:
                self._redis.execute(*adopted.values())
                yield [*adopted]

    def people(self) -> Iterator[list[str]]:
        """Yields pages of the subjects that are no suppressions. It scans the whole database."""
        client: Any = self._redis.client
        start = f"{self._prefix}:"
        for family in (PEOPLE, DEVICES, ENDPOINTS, *INDEXED):
            cursor = None
            while cursor != 0:
                with translated(client):
                    cursor, keys = client.scan(cursor or 0, f"{start}{family}*", PAGE)
                yield [key.removeprefix(start) for key in keys]

    def copy(self, archived: Sequence[SubjectState], *, position: int) -> bool:
        """Logs each subject that differs from the archive, whose last change is ``position``.

        Returns False, and does nothing, while Redis is behind the archive or the log is long.
        """
        arguments = position, _encode(archived)
        return bool(self._redis.run(_COPY, self._keys, arguments))


def _people_among(subjects: Iterable[str]) -> set[str]:
    return {each.removeprefix(PEOPLE) for each in subjects if each.startswith(PEOPLE)}


def _encode(states: Sequence[SubjectState]) -> str:
    return json.dumps(
        [(each.subject, each.fields, str(micros(each.at) if each.at else 0)) for each in states]
    )


_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + TENANT_INDEX_FUNCTIONS
    + TOPIC_INDEX_FUNCTIONS
    + CANCELLATION_FUNCTIONS
    + f"local FOLLOWING, CANCELLATIONS = '{FOLLOWING}', '{CANCELLATIONS}'\n"
    + f"local PAGE, SUPPRESSIONS, TENANTS = {PAGE}, '{SUPPRESSIONS}', '{TENANTS}'"
    + """
local log, state = KEYS[1], KEYS[2]
local prefix = string.sub(state, 1, -#'consent' - 1)
-- Returns the set of subjects with changes in the log, or nil if there are too many to look at.
local function pending_subjects()
  if redis.call('XLEN', log) > PAGE then return nil end
  local subjects = {}
  for _, entry in ipairs(redis.call('XRANGE', log, '-', '+')) do subjects[entry[2][2]] = true end
  return subjects
end
local function is_cancellation(subject) return string.find(subject, CANCELLATIONS, 1, true) == 1 end
local function reindex(subject, former)
  local family, name = string.match(subject, '^([^:]+:)(.+)$')
  if family == TENANTS then index_tenant(prefix, name) end
  if family == FOLLOWING then index_subscriptions(prefix, name) end
  if family == CANCELLATIONS then apply_cancellation(prefix, subject, former or {}) end
end
"""
)

_REINDEX: Final = Script(_PRELUDE + "for _, subject in ipairs(ARGV) do reindex(subject) end")

_READ: Final = Script("""
return {redis.call('HMGET', KEYS[2], 'version', 'position', 'lost', 'archiver', 'recopy'),
  redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', ARGV[1])}
""")

_MARK_LOST: Final = Script("""
redis.call('HSETNX', KEYS[2], 'lost', redis.call('TIME')[1] .. '000')
if ARGV[1] ~= '' then redis.call('HSET', KEYS[2], 'position', 0, 'version', ARGV[1]) end
""")

_SETTLE: Final = Script(
    _PRELUDE
    + """
local version, next_version, position, complete, archiver = unpack(ARGV)
local entries, restored = cjson.decode(ARGV[6]), cjson.decode(ARGV[7])
if (redis.call('HGET', state, 'version') or '') ~= version then return 0 end
if #entries > 0 then
  if #redis.call('XRANGE', log, entries[1], entries[#entries]) ~= #entries then return 0 end
  redis.call('XDEL', log, unpack(entries))
end
redis.call('HSET', state, 'version', next_version)
if archiver == '1' then redis.call('HSET', state, 'archiver', 1) end

if #restored > 0 then
  -- A change that the archive does not have yet would be overwritten.
  local pending = pending_subjects()
  for _, each in ipairs(restored) do
    if not pending or pending[each[1]] then return 0 end
  end
end
for _, each in ipairs(restored) do
  local subject, fields, changed_at = unpack(each)
  local key = prefix .. subject
  local index, recipient_key = string.match(subject, '^(' .. SUPPRESSIONS .. '[^:]+):(.+)$')
  -- An earlier release adds suppressions without logging them. The log's times are milliseconds.
  local since = index and tonumber(redis.call('HGET', key, 'since'))
  local unlogged = since and since >= tonumber(changed_at) + 1000
  if not unlogged or fields.since and not fields.scope then
    local former = is_cancellation(subject) and read_hash(key)
    redis.call('DEL', key)
    write_fields(key, fields)
    reindex(subject, former)
    if index and fields.since then
      redis.call('ZADD', prefix .. index, fields.since, recipient_key)
    elseif index then
      redis.call('ZREM', prefix .. index, recipient_key)
    end
  end
end

if complete == '1' then
  -- If the archive has less than a worker has seen, there is nothing more to wait for.
  position = math.max(tonumber(position), tonumber(redis.call('HGET', state, 'seen')) or 0)
  redis.call('HDEL', state, 'lost', 'seen', 'ended')
end
redis.call('HSET', state, 'position', string.format('%.0f', position))
return 1
"""
)

_COPY: Final = Script(
    _PRELUDE
    + """
local position, lost = unpack(redis.call('HMGET', state, 'position', 'lost'))
local pending = pending_subjects()
if lost or not pending or (tonumber(position) or 0) < tonumber(ARGV[1]) then return 0 end
for _, each in ipairs(cjson.decode(ARGV[2])) do
  local subject, archived = each[1], each[2]
  local key = prefix .. subject
  local fields, differs = read_hash(key), false
  fields.unreported = nil
  if is_cancellation(subject) then fields.selector = nil end
  for name, value in pairs(fields) do differs = differs or archived[name] ~= value end
  for name in pairs(archived) do differs = differs or not fields[name] end
  if differs and next(fields) and not pending[subject] then
    local erased = fields.recipient == 'erased'
      or fields.erased and fields.erased ~= archived.erased
    log_change(log, key, 'copied', 'notify', erased and 'forget' or 'replace', fields)
  end
end
return 1
"""
)

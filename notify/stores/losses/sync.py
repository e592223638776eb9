"""The Redis side of keeping people, preferences and suppressions the same in Redis and in SQL.

Each such thing is a *subject*: one hash in Redis. Every write to a subject is also appended to the
*change log*, a Redis stream. The archiver process moves those changes to the archive (the SQL
database), which numbers them. Redis's *position* is the number up to which it has all archived
changes. If Redis has lost data, sending waits while the archiver restores the subjects from the
archive. If the archive is behind instead, the subjects that differ are *copied* into the log again.

One step of the archiver begins with ``read`` and ends with ``settle``. ``settle`` does nothing if
Redis has changed in between, through another archiver's step or through a loss.

A missing key is no evidence of a removal, because Redis may have lost it. So the sorted sets
``consent:emptied`` and ``consent:forgotten`` list the subjects that a recent change has emptied or
erased, scored by its time in microseconds. Only these subjects are removed from an archive that was
restored from a backup.

The position is kept in the *state hash*, which the module ``directory.loss_watch`` describes in
full. The scripts here use these of its fields:

- ``version``: a random text that every step replaces, so that a step notices another's writes
- ``lost``: set while sending waits for a restore; ``ended`` says who has ended that wait early
- ``held``: set during a *hold*, the longer wait after Redis has also lost outcomes of sends
- ``seen``: the position that was known before the loss
- ``recopy``: set while all subjects must be compared with the archive
- ``changed``: the time of the newest archived change that Redis has
- ``merging``: set during a restore from a different archive, to ``changed`` as of the switch
"""

import json
import re
import secrets
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from notify.core.channels import ADDRESS_CHANNELS, CHANNELS
from notify.core.directory.changes import (
    DEVICES,
    ENDPOINTS,
    ERASURE_MARKS,
    EXPIRING_SUBJECTS,
    FOLLOWING,
    PEOPLE,
    PROVIDER_MODES,
    SUPPRESSIONS,
    TENANTS,
    WORDING,
    Change,
    ChangeMode,
    SubjectState,
)
from notify.core.lifecycle.logged_send_at import SEND_ATS
from notify.core.storage.archive_meta import IDENTITY, LAST_RECORD
from notify.core.time.times import micros
from notify.stores.directory.addresses import AddressIndex
from notify.stores.directory.cancellations import (
    CANCELLATION_FUNCTIONS,
)
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key, read_change, state_key
from notify.stores.directory.erasures import MARK_FUNCTIONS
from notify.stores.directory.expiring_subjects import EXPIRING_SUBJECT_FUNCTIONS
from notify.stores.directory.loss_watch import WATCH_FUNCTIONS
from notify.stores.directory.provider_modes import MODE_FUNCTIONS
from notify.stores.directory.tenant_search import TenantSearch
from notify.stores.directory.tenants import TENANT_INDEX_FUNCTIONS
from notify.stores.directory.topics import TOPIC_INDEX_FUNCTIONS
from notify.stores.losses.archive_identity import ADOPT_ARCHIVE, MERGE_FUNCTIONS, has_history
from notify.stores.redis.connection import Command, Script, SharedRedis, translated

PAGE: Final = 1000
"""The log entries or subjects that one script handles, which blocks Redis for milliseconds."""
INDEXED: Final = (TENANTS, FOLLOWING, *EXPIRING_SUBJECTS)
"""The key prefixes of the subjects that have *derived keys*: other Redis keys, such as indexes,
that are computed from a subject. The archive lacks those keys, so a restore must rebuild them.
"""
# A *mark* records that an address was erased, and a *mode* is the state that an operator has set
# for a provider. Each has a subject, and a derived key that workers read. Release 0.4 and earlier
# stored only the derived key, which these patterns match.
_ADOPTED: Final = {
    ERASURE_MARKS: re.compile("erased:(.+)"),
    PROVIDER_MODES: re.compile("a:(.+):mode"),
}


@dataclass(frozen=True, kw_only=True, slots=True)
class LogPage:
    """The oldest changes in the log, and the fields of the state hash at the same moment."""

    changes: tuple[Change, ...]
    # Changes with every step of an archiver, so that a step notices when another has interfered.
    version: str
    position: int
    # Whether a loss was noticed that has not been restored yet.
    lost: bool
    # Whether an archiver has ever run with this Redis.
    has_archiver: bool
    # Whether the archive may lack data that Redis has, so that all subjects must be compared.
    recopy: bool
    is_held: bool = False
    # The identity of the archive that ``position`` refers to.
    archive: int | None = None
    # The archive also numbers the changes to notifications' records, and the archiver copies that
    # counter to a *checkpoint* in both stores. This is Redis's copy. An archive with a lower
    # checkpoint is taken to be restored from a backup.
    records_checkpoint: int = 0


def _read_page(reply: Sequence[Any]) -> LogPage:
    state, entries = reply
    version, position, lost, archiver, recopy, held, archive, records = state
    return LogPage(
        changes=tuple(
            read_change(id, dict(zip(flat[::2], flat[1::2], strict=True))) for id, flat in entries
        ),
        version=version or "",
        position=int(position or 0),
        lost=bool(lost),
        has_archiver=bool(archiver),
        recopy=bool(recopy),
        is_held=bool(held),
        archive=int(archive) if archive else None,
        records_checkpoint=int(records or 0),
    )


class ChangeSync:
    """Reads the change log for the archiver, and restores its subjects in Redis.

    Thread-safe. Methods raise ``LedgerUnavailable``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix
        self._keys = log_key(prefix), state_key(prefix)
        self._addresses = AddressIndex(redis, prefix=prefix)
        self._tenants = TenantSearch(redis, prefix=prefix)

    def read(self, limit: int = PAGE) -> LogPage:
        self._redis.execute(command := self.read_command(limit))
        return command.reply

    def read_command(self, limit: int) -> Command[LogPage]:
        return _READ.command(self._keys, [limit], _read_page, read_only=True)

    def adopt_archive(self, archived: Mapping[str, int]) -> None:
        """Saves the archive's identity in Redis, and begins a restore if it is another archive.

        ``archived`` are the rows of the archive's table ``meta``. The module ``archive_identity``
        has the details.
        """
        history = int(has_history(archived)), archived[LAST_RECORD]
        arguments = archived[IDENTITY], secrets.token_hex(8), *history
        self._redis.run(ADOPT_ARCHIVE, self._keys[1:], arguments)

    def compare_counter(self, archived: int) -> None:
        """Begins a hold if Redis proves to be an older copy of itself.

        That is so if Redis has the field that marks every backup, or if its loss counter is below
        ``archived``. The counter only rises, and ``archived`` is the archive's copy of it.
        """
        # The argument is "POSITION:COUNTER". A position of 0 skips the check of the position.
        self._redis.run(_COMPARE_COUNTER, self._keys, [f"0:{archived}"])

    def mark_lost(self, *, everything: bool = False) -> None:
        """Pauses sending until Redis is restored.

        With ``everything``, the restore starts at the archive's first change.
        """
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

        ``complete`` says that nothing is left to restore, and lets sending resume unless there is a
        hold. ``archiver`` says that the caller is an archiver. Returns False if the step has to be
        repeated.
        """
        arguments = (
            *(page.version, secrets.token_hex(8), position, int(complete), int(archiver)),
            json.dumps([each.entry for each in page.changes]),
            _encode(restored),
        )
        self.index(page.changes)
        settled = bool(self._redis.run(_SETTLE, self._keys, arguments))
        self._addresses.repair(_people_among(each.subject for each in restored))
        self._tenants.repair(_tenants_among(each.subject for each in restored))
        return settled

    def index(self, changes: Iterable[Change]) -> None:
        """Updates the search indexes of tenants and addresses for these changes.

        The process that made a change may be of a release that does not maintain those indexes.
        """
        changes = [*changes]
        self._tenants.repair(_tenants_among(each.subject for each in changes))
        self._addresses.repair(
            _people_among(
                each.subject
                for each in changes
                # Skip a change of single fields if none of them is an address.
                if each.mode is not ChangeMode.CHANGE
                or {*each.set, *each.unset} & {*ADDRESS_CHANNELS}
            )
        )

    def reindex(self, subjects: Sequence[str]) -> None:
        """Rebuilds the derived keys of ``INDEXED`` subjects. Releases up to 0.3 did not do so."""
        self._redis.run(_REINDEX, self._keys, subjects)

    # Copying what Redis has and the archive lacks.

    def request_recopy(self, wanted: bool) -> None:
        """Records that everything has to be compared with the archive, or that this is done."""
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
            # The next page begins with the last score again, which several entries may share. If
            # the whole page had one score, "(" moves past it, or the loop would never end.
            first, last = page[0][1], page[-1][1]
            lowest = f"{'(' if first == last else ''}{last:.0f}"

    def marks_and_modes(self) -> Iterator[list[str]]:
        """Yields pages of the subjects that record erased addresses and providers' modes.

        It creates those subjects that are missing; see ``adopt``. It scans the whole Redis
        database.
        """
        for keys in self._scan("[ae][:r]*", 10 * PAGE):  # one scan for both "a:" and "erased:"
            yield self.adopt(
                [
                    family + found[1]
                    for key in keys
                    for family, pattern in _ADOPTED.items()
                    if (found := pattern.fullmatch(key))
                ]
            )

    def adopt(self, subjects: list[str]) -> list[str]:
        """Writes these subjects of marks or modes from their derived keys, and returns them."""
        if subjects:
            self._redis.run(_ADOPT, self._keys, subjects)
        return subjects

    def everything(self) -> Iterator[list[str]]:
        """Yields pages of all subjects that exist. It scans the whole database."""
        for channel in CHANNELS:
            yield from self.suppressions(channel, None)
        for family in (PEOPLE, DEVICES, ENDPOINTS, WORDING, *INDEXED):
            yield from self._scan(f"{family}*", PAGE)

    def removed(self) -> Iterator[list[str]]:
        """Yields pages of the subjects that no longer exist because of a recent change."""
        for name in ("emptied", "forgotten"):
            cursor = None
            while cursor != "0":
                cursor, subjects = self._redis.run(_REMOVED, self._keys, (name, cursor or 0))
                yield subjects

    def differing(self, archived: Sequence[SubjectState]) -> list[str]:
        """Returns the subjects that ``copy`` would log."""
        return [*self._redis.run(_DIFFERING, self._keys, [_encode(archived)])]

    def copy(self, archived: Sequence[SubjectState], *, position: int) -> bool:
        """Logs each subject that differs from the archive, whose last change is ``position``.

        Returns False, and does nothing, while Redis is behind the archive or the log is long.
        """
        arguments = position, _encode(archived)
        return bool(self._redis.run(_COPY, self._keys, arguments))

    def records_checkpoint(self) -> int:
        """Returns the current value of ``LogPage.records_checkpoint``."""
        return self.read(limit=1).records_checkpoint

    def store_records_checkpoint(self, number: int) -> None:
        self._redis.run(_RECORD_CHECKPOINT, self._keys, [number])

    def _scan(self, pattern: str, count: int) -> Iterator[list[str]]:
        client: Any = self._redis.client
        cursor, start = None, f"{self._prefix}:"
        while cursor != 0:
            with translated(client):
                cursor, keys = client.scan(cursor or 0, start + pattern, count)
            yield [key.removeprefix(start) for key in keys]


def _people_among(subjects: Iterable[str]) -> set[str]:
    return {each.removeprefix(PEOPLE) for each in subjects if each.startswith(PEOPLE)}


def _tenants_among(subjects: Iterable[str]) -> set[str]:
    return {each.partition(":")[2] for each in subjects if each.startswith((TENANTS, ENDPOINTS))}


def _encode(states: Sequence[SubjectState]) -> str:
    """Encodes archived subjects for a script.

    Each becomes its key, its fields, and the times of its last and first change in microseconds. A
    time that does not exist is "0".
    """
    return json.dumps(
        [
            (
                each.subject,
                each.fields,
                *(str(micros(at) if at else 0) for at in (each.at, each.first_at)),
            )
            for each in states
        ]
    )


# The functions and constants that the scripts below share. KEYS are the log and the state hash. The
# Lua code calls a subject that expires, such as a cancellation, a "fact". A subject's ``family`` is
# its key prefix.
#
# ``reindex`` rebuilds a subject's derived keys. A restored fact has no expiry yet
# (``is_unapplied``), so ``reindex`` writes the key that workers read (``APPLY``), and then sets the
# fact's expiry. ``FACT_KEPT`` is the number of seconds for which facts and removals are remembered.
_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + TENANT_INDEX_FUNCTIONS
    + TOPIC_INDEX_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + CANCELLATION_FUNCTIONS
    + MARK_FUNCTIONS
    + MODE_FUNCTIONS
    + f"local FOLLOWING, FACTS = '{FOLLOWING}', ' {' '.join(EXPIRING_SUBJECTS)}'\n"
    + f"local PAGE, SUPPRESSIONS, TENANTS = {PAGE}, '{SUPPRESSIONS}', '{TENANTS}'"
    + """
local log, state = KEYS[1], KEYS[2]
local prefix = string.sub(state, 1, -#'consent' - 1)
local emptied, forgotten = state .. ':emptied', state .. ':forgotten'
local APPLY = {[CANCELLATIONS] = apply_cancellation, [ERASURE_MARKS] = apply_mark,
  [PROVIDER_MODES] = apply_mode}
local function split(subject) return string.match(subject, '^([^:]+:)(.*)$') end
-- Returns the set of subjects with changes in the log, or nil if there are too many to look at.
local function pending_subjects()
  if redis.call('XLEN', log) > PAGE then return nil end
  local subjects = {}
  for _, entry in ipairs(redis.call('XRANGE', log, '-', '+')) do subjects[entry[2][2]] = true end
  return subjects
end
local function is_cancellation(subject) return string.find(subject, CANCELLATIONS, 1, true) == 1 end
local function reindex(subject, former)
  local family, name = split(subject)
  if family == TENANTS then index_tenant(prefix, name) end
  if family == FOLLOWING then index_subscriptions(prefix, name) end
  local key = prefix .. subject
  if family and string.find(FACTS, ' ' .. family, 1, true) and is_unapplied(key) then
    local fact = read_hash(key)
    if APPLY[family] then APPLY[family](prefix, name, fact, former or {}) end
    redis.call('EXPIREAT', key, fact.kept_until)
  end
end
"""
)

# Writes each mark's or mode's subject in ARGV from the key that workers read.
_ADOPT: Final = Script(
    _PRELUDE
    + """
local ADOPT = {[ERASURE_MARKS] = adopt_mark, [PROVIDER_MODES] = adopt_mode}
for _, subject in ipairs(ARGV) do
  reindex(subject)
  local key, family, name = prefix .. subject, split(subject)
  local fact = ADOPT[family](prefix, name, read_hash(key))
  if fact then write_fact(key, fact) end
end
"""
)

# Scans one page of the set "emptied" or "forgotten" (ARGV[1]) from a cursor (ARGV[2]). Returns the
# next cursor, and those of the page's subjects that do not exist.
_REMOVED: Final = Script(
    _PRELUDE
    + """
local set, subjects = state .. ':' .. ARGV[1], {}
local cursor, flat = unpack(redis.call('ZSCAN', set, ARGV[2], 'COUNT', PAGE))
for n = 1, #flat, 2 do
  local repeated = set == forgotten and redis.call('ZSCORE', emptied, flat[n])
  if not repeated and redis.call('EXISTS', prefix .. flat[n]) == 0 then
    subjects[#subjects + 1] = flat[n]
  end
end
return {cursor, subjects}
"""
)

_REINDEX: Final = Script(_PRELUDE + "for _, subject in ipairs(ARGV) do reindex(subject) end")

_READ: Final = Script("""
return {redis.call('HMGET', KEYS[2], 'version', 'position', 'lost', 'archiver', 'recopy', 'held',
    'archive', 'records'),
  redis.call('XRANGE', KEYS[1], '-', '+', 'COUNT', ARGV[1])}
""")

_COMPARE_COUNTER: Final = Script(WATCH_FUNCTIONS + "watch_restore(KEYS[2], ARGV[1])")

# Raises the checkpoint of the archive's records to ARGV[1], and never lowers it.
_RECORD_CHECKPOINT: Final = Script("""
if tonumber(ARGV[1]) > (tonumber(redis.call('HGET', KEYS[2], 'records')) or 0) then
  redis.call('HSET', KEYS[2], 'records', ARGV[1])
end
""")

# Marks a loss, which pauses sending. Unless ARGV[1] is empty, it becomes the state hash's
# ``version``, and the position is reset to 0.
_MARK_LOST: Final = Script("""
redis.call('HSETNX', KEYS[2], 'lost', redis.call('TIME')[1] .. '000')
if ARGV[1] ~= '' then redis.call('HSET', KEYS[2], 'position', 0, 'version', ARGV[1]) end
""")

# Ends a step: deletes the archived entries from the log, writes the restored subjects, and stores
# the new position. Returns 1, or 0 if the step must be repeated, for example because the state hash
# has another version, or a restored subject has a newer change in the log. ARGV: the version that
# was read, the next version, the position, the flags ``complete`` and ``archiver``, the entries'
# ids as JSON, and the restored subjects from ``_encode``.
#
# The script has three parts:
#
# 1. It deletes the entries from the log. ``note_removal`` lists each subject that an entry has
#    emptied or erased in the set "emptied" or "forgotten". An entry's items 2, 8 and 10 are its
#    subject, its mode ("forget" for an erasure) and the fields that it wrote. The summaries of
#    scheduled notifications (``SEND_ATS``) are skipped, because they exist only in the archive.
# 2. It writes the restored subjects, and rebuilds their derived keys. If ``merging`` is set,
#    neither store has the whole history, so a subject's two versions are merged. The archive's
#    version counts as the newer one if it was changed after the time in ``merging``.
#    A suppression that is newer than its last archived change (``unlogged``) is left alone,
#    unless the archive has one that blocks all messages, which is one without a ``scope``.
# 3. It stores the position, and ends the wait if the restore is complete and there is no hold.
#    The key ":settling" keeps the wait going for two seconds after a provider's mode was
#    restored, so that workers read the mode before they send.
_SETTLE: Final = Script(
    _PRELUDE
    + MERGE_FUNCTIONS
    + f"local SEND_ATS = '{SEND_ATS}'"
    + """
local version, next_version, position, complete, archiver = unpack(ARGV)
local entries, restored = cjson.decode(ARGV[6]), cjson.decode(ARGV[7])
if (redis.call('HGET', state, 'version') or '') ~= version then return 0 end
local held, merging, newest = unpack(redis.call('HMGET', state, 'held', 'merging', 'changed'))
local function note_time(time)
  if tonumber(time) <= (tonumber(newest) or 0) then return end
  newest = time
  redis.call('HSET', state, 'changed', time)
end
local function merged(subject, archived, at)
  local own, family = read_hash(prefix .. subject), split(subject)
  if not next(own) then
    local removed_at = redis.call('ZSCORE', emptied, subject)
      or family ~= SUPPRESSIONS and redis.call('ZSCORE', forgotten, subject)
    return (tonumber(removed_at) or 0) > at and own or archived
  end
  if at > tonumber(merging) then return merge(family, archived, own) end
  return merge(family, own, archived)
end
local function note_removal(id, fields)
  local subject, mode, written = fields[2], fields[8], fields[10]
  if string.find(subject, SEND_ATS, 1, true) == 1 then return end
  local is_empty = written == '{}' and redis.call('EXISTS', prefix .. subject) == 0
  local set = mode == 'forget' and forgotten or is_empty and emptied
  if not set then return redis.call('ZREM', emptied, subject) end
  redis.call('ZADD', set, string.match(id, '%d+') .. '000', subject)
  redis.call('EXPIRE', set, FACT_KEPT)
end
for _, set in ipairs({emptied, forgotten}) do
  redis.call('ZREMRANGEBYSCORE', set, 0, seconds_from_now(-FACT_KEPT) .. '000000')
end
if #entries > 0 then
  local archived = redis.call('XRANGE', log, entries[1], entries[#entries])
  if #archived ~= #entries then return 0 end
  for _, entry in ipairs(archived) do note_removal(unpack(entry)) end
  redis.call('XDEL', log, unpack(entries))
  note_time(string.match(entries[#entries], '%d+') .. '000')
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
  local subject, fields, changed_at, first_at = unpack(each)
  local key = prefix .. subject
  -- Another archive may never have had this suppression, so its lack of a history proves nothing.
  if merging and first_at == '0' and split(subject) == SUPPRESSIONS then fields = read_hash(key) end
  if merging then fields = merged(subject, fields, tonumber(changed_at)) end
  note_time(changed_at)
  local index, recipient_key = string.match(subject, '^(' .. SUPPRESSIONS .. '[^:]+):(.+)$')
  -- 0.2 and earlier stored suppressions without logging them. The log's times are milliseconds.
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

local settling = complete == '1' and redis.call('EXISTS', state .. ':settling') == 1
if complete == '1' and not settling then
  -- If the archive has less than a worker has seen, there is nothing more to wait for.
  position = math.max(tonumber(position), tonumber(redis.call('HGET', state, 'seen')) or 0)
  redis.call('HDEL', state, 'seen', 'merging')
  if not held then redis.call('HDEL', state, 'lost', 'ended') end
end
redis.call('HSET', state, 'position', string.format('%.0f', position))
return settling and 0 or 1
"""
)

# Defines the Lua function compare, which checks a subject in Redis against its archived state.
# It returns "replace" if Redis's fields differ, and "forget" if the archive has missed an erasure
# and must drop the subject's history too. A subject that Redis lacks is left alone, unless it was
# emptied or erased after its last archived change. Two fields are never archived, and so are not
# compared: a suppression's ``unreported``, and a cancellation's ``selector``.
#
# An erasure shows in the set "forgotten", in a suppression whose address was replaced by "erased",
# or in a field ``erased`` (the time of the erasure) that differs from the archive's.
_COMPARE: Final = (
    _PRELUDE
    + """
local function listed_after(set, subject, time)
  return time ~= '0' and (tonumber(redis.call('ZSCORE', set, subject)) or 0) > tonumber(time)
end
-- Returns the mode and the fields of the change that the archive needs, if it needs one.
local function compare(subject, archived, last_at, first_at)
  local fields, differs = read_hash(prefix .. subject), false
  fields.unreported = nil
  if is_cancellation(subject) then fields.selector = nil end
  for name, value in pairs(fields) do differs = differs or archived[name] ~= value end
  for name in pairs(archived) do differs = differs or not fields[name] end
  local is_known = next(fields) or not differs or listed_after(emptied, subject, last_at)
    -- An erasure never removes a suppression.
    or split(subject) ~= SUPPRESSIONS and listed_after(forgotten, subject, last_at)
  if not is_known then return end
  if listed_after(forgotten, subject, first_at) then return 'forget', fields end
  local erased = fields.recipient == 'erased' or fields.erased and fields.erased ~= archived.erased
  if differs then return erased and 'forget' or 'replace', fields end
end
"""
)

# Returns the subjects that differ from their archived states, which ARGV[1] has from ``_encode``.
_DIFFERING: Final = Script(
    _COMPARE
    + """
local subjects = {}
for _, each in ipairs(cjson.decode(ARGV[1])) do
  if compare(unpack(each)) then subjects[#subjects + 1] = each[1] end
end
return subjects
"""
)

# Appends a change to the log for each subject that differs from its archived state. ARGV: the
# number of the archive's last change, and the states from ``_encode``. Returns 0, and does nothing,
# if Redis is behind the archive or the log is longer than a page.
_COPY: Final = Script(
    _COMPARE
    + """
local position, lost, recopy, held =
  unpack(redis.call('HMGET', state, 'position', 'lost', 'recopy', 'held'))
local pending, is_behind = pending_subjects(), (tonumber(position) or 0) < tonumber(ARGV[1])
if lost and not held or not pending or is_behind then return 0 end
for _, each in ipairs(cjson.decode(ARGV[2])) do
  local mode, fields = compare(unpack(each))
  -- A pending change explains the difference, unless the archive also lacks earlier ones.
  if mode and (recopy or not pending[each[1]]) then
    log_change(log, prefix .. each[1], 'copied', 'notify', mode, fields)
  end
end
return 1
"""
)

"""Handles a Redis that finds itself paired with a different archive than before.

The archive (the SQL database) numbers the changes to people, preferences and suppressions, and
Redis stores its *position*: the number up to which it has them. Each archive also has a random
*identity*, which Redis keeps. In an archive with another identity the position means nothing, so
Redis is restored from that archive's first change, or from the position that it had when it last
used that archive. Meanwhile there is a *hold*, during which notifications wait.

Neither store then has the whole history, so a *subject* (one hash in Redis, such as a person) that
both have is merged. The archive's version counts as the newer one if it was changed after the time
``merging``. The module ``sync`` runs that merge. The state is in these fields of the hash that the
module ``directory.loss_watch`` describes:

    position:IDENTITY   Redis's position in an archive that it used before
    changed             the time of the newest archived change that Redis has, in microseconds
    merging             the value of ``changed`` at the switch, until the restore is complete
"""

from collections.abc import Mapping
from typing import Final

from notify.core.directory.changes import FOLLOWING, PEOPLE, SUPPRESSIONS
from notify.core.directory.suppression_causes import CAUSE_PREFIX
from notify.core.storage.archive_meta import COUNTER, EARLIER_ARCHIVE, IDENTITY, LAST_CHANGE
from notify.stores.directory.loss_watch import WATCH_FUNCTIONS
from notify.stores.redis.connection import Script


def has_history(archived: Mapping[str, int]) -> bool:
    """Whether an archive has been used, so that it may have something that Redis lacks.

    ``archived`` are the rows of the archive's table ``meta``.

    ``LAST_CHANGE`` is the number of the archive's last change. ``COUNTER`` is the archive's copy of
    the counter by which a loss of data in Redis is detected. That copy exists once the archive has
    been used with a Redis.
    """
    return bool(archived.get(LAST_CHANGE) or archived.get(COUNTER))


def is_another_archive(noted: int | None, archived: Mapping[str, int]) -> bool:
    """Whether the archive has a history, and is not the one whose identity Redis has ``noted``.

    Redis must then be restored from it, however far Redis's position had advanced in the other
    archive.
    """
    # ``EARLIER_ARCHIVE`` is the identity of all archives that release 0.5 or earlier has created.
    return has_history(archived) and noted not in (None, archived.get(IDENTITY, EARLIER_ARCHIVE))


# Saves an archive's identity in the state hash, KEYS[1]. If Redis had saved a different one, it
# saves the old position, and requests that Redis's data be copied to the new archive. If the new
# archive has a history, it also begins a hold and the restore from that archive. ARGV: the
# identity, a new random ``version`` of the hash (which makes an archiver's unfinished step start
# again), 1 if the archive has a history, and the last change number of the archive's notification
# records.
#
# The script uses these further fields: ``archive`` is the saved identity, ``recopy`` requests the
# copy, and ``seen`` is the position from before the switch. ``records`` is the *checkpoint*,
# Redis's copy of the change number of the archive's records. An archive with a lower checkpoint is
# taken to be restored from a backup, until ``notify recover`` has run. The script sets the
# checkpoint at least a million ahead, so that the new archive is treated in that way.
ADOPT_ARCHIVE: Final = Script(
    WATCH_FUNCTIONS
    + """
local state, identity, version, has_history, last_record = KEYS[1], unpack(ARGV)
local noted, position, former, changed, records, merging = unpack(redis.call('HMGET', state,
  'archive', 'position', 'position:' .. identity, 'changed', 'records', 'merging'))
redis.call('HSET', state, 'archive', identity)
if not noted or noted == identity then return end
redis.call('HSET', state, 'position:' .. noted, position or 0, 'version', version, 'recopy', 1)
if has_history ~= '1' then return end
begin_hold(state)
-- A checkpoint far ahead of the archive's makes it count as restored until it is recovered.
redis.call('HSET', state, 'position', former or 0, 'seen', position or 0,
  'merging', merging or changed or 0,
  'records', string.format('%.0f', math.max(records or 0, last_record + 1e6)))
"""
)

# Defines the Lua function merge(family, newer, older), which returns one subject's merged fields.
# ``family`` is the subject's key prefix. The newer side wins, but a person's choices and a
# suppression's causes that only the older side has are kept, unless the subject was removed or
# erased since.
#
# A suppression blocks an address, and has a field for each cause, such as a bounce. It also has a
# description, which dates from ``since``, and has a ``scope`` if it blocks only optional messages.
# The side that blocks more supplies the description. ``locked`` is the time of the latest STOP or
# complaint. ``FOLLOWING`` is the family of people's subscriptions to topics, and ``erased`` marks
# an erased person.
MERGE_FUNCTIONS: Final = f"""
-- Returns a subject's fields, from those of the two stores. The newer store decides, but a choice
-- that only the older has stays, and so do the causes of a suppression.
local function causes_of(fields)
  local causes = {{}}
  for name, value in pairs(fields) do
    if string.find(name, '{CAUSE_PREFIX}', 1, true) == 1 then causes[name] = value end
  end
  return causes
end
local function merge_suppressions(newer, older)
  -- 0.7 and earlier stored an entry's cause only in its description, so that must stay.
  local has_only_description = next(causes_of(newer)) and not next(causes_of(older))
  if (not older.scope and newer.scope) or (has_only_description and older.scope == newer.scope) then
    newer, older = older, newer
  end
  for name, value in pairs(causes_of(older)) do newer[name] = newer[name] or value end
  if (tonumber(older.locked) or 0) > (tonumber(newer.locked) or 0) then
    newer.locked = older.locked
  end
  return newer
end
local function merge(family, newer, older)
  if not next(newer) then return newer end
  if family == '{SUPPRESSIONS}' and older.since then return merge_suppressions(newer, older) end
  local is_erased = newer.erased and newer.erased ~= older.erased
  if (family == '{PEOPLE}' or family == '{FOLLOWING}') and not is_erased then
    for name, value in pairs(older) do newer[name] = newer[name] or value end
  end
  return newer
end
"""

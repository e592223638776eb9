"""The ledger's state transitions as Lua scripts. Each is atomic, and takes one round trip.

The ledger has a *record* in Redis for each notification, which keeps it from being sent twice. A
worker runs CLAIM to get a *claim*, the exclusive right to make one attempt until a lease ends. It
then runs RECORD with the outcome. A failure has a *next step*, a delayed retry or a dead letter,
which is "unpublished" until RabbitMQ has confirmed it. An operator's REPLAY of a dead letter starts
a new *generation*, which is another send under the same id.

    (no record) ─CLAIM─► sending ─RECORD─► sent
                          ▲   └───RECORD─► waiting, dead or unknown, with an unpublished next step
                          └─CLAIM─ waiting ◄─REPLAY─ dead or unknown ─CONFIRM_DELIVERY─► sent

``notify recover`` ends the records whose messages RabbitMQ has lost; see the module ``recovery``.
CLAIM reopens a record that is dead with the reason "lost".

Until its notification is sent, a record is a hash with the fields of ``RecordField``. After that
it shrinks to one string, from which empty trailing parts may be omitted:

    v1|generation|attempt|hash|time|provider|provider's id|earlier hashes|tags

A notification can also end without a send: as skipped, or as routed, if it has created other
notifications, as a workflow does. Its record shrinks to the same string, with "=routed" or
"=skipped" in place of the provider. The scripts treat it as sent, so no copy or replay follows it.
If it is withdrawn from a digest (a combined message), "=routed" changes to "=cancelled".

Later, the string may be compacted to a *tombstone* (see the module ``tombstones``), which the
scripts read as a string with fewer parts.

The *marker* is a hash that detects lost keys, as after a flush or a failover to a replica that
lagged. Every script call that writes claims or outcomes increments the marker's count of *steps*.
Each process passes in the highest count that it has seen, so a lower count in Redis means that
writes were lost. A restart or a failover can also lose writes that no living process has seen;
the module ``worker_notes`` explains when CLAIM must assume such a loss.

The ledger is divided into partitions by id. Each has its own marker, and its own stream of results
for the SQL archive. The last scripts serve the HTTP API, which stores a *note* of an accepted
notification until its claim.

Unless a comment lists other keys, a script's keys are the record and the marker. Times are in
milliseconds, by the Redis server's clock.

Other terms:

- *unknown*: the state of a notification that may or may not have been sent, as when its worker died
- *content hash*: a hash of the message, which tells a duplicate from other content with that id
- *request hash*: a hash of the request before rendering, which an edit of the template leaves alone
- *second try*: a resend through another provider, after a report that a message was undelivered
- *directory*: the people, opt-outs and tenants in Redis. Its *change log* is copied to the archive.
- *on hold*: Redis has lost data of the directory, and sending waits until that is restored
"""

from enum import StrEnum
from string import Template
from typing import Final

from notify.stores.directory.loss_watch import WATCH_FUNCTIONS
from notify.stores.ledger.tombstones import TOMBSTONE_FUNCTIONS
from notify.stores.redis.commands import GroupScript, Script

STREAM: Final = "records"
"""The key, without the prefix, of the stream that the archiver reads."""
WORKERS: Final = "workers"
"""The key, without the prefix, of the hash in which workers register."""
CLOSED: Final = "="
"""The prefix of a state, as in "=routed", that replaces the provider in a finished record."""
ANY_CONTENT: Final = "0" * 32
"""The content hash of a record that was written without its message. Any content matches it."""


class RecordField(StrEnum):
    """The fields of a record. In a script, ``$state`` stands for ``STATE``.

    The letters must not change: the records are a stored format, which every release reads.
    """

    STATE = "s"  # sending, waiting, dead or unknown
    GENERATION = "g"
    ATTEMPT = "a"  # the number of the latest attempt
    CONTENT_HASH = "d"
    # Other hashes that identify a duplicate, each followed by a comma: the request hash (of the
    # request before its template was rendered), and the hashes that the content had before a replay
    # edited it.
    EARLIER_HASHES = "e"
    OWNER = "o"  # the owner of the latest claim
    LEASE_UNTIL = "l"
    RELEASED = "x"  # "1" if the claim was released before anything was sent
    PROVIDER = "p"  # the provider of the latest attempt
    NEXT_STEP = "n"  # JSON
    UNPUBLISHED = "u"  # "1" until the next step is known to be published
    QUEUE = "k"  # channel.priority
    FIRST_QUEUED = "q"  # ISO 8601
    TAGS = "y"  # hashes of the template and the labels, see ``cancellations.tag``
    DETAILS = "m"  # JSON: the masked recipient, the template and the labels, for lookups
    CREATED_AT = "c"
    CHANGED_AT = "t"
    HISTORY = "h"  # h1, h2, … hold the attempts as JSON
    HISTORY_LENGTH = "hn"
    WORKER_DEATHS = "wd"  # the number of attempts during which a worker died
    REPORTED = "r"  # the last generation that was added to the stream as waiting
    # "1" if ``notify recover`` has ended the record. A repeat of the request must then carry the
    # original's time, FIRST_QUEUED.
    RECOVERED = "v"
    REPEATED_AT = "w"  # when the API last accepted a repeat of a lost notification
    # The generation that is a second try (a resend through another provider), if any. A replay does
    # not clear this field, so the latest generation is a second try only if it equals GENERATION.
    SECOND_TRY = "b"
    SEND_AT = "z"  # the ``send_at`` of a workflow that is due in the person's own time zone


class MarkerField(StrEnum):
    """The fields of the marker, the Redis hash that detects lost keys."""

    STEPS = "n"  # how many steps were written
    INTACT_SINCE = "born"  # the time since which no key has been lost
    AT_RISK = "risk"  # how many claims may have repeated a delivery whose record was lost
    DROPPED = "dropped"  # how many entries of the stream never reached the archive


NOTE_FUNCTIONS: Final = """
-- The API's note of an id has two keys, see ``admissions.admission_keys``. The old key may belong
-- to a provider's state, which is never a string.
local function is_old_note(old_key) return redis.call('TYPE', old_key)['ok'] == 'string' end
local function get_note(note_key, old_key)
  return redis.call('GET', note_key) or is_old_note(old_key) and redis.call('GET', old_key)
end
local function delete_note(note_key, old_key)
  redis.call('DEL', note_key)
  if is_old_note(old_key) then redis.call('DEL', old_key) end
end
"""
"""Lua functions for every script that reads or deletes a note.

The old key is the one under which release 0.2 stored the note. A key of a provider's rate limits
can have the same name, which is why its type is checked.
"""

# The hash in which workers register (see the module ``worker_notes``) shows whether a restart of
# Redis may have lost claims. It has a field "w:ID" for each worker. The value is "?" while a new
# server process waits for that worker to report. Otherwise it has three parts: the time of the
# worker's last report; the kind of successor to this server that is sure to have the worker's
# claims ("any", "replica" or "" for none); and the server's replication id. The other fields
# describe the server process:
#
#     server     its run_id
#     since      when it was first seen
#     steps      the marker's count at that time
#     deadline   until when workers are awaited
#     doubt      ``since`` of the latest restart that may have lost claims
RESTART_FUNCTIONS: Final = """
local AWAITED_FOR, ABANDONED_AFTER = 15000, 60000
local function read_hash(name)
  local listed, hash = redis.call('HGETALL', name), {}
  for n = 1, #listed, 2 do hash[listed[n]] = listed[n + 1] end
  return hash
end
-- A server that does not tell its run_id never appears to restart.
local function read_info()
  local info = {run_id = '', master_replid = ''}
  for _, section in ipairs({'server', 'replication'}) do
    local text = redis.pcall('INFO', section)
    for name, value in string.gmatch(type(text) == 'string' and text or '', '([%w_]+):(%w+)') do
      info[name] = value
    end
  end
  return info
end
local function has_claims_of(note, info, now)
  local at, successors, history = string.match(note, '^(%d+)|(%a*)|(%x*)')
  -- A server that has loaded a snapshot continues its history too, but started after the note.
  return successors == 'any' or successors == 'replica' and history == info.master_replid2
    and now - (info.uptime_in_seconds - 1) * 1000 < tonumber(at)
end
-- Notices a new server process, and lets its restart count once a worker is overdue.
-- Returns the hash, and whether a worker is still awaited.
local function review_restart(workers, info, steps, now)
  local hash, is_awaiting = read_hash(workers), false
  local function set(name, value)
    hash[name] = value
    redis.call('HSET', workers, name, value)
  end
  local is_new = hash.server ~= info.run_id
  if is_new then
    set('server', info.run_id)
    set('since', string.format('%.0f', now))
    set('steps', string.format('%.0f', steps))
    set('deadline', string.format('%.0f', now + AWAITED_FOR))
  end
  local is_overdue = false
  for name, note in pairs(hash) do
    if string.sub(name, 1, 2) == 'w:' then
      if is_new and note ~= '?' and not has_claims_of(note, info, now) then set(name, '?') end
      if hash[name] ~= '?' then
        -- This server has outlived the worker, and has long since made its claims durable.
        if now - string.match(note, '^%d+') > ABANDONED_AFTER then
          redis.call('HDEL', workers, name)
        end
      elseif now < tonumber(hash.deadline) then
        is_awaiting = true
      else
        is_overdue = true
        redis.call('HDEL', workers, name)
      end
    end
  end
  if is_overdue then set('doubt', hash.since) end
  return hash, is_awaiting
end
"""
"""Lua functions that decide whether a restart of Redis *counts*, that is, may have lost claims."""

# The Lua variables and functions that the scripts on records share. ``count_step`` increments the
# marker's count. If the marker was missing, or its count is below what the caller has seen, keys
# were lost: the count then jumps past the caller's, and INTACT_SINCE becomes the present time.
# ``refuse_if_closed`` fails if the partition is on another server, or is being moved there.
_PRELUDE: Final = """
local key, marker = KEYS[1], KEYS[2]
local function now_ms()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end
-- Returns a record's form: 'none', 'hash' or 'string'. ``get_text`` then returns that string.
local compacted
local function form_of(record, has_no_key)
  local form = has_no_key and 'none' or redis.call('TYPE', record)['ok']
  compacted = form == 'none' and read_tombstone(record)
  return compacted and 'string' or form
end
local function get_text(record) return compacted or redis.call('GET', record) end
-- Returns the values of these fields of the record; false for a field that is not set.
local function get(...) return unpack(redis.call('HMGET', key, ...)) end
-- Returns the parts of a sent record, which these constants index.
local GENERATION, ATTEMPT, CONTENT_HASH, PROVIDER, PROVIDER_ID, EARLIER_HASHES, TAGS =
  2, 3, 4, 6, 7, 8, 9
local function get_sent()
  local parts = {}
  for part in string.gmatch(get_text(key) .. '|', '([^|]*)|') do
    parts[#parts + 1] = part
  end
  return parts
end
-- The key of the record's copy for a second try; see ``second_tries``.
local function copy_key() return (string.gsub(key, ':n:', ':again:', 1)) end
local function contains(hashes, content_hash)
  return hashes and string.find(hashes, content_hash .. ',', 1, true) ~= nil
end
-- Whether the list has a message's content_hash or request hash. Either of them may be empty.
local function is_known(hashes, content_hash, request_hash)
  return content_hash ~= '' and (contains(hashes, content_hash) or contains(hashes, $any_content))
    or request_hash ~= '' and contains(hashes, request_hash)
end
-- Returns the record's state if this is its latest claim, and false otherwise.
local function state_under_claim(owner, generation, attempt)
  local state, its_owner, its_generation, its_attempt = get($state, $owner, $generation, $attempt)
  return its_owner == owner and its_generation == generation and its_attempt == attempt and state
end
-- A day of retries can be a thousand attempts: the history keeps the first 99 and the latest.
local function add_to_history(json)
  local length = math.min((get($history_length) or 0) + 1, 100)
  redis.call('HSET', key, $history_length, length, $history .. length, json)
  return length
end
local function count_step(steps_seen)
  local steps, seen = redis.pcall('HINCRBY', marker, $steps, 1), tonumber(steps_seen)
  if type(steps) ~= 'number' then
    refuse_if_closed(marker)
    steps = redis.call('HINCRBY', marker, $steps, 1)
  end
  if steps == 1 or steps <= seen then
    steps = math.max(steps, seen + 1)
    redis.call('HSET', marker, $steps, steps, $intact_since, now_ms())
  end
  return steps
end
"""


def _lua(body: str) -> str:
    """Prepends the shared functions to a script, and replaces ``$state`` and the like by fields."""
    letters = {field.name.lower(): f"'{field}'" for field in (*RecordField, *MarkerField)}
    letters["any_content"] = f"'{ANY_CONTENT}'"
    return TOMBSTONE_FUNCTIONS + Template(_PRELUDE + NOTE_FUNCTIONS + body).substitute(letters)


def _script(body: str) -> Script:
    return Script(_lua(body))


def _change(body: str) -> Script:
    """Builds a script that changes a record without incrementing the marker's counter.

    The script fails while the partition is closed for a move to another server (see the module
    ``moving``), because the move must not miss the change.
    """
    return _script("open_directory(string.match(key, '^(.-):n:'))" + body)


def _group_script(body: str) -> GroupScript:
    """Builds a script that processes several records, the group's members, in a single call.

    The marker is the first shared key, and the record is a member's first key.
    """
    return GroupScript(_lua("marker = KEYS[1]" + body))


# Grants the exclusive right to send for the duration of a lease, or says why it is refused. Each
# reply has the marker's count, the position in the directory's change log, whether sending is on
# hold after a loss of data, and then the answer that ``claims._read_claim`` parses.
#
# Shared keys: the marker, and the hash with which the module ``directory.loss_watch`` detects a
# loss. A shard of a cluster does not have that hash, so there the argument ``highest_seen`` says
# whether sending is on hold. Each call's own keys: the record, and the two keys of the API's note.
# ARGV: see ``ClaimSteps.claim``. ``steps_seen`` and ``highest_seen`` are the highest count of steps
# and position in the change log that the caller has seen. ``on_unknown`` says whether an attempt
# with an unknown outcome is repeated, and ``first_delay`` after how many seconds.
#
# With ``may_wait``, no claim is granted while sending is on hold, so that nothing goes to people
# whose opt-outs Redis has lost.
#
# A *doubt* arises if RabbitMQ has redelivered the message, and Redis may have lost an earlier claim
# of it: the message may then have been sent. ``withhold`` records such an attempt as unknown, or
# answers "busy" while it is undecided whether a restart has lost claims. ``pinned`` is the provider
# that the attempt had to use, if known. The third time that CLAIM records an attempt as unknown, a
# message that would be resent is given up as "poison", because that message may be what kills the
# workers.
#
# The function ``claim`` takes these cases in order:
#
#     no record         Grant the first claim.
#     sent              Answer "duplicate", or "conflict" for other content. The exception is a
#                       second try through another provider: generation 2 is granted while RECORD's
#                       copy of the message exists. ``sent[5]`` is the time of the first send.
#     recovered         ``notify recover`` has ended the record, and the request was repeated. The
#                       repeat must carry the original's time ("accepted earlier" asks for that).
#                       If the original was lost, the repeat gets the next generation.
#     older or other    Answer "stale" for an earlier generation or an earlier content, and
#                       "conflict" for unrelated content.
#     sending           Renew the caller's own claim, or take over a released or withheld one.
#                       Otherwise answer "busy" until the lease ends, and then record the attempt as
#                       unknown.
#     the next attempt  Grant it. The same goes for a later generation.
#     any other copy    Return the next step if it is still unpublished, and otherwise "stale".
CLAIM: Final = _group_script(
    WATCH_FUNCTIONS
    + RESTART_FUNCTIONS
    + """
local lease, on_unknown, retention, queue, steps_seen, provider, first_delay, highest_seen,
  may_wait = unpack(ARGV, 1, 9)
local now = now_ms()
local changed_at, lease_end = string.format('%.0f', now), string.format('%.0f', now + lease)
local steps = count_step(steps_seen)
local intact_since = tonumber(redis.call('HGET', marker, $intact_since))
local log_position, on_hold = 0, tonumber(highest_seen)
if shared_keys == 2 then log_position, on_hold = watch_restore(KEYS[2], highest_seen) end
local must_wait = on_hold == 1 and may_wait == '1'
local all_new, has_notes, met = none_exists(1), not none_exists(2, 3), {}
-- The arguments of the member whose turn it is.
local owner, generation, attempt, content_hash, first_queued, redelivered, first_queued_ms, tags,
  request_hash, details, send_at

local function write_claim(its_generation, its_attempt, is_new)
  redis.call('HSET', key, $state, 'sending', $generation, its_generation, $attempt, its_attempt,
    $content_hash, content_hash, $owner, owner, $lease_until, lease_end, $queue, queue,
    $first_queued, first_queued, $provider, provider, $details, details, $changed_at, changed_at,
    is_new and $created_at or $changed_at, changed_at)
  if tags ~= '' then redis.call('HSET', key, $tags, tags) end
  if send_at ~= '' then redis.call('HSET', key, $send_at, send_at) end
  if not is_new then
    redis.call('HSETNX', key, $created_at, now)
    redis.call('HDEL', key, $unpublished, $next_step, $released)
  end
  redis.call('PEXPIRE', key, retention)
end

local function grant(its_generation, its_attempt, is_new)
  if must_wait then return {'on hold'} end
  write_claim(its_generation, its_attempt, is_new)
  return {'claimed', its_generation, its_attempt}
end

-- Records an attempt whose outcome is unknown. The next step is either a retry with the same
-- provider, which can recognise a duplicate, or a dead letter, about which an operator decides.
local function record_unknown(its_generation, its_attempt, its_provider, reason, detail, at)
  add_to_history(string.format(
    '{"generation":%d,"attempt":%d,"at":"","provider":"%s","outcome":"unknown",' ..
    '"reason":"%s","detail":"%s","code":"","ms":0,"at_ms":%.0f}',
    its_generation, its_attempt, its_provider, reason, detail, at))
  local deaths = redis.call('HINCRBY', key, $worker_deaths, 1)
  -- on_unknown is 'resend', 'archive', or the only providers that resend, as in ',one,two,'.
  local resend = on_unknown == 'resend'
    or string.find(on_unknown, ',' .. its_provider .. ',', 1, true)
  local poison = resend and deaths >= 3
  local retry = resend and not poison
  local step = string.format('{"do":"dead","reason":"%s","detail":"last: %s"}',
    poison and 'poison' or 'unknown_outcome', reason)
  if retry then
    its_attempt = math.max(its_attempt, attempt - 1)
    step = string.format('{"do":"delay","seconds":%d,"provider":"%s"}', first_delay, its_provider)
  end
  redis.call('HSET', key, $state, retry and 'waiting' or 'unknown', $generation, its_generation,
    $attempt, its_attempt, $content_hash, content_hash, $queue, queue, $first_queued, first_queued,
    $details, details, $unpublished, '1', $next_step, step, $changed_at, now)
  redis.call('HSETNX', key, $created_at, now)
  redis.call('HDEL', key, $owner, $lease_until)
  redis.call('PEXPIRE', key, retention)
  return {'unpublished', its_generation, its_attempt, step}
end

local function record_lost(its_generation, its_attempt, pinned)
  return record_unknown(its_generation, its_attempt, pinned, 'ledger_lost',
    'the ledger lost its record; it was delivered before', now)
end

-- Returns the time of the latest restart that counts, or 0. While it is open whether a later one
-- counts, its time and the deadline follow. Only redelivered messages need this.
local restarts
local function read_restarts()
  if not restarts then
    local workers = string.gsub(marker, 'marker$$', 'workers')
    restarts = {0}
    if redis.call('EXISTS', workers) == 1 then
      local hash, is_awaiting = review_restart(workers, read_info(), steps - 1, now)
      restarts = {tonumber(hash.doubt) or 0, is_awaiting and tonumber(hash.since),
        tonumber(hash.deadline)}
    end
  end
  return unpack(restarts)
end

-- Returns 'lost' if a claim of the message may have been lost, 'open' if that is not known yet, and
-- otherwise nil. ``written`` is when its record last changed: no later claim precedes a loss that
-- came before that. ``noticed`` is the time of a loss that the marker shows.
local function doubt_about(written, noticed)
  if redelivered ~= '1' then return end
  local known_at = math.max(tonumber(first_queued_ms), tonumber(written) or 0)
  if known_at < noticed then return 'lost' end
  local counted, open = read_restarts()
  return known_at < counted and 'lost' or open and known_at < open and 'open' or nil
end

-- While the doubt is open, the restart owns the claim, so that no other copy is sent meanwhile.
local RESTART, ASK_AGAIN = 'restart ', 5000
local function withhold(doubt, its_generation, its_attempt, pinned, is_new)
  if doubt == 'lost' then return record_lost(its_generation, its_attempt, pinned) end
  local _, open, deadline = read_restarts()
  write_claim(its_generation, its_attempt, is_new)
  redis.call('HSET', key, $owner, string.format('%s%.0f', RESTART, open), $provider, pinned,
    $lease_until, string.format('%.0f', deadline + lease))
  return {'busy', math.min(deadline - now, ASK_AGAIN)}
end

local function claim(k)
  local form = form_of(key, all_new and not met[key])
  met[key] = true
  if form == 'none' then
    local doubt = doubt_about(0, intact_since)
    -- A doubt is recorded at once, so that no other copy is sent when the hold ends.
    if must_wait and not doubt then return {'on hold'} end
    -- The record takes the place of the HTTP API's note.
    if has_notes then delete_note(KEYS[k + 2], KEYS[k + 3]) end
    if request_hash ~= '' then redis.call('HSET', key, $earlier_hashes, request_hash .. ',') end
    if doubt then return withhold(doubt, generation, attempt, '', true) end
    -- The message is older than the last loss of keys: its record may have been among them.
    if tonumber(first_queued_ms) < intact_since then redis.call('HINCRBY', marker, $at_risk, 1) end
    return grant(generation, attempt, true)
  end
  if form == 'string' then
    local sent = get_sent()
    local same = sent[CONTENT_HASH] == content_hash or sent[CONTENT_HASH] == $any_content
      or is_known(sent[EARLIER_HASHES], content_hash, request_hash)
    if same and generation == '2' and sent[GENERATION] == '1'
        and redis.call('EXISTS', copy_key()) == 1 then
      local doubt = doubt_about(sent[5], intact_since)
      if must_wait and not doubt then return {'on hold'} end
      redis.call('DEL', key, copy_key())
      redis.call('HSET', key, $earlier_hashes, sent[EARLIER_HASHES] or '', $second_try, generation)
      return doubt and withhold(doubt, 2, 1, '', true) or grant(2, 1, true)
    end
    return {same and 'duplicate' or 'conflict'}
  end

  -- The prefix "its_" marks values from the record, as opposed to those from the message.
  local state, its_generation, its_attempt, its_hash, earlier_hashes, its_owner, lease_until,
    released, its_provider, unpublished, next_step, recovered, its_first_queued = get(
    $state, $generation, $attempt, $content_hash, $earlier_hashes, $owner, $lease_until,
    $released, $provider, $unpublished, $next_step, $recovered, $first_queued)
  its_generation, its_attempt = tonumber(its_generation), tonumber(its_attempt)
  generation, attempt = tonumber(generation), tonumber(attempt)
  -- A repeat may have been rendered from an edited template, but must not undo a replay's edit.
  local is_recovered = recovered and (its_hash == content_hash or its_hash == $any_content
    or is_known(earlier_hashes, '', request_hash) and not contains(earlier_hashes, content_hash))
  if is_recovered then
    local is_lost = state == 'dead' and cjson.decode(next_step).reason == 'lost'
    local may_take_over = is_lost or unpublished or state == 'sending'
    if may_take_over and generation <= its_generation and first_queued ~= its_first_queued then
      return {'accepted earlier', its_first_queued}
    end
    if (state == 'dead' or state == 'unknown') and its_hash ~= content_hash then
      local former = its_hash == $any_content and request_hash or its_hash
      its_hash = content_hash
      redis.call('HSET', key, $content_hash, content_hash,
        $earlier_hashes, (earlier_hashes or '') .. former .. ',')
    end
    if is_lost and generation <= its_generation then
      redis.call('HDEL', key, $worker_deaths)
      -- The recovery has judged the losses that the marker shows, but no restart.
      local doubt = doubt_about(0, 0)
      return doubt and withhold(doubt, its_generation + 1, 1, '') or grant(its_generation + 1, 1)
    end
  end
  if generation < its_generation and not unpublished and state ~= 'sending' then
    return {'stale', state}
  end
  if its_hash ~= content_hash then
    -- A copy from before a replay's edit, or rendered after a template's edit, is no conflict.
    return is_known(earlier_hashes, content_hash, request_hash) and {'stale', state} or {'conflict'}
  end
  if state == 'sending' then
    if its_owner == owner then
      -- The caller is retrying its own claim, because the reply was lost.
      redis.call('HSET', key, $lease_until, lease_end)
      return {'claimed', its_generation, its_attempt}
    end
    if released then
      local doubt = doubt_about(get($changed_at), intact_since)
      return doubt and withhold(doubt, its_generation, its_attempt, '')
        or grant(its_generation, its_attempt)
    end
    local restarted_at = tonumber(string.match(its_owner or '', '^' .. RESTART .. '(%d+)'))
    if restarted_at then
      local counted, open = read_restarts()
      local doubt = math.max(counted, intact_since) >= restarted_at and 'lost' or open and 'open'
      return doubt and withhold(doubt, its_generation, its_attempt, its_provider)
        or grant(its_generation, its_attempt)
    end
    lease_until = tonumber(lease_until)
    if lease_until > now then return {'busy', lease_until - now} end
    return record_unknown(its_generation, its_attempt, its_provider or '', 'worker_died',
      'no outcome was written before the lease ended', lease_until)
  end
  -- Receiving the next step's message proves that it was published, even if the flag is still set.
  local is_next = generation > its_generation
    or (state == 'waiting' and generation == its_generation and attempt > its_attempt)
  if is_next then
    local doubt = redelivered == '1' and doubt_about(get($changed_at), intact_since)
    if not doubt then return grant(generation, attempt) end
    local pinned = state == 'waiting' and next_step and cjson.decode(next_step).provider
    return withhold(doubt, generation, attempt, type(pinned) == 'string' and pinned or '')
  end
  if unpublished then return {'unpublished', its_generation, its_attempt, next_step} end
  return {'stale', state}
end
return for_each_member(function(k, ...)
  key = KEYS[k + 1]
  owner, generation, attempt, content_hash, first_queued, redelivered, first_queued_ms, tags,
    request_hash, details, send_at = ...
  return {steps, log_position, on_hold, unpack(claim(k))}
end)
"""
)

# Writes an attempt's outcome together with its next step. Each reply has the marker's count, and
# "ok", or "lost" if the caller has lost its claim. Repeating it after a lost reply is safe.
#
# Shared keys: the marker, and the stream to the archiver (see the module ``stream``). Each call's
# own key: the record.
# ARGV: see ``OutcomeSteps._record``. ``before_time`` and ``after_time`` are the parts of a sent
# record's string around its time. ``entry`` is the result for the stream, or empty. ``second_try``
# is empty, or a lifetime and a copy of the message, to be resent if it is reported as undelivered.
RECORD: Final = _group_script("""
local stream, retention, max_backlog, steps_seen = KEYS[2], unpack(ARGV, 1, 3)
local now = string.format('%.0f', now_ms())
local steps = count_step(steps_seen)
local added, dropped = 0, 0

-- An error in the stream is counted, and does not fail the delivery.
local function add_to_stream(entry, attempts)
  if entry == '' then return end
  local history = {}
  for n = 1, tonumber(attempts or 0) do history[n] = get($history .. n) end
  local id = redis.pcall('XADD', stream, '*', 'r', entry, 'h', table.concat(history, ','), 't', now)
  if type(id) == 'string' then added = added + 1 else dropped = dropped + 1 end
end

local function record(owner, generation, attempt, new_state, new_history, next_step, before_time,
    after_time, entry, second_try)
  -- One read serves the whole step. A missing record has no fields, and so no claim.
  local fields = redis.pcall('HMGET', key,
    $state, $owner, $generation, $attempt, $history_length, $earlier_hashes, $tags)
  if not fields[1] and form_of(key) == 'string' then
    -- If this same attempt is recorded as sent, the caller is retrying its own write.
    local sent = get_sent()
    return new_state == 'sent' and sent[GENERATION] == generation and sent[ATTEMPT] == attempt
  end
  if fields.err then error(fields) end
  local state, its_owner, its_generation, its_attempt, history_length, earlier_hashes, tags =
    unpack(fields)
  if its_owner ~= owner or its_generation ~= generation or its_attempt ~= attempt then
    return false
  end
  if state ~= 'sending' then return state == new_state end

  -- One entry on each line. An evaluation of a run may add several, or none.
  for json in string.gmatch(new_history, '[^\\n]+') do history_length = add_to_history(json) end
  if new_state == 'sent' then
    add_to_stream(entry, history_length)
    local rest = tags and '|' .. (earlier_hashes or '') .. '|' .. tags
      or earlier_hashes and '|' .. earlier_hashes or ''
    redis.call('SET', key, before_time .. now .. after_time .. rest, 'PX', retention)
    if second_try ~= '' then
      local kept, copy = string.match(second_try, '^(%d+) (.*)')
      redis.call('SET', copy_key(), copy, 'PX', kept)
    end
  else
    if new_state == 'waiting' and entry ~= '' and get($reported) ~= generation then
      redis.call('HSET', key, $reported, generation)
      add_to_stream(entry, history_length)
    end
    redis.call('HSET', key, $state, new_state, $unpublished, '1', $next_step, next_step,
      $changed_at, now)
    redis.call('HDEL', key, $lease_until)
    redis.call('PEXPIRE', key, retention)
  end
  return true
end

local ok, lost = {steps, 'ok'}, {steps, 'lost'}
local replies = for_each_member(function(k, ...)
  key = KEYS[k + 1]
  return record(...) and ok or lost
end)
if added > 0 then
  dropped = dropped + (tonumber(redis.pcall('XTRIM', stream, 'MAXLEN', '~', max_backlog)) or 0)
end
if dropped > 0 then redis.call('HINCRBY', marker, $dropped, dropped) end
return replies
""")

# Marks a notification that never reached its queue as dead, unless a worker has claimed it. If the
# caller passes an entry for the stream, no dead letter is needed. Returns 1 while a dead letter is
# still to be published, -1 if a worker has claimed the id, and otherwise 0.
# KEYS: the record and the stream
END_UNQUEUED: Final = _change("""
local content_hash, request_hash, queue, first_queued, tags, next_step, entry, kept = unpack(ARGV)
local form = form_of(key)
if form == 'none' then
  local now = now_ms()
  redis.call('HSET', key, $state, 'dead', $generation, 1, $attempt, 1, $content_hash, content_hash,
    $queue, queue, $first_queued, first_queued, $tags, tags, $next_step, next_step,
    $created_at, now, $changed_at, now)
  if request_hash ~= '' then redis.call('HSET', key, $earlier_hashes, request_hash .. ',') end
  redis.call('PEXPIRE', key, kept)
  if entry == '' then
    redis.call('HSET', key, $unpublished, '1')
  else
    redis.call('XADD', KEYS[2], '*', 'r', entry, 'h', '')
  end
elseif form == 'string' then
  return -1
end
local state, owner, unpublished = get($state, $owner, $unpublished)
if state ~= 'dead' or owner then return -1 end
return unpublished and 1 or 0
""")

# Writes the final state that ``notify recover`` has chosen, and returns 1. Returns 0 instead if the
# record has changed since it was read.
# KEYS: the record, the note's two keys, and the stream
# ARGV: ``seen`` is "generation|attempt|time" of the record as it was read, or empty if there was
# none. ``ending`` is the middle of a finished record's string, from its time on. It is empty for a
# failure, which is stored as a hash with ``fields``. ``attempts`` is the history, ``entry`` the
# result for the stream, if any, and ``kept`` the record's lifetime.
END_RECOVERED: Final = _change("""
local seen, known_hash, request_hash, generation, ending, fields, attempts, entry, kept =
  unpack(ARGV)
local form, now = form_of(key), string.format('%.0f', now_ms())
local version, content_hash, earlier_hashes, attempt, tags = '', known_hash, '', 1, false
if form == 'hash' then
  content_hash, earlier_hashes, attempt, tags = get($content_hash, $earlier_hashes, $attempt, $tags)
  version = table.concat({get($generation, $attempt, $changed_at)}, '|')
elseif form == 'string' then
  local sent = get_sent()
  content_hash, earlier_hashes = sent[CONTENT_HASH], sent[EARLIER_HASHES]
  version = table.concat({sent[GENERATION], sent[ATTEMPT], sent[5]}, '|')
elseif request_hash ~= '' then
  earlier_hashes = request_hash .. ','
end
if version ~= seen then return 0 end

delete_note(KEYS[2], KEYS[3])
fields, attempt = cjson.decode(fields), math.max(tonumber(attempt), 1)
if ending ~= '' then
  local parts = {'v1', generation, attempt, content_hash, ending, earlier_hashes or '',
    fields[$tags]}
  redis.call('SET', key, table.concat(parts, '|'))
else
  if form == 'string' then redis.call('DEL', key) end
  redis.call('HDEL', key, $owner, $lease_until, $released, $unpublished, $repeated_at)
  for name, value in pairs(fields) do redis.call('HSET', key, name, value) end
  redis.call('HSET', key, $generation, generation, $attempt, attempt, $content_hash, content_hash,
    $earlier_hashes, earlier_hashes or '', $tags, tags or fields[$tags], $recovered, '1',
    $changed_at, now)
  redis.call('HSETNX', key, $created_at, now)
  redis.call('HSET', key, $history_length, 0)
  for json in string.gmatch(attempts, '[^\\n]+') do add_to_history(json) end
end
redis.call('PEXPIRE', key, kept)
if entry ~= '' then
  redis.call('XADD', KEYS[4], '*', 'r', entry, 'h', (string.gsub(attempts, '\\n', ',')))
end
return 1
""")

# Replaces a note by a cancelled record, which says nothing about its recipient.
# KEYS: the record and the note's two keys.
# ARGV: the next step
CANCEL_NOTED: Final = _change("""
local note, kept, now = redis.call('GET', KEYS[2]), redis.call('PTTL', KEYS[2]), now_ms()
delete_note(KEYS[2], KEYS[3])
if not note or kept <= 0 or form_of(key) ~= 'none' then return end
local parts = {}
for part in string.gmatch(note .. '|', '([^|]*)|') do parts[#parts + 1] = part end
redis.call('HSET', key, $state, 'dead', $generation, 1, $attempt, 1, $content_hash, parts[2],
  $earlier_hashes, (parts[7] or '') .. ',', $next_step, ARGV[1], $created_at, now, $changed_at, now)
redis.call('PEXPIRE', key, kept)
""")

# Undoes END_UNQUEUED for a cancelled notification. A record that a worker has written stays.
REOPEN_UNQUEUED: Final = _change("""
if form_of(key) ~= 'hash' then return end
local owner, next_step = get($owner, $next_step)
if not owner and next_step and cjson.decode(next_step).reason == 'cancelled' then
  redis.call('DEL', key)
end
""")

# The start of a script, which returns 0 unless the record is dead with the reason "lost".
_IS_LOST: Final = """
if form_of(key) ~= 'hash' then return 0 end
local state, next_step = get($state, $next_step)
if state ~= 'dead' or not next_step or cjson.decode(next_step).reason ~= 'lost' then return 0 end
"""
# Returns 1 if the record has ended as lost, and belongs to the request that the caller describes.
# ARGV: the request's content hash and request hash
IS_LOST_REQUEST: Final = _script(
    _IS_LOST
    + """
local its_hash, earlier_hashes = get($content_hash, $earlier_hashes)
return is_known(its_hash .. ',' .. (earlier_hashes or ''), ARGV[1], ARGV[2]) and 1 or 0
"""
)

# Deletes the record of a lost notification that no worker has ever claimed.
REOPEN_LOST: Final = _change(_IS_LOST + "if not get($owner) then redis.call('DEL', key) end")

# Appends entries to a record's history, provided that its next step is unpublished.
# ARGV: the generation, and the entries as JSON, one on each line
ADD_EVENTS: Final = _change("""
local generation, events = unpack(ARGV)
if form_of(key) ~= 'hash' or get($generation) ~= generation or not get($unpublished) then return end
for json in string.gmatch(events, '[^\\n]+') do add_to_history(json) end
""")

# Records that RabbitMQ has confirmed the next step. ARGV: the generation and the attempt
MARK_PUBLISHED: Final = _script("""
local generation, attempt = unpack(ARGV)
-- The message of the next attempt may have been claimed, or even sent, before this call.
if form_of(key) ~= 'hash' then return 'ok' end
local state, its_generation, its_attempt = get($state, $generation, $attempt)
if its_generation == generation and its_attempt == attempt and state ~= 'sending' then
  redis.call('HDEL', key, $unpublished)
end
return 'ok'
""")

# Records a failed attempt, moves the claim to another provider, and renews the lease.
FAIL_OVER: Final = _script("""
local owner, generation, attempt, failed_json, provider, lease, retention, steps_seen = unpack(ARGV)
local now = now_ms()
local steps = count_step(steps_seen)
if form_of(key) ~= 'hash' or state_under_claim(owner, generation, attempt) ~= 'sending' then
  return {steps, 'lost'}
end
-- An unchanged provider means a retry after a lost reply: the failure is already in the history.
if get($provider) ~= provider then add_to_history(failed_json) end
redis.call('HSET', key, $provider, provider, $lease_until, now + tonumber(lease), $changed_at, now)
redis.call('PEXPIRE', key, retention)
return {steps, 'ok'}
""")

# Gives up a claim under which nothing was sent.
RELEASE: Final = _script("""
local owner, generation, attempt = unpack(ARGV)
if form_of(key) ~= 'hash' or state_under_claim(owner, generation, attempt) ~= 'sending' then
  return 'lost'
end
redis.call('HSET', key, $released, '1', $lease_until, '0')
return 'ok'
""")

# Opens a new generation for a dead letter. The reply begins with "ok", or with the reason for a
# refusal: "sent", "in flight" or "conflict".
# KEYS: the record
# ARGV: ``generation`` is the new one, and ``content_hash`` that of the message to send, which the
# operator may have edited. ``archived_attempt`` and ``archived_hash`` are the dead letter's.
#
# A record may be reopened if its earlier generation has ended, or if this replay is a repeat that
# no worker has claimed yet. The hashes from before an edit are kept, so that a stray copy of the
# old message is recognized as stale.
REPLAY: Final = _change("""
local generation, content_hash, retention, queue, first_queued, archived_attempt,
  archived_hash, details = unpack(ARGV)
generation = tonumber(generation)
local now = now_ms()
local form = form_of(key)
if form == 'string' then return {'sent', get_sent()[GENERATION]} end

local earlier = ''
if form == 'hash' then
  local state, its_generation, its_attempt, lease_until, its_hash, earlier_hashes = get(
    $state, $generation, $attempt, $lease_until, $content_hash, $earlier_hashes)
  its_generation, its_attempt = tonumber(its_generation), tonumber(its_attempt)
  local repeated = state == 'waiting' and its_generation == generation and its_attempt == 0
  local abandoned = state == 'sending' and tonumber(lease_until) < now
  -- The message of the next attempt went to the archive instead of a worker.
  local stranded = state == 'waiting' and its_generation == generation - 1
    and its_attempt < tonumber(archived_attempt)
  local ended = (state == 'dead' or state == 'unknown' or abandoned or stranded)
    and its_generation < generation
  if not repeated and not ended then return {'in flight', its_generation, state} end
  earlier = earlier_hashes or ''
  local same = its_hash == archived_hash or (repeated and its_hash == content_hash)
    or its_hash == $any_content or contains(earlier, archived_hash)
  if not same then return {'conflict', its_generation} end
  -- Another replay may have published this generation with other edits.
  if repeated and not contains(earlier, its_hash) then earlier = earlier .. its_hash .. ',' end
end
if archived_hash ~= content_hash and not contains(earlier, archived_hash) then
  earlier = earlier .. archived_hash .. ','
end
if contains(earlier, content_hash) then earlier = string.gsub(earlier, content_hash .. ',', '') end

redis.call('HSET', key, $state, 'waiting', $generation, generation, $attempt, 0,
  $content_hash, content_hash, $queue, queue, $first_queued, first_queued, $details, details,
  $changed_at, now)
redis.call('HSETNX', key, $created_at, now)
redis.call('HDEL', key, $unpublished, $next_step, $owner, $lease_until, $worker_deaths, $released,
  $earlier_hashes, $recovered)
if earlier ~= '' then redis.call('HSET', key, $earlier_hashes, earlier) end
redis.call('PEXPIRE', key, retention)
return {'ok', generation}
""")

# Marks a dead generation as sent, because a receipt shows that it arrived.
CONFIRM_DELIVERY: Final = _change("""
local generation, provider_and_id = unpack(ARGV)
if form_of(key) ~= 'hash' then return 0 end
local state, its_generation, attempt, content_hash, earlier_hashes, tags = get(
  $state, $generation, $attempt, $content_hash, $earlier_hashes, $tags)
if its_generation ~= generation or (state ~= 'unknown' and state ~= 'dead') then return 0 end
local sent = {'v1', generation, attempt, content_hash, string.format('%.0f', now_ms()),
  provider_and_id, earlier_hashes or '', tags or ''}
redis.call('SET', key, table.concat(sent, '|'), 'KEEPTTL')
return 1
""")

# Changes a routed record to cancelled, because its notification was taken out of its digest.
# KEYS: the record and the stream
RECORD_WITHDRAWN: Final = _change("""
local entry, history = unpack(ARGV)
if form_of(key) ~= 'string' or compacted then return end
local sent = get_sent()
if sent[PROVIDER] ~= '=routed' then return end
sent[PROVIDER] = '=cancelled'
redis.call('SET', key, table.concat(sent, '|'), 'KEEPTTL')
if entry ~= '' then redis.call('XADD', KEYS[2], '*', 'r', entry, 'h', history) end
""")

# Removes what could identify the recipient: provider responses and ids, the tags and the details.
# State, generation and hash stay until the record expires, so no stray copy is sent.
# KEYS: the record and the note's two keys
ERASE: Final = _change("""
delete_note(KEYS[2], KEYS[3])
local form = form_of(key)
if form == 'none' then return 0 end
if compacted then return 1 end
if form == 'string' then
  local sent = get_sent()
  sent[PROVIDER_ID], sent[TAGS] = '', nil
  redis.call('SET', key, table.concat(sent, '|'), 'KEEPTTL')
  return 1
end
for n = 1, tonumber(get($history_length) or 0) do redis.call('HDEL', key, $history .. n) end
redis.call('HDEL', key, $history_length, $tags, $details)
return 1
""")

# Returns a record's form ("hash", "string" or "none"), followed by its contents. A record changes
# its type when the notification is sent, so type and value must be read in one atomic step.
READ: Final = _script("""
local form = form_of(key)
if form == 'string' then return {form, get_text(key)} end
if form == 'hash' then return {form, unpack(redis.call('HGETALL', key))} end
return {form}
""")

# Returns for each record the fields that ``records.read_summary`` parses.
# KEYS: any number of records
SUMMARIES: Final = _script("""
local summaries = {}
for i, record in ipairs(KEYS) do
  local form = form_of(record)
  if form == 'string' then
    summaries[i] = {'sent', get_text(record)}
  elseif form == 'hash' then
    summaries[i] = redis.call('HMGET', record,
      $state, $generation, $attempt, $content_hash, $lease_until, $earlier_hashes)
  else
    summaries[i] = {'none'}
  end
end
return summaries
""")

# Returns the key and a short form of READ's reply for each record that has the tag.
# KEYS: any number of records.
# ARGV: the tag
SEARCH: Final = _script("""
local found = {}
for _, record in ipairs(KEYS) do
  local form = form_of(record)
  local text = form == 'string' and get_text(record)
    or form == 'hash' and (redis.call('HGET', record, $tags) or '')
  if text and string.find(text, ARGV[1], 1, true) then
    local reply = {record, form, text}
    if form == 'hash' then
      local names = {$state, $generation, $attempt, $content_hash, $created_at, $changed_at,
        $next_step}
      reply = {record, form}
      for i, value in ipairs(redis.call('HMGET', record, unpack(names))) do
        if value then reply[#reply + 1], reply[#reply + 2] = names[i], value end
      end
    end
    found[#found + 1] = reply
  end
end
return found
""")

# Returns the key and READ's reply for each record that is not sent, or has published children.
# KEYS: any number of records
UNSENT: Final = _script("""
local found = {}
for _, record in ipairs(KEYS) do
  local form = form_of(record)
  if form == 'hash' then
    found[#found + 1] = {record, form, unpack(redis.call('HGETALL', record))}
  elseif form == 'string' and string.find(get_text(record), '|=%a+|[^|]') then
    found[#found + 1] = {record, form, get_text(record)}
  end
end
return found
""")

# Records that any key written before now may have been lost. A marker that is the string
# "cluster|TIME" (see ``_HOME`` below) only gets the new time. KEYS: a marker
MARK_LOSS: Final = _script("""
local now = string.format('%.0f', now_ms())
if redis.call('TYPE', key)['ok'] == 'string' and string.find(redis.call('GET', key), '^cluster')
then
  return redis.call('SET', key, 'cluster|' .. now)
end
refuse_if_closed(key)
-- The count jumps past what idle workers have seen, or each would report this loss as a new one.
local steps = math.max(redis.call('HINCRBY', key, $steps, 1), tonumber(now))
redis.call('HSET', key, $steps, string.format('%.0f', steps), $intact_since, now)
""")

# Counts one step, which creates the marker if it is missing. Returns the new count in a list.
# ARGV: the highest count that the caller has seen
MARK: Final = _script("return {count_step(ARGV[1])}")

# Returns the marker's fields, and fails if the ledger is elsewhere. KEYS: the marker
READ_MARKER: Final = _script("refuse_if_closed(key) return redis.call('HGETALL', key)")

# Writes a worker's entry in the hash that ``RESTART_FUNCTIONS`` use, or removes the entry if
# ``policy`` is empty. If the worker has seen steps that a restart has lost, it records that too.
# Returns 1 if the entry existed.
#
# KEYS: that hash, and the marker.
# ARGV: the worker's id, the server's appendfsync (``policy``), 1 if replicas confirm each claim,
# and then the counts of steps that the worker has seen, each with its age
WRITE_WORKER_NOTE: Final = _script(
    RESTART_FUNCTIONS
    + """
local name, policy, is_confirmed = 'w:' .. ARGV[1], ARGV[2], ARGV[3] == '1'
refuse_if_closed(marker)
local now, info = now_ms(), read_info()
local steps = tonumber(redis.call('HGET', marker, $steps)) or 0
local hash = review_restart(key, info, steps, now)
local had_note = redis.call('HEXISTS', key, name)
if hash[name] == '?' then
  -- Other workers' steps may have made up the count since, so it is compared as it was.
  for n = 4, #ARGV, 2 do
    if now - ARGV[n + 1] < tonumber(hash.since) and tonumber(ARGV[n]) > tonumber(hash.steps) then
      redis.call('HSET', key, 'doubt', hash.since)
    end
  end
end
if policy == '' then
  redis.call('HDEL', key, name)
else
  local is_on_disk = policy == 'always' and (is_confirmed or info.connected_slaves == '0')
  local successors = is_on_disk and 'any' or is_confirmed and 'replica' or ''
  redis.call('HSET', key, name, string.format('%.0f|%s|%s', now, successors, info.master_replid))
end
return had_note
"""
)

# Tests that Redis accepts writes. KEYS: a key used only for this, and optionally the marker
PROBE: Final = _script("""
if marker then refuse_if_closed(marker) end
return redis.call('SET', key, 1, 'EX', 60)
""")

# "Home" is the main Redis. While the ledger is on a cluster, home's marker is the string
# "cluster|TIME", where TIME says since when home has lost no keys. This code reads that time into
# ``since``, and fails if the ledger is at home or is being moved.
_HOME: Final = """
if redis.call('TYPE', key)['ok'] == 'hash' then error('ledger-is-home') end
local since = string.match(redis.call('GET', key) or '', '^cluster|(%d+)')
if not since then refuse_if_closed(key) end
"""
# Returns since when home has lost no keys, and fails like _HOME. KEYS: home's marker
READ_HOME: Final = _script(_HOME + "return since")

# Checks the main Redis for lost data, as part of a claim on a cluster. It returns the position in
# the directory's change log and whether sending is on hold, and fails like _HOME. It also writes a
# key, so that the replicas' confirmation proves that the reads in its round trip came from the
# current primary.
# KEYS: home's marker, a scratch key, and the hash of ``stores.directory.loss_watch``
CHECK_HOME: Final = _script(
    WATCH_FUNCTIONS
    + _HOME
    + """
if not since then redis.call('SET', key, string.format('cluster|%.0f', now_ms())) end
redis.call('SET', KEYS[2], 1, 'EX', 60)
return {watch_restore(KEYS[3], ARGV[1])}
"""
)

# The HTTP API's scripts; the module ``admissions`` describes the note. A note's parts are separated
# by "|". The first is "pending" while the request is being published, and then "accepted". The
# second is the content hash, the third the ``send_at``, and the seventh the request hash.

# KEYS: the note's two keys
READ_NOTE: Final = Script(NOTE_FUNCTIONS + "return get_note(KEYS[1], KEYS[2])")
DELETE_NOTE: Final = Script(NOTE_FUNCTIONS + "delete_note(KEYS[1], KEYS[2])")

# The start of the next two scripts, which compares a request with the id's note. The first three
# arguments identify the request: its content hash, its request hash and its ``send_at``.
_REQUEST: Final = """
local content_hash, request_hash, send_at = unpack(ARGV)
local note = get_note(KEYS[2], KEYS[3])
local is_pending = note and string.sub(note, 1, 8) == 'pending|'
local function is_same(its_hash, others)
  return is_known(its_hash .. ',' .. (others or ''), content_hash, request_hash)
end
local function note_is_same()
  local parts = {}
  for part in string.gmatch(note .. '|', '([^|]*)|') do parts[#parts + 1] = part end
  return parts[3] == send_at and is_same(parts[2], (parts[7] or '') .. ',')
end
"""

# Returns the id's earlier use, as an ``IdUse``: "new", "conflict" if a different request has the
# id, or else how far the same request has got, such as "pending", "accepted" or "claimed". A new id
# is reserved by storing ARGV[4] as its pending note, unless ARGV[4] is empty.
# KEYS: the record, the note's two keys, and on the main Redis the hash of cancellations
# Further ARGV: the note's lifetime in seconds, and the two fields of that hash that may cancel the
# id. The script first rules out a new id and a conflict, and then finds how far the earlier request
# has got.
RESERVE_ID: Final = _script(
    _REQUEST
    + """
local pending, seconds, selector, hashed_selector = unpack(ARGV, 4)
local form, use = form_of(key), 'claimed'
if note then
  if not note_is_same() then return 'conflict' end
elseif form == 'string' then
  local sent = get_sent()
  if not is_same(sent[CONTENT_HASH], sent[EARLIER_HASHES]) then return 'conflict' end
  if sent[PROVIDER] == '=routed' then use = 'routed' end
elseif form == 'hash' then
  if not is_same(get($content_hash, $earlier_hashes)) then return 'conflict' end
  local state, its_send_at = get($state, $send_at)
  local is_waiting = state == 'waiting' or state == 'sending'
  if is_waiting and its_send_at and its_send_at ~= send_at then return 'conflict' end
else
  if pending ~= '' then redis.call('SET', KEYS[2], pending, 'EX', seconds) end
  return 'new'
end

if form == 'none' then
  if is_pending then return 'pending' end
  use = 'accepted'
elseif form == 'hash' then
  local state, unpublished, next_step, recovered =
    get($state, $unpublished, $next_step, $recovered)
  local reason = next_step and cjson.decode(next_step).reason
  if reason == 'cancelled' then return 'cancelled' end
  if recovered and state == 'unknown' then return state end
  -- If RabbitMQ has lost the message, only a new copy can take these further.
  if state == 'sending' or unpublished then use = 'accepted' end
  if recovered and state == 'dead' then use = reason == 'lost' and 'lost' or 'failed' end
  if use == 'lost' then redis.call('HSET', key, $repeated_at, string.format('%.0f', now_ms())) end
end
local found = KEYS[4] and redis.call('HMGET', KEYS[4], selector, hashed_selector) or {}
return (found[1] or found[2]) and 'cancelled' or use
"""
)

# Replaces a pending note with the accepted note in ARGV[4]. It deletes the note instead if ARGV[4]
# is empty, which means that the request failed, or if a worker has already created the record.
# KEYS: the record and the note's two keys
SETTLE_ID: Final = _script(
    _REQUEST
    + """
local accepted, seconds = unpack(ARGV, 4)
if note and not (is_pending and note_is_same()) then return end
if accepted == '' or form_of(key) ~= 'none' then return delete_note(KEYS[2], KEYS[3]) end
return redis.call('SET', KEYS[2], accepted, 'EX', seconds)
"""
)

# Adds to the count of a sender's notifications that were moved to the bulk queues, so that they do
# not delay other senders.
# KEYS: the count.
# ARGV: the number to add, the maximum, and the seconds to keep the count
RECORD_MOVED: Final = Script("""
local count, most, kept = unpack(ARGV)
local moved = math.min((tonumber(redis.call('GET', KEYS[1])) or 0) + count, tonumber(most))
redis.call('SET', KEYS[1], moved, 'EX', kept)
""")

# Takes tokens from a token bucket, which is stored as the time when it is full again (GCRA). It
# takes as many of the wanted tokens as there are. Returns how many were taken, how many are left,
# and the times until the next token and until the bucket is full.
#
# KEYS: the bucket.
# ARGV: the wanted number, the time to gain one token, the bucket's size, and 1 to take the whole
# number if at least one token is left
TAKE_TOKENS: Final = _script("""
local wanted, interval, burst = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local now = now_ms()
local debt = math.max((tonumber(redis.call('GET', key)) or 0) - now, 0)
-- The stored time is rounded to a microsecond, which must not cost a token.
local available = math.max(0, math.min(burst, math.floor(burst - (debt - 0.001) / interval)))
local taken = ARGV[4] == '1' and available > 0 and wanted or math.min(wanted, available)
if taken > 0 then
  debt = debt + taken * interval
  redis.call('SET', key, string.format('%.3f', now + debt), 'PX', math.ceil(debt))
end
local wait = math.max(0, debt - (burst - 1) * interval)
return {taken, math.max(0, available - taken), math.ceil(wait), math.ceil(debt)}
""")

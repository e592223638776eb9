"""The entries in Redis, under RedBeat's keys. Programs and commands use ``store.Schedules``.

Below the prefix (``notify:beat:``) there are:

    NAME         RedBeat's hash: "definition", with the schedule as one JSON text, and "meta";
                 "tenant" repeats its tenant, which the beat reads for a whole backlog
    :schedule    RedBeat's sorted set: entries by the second they are due; inactive ones below 0
    :recipients  the entries by recipient, template and label; see ``recipient_index``
    :mirror      ``:schedule`` without applications' recurring schedules; see ``recipient_index``
    :failures    the entries with failed occurrences, by when their next record is due
    :uncovered   until when a restore may have lost firings without a trace, in epoch seconds
    :lock        held by the leading beat
    :copies      the stamps of the copies that ``notify schedule export`` wrote, by host and path

Every write is a compare-and-set against what was read, which keeps edits and beats from overwriting
each other.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import islice
from typing import Any, Final, Self, TypeVar

from notify.config import Settings
from notify.core.directory.changes import ERASED, person_subject
from notify.core.lifecycle.logged_send_at import RequestIdentity
from notify.core.time.times import instant
from notify.errors import ShardUnavailable
from notify.schedules.names import application_of
from notify.schedules.storage.entry import (
    CANCELLED_BELOW,
    PAUSED,
    QUARANTINED,
    STATES,
    Entry,
    encode_definition,
    encode_meta,
    parse_entry,
)
from notify.schedules.storage.old_entries import WATERMARK
from notify.schedules.storage.recipient_index import (
    INDEX_FUNCTIONS,
    RecipientIndex,
    index_keys,
    recipient_keys,
    recurring_key,
    selector_key,
)
from notify.schedules.storage.send_at_log import (
    SEND_AT_FUNCTIONS,
    ended_argument,
    is_send_at,
    stored_argument,
)
from notify.schedules.storage.stops import (
    STOP_FUNCTIONS,
    StopEvent,
    Stops,
    stop_argument,
    stop_subject,
)
from notify.stores.directory.erasures import ErasedAddresses
from notify.stores.directory.tenants import TenantStore
from notify.stores.ledger import Ledger
from notify.stores.ledger.cancellations import APPLICATION, LABEL, RECIPIENT, SCHEDULE
from notify.stores.ledger.scripts import NOTE_FUNCTIONS
from notify.stores.losses.archive_probe import ArchiveProbe
from notify.stores.losses.archivers import ArchiverNotes
from notify.stores.losses.loss_check import notice_loss
from notify.stores.losses.sync import ChangeSync
from notify.stores.redis.cluster import connect
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis, translated
from notify.stores.redis.durability import wait_until_durable
from notify.templates import Templates

# Entries that are read and written together.
CHUNK: Final = 500
# So many of applications' recurring schedules are read for a cancellation's report.
_SAMPLE: Final = 50
_Item = TypeVar("_Item")
_FAILURES_KEY: Final = "local failures = string.sub(KEYS[1], 1, -#'schedule' - 1) .. 'failures'"

# KEYS: the sorted set, then the entries. ARGV, 10 for each entry: the expected meta ("" for none)
# and definition ("" for any, if there is a meta); the new definition and meta ("" keeps them); the
# new score ("" removes the entry, "=" keeps the score); the hashes for the index; the
# ``stop_argument``; the tenant; the score in ``:failures`` ("" for none); the argument of
# ``log_send_at``.
# Returns 1 for each entry that was written, otherwise 0. Two more ARGV are a hash of the index, and
# the number of its entries at which nothing is written.
_WRITE: Final = Script(
    INDEX_FUNCTIONS
    + STOP_FUNCTIONS
    + SEND_AT_FUNCTIONS
    + _FAILURES_KEY
    + """
if redis.call('EXISTS', KEYS[1]) == 0 then
  redis.call('ZADD', index, 0, FILLED, 0, TOPICS_FILLED)
end
local hash, limit = ARGV[10 * #KEYS - 9], tonumber(ARGV[10 * #KEYS - 8])
if hash and redis.call('ZLEXCOUNT', index, '(' .. hash .. ':', '(' .. hash .. ';') >= limit then
  return {0}
end
local done = {}
for n = 2, #KEYS do
  local was, of, definition, meta, score, recipients, stop, tenant, record_at, send_at =
    unpack(ARGV, 10 * n - 19, 10 * n - 10)
  local found = redis.pcall('HMGET', KEYS[n], 'meta', 'definition')
  if (found[1] or '') ~= was or ((of ~= '' or was == '') and (found[2] or '') ~= of) then
    done[n - 1] = 0
  else
    if definition ~= '' then
      redis.call('HSET', KEYS[n], 'definition', definition)
      reindex(KEYS[n], definition, recipients)
      if tenant ~= '' then redis.call('HSET', KEYS[n], 'tenant', tenant)
      else redis.call('HDEL', KEYS[n], 'tenant') end
    end
    if meta ~= '' then redis.call('HSET', KEYS[n], 'meta', meta) end
    if score == '' then
      unindex(KEYS[n])
      redis.call('DEL', KEYS[n])
      redis.call('ZREM', KEYS[1], KEYS[n])
    elseif score ~= '=' then redis.call('ZADD', KEYS[1], score, KEYS[n]) end
    if score ~= '' and record_at ~= '' then redis.call('ZADD', failures, record_at, KEYS[n])
    else redis.call('ZREM', failures, KEYS[n]) end
    mirror_score(KEYS[n])
    log_stop(stop)
    log_send_at(send_at)
    done[n - 1] = 1
  end
end
return done
"""
)
# KEYS: the sorted set, the entry, and the two keys of the note that the HTTP API may have made of
# it, unless a cluster has that. ARGV: the ``stop_argument``, 1 to log it even without an entry, and
# the argument of ``log_send_at``. Returns 0 if there was no entry.
_REMOVE: Final = Script(f"""{NOTE_FUNCTIONS}{INDEX_FUNCTIONS}{STOP_FUNCTIONS}{SEND_AT_FUNCTIONS}
{_FAILURES_KEY}
unindex(KEYS[2])
redis.call('ZREM', failures, KEYS[2])
local removed = redis.call('DEL', KEYS[2]) + redis.call('ZREM', KEYS[1], KEYS[2])
mirror_score(KEYS[2])
if removed > 0 and KEYS[3] then delete_note(KEYS[3], KEYS[4]) end
if removed > 0 or ARGV[2] == '1' then log_stop(ARGV[1]) end
if removed > 0 then log_send_at(ARGV[3]) end
return removed
""")
# KEYS: the sorted set, then entries. ARGV: the ``ended_argument`` of each.
_LOG_ENDED: Final = Script(f"""{STOP_FUNCTIONS}{SEND_AT_FUNCTIONS}
for n = 2, #KEYS do
  if redis.call('EXISTS', KEYS[n]) == 0 then log_send_at(ARGV[n - 1]) end
end
""")
# KEYS: entries, which may be gone or have the wrong type.
_TENANTS: Final = Script("""
local tenants = {}
for n, entry in ipairs(KEYS) do
  local tenant = redis.pcall('HGET', entry, 'tenant')
  tenants[n] = type(tenant) == 'string' and tenant or ''
end
return tenants
""")
# KEYS: the sorted set. ARGV: the time, and the most entries to list.
_DUE: Final = Script(
    _FAILURES_KEY
    + """
local due = redis.call('ZRANGEBYSCORE', KEYS[1], 0, ARGV[1], 'LIMIT', 0, ARGV[2])
local later = '(' .. ARGV[1]
local following = redis.call('ZRANGEBYSCORE', KEYS[1], later, '+inf', 'WITHSCORES', 'LIMIT', 0, 1)
local failed = #due < tonumber(ARGV[2])
  and redis.call('ZRANGEBYSCORE', failures, 0, ARGV[1], 'LIMIT', 0, ARGV[2]) or {}
return {due, following[2] or '', redis.call('TIME'), failed}
"""
)


@dataclass(frozen=True, kw_only=True, slots=True)
class DueEntries:
    """The ``names`` that are due, the score of the ``following`` entry, and Redis's ``time``."""

    names: Sequence[str]
    following: float | None
    time: float
    failed: Sequence[str] = ()
    """The entries that have a record due. They are listed once ``names`` is not a full page."""


class EntryStore:
    """Reads, lists and writes entries, and repeats the removals and pauses that a restore undid.

    It does not validate schedules.
    """

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.templates = Templates(settings.templates)
        self.prefix = f"{settings.redis.prefix}:beat:"
        # An entry that is broken must not break reading the others.
        self._shared = connect(settings.redis, errors="surrogateescape")
        self._replication = Replication(self._shared, settings.redis.replicas)
        self.redis: Any = self._shared.client
        self.ledger = Ledger(
            self._shared,
            prefix=settings.redis.prefix,
            replicas=settings.redis.replicas,
            durability=settings.redis.durability,
            assume_noeviction=settings.redis.assume_noeviction,
        )
        self.due_key = f"{self.prefix}:schedule"
        self.by_recipient = RecipientIndex(self._shared, self.prefix, self.read, self.enforce_stops)

    @property
    def shared(self) -> SharedRedis:
        """The connection on which a ``Command`` is executed."""
        return self._shared

    def close(self) -> None:
        self.ledger.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def update(self, name: str, change: Callable[[Entry], Entry | None]) -> None:
        """Applies ``change`` to an entry, unless it returns None. Starts over if a beat or an edit
        has written the entry in between."""
        while True:
            new = change(self.read([name])[0])
            if new is None or self.write([new])[0]:
                return

    def write(
        self,
        entries: Iterable[Entry],
        *,
        replicated: bool = False,
        event: StopEvent | None = None,
        quota: tuple[str, int] | None = None,
        keep_scores: bool = False,
        requests: Mapping[str, RequestIdentity] | None = None,
        log_ends: bool = True,
    ) -> list[bool]:
        """Writes each entry unless it has changed since it was read; returns whether each was
        written. An entry without a score is removed. The ``event`` goes into the change log.

        A ``replicated`` write waits for Redis's replicas. A beat needs none: if a failover undoes
        its progress, it publishes the same ids again. A ``quota``, for a single entry, is a hash of
        the index and the most entries that it may list. ``keep_scores`` leaves the due times alone,
        which a person's new zone changes without a conflict.

        The change log gets each ``send_at`` that is new and among the ``requests``, each edit of
        one and, with ``log_ends``, each removal.
        """
        done: list[bool] = []
        for chunk in chunks(entries):
            arguments: list[str] = []
            for each in chunk:
                definition, meta = "", ""
                if each.schedule is not None:
                    definition = encode_definition(each.schedule)
                    meta = encode_meta(each.schedule, each.position)
                edited = definition != each.definition
                # Merely advancing an entry does not conflict with an edit of its content.
                moved = not edited and each.score is not None
                arguments += [each.meta, "" if moved else each.definition]
                arguments += [definition if edited else "", meta]
                score = "=" if keep_scores else repr(each.score)
                arguments.append("" if each.score is None else score)
                arguments.append(" ".join(index_keys(each.schedule)) if edited else "")
                arguments.append(stop_argument(event, each.name, each.position.watermark))
                arguments.append((each.schedule.tenant or "") if each.schedule else "")
                record_at = each.position.record_at
                arguments.append(repr(record_at.timestamp()) if record_at else "")
                request, logged = requests.get(each.name) if requests else None, ""
                if is_send_at(each) and each.score is None:
                    logged = ended_argument(each.name) if log_ends else ""
                elif is_send_at(each) and (request or (edited and each.definition)):
                    logged = stored_argument(each, request, self.settings)
                arguments.append(logged)
            keys = [self.due_key, *(self.prefix + each.name for each in chunk)]
            written: Command[list[int]] = _WRITE.command(keys, [*arguments, *(quota or ())])
            if replicated:
                self._replication.confirm(self.settings.redis.prefix, written)
            else:
                self._shared.execute(written)
            done += map(bool, written.reply)
        return done

    def write_request(self, entry: Entry, request: RequestIdentity) -> bool:
        """Stores and logs a new ``send_at``; returns whether its name was free."""
        requests = {entry.name: request}
        return self.write([entry], replicated=True, event="started", requests=requests)[0]

    def log_ended(self, ids: Sequence[str]) -> None:
        """Takes these ``send_at``s out of the change log, unless they have been stored again."""
        keys = [self.due_key, *(self.prefix + id for id in ids)]
        self._shared.run(_LOG_ENDED, keys, [*map(ended_argument, ids)])

    def due(self, now: datetime, limit: int = CHUNK) -> DueEntries:
        """Lists the due entries, soonest first."""
        self._shared.execute(command := self.due_command(now, limit))
        return command.reply

    def due_command(self, now: datetime, limit: int = CHUNK) -> Command[DueEntries]:
        """Like ``due``, as a command that can share a round trip."""

        def parse(reply: Any) -> DueEntries:
            keys, following, (seconds, micros), failed = reply
            return DueEntries(
                names=[self._name(key) for key in keys],
                following=float(following) if following else None,
                time=int(seconds) + int(micros) / 1e6,
                failed=[self._name(key) for key in failed],
            )

        return _DUE.command([self.due_key], [repr(now.timestamp()), limit], parse)

    def read(self, names: Sequence[str]) -> list[Entry]:
        """Reads entries in one round trip. One that does not exist has no score and no texts."""
        if not names:
            return []
        keys = [self.prefix + name for name in names]
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zmscore(self.due_key, keys)
            for key in keys:
                pipe.hmget(key, "definition", "meta", WATERMARK)
            # A key of the wrong type is an error of that entry only.
            scores, *rows = pipe.execute(raise_on_error=False)
            if isinstance(scores, Exception):
                raise scores
        return [parse_entry(*each) for each in zip(names, rows, scores, strict=True)]

    def tenants(self, names: Sequence[str]) -> list[str]:
        """Returns each entry's tenant, or an empty text, without reading its schedule."""
        return [*self._shared.run(_TENANTS, [self.prefix + name for name in names], ())]

    def names(self) -> list[str]:
        """Returns the names of all schedules, sorted."""
        with translated(self.redis):
            return sorted(
                {self._name(key) for key, _ in self.redis.zscan_iter(self.due_key, count=1000)}
            )

    def entries(self) -> Iterator[Entry]:
        """Yields all entries: the active ones, soonest first, then the inactive ones.

        It holds all names in memory, which ``scan`` does not.
        """
        for low, high in ((0, "+inf"), ("-inf", "(0")):
            with translated(self.redis):
                keys = self.redis.zrangebyscore(self.due_key, low, high)
            for chunk in chunks(map(self._name, keys)):
                yield from (each for each in self.read(chunk) if each.score is not None)

    def scan(
        self,
        named: Callable[[str], object] | None = None,
        *,
        key: str | None = None,
        due_by: datetime | None = None,
    ) -> Iterator[list[Entry]]:
        """Yields pages of all entries, or of those whose names pass a test, in no order.

        They may be written in between. While many are being removed, one may come twice. ``key``
        is the sorted set to read. ``due_by`` leaves out applications' recurring schedules that are
        not due by then.
        """
        with translated(self.redis):
            rows = self.redis.zscan_iter(key or self.due_key, count=CHUNK)
            names = (
                name
                for name, score in ((self._name(member), score) for member, score in rows)
                if not (due_by and application_of(name)) or 0 <= score <= due_by.timestamp()
            )
            for chunk in chunks(filter(named, names) if named else names):
                entries = self.read(chunk)
                yield [each for each in entries if each.score is not None]

    def stops(self, entries: Sequence[Entry], *, firing: bool = False) -> Stops:
        """Reads what Redis knows of these entries' removals, pauses, recipients and tenants.

        A ``send_at`` that is ``firing`` meets an erasure in the worker, which gives it a record.
        """
        site = self.settings.redis.prefix
        found = [each.schedule for each in entries if each.schedule]
        checked = (each for each in found if not (firing and each.origin == "once"))
        keys = [*{key for each in checked for key in recipient_keys(each)}]
        erased = ErasedAddresses(self._shared, prefix=site).times(keys)
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            for each in entries:
                pipe.hgetall(f"{site}:{stop_subject(each.name)}")
            for key in keys:
                pipe.hget(f"{site}:{person_subject(key)}", ERASED)
            replies = iter(pipe.execute())
        subjects = {each.name: next(replies) for each in entries}
        erased |= {key: instant(at) for key, at in zip(keys, replies, strict=True) if at}
        ids = {each.tenant for each in found if each.tenant and each.origin != "once"}
        tenants = TenantStore(self._shared, prefix=site).get_many(ids)
        return Stops(subjects, erased, {each.id: each for each in tenants})

    def enforce_stops(self, entries: Sequence[Entry], *, firing: bool = False) -> list[Entry]:
        """Removes or changes the entries that ``stops`` covers, and returns the others."""
        stops = self.stops(entries, firing=firing)
        judged = [each.after(stops) for each in entries]
        stopped = [each for each, reason in judged if reason]
        self.write_stopped(stopped)
        return [each for each, reason in judged if not reason]

    def write_stopped(self, entries: Sequence[Entry]) -> None:
        """Writes results of ``Entry.after``. Like ``remove``, it frees the ids of removed ones,
        unless their recipients were erased."""
        removed = [each for each in entries if each.score is None]
        erased = self.stops(removed).erased if removed else {}
        for each in removed:
            keys = erased.keys() & recipient_keys(each.schedule) if each.schedule else ()
            was_erased = any(each.position.watermark <= erased[key] for key in keys)
            with suppress(ShardUnavailable):  # The other schedules must not wait for a shard.
                (self.ledger.cancel_erased if was_erased else self.ledger.forget_admission)(
                    each.name
                )
        # After a restore, the change log may have a later use of the id.
        self.write(entries, log_ends=False)

    def notice_loss(self, probe: ArchiveProbe | None = None) -> None:
        """Makes older schedules wait for the restore, if the archive shows that Redis needs one."""
        redis = ChangeSync(self._shared, prefix=self.settings.redis.prefix)
        archivers = ArchiverNotes(self._shared, prefix=self.settings.redis.prefix)
        probe = probe or ArchiveProbe(self.settings.archive.url)
        notice_loss(probe, redis, self.ledger, archivers)

    def leader(self) -> str:
        """Returns the host of the beat that fires the schedules, or "" if there is none."""
        holder = Command[str | None]("GET", f"{self.prefix}:lock", read_only=True)
        self._shared.execute(holder)
        return (holder.reply or "").partition(":")[0]

    def record_uncovered(self, until: datetime) -> None:
        """Records that neither Redis nor the archive may know what was fired before this time."""
        self._shared.execute(Command("SET", f"{self.prefix}:uncovered", repr(until.timestamp())))

    def uncovered_until(self) -> datetime:
        """Returns the time of ``record_uncovered``, or the year 1970."""
        noted = Command[str | None]("GET", f"{self.prefix}:uncovered", read_only=True)
        self._shared.execute(noted)
        return datetime.fromtimestamp(float(noted.reply or 0), UTC)

    def awaiting_restore(self, entries: Sequence[Entry]) -> set[str]:
        """Names the entries that must not fire yet, because Redis may have lost their stops."""
        watch = self.ledger.restore
        lost_at = watch.state().lost_at if watch.check() else None
        return {each.name for each in entries if lost_at and each.position.watermark <= lost_at}

    def selected(self, selector: str) -> list[Entry]:
        """Returns the entries that may have a cancellation's selector. Scans for an application.

        Of applications' recurring schedules, it returns only a few.
        """
        kind, _, value = selector.partition(" ")
        if kind == RECIPIENT:
            return self.by_recipient.entries(value)
        if kind == APPLICATION:
            key = self.by_recipient.send_at_key()
            pages = self.scan(lambda name: name.startswith(f"{value}:"), key=key)
            entries = [each for page in pages for each in page]
        else:
            entries = self.by_recipient.entries(selector_key(selector))
        entries += self.by_recipient.entries(recurring_key(selector), _SAMPLE)
        found = {each.name: each for each in entries}
        # Each firing has this label, which is not stored with the schedule.
        if (name := selector.removeprefix(f"{LABEL} {SCHEDULE}=")) != selector:
            found |= {each.name: each for each in self.read([name]) if each.schedule}
        return [*found.values()]

    def page(self, state: str, start: int, limit: int) -> tuple[list[Entry], dict[str, int]]:
        """Reads ``limit`` entries of one state from the ``start``-th on, the soonest first, and
        counts the entries of each state. The work does not grow with their number."""
        scores = {"cancelled": (float("-inf"), CANCELLED_BELOW)}
        scores |= {STATES[score]: (score, score) for score in sorted(STATES)}
        scores["active"] = (0, float("inf"))
        with translated(self.redis), self.redis.pipeline() as pipe:
            for low, high in scores.values():
                pipe.zcount(self.due_key, low, high)
            pipe.zcount(self.due_key, "-inf", f"({scores[state][0]}")
            *numbers, below = pipe.execute()
            counts = dict(zip(scores, numbers, strict=True))
            end = min(start + limit, counts[state])
            keys = self.redis.zrange(self.due_key, below + start, below + end - 1) if end else []
        entries = self.read([self._name(key) for key in keys])
        return [each for each in entries if each.score is not None], counts

    def purge_cancelled(self, now: datetime) -> None:
        """Deletes up to ``CHUNK`` cancelled entries whose time has passed."""
        with translated(self.redis):
            keys = self.redis.zrangebyscore(
                self.due_key, -now.timestamp(), CANCELLED_BELOW, start=0, num=CHUNK
            )
        entries = self.read([self._name(key) for key in keys])
        self.write(replace(each, score=None) for each in entries if each.state == "cancelled")

    def counts(self) -> dict[str, int]:
        """Counts the ``stored`` schedules, and among them the ``paused`` and ``quarantined``."""
        with translated(self.redis), self.redis.pipeline(transaction=False) as pipe:
            pipe.zcard(self.due_key)
            for score in (PAUSED, QUARANTINED):
                pipe.zcount(self.due_key, score, score)
            return dict(zip(("stored", "paused", "quarantined"), pipe.execute(), strict=True))

    def wait_for_disk(self) -> None:
        """Waits until earlier writes are on Redis's disk or, by ``redis.durability``, a replica."""
        wait_until_durable(self._shared, self.settings.redis, marker=f"{self.prefix}:durable")

    def _delete(self, entry: Entry, watermark: datetime, note: Sequence[str]) -> bool:
        """Deletes an entry and the keys of its ``note``, and logs the stop; returns whether the
        entry existed."""
        name, ended = entry.name, ended_argument(entry.name) if is_send_at(entry) else ""
        # The API reports success for a schedule that Redis has lost, so no copy may bring it back.
        arguments = stop_argument("removed", name, watermark), int(bool(application_of(name)))
        keys = self.due_key, self.prefix + name, *note
        removed: Command[int] = _REMOVE.command(keys, (*arguments, ended))
        self._replication.confirm(self.settings.redis.prefix, removed)
        return bool(removed.reply)

    def _name(self, key: str) -> str:
        return key.removeprefix(self.prefix)


def chunks(items: Iterable[_Item]) -> Iterator[list[_Item]]:
    """Splits items into lists of ``CHUNK``."""
    remaining = iter(items)
    while chunk := [*islice(remaining, CHUNK)]:
        yield chunk

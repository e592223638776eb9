"""Stores the progress of runs in Redis. A run is one workflow sent to one person.

A workflow has steps, such as "send an SMS, and if it is not delivered in five minutes, send an
email". A worker evaluates the run whenever a step is due. Before it publishes a step's messages, it
*fixes* the step: it stores the step here, where it never changes. An evaluation that is repeated
after a crash therefore publishes the same messages. If Redis loses a step, the step is worked out
again.

Besides its record in the ledger (the state of every notification in Redis), a run has one hash. The
hash is deleted when the run ends normally, and expires if the run fails:

    always       the messages that are sent regardless of the steps, as JSON
    digest       which digest (a combined message) the conditions have chosen for the run, or "none"
    s0, s1, …    the steps in the order in which they were fixed, as JSON
    r:MESSAGE    "1" if a provider's receipt says that this message was delivered, "0" if it was not
    read         "1" if the person has read the run's inbox item
    ended        "1" if the run has ended after a fallback, which is a step that follows another

The fields for receipts and reads are called *marks*. A fallback's message may still wait after its
run has ended, and is dropped if an earlier step reaches the person meanwhile. Only the marks show
that, so such a run keeps them for up to a day, without its steps and their addresses.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from itertools import zip_longest
from typing import Any, Final, Self

from notify.core.storage.stored_values import from_known_fields
from notify.core.workflows.history import HistoryEvent, read_event
from notify.stores.ledger.partitions import Partition, Partitions
from notify.stores.ledger.tombstones import TOMBSTONE_FUNCTIONS
from notify.stores.redis.connection import Command, Script, SharedRedis

NO_DIGEST: Final = "none"
_ALWAYS: Final = "always"
_DIGEST: Final = "digest"
_READ: Final = "read"
_RECEIPT: Final = "r:"
_MARKS_KEPT: Final = 86400
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode

# Stores steps, unless a mark shows that an earlier step has reached the person. Returns the whole
# hash, or nothing if the caller has lost its claim, the exclusive right to evaluate the run.
#
# The record is a hash while the run is unfinished, with its state, generation and attempt in the
# fields ``s``, ``g`` and ``a``. The state is "sending" while a worker has a claim. The record
# becomes a string when the run has ended, so this script and the next two test its type.
#
# KEYS: the hash, and the run's record in the ledger.
# ARGV: seconds to keep the hash; the claim, as "GENERATION.ATTEMPT"; the number of marks to check;
# those marks; the fields and values to store
_FIX: Final = Script("""
local key, claim, marks = KEYS[1], ARGV[2], tonumber(ARGV[3])
local form = claim ~= '' and redis.call('TYPE', KEYS[2])['ok']
if form == 'string' then return false end
if form == 'hash' then
  local state, generation, attempt = unpack(redis.call('HMGET', KEYS[2], 's', 'g', 'a'))
  if state ~= 'sending' or generation .. '.' .. attempt ~= claim then return false end
end
for i = 4, 3 + marks do
  if redis.call('HGET', key, ARGV[i]) == '1' then return redis.call('HGETALL', key) end
end
for i = 4 + marks, #ARGV, 2 do redis.call('HSETNX', key, ARGV[i], ARGV[i + 1]) end
redis.call('EXPIRE', key, ARGV[1])
return redis.call('HGETALL', key)
""")

# Deletes a run's hash if the run has ended. KEYS: the hash, and the run's record in the ledger
_DELETE_ENDED: Final = Script("""
return redis.call('TYPE', KEYS[2])['ok'] == 'string' and redis.call('DEL', KEYS[1]) or 0
""")

# Leaves only the marks in a run's hash if the run has ended. KEYS: the hash and the record
_KEEP_MARKS: Final = Script(f"""
local key = KEYS[1]
if redis.call('TYPE', KEYS[2])['ok'] ~= 'string' or redis.call('EXISTS', key) == 0 then return 0 end
for _, name in ipairs(redis.call('HKEYS', key)) do
  if name ~= 'ended' and name ~= '{_READ}' and name:sub(1, {len(_RECEIPT)}) ~= '{_RECEIPT}' then
    redis.call('HSET', key, 'ended', 1)
    redis.call('HDEL', key, name)
  end
end
if redis.call('TTL', key) > {_MARKS_KEPT} then redis.call('EXPIRE', key, {_MARKS_KEPT}) end
return 1
""")

# Writes one mark to each run that has a hash. It fails if the marker, a key that describes the
# ledger's partition, says that the ledger is being moved to other servers.
# KEYS: the runs' hashes, and the partition's marker.
# ARGV: a field and a value for each run
_MARK: Final = Script(
    TOMBSTONE_FUNCTIONS
    + """
refuse_if_closed(KEYS[#KEYS])
for i = 1, #KEYS - 1 do
  local key = KEYS[i]
  if redis.call('EXISTS', key) == 1 then redis.call('HSET', key, ARGV[2 * i - 1], ARGV[2 * i]) end
end
"""
)

# Deletes runs' hashes, and returns how many existed. KEYS: the hashes, and the partition's marker
_ERASE: Final = Script(
    TOMBSTONE_FUNCTIONS
    + """
refuse_if_closed(KEYS[#KEYS])
local erased = 0
for i = 1, #KEYS - 1 do erased = erased + redis.call('DEL', KEYS[i]) end
return erased
"""
)


@dataclass(frozen=True, kw_only=True, slots=True)
class FixedStep:
    """A stored step of a run, with everything that determines its messages.

    ``messages`` has the channel and the recipient of each message, by the message's id. If another
    step follows, ``until`` says what counts as reaching the person, such as "delivered" or "read",
    and ``ends_at`` is when the wait for that ends. With ``expires``, the messages expire when the
    step ends. Times are epoch seconds.
    """

    number: int
    messages: Mapping[str, Sequence[str]] = field(repr=False)
    started_at: float
    until: str | None = None
    ends_at: float | None = None
    expires: bool = False
    language: str | None = None
    zone: str | None = None
    events: Sequence[Sequence[str]] = ()
    """The kind, detail and code of each event that led to this step."""
    event_fields: Sequence[Mapping[str, Any]] = ()
    """The remaining fields of each event in ``events``."""
    answers: Mapping[str, bool] | None = None
    """The results of the conditions that were evaluated for this step, and for its fallback."""

    @property
    def history(self) -> list[HistoryEvent]:
        """The events that led to this step."""
        return [
            read_event({"reason": kind, "detail": detail, "code": code, **(more or {})})
            for (kind, detail, code), more in zip_longest(self.events, self.event_fields)
        ]

    def to_json(self) -> str:
        names = (*_STEP_FIELDS, "answers") if self.answers else _STEP_FIELDS
        return _encode({name: getattr(self, name) for name in names})

    @classmethod
    def from_json(cls, text: str) -> Self:
        return from_known_fields(cls, json.loads(text))


_STEP_FIELDS: Final = tuple(each.name for each in fields(FixedStep) if each.name != "answers")


@dataclass(frozen=True, kw_only=True, slots=True)
class RunState:
    """A run's progress, as stored in Redis.

    ``receipts`` says for a message's id whether it was delivered.
    """

    always: FixedStep | None = None
    steps: tuple[FixedStep, ...] = ()
    receipts: Mapping[str, bool] = field(default_factory=dict)
    read: bool = False
    digest: str | None = None

    @property
    def current(self) -> FixedStep | None:
        return self.steps[-1] if self.steps else None

    @property
    def messages(self) -> dict[str, Sequence[str]]:
        """The channel and the recipient of every message so far, by its id."""
        fixed = filter(None, (self.always, *self.steps))
        return {id: message for step in fixed for id, message in step.messages.items()}


class ClaimEnded(Exception):
    """The worker has lost its exclusive right to evaluate a run, and must publish no more steps."""


class Runs:
    """Stores the steps of runs in progress, with their receipts and reads.

    Thread-safe. Every method raises ``LedgerUnavailable``. Writes wait for the replicas.

    A run's keys are in the partition (a share of the ledger) that its id belongs to. ``prefix``
    begins all keys, and ``replicas`` is how many replicas must confirm a write.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._partitions = Partitions(redis, prefix=prefix, replicas=replicas)

    def get(self, run_id: str) -> RunState:
        command = self.get_command(run_id)
        self._partitions.execute(command)
        return command.reply

    def get_command(self, run_id: str) -> Command[RunState]:
        """Returns a command that reads a run's progress, for the caller to batch with others."""
        partition = self._partitions.of(run_id)
        key = _key(partition, run_id)
        return partition.own(Command("HGETALL", key, parse=_read_state, read_only=True))

    def fix(
        self,
        run_id: str,
        seen: RunState,
        *,
        always: FixedStep | None = None,
        step: FixedStep | None = None,
        digest: str | None = None,
        keep: float,
        claim: tuple[int, int] | None = None,
    ) -> RunState:
        """Stores a run's ``always`` messages, choice of ``digest`` or next ``step`` as final.

        ``seen`` is the progress that the caller has read, and ``step`` follows its steps. Returns
        the stored progress. A value that is already stored is never replaced. Nothing is stored if
        a receipt or a read has meanwhile shown that a step of ``seen`` reached the person. The hash
        is kept for ``keep`` seconds.

        ``claim`` identifies the caller's claim on the run by its generation, which rises when the
        run is sent anew, and its attempt. Raises ``ClaimEnded`` if the run has moved past that
        claim, as when the caller's process was frozen.
        """
        new = {_ALWAYS: always, f"s{len(seen.steps)}": step}
        texts = {name: each.to_json() for name, each in new.items() if each}
        values = [part for item in texts.items() for part in item]
        if digest:
            values += _DIGEST, digest
        written = {text: new[name] for name, text in texts.items()}
        # The script stores nothing if one of these marks is set.
        marks = [mark for each in seen.steps for mark in _marks_of_success(each)]
        arguments = int(keep), ".".join(map(str, claim or ())), len(marks), *marks, *values
        partition = self._partitions.of(run_id)
        keys = _key(partition, run_id), partition.key(run_id)
        command: Command[Any] = _FIX.command(keys, arguments)
        self._partitions.confirm(partition, command)
        if command.reply is None:
            raise ClaimEnded("the lease ended before the step was stored")
        return _read_state(command.reply, known=written)

    def remember_receipts(self, receipts: Iterable[tuple[str, str, bool]]) -> None:
        """Records for each run id and message id whether that message was delivered."""
        self._mark([(run, _RECEIPT + id, int(delivered)) for run, id, delivered in receipts])

    def mark_read(self, run_ids: Iterable[str]) -> None:
        """Records that the inbox items of these runs were read. A run without a hash is ignored."""
        self._mark([(run, _READ, 1) for run in run_ids])

    def delete_command(self, run_id: str, *, keep_marks: bool = False) -> Command[int]:
        """Returns the command that deletes a run's hash, provided that the run has ended.

        The command is meant for the round trip that ends the run. With ``keep_marks``, only the
        steps are deleted, and the hash goes on recording receipts and reads.
        """
        partition = self._partitions.of(run_id)
        keys = _key(partition, run_id), partition.key(run_id)
        script = _KEEP_MARKS if keep_marks else _DELETE_ENDED
        return partition.own(script.command(keys, read_only=True))  # it is safe to repeat

    def erase(self, run_ids: Iterable[str]) -> int:
        """Deletes the steps of these runs, which hold addresses. Returns how many runs had any."""
        erased = 0
        for partition, own in self._partitions.group(run_ids).items():
            keys = *(_key(partition, each) for each in own), partition.marker
            command: Command[int] = _ERASE.command(keys)
            self._partitions.confirm(partition, command)
            erased += command.reply
        return erased

    def _mark(self, marks: Sequence[tuple[str, str, int]]) -> None:
        for partition, own in self._partitions.group(marks, lambda mark: mark[0]).items():
            keys = *(_key(partition, run) for run, _, _ in own), partition.marker
            arguments = [part for _, name, value in own for part in (name, value)]
            self._partitions.confirm(partition, _MARK.command(keys, arguments))


def _key(partition: Partition, run_id: str) -> str:
    return f"{partition.prefix}:run:{run_id}"


def _marks_of_success(step: FixedStep) -> list[str]:
    """Returns the fields of the hash in which a "1" means that this step has reached the person."""
    if step.until == "delivered":
        return [_RECEIPT + id for id in step.messages]
    return [_READ] if step.until == "read" else []


def _read_state(reply: Any, known: Mapping[str, FixedStep | None] | None = None) -> RunState:
    """Parses a run's hash, given as a dict or as a script's flat list.

    ``known`` maps JSON texts to steps that the caller already has, which saves parsing them.
    """

    def read_step(text: str) -> FixedStep:
        return (known and known.get(text)) or FixedStep.from_json(text)

    stored = reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))
    steps: list[FixedStep] = []
    while text := stored.get(f"s{len(steps)}"):
        steps.append(read_step(text))
    return RunState(
        always=read_step(stored[_ALWAYS]) if _ALWAYS in stored else None,
        steps=tuple(steps),
        receipts={
            name.removeprefix(_RECEIPT): value == "1"
            for name, value in stored.items()
            if name.startswith(_RECEIPT)
        },
        read=_READ in stored,
        digest=stored.get(_DIGEST),
    )

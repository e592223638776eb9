"""Stores the plans of sequences in Redis.

A sequence is a series of timed notifications, such as reminders, that one request starts. Its plan
has the times of the steps, and records whether the sequence was acknowledged or cancelled. Each
write also goes to the change log, from which Redis can be restored, and a plan expires some time
after its last step; see the module ``directory.expiring_subjects``.

The Redis hash ``sequence:HASH`` has the fields ``plan`` and ``kept_until``, and later perhaps
``acknowledged`` and ``cancelled``. Each field is written once. HASH is the ``sequence_key`` of the
sequence's id.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, Literal

from notify.core.directory.changes import SEQUENCES
from notify.core.time.clock import site_now
from notify.core.workflows.sequences import SequenceEnding, SequencePlan, sequence_key
from notify.stores.directory.changes import CHANGE_FUNCTIONS, log_key
from notify.stores.directory.expiring_subjects import EXPIRING_SUBJECT_FUNCTIONS
from notify.stores.redis.connection import Command, Replication, Script, SharedRedis

EndingKind = Literal["acknowledged", "cancelled"]
_FIELDS: Final = ("kept_until", "plan", "acknowledged", "cancelled")

# The start of both scripts. KEYS: the change log, and the plan's hash. Both scripts return the
# values of ``_FIELDS``.
_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + f"""
local log, key = KEYS[1], KEYS[2]
local function fields() return redis.call('HMGET', key, '{"', '".join(_FIELDS)}') end
"""
)
# Stores a plan, unless the key has one that has not expired. ARGV: the plan's JSON, and its expiry
# in epoch seconds. ``log_fact`` replaces the hash, sets its expiry, and logs the write.
_ADD: Final = Script(
    _PRELUDE
    + """
if (tonumber(redis.call('HGET', key, 'kept_until')) or 0) <= tonumber(seconds_from_now(0)) then
  log_fact(log, key, 'started', 'notify', {plan = ARGV[1], kept_until = ARGV[2]})
end
return fields()
"""
)
# Records an acknowledgement or a cancellation, unless the plan is missing, is cancelled, or already
# has an ending of this kind. ARGV: the ``EndingKind``, the ending's JSON, and its author.
_END: Final = Script(
    _PRELUDE
    + """
local kind, ending, by = unpack(ARGV)
local plan, own, cancelled = unpack(redis.call('HMGET', key, 'plan', kind, 'cancelled'))
if plan and not (own or cancelled) then change(log, key, kind, by, {[kind] = ending}) end
return fields()
"""
)


class SequencePlans:
    """Stores the plans of sequences. Thread-safe. Methods raise ``LedgerUnavailable``."""

    def __init__(self, redis: SharedRedis, *, prefix: str, replicas: int | None = None) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix

    def get(self, id: str) -> SequencePlan | None:
        return self.get_by_key(sequence_key(id))

    def get_by_key(self, key: str) -> SequencePlan | None:
        self._redis.execute(read := self.get_command(key))
        return read.reply

    def get_command(self, key: str) -> Command[SequencePlan | None]:
        """The command that reads the plan with this ``sequence_key``."""
        return Command("HMGET", self._key(key), *_FIELDS, parse=_read, read_only=True)

    def add(self, plans: Sequence[SequencePlan], retention: float) -> list[SequencePlan]:
        """Stores each plan for ``retention`` seconds after its last step, unless its id has one.

        Returns the stored plan for each id, which is the earlier plan if there was one.
        """
        added = [
            self._command(
                _ADD, each, each.to_json(), int(each.last_due.timestamp() + retention) + 1
            )
            for each in plans
        ]
        if added:
            self._replication.confirm(self._prefix, *added)
        return [each.reply for each in added]

    def end(self, plan: SequencePlan, kind: EndingKind, ending: SequenceEnding) -> SequencePlan:
        """Records an ending, unless the plan has one of this kind or is cancelled.

        Returns the plan that is stored.
        """
        ended = self._command(_END, plan, kind, ending.to_json(), ending.by or "notify")
        self._replication.confirm(self._prefix, ended)
        return ended.reply

    def _command(self, script: Script, plan: SequencePlan, *args: Any) -> Command[SequencePlan]:
        keys = log_key(self._prefix), self._key(sequence_key(plan.id))
        return script.command(keys, args, lambda values: _read(values) or plan)

    def _key(self, key: str) -> str:
        return f"{self._prefix}:{SEQUENCES}{key}"


def read_plan(fields: Mapping[str, str | None]) -> SequencePlan | None:
    """Reads a plan from its fields in Redis or in the archive; None once it has expired."""
    kept_until, plan, acknowledged, cancelled = map(fields.get, _FIELDS)
    if not plan or int(kept_until or 0) <= site_now().timestamp():
        return None
    return SequencePlan.from_json(plan, acknowledged, cancelled)


def _read(values: list[str | None]) -> SequencePlan | None:
    return read_plan(dict(zip(_FIELDS, values, strict=True)))

"""The plans of sequences in Redis, as one of the ``expiring_subjects``.

``sequence:HASH`` has the fields ``plan`` and ``kept_until``, and later perhaps ``acknowledged`` and
``cancelled``. Each is written once. HASH is the ``sequence_key`` of the id.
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

# KEYS: the change log and the plan. Both scripts return the ``_FIELDS``.
_PRELUDE: Final = (
    CHANGE_FUNCTIONS
    + EXPIRING_SUBJECT_FUNCTIONS
    + f"""
local log, key = KEYS[1], KEYS[2]
local function fields() return redis.call('HMGET', key, '{"', '".join(_FIELDS)}') end
"""
)
# ARGV: the plan, and when it expires
_ADD: Final = Script(
    _PRELUDE
    + """
if (tonumber(redis.call('HGET', key, 'kept_until')) or 0) <= tonumber(seconds_from_now(0)) then
  log_fact(log, key, 'started', 'notify', {plan = ARGV[1], kept_until = ARGV[2]})
end
return fields()
"""
)
# ARGV: the kind of the ending, its JSON, and its author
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

        Returns the plans that are stored.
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

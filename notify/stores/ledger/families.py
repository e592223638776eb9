"""Records which requests have lost a notification that they created, so that it can be rebuilt.

One request can create a family of notifications. For example, a broadcast creates a run (one
workflow for one person) for each member of its audience, and each run creates messages. If
``notify recover`` finds that such a descendant was lost, it marks the ancestors as *incomplete*.
When the application repeats the request, the marks show that there is something to rebuild.

    PREFIX:incomplete:ID            exists for each ancestor of a lost notification
    PREFIX:incomplete-members:ID    the hashes of a broadcast's members who have lost something

Both keys are on the main Redis even if there is a cluster, and stay until they expire, even after
a rebuild. So only a descendant's own record says whether it is still lost.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from notify.stores.ledger.admissions import incomplete_key
from notify.stores.ledger.base import LedgerBase, milliseconds
from notify.stores.ledger.scripts import RecordField
from notify.stores.redis.connection import Command, Script

UNKNOWN_MEMBER: Final = ""
"""An entry in a broadcast's set of members which says that the set does not name all of them."""

# Adds members to a broadcast's set. Release 0.5 and earlier marked a broadcast as incomplete
# without naming the members, so if the mark exists and the set does not, ``UNKNOWN_MEMBER`` is
# added too.
# KEYS: the set and the mark.
# ARGV: milliseconds to keep the set, and the members
_ADD_MEMBERS: Final = Script(f"""
if redis.call('EXISTS', KEYS[1]) < redis.call('EXISTS', KEYS[2]) then
  redis.call('ZADD', KEYS[1], 0, '{UNKNOWN_MEMBER}')
end
for n = 2, #ARGV do redis.call('ZADD', KEYS[1], 0, ARGV[n]) end
redis.call('PEXPIRE', KEYS[1], ARGV[1])
""")

# Stores in the record KEYS[1] the time at which its lost notification is queued again. It does
# nothing unless the record's state is still "dead" (given up), as that of a lost notification is.
_MARK_REPEATED: Final = Script(f"""
if redis.pcall('HGET', KEYS[1], '{RecordField.STATE}') == 'dead' then
  local time = redis.call('TIME')
  local now = string.format('%.0f', time[1] * 1000 + math.floor(time[2] / 1000))
  redis.call('HSET', KEYS[1], '{RecordField.REPEATED_AT}', now)
end
""")


class FamilyNotes(LedgerBase):
    """The methods of ``Ledger`` that track which parents have lost a descendant."""

    def add_incomplete_members(self, members: Mapping[str, Collection[str]], kept: float) -> None:
        """Records, by broadcast id, the members whose runs or messages were lost.

        They are kept for ``kept`` seconds. Call this before ``Ledger.mark_incomplete`` marks the
        broadcasts.
        """
        for id, own in members.items():
            keys = self._members_key(id), incomplete_key(self._prefix, id)
            self._redis.run(_ADD_MEMBERS, keys, [milliseconds(kept), *own])

    def incomplete(self, ids: Collection[str]) -> set[str]:
        """Returns the subset of these parents' ids that are marked as incomplete."""
        if not ids:
            return set()
        keys = (incomplete_key(self._prefix, id) for id in ids)
        marks: Command[list[str | None]] = Command("MGET", *keys, read_only=True)
        self._redis.execute(marks)
        return {id for id, mark in zip(ids, marks.reply, strict=True) if mark}

    def incomplete_members(self, id: str, after: str, limit: int) -> list[str] | None:
        """Returns up to ``limit`` of the broadcast's members with a loss, from ``after`` on.

        The members are hashes, and ``after`` itself is excluded. Returns None if Redis does not
        have the complete list of those members.
        """
        key = self._members_key(id)
        first: Command[list[str]] = Command("ZRANGE", key, 0, 0, read_only=True)
        page: Command[list[str]] = Command(
            "ZRANGEBYLEX", key, f"({after}", "+", "LIMIT", 0, limit, read_only=True
        )
        self._redis.execute(first, page)
        return None if first.reply in ([], [UNKNOWN_MEMBER]) else page.reply

    def mark_repeated(self, ids: Iterable[str]) -> None:
        """Records when lost notifications were queued again, so that a new loss can be noticed."""
        commands: list[Command[Any]] = [
            partition.own(_MARK_REPEATED.command([partition.key(id)]))
            for partition, own in self.partitions.group(ids).items()
            for id in own
        ]
        if commands:
            self.partitions.execute(*commands)

    def _members_key(self, id: str) -> str:
        return f"{self._prefix}:incomplete-members:{id}"

"""Adds and lifts the causes of suppressions, with optimistic locking.

A suppression is a Redis hash that blocks sends to one recipient. It has one or more *causes*, such
as a bounce or a STOP reply. ``SuppressionEditor`` reads the hash, lets the caller's function decide
in Python what to change, and writes the result only if the hash is still the same. Otherwise it
starts over.

An edit is a list of entries for the change log, the history that is copied to the SQL archive. The
new hash is computed from those entries by the same function that restores it from the archive, so
the two agree.

The hash has a field for each cause, and *summary fields* for the whole suppression, such as
``reason``, ``source`` and ``since``. A method's argument ``by`` is the author of the change, as the
history will show it. A *restore* rebuilds the hashes from the archive after Redis has lost data.
"""

import json
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import Any, Final, Generic, NamedTuple, TypeVar

from notify.core.directory.changes import (
    ERASED,
    Change,
    ChangeMode,
    apply_change,
    suppression_subject,
)
from notify.core.directory.suppression_causes import (
    SuppressionCause,
    entry_of,
    read_causes,
    without_causes,
)
from notify.core.time.times import instant
from notify.errors import LedgerUnavailable
from notify.stores.directory import suppression_scripts as scripts
from notify.stores.directory.changes import log_key, state_key
from notify.stores.redis.connection import Command, Replication, SharedRedis

_T = TypeVar("_T")
_RESTORING: Final = "Redis has lost suppressions, and the archiver has not restored them yet"
# The prefixes of the fields that an erasure keeps. They hold no personal data.
_KEPT_IN_ERASURE: Final = ("reason", "source", "since", "scope", "locked")


class SuppressionEdit:
    """One recipient's suppression, and the changes that are to be written to it. No I/O.

    ``fields`` is the hash with the changes so far. ``marks`` maps each of the extra keys that the
    ``EditRequest`` has named to its value in Redis, or to None. A value that is assigned there is
    written with the changes.
    """

    def __init__(self, request: "EditRequest[Any]", reply: Sequence[Any]) -> None:
        # ``reply`` is from the script ``READ``. The write is refused unless Redis still has the
        # same ``fingerprint``. ``restoring`` says that Redis has lost data, and awaits its restore.
        self.fingerprint, now, restoring, flat, marks = reply
        self.channel, self.key = request.channel, request.key
        self.now: datetime = instant(now)
        self.fields: dict[str, str] = dict(zip(flat[::2], flat[1::2], strict=True))
        self.marks: dict[str, str | None] = dict(zip(request.marks, marks, strict=True))
        # Notify sends a report when it suppresses a webhook URL. This flag says that the report is
        # still due. It is stored in the hash, but is kept out of the change log.
        self.unreported = self.fields.pop("unreported", None) is not None
        self.unless_renewed_after: int | None = None
        """If set, nothing is written if the recipient is a push device that was registered again.

        The value is a time in epoch microseconds, and only a later registration counts.
        """
        self.changes: list[Change] = []
        self._is_restoring = bool(restoring)
        self._marks_read = dict(self.marks)

    @property
    def causes(self) -> list[SuppressionCause]:
        return read_causes(self.channel, self.fields)

    def add(self, cause: SuppressionCause, recipient: str, comment: str) -> bool:
        """Adds a cause, and returns whether it blocks sends that no earlier cause covered."""
        before = self.causes
        same = next((each for each in before if each.name == cause.name), None)
        # A cause that is stored already is written again only for a later opt-out, such as a new
        # STOP.
        if same is None or (cause.opted_out_at or self.now) > (same.opted_out_at or self.now):
            # If the API or an operator has added the cause, ``comment`` says who that was.
            author = {"api": f"api:{comment}", "operator": comment}.get(cause.source, cause.source)
            entry = entry_of(self.channel, cause, recipient, comment)
            self._log("suppressed", author, ChangeMode.SUPPRESS, set=entry)
        return not any(each.covers(cause) for each in before)

    def lift(self, causes: Iterable[SuppressionCause], by: str) -> bool:
        """Lifts these causes, and returns whether there were any."""
        self._require_restored()
        if not (names := [each.name for each in causes]):
            return False
        # The summary fields (reason, source and so on) must change too. Left as they were, they
        # would be read as a cause of their own.
        rest = without_causes(self.channel, self.fields, names)
        changed = {name: v for name, v in rest.items() if self.fields.get(name) != v}
        unset = tuple(dict.fromkeys((*names, *(each for each in self.fields if each not in rest))))
        self._log("lifted" if rest else "removed", by, ChangeMode.CHANGE, set=changed, unset=unset)
        return True

    def clear(self, by: str) -> bool:
        """Lifts every cause, also one that only the archive has. Returns whether there was one."""
        if not self.fields:
            self._require_restored()
            return False
        self._log("removed", by, ChangeMode.REPLACE)
        return True

    def erase(self, by: str) -> bool:
        """Removes the personal data, which is the address and the comment, and keeps the causes.

        Returns whether there is a suppression. The change is logged even if there is none, because
        the archive may have a history to erase.
        """
        # The hash's field ``by`` holds the comment, and is unrelated to the argument ``by``.
        erased = {"recipient": ERASED, "by": ""}
        # A protected cause is an opt-out or a complaint. It has an ``origin`` if it was imported,
        # or comes from an old release.
        if any(each.protected and each.origin for each in self.causes):
            # In an entry that 0.7 or earlier has stored, only the comment may show an opt-out. So
            # that the opt-out survives the comment, write each cause as a field of its own.
            stored = without_causes(self.channel, self.fields, ())
            erased = {name: v for name, v in stored.items() if name not in self.fields} | erased
        self._log(ERASED, by, ChangeMode.FORGET, set=erased, keep=_KEPT_IN_ERASURE)
        return bool(self.fields)

    def encode(self) -> str:
        """Encodes the changes, the new hash and the changed marks for the Lua script ``WRITE``."""
        changes = [(e.action, e.by, e.mode, e.set, e.unset or e.keep) for e in self.changes]
        # An empty value tells the script to leave a mark alone.
        marks = [v if v != self._marks_read[name] else "" for name, v in self.marks.items()]
        fields = self.fields | ({"unreported": "1"} if self.unreported and self.fields else {})
        return json.dumps((changes, fields, marks), ensure_ascii=False)

    def _log(self, action: str, by: str, mode: ChangeMode, **fields: Any) -> None:
        """Adds an entry for the change log, and applies it to ``self.fields``.

        ``mode`` says how: SUPPRESS adds the causes in ``set``, CHANGE writes ``set`` and deletes
        ``unset``, REPLACE leaves only ``set``, and FORGET also leaves the fields that begin with a
        text in ``keep``.
        """
        subject = suppression_subject(self.channel, self.key)
        notes: dict[str, Any] = {"subject": subject, "entry": "", "action": action, "by": by}
        self.changes.append(change := Change(at=self.now, mode=mode, **notes, **fields))
        self.fields = apply_change(self.fields, change)

    def _require_restored(self) -> None:
        """Raises during a restore, because the cause to lift may be among the lost data."""
        if self._is_restoring:
            raise LedgerUnavailable(_RESTORING)


class EditRequest(NamedTuple, Generic[_T]):
    """A request to edit the suppression of the recipient whose address has the hash ``key``.

    ``decide`` gets the ``SuppressionEdit``, and makes the changes on it. ``marks`` are the keys of
    expiring values to read with the suppression, such as "this reply was handled". ``decide`` is
    called again if the suppression or one of the marks changes before the write.
    """

    channel: str
    key: str
    decide: Callable[[SuppressionEdit], _T]
    marks: Sequence[str] = ()


class SuppressionEditor:
    """Runs each ``EditRequest`` against Redis.

    Thread-safe. Methods raise ``LedgerUnavailable`` if Redis fails.

    ``replicas`` is the number of replicas that must acknowledge a write; None means one, if the
    server has any. ``clock`` (epoch seconds) replaces Redis's clock.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str,
        replicas: int | None,
        clock: Callable[[], float] | None,
    ) -> None:
        self._redis = redis
        self._replication = Replication(redis, replicas)
        self._prefix = prefix
        self._clock = clock

    def keys(self, channel: str, key: str) -> tuple[str, ...]:
        """Returns the six keys that the scripts in ``suppression_scripts`` expect first.

        They are the suppression and the channel's index of suppressions, the recipient's count of
        failures in a row and the channel's index of those, the change log, and the restore's state.
        """
        entries, streaks = f"{self._prefix}:b:{channel}", f"{self._prefix}:f:{channel}"
        changes = log_key(self._prefix), state_key(self._prefix)
        return f"{entries}:{key}", entries, f"{streaks}:{key}", streaks, *changes

    def now(self) -> int | str:
        """Returns the scripts' time argument: epoch microseconds, or "" to use Redis's clock."""
        return "" if self._clock is None else int(self._clock() * 1e6)

    def run(self, request: EditRequest[_T]) -> _T | None:
        """Carries out one edit, and returns the result of its ``decide``.

        Returns None if the edit's ``unless_renewed_after`` has prevented the write.
        """
        return self.run_many([request])[0]

    def run_many(
        self, requests: Sequence[EditRequest[_T]], *, dry_run: bool = False
    ) -> list[_T | None]:
        """Like ``run`` for several requests, which share round trips. A dry run writes nothing."""
        results: list[_T | None] = [None] * len(requests)
        pending = dict(enumerate(requests))
        while pending:
            # Read, decide and write. A request whose hash has changed in between stays pending.
            reads = {number: self._read(each) for number, each in pending.items()}
            self._redis.execute(*reads.values())
            writes: dict[int, Command[int]] = {}
            for number, request in pending.items():
                edit = SuppressionEdit(request, reads[number].reply)
                results[number] = request.decide(edit)
                if not dry_run:
                    writes[number] = self._write(request, edit)
            if writes:
                self._replication.confirm(self._prefix, *writes.values())
            for number in (n for n, each in writes.items() if each.reply == scripts.RENEWED):
                results[number] = None
            stale = (n for n, each in writes.items() if each.reply == scripts.CHANGED_MEANWHILE)
            pending = {number: requests[number] for number in stale}
        return results

    def _read(self, request: EditRequest[Any]) -> Command[list[Any]]:
        keys = (*self.keys(request.channel, request.key), *request.marks)
        return scripts.READ.command(keys, (self.now(), request.key), read_only=True)

    def _write(self, request: EditRequest[Any], edit: SuppressionEdit) -> Command[int]:
        keys = (*self.keys(request.channel, request.key), *request.marks)
        renewed = edit.unless_renewed_after or ""
        arguments = "", request.key, edit.fingerprint, edit.encode(), renewed
        return scripts.WRITE.command(keys, arguments)

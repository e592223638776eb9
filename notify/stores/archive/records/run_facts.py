"""Loads from the archive what is needed to decide whether a workflow run has reached its person.

A *run* is one workflow sent to one person. Its *family* consists of its messages and, if the run
was collected into a *digest* with other runs, of that digest and its messages. For a range of
changed records, this module finds the affected runs, reads their families in a few queries, and
passes them to the module ``core.workflows.results`` to be judged. The module ``results`` in this
package stores the judgments.

The values that go to and from the judging are:

- ``MemberStatus``: the state of one member of a family, with the reason for it
- ``RunFacts``: a run's or digest's own status, its history, and its messages' statuses
- ``Judgment``: the result, such as "reached" or "missed", its cause, and the ids of the failures
  that an operator should look at
"""

import json
from collections.abc import Collection, Iterator
from datetime import datetime
from typing import Any, Final, NamedTuple

from sqlalchemy import Connection, bindparam, case, select

from notify.core.family import joined_digest, message_ids, parent_id
from notify.core.kinds import Kind, kind_from_labels
from notify.core.labels import RUN_LABEL, InternalLabels
from notify.core.lifecycle.record import Result, State
from notify.core.outcomes import Reason
from notify.core.workflows.history import read_history
from notify.core.workflows.results import (
    Judgment,
    MemberStatus,
    RunFacts,
    judge_run,
    without_record,
)
from notify.core.workflows.runs import PERSON
from notify.stores.archive.columns import clean
from notify.stores.archive.database import among
from notify.stores.archive.schema import AWAITS_SECOND_TRY, DEAD_LETTERS, NOTIFICATIONS

_RECORDS: Final = NOTIFICATIONS.c
# Selects the runs, digests and messages of runs whose last change has a number from "first" to
# "last". A change that only stored a run's result is left out, because it needs no new judgment.
# ``result_change`` is the number of such a change.
CHANGED_IN_RUNS: Final = select(_RECORDS.id, _RECORDS.channel).where(
    _RECORDS.change.between(bindparam("first"), bindparam("last")),
    (_RECORDS.channel == PERSON)
    | _RECORDS.labels.contains(RUN_LABEL)
    | (_RECORDS.reason == str(Reason.ERASED)),  # An erasure drops a message's labels.
    _RECORDS.result_change.is_distinct_from(_RECORDS.change),
)
_COLUMNS: Final = (
    _RECORDS.id,
    # An undelivered message counts as sent while another provider may still try it, so that its run
    # keeps the result that it had.
    case((AWAITS_SECOND_TRY, str(State.SENT)), else_=_RECORDS.state),
    *_RECORDS["reason", "code", "channel", "labels", "attempts", "digest", "seq", "change"],
    *_RECORDS["result", "result_cause", "result_concerns"],
)


class FamilyRecord(NamedTuple):
    """The latest record of a run, a digest or a message, as far as judging needs it.

    ``history`` has a run's or digest's events, including those from before any replay. ``stored``
    is the judgment that the record has now. ``parent`` is the id of the notification that created
    this one, and ``digest`` that of the digest which a run has joined. All changes to records are
    numbered, and ``seq`` and ``change`` are the numbers of this record's first and last.
    """

    outcome: MemberStatus
    kind: Kind
    parent: str | None
    history: list[dict[str, Any]]
    digest: str | None
    seq: int
    change: int
    stored: Judgment


def judge_changes(
    connection: Connection, after: int, last: int, kept_since: datetime
) -> list[tuple[FamilyRecord, Judgment]]:
    """Judges the runs that are affected by the changes above ``after`` and up to ``last``.

    Records from before ``kept_since`` may have been purged, so their absence proves nothing.
    """
    families = _Families(connection, kept_since)
    changed = families.read({*_changed_parents(connection, after, last)})
    # A change to a digest affects all runs that it has collected, its items.
    if digests := [each.outcome.id for each in changed if each.kind is Kind.DIGEST]:
        items = among(connection, _RECORDS.digest, digests), _RECORDS.digest.is_not(None)
        changed += families.read(connection.scalars(select(_RECORDS.id).where(*items)).all())
    runs = [each for each in changed if each.kind is Kind.RUN]
    # Complete the families with the runs' digests, and then with the messages of both.
    parents = changed + families.read({each.digest for each in runs if each.digest})
    families.read_messages(parents)
    return [(each, judge_run(families.facts(each))) for each in runs]


def _changed_parents(connection: Connection, after: int, last: int) -> Iterator[str]:
    """Yields the ids of the runs and digests that have changed, or whose messages have."""
    changes = {"first": after + 1, "last": last}
    for id, channel in connection.execute(CHANGED_IN_RUNS, changes).all():
        # Runs and digests have the channel ``person``. A message's id is "PARENT:SUFFIX".
        yield id if channel == PERSON else id.rpartition(":")[0]


class _Families:
    """Reads the records of runs, digests and messages, and caches them by id."""

    def __init__(self, connection: Connection, kept_since: datetime) -> None:
        self._connection = connection
        self._kept_since = kept_since
        self._members: dict[str, FamilyRecord] = {}
        # The ids of messages that were rejected, because an unrelated notification had the id.
        self._taken: set[str] = set()

    def read(self, ids: Collection[str]) -> list[FamilyRecord]:
        """Reads and returns the records of those ids that were not read before."""
        if not (new := [clean(id) for id in ids if id not in self._members]):
            return []
        query = select(*_COLUMNS).where(among(self._connection, _RECORDS.id, new))
        found: dict[str, FamilyRecord] = {}
        # An id has a row for each generation (a replay starts the next). The latest row wins, and
        # the histories are joined.
        for row in self._connection.execute(query.order_by(_RECORDS.generation)).all():
            id, state, reason, code, channel, labels, attempts, digest, seq, change, *stored = row
            labels, history = json.loads(labels), found[id].history if id in found else []
            history += json.loads(attempts) if channel == PERSON else ()
            result, cause, concerns = stored
            found[id] = FamilyRecord(
                MemberStatus(id, State(state), reason, code, InternalLabels(labels).until),
                kind_from_labels(id, channel, labels),
                parent_id(id, labels),
                history,
                digest or joined_digest(id, history),
                seq,
                change,
                Judgment(
                    result and Result(result), cause, (*json.loads(concerns),) if concerns else ()
                ),
            )
        self._members |= found
        return [*found.values()]

    def read_messages(self, parents: Collection[FamilyRecord]) -> None:
        """Reads the messages of these runs and digests.

        It also finds out from the dead letters which of the messages were rejected because an
        unrelated notification had their id.
        """
        owners = {id: each.outcome.id for each in parents for id in message_ids(each.history)}
        self.read(owners)
        if missing := [clean(id) for id, owner in owners.items() if not self._own(id, owner)]:
            letters = DEAD_LETTERS.c
            query = select(letters.id, letters.reason, letters.labels)
            rows = self._connection.execute(
                query.where(among(self._connection, letters.id, missing))
            )
            # ``CONFLICT`` is the reason of a dead letter (a failed notification) whose id was
            # already in use.
            self._taken = {
                id
                for id, reason, labels in rows
                if reason == Reason.CONFLICT and parent_id(id, json.loads(labels)) == owners.get(id)
            }

    def facts(self, run: FamilyRecord) -> RunFacts:
        # ``without_record`` returns the status to assume for a digest or a message that has no
        # record: still queued, or no state at all if its record may have been deleted.
        stored, digest = run.stored.result, None
        if run.digest in self._members:
            digest = self._with_messages(self._members[run.digest], stored)
        elif run.digest:
            digest = RunFacts(
                without_record(run.digest, run.history, self._kept_since, stored), (), {}
            )
        return self._with_messages(run, stored)._replace(digest=digest, stored=run.stored[:2])

    def _with_messages(self, parent: FamilyRecord, stored: Result | None) -> RunFacts:
        messages = {
            id: self._own(id, parent.outcome.id)
            or without_record(id, parent.history, self._kept_since, stored)
            for id in message_ids(parent.history)
        }
        return RunFacts(parent.outcome, read_history(parent.history), messages)

    def _own(self, id: str, parent: str) -> MemberStatus | None:
        """Returns the status of the parent's message with this id, or None if nothing is known."""
        found = self._members.get(id)
        # An erased message has lost the labels that name its parent, so it is taken on trust.
        if found and (found.parent == parent or found.outcome.reason == Reason.ERASED):
            return found.outcome
        return MemberStatus(id, State.FAILED, Reason.CONFLICT) if id in self._taken else None

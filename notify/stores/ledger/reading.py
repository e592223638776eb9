"""Read-only lookups in the ledger, which is the state of every notification in Redis.

Status lookups, cancelling, replays and workflows use these methods to read records by id, or to
search them by template or label. A notification has a record once a worker has claimed it for
sending. Before that, it may have a *note*, which says that the HTTP API has accepted it.

Some notifications create others, their *children*: a run (one workflow for one person) creates
messages, and an event creates deliveries to webhooks. A record keeps its template and labels as
short hashes, called *tags*. A *tombstone* is a finished record that was compacted to save memory.
It has no tags, and no Redis key of its own. On a Redis cluster, the ledger is divided into
*partitions*, which are spread over the servers (*shards*).
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple, TypeVar

from notify.core.family import child_request_hash, message_ids
from notify.core.labels import BROADCAST_LABEL, RUN_LABEL
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import Progress
from notify.errors import ShardUnavailable
from notify.stores.ledger import scripts
from notify.stores.ledger.admissions import (
    Admission,
    has_note_command,
    note_command,
    recipients_key,
)
from notify.stores.ledger.base import LedgerBase
from notify.stores.ledger.cancellations import APPLICATION, LABEL, tag
from notify.stores.ledger.records import (
    LedgerEntry,
    RecordSummary,
    SummaryReads,
    read_identity,
    read_record,
    read_run_messages,
    read_summary,
)
from notify.stores.redis.connection import Command

_T = TypeVar("_T")


class ChildRecords(NamedTuple):
    """The result of looking up the ids that a parent's children would have.

    ``own`` has the records of the parent's children. ``taken`` lists the ids that belong to
    unrelated notifications. An id that is in neither has not been claimed yet.
    """

    own: dict[str, LedgerEntry]
    taken: list[str]


class RecordReads(LedgerBase):
    """The methods of ``Ledger`` that only read."""

    def record(self, id: str) -> LedgerEntry | None:
        """Returns the record of a notification, or None if there is none."""
        return read_record(id, self._run(scripts.READ, id))

    def run_messages(self, id: str) -> list[str]:
        """Returns the ids of the messages of a run that has finished."""
        return read_run_messages(id, self._run(scripts.READ, id))

    def messages_so_far(self, runs: Collection[str]) -> dict[str, list[str]]:
        """Returns the message ids of each run that waits or has ended, in one round trip."""
        reads = {id: self._read_command(id, list[str]) for id in runs}
        if reads:
            self.partitions.execute(*reads.values())
        return {
            id: read_run_messages(id, read.reply) or message_ids(record.attempts)
            for id, read in reads.items()
            if (record := read_record(id, read.reply)) and record.state != State.SENDING
        }

    def tags(self, id: str) -> str:
        """Returns the hashes of a record's template and labels, also after it has finished."""
        return read_identity(self._run(scripts.READ, id))[1]

    def records(self, ids: Collection[str]) -> dict[str, LedgerEntry]:
        """Returns the records that exist, by id, in one round trip."""
        reads = {id: self._read_command(id, partial(read_record, id)) for id in ids}
        if reads:
            self.partitions.execute(*reads.values())
        return {id: read.reply for id, read in reads.items() if read.reply}

    def children(self, parent: str, content_hash: str, ids: Collection[str]) -> ChildRecords:
        """Returns the records of a run's or a digest's messages, or of an event's deliveries.

        A record is a child if its tags name the parent, or if it has the request hash that is
        derived from ``content_hash``, the hash of the parent's content. A tombstone is recognized
        only in the second way.
        """
        reads = {id: self._read_command(id, list[str]) for id in ids}
        if reads:
            self.partitions.execute(*reads.values())
        wanted = [tag(f"{LABEL} {name}={parent}") for name in (RUN_LABEL, BROADCAST_LABEL)]
        found = ChildRecords({}, [])
        for id, read in reads.items():
            if record := read_record(id, read.reply):
                hashes, tags = read_identity(read.reply)
                if child_request_hash(content_hash, id) in hashes or any(
                    each in tags for each in wanted
                ):
                    found.own[id] = record
                else:
                    found.taken.append(id)
        return found

    def unrelated(self, ancestor: str, ids: Collection[str]) -> set[str]:
        """Returns the ids whose records' tags do not name this ancestor.

        Tombstones are left out, because they have no tags to judge by.
        """
        # ``taken`` also has the tombstones. They have no key of their own, so EXISTS filters them
        # out.
        exists = {
            id: partition.own(Command[int]("EXISTS", partition.key(id), read_only=True))
            for id in self.children(ancestor, "", ids).taken
            for partition in [self.partitions.of(id)]
        }
        if exists:
            self.partitions.execute(*exists.values())
        return {id for id, each in exists.items() if each.reply}

    def progress_of(self, summaries: Mapping[str, RecordSummary]) -> dict[str, Progress]:
        """Returns the ``Progress`` of each summarised record, from which a status is derived.

        The summary is enough for a sent notification, so only the other records are read.
        """
        sent = {
            id: Progress(state=State.SENT, generation=each.generation)
            for id, each in summaries.items()
            if each.state == "sent"
        }
        others = self.records(summaries.keys() - sent.keys())
        return sent | {id: record.progress for id, record in others.items()}

    def admission(self, id: str) -> Admission | None:
        """Returns the HTTP API's note of a notification that no worker has claimed yet."""
        return self.admissions([id]).get(id)

    def admissions(self, ids: Collection[str]) -> dict[str, Admission]:
        """Returns the HTTP API's notes of unclaimed notifications, by id, in one round trip."""
        reads = {id: note_command(self.partitions.of(id), id) for id in ids}
        if reads:
            self.partitions.execute(*reads.values())
        return {id: read.reply for id, read in reads.items() if read.reply}

    def has_note(self, id: str) -> bool:
        """Whether the HTTP API has accepted an unclaimed notification, or is accepting it now."""
        self.partitions.execute(read := has_note_command(self.partitions.of(id), id))
        return read.reply

    def further_recipients(self, id: str) -> list[str]:
        """Returns the ids for the other recipients of an email that was submitted by SMTP.

        Each recipient gets a notification, and ``id`` is the one that the SMTP reply named.
        """
        key = recipients_key(self._prefix, id)
        read: Command[list[str]] = Command("SMEMBERS", key, parse=sorted, read_only=True)
        self._redis.execute(read)
        return read.reply

    def attempts(self, id: str) -> tuple[dict[str, Any], ...]:
        """Returns the failed attempts of a notification, oldest first."""
        record = self.record(id)
        return record.attempts if record else ()

    def attempts_command(self, id: str) -> Command[tuple[dict[str, Any], ...]]:
        """Returns a command that reads the failed attempts in the round trip of another step."""

        def parse(answer: Sequence[Any]) -> tuple[dict[str, Any], ...]:
            record = read_record(id, answer)
            return record.attempts if record else ()

        return self._read_command(id, parse)

    def summaries(self, ids: Sequence[str]) -> tuple[dict[str, RecordSummary], int]:
        """Returns summaries of the records that exist, by id, and the server's time in ms."""
        time: Command[tuple[int, int]] = Command("TIME")
        reads = SummaryReads(self.partitions, ids)
        self.partitions.execute(time, *reads.commands)
        summaries = {id: read_summary(reply) for id, reply in reads.replies() if reply[0] != "none"}
        seconds, micros = time.reply
        return summaries, seconds * 1000 + micros // 1000

    def search(self, selector: str) -> Iterator[list[LedgerEntry]]:
        """Yields pages, many of them empty, of the records that match a selector.

        A selector names a template, a label or an application, as in "template welcome".

        There is no index, so this reads the whole ledger, in steps short enough not to hold up
        workers. The records have no attempts, and one may come twice. If a shard is unavailable,
        its error is raised after the pages of all others.
        """
        partitions, errors = self.partitions, []
        kind, _, value = selector.partition(" ")
        # A record's key is ``n:ID``, and an application's ids begin with its name, so a key pattern
        # finds those. For any other selector, the script compares each record's tags.
        pattern, wanted = (f"n:{value}:*", "") if kind == APPLICATION else ("n:*", tag(selector))
        for own in partitions.by_shard().values():
            try:
                for page in partitions.scan(own, pattern):
                    records = (
                        read_record(key.removeprefix(partition.key("")), reply)
                        for partition, keys in page.items()
                        for key, *reply in partitions.run(partition, scripts.SEARCH, keys, [wanted])
                    )
                    yield [*filter(None, records)]
            except ShardUnavailable as error:
                errors.append(error)
        if errors:
            raise errors[0]

    def _read_command(self, id: str, parse: Callable[[Any], _T]) -> Command[_T]:
        partition = self.partitions.of(id)
        return partition.own(scripts.READ.command([partition.key(id)], (), parse, read_only=True))

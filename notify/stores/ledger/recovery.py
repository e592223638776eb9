"""The ledger's reads and writes for ``notify recover``, which repairs the stores after data loss.

The ledger is the state of every notification in Redis. If RabbitMQ has lost a notification's
message, no worker will ever finish its record. A recovery finds such records, and writes a final
state for them. It does not have the message's content, so it cannot create a dead letter.

If a copy of the message arrives later, as when the application repeats its request, the effect
depends on the state that was written:

    dead, with the reason "lost"   the copy reopens the record, and is sent
    any other dead, or unknown     the copy becomes the dead letter, if that is still missing
    sent, routed or skipped        the copy is dropped
"""

import json
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from notify.core.copies import encode_copies
from notify.core.family import message_ids
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import CLOSED_STATES, DEAD_STATES
from notify.core.outcomes import Reason
from notify.core.time.times import micros
from notify.stores.ledger import scripts
from notify.stores.ledger.admissions import incomplete_key, record_and_note_keys
from notify.stores.ledger.base import LedgerBase, milliseconds
from notify.stores.ledger.cancellations import selectors, tags
from notify.stores.ledger.outcomes import provider_parts
from notify.stores.ledger.partitions import Partition
from notify.stores.ledger.records import LedgerEntry, NextStep, read_record, read_run_messages
from notify.stores.ledger.scripts import RecordField
from notify.stores.ledger.stream import encode_entry
from notify.stores.redis.connection import Command

# A script blocks the server while it runs, and this many records take a few milliseconds.
_RECORDS_PER_SCRIPT: Final = 200


class UnsentRecord(NamedTuple):
    """A record that a recovery must examine, and the ids of the notifications that it created.

    For example, a workflow's run creates messages, and an event creates webhook deliveries.
    """

    record: LedgerEntry
    children: list[str]


@dataclass(frozen=True, kw_only=True, slots=True)
class FinalState:
    """The final state that a recovery writes for a notification.

    ``record`` is the new state, which is kept for ``kept`` seconds. It is written only if the
    ledger still has the entry ``seen``, or still has none. ``content_hash`` and ``request_hash``,
    by which a repeated request is recognized, are used only if the ledger has no entry. The record
    is also passed on to the SQL archive, unless ``is_archived`` says that it is there already.
    ``has_letter`` says that its dead letter exists.
    """

    record: NotificationRecord
    seen: LedgerEntry | None
    kept: float
    content_hash: str = ""
    request_hash: str = ""
    is_archived: bool = False
    has_letter: bool = False


class RecoverySteps(LedgerBase):
    """The methods of ``Ledger`` for ``notify recover``.

    The calls that yield pages scan the whole ledger. An id may come twice.
    """

    def has_entries(self) -> bool:
        """Returns whether any notification has a record, or the API's note that it was accepted."""
        # Records have keys like ``PREFIX:n:ID``, and notes have ``PREFIX:note:ID``.
        return any(any(self.partitions.scan_ids(family)) for family in ("n", "note"))

    def unsent(self) -> Iterator[tuple[int, list[UnsentRecord]]]:
        """Yields each page's size, and its records that are unfinished, failed or have children."""
        for ids in self.partitions.scan_ids("n"):
            found = []
            # A partition is the part of the ledger that one script can reach. On a Redis cluster
            # there are several.
            for partition, own in self.partitions.group(ids).items():
                for start in range(0, len(own), _RECORDS_PER_SCRIPT):
                    keys = [*map(partition.key, own[start : start + _RECORDS_PER_SCRIPT])]
                    for key, *reply in self.partitions.run(partition, scripts.UNSENT, keys):
                        id = key.removeprefix(partition.key(""))
                        if record := read_record(id, reply):
                            # A finished record lists its children, and any other has them in its
                            # history.
                            children = read_run_messages(id, reply) or message_ids(record.attempts)
                            found.append(UnsentRecord(record, children))
            yield len(ids), found

    def end_recovered(self, endings: Sequence[FinalState]) -> set[str]:
        """Writes each final state atomically, and returns the ids that were written.

        A record that has changed since it was read is left alone.
        """
        ended = set[str]()
        for partition, own in self.partitions.group(endings, lambda e: e.record.id).items():
            commands = [_end_command(partition, each) for each in own]
            # ``confirm`` executes the commands, and waits until Redis's replicas have them.
            self.partitions.confirm(partition, *commands)
            ended.update(e.record.id for e, done in zip(own, commands, strict=True) if done.reply)
        return ended

    def is_lost_request(self, id: str, content_hash: str, request_hash: str) -> bool:
        """Whether the id has ended as lost, and belongs to the request with these hashes."""
        partition, hashes = self.partitions.of(id), (content_hash, request_hash)
        keys = [partition.key(id)]
        return bool(self.partitions.run(partition, scripts.IS_LOST_REQUEST, keys, hashes))

    def reopen_lost(self, id: str) -> None:
        """Deletes the "lost" record of a notification with ``send_at`` that is scheduled again."""
        partition = self.partitions.of(id)
        self.partitions.confirm(partition, scripts.REOPEN_LOST.command([partition.key(id)]))

    def mark_incomplete(self, ids: Collection[str], kept: float) -> None:
        """Records for ``kept`` seconds that a notification created by each of these ids was lost.

        When the request is repeated, the mark shows that there is something to rebuild.
        """
        keys = (incomplete_key(self._prefix, id) for id in ids)
        if ids:
            self._redis.execute(
                *(Command[Any]("SET", k, 1, "PX", milliseconds(kept)) for k in keys)
            )

    def mark_loss(self, partitions: Iterable[Partition]) -> None:
        """Records that these partitions, or the main Redis, may have lost any write until now."""
        for each in partitions:
            self.partitions.confirm(each, scripts.MARK_LOSS.command([each.marker]))


def _end_command(partition: Partition, final: FinalState) -> Command[int]:
    """Returns the call of the Lua script that writes a final state, if the record is unchanged."""
    record, seen = final.record, final.seen
    # Keep the history of earlier generations, which are earlier sends under the same id.
    earlier = [e for e in (seen.attempts if seen else ()) if e["generation"] < record.generation]
    arguments = (
        # The version of the entry that was read. The script compares it with the present one.
        f"{seen.generation}|{seen.attempt}|{round(micros(seen.changed_at) / 1000)}" if seen else "",
        # If the content's hash is not known, store one that matches any content.
        final.content_hash or scripts.ANY_CONTENT,
        final.request_hash,
        record.generation,
        # The script stores a success as one string, and a failure as a hash with ``_fields``.
        _sent_parts(record),
        json.dumps(_fields(final)),
        "\n".join(map(json.dumps, [*earlier, *record.attempts])),
        # The entry for the Redis stream from which results are copied to the SQL archive.
        "" if final.is_archived else _stream_entry(record),
        max(1, milliseconds(final.kept)),
    )
    keys = *record_and_note_keys(partition, record.id), partition.stream
    return scripts.END_RECOVERED.command(keys, arguments)


def _sent_parts(record: NotificationRecord) -> str:
    """Returns the part of a finished ledger entry's text that says when and how it ended.

    That is the time, followed by the provider or, if there was none, by the state and the children.
    A failure is not stored as text, and gives "".
    """
    # The dead states are cancelled, failed and unknown.
    if record.state in DEAD_STATES:
        return ""
    time = micros(record.sent_at or record.changed_at) // 1000
    # The closed states are routed and skipped, in which no provider was called.
    if record.state not in CLOSED_STATES:
        return f"{time}|{provider_parts(record.provider or '', record.provider_id or '')}"
    suffixes = (each.removeprefix(f"{record.id}:") for each in message_ids(record.attempts))
    return f"{time}|{scripts.CLOSED}{record.state}|{','.join(suffixes)}"


def _fields(final: FinalState) -> dict[str, str]:
    """Returns the fields of the Redis hash that stores a failed or cancelled notification."""
    record, labels = final.record, dict(final.record.labels)
    step = NextStep(do="dead", reason=record.reason or Reason.UNKNOWN_OUTCOME)
    details = {"recipient": record.recipient, "template": record.template, "labels": labels}
    fields: dict[str, str] = {
        RecordField.STATE: step.state,
        RecordField.NEXT_STEP: step.to_json(),
        RecordField.QUEUE: f"{record.channel}.{record.priority}",
        RecordField.FIRST_QUEUED: record.created_at.isoformat(),
        RecordField.TAGS: tags(selectors(record.id, record.template, labels)),
        RecordField.DETAILS: json.dumps(details),
    }
    # Mark the dead letter as still to be published, so that a later copy of the message becomes it.
    # A lost notification is sent instead, and a cancelled one needs no letter.
    if not (final.has_letter or record.reason == Reason.LOST or record.state is State.CANCELLED):
        fields[RecordField.UNPUBLISHED] = "1"
    return fields


def _stream_entry(record: NotificationRecord) -> str:
    return encode_entry(
        id=record.id,
        generation=record.generation,
        state=record.state,
        channel=record.channel,
        priority=record.priority,
        masked=record.recipient,
        recipient_key=record.recipient_key,
        accepted=record.created_at.timestamp(),
        template=record.template,
        labels=record.labels,
        callback=record.callback,
        provider=record.provider or "",
        extras={
            "reason": record.reason,
            "copies": encode_copies(record.copies),
            "moved": record.moved,
            "is_second_try": record.is_second_try,
        },
    )

"""Changes to the ledger's records that are made from outside the normal path of sending.

The ledger is the state of every notification in Redis. Normally a record is changed only by the
worker that has its claim, the exclusive right to send. The changes here need no claim:

- An operator replays a dead letter, which sends a failed notification again under its id.
- A provider's late receipt shows that a notification which counted as failed has arrived.
- A scheduled notification is cancelled, or fails, before it has reached a queue.
- A cancelled notification is withdrawn from its digest, which combines several into one message.
- A person's data is erased.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum
from typing import Any

from notify.core.deadletter import DeadLetter
from notify.core.directory.preferences import ERASED_TEXT
from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.core.workflows.runs import EVENT, PERSON, ROUTER, HistoryKind
from notify.formats.recipients import hash_recipient, mask
from notify.stores.ledger import scripts
from notify.stores.ledger.admissions import admission_keys, record_and_note_keys
from notify.stores.ledger.base import LedgerBase, milliseconds
from notify.stores.ledger.cancellations import selectors, tags
from notify.stores.ledger.claims import lookup_details
from notify.stores.ledger.digests import Digest
from notify.stores.ledger.outcomes import provider_parts
from notify.stores.ledger.records import HistoryEntry, NextStep
from notify.stores.ledger.second_tries import drop_command
from notify.stores.ledger.stream import encode_entry
from notify.stores.redis.connection import Command


class UnqueuedEnd(Enum):
    """The result of trying to end a notification that has not reached its queue."""

    CLAIMED = -1
    """A worker has claimed the notification, so it was queued after all. Nothing was changed."""
    ENDED = 0
    """The notification has ended, and nothing is left to do."""
    UNPUBLISHED = 1
    """The notification has ended, and its dead letter is still to be published."""


@dataclass(frozen=True, kw_only=True, slots=True)
class NewGeneration:
    """A request to replay a dead letter. Each replay is a new *generation*: a new send of its id.

    ``envelope`` is the message to publish, and has the new generation's number. ``archived`` is the
    dead letter's attempt number. If the ledger's record still waits for that attempt, its message
    went to the archive instead of a worker, and may be replayed. ``content_hash`` is the hash of
    the dead letter's content before any edit, and shows whether the record is of the same
    notification. ``retention`` is the number of seconds to keep the record.
    """

    envelope: Envelope
    retention: float
    archived: int
    content_hash: str


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayResult:
    """The ledger's ``answer`` to a replay: "ok", "sent", "in flight" or "conflict".

    "sent" means that the id has been sent, "in flight" that an attempt or another replay is under
    way, and "conflict" that the id belongs to other content. In these cases nothing has changed,
    and ``generation`` and ``state`` say what the ledger found.
    """

    answer: str
    generation: int
    state: str = ""

    @property
    def ok(self) -> bool:
        return self.answer == "ok"


class CorrectionSteps(LedgerBase):
    """The methods of ``Ledger`` that change a record without a claim.

    They serve operators' commands, the scheduler and the archiver.

    Each change is a Lua script that runs in the id's *partition*, its part of the ledger.
    ``partition.own`` directs a command there, and ``partitions.confirm`` executes commands and
    waits for the replicas. ``partition.stream`` has the results that wait for the SQL archive.
    """

    def replay(self, replays: Sequence[NewGeneration]) -> list[ReplayResult]:
        """Opens a new generation for each notification, each in one atomic step."""

        def parse(reply: Sequence[Any]) -> ReplayResult:
            # The reply is the answer and the generation, and for "in flight" also the state.
            state = reply[2] if len(reply) > 2 else reply[0]
            return ReplayResult(answer=reply[0], generation=int(reply[1]), state=state)

        commands = []
        for replay in replays:
            envelope = replay.envelope
            arguments = (
                envelope.generation,
                envelope.notification.content_hash,
                milliseconds(replay.retention),
                envelope.routing_key,
                envelope.first_queued.isoformat(),
                replay.archived,
                replay.content_hash,
                lookup_details(envelope),
            )
            partition = self.partitions.of(envelope.notification.id)
            key = partition.key(envelope.notification.id)
            commands.append(partition.own(scripts.REPLAY.command([key], arguments, parse)))
        self.partitions.execute(*commands)
        return [command.reply for command in commands]

    def confirm_delivery(self, record: NotificationRecord) -> bool:
        """Marks a failed notification as sent, because a provider's receipt shows its arrival.

        Returns False, and changes nothing, unless the record's generation is the latest one, and
        has ended as dead or unknown.
        """
        provider = provider_parts(record.provider or "", record.provider_id or "")
        arguments = record.generation, provider
        partition = self.partitions.of(record.id)
        keys = [partition.key(record.id)]
        changed: Command[int] = scripts.CONFIRM_DELIVERY.command(keys, arguments)
        self.partitions.confirm(partition, changed)
        return bool(changed.reply)

    def end_unqueued(self, letter: DeadLetter, request_hash: str, kept: float) -> bool:
        """Ends a notification that never reached its queue, unless a worker has claimed its id.

        Returns whether the caller must still publish ``letter`` and then call ``mark_published``. A
        cancelled notification needs no dead letter, and gets a record in the archive instead. The
        ledger keeps its record for ``kept`` seconds.
        """
        self.partitions.execute(ended := self.end_unqueued_command(letter, request_hash, kept))
        return ended.reply is UnqueuedEnd.UNPUBLISHED

    def end_unqueued_command(
        self, letter: DeadLetter, request_hash: str, kept: float
    ) -> Command[UnqueuedEnd]:
        """Like ``end_unqueued``, as a command for ``partitions.execute``."""
        # ``entry`` is the record for the archive, which only a cancelled notification gets.
        id, channel, recipient = letter.id or "", letter.channel or "", letter.recipient or ""
        accepted, fields = letter.first_queued or letter.dead_at, letter.notification or {}
        entry = encode_entry(
            id=id,
            generation=letter.generation,
            state=State.CANCELLED,
            channel=channel,
            priority=letter.priority,
            masked=mask(recipient),
            recipient_key=hash_recipient(channel, recipient),
            accepted=accepted.timestamp(),
            template=fields.get("template"),
            labels=letter.labels,
            callback=fields.get("callback"),
            extras={"trace": letter.trace} if letter.trace and fields.get("callback") else None,
        )
        arguments = (
            letter.content_hash,
            request_hash,
            f"{channel}.{letter.priority}",
            accepted.isoformat(),
            # Short hashes of the template and the labels, by which the record can be searched for.
            tags(selectors(id, fields.get("template"), letter.labels)),
            NextStep(do="dead", reason=letter.reason, detail=letter.detail).to_json(),
            entry if letter.reason == Reason.CANCELLED else "",
            milliseconds(kept),
        )
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.stream
        return partition.own(scripts.END_UNQUEUED.command(keys, arguments, UnqueuedEnd))

    def reopen_unqueued(self, id: str) -> None:
        """Forgets that ``end_unqueued`` has cancelled a notification, so that it can be sent."""
        partition = self.partitions.of(id)
        self.partitions.confirm(partition, scripts.REOPEN_UNQUEUED.command([partition.key(id)]))

    def withdraw(self, id: str, digest: Digest, *, even_if_closed: bool = False) -> bool:
        """Takes a cancelled item out of its digest, and returns whether it is out. Safe to repeat.

        If the item has already ended as routed, which means that it was handed to the digest, its
        state becomes cancelled. Any other item is left to the worker that next claims it and finds
        the cancellation.

        A digest that is closed, which means that it has stopped collecting items, gives up the item
        only with ``even_if_closed``.
        """
        if not self.digests.withdraw(digest.id, id, even_if_closed=even_if_closed):
            return False
        entry = history = ""
        # Build the item's new record and history for the archive, unless ``_max_backlog`` is 0,
        # which means that results are not archived. An item is a run (one workflow sent to one
        # person), so its record has the channel ``PERSON``, and ``ROUTER`` in place of a provider.
        if self._max_backlog and (item := self.digests.member(digest.id, id)):
            entry = encode_entry(
                id=id,
                generation=item.generation,
                state=State.CANCELLED,
                channel=PERSON,
                priority=item.priority,
                masked=item.recipient,
                recipient_key=digest.person,
                accepted=item.first_queued,
                template=digest.workflow,
                labels=item.labels,
                callback=item.callback,
                provider=ROUTER,
                extras={"moved": True} if item.callback and item.moved else None,
            )
            # The entry for the item's history. ``EVENT`` marks an entry that is no failed attempt.
            event = HistoryEntry(
                generation=item.generation,
                attempt=1,
                at=datetime.now(UTC).isoformat(timespec="milliseconds"),
                provider=ROUTER,
                outcome=EVENT,
                reason=HistoryKind.WITHDRAWN,
                detail="cancelled, and taken out of its digest",
                code=digest.id,
            )
            history = event.to_json()
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.stream
        self.partitions.confirm(partition, scripts.RECORD_WITHDRAWN.command(keys, (entry, history)))
        return True

    def forget_admission(self, id: str) -> None:
        """Removes the note by which the HTTP API remembers that it has accepted this id.

        A worker's claim normally removes the note. This is for a notification that will never reach
        a worker.
        """
        partition = self.partitions.of(id)
        self.partitions.run(partition, scripts.DELETE_NOTE, admission_keys(partition.prefix, id))

    def cancel_erased(self, id: str) -> None:
        """Cancels an erased person's scheduled notification.

        A cancelled record replaces the API's note that the notification was accepted. The id thus
        stays used, so that a repeated request does not store the notification again.
        """
        partition = self.partitions.of(id)
        step = NextStep(do="dead", reason=Reason.CANCELLED, detail=ERASED_TEXT)
        keys = record_and_note_keys(partition, id)
        self.partitions.run(partition, scripts.CANCEL_NOTED, keys, [step.to_json()])

    def cancel_erased_items(self, digest: Digest) -> None:
        """Marks the routed items of an erased person's unsent digest as cancelled.

        Unlike ``withdraw``, it writes no record for the archive, which would name the person.
        """
        for page in self.digests.all_members(digest):
            for id in page:
                partition = self.partitions.of(id)
                keys = partition.key(id), partition.stream
                self.partitions.run(partition, scripts.RECORD_WITHDRAWN, keys, ("", ""))

    def erase(self, id: str) -> bool:
        """Removes personal data from a record, such as the providers' responses and message ids.

        Returns False if there is no record. It also deletes the copy of the message that the module
        ``second_tries`` keeps for a resend through another provider.
        """
        partition = self.partitions.of(id)
        erased: Command[int] = scripts.ERASE.command(record_and_note_keys(partition, id))
        self.partitions.confirm(partition, erased, drop_command(partition, [id]))
        return bool(erased.reply)

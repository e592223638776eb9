"""The ledger: who may send a notification now, and what became of it.

A worker calls ``claim`` just before it sends, and ``record_sent`` or ``record_next_step`` with the
outcome. A next step counts as unpublished until ``mark_published``: if the worker dies before that,
the next claim returns the step instead of the right to send. ``scripts`` has the transitions.
"""

import json
import re
from base64 import b64encode
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from hashlib import blake2b
from typing import Any, Final, TypeVar

from notify.core.conditions import without_conditions
from notify.core.copies import encode_copies
from notify.core.deadletter import DeadLetter
from notify.core.message import Envelope
from notify.core.outcomes import Reason, Receipt
from notify.core.record import NotificationRecord, State
from notify.core.runs import BROADCAST_LABEL, EVENT, PERSON, ROUTER, RUN_LABEL, EventKind
from notify.core.status import Progress
from notify.directory.watch import ConsentWatch
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.ledger import scripts
from notify.ledger.admissions import Admission, admission_keys, read_admission, record_and_note_keys
from notify.ledger.cancellations import (
    BATCH,
    ID,
    IN_BATCH,
    LABEL,
    REPLAY,
    SCHEDULE,
    TEMPLATE,
    Cancellation,
    covering,
    is_own_label,
)
from notify.ledger.compaction import Compaction
from notify.ledger.digests import Digest, DigestStore
from notify.ledger.health import LedgerHealth, check_servers, read_health
from notify.ledger.holds import ThrottleHolds
from notify.ledger.partitions import Partition, Partitions
from notify.ledger.records import (
    AttemptRecord,
    NextStep,
    Record,
    RecordSummary,
    SummaryReads,
    read_record,
    read_run_messages,
    read_summary,
)
from notify.ledger.runs import Runs
from notify.ledger.suspensions import Suspensions
from notify.recipients import hash_recipient, mask
from notify.recipients.copies import copy_records
from notify.redis_client.commands import Once, OnKey
from notify.redis_client.connection import (
    Command,
    Script,
    SharedRedis,
    translated,
)

_T = TypeVar("_T")

_PROGRESS_KEPT: Final = 7 * 86400
# A paused worker renews its note every second; that of a dead worker ends after so many.
_PAUSE_KEPT: Final = 10
_MAX_PROVIDER_ID: Final = 256
_UNSAFE: Final = re.compile(r"[^ -~]|[|%]")
_encode: Final = json.JSONEncoder(separators=(",", ":")).encode


@dataclass(frozen=True, kw_only=True, slots=True)
class ClaimTerms:
    """The terms on which a channel claims its notifications. Times are seconds."""

    lease: float
    retention: float
    """How long the record is kept."""
    resend_unknown: bool = False
    """Whether an attempt whose worker died is repeated, rather than archived."""
    first_delay: int = 5
    """How long to wait before that repeat."""
    resend_only: tuple[str, ...] | None = None
    """If set, an attempt is repeated only if it is known to have used one of these providers."""

    @property
    def on_unknown(self) -> str:
        """The rule for unknown outcomes, as the claim script reads it."""
        if not self.resend_unknown or self.resend_only == ():
            return "archive"
        return "resend" if self.resend_only is None else f",{','.join(self.resend_only)},"


@dataclass(frozen=True, kw_only=True, slots=True)
class Claimed:
    """The caller may send, as this attempt of this generation, until the lease ends.

    If the notification was cancelled, ``cancelled`` says why, and the caller archives it instead.
    """

    owner: str
    generation: int
    attempt: int
    cancelled: str = ""


@dataclass(frozen=True, kw_only=True, slots=True)
class Duplicate:
    """The notification has been sent before."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Stale:
    """The message is an old copy: a later message has taken over the notification."""

    state: str


@dataclass(frozen=True, kw_only=True, slots=True)
class Conflict:
    """The id is known with other content."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Busy:
    """Another owner is sending the notification; its lease ends in ``seconds``."""

    seconds: float


@dataclass(frozen=True, kw_only=True, slots=True)
class Unpublished:
    """The outcome is known, but its next step may not have reached the broker."""

    generation: int
    attempt: int
    step: NextStep


@dataclass(frozen=True, kw_only=True, slots=True)
class AwaitingConsent:
    """Redis has lost people, preferences or suppressions, and they are not restored yet."""


Claim = Claimed | Duplicate | Stale | Conflict | Busy | Unpublished | AwaitingConsent


@dataclass(frozen=True, kw_only=True, slots=True)
class NewGeneration:
    """Asks to open the generation of ``envelope``.

    ``archived`` and ``content_hash`` are the attempt and the content's hash of the dead letter.
    """

    envelope: Envelope
    retention: float
    archived: int
    content_hash: str


@dataclass(frozen=True, kw_only=True, slots=True)
class ReplayResult:
    """The ledger's ``answer`` to a replay: "ok", "sent", "in flight" or "conflict".

    If it is not "ok", ``generation`` and ``state`` say what the ledger found.
    """

    answer: str
    generation: int
    state: str = ""

    @property
    def ok(self) -> bool:
        return self.answer == "ok"


class Ledger:
    """The records of all notifications. Thread-safe. Every method raises ``LedgerUnavailable``.

    A method that takes ``commands`` executes them after its own step, in the same round trip. On a
    cluster, those for home follow in a second one.
    ``replicas`` must have a claim or an outcome before it counts; None means one, if the server
    has any. ``durability`` is the setting of that name.

    At most about ``max_backlog`` records wait for the archiver; with 0 none is written.
    """

    def __init__(
        self,
        redis: SharedRedis,
        *,
        prefix: str = "notify",
        replicas: int | None = None,
        durability: str = "disk",
        max_backlog: int = 0,
    ) -> None:
        self.consent = ConsentWatch(redis, prefix=prefix)
        self.runs = Runs(redis, prefix=prefix, replicas=replicas)
        self.digests = DigestStore(redis, prefix=prefix, replicas=replicas)
        self.compaction = Compaction(redis, prefix=prefix)
        self.holds = ThrottleHolds(redis, prefix=prefix)
        self.partitions = Partitions(redis, prefix=prefix, replicas=replicas)
        self._suspensions = Suspensions(len(self.partitions.all), self._recover)
        self._redis = redis
        self._replicas = replicas
        self._needs_file = durability == "disk"
        self._prefix = prefix
        self._max_backlog = -(-max_backlog // len(self.partitions.all))
        self._cancelled = f"{prefix}:cancelled"
        self._cancellations_met: dict[str, str] = {}
        self._unanswered: dict[tuple[str, str], Claimed] = {}

    # The steps of a delivery.

    def claim(
        self,
        envelope: Envelope,
        owner: str,
        terms: ClaimTerms,
        *,
        redelivered: bool = False,
        provider: str = "",
        commands: Sequence[Command[Any]] = (),
        may_wait: bool = False,
    ) -> Claim:
        """Takes the right to send through ``provider``, or returns why the caller must not send.

        ``owner`` is a token for this one claim; repeating the claim with it after a lost reply is
        safe. ``redelivered`` says that the broker has handed the message out before. With
        ``may_wait``, nothing is granted while consent has to be restored.

        Cancellations and ``commands`` are read after the claim, never before or beside it. Whoever
        cancels writes first and then reads the record, so one of the two always sees the other.
        """
        id, notification = envelope.notification.id, envelope.notification
        partition = self.partitions.of(id)
        self._suspensions.check(partition)
        at_home = [self._check_home()] if partition.place else []
        own = selectors(id, notification.template, notification.labels)
        script: Command[list[Any]] = scripts.CLAIM.command(
            record_and_note_keys(partition, id),
            (
                owner,
                envelope.generation,
                envelope.attempt,
                notification.digest,
                envelope.first_queued.isoformat(),
                int(redelivered),
                _ms(envelope.first_queued.timestamp()),
                _tags(own),
                notification.request_hash,
                _details(envelope),
            ),
            shared_keys=(partition.marker,) if at_home else (partition.marker, self.consent.key),
            shared_args=(
                _ms(terms.lease),
                terms.on_unknown,
                _ms(terms.retention),
                envelope.routing_key,
                partition.steps_seen,
                provider,
                terms.first_delay,
                int(self.consent.waiting) if at_home else self.consent.seen,
                int(may_wait),
            ),
        )
        cancellations: Command[list[Any]] = Command(
            *own, group=OnKey("HMGET", self._cancelled), read_only=True
        )
        self._unanswered.pop((id, owner), None)
        try:
            lack = self.partitions.replicate(
                "a claim", partition.own(script), *at_home, cancellations, *commands
            )
            position, waiting, *answer = _note_steps(partition, script.reply)
            if at_home:
                position, waiting = at_home[0].reply
            self.consent.note(position, waiting)
            claim = _read_claim(owner, answer)
            if isinstance(claim, Claimed) and (lack or (at_home and waiting and may_wait)):
                self.release(id, claim)
                if lack:
                    raise lack
                return AwaitingConsent()
        except LedgerUnavailable as error:
            unanswered = Claimed(
                owner=owner, generation=envelope.generation, attempt=envelope.attempt
            )
            self._unanswered[id, owner] = unanswered
            if isinstance(error, ShardUnavailable):
                self._suspensions.begin(partition, error)
            elif at_home:  # Home may stay away for longer than the lease.
                with suppress(LedgerUnavailable):
                    self.release(id, unanswered)
            raise
        found = any(cancellations.reply) and covering(cancellations.reply, envelope)
        if found and isinstance(claim, Claimed):
            if found.kind != ID:
                self._cancellations_met[found.selector] = found.to_json()
            return replace(claim, cancelled=str(found))
        return claim

    def check_partition(self, id: str) -> None:
        """Raises what ``claim`` would, if it is known to fail for an id. This asks no server."""
        if self._suspensions.causes:
            self._suspensions.check(self.partitions.of(id))

    def known_cancellation(self, envelope: Envelope) -> Cancellation | None:
        """Returns a cancellation that covers the message, if an earlier claim has met it.

        Only then is Redis asked, to see that it has not been lifted. This lets a worker archive a
        cancelled backlog without waiting for a provider's rate limit.
        """
        if not self._cancellations_met:
            return None
        notification = envelope.notification
        own = selectors(notification.id, notification.template, notification.labels)
        met = covering(map(self._cancellations_met.get, own), envelope)
        if met is None:
            return None
        lookup: Command[str | None] = Command("HGET", self._cancelled, met.selector, read_only=True)
        self._redis.execute(lookup)
        current = covering([lookup.reply], envelope)
        if current is None:
            self._cancellations_met.pop(met.selector, None)
        return current

    def fail_over(
        self,
        id: str,
        claim: Claimed,
        terms: ClaimTerms,
        *,
        failed: AttemptRecord,
        provider: str,
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Records a failed attempt and the provider that is next, and renews the lease.

        Returns False if the claim is no longer the caller's.
        """
        arguments = failed.to_json(), provider, _ms(terms.lease), _ms(terms.retention)
        partition = self.partitions.of(id)
        step: Command[list[Any]] = scripts.FAIL_OVER.command(
            (partition.key(id), partition.marker),
            (claim.owner, claim.generation, claim.attempt, *arguments, partition.steps_seen),
        )
        return self._run_under_claim(partition, step, commands)

    def record_sent(
        self,
        id: str,
        claim: Claimed,
        *,
        content_hash: str,
        receipt: Receipt,
        retention: float,
        envelope: Envelope | None = None,
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Records a delivery. Returns False if the claim is no longer the caller's.

        With its ``envelope``, the same step passes the notification's record on to the archiver.
        """
        provider = _provider_parts(receipt.provider, receipt.provider_id)
        text = _around_time(claim, content_hash, provider)
        entry = self._stream_entry(envelope, "sent", receipt.provider, receipt.provider_id, receipt)
        return self._record(id, claim, ("sent", "", "", *text, entry), retention, commands)

    def record_closed(
        self,
        id: str,
        claim: Claimed,
        *,
        state: State,
        history: Sequence[AttemptRecord],
        retention: float,
        envelope: Envelope,
        messages: Sequence[str] = (),
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Like ``record_sent``, for a notification that ends as ``routed`` or ``skipped``.

        ``messages`` are the ids of a run's messages. The labels of an erased person are dropped.
        """
        if history and history[-1].reason == Reason.ERASED:
            envelope = envelope.evolve(notification=envelope.notification.evolve(labels={}))
        notification = envelope.notification
        suffixes = ",".join(each.removeprefix(f"{id}:") for each in messages)
        text = _around_time(claim, notification.digest, f"{scripts.CLOSED}{state}|{suffixes}")
        provider = ROUTER if notification.channel == PERSON else ""
        entry = self._stream_entry(envelope, state, provider, "")
        outcome = ("sent", _lines(history), "", *text, entry)
        return self._record(id, claim, outcome, retention, commands)

    def record_next_step(
        self,
        id: str,
        claim: Claimed,
        *,
        attempt: AttemptRecord | None,
        events: Sequence[AttemptRecord] = (),
        step: NextStep,
        retention: float,
        envelope: Envelope | None = None,
        commands: Sequence[Command[Any]] = (),
    ) -> bool:
        """Records a failure together with its next step, which counts as unpublished.

        Returns False if the claim is no longer the caller's. With its ``envelope``, the archiver
        learns of a generation's first retry, so that what is stuck can be found by its recipient.
        ``events`` are added to the history. What only waits has no failed ``attempt``.
        """
        is_run = envelope is not None and envelope.notification.channel == PERSON
        provider = attempt.provider if attempt else ROUTER if is_run else ""
        entry = self._stream_entry(envelope, step.state, provider, "")
        history = _lines([*events, attempt] if attempt else events)
        outcome = (step.state, history, step.to_json(), "", "", entry)
        return self._record(id, claim, outcome, retention, commands)

    def _record(
        self,
        id: str,
        claim: Claimed,
        outcome: Sequence[str],
        retention: float,
        commands: Sequence[Command[Any]],
    ) -> bool:
        partition = self.partitions.of(id)
        step: Command[list[Any]] = scripts.RECORD.command(
            (partition.key(id),),
            (claim.owner, claim.generation, claim.attempt, *outcome),
            shared_keys=(partition.marker, partition.stream),
            shared_args=(_ms(retention), self._max_backlog, partition.steps_seen),
        )
        return self._run_under_claim(partition, step, commands)

    def _stream_entry(
        self,
        envelope: Envelope | None,
        state: str,
        provider: str,
        provider_id: str,
        receipt: Receipt | None = None,
    ) -> str:
        """Returns the entry that ``stream`` reads, or "" for none."""
        if envelope is None or not self._max_backlog:
            return ""
        notification = envelope.notification
        extras: dict[str, Any] = {"parts": receipt.parts} if receipt and receipt.parts else {}
        if notification.has_copies:
            left_out = receipt.left_out if receipt else ()
            extras["copies"] = encode_copies(copy_records(notification, left_out))
        if receipt and notification.tenant and notification.channel == "webhook":
            extras["code"] = receipt.code
        if notification.callback and notification.trace:
            extras["trace"] = notification.trace
        entry = (
            notification.id,
            envelope.generation,
            state,
            notification.channel,
            notification.priority,
            mask(notification.recipient),
            hash_recipient(notification.channel, notification.recipient),
            envelope.first_queued.timestamp(),
            notification.template,
            dict(without_conditions(notification.labels)),
            notification.callback,
            provider,
            provider_id[:_MAX_PROVIDER_ID],
            *([extras] if extras else []),
        )
        return _encode(entry)

    def end_unqueued(self, letter: DeadLetter, request_hash: str, kept: float) -> bool:
        """Ends a notification that never reached its queue, unless a worker has had its id.

        A cancelled one gets a record in the archive, and no dead letter. For any other, it returns
        True until the caller has published ``letter`` and called ``mark_published``.
        """
        id, channel, recipient = letter.id or "", letter.channel or "", letter.recipient or ""
        accepted, fields = letter.first_queued or letter.dead_at, letter.notification or {}
        entry = (
            *(id, letter.generation, "cancelled", channel, letter.priority),
            *(mask(recipient), hash_recipient(channel, recipient), accepted.timestamp()),
            *(fields.get("template"), letter.labels, fields.get("callback"), "", ""),
            *([{"trace": letter.trace}] if letter.trace and fields.get("callback") else []),
        )
        arguments = (
            letter.digest,
            request_hash,
            f"{channel}.{letter.priority}",
            accepted.isoformat(),
            _tags(selectors(id, fields.get("template"), letter.labels)),
            NextStep(do="dead", reason=letter.reason, detail=letter.detail).to_json(),
            _encode(entry) if letter.reason == Reason.CANCELLED else "",
            _ms(kept),
        )
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.stream
        return bool(self.partitions.run(partition, scripts.END_UNQUEUED, keys, arguments))

    def withdraw(self, id: str, digest: Digest, *, even_if_closed: bool = False) -> bool:
        """Takes a cancelled item out of its digest, and returns whether it is out. Safe to repeat.

        An item that has ended as routed becomes cancelled. Any other meets its cancellation itself.
        """
        if not self.digests.withdraw(digest.id, id, even_if_closed=even_if_closed):
            return False
        entry = history = ""
        if self._max_backlog and (item := self.digests.member(digest.id, id)):
            fields = (
                *(id, item.generation, State.CANCELLED, PERSON, item.priority),
                *(item.recipient, digest.person, item.first_queued),
                *(digest.workflow, item.labels, item.callback, ROUTER, ""),
            )
            event = AttemptRecord(
                generation=item.generation,
                attempt=1,
                at=datetime.now(UTC).isoformat(timespec="milliseconds"),
                provider=ROUTER,
                outcome=EVENT,
                reason=EventKind.WITHDRAWN,
                detail="cancelled, and taken out of its digest",
                code=digest.id,
            )
            entry, history = _encode(fields), event.to_json()
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.stream
        self.partitions.confirm(partition, scripts.RECORD_WITHDRAWN.command(keys, (entry, history)))
        return True

    def reopen_unqueued(self, id: str) -> None:
        """Forgets that ``end_unqueued`` has cancelled a notification, so that it can be sent."""
        partition = self.partitions.of(id)
        self.partitions.confirm(partition, scripts.REOPEN_UNQUEUED.command([partition.key(id)]))

    def confirm_delivery(self, record: NotificationRecord) -> bool:
        """Records that a dead letter has arrived after all, as a receipt says.

        Returns False, and changes nothing, unless that generation is the latest and is dead.
        """
        provider = _provider_parts(record.provider or "", record.provider_id or "")
        arguments = record.generation, provider
        partition = self.partitions.of(record.id)
        keys = [partition.key(record.id)]
        changed: Command[int] = scripts.CONFIRM_DELIVERY.command(keys, arguments)
        self.partitions.confirm(partition, changed)
        return bool(changed.reply)

    def mark_published(self, id: str, generation: int, attempt: int) -> None:
        """Records that the broker has confirmed the next step of this attempt."""
        self._run(scripts.MARK_PUBLISHED, id, generation, attempt)

    def release(self, id: str, claim: Claimed) -> None:
        """Gives back a claim under which nothing was sent, so that the next claim is granted."""
        arguments = claim.owner, claim.generation, claim.attempt
        self._run(scripts.RELEASE, id, *arguments)

    def release_unanswered(self) -> None:
        """Gives back the claims that Redis may have executed after their callers gave up waiting.

        A frozen server executes what it was sent when it thaws. Nothing was sent under such a
        claim; left alone, it would end as an unknown outcome.
        """
        for partition in self.partitions.all:
            if partition not in self._suspensions.causes:
                try:
                    self._release_unanswered(partition)
                except ShardUnavailable as error:
                    self._suspensions.begin(partition, error)

    def _release_unanswered(self, partition: Partition) -> None:
        for (id, owner), claim in self._unanswered.copy().items():
            if self.partitions.of(id) is partition:
                self.release(id, claim)
                self._unanswered.pop((id, owner), None)

    def _recover(self, partition: Partition) -> None:
        """Raises unless a partition takes claims again."""
        self._probe(partition)
        self._release_unanswered(partition)

    # Reading records.

    def record(self, id: str) -> Record | None:
        """Returns the record of a notification, or None if there is none."""
        return read_record(id, self._run(scripts.READ, id))

    def run_messages(self, id: str) -> list[str]:
        """Returns the ids of the messages of a run that has finished."""
        return read_run_messages(id, self._run(scripts.READ, id))

    def records(self, ids: Collection[str]) -> dict[str, Record]:
        """Returns the records that exist, by id, in one round trip."""
        reads = {id: self._read_command(id, partial(read_record, id)) for id in ids}
        if reads:
            self.partitions.execute(*reads.values())
        return {id: read.reply for id, read in reads.items() if read.reply}

    def progress_of(self, summaries: Mapping[str, RecordSummary]) -> dict[str, Progress]:
        """Completes summaries for a status. Only the records that are not sent have to be read."""
        sent = {
            id: Progress(state=State.SENT, generation=each.generation)
            for id, each in summaries.items()
            if each.state == "sent"
        }
        others = self.records(summaries.keys() - sent.keys())
        return sent | {id: record.progress for id, record in others.items()}

    def admission(self, id: str) -> Admission | None:
        """Returns the HTTP API's note of a notification that no worker has claimed yet."""
        partition = self.partitions.of(id)
        keys = admission_keys(partition.prefix, id)
        return read_admission(id, self.partitions.run(partition, scripts.READ_NOTE, keys))

    def attempts(self, id: str) -> tuple[dict[str, Any], ...]:
        """Returns the failed attempts of a notification, oldest first."""
        record = self.record(id)
        return record.attempts if record else ()

    def attempts_command(self, id: str) -> Command[tuple[dict[str, Any], ...]]:
        """Like ``attempts``, as a command that shares the round trip of another step."""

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

    def search(self, selector: str) -> Iterator[list[Record]]:
        """Yields the records with a template or label in pages, many of them empty.

        There is no index, so this reads the whole ledger, in steps short enough not to hold up
        workers. The records have no attempts, and one may come twice. If a shard is unavailable,
        its error is raised after the pages of all others.
        """
        partitions, errors = self.partitions, []
        for own in partitions.by_shard().values():
            try:
                for page in partitions.scan(own, "n:*"):
                    records = (
                        read_record(key.removeprefix(partition.key("")), reply)
                        for partition, keys in page.items()
                        for key, *reply in partitions.run(
                            partition, scripts.SEARCH, keys, [tag(selector)]
                        )
                    )
                    yield [*filter(None, records)]
            except ShardUnavailable as error:
                errors.append(error)
        if errors:
            raise errors[0]

    # What operators do to records.

    def replay(self, replays: Sequence[NewGeneration]) -> list[ReplayResult]:
        """Opens a new generation for each notification, each in one atomic step."""

        def parse(reply: Sequence[Any]) -> ReplayResult:
            state = reply[2] if len(reply) > 2 else reply[0]
            return ReplayResult(answer=reply[0], generation=int(reply[1]), state=state)

        commands = []
        for replay in replays:
            envelope = replay.envelope
            arguments = (
                envelope.generation,
                envelope.notification.digest,
                _ms(replay.retention),
                envelope.routing_key,
                envelope.first_queued.isoformat(),
                replay.archived,
                replay.content_hash,
                _details(envelope),
            )
            partition = self.partitions.of(envelope.notification.id)
            key = partition.key(envelope.notification.id)
            commands.append(partition.own(scripts.REPLAY.command([key], arguments, parse)))
        self.partitions.execute(*commands)
        return [command.reply for command in commands]

    def cancel(self, cancellation: Cancellation) -> None:
        """Makes workers archive the notifications that match, instead of sending them.

        The cancellation replaces an earlier one with the same selector.
        """
        arguments = cancellation.selector, cancellation.to_json(), cancellation.kept_until
        stored: Command[int] = scripts.CANCEL.command([self._cancelled], arguments)
        if self.partitions.replicate("a cancellation", stored):
            raise LedgerUnavailable(
                "Redis: the cancellation is in force, but a failover could lose it:"
                " repeat it when the replicas are back",
                not_durable=True,
            )

    def cancellations(self, *only: str) -> dict[str, Cancellation]:
        """Returns the cancellations in force by their selectors (``only`` these), newest first."""
        stored: Command[list[str | None]] = Command(
            "HMGET" if only else "HVALS", self._cancelled, *only, read_only=True
        )
        self._redis.execute(stored)
        entries = filter(None, stored.reply)
        found = sorted(map(Cancellation.from_json, entries), key=lambda each: each.before)
        return {each.selector: each for each in reversed(found)}

    def cancellation(self, selector: str) -> Cancellation | None:
        """Returns the cancellation that is in force for a selector."""
        return self.cancellations(selector).get(selector)

    def lift(self, cancellation: Cancellation) -> None:
        """Removes a cancellation, so that what has not been archived yet is sent."""
        with translated(self._redis.client):
            self._redis.client.hdel(self._cancelled, cancellation.selector)

    def forget_admission(self, id: str) -> None:
        """Removes the HTTP API's note of a notification that will never reach a worker."""
        partition = self.partitions.of(id)
        self.partitions.run(partition, scripts.DELETE_NOTE, admission_keys(partition.prefix, id))

    def erase(self, id: str) -> bool:
        """Removes the providers' answers and ids from a record. Returns False if there is none."""
        partition = self.partitions.of(id)
        erased: Command[int] = scripts.ERASE.command(record_and_note_keys(partition, id))
        self.partitions.confirm(partition, erased)
        return bool(erased.reply)

    # The condition of the ledger, its server and the queues.

    def mark(self) -> None:
        """Creates the marker that reveals lost keys; a later call changes nothing.

        It is called when the topology is declared, because no notification can be older than that.
        """
        if self.partitions.cluster:
            self._redis.execute(self._check_home())
        errors = []
        for each in self.partitions.all:
            keys = each.key(""), each.marker
            try:
                _note_steps(each, self.partitions.run(each, scripts.MARK, keys, [each.steps_seen]))
            except ShardUnavailable as error:  # Its first claim creates its marker.
                errors.append(error)
        if len(errors) == len(self.partitions.all):
            raise errors[0]

    def health(self) -> LedgerHealth:
        """Whether keys were lost, and how full the servers are. It reports a shard that is down."""
        return read_health(self.partitions, self._replicas)

    def check(self) -> list[str]:
        """What is wrong with the servers' settings: they must not evict and must persist.

        A managed server lacks its replica after each failover. That passes, so it raises
        ``LedgerUnavailable`` instead.
        """
        return check_servers(self.partitions, needs_file=self._needs_file)

    def probe(self) -> None:
        """Raises unless a claim could be written now; on a cluster, in at least one partition.

        It writes and waits for replicas as a claim does: a server that is full or read-only still
        answers reads, and one whose replicas lag still takes writes.
        """
        if not self.partitions.cluster:
            self._probe(self.partitions.home)
        elif lack := self.partitions.replicate("a claim", self._check_home()):
            raise lack
        self._suspensions.check_any()

    def _probe(self, partition: Partition) -> None:
        write: Command[str] = scripts.PROBE.command([partition.probe, partition.marker])
        if lack := self.partitions.replicate("a claim", partition.own(write)):
            raise lack

    def note_progress(self, queue: str, published: int) -> None:
        """A message published at ``published`` (epoch seconds) has just left ``queue``."""
        with translated(self._redis.client):
            self._redis.client.set(f"{self._prefix}:q:{queue}", published, ex=_PROGRESS_KEPT)

    def progress(self, queues: Sequence[str]) -> dict[str, int]:
        """Returns what ``note_progress`` noted last, for each queue that has a note."""
        with translated(self._redis.client):
            values = self._redis.client.mget([f"{self._prefix}:q:{queue}" for queue in queues])
        return {q: int(v) for q, v in zip(queues, values, strict=True) if v is not None}

    def note_pause(self, queue: str, reason: str) -> None:
        """Notes for some seconds why a worker has paused ``queue``; "" when it resumes."""
        with translated(self._redis.client):
            self._redis.client.set(f"{self._prefix}:paused:{queue}", reason, ex=_PAUSE_KEPT)

    def pauses(self, queues: Sequence[str]) -> dict[str, str]:
        """Returns the reason for each of the queues that a worker has paused."""
        with translated(self._redis.client):
            reasons = self._redis.client.mget([f"{self._prefix}:paused:{q}" for q in queues])
        return {q: str(reason) for q, reason in zip(queues, reasons, strict=True) if reason}

    def note_backlog(self, messages: int, at: datetime) -> None:
        """Notes how many messages wait. The highest number of each quarter hour is kept, in a key
        for each day that expires after two more."""
        second = int(at.timestamp())
        key = f"{self._prefix}:backlog:{second // 86400}"
        with translated(self._redis.client), self._redis.client.pipeline() as pipe:
            pipe.zadd(key, {str(second - second % 900): messages}, gt=True)
            pipe.expire(key, 2 * 86400)
            pipe.execute()

    def backlog(self, now: datetime) -> dict[datetime, int]:
        """Returns the notes of yesterday and today, by the start of their quarter hour."""
        today = int(now.timestamp()) // 86400
        with translated(self._redis.client), self._redis.client.pipeline() as pipe:
            for day in (today - 1, today):
                pipe.zrange(f"{self._prefix}:backlog:{day}", 0, -1, withscores=True)
            notes = [note for day in pipe.execute() for note in day]
        return {datetime.fromtimestamp(int(at), UTC): int(messages) for at, messages in notes}

    def now(self) -> datetime:
        """The Redis server's clock."""
        with translated(self._redis.client):
            seconds, micros = self._redis.client.time()
        return datetime.fromtimestamp(seconds + micros / 1e6).astimezone()

    def query(self, name: str, keys: Sequence[str], *arguments: Any) -> Any:
        """Runs a Redis command that only reads. Its ``keys`` are given without the prefix."""
        prefixed = (f"{self._prefix}:{key}" for key in keys)
        command: Command[Any] = Command(name, *prefixed, *arguments, read_only=True)
        self._redis.execute(command)
        return command.reply

    def close(self) -> None:
        self._suspensions.close()
        self._redis.close()

    def _run(self, script: Script, id: str, *arguments: Any) -> Any:
        """Runs a script on one record and returns its reply."""
        partition = self.partitions.of(id)
        keys = partition.key(id), partition.marker
        return self.partitions.run(partition, script, keys, arguments)

    def _read_command(self, id: str, parse: Callable[[Any], _T]) -> Command[_T]:
        partition = self.partitions.of(id)
        return partition.own(scripts.READ.command([partition.key(id)], (), parse, read_only=True))

    def _check_home(self) -> Command[list[int]]:
        """Returns the command with which a claim on a cluster begins its reads at home."""
        home = self.partitions.home
        keys = home.marker, home.probe, self.consent.key
        command: Command[list[int]] = scripts.CHECK_HOME.command(keys, [self.consent.seen])
        command.group = Once(command.args)
        return command

    def _run_under_claim(
        self, partition: Partition, step: Command[list[Any]], commands: Sequence[Command[Any]]
    ) -> bool:
        """Runs a script that needs the claim. Returns False if that is no longer the caller's."""
        # The caller repeats the step until the replicas have it, which must not count twice.
        pending = (each for each in commands if each.read_only or not hasattr(each, "reply"))
        if lack := self.partitions.replicate("an outcome", partition.own(step), *pending):
            raise lack
        return bool(_note_steps(partition, step.reply)[0] == "ok")


def _note_steps(partition: Partition, reply: list[Any]) -> list[Any]:
    """Remembers the count of steps with which a reply begins, and returns the rest."""
    steps, *answer = reply
    # Threads may race here. At worst a lower count is remembered until the next step.
    partition.steps_seen = max(partition.steps_seen, steps)
    return answer


def selectors(id: str, template: str | None, labels: Mapping[str, str]) -> list[str]:
    """Returns everything by which a notification can be cancelled, such as "label team=sales"."""
    found = [f"{ID} {id}"]
    if RUN_LABEL in labels:  # cancelling a run cancels its messages
        id = labels[RUN_LABEL]
        found.append(f"{ID} {id}")
    if labels.get(BROADCAST_LABEL, id) != id:
        found.append(f"{ID} {labels[BROADCAST_LABEL]}")
    application, _, own_id = id.partition(":")
    batch, _, row = id.rpartition(":")
    if batch and row.isdecimal():
        found.append(f"{BATCH} {batch}")
    if template:
        found.append(f"{TEMPLATE} {template}")
    for name, value in without_conditions(labels).items():
        found.append(f"{LABEL} {name}={value}")
        if name in (BATCH, REPLAY, SCHEDULE):
            found.append(f"{name} {value}")
        elif name == IN_BATCH:
            found.append(f"{BATCH} {value}")
        elif own_id and is_own_label(name):
            found.append(f"{LABEL} {application}:{name}={value}")
    return found


def tag(selector: str) -> str:
    """Returns the hash of eight characters by which a record remembers a template or a label."""
    kind, _, value = selector.partition(" ")
    if kind in (BATCH, REPLAY, SCHEDULE):
        selector = f"{LABEL} {kind}={value}"
    return b64encode(blake2b(selector.encode(), digest_size=6).digest()).decode()


def _tags(own: Sequence[str]) -> str:
    """Returns the tags for a notification's selectors."""
    return "".join(tag(each) for each in own if each.startswith((LABEL, TEMPLATE)))


def _details(envelope: Envelope) -> str:
    """Returns what a lookup shows of a notification before the archive has its record."""
    notification = envelope.notification
    recipient, labels = mask(notification.recipient), dict(without_conditions(notification.labels))
    return _encode({"recipient": recipient, "template": notification.template, "labels": labels})


def _lines(history: Sequence[AttemptRecord]) -> str:
    return "\n".join(each.to_json() for each in history)


def _around_time(claim: Claimed, content_hash: str, ending: str) -> tuple[str, str]:
    """Returns the string of a sent record in two halves, between which the script puts the time."""
    return f"v1|{claim.generation}|{claim.attempt}|{content_hash}|", f"|{ending}"


def _provider_parts(provider: str, provider_id: str) -> str:
    """Returns these two parts of a sent record."""
    # A provider's id is free text: what would break the format, or bloat it, is left out.
    return f"{provider[:32]}|{_UNSAFE.sub('', provider_id)[:45]}"


def _read_claim(owner: str, reply: Sequence[Any]) -> Claim:
    """Reads the reply of the script ``CLAIM``."""
    match reply:
        case ["claimed", generation, attempt]:
            return Claimed(owner=owner, generation=int(generation), attempt=int(attempt))
        case ["unpublished", generation, attempt, step]:
            return Unpublished(
                generation=int(generation), attempt=int(attempt), step=NextStep.from_json(step)
            )
        case ["busy", ms]:
            return Busy(seconds=int(ms) / 1000)
        case ["stale", state]:
            return Stale(state=state)
        case ["conflict"]:
            return Conflict()
        case ["awaiting consent"]:
            return AwaitingConsent()
    return Duplicate()


def _ms(seconds: float) -> int:
    return int(seconds * 1000)

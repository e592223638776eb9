"""Claims: the exclusive right to send a notification, which a worker takes just before it sends.

RabbitMQ may deliver a message more than once, so a worker sends only if the ledger (the state of
notifications in Redis) grants it a claim. A claim is a lease for one attempt of one *generation*.
The first send under an id is generation 1, and sending it again, as in an operator's replay, starts
the next. If no claim is granted, the result says why, for example ``Duplicate`` or ``Busy``.

If Redis's reply to a claim is lost, the worker does not send, and gives the claim back as soon as
Redis responds again.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cached_property
from typing import Any, Final

from notify.core.message import Envelope
from notify.core.text.json_internals import reused_encoder
from notify.core.time.local_time import FIRST_ZONE, instant_in
from notify.core.workflows.conditions import without_conditions
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.formats.recipients import mask
from notify.stores.directory.loss_watch import RestoreWatch
from notify.stores.ledger import scripts
from notify.stores.ledger.admissions import record_and_note_keys
from notify.stores.ledger.base import LedgerBase, milliseconds
from notify.stores.ledger.cancellations import (
    ID,
    Cancellation,
    covering,
    read_entries,
    selectors_of,
    stored_forms,
    tags,
)
from notify.stores.ledger.partitions import Partition
from notify.stores.ledger.records import NextStep
from notify.stores.ledger.suspensions import Suspensions
from notify.stores.ledger.worker_notes import WorkerNotes
from notify.stores.redis.commands import Once, OnKey
from notify.stores.redis.connection import Command, SharedRedis

_encode: Final = reused_encoder()

# The size limit of ``_cancellations_met``, the cache that ``known_cancellation`` reads.
_MAX_MET: Final = 1000


@dataclass(frozen=True, kw_only=True)
class ClaimTerms:
    """A channel's settings for its claims. Times are seconds.

    ``lease`` is how long a claim lasts. If no outcome is recorded by then, the worker counts as
    dead, and it is unknown whether the provider got the message.
    """

    lease: float
    retention: float
    """How long the record is kept."""
    resend_unknown: bool = False
    """Whether an attempt whose worker died is repeated, instead of ending as a dead letter."""
    first_delay: int = 5
    """The delay before an attempt whose worker died is repeated."""
    resend_only: tuple[str, ...] | None = None
    """If set, an attempt is repeated only if it is known to have used one of these providers."""

    def resends(self, provider: str | None) -> bool:
        """Whether an unknown outcome at this provider is followed by another attempt."""
        return self.resend_unknown and (self.resend_only is None or provider in self.resend_only)

    @cached_property
    def script_arguments(self) -> tuple[int, str, int]:
        """The lease, the rule for unknown outcomes and the retention, for the claim script."""
        return milliseconds(self.lease), self.on_unknown, milliseconds(self.retention)

    @cached_property
    def on_unknown(self) -> str:
        """The rule for unknown outcomes, as the claim script reads it.

        It is "archive" (make a dead letter), "resend", or the providers at which an attempt is
        repeated, in the form ",a,b,".
        """
        if not self.resend_unknown or self.resend_only == ():
            return "archive"
        return "resend" if self.resend_only is None else f",{','.join(self.resend_only)},"


@dataclass(kw_only=True, slots=True)
class Claimed:
    """A granted claim: the caller may make this attempt of this generation until the lease ends.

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
    """The id is already in use for a notification with other content."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Busy:
    """Another owner is sending the notification; its lease ends in ``seconds``."""

    seconds: float


@dataclass(frozen=True, kw_only=True, slots=True)
class Unpublished:
    """An earlier attempt has ended, but its retry or dead letter may not have reached RabbitMQ.

    The caller must publish ``step`` instead of sending.
    """

    generation: int
    attempt: int
    step: NextStep


@dataclass(frozen=True, kw_only=True, slots=True)
class OnHold:
    """Sending must wait until data that Redis has lost, such as opt-outs, is restored."""


@dataclass(frozen=True, kw_only=True, slots=True)
class AcceptedEarlier:
    """The message repeats a request whose original message was lost.

    The caller must give the message the original's time, ``first_queued``, and claim again.
    """

    first_queued: datetime


Claim = Claimed | Duplicate | Stale | Conflict | Busy | Unpublished | OnHold | AcceptedEarlier


class ClaimSteps(LedgerBase):
    """The methods of ``Ledger`` that take and release claims, and test that Redis accepts them.

    The ledger's ids are divided into *partitions*. A single Redis is one partition. With a cluster,
    the partitions are on its shards, and all other data stays on the main Redis, called *home*.
    ``Ledger`` explains the constructor's arguments.
    """

    def __init__(
        self, redis: SharedRedis, prefix: str, replicas: int | None, max_backlog: int
    ) -> None:
        super().__init__(redis, prefix, replicas, max_backlog)
        # Detects that Redis has lost data. Its ``waiting`` says that sends wait for a restore.
        self.restore = RestoreWatch(redis, prefix=prefix)
        # Registers this worker in Redis, so that claims lost in a restart can be noticed.
        self.worker_notes = WorkerNotes(self.partitions)
        self._suspensions = Suspensions(len(self.partitions.all), self._recover)
        # The cancellations that this worker's claims have found, by what they select.
        self._cancellations_met: dict[str, Cancellation] = {}
        # The claims whose call raised an error although Redis may have granted them, by id and
        # owner.
        self._unanswered: dict[tuple[str, str], Claimed] = {}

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
        safe. ``redelivered`` says that RabbitMQ has handed the message out before. With
        ``may_wait``, the result is ``OnHold`` instead of a claim while lost data awaits its
        restore.

        Cancellations are read, and ``commands`` executed, strictly after the claim is written.
        Whoever cancels writes the cancellation first and then reads the record. So either the
        worker sees the cancellation, or the canceller sees the claim.
        """
        id, notification = envelope.notification.id, envelope.notification
        partition = self.partitions.of(id)
        self._suspensions.check(partition)
        # Prepare the commands. Only a partition on a cluster has a ``place``, and its script cannot
        # see whether home has lost data, so a second command checks that.
        at_home = [self._check_home()] if partition.place else []
        # ``own`` are the selectors by which a cancellation could name this notification, such as
        # "template welcome". ``tags`` hashes the selectors of its template and labels, which the
        # record stores.
        own = selectors_of(notification)
        # ``steps_seen`` and ``restore.known`` are the highest values that this process has seen of
        # counters in Redis. If the script finds lower ones, Redis has lost data.
        script: Command[list[Any]] = scripts.CLAIM.command(
            record_and_note_keys(partition, id),
            (
                owner,
                envelope.generation,
                envelope.attempt,
                notification.content_hash,
                envelope.first_queued.isoformat(),
                int(redelivered),
                milliseconds(envelope.first_queued.timestamp()),
                tags(own),
                notification.request_hash,
                lookup_details(envelope),
                _send_at(notification.local_time) if notification.local_time else "",
            ),
            shared_keys=(partition.marker,) if at_home else (partition.marker, self.restore.key),
            shared_args=(
                *terms.script_arguments,
                f"{notification.channel}.{notification.priority}",
                partition.steps_seen,
                provider,
                terms.first_delay,
                int(self.restore.waiting) if at_home else self.restore.known,
                int(may_wait),
            ),
        )
        cancellations: Command[list[Any]] = Command(
            *stored_forms(own), group=OnKey("HMGET", self._cancelled), read_only=True
        )
        self._unanswered.pop((id, owner), None)
        try:
            self.worker_notes.require(partition)
            # Execute the commands. ``lack`` is an error if too few replicas have confirmed them.
            lack = self.partitions.replicate(
                "a claim", partition.own(script), *at_home, cancellations, *commands
            )
            # The reply begins with those counters: the partition's writes, and the ``position`` in
            # the log of changes to people and opt-outs. Remember them for the next claim.
            # ``waiting`` says whether sends wait for a restore.
            position, waiting, *answer = partition.remember_steps(script.reply)
            if at_home:
                position, waiting = at_home[0].reply
            self.restore.remember(position, waiting)
            claim = _read_claim(owner, answer)
            # Give back a claim that a failover could lose, or that must wait for home's restore.
            if isinstance(claim, Claimed) and (lack or (at_home and waiting and may_wait)):
                self.release(id, claim)
                if lack:
                    raise lack
                return OnHold()
        except LedgerUnavailable as error:
            self.worker_notes.expire(partition)
            unanswered = Claimed(
                owner=owner, generation=envelope.generation, attempt=envelope.attempt
            )
            self._unanswered[id, owner] = unanswered
            if isinstance(error, ShardUnavailable):
                self._suspensions.begin(partition, error)
            # The main Redis has failed, but the claim's shard has not. Release the claim now,
            # because the outage may last longer than the lease.
            elif at_home:
                with suppress(LedgerUnavailable):
                    self.release(id, unanswered)
            raise
        # Look for a cancellation, and cache it unless it names just one id.
        entries = cancellations.reply
        found = any(entries) and covering(read_entries(own, entries), envelope)
        if found and isinstance(claim, Claimed):
            if found.kind != ID:
                # Clearing the cache is harmless, because later claims fill it again.
                if len(self._cancellations_met) >= _MAX_MET:
                    self._cancellations_met.clear()
                self._cancellations_met[found.selector] = found
            return replace(claim, cancelled=str(found))
        return claim

    def check_partition(self, id: str) -> None:
        """Raises the error that ``claim`` would raise if the id's partition is suspended.

        A worker suspends a partition (a share of the ids) while its shard of the cluster is
        failing. This method asks no server.
        """
        if self._suspensions.causes:
            self._suspensions.check(self.partitions.of(id))

    def known_cancellation(self, envelope: Envelope) -> Cancellation | None:
        """Returns a cancellation that covers the message, if an earlier claim has cached it.

        Redis is asked only if the cache has a match, to check that the cancellation has not been
        lifted. This lets a worker archive a cancelled backlog without waiting for a provider's rate
        limit.
        """
        if not self._cancellations_met:
            return None
        own = selectors_of(envelope.notification)
        met = covering(map(self._cancellations_met.get, own), envelope)
        if met is None:
            return None
        fields = stored_forms([met.selector])
        lookup: Command[list[str | None]] = Command(
            "HMGET", self._cancelled, *fields, read_only=True
        )
        self._redis.execute(lookup)
        current = covering(read_entries([met.selector], lookup.reply), envelope)
        if current is None:
            self._cancellations_met.pop(met.selector, None)
        return current

    def release(self, id: str, claim: Claimed) -> None:
        """Gives back a claim under which nothing was sent, so that the next claim is granted."""
        arguments = claim.owner, claim.generation, claim.attempt
        self._run(scripts.RELEASE, id, *arguments)

    def release_unanswered(self) -> None:
        """Gives back the claims that Redis may have executed after their callers gave up waiting.

        A frozen server executes the commands that it has received once it resumes. Nothing was sent
        under such a claim, but if its lease ran out, the outcome would be recorded as unknown.
        """
        for partition in self.partitions.all:
            if partition not in self._suspensions.causes:
                try:
                    self._release_unanswered(partition)
                except ShardUnavailable as error:
                    self._suspensions.begin(partition, error)

    def sign_off(self) -> None:
        """Gives back a stopping worker's unanswered claims, and removes its registration in Redis.

        No other worker knows that nothing was sent under those claims. Unavailable servers are
        ignored.
        """
        with suppress(LedgerUnavailable):
            self.release_unanswered()
        self.worker_notes.end()

    def _release_unanswered(self, partition: Partition) -> None:
        for (id, owner), claim in self._unanswered.copy().items():
            if self.partitions.of(id) is partition:
                self.release(id, claim)
                self._unanswered.pop((id, owner), None)

    def _recover(self, partition: Partition) -> None:
        """Checks that a suspended partition takes writes again, and releases unanswered claims.

        Raises ``LedgerUnavailable`` otherwise.
        """
        self._probe(partition)
        self._release_unanswered(partition)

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

    def _check_home(self) -> Command[list[int]]:
        """Returns the command with which a claim on a cluster checks the main Redis for a loss."""
        home = self.partitions.home
        keys = home.marker, home.probe, self.restore.key
        command: Command[list[int]] = scripts.CHECK_HOME.command(keys, [self.restore.known])
        command.group = Once(command.args)
        return command


def lookup_details(envelope: Envelope) -> str:
    """Returns the masked recipient, the template and the labels as JSON.

    A lookup shows these until the archive has the notification's record.
    """
    notification = envelope.notification
    recipient, labels = mask(notification.recipient), dict(without_conditions(notification.labels))
    return _encode({"recipient": recipient, "template": notification.template, "labels": labels})


def _send_at(local_time: str) -> str:
    """Converts a send time in the recipient's time zone to epoch seconds, as text.

    The value serves to recognize a repeated request, and has the form that intake stores in
    ``Admission.identity``. It is computed for the world's earliest time zone, ``FIRST_ZONE``.
    """
    return str(instant_in(local_time, FIRST_ZONE).timestamp())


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
        case ["accepted earlier", at]:
            return AcceptedEarlier(first_queued=datetime.fromisoformat(at))
        case ["conflict"]:
            return Conflict()
        case ["on hold"]:
            return OnHold()
    return Duplicate()

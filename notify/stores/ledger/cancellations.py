"""Cancellations: entries in Redis that keep notifications from being sent.

RabbitMQ cannot remove single messages from a queue. So a cancelled notification stays in its queue,
and the worker that gets it archives it as cancelled instead of sending it.

A cancellation is stored under a *selector*, a text that says what is cancelled, such as "id
shop:42" or "template welcome". Just before sending, a worker claims the notification, and in the
same round trip looks up all selectors that the notification matches. That costs the same however
many cancellations there are.

A cancellation covers only what was accepted before its time, so a corrected notification with the
same label or template is sent. Several cancellations of one selector are merged into one entry, and
only ``Cancellation.covers_accepted`` decides what that entry covers.
The module ``stores.directory.cancellations`` describes the keys.
"""

import json
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import lru_cache
from hashlib import blake2b
from itertools import cycle
from typing import Any, Final, NamedTuple, Self

from notify.core.copies import copied_id
from notify.core.family import ancestor_ids, is_further_recipient
from notify.core.kinds import Kind, kind_from_labels
from notify.core.labels import InternalLabels, is_own_label
from notify.core.lifecycle.guard_retention import GUARDS, Guard, Retentions
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.storage.stored_values import field_values, from_known_fields
from notify.core.time.times import instant, instant_from_ms
from notify.core.workflows.conditions import without_conditions
from notify.core.workflows.runs import PERSON
from notify.errors import LedgerUnavailable
from notify.formats.recipients import hash_recipient
from notify.stores.directory.cancellations import (
    CANCEL,
    CONCEAL,
    LIFT,
    cancellation_subject,
    hashed_selector,
    is_hashed,
    script_arguments,
)
from notify.stores.directory.changes import log_key
from notify.stores.ledger.base import LedgerBase
from notify.stores.ledger.digests import Member
from notify.stores.redis.connection import Command, Script

# The kinds of selector. A selector is its kind, a space and a value. A batch is a bulk send, a
# replay is an operator's job that sends failed notifications again, and a schedule sends at planned
# times. Each of these three puts its id into a label of its notifications, such as "replay".
ID: Final = "id"
BATCH: Final = "batch"
REPLAY: Final = "replay"
LABEL: Final = "label"
TEMPLATE: Final = "template"
SCHEDULE: Final = "schedule"
APPLICATION: Final = "application"
RECIPIENT: Final = "recipient"
OPEN_ENDED: Final = (LABEL, TEMPLATE, APPLICATION, RECIPIENT)
"""The kinds of selector that notifications accepted in the future may match too."""
_NOT_YET: Final = datetime.max.replace(tzinfo=UTC)
_TIMES: Final = ("before", "made_at", "scheduled_before", "revoked_before")


class AcceptedAs(NamedTuple):
    """When and how a notification was accepted, which decides whether a cancellation covers it.

    ``created_at`` is when it was built, and ``first_queued`` when it was published to RabbitMQ.
    ``generation`` is 1 unless the notification was sent again under its id, as by an operator's
    replay.
    """

    id: str
    labels: Mapping[str, str]
    created_at: datetime
    first_queued: datetime
    generation: int

    @classmethod
    def queued(
        cls, id: str, labels: Mapping[str, str] | None, at: datetime, generation: int = 1
    ) -> "AcceptedAs":
        """Builds the value with ``at`` as both ``created_at`` and ``first_queued``."""
        return cls(id, labels or {}, at, at, generation)

    @classmethod
    def of_send_at(cls, id: str, stored_at: datetime, queued: datetime = _NOT_YET) -> "AcceptedAs":
        """Builds the value for a notification with ``send_at``, by default not yet queued."""
        return cls(id, {SCHEDULE: id}, stored_at, queued, 1)

    @classmethod
    def of_item(cls, id: str, item: Member) -> "AcceptedAs":
        """Builds the value for an item of a digest (several notifications sent as one)."""
        created_at = datetime.fromtimestamp(item.created_at, UTC)
        first_queued = datetime.fromtimestamp(item.first_queued, UTC)
        return cls(id, item.labels, created_at, first_queued, item.generation)


@dataclass(frozen=True, kw_only=True, slots=True)
class Cancellation:
    """Cancels the notifications that match a selector, if they were accepted before a cutoff.

    ``kind`` and ``value`` form the selector, ``before`` is the cutoff, and ``by`` says who has
    cancelled. For a label, the value is ``NAME=VALUE``, or ``APPLICATION:NAME=VALUE`` to match only
    one application's notifications. For a recipient, the value is the recipient's hash.
    """

    kind: str
    value: str
    before: datetime
    by: str = ""
    keep_scheduled: bool = False
    """Whether the cancellation spares notifications that ``send_at`` has scheduled for later."""
    kept_until: int = 0
    """When Redis may forget the cancellation, in epoch seconds."""
    made_at: datetime | None = None
    """When the cancellation was made. It is set only if the cutoff ``before`` was chosen to lie in
    the future, so as to cover notifications that were yet to be accepted."""
    scheduled_before: datetime | None = None
    """An earlier cutoff for notifications with a ``send_at``. It is set when a cancellation that
    covers them is merged with a later one that spares them.
    """
    revoked_before: datetime | None = None
    """The cutoff for the notifications that were cancelled because an API key was revoked."""
    revoked_by: str = ""

    @property
    def selector(self) -> str:
        """The kind and the value as text, such as "template welcome".

        There is at most one cancellation for each selector.
        """
        return f"{self.kind} {self.value}"

    def with_expiry(self, retentions: Retentions, *due: datetime | None) -> Self:
        """Returns a copy whose ``kept_until`` outlasts the notifications that it covers.

        ``due`` has the send times of the covered notifications that are scheduled for later.
        """
        last = max([self.before, *filter(None, due)])
        kept = GUARDS[Guard.CANCELLATIONS].lasts(retentions)
        return replace(self, kept_until=int(last.timestamp() + kept))

    def covers(self, envelope: Envelope) -> bool:
        """Returns whether a queued message that has the selector is old enough to be cancelled."""
        own = envelope.notification
        generation = envelope.generation if envelope.is_replay else 1
        return self.covers_accepted(
            AcceptedAs(own.id, own.labels, own.created_at, envelope.first_queued, generation)
        )

    def covers_accepted(self, accepted: AcceptedAs) -> bool:
        """Returns whether a notification that has the selector is old enough to be cancelled."""
        id, labels, created_at, queued, generation = accepted
        if generation > 1:  # a replay overrules the cancellations before it
            return queued < self.before
        # A message that a run (a workflow for one person) has created counts from the run's
        # creation. A digest counts from its creation too, because its id is known before it is
        # queued.
        names_digest = self.kind == ID and kind_from_labels(id, PERSON, labels) is Kind.DIGEST
        if InternalLabels(labels).run is not None or names_digest:
            queued = min(queued, created_at)
        # A notification with ``send_at`` has its own id in the label ``SCHEDULE``, and passes that
        # label on to those that it creates. It is covered if it was already queued when the
        # cancellation took effect. Otherwise it must have been stored before the cutoff for
        # scheduled notifications, which is None if the cancellation spares them.
        if labels.get(SCHEDULE) in (id, *ancestor_ids(id, labels)):  # stored by send_at
            stored_at = min(queued, created_at) if labels[SCHEDULE] == id else queued
            limit = self._scheduled_limit
            was_queued = queued < (self.made_at or self.before)
            return was_queued or (limit is not None and stored_at < limit)
        # The ordinary case.
        if queued < self.before:
            return True
        # The notification was queued after the cutoff. It is covered only if it comes from a
        # cancelled recurring schedule, and not from an operator's replay.
        if REPLAY in labels:  # a replayed broadcast's run
            return False
        # A schedule that was firing at the cutoff goes on publishing for a moment. What counts is
        # therefore the time for which the send was planned, in the label "planned". That label is
        # ISO text in UTC, so it can be compared with the cutoff as text.
        before = self.before.astimezone(UTC).isoformat()
        is_firing = self.kind == SCHEDULE and InternalLabels(labels).run is None
        # A send that replaces a stopped one has ``replanned``, the time at which the replacement
        # was planned. It takes the place of the original time, which has already passed.
        planned = InternalLabels(labels).replanned or labels.get("planned", before)
        return is_firing and planned < before

    @property
    def _scheduled_limit(self) -> datetime | None:
        """The cutoff for notifications with a ``send_at``, or None if they are spared."""
        return None if self.keep_scheduled else self.scheduled_before or self.before

    def added_to(self, earlier: "Cancellation", now: datetime) -> Self:
        """Merges this cancellation with an earlier cancellation of the same selector.

        The result covers what either of them covers, except that a cutoff of the earlier
        cancellation that lies in the future is brought forward to ``now``.
        """

        def later(own: datetime | None, other: datetime | None) -> datetime | None:
            return max(filter(None, (own, other and min(other, now))), default=None)

        before = max(self.before, min(earlier.before, now))
        made_at = later(self.made_at or self.before, earlier.made_at or earlier.before)
        scheduled = later(self._scheduled_limit, earlier._scheduled_limit)
        return replace(
            self,
            before=before,
            keep_scheduled=scheduled is None,
            kept_until=max(self.kept_until, earlier.kept_until),
            made_at=None if made_at == before else made_at,
            scheduled_before=None if scheduled == before else scheduled,
            revoked_before=min(before, now) if self.revoked_before else earlier.revoked_before,
            revoked_by=self.revoked_by or earlier.revoked_by,
        )

    @property
    def revocation(self) -> Self | None:
        """The part of the cancellation that is due to a revoked API key, or None.

        Lifting the cancellation in the ordinary way leaves this part in force.
        """
        if self.revoked_before is None:
            return None
        before, by = self.revoked_before, self.revoked_by
        return replace(self, before=before, by=by, made_at=None, scheduled_before=None)

    @property
    def scope(self) -> str:
        """The selector without a label's value or a recipient's hash, which may be personal."""
        return RECIPIENT if self.kind == RECIPIENT else self.selector.partition("=")[0]

    def __str__(self) -> str:
        """Returns the text that is archived as the ``detail`` of a cancelled notification."""
        by = f" by {self.by}" if self.by else ""
        return f"{self.scope} was cancelled{by}"

    def to_json(self) -> str:
        values = {name: value for name, value in field_values(self).items() if value is not None}
        return json.dumps(values, sort_keys=True, default=datetime.isoformat)

    @classmethod
    def from_json(cls, text: str, selector: str = "") -> Self:
        """Reads a stored cancellation.

        ``selector`` is the selector by which the entry was found. It supplies the value, because
        the JSON may have only the value's hash.
        """
        values = json.loads(text)
        if selector:
            values["value"] = selector.partition(" ")[2]
        values |= {name: datetime.fromisoformat(values[name]) for name in values.keys() & _TIMES}
        return from_known_fields(cls, values)


class CancellationSteps(LedgerBase):
    """The methods of ``Ledger`` that store, list and lift (take back) cancellations."""

    def cancel(self, *cancellations: Cancellation) -> None:
        """Makes workers archive the notifications that match, instead of sending them.

        Each cancellation is merged with an earlier one that has the same selector. The write is a
        compare-and-set: if Redis has another entry than expected, the script returns that entry,
        and the write is repeated with the two merged.
        """
        # Each pending item has the caller's cancellation, the merged one to write, and the two
        # entries that Redis is expected to have: under the plain and under the hashed selector.
        # After a mismatch, the script replies with Redis's time and the two actual entries.
        pending, lacks_replicas = [(each, each, ["", ""]) for each in cancellations], None
        while pending:
            stored = [self._logged(CANCEL, total, own.by, *seen) for own, total, seen in pending]
            lacks_replicas = self.partitions.replicate("a cancellation", *stored)
            pending = [
                (own, _added_to_stored(own, *command.reply), command.reply[1:])
                for (own, _, _), command in zip(pending, stored, strict=True)
                if command.reply
            ]
        if lacks_replicas:
            raise LedgerUnavailable(
                "Redis: the cancellation is in force, but a failover could lose it:"
                " repeat it when the replicas are back",
                not_durable=True,
            )

    def cancellations(self, *only: str) -> dict[str, Cancellation]:
        """Returns the cancellations in force by their selectors, newest first.

        ``only`` limits the result to these selectors. Without ``only``, a cancellation that was
        restored from the archive has a hash in place of its value.
        """
        stored: Command[list[str | None]] = Command(
            "HMGET" if only else "HVALS", self._cancelled, *stored_forms(only), read_only=True
        )
        self._redis.execute(stored)
        found = read_entries(only or [""], stored.reply)
        latest = {each.selector: each for each in sorted(found, key=lambda each: each.before)}
        return dict(reversed(latest.items()))

    def cancellation(self, selector: str) -> Cancellation | None:
        """Returns the cancellation that is in force for a selector."""
        return self.cancellations(selector).get(selector)

    def lift(
        self, cancellation: Cancellation, by: str = "", *, leaving: Cancellation | None = None
    ) -> None:
        """Removes a cancellation, so that the notifications that are not archived yet are sent.

        ``leaving`` is a part of the cancellation that stays in force.
        """
        self._redis.execute(self._logged(LIFT, leaving or cancellation, by, int(bool(leaving))))

    def conceal_cancellations(self, names: Callable[[str], bool], *, by: str) -> int:
        """Replaces the selectors that name a person with their hashes, and returns their number.

        ``names`` returns whether a selector names the person. The cancellations stay in force, and
        are still found and lifted by their selectors.
        """
        stored: Command[dict[str, str]] = Command("HGETALL", self._cancelled, read_only=True)
        self._redis.execute(stored)
        keys = self._cancelled, log_key(self._prefix)
        commands: list[Command[int]] = [
            CONCEAL.command(keys, (*script_arguments(selector, text), by))
            for selector, text in stored.reply.items()
            if not is_hashed(selector) and names(selector)
        ]
        if not commands:
            return 0
        self.partitions.confirm(self.partitions.home, *commands)
        concealed = sum(each.reply for each in commands)
        if concealed < len(commands):  # One was repeated or lifted meanwhile.
            concealed += self.conceal_cancellations(names, by=by)
        return concealed

    def lifted_at(self, wanted: Iterable[str]) -> dict[str, datetime]:
        """Returns when the cancellations of these selectors were lifted, if Redis still knows."""
        keys = {each: f"{self._prefix}:{cancellation_subject(each)}" for each in wanted}
        reads = {
            each: Command[str | None]("HGET", key, "lifted", read_only=True)
            for each, key in keys.items()
        }
        if reads:
            self._redis.execute(*reads.values())
        return {each: instant_from_ms(read.reply) for each, read in reads.items() if read.reply}

    def _logged(
        self, script: Script, cancellation: Cancellation, by: str, *more: str | int
    ) -> Command[Any]:
        """Returns the call of a script that changes a cancellation, and logs the change."""
        arguments = *script_arguments(cancellation.selector, cancellation.to_json()), by, *more
        return script.command([self._cancelled, log_key(self._prefix)], arguments)


def _added_to_stored(cancellation: Cancellation, now: str, *stored: str) -> Cancellation:
    for earlier in read_entries([cancellation.selector], stored):
        cancellation = cancellation.added_to(earlier, instant(now))
    return cancellation


def selectors(
    id: str, template: str | None, labels: Mapping[str, str], recipient_key: str = ""
) -> list[str]:
    """Returns every selector that cancels a notification, such as "label team=sales".

    These include the ids of its ancestors, such as the broadcast that has created it.
    ``recipient_key`` is the recipient's hash.
    """
    found = [f"{ID} {id}"]
    if email_id := copied_id(id):  # what cancels an email also cancels its separate copies
        found.append(f"{ID} {email_id}")
        id = email_id
    if labels:
        internal = InternalLabels(labels)
        found += (f"{ID} {each}" for each in ancestor_ids(id, labels))
        # An email to several recipients is one notification for each. The first one's id cancels
        # them all.
        if internal.first_id and is_further_recipient(id, internal.first_id):
            found.append(f"{ID} {internal.first_id}")
        # ``in_batch`` names the batch (a bulk send) if the label "batch" has another use, and
        # ``person`` is the hash of the person to whom a workflow sends this message.
        found += [f"{BATCH} {internal.in_batch}"] if internal.in_batch else []
        found += [f"{RECIPIENT} {internal.person}"] if internal.person else []
        if internal.origin == id:  # a broadcast or an event has no real recipient
            recipient_key = ""
        # A workflow's message belongs to the application and the batch of its run.
        id = internal.run or id
    if recipient_key:
        found.append(f"{RECIPIENT} {recipient_key}")
    # Ids have the form ``APPLICATION:ID`` if sent with an API key, and ``BATCH:ROW`` in a batch.
    application, _, own_id = id.partition(":")
    if own_id:
        found.append(f"{APPLICATION} {application}")
    batch, _, row = id.rpartition(":")
    if batch and row.isdecimal():
        found.append(f"{BATCH} {batch}")
    if template:
        found.append(f"{TEMPLATE} {template}")
    for name, value in without_conditions(labels).items():
        found.append(f"{LABEL} {name}={value}")
        if name in (BATCH, REPLAY, SCHEDULE):
            found.append(f"{name} {value}")
        # A label that is not internal can also be cancelled for this application alone.
        elif own_id and is_own_label(name):
            found.append(f"{LABEL} {application}:{name}={value}")
    return found


def selectors_of(notification: Notification) -> list[str]:
    key = hash_recipient(notification.channel, notification.recipient)
    return selectors(notification.id, notification.template, notification.labels, key)


@lru_cache(maxsize=1024)
def tag(selector: str) -> str:
    """Returns a selector's *tag*: a hash of eight characters.

    A notification's record in Redis keeps its template and labels as tags, so that records can be
    searched by template or label.
    """
    kind, _, value = selector.partition(" ")
    if kind in (BATCH, REPLAY, SCHEDULE):
        selector = f"{LABEL} {kind}={value}"
    return b64encode(blake2b(selector.encode(), digest_size=6).digest()).decode()


def tags(own: Sequence[str]) -> str:
    """Returns the tags of those selectors that name a label or a template, as one string."""
    return "".join([tag(each) for each in own if each.startswith((LABEL, TEMPLATE))])


def stored_forms(own: Sequence[str]) -> list[str]:
    """Returns the hash fields that may hold these selectors' cancellations: plain, then hashed.

    A cancellation is stored under its selector's hash if the selector was concealed because it
    names a person, or if the cancellation was restored from the archive.
    """
    return [*own, *map(hashed_selector, own)]


def read_entries(own: Sequence[str], entries: Iterable[str | None]) -> list[Cancellation]:
    """Parses the cancellations that were read from the ``stored_forms`` of these selectors."""
    return [Cancellation.from_json(text, each) for each, text in zip(cycle(own), entries) if text]


def covering(found: Iterable[Cancellation | None], envelope: Envelope) -> Cancellation | None:
    """Returns the first of the ``found`` cancellations that covers the message, or None."""
    return next((each for each in found if each and each.covers(envelope)), None)

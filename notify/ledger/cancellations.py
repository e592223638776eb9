"""Cancellations: entries in Redis that keep notifications from being sent.

RabbitMQ cannot remove single messages from a queue. So a cancelled notification stays where it is,
and the worker that gets it archives it. The worker looks up the notification's own selectors in the
round trip of its claim, which costs the same however many cancellations there are.

A cancellation covers only what was accepted before its time, so a corrected notification with the
same label or template is sent.
"""

import json
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import asdict, dataclass
from datetime import UTC, datetime
from hashlib import blake2b
from typing import Final, NamedTuple, Self

from notify.core.conditions import without_conditions
from notify.core.family import ancestor_ids
from notify.core.labels import (
    InternalLabels,
    is_own_label,
)
from notify.core.message import Envelope
from notify.core.stored_values import from_known_fields
from notify.errors import LedgerUnavailable
from notify.ledger import scripts
from notify.ledger.base import LedgerBase
from notify.redis_client.connection import (
    Command,
    translated,
)

ID: Final = "id"
BATCH: Final = "batch"
REPLAY: Final = "replay"
LABEL: Final = "label"
TEMPLATE: Final = "template"
SCHEDULE: Final = "schedule"


class AcceptedAs(NamedTuple):
    """When and how a notification was accepted, which decides whether a cancellation covers it."""

    id: str
    labels: Mapping[str, str]
    created_at: datetime
    first_queued: datetime
    generation: int


@dataclass(frozen=True, kw_only=True, slots=True)
class Cancellation:
    """Cancels the notifications whose ``kind`` has this ``value``, if accepted ``before`` then.

    The value of a label is ``NAME=VALUE``, or ``APPLICATION:NAME=VALUE`` for one application's.
    """

    kind: str
    value: str
    before: datetime
    by: str = ""
    keep_scheduled: bool = False
    """Spares what ``send_at`` has stored for a later time."""
    kept_until: int = 0
    """When Redis may forget the cancellation, in epoch seconds."""

    @property
    def selector(self) -> str:
        """Such as "template welcome". There is at most one cancellation for each selector."""
        return f"{self.kind} {self.value}"

    def covers(self, envelope: Envelope) -> bool:
        """Like ``covers_accepted``, for a message."""
        own = envelope.notification
        return self.covers_accepted(
            AcceptedAs(
                own.id, own.labels, own.created_at, envelope.first_queued, envelope.generation
            )
        )

    def covers_accepted(self, accepted: AcceptedAs) -> bool:
        """Returns whether a notification that has the selector is old enough to be cancelled."""
        if accepted.first_queued < self.before:
            return True
        if accepted.generation > 1:  # somebody has replayed it since
            return False
        labels = accepted.labels
        if InternalLabels(labels).run is not None:  # a run's message is as old as the run
            return accepted.created_at < self.before
        if labels.get(SCHEDULE) == accepted.id:  # stored by send_at
            return not self.keep_scheduled and accepted.created_at < self.before
        # A firing that had begun goes on publishing for a moment. Its label is in UTC, too.
        before = self.before.astimezone(UTC).isoformat()
        return self.kind == SCHEDULE and labels.get("planned", before) < before

    def __str__(self) -> str:
        """The detail of the dead letters. It omits a label's value, which may name a person."""
        by = f" by {self.by}" if self.by else ""
        return f"{self.selector.partition('=')[0]} was cancelled{by}"

    def to_json(self) -> str:
        return json.dumps(asdict(self) | {"before": self.before.isoformat()}, sort_keys=True)

    @classmethod
    def from_json(cls, text: str) -> Self:
        values = json.loads(text)
        values["before"] = datetime.fromisoformat(values["before"])
        return from_known_fields(cls, values)


class CancellationSteps(LedgerBase):
    """Stores, lists and lifts cancellations."""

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


def selectors(id: str, template: str | None, labels: Mapping[str, str]) -> list[str]:
    """Returns everything by which a notification can be cancelled, such as "label team=sales"."""
    found = [f"{ID} {id}"]
    if labels:
        internal = InternalLabels(labels)
        found += (f"{ID} {each}" for each in ancestor_ids(id, labels))
        found += [f"{BATCH} {internal.in_batch}"] if internal.in_batch else []
        id = internal.run or id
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
        elif own_id and is_own_label(name):
            found.append(f"{LABEL} {application}:{name}={value}")
    return found


def tag(selector: str) -> str:
    """Returns the hash of eight characters by which a record remembers a template or a label."""
    kind, _, value = selector.partition(" ")
    if kind in (BATCH, REPLAY, SCHEDULE):
        selector = f"{LABEL} {kind}={value}"
    return b64encode(blake2b(selector.encode(), digest_size=6).digest()).decode()


def tags(own: Sequence[str]) -> str:
    """Returns the tags for a notification's selectors."""
    return "".join(tag(each) for each in own if each.startswith((LABEL, TEMPLATE)))


def covering(entries: Iterable[str | None], envelope: Envelope) -> Cancellation | None:
    """Returns the first of the entries stored under a message's selectors that covers it."""
    stored = map(Cancellation.from_json, filter(None, entries))
    return next((each for each in stored if each.covers(envelope)), None)

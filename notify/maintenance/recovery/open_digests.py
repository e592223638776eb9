"""Publishes again the open digests that have lost their messages. Redis has all their content."""

from collections.abc import Mapping
from typing import Any

from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.maintenance.recovery.evidence import LossEvidence
from notify.stores import Stores
from notify.stores.broker.topology import encode_for_queue
from notify.stores.ledger import LedgerEntry
from notify.stores.ledger.digests import Digest
from notify.stores.ledger.recovery import FinalState
from notify.workflows.digest_runs import digest_run


def resumed_digest(ending: FinalState, evidence: LossEvidence) -> Envelope | None:
    """Returns the message that spares an open digest this ending, if it cannot have been sent."""
    record, entry, stores = ending.record, ending.seen, evidence.stores
    digest = stores.digests.get(record.id) if record.kind is Kind.DIGEST else None
    if (
        digest is None
        or digest.closed_at
        or (entry and entry.progress.reason and not entry.is_lost)
    ):
        return None
    was_not_due = (
        record.reason == Reason.UNKNOWN_OUTCOME and digest.due > evidence.home_intact_since
    )
    if not (record.reason == Reason.LOST or was_not_due):
        return None
    if (route := digest.route or _earlier_route(digest, entry, stores)) is None:
        return None
    # It is the attempt that was lost, so the claim drops one of them if that turns up.
    envelope = Envelope(
        notification=digest_run(digest, route),
        generation=entry.generation if entry else record.generation,
        attempt=entry.attempt + 1 if entry else 1,
        uncounted_attempts=entry.attempt if entry else 0,
    )
    return envelope.backdated(record.created_at)


def publish_digest(envelope: Envelope, stores: Stores) -> None:
    """Publishes a digest's run again, and notes that in Redis.

    The note has the time from before publishing, so that a worker's claim is always later.
    """
    now = stores.ledger.now()
    stores.publisher.publish(*encode_for_queue(envelope, now=now))
    stores.digests.mark_published(envelope.notification.id, resumed_at=now)


def _earlier_route(
    digest: Digest, entry: LedgerEntry | None, stores: Stores
) -> Mapping[str, Any] | None:
    """Reconstructs the route of a digest that has none stored, or returns None.

    Releases up to 0.5 store no route. The entry's hash shows whether the usual one is right.
    """
    item = next((e for page in stores.digests.members(digest.id) for e in page.values()), None)
    person = stores.people.get_many([digest.person])[digest.person]
    if not (entry and item and person.id):
        return None
    route = {
        "recipient": person.id,
        "template_version": item.version,
        "tenant": InternalLabels(item.labels).tenant,
        "callback": item.callback,
        "via": bool(item.via),
    }
    return route if digest_run(digest, route).content_hash == entry.content_hash else None

"""Sends to one endpoint on request: what it has failed or missed, or a test.

Functions raise ``Unavailable``.
"""

from dataclasses import replace
from datetime import datetime
from typing import Final, NamedTuple
from uuid import uuid4

from notify.batches.cancelled_letters import letter_cancellations
from notify.batches.engine import Options
from notify.batches.replay_rules import ReplayRequest
from notify.client import Client
from notify.core.deadletter import from_envelope
from notify.core.directory.endpoints import (
    SIGNED,
    TEST_EVENT,
    StoredEndpoint,
    as_probe,
    delivery_of,
)
from notify.core.lifecycle.record import State
from notify.core.message import Envelope, encode
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.errors import InvalidNotification, NotFound, UsageError
from notify.formats.recipients import hash_recipient
from notify.intake import SendRequest, build
from notify.intake.events import as_event
from notify.operations.retry import as_early_retry
from notify.schedules.failed.replaying import replays_on
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter
from notify.stores.broker import Outgoing
from notify.stores.broker.topology import direct_to_queue
from notify.stores.directory.suppressions import stops_endpoints
from notify.stores.ledger import LedgerEntry

MAX_RESENT: Final = 1000
# For how many seconds a resend waits for a server. Repeating the request goes on with it.
_PATIENCE: Final = 10.0


class Resent(NamedTuple):
    """The result of resending deliveries to an endpoint.

    ``more`` says that the limit for one request was reached. ``hastened`` counts those of the
    ``resent`` that were waiting for a retry.
    """

    resent: int
    more: bool
    hastened: int = 0


def resend(
    endpoint: StoredEndpoint,
    since: datetime | None,
    stores: Stores,
    *,
    by: str,
    delivery: str | None = None,
) -> Resent:
    """Sends now what has failed or was missed since that time, or only the ``delivery``.

    ``since`` leaves out what the endpoint's current URL has answered with a status that now means
    success, because that has arrived.

    Raises ``InvalidNotification``, ``NotFound``, and ``UsageError`` if the endpoint is disabled.
    """
    if (since is None) == (delivery is None):
        raise InvalidNotification("since", "give either it or a delivery")
    if since is not None and (not isinstance(since, datetime) or since.utcoffset() is None):
        raise InvalidNotification("since", "must be a date and time with a UTC offset")
    _require_enabled(endpoint, stores)
    since = max(since or endpoint.created_at, endpoint.created_at)
    wanted = DeadLetterFilter(
        channel="webhook", recipient=endpoint.address, since=since, limit=None
    )
    if delivery is not None:
        wanted = replace(wanted, id=delivery, state="open")
    elif endpoint.success_codes:
        codes = tuple(map(str, endpoint.success_codes))
        wanted = replace(wanted, except_codes=(codes, endpoint.url_changed_at))
    # First, so that it does not meet the replayed ones that have failed again.
    hastened = _hasten(endpoint, since, delivery, stores)
    replayed, more = _replay(endpoint, wanted, stores, by)
    if delivery is not None and not (hastened or replayed):
        key = hash_recipient("webhook", endpoint.address)
        is_recorded = any(each.recipient_key == key for each in stores.records.get(delivery))
        if not (is_recorded or stores.dead_letters.count(replace(wanted, state=None))):
            raise NotFound(f"the endpoint {endpoint.id} has no such delivery")
    return Resent(hastened + replayed, more, hastened)


def _require_enabled(endpoint: StoredEndpoint, stores: Stores) -> None:
    if stores.suppressions.get("webhook", endpoint.address):
        raise UsageError("the endpoint is disabled; enable it first")
    of_url = stores.suppressions.get_by_key("webhook", endpoint.url_key)
    if of_url and stops_endpoints(of_url.reason):
        raise UsageError("the endpoint's URL is suppressed; remove that suppression first")


def _replay(
    endpoint: StoredEndpoint, wanted: DeadLetterFilter, stores: Stores, by: str
) -> tuple[int, bool]:
    """Returns how many dead letters were sent, and whether more may follow."""
    # One that may have arrived is sent too, unless to a chat, which gets no webhook-id.
    unknown = endpoint.profile == SIGNED
    replays = replays_on(stores)
    while True:
        request = ReplayRequest(wanted=wanted, actor=by, unknown=unknown, at_most=MAX_RESENT)
        try:
            progress = replays.run(request, Options(patience=_PATIENCE))
        except NotFound:
            return 0, False
        is_full = progress.batch.total == MAX_RESENT
        if progress.sent or not is_full:
            return progress.sent, is_full
        # Cancelled letters stay open, and must not hide those behind them.
        following = replace(wanted, state="open", oldest=True, offset=MAX_RESENT, limit=1)
        rows = stores.dead_letters.find(following)
        if not rows or rows[0].letter.dead_at == wanted.since:
            return 0, False
        wanted = replace(wanted, since=rows[0].letter.dead_at)


def _hasten(endpoint: StoredEndpoint, since: datetime, delivery: str | None, stores: Stores) -> int:
    """Queues the retries that wait after a failure since that time, and returns their number."""
    now, copies = site_now(), stores.retry_copies.waiting(endpoint.address)
    copies = [each for each in copies if delivery in (None, each.envelope.notification.id)]
    records = stores.ledger.records([each.envelope.notification.id for each in copies])
    copies = [
        each
        for each in copies
        if each.envelope.notification.created_at >= endpoint.created_at
        and _waits_for(records.get(each.envelope.notification.id), each.envelope, since)
    ]
    if not copies:
        return 0
    letters = [from_envelope(each.envelope, "", "", (), now) for each in copies]
    outgoing = []
    for copy, cancellation in zip(copies, letter_cancellations(letters, stores), strict=True):
        if not cancellation:
            early = as_early_retry(replace(encode(copy.envelope, now=now), body=copy.body))
            exchange, message = direct_to_queue(early)
            outgoing.append(Outgoing(key=copy, exchange=exchange, message=message))
    for result in stores.publisher.publish_many(outgoing):
        if result.error is not None:
            raise result.error
    stores.retry_copies.remove(endpoint.address, [each.key for each in outgoing])
    return len(outgoing)


def _waits_for(record: LedgerEntry | None, retry: Envelope, since: datetime) -> bool:
    if record is None or record.state != State.WAITING or record.changed_at < since:
        return False
    return (record.generation, record.attempt + 1) == (retry.generation, retry.attempt)


def send_test(
    endpoint: StoredEndpoint,
    stores: Stores,
    client: Client,
    *,
    prefix: str = "",
    callback: str | None = None,
) -> str:
    """Sends an example event, and returns its delivery's id, which begins with ``prefix``.

    A disabled endpoint gets one attempt, and stays disabled.
    """
    delivery = example_delivery(endpoint, f"{prefix}test-{uuid4().hex}", callback)
    is_disabled = stores.suppressions.get("webhook", endpoint.address)
    return client.send(as_probe(delivery) if is_disabled else delivery)


def example_delivery(endpoint: StoredEndpoint, id: str, callback: str | None) -> Notification:
    """Builds an event for this endpoint alone, whatever types it wants."""
    fields = as_event(endpoint.tenant, TEST_EVENT, {"text": "This is a test."})
    event = build(SendRequest(id=id, callback=callback, **fields))
    return delivery_of(event, endpoint.id)

"""Publishes notifications as a batch: ``run_batch`` for programs, ``publish_with`` for files."""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from datetime import timedelta
from typing import Any

from notify.batches.batch import PRIORITY, Batch, Row, RowResult, check_name, labelled
from notify.batches.engine import Options, SendRows, run
from notify.batches.store import BatchStore
from notify.client import Client
from notify.config import Settings
from notify.core.labels import IN_BATCH
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.errors import InvalidNotification
from notify.intake import SendRequest, build
from notify.intake.request import RENDERED
from notify.stores import Stores
from notify.stores.ledger.cancellations import BATCH
from notify.templates import Templates


def run_batch(
    settings: Settings,
    name: str,
    notifications: Iterable[Notification | Mapping[str, Any]],
    *,
    rate: float = 0.0,
    options: Options | None = None,
) -> Batch:
    """Publishes many notifications under one name. Called again after a kill, it resumes.

    Pass the same notifications in the same order each time: the n-th gets the id ``name:n``,
    whatever id it came with, and those already dealt with are skipped. A mapping has the fields of
    a notification, or ``template`` and ``variables`` in place of content. An invalid one is counted
    as rejected and stops no other. ``rate`` is rows per second, 0 for no limit. A paused batch
    resumes, a published one retries only its failed rows, and a cancelled one sends nothing.

    Returns the batch with its counts; its state is ``published`` if the last row was reached.
    Raises ``UsageError`` for an invalid name or while another process runs the batch. Raises
    ``Unavailable`` or ``PublishError`` if nothing was confirmed for five minutes: call it again.
    """
    check_name(name, settings.api_keys.values())
    templates = Templates(settings.templates)

    def rows(after: int) -> Iterator[Row]:
        for number, item in enumerate(notifications, 1):
            if number <= after:
                continue
            id = f"{name}:{number}"
            try:
                if isinstance(item, Notification):
                    notification = item.evolve(id=id)
                else:
                    # Beside content, ``template`` only says where that came from.
                    has_content = any(item.get(field) is not None for field in RENDERED)
                    prerendered = has_content and not item.get("variables")
                    request = SendRequest.from_dict({**item, "id": id}, prerendered=prerendered)
                    notification = build(request, templates, settings)
            except InvalidNotification as error:
                yield Row.invalid(number, error)
            else:
                yield Row(number=number, notification=notification)

    with open_batches(settings) as batches, Client(settings) as client:
        batches.add(Batch(name=name, rate=rate))
        return run(batches, name, rows, publish_with(client, batches.get(name)), options)


@contextmanager
def open_batches(settings: Settings) -> Iterator[BatchStore]:
    """Opens the batch store, and creates missing tables. Raises ``StoreUnavailable``."""
    with Stores(settings) as stores:
        yield BatchStore(stores.database)


def publish_with(client: Client, batch: Batch) -> SendRows:
    """Returns a ``SendRows`` that publishes rows through the client, as part of the stored batch.

    Rows count as created with their batch, so that a later erasure covers the unpublished ones too.
    """
    name, begun = batch.name, batch.created_at or site_now()

    def for_batch(notification: Notification, row: int) -> Notification:
        notification = notification.evolve(
            priority="urgent" if notification.priority == "urgent" else PRIORITY,
            # A digest orders its items by this time.
            created_at=min(notification.created_at, begun + timedelta(microseconds=row)),
        )
        # An id that consists of the batch's name and a number needs no label.
        prefix, _, number = notification.id.rpartition(":")
        if (prefix == name and number.isdecimal()) or notification.labels.get(BATCH) == name:
            return notification
        return labelled(notification, IN_BATCH if BATCH in notification.labels else BATCH, name)

    def send(rows: Sequence[Row]) -> Iterator[RowResult]:
        # Rows may share an id: a confirm belongs to the first waiting row with that id.
        waiting: dict[str, deque[tuple[int, str]]] = defaultdict(deque)

        def notifications() -> Iterator[Notification]:
            for row in rows:
                assert row.notification is not None
                waiting[row.notification.id].append((row.number, row.notification.channel))
                yield for_batch(row.notification, row.number)

        for sent in client.send_many(notifications(), window=len(rows)):
            number, channel = waiting[sent.id].popleft()
            invalid = isinstance(sent.error, InvalidNotification)
            error = None if invalid else sent.error
            yield RowResult(
                number=number, id=sent.id, channel=channel, error=error, left_out=invalid
            )

    return send

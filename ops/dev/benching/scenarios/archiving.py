"""What records, receipts and their purge cost in PostgreSQL, and whether the purge keeps up.

This process calls the archive as the archiver does, in batches of the same sizes. CPU times are
those of this process and of the server's processes for its connections, together.
"""

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final
from uuid import uuid4

from benching.meters import cpu_seconds
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run, Unlike
from notify.archiver.archiver import RECEIPT_OPTIONS
from notify.archiver.mover import LARGEST_BATCH
from notify.archiver.retention import pausing
from notify.config.callbacks import CallbackSettings
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord, State
from notify.runtime.telemetry.memory import tune_garbage_collector
from notify.stores.archive import RecordStore
from tests.support.archive.postgres import PostgresServer

RECORD: Final = "Record"
RECEIPT: Final = "Receipt"
WITH_CALLBACK: Final = "Receipt with its callback"
PURGE: Final = "Purge"
CONTEST: Final = "Purge beside a writer"
AIMS: Final = (
    Aim(of=f"{RECEIPT}: CPU", to=f"{RECORD}: CPU", most=2),
    Aim(of=f"{WITH_CALLBACK}: CPU", to=f"{RECORD}: CPU"),
    Aim(of=PURGE, to=RECORD, least=1),
    Aim(of=CONTEST, to=f"{CONTEST}: Written meanwhile", least=1),
)
_APPLICATION: Final = "shop"
_KEPT: Final = timedelta(days=7)


def new_records(
    count: int, *, expired: bool = False, callback: str | None = None
) -> list[NotificationRecord]:
    start = datetime.now(UTC) - 2 * _KEPT * expired
    return [
        NotificationRecord(
            id=f"{_APPLICATION}:{uuid4()}",
            generation=1,
            state=State.SENT,
            channel="sms",
            priority="normal",
            recipient="+49***67",
            recipient_key=uuid4().hex,
            created_at=at,
            changed_at=at,
            sent_at=at,
            template="code",
            labels={"team": "shop"},
            callback=callback,
            provider="gateway",
            provider_id=uuid4().hex,
        )
        for at in (start + timedelta(microseconds=n) for n in range(count))
    ]


class Archiving:
    """Each method is a contestant. The archive grows from round to round."""

    def __init__(self, archive: RecordStore, count: int) -> None:
        self._archive = archive
        self._count = count
        # It has the default events, so it wants "delivered" and not "sent".
        callbacks = {_APPLICATION: CallbackSettings.model_construct()}
        archive.subscriptions.configured = lambda: callbacks

    def records(self, _number: int) -> Run:
        return self._measure(partial(self._add, new_records(self._count)))

    def receipts(self, callback: str | None, _number: int) -> Run:
        records = new_records(self._count, callback=callback)
        self._add(records)
        now, size = datetime.now(UTC), RECEIPT_OPTIONS.batch_size
        receipt = partial(
            DeliveryReceipt, channel="sms", provider="gateway", at=now, received_at=now
        )
        new = [receipt(id=each.id, generation=1, state=ReceiptState.DELIVERED) for each in records]
        batches = [new[start : start + size] for start in range(0, len(new), size)]
        run = self._measure(lambda: sum(map(self._archive.add_receipts, batches)))
        last = records[-1].id
        found = self._archive.get(last)[0].state, len(self._archive.callbacks(last))
        if found != (State.DELIVERED, bool(callback)):
            raise Unlike(f"the last record is {found[0]}, with {found[1]} callbacks")
        return run

    def purge(self, _number: int) -> Run:
        self._add(new_records(self._count, expired=True))
        return self._measure(self._purge)

    def contest(self, _number: int) -> Run:
        """A writer with an endless backlog takes turns with the purge."""
        self._add(new_records(self._count, expired=True))
        backlog = [new_records(LARGEST_BATCH) for _ in range(2 + 2 * self._count // LARGEST_BATCH)]
        written, began = 0, time.monotonic()
        with ThreadPoolExecutor(1) as pool:
            purging = pool.submit(self._purge)
            while backlog and not purging.done():
                added = self._archive.add(backlog.pop())
                written += 0 if purging.done() and written else added
            purged, seconds = purging.result(), time.monotonic() - began
        return Run(
            figures=(
                Figure(name="Rate", unit="per second", value=purged / seconds),
                Figure(name="Written meanwhile", unit="per second", value=written / seconds),
            )
        )

    def _add(self, records: list[NotificationRecord]) -> int:
        starts = range(0, len(records), LARGEST_BATCH)
        return sum(self._archive.add(records[start : start + LARGEST_BATCH]) for start in starts)

    def _purge(self) -> int:
        """With the archiver's pauses."""
        pause = pausing(self._archive, threading.Event())
        return self._archive.purge(datetime.now(UTC) - _KEPT, pause)

    def _measure(self, work: Callable[[], int]) -> Run:
        with self._archive.writing() as connection:
            connection.exec_driver_sql("ANALYZE")  # as autovacuum would
        cpu, began = self._cpu(), time.monotonic()
        done = work()
        seconds, cpu = time.monotonic() - began, self._cpu() - cpu
        if done != self._count:
            raise Unlike(f"{done} of {self._count} were written or purged")
        return Run(
            figures=(
                Figure(name="Rate", unit="per second", value=done / seconds),
                Figure(name="CPU", unit="µs each", value=cpu / done * 1e6),
            )
        )

    def _cpu(self) -> float:
        query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'"
        with self._archive.reading() as connection:
            return time.process_time() + cpu_seconds(connection.exec_driver_sql(query).scalars())


def run(stage: Stage) -> Findings:
    with (
        closing(PostgresServer()) as server,
        closing(RecordStore(server.url("postgres"))) as archive,
    ):
        archive.create()
        tune_garbage_collector()
        work = Archiving(archive, stage.sizes.recorded)
        methods: dict[str, Callable[[int], Run]] = {
            RECORD: work.records,
            RECEIPT: partial(work.receipts, None),
            WITH_CALLBACK: partial(work.receipts, _APPLICATION),
            PURGE: work.purge,
            CONTEST: work.contest,
        }
        contestants = [Contestant(name=k, run=v, compared=False) for k, v in methods.items()]
        return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=AIMS)

"""How the single-threaded work for one SMS divides among shards and among archivers.

No high rate is run. Each limit is the rate at which the busiest such part would use a whole core.
"""

import time
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

from sqlalchemy import Connection, event

from benching.deliveries import Place, deliver, refill
from benching.meters import precise_cpu_seconds
from benching.ours import READY
from benching.rounds import Contestant, alternate
from benching.scenarios.archiving import new_records
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run, Unlike
from notify.archiver.archiver import RECEIPT_OPTIONS
from notify.archiver.mover import LARGEST_BATCH
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import NotificationRecord
from notify.core.storage.partitions import partition_of
from notify.runtime.telemetry.memory import tune_garbage_collector
from notify.stores.archive import RecordStore
from notify.stores.archive.records.turns import write_in_turns
from notify.stores.archive.records.writing import save_records
from notify_drills.shards import PrivateCluster
from tests.support.archive.postgres import PostgresServer

_SHARDS: Final = (1, 4, 8)
_WRITERS: Final = (1, 2, 8)
_IDLE_SECONDS: Final = 2.0
AIMS: Final = (
    Aim(of="8 shards", least=20_000),
    Aim(of="8 writers", least=20_000),
    Aim(of="8 writers: Limit with receipts", least=10_000),
)


def _micros(name: str, seconds: float, count: int) -> Figure:
    return Figure(name=name, unit="µs each", value=seconds / count * 1e6)


def _limit(name: str, seconds: float, count: int) -> Figure:
    return Figure(name=name, unit="per second", value=count / seconds)


def _measure_shards(stage: Stage, shards: int, _number: int) -> Run:
    """A real worker empties a queue. What the servers use while they are idle is subtracted."""
    count, ours = stage.sizes.delivered, stage.ours(concurrency=stage.sizes.concurrencies[-1])
    with PrivateCluster(stage.new_file("cluster"), shards=shards) as cluster, stage.replica():
        stage.redis.flushall()
        ours.environ["NOTIFY_REDIS_CLUSTER_URL"] = cluster.url
        ours.declare()
        refill(ours, stage.url, count)
        asks = [partial(cluster.ask, node, "INFO", "cpu") for node in [*cluster.servers][:shards]]
        asks.append(partial(stage.redis.info, "cpu"))
        idle, idle_seconds = _spent(asks, partial(time.sleep, _IDLE_SECONDS))
        start = partial(ours.worker, prefix="notify")
        place, runs = Place(url=stage.url), []
        used, seconds = _spent(
            asks, lambda: runs.append(deliver(stage, count, place, lambda: [start()], ready=READY))
        )
        stage.redis.flushall()
    net = (max(1e-6, a - b * seconds / idle_seconds) for a, b in zip(used, idle, strict=True))
    *primaries, home = net
    worker = next(each.value for each in runs[0].figures if each.name == "CPU")
    return Run(
        figures=(
            _limit("Limit", max(*primaries, home), count),
            _micros("Busiest shard", max(primaries), count),
            _micros("Home", home, count),
            Figure(name="Worker", unit="µs each", value=worker),
        )
    )


def _spent(
    asks: Sequence[Callable[[], Any]], work: Callable[[], None]
) -> tuple[list[float], float]:
    """Returns the CPU time of each server's main thread during the work, and the work's time."""

    def read() -> list[float]:
        infos = (ask() for ask in asks)
        return [e["used_cpu_sys_main_thread"] + e["used_cpu_user_main_thread"] for e in infos]

    before, began = read(), time.monotonic()
    work()
    return [b - a for a, b in zip(before, read(), strict=True)], time.monotonic() - began


class _Writer(RecordStore):
    """One of ``writers``, for one thread. It adds up its CPU time and that of its connection."""

    def __init__(self, url: str, writers: int) -> None:
        super().__init__(url)
        self._writers = writers
        with self.reading() as connection:
            self._server = connection.exec_driver_sql("SELECT pg_backend_pid()").scalar_one()
        self._serial = 0.0
        self.purged = 0

    def measure(self, work: Callable[[], object]) -> tuple[float, float]:
        """Returns the CPU time of the work, and how much of it excluded all other writers."""
        self._serial, began = 0.0, self._cpu()
        work()
        return self._cpu() - began, self._serial

    def write(self, records: list[NotificationRecord]) -> None:
        for start in range(0, len(records), LARGEST_BATCH):
            batch = records[start : start + LARGEST_BATCH]
            if self._writers == 1:
                self.add(batch)
                continue
            grouped: dict[int, list[NotificationRecord]] = {}
            for each in batch:
                grouped.setdefault(partition_of(each.id), []).append(each)
            for _ in write_in_turns(self, grouped, self._writers, partial(self._save, grouped)):
                pass

    def settle(self, receipts: list[DeliveryReceipt]) -> None:
        size = RECEIPT_OPTIONS.batch_size
        batches = (receipts[start : start + size] for start in range(0, len(receipts), size))
        if sum(self.add_receipts(each, writers=self._writers) for each in batches) != len(receipts):
            raise Unlike("not all receipts were new")

    def purge_before(self, before: datetime) -> None:
        self.purged = self.purge(before, writers=self._writers)

    @contextmanager
    def writing(self) -> Iterator[Connection]:
        locked: list[float] = []

        def note(_connection: object, _cursor: object, statement: str, *_: object) -> None:
            if statement.startswith(("UPDATE meta", "SELECT meta")) and "UPDATE" in statement:
                locked.append(self._cpu())

        with super().writing() as connection:
            event.listen(connection, "before_cursor_execute", note)
            yield connection
        self._serial += self._cpu() - locked[0] if locked else 0.0

    def _save(
        self, grouped: dict[int, list[NotificationRecord]], to: Connection, own: Collection[int]
    ) -> None:
        save_records(to, (each for number in own for each in grouped[number]), self.subscriptions)

    def _cpu(self) -> float:
        return time.thread_time() + precise_cpu_seconds([self._server])


def _measure_writers(server: PostgresServer, count: int, number: int, _round: int) -> Run:
    """The writers work at the same time: on records, then on receipts, and then on the purge."""
    now = datetime.now(UTC)
    receipt = partial(DeliveryReceipt, channel="sms", provider="gateway", at=now, received_at=now)
    # An archiver reads the streams of the partitions that it has locked. Receipts come mixed.
    made = new_records(count, expired=True)
    shares = [[e for e in made if partition_of(e.id) % number == n] for n in range(number)]
    receipts = [
        [receipt(id=each.id, generation=1, state=ReceiptState.DELIVERED) for each in share]
        for share in (made[n::number] for n in range(number))
    ]
    with server.database() as url, ExitStack() as stack, ThreadPoolExecutor(number) as pool:
        writers = [stack.enter_context(closing(_Writer(url, number))) for _ in range(number)]

        def together(work: Callable[[_Writer, Any], None], items: list[Any]) -> tuple[float, float]:
            """Returns the busiest writer's time, and the serial time of all."""
            with writers[0].writing() as connection:
                connection.exec_driver_sql("ANALYZE")  # as autovacuum would
            times = [*pool.map(lambda w, own: w.measure(partial(work, w, own)), writers, items)]
            return max(each[0] for each in times), sum(each[1] for each in times)

        records, settled = together(_Writer.write, shares), together(_Writer.settle, receipts)
        purged = together(_Writer.purge_before, [datetime.now(UTC)] * number)
        if (deleted := sum(each.purged for each in writers)) != count:
            raise Unlike(f"{deleted} of {count} records were purged")

    def slowest(*phases: tuple[float, float]) -> float:
        """Returns the busiest writer's time in all these phases, or their serial time if longer."""
        return max(map(sum, zip(*phases, strict=True)))

    return Run(
        figures=(
            _limit("Limit", slowest(records, purged), count),
            _limit("Limit with receipts", slowest(records, settled, purged), count),
            _micros("Record, busiest writer", records[0], count),
            _micros("Record, serial", records[1], count),
            _micros("Receipt, busiest writer", settled[0], count),
            _micros("Receipt, serial", settled[1], count),
            _micros("Purge, busiest writer", purged[0], count),
        )
    )


def _name(number: int, what: str) -> str:
    return f"{number} {what}{'s' * (number > 1)}"


def run(stage: Stage) -> Findings:
    tune_garbage_collector()
    with closing(PostgresServer()) as server:
        # Each writer gets this many. With fewer, the fixed cost of its hourly purge would dominate.
        count = 2 * stage.sizes.delivered
        methods = {_name(n, "shard"): partial(_measure_shards, stage, n) for n in _SHARDS}
        methods |= {
            _name(n, "writer"): partial(_measure_writers, server, n * count, n) for n in _WRITERS
        }
        contestants = [Contestant(name=k, run=v, compared=False) for k, v in methods.items()]
        return Findings(runs=alternate(contestants, stage.sizes.rounds), aims=AIMS)

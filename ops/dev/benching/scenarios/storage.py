"""The bytes that one item takes in Redis, in RabbitMQ and in the archive."""

from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Final
from uuid import uuid4

from benching import stage as stages
from benching.children import ending
from benching.deliveries import SECONDS
from benching.recording import record_backlog
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run, Unlike
from benching.waiting import until
from benching.work import publish_all, text
from notify import People, load_settings
from notify.core.deadletter import from_envelope
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.stores.archive import DeadLetterStore
from notify.stores.directory.changes import log_key
from notify.stores.ledger.compaction import Archived, Compaction
from notify.stores.ledger.scripts import STREAM
from notify.stores.redis.connection import SharedRedis
from tests.support.archive.postgres import PostgresServer

_KEYS: Final = "storage"
_FULL: Final = "Ledger entry of a sent SMS, Redis"
_COMPACTED: Final = "The same, compacted"
_LETTERS_PER_WRITE: Final = 500
_SIZE_QUERIES: Final = {
    "sqlite": "SELECT page_count * page_size FROM pragma_page_count(), pragma_page_size()",
    "postgresql": "SELECT pg_database_size(current_database())",
}


def run(shared: Stage) -> Findings:
    # On used servers, what earlier scenarios have left would be freed during the measurement.
    with stages.stage(shared.sizes) as stage, closing(PostgresServer()) as server:
        sizes = _sms(stage) | _person(stage)
        urls = {
            "SQLite": f"sqlite:///{stage.new_file('archive.sqlite3')}",
            "PostgreSQL": server.url("postgres"),
        }
        for name, url in urls.items():
            with closing(DeadLetterStore(url)) as store:
                store.create()
                record = partial(record_backlog, stage, url)
                sizes[f"Record, {name}"] = _growth(store, record) / stage.sizes.recorded
                add = partial(_add_letters, store, stage.sizes.delivered)
                sizes[f"Dead letter, {name}"] = _growth(store, add) / stage.sizes.delivered
    return Findings(
        runs={
            name: (Run(figures=(Figure(name="Size", unit="bytes", value=size),)),)
            for name, size in sizes.items()
        },
        aims=(Aim(of=_COMPACTED, to=_FULL, most=0.3),),
    )


def _sms(stage: Stage) -> dict[str, float]:
    """Queues SMS whose ids are UUIDs, and has a worker send them while no archiver runs."""
    count, stream = stage.sizes.recorded, f"{_KEYS}:{STREAM}"
    ours = stage.ours(concurrency=stage.sizes.concurrencies[0])
    ours.declare()
    data = stage.folder / "servers" / "rabbitmq"
    empty_disk, empty_redis = _disk(data), _memory(stage)
    ids = [str(uuid4()) for _ in range(count)]
    with ours.client() as client:
        publish_all(client, map(text, ids))
    queued = _disk(data) - empty_disk
    stage.gateway.begin()
    with ending([ours.worker(prefix=_KEYS)]):
        until(lambda: stage.redis.xlen(stream) >= count, f"{count} records", SECONDS, every=0.5)
    with_stream = _memory(stage)
    stage.redis.delete(stream)
    without_stream = _memory(stage)
    with closing(SharedRedis(stage.servers.redis_url, 30)) as shared:
        kept = datetime.now(UTC) + timedelta(days=365)
        archived = [Archived(id=id, generation=1, until=kept) for id in ids]
        if Compaction(shared, prefix=_KEYS).compact(archived) != count:
            raise Unlike("not every entry was compacted")
    return {
        "Queued SMS, RabbitMQ": queued / count,
        _FULL: (without_stream - empty_redis) / count,
        _COMPACTED: (_memory(stage) - empty_redis) / count,
        "Record that waits for the archiver, Redis": (with_stream - without_stream) / count,
    }


def _person(stage: Stage) -> dict[str, float]:
    count = stage.sizes.delivered
    settings = load_settings(environ=stage.ours(concurrency=1).environ)
    before = _memory(stage)
    with People(settings) as people:
        for number in range(count):
            addresses = {"email": f"u{number}@example.com", "sms": f"+49170{number:07}"}
            people.update(f"u{number}", **addresses, language="de", zone="Europe/Berlin")
    stage.redis.delete(log_key(settings.redis.prefix))  # as the archiver would
    return {"Person, Redis": (_memory(stage) - before) / count}


def _add_letters(store: DeadLetterStore, count: int) -> None:
    """Each has one failed attempt, a template and a label."""
    now = datetime.now(UTC)
    attempt = {"generation": 1, "attempt": 1, "at": now.isoformat(), "provider": "gateway"}
    attempt |= {"outcome": "permanent", "reason": "refused", "code": "21211", "ms": 80}
    for start in range(0, count, _LETTERS_PER_WRITE):
        envelopes = (
            Envelope(notification=text(str(uuid4())).evolve(template="code", labels={"team": "a"}))
            for _ in range(min(_LETTERS_PER_WRITE, count - start))
        )
        store.add([from_envelope(e, Reason.REFUSED, "refused", [attempt], now) for e in envelopes])


def _growth(store: DeadLetterStore, write: Callable[[], object]) -> int:
    def size() -> int:
        with store.reading() as connection:
            return int(connection.exec_driver_sql(_SIZE_QUERIES[store.dialect]).scalar_one())

    before = size()
    write()
    return size() - before


def _memory(stage: Stage) -> int:
    return int(stage.redis.info("memory")["used_memory"])


def _disk(folder: Path) -> int:
    return sum(each.stat().st_size for each in folder.rglob("*") if each.is_file())

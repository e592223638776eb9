"""One run of the archiver, which writes a backlog of records from Redis into an archive."""

import json
import time
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime
from typing import Final
from uuid import uuid4

from benching.children import Child, ending, python
from benching.meters import cpu_seconds
from benching.stage import Stage
from benching.values import Figure, Run, Unlike
from benching.waiting import until
from benching.work import RECIPIENT
from notify import Notification, load_settings
from notify.core.message import Envelope
from notify.core.outcomes import Accepted
from notify.stores import Stores
from notify.stores.ledger.claims import Claimed, ClaimTerms
from notify.stores.ledger.scripts import STREAM

_SECONDS: Final = 120.0


def record_backlog(stage: Stage, url: str) -> Run:
    """Runs the archiver on the archive at ``url``, which must be empty.

    Other contestants flush Redis. With a used archive, the archiver would notice that loss, and
    restore the ledger while it is measured.
    """
    environ = stage.ours(concurrency=1).environ | {"NOTIFY_ARCHIVE_URL": url}
    settings = load_settings(environ=environ)
    count, stream = stage.sizes.recorded, f"{settings.redis.prefix}:{STREAM}"
    with Stores(settings) as stores:
        _fill(stage, stores, stream, count)
        archiver = Child(python("notify", "archiver"), environ, stage.new_file("log"))
        with ending([archiver]):
            rate, cpu = _follow(archiver, lambda: count - stage.redis.xlen(stream), count)
        with stores.database.reading() as connection:
            found = connection.exec_driver_sql("SELECT count(*) FROM notifications").scalar()
    if found != count:
        raise Unlike(f"the archive has {found} records instead of {count}")
    return Run(
        figures=(
            Figure(name="Rate", unit="per second", value=rate),
            Figure(name="CPU", unit="µs each", value=cpu * 1e6),
        )
    )


def _fill(stage: Stage, stores: Stores, stream: str, count: int) -> None:
    """Adds copies of a real entry, with random ids, recipients and providers' ids."""
    redis, now = stage.redis, datetime.now(UTC)
    sms = Notification(
        channel="sms", recipient=RECIPIENT, body="x", template="code", labels={"team": "shop"}
    )
    envelope = Envelope(notification=sms, first_queued=now)
    terms = ClaimTerms(lease=60, retention=60, resend_unknown=False, first_delay=1)
    claim = stores.ledger.claim(envelope, "bench", terms)
    assert isinstance(claim, Claimed)
    acceptance = Accepted(provider="gateway", provider_id="id")
    stores.ledger.record_sent(
        sms.id,
        claim,
        content_hash=sms.content_hash,
        acceptance=acceptance,
        retention=60,
        envelope=envelope,
    )
    ((_, fields),) = redis.xrevrange(stream, count=1)
    redis.delete(stream)
    values = json.loads(fields[b"r"])
    with closing(redis.pipeline(transaction=False)) as pipeline:
        for _ in range(count):
            values[0], values[6], values[12] = f"shop:{uuid4()}", uuid4().hex, uuid4().hex
            values[7] += 0.0001
            pipeline.xadd(stream, {"r": json.dumps(values), "h": ""})
        pipeline.execute()


def _follow(archiver: Child, moved: Callable[[], int], count: int) -> tuple[float, float]:
    """Returns the rate and the CPU seconds for a record, from the first commit to the last."""

    def after(least: int) -> tuple[int, float, float]:
        def reached() -> bool:
            archiver.check()
            return moved() >= least

        until(reached, f"{least} records in the archive", _SECONDS)
        return moved(), time.monotonic(), cpu_seconds([archiver.pid])

    records, seconds, cpu = (b - a for a, b in zip(after(1), after(count), strict=True))
    if not records:
        raise Unlike("all records were written at once: too few to measure")
    return records / seconds, cpu / records

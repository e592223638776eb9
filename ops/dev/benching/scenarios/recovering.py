"""The time and the memory that ``notify recover`` takes after RabbitMQ has lost a backlog."""

import time
from contextlib import closing
from datetime import UTC, datetime
from typing import Final

from benching.children import ending
from benching.meters import Sampler, memory_mb
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run, Unlike
from benching.work import ids, text
from notify import load_settings
from notify.archiver.mover import move_waiting
from notify.core.message import Envelope
from notify.stores import Stores
from notify.stores.ledger import Claimed, NextStep
from notify.stores.ledger.admissions import Admission
from notify.stores.ledger.claims import ClaimTerms
from tests.support.archive.postgres import PostgresServer

_TERMS: Final = ClaimTerms(lease=60, retention=86400)
_RETRY: Final = NextStep(do="delay", seconds=60)
_SECONDS: Final = 1800.0


def run(stage: Stage) -> Findings:
    runs, aims = {}, list[Aim]()
    counts = stage.sizes.waiting_runs // 10, stage.sizes.waiting_runs
    for archive in ("SQLite", "PostgreSQL"):
        few, many = names = [f"{count:,} lost, {archive}" for count in counts]
        for name, count in zip(names, counts, strict=True):
            if archive == "SQLite":
                runs[name] = (
                    _recover(stage, count, f"sqlite:///{stage.new_file('lost.sqlite3')}"),
                )
                continue
            with closing(PostgresServer()) as server:
                runs[name] = (_recover(stage, count, server.url("postgres")),)
        aims += (
            Aim(of=many, to=few, most=12),
            Aim(of=f"{many}: Memory", to=f"{few}: Memory", most=1.2),
        )
    return Findings(runs=runs, aims=tuple(aims))


def _recover(stage: Stage, count: int, archive: str) -> Run:
    stage.reset()
    ours = stage.ours(concurrency=1)
    ours.environ["NOTIFY_ARCHIVE_URL"] = archive
    ours.declare()
    with Stores(load_settings(environ=ours.environ)) as stores:
        _fill(stores, count)
    begun = time.monotonic()
    with (
        ending([ours.start("recover", "--lost-before", "now", "--yes")]) as (child,),
        Sampler(lambda: memory_mb([child.pid]), 0.1) as memory,
    ):
        child.wait(_SECONDS)
    seconds = time.monotonic() - begun
    if (lost := child.text().count("end_lost ")) != count:
        raise Unlike(f"{lost} of {count} were reported as lost")
    return Run(
        figures=(
            Figure(name="Time", unit="s", value=seconds),
            Figure(name="Memory", unit="MB", value=memory.peak),
        )
    )


def _fill(stores: Stores, count: int) -> None:
    """Half of them were only accepted, and the others wait for a retry."""
    for number, sms in enumerate(map(text, ids(count))):
        if number % 2:
            note = Admission(
                id=sms.id,
                content_hash=sms.content_hash,
                channel=sms.channel,
                priority=sms.priority,
                at=datetime.now(UTC),
                kept=_TERMS.retention,
            )
            stores.admissions.settle([(note, True)])
            continue
        envelope = Envelope(notification=sms)
        claim = stores.ledger.claim(envelope, "worker", _TERMS)
        assert isinstance(claim, Claimed)
        stores.ledger.record_next_step(
            sms.id, claim, attempt=None, step=_RETRY, retention=_TERMS.retention, envelope=envelope
        )
    move_waiting(stores.stream, stores.database)

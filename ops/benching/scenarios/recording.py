"""The record: the same worker with ``archive.keep_sent`` as shipped, and with 0."""

from contextlib import closing
from typing import Final

from benching.deliveries import Place, deliver, refill
from benching.ours import READY
from benching.rounds import Contestant, alternate
from benching.stage import Stage
from benching.values import Aim, Findings, Run, Unlike
from notify.ledger import SharedRedis
from notify.ledger.stream import RecordStream

ON: Final = "notify, record on"
OFF: Final = "notify, record off"


def _contestant(stage: Stage, record: bool) -> Contestant:
    ours, count = stage.ours(concurrency=stage.sizes.threads, record=record), stage.sizes.delivered

    def one_round(number: int) -> Run:
        prefix, place = f"record-{record:d}-{number}", Place(url=stage.url)
        refill(ours, stage.url, count)
        found = deliver(stage, count, place, lambda: [ours.worker(prefix=prefix)], ready=READY)
        with closing(SharedRedis(stage.servers.redis_url)) as redis:
            written = len(RecordStream(redis, prefix=prefix))
        if written < count if record else written:
            raise Unlike(f"{written} records were written for {count} texts")
        return found

    return Contestant(name=ON if record else OFF, run=one_round)


def run(stage: Stage) -> Findings:
    runs = alternate([_contestant(stage, True), _contestant(stage, False)], stage.sizes.rounds)
    return Findings(runs=runs, aims=(Aim(of=ON, to=OFF, least=0.9),))

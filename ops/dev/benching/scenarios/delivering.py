"""One worker against the baselines, with a slow gateway and with a replica; and the archiver."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from typing import Final

from benching.checkouts import Checkout
from benching.children import Child, ending
from benching.comparing import each_once
from benching.deliveries import Place, deliver, fill, refill
from benching.gateway import FAST, SLOW
from benching.ours import READY, Ours
from benching.peers.starting import Peers
from benching.recording import record_backlog
from benching.rounds import Contestant, alternate, shown
from benching.saying import say
from benching.stage import Stage
from benching.turns import compare_in_turns, let_run, paused, take_turns
from benching.values import Aim, Findings, Run
from benching.work import ids
from tests.support.archive.postgres import PostgresServer

OURS: Final = "Worker"
CELERY: Final = "Celery task"
DRAMATIQ: Final = "dramatiq task"
FLOOR: Final = "Floor"
SLOW_GATEWAY: Final = "Worker, 200 ms gateway"
REPLICA: Final = "Worker, Redis replica"
SQLITE: Final = "Archiver, SQLite"
POSTGRESQL: Final = "Archiver, PostgreSQL"
AIMS: Final = (
    Aim(of=OURS, to=CELERY, least=5),
    Aim(of=OURS, to=DRAMATIQ, least=4),
    Aim(of=f"{OURS}: CPU", to=f"{FLOOR}: CPU"),
    Aim(of=SLOW_GATEWAY, to=OURS, least=0.8),
    Aim(of=REPLICA, to=OURS, least=0.8),
    Aim(of=SQLITE, to=OURS, least=4),
    Aim(of=POSTGRESQL, to=OURS, least=4),
    Aim(of=f"{SLOW_GATEWAY}: Peak memory", most=120),
)
_SENT: Final = '"event":"sent"'


class Deliveries:
    """Each method fills a queue, starts one process, and watches the gateway."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._theirs = stage.ours(concurrency=1)
        self._theirs.environ["NOTIFY_BROKER_URLS"] = stage.peers_url
        self._peers = Peers(stage, stage.ours(concurrency=1))

    def ours(self, concurrency: int, gateway: str = FAST) -> Run:
        stage = self._stage
        ours, count = stage.ours(concurrency=concurrency), stage.sizes.delivered
        stage.redis.flushall()
        refill(ours, stage.url, count)
        start = partial(ours.worker, prefix="deliver", url=stage.gateway.url(gateway))
        return deliver(stage, count, Place(url=stage.url), lambda: [start()], ready=READY)

    def with_replica(self, concurrency: int) -> Run:
        self._stage.redis.flushall()
        with self._stage.replica():
            return self.ours(concurrency)

    def celery(self, threads: int) -> Run:
        count = self._stage.sizes.delivered_by_baselines
        return self._from_our_messages(count, partial(self._peers.celery, threads))

    def floor(self, concurrency: int) -> Run:
        count = self._stage.sizes.delivered
        return self._from_our_messages(count, partial(self._peers.floor, concurrency))

    def _from_our_messages(self, count: int, start: Callable[[], Child]) -> Run:
        """Measures a baseline that reads the messages which Notify publishes."""
        stage = self._stage
        stage.redis.flushall()
        refill(self._theirs, stage.peers_url, count)
        return deliver(stage, count, Place(url=stage.peers_url), lambda: [start()])

    def dramatiq(self, threads: int) -> Run:
        stage, count = self._stage, self._stage.sizes.delivered_by_baselines
        stage.redis.flushall()
        place = Place(url=stage.peers_url, queue=self._peers.fill_dramatiq(count))
        return deliver(stage, count, place, lambda: [self._peers.dramatiq(threads)])


def _best(name: str, measure: Callable[[int], Run], candidates: Sequence[int]) -> int:
    """Tries each concurrency once, and returns the fastest."""
    if len(candidates) == 1:
        return candidates[0]
    rates = {}
    for concurrency in candidates:
        trial = measure(concurrency)
        say(f"  {name}, concurrency {concurrency}: {shown(trial)}")
        rates[concurrency] = trial.figures[0].value
    return max(rates, key=lambda each: rates[each])


def _sender(name: str, measure: Callable[[], Run]) -> Contestant:
    """The counts differ between senders. Each has been checked, and the requests are compared."""

    def run(_number: int) -> Run:
        found = measure()
        return replace(found, facts={**found.facts, "count": "all", "ids": "each once"})

    return Contestant(name=name, run=run)


def _record_in_sqlite(stage: Stage, _number: int) -> Run:
    return record_backlog(stage, f"sqlite:///{stage.new_file('archive.sqlite3')}")


def _record_in_postgresql(stage: Stage, server: PostgresServer, _number: int) -> Run:
    with server.database(empty=True) as url:
        return record_backlog(stage, url)


def _share_one_queue(stage: Stage, checkouts: Sequence[Checkout]) -> list[Run]:
    """Returns the results of a worker of each checkout. Each SMS must arrive once."""
    concurrency, count = stage.sizes.concurrencies[0], stage.sizes.shared
    with stage.ours(concurrency=1).client() as client:
        fill(client, count, probes=0)
    sites = [stage.ours(concurrency=concurrency, checkout=each) for each in checkouts]
    return deliver_in_turns(stage, {f"deliver-{n}": each for n, each in enumerate(sites)}, count)


def deliver_in_turns(stage: Stage, sites: Mapping[str, Ours], count: int) -> list[Run]:
    """Lets a worker of each site, by its prefix in Redis, take turns on the filled queue."""
    watch, workers = stage.gateway.begin(), list[Child]()

    def sent() -> list[int]:
        return [worker.text().count(_SENT) for worker in workers]

    with ExitStack() as stack:
        for prefix, site in sites.items():
            workers += stack.enter_context(ending([site.worker(prefix=prefix)]))
            workers[-1].until_said(READY)
            stack.enter_context(paused(workers[-1]))
        # The first messages open connections, and load code.
        take_turns(workers, let_run, lambda: min(sent()) >= count // 30)
        before = sent()
        usages = take_turns(
            workers, let_run, lambda: watch.count() >= count and sum(sent()) >= count
        )
    each_once((hit.id for hit in watch.hits()), ids(count), "at the gateway")
    counts = zip(usages, before, sent(), strict=True)
    return [usage.run_of(end - start) for usage, start, end in counts]


def compare(here: Stage, there: Stage) -> Findings:
    return compare_in_turns(OURS, _share_one_queue, {"bf9d42e9": 0.85}, here, there)


def run(stage: Stage) -> Findings:
    who, sizes = Deliveries(stage), stage.sizes
    ours = _best(OURS, who.ours, sizes.concurrencies)
    celery = _best(CELERY, who.celery, sizes.baseline_threads)
    dramatiq = _best(DRAMATIQ, who.dramatiq, sizes.baseline_threads)
    with closing(PostgresServer()) as postgresql:
        archivers = {
            SQLITE: partial(_record_in_sqlite, stage),
            POSTGRESQL: partial(_record_in_postgresql, stage, postgresql),
        }
        contestants = [
            _sender(OURS, partial(who.ours, ours)),
            _sender(CELERY, partial(who.celery, celery)),
            _sender(DRAMATIQ, partial(who.dramatiq, dramatiq)),
            _sender(FLOOR, partial(who.floor, ours)),
            _sender(SLOW_GATEWAY, partial(who.ours, sizes.in_flight, SLOW)),
            _sender(REPLICA, partial(who.with_replica, ours)),
            *(Contestant(name=name, run=each, compared=False) for name, each in archivers.items()),
        ]
        runs = alternate(contestants, sizes.rounds)
    note = (
        f"The best concurrency was {ours} for the worker, {celery} for Celery and {dramatiq} for"
        f" dramatiq. The floor has the worker's. With the 200 ms gateway it is {sizes.in_flight}."
    )
    return Findings(runs=runs, aims=AIMS, notes=(note,))

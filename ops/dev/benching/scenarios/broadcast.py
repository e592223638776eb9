"""A large broadcast: its CPU time against single runs, its memory, and how it delays others."""

import time
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from itertools import cycle
from math import ceil
from statistics import median
from typing import Any, Final

from benching.brokers import depth, purge
from benching.children import ending
from benching.deliveries import SECONDS, first_hits
from benching.gateway import FLUSH, Watch, pace
from benching.meters import Sampler, cpu_seconds, memory_mb
from benching.ours import READY, Ours
from benching.rounds import Contestant, alternate
from benching.saying import say
from benching.scenarios.people import KEYS, WORKFLOW, with_people
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from benching.work import TEXT, publish_all
from notify import load_settings
from notify.core.directory.person import person_key
from notify.stores import Stores
from notify.stores.directory.people import PersonUpdate

SINGLY: Final = "Runs sent singly"
BROADCAST: Final = "One broadcast"
_SMALL: Final = 20
_URGENT, _NORMAL, _FEW = "Urgent run", "Normal run", f"Broadcast to {_SMALL}"
_VARIABLES: Final = {"text": TEXT.strip()}
_BULK: Final = ("notify.person.bulk", "notify.sms.bulk")
# The slowest rate, per second, at which runs are expected to be evaluated.
_SLOWEST: Final = 50
_TIMED_PER_SECOND: Final = 10
# A round takes about 25 minutes, so there are a third as many as in other scenarios.
_FEWER_ROUNDS: Final = 3


def run(stage: Stage) -> Findings:
    ours, sizes = with_people(stage), stage.sizes
    people = [f"p{number}" for number in range(sizes.subscribers)]
    with Stores(load_settings(environ=ours.environ)) as stores:
        updates = (
            PersonUpdate(key=person_key(id), id=id, fields={"sms": f"+49170{number:08d}"})
            for number, id in enumerate(people)
        )
        stores.people.update_many(updates, by="bench")
        _subscribe(stores, "all", people)
        _subscribe(stores, "few", people[:_SMALL])
        contestants = [
            Contestant(name=name, run=partial(_cost, stage, ours, people, name), compared=False)
            for name in (SINGLY, BROADCAST)
        ]
        runs = alternate(contestants, ceil(sizes.rounds / _FEWER_ROUNDS))
        counts = {f"{n:,} subscribers": n for n in (sizes.imported // 100, sizes.imported)}
        runs |= {name: (_memory(stage, ours, stores, n),) for name, n in counts.items()}
        runs |= _latencies(stage, ours)
    small, large = counts
    aims = (
        Aim(of=BROADCAST, to=SINGLY, most=1.25),
        Aim(of=f"{BROADCAST}: Worker's CPU", to=f"{SINGLY}: Worker's CPU", most=1.25),
        Aim(of=large, to=small, most=1.2),
        *(Aim(of=f"{each}, during it", to=each, most=2) for each in (_URGENT, _NORMAL, _FEW)),
    )
    note = (
        f"The broadcast reaches {len(people):,} people. Memory is watched for at most as many runs,"
        " which are skipped."
    )
    return Findings(runs=runs, aims=aims, notes=(note,))


def _subscribe(stores: Stores, topic: str, people: Iterable[str]) -> None:
    stores.topics.change(((topic, id, True) for id in people), by="bench")


def _cost(stage: Stage, ours: Ours, people: list[str], name: str, number: int) -> Run:
    """The CPU time of the application and one worker with all channels, and of the latter alone."""
    count, begun = len(people), time.process_time()
    with ours.client() as client:
        if name == BROADCAST:
            client.broadcast(WORKFLOW, _VARIABLES, topics=["all"], priority="bulk")
        else:
            render = partial(client.render, WORKFLOW, _VARIABLES, channel="person", priority="bulk")
            publish_all(client, (render(recipient=id) for id in people))
    sending, watch = time.process_time() - begun, stage.gateway.begin()
    with ending([ours.worker("normal", prefix=KEYS)]) as (worker,):
        worker.until_said(READY)
        before = cpu_seconds(worker.pids)
        until(lambda: watch.count() >= count, f"{count} SMS", SECONDS + count / _SLOWEST, every=0.1)
        used = cpu_seconds(worker.pids) - before
    if len({hit.id for hit in watch.hits()}) != watch.count() or watch.count() != count:
        raise Broken(f"{name}: not everybody has got one SMS")
    return Run(
        figures=(
            Figure(name="CPU", unit="µs each", value=(sending + used) / count * 1e6),
            Figure(name="Worker's CPU", unit="µs each", value=used / count * 1e6),
            Figure(name="Rate", unit="per second", value=pace(first_hits(watch), 0, count)),
        )
    )


def _memory(stage: Stage, ours: Ours, stores: Stores, count: int) -> Run:
    """The worker's peak, and the longest queue of runs, during a broadcast to strangers."""
    say(f"  subscribing {count:,} people")
    topic, watched = f"strangers-{count}", min(count, stage.sizes.subscribers)
    _subscribe(stores, topic, (f"s{number}" for number in range(count)))
    category = ours.config / "templates" / WORKFLOW / "workflow.toml"
    original = category.read_text(encoding="utf-8")
    with (ours.config / "categories.toml").open("a", encoding="utf-8") as file:
        file.write(f'\n[{topic}]\ntitle = "Nobody has opted in"\ndefault = false\n')
    category.write_text(original.replace("orders", topic), encoding="utf-8")
    try:
        with ending([ours.worker("normal", prefix=KEYS)]) as (worker,), ours.client() as client:
            worker.until_said(READY)
            id, pids = client.broadcast(WORKFLOW, _VARIABLES, topics=[topic]), worker.pids

            def has_passed() -> bool:
                progress = stores.fan_outs.get(id)
                return progress is not None and progress.published >= watched

            with (
                Sampler(lambda: memory_mb(pids), 0.2) as memory,
                Sampler(lambda: depth(stage.vhost(), _BULK[0]), 0.5) as queued,
            ):
                until(has_passed, f"{watched} runs", SECONDS + watched / _SLOWEST, every=0.2)
    finally:
        category.write_text(original, encoding="utf-8")
        purge(stage.vhost(), *_BULK, "notify.person.normal")
    return Run(
        figures=(
            Figure(name="Worker's memory", unit="MB", value=memory.peak),
            Figure(name="Longest queue", unit="runs", value=queued.peak),
        )
    )


def _latencies(stage: Stage, ours: Ours) -> dict[str, tuple[Run, ...]]:
    try:
        with ending(ours.worker(name, prefix=KEYS) for name in ("urgent", "normal")) as workers:
            for worker in workers:
                worker.until_said(READY)
            _time_others(stage, ours, stage.gateway.begin(), "warm-up")
            alone = _time_others(stage, ours, stage.gateway.begin(), "alone")
            watch = stage.gateway.begin()
            with ours.client() as client:
                id = client.broadcast(WORKFLOW, _VARIABLES, topics=["all"], priority="bulk")
            started = stage.sizes.subscribers // 20
            until(lambda: watch.count() >= started, f"{started} SMS of the broadcast", SECONDS)
            begun = time.time()
            during = _time_others(stage, ours, watch, "during")
            ended = time.time()
            time.sleep(2 * FLUSH)
            sent = sum(begun <= hit.at < ended for hit in watch.hits() if hit.id.startswith(id))
    finally:
        purge(stage.vhost(), *_BULK)
    rate = Figure(name="Rate", unit="per second", value=sent / (ended - begun))
    found = alone | {f"{name}, during it": runs for name, runs in during.items()}
    return found | {f"{BROADCAST}, beside these": (Run(figures=(rate,)),)}


def _time_others(stage: Stage, ours: Ours, watch: Watch, prefix: str) -> dict[str, tuple[Run, ...]]:
    """Sends the three kinds in turn, and times each until its last SMS is at the gateway."""
    sent: dict[str, tuple[str, float]] = {}
    count = 3 * max(1, round(stage.sizes.urgent_seconds * _TIMED_PER_SECOND / 2))
    with ours.client() as client:
        for number, kind in zip(range(count), cycle((_URGENT, _NORMAL, _FEW)), strict=False):
            time.sleep(1 / _TIMED_PER_SECOND)
            fields: dict[str, Any] = {"id": f"{prefix}-{number}"}
            fields["priority"] = "urgent" if kind == _URGENT else "normal"
            sent[fields["id"]] = kind, time.time()
            if kind == _FEW:
                client.broadcast(WORKFLOW, _VARIABLES, topics=["few"], **fields)
            else:
                client.send_to("p0", WORKFLOW, _VARIABLES, **fields)
    arrived = defaultdict[str, list[float]](list)

    def all_arrived() -> bool:
        for hit in watch.new_hits():
            arrived[hit.id.partition(":")[0]].append(hit.at)
        return all(len(arrived[id]) >= (_SMALL if k == _FEW else 1) for id, (k, _) in sent.items())

    until(all_arrived, "the timed SMS at the gateway", SECONDS, every=0.2)
    waits = defaultdict[str, list[float]](list)
    for id, (kind, at) in sent.items():
        waits[kind].append((max(arrived[id]) - at) * 1000)
    return {kind: (_median_and_longest(found),) for kind, found in waits.items()}


def _median_and_longest(waits: list[float]) -> Run:
    figures = {"Median": median(waits), "Longest": max(waits)}
    return Run(
        figures=tuple(Figure(name=name, unit="ms", value=ms) for name, ms in figures.items())
    )

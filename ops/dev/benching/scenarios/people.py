"""Runs for people: their rate against a plain SMS, and urgent ones while many others wait."""

from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Final

from benching.brokers import depth, purge
from benching.children import ending
from benching.comparing import each_once
from benching.deliveries import SECONDS, first_hits
from benching.gateway import pace
from benching.meters import cpu_seconds
from benching.ours import READY, Ours
from benching.rounds import Contestant, alternate
from benching.saying import say
from benching.scenarios.urgent import measure_latency
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from benching.work import RECIPIENT, TEXT, ids, publish_all, text
from notify import Notification, People, load_settings
from notify.stores.broker.topology import delay_queue

PLAIN: Final = "Plain SMS"
ONE_STEP: Final = "One-step run"
NONE_WAITING: Final = "Urgent run, none waiting"
MANY_WAITING: Final = "Urgent run, many waiting"
AIMS: Final = (
    Aim(of=ONE_STEP, to=PLAIN, least=0.4),
    Aim(of=f"{MANY_WAITING}: Median", to=f"{NONE_WAITING}: Median", most=1.5),
    Aim(of=MANY_WAITING, to=NONE_WAITING, most=2),
)
KEYS: Final = "people"
_AWAKE, _ASLEEP = "awake", "asleep"
WORKFLOW: Final = "parcel"
_FILES: Final = {
    "channels/person.toml": "queues.urgent.concurrency = {0}\nqueues.normal.concurrency = {0}\n",
    f"templates/{WORKFLOW}/workflow.toml": 'category = "orders"\nsteps = [{{ send = ["sms"] }}]\n',
    f"templates/{WORKFLOW}/template.toml": (
        'description = "One SMS."\n[variables.text]\ntype = "line"\nsample = "Hello"\n'
    ),
    f"templates/{WORKFLOW}/sms.txt": "{{{{ text }}}}",
}
# The slowest rate, per second, at which the waiting runs are expected to reach their delay queue.
_SLOWEST: Final = 50
# A round takes only seconds, so a change in the machine's speed can move its ratio by a tenth.
_MORE_ROUNDS: Final = 3


def run(stage: Stage) -> Findings:
    ours = with_people(stage)
    contestants = _contestants(stage, ours)
    runs = alternate(contestants, _MORE_ROUNDS * stage.sizes.rounds) | _latencies(stage, ours)
    note = f"Quiet hours hold {stage.sizes.waiting_runs:,} runs while many are waiting."
    return Findings(runs=runs, aims=AIMS, notes=(note,))


def own(stage: Stage) -> list[Contestant]:
    return _contestants(stage, with_people(stage))


def _contestants(stage: Stage, ours: Ours) -> list[Contestant]:
    return [
        Contestant(
            name=name,
            run=partial(_throughput, stage, ours, make),
            compared=False,
            targets={"e0a0585f": most},
        )
        for name, make, most in ((PLAIN, text, 1.0), (ONE_STEP, _run, 0.92))
    ]


def _run(id: str, priority: str = "normal", person: str = _AWAKE) -> Notification:
    """A run that sends the same SMS as ``text``."""
    return Notification(
        channel="person",
        recipient=person,
        id=id,
        priority=priority,
        template=WORKFLOW,
        data={"text": TEXT.strip()},
    )


def with_people(stage: Stage) -> Ours:
    """Returns a configuration with the channel ``person``, and stores two people."""
    concurrency = stage.sizes.concurrencies[0]
    ours = stage.ours(concurrency=concurrency)
    for name, content in _FILES.items():
        path = ours.config / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(content.format(concurrency), encoding="utf-8")
    ours.environ["NOTIFY_REDIS_PREFIX"] = KEYS
    ours.declare()
    now = datetime.now(UTC)
    night = f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=9):%H:%M}"
    with People(load_settings(environ=ours.environ)) as people:
        people.put(_AWAKE, sms=RECIPIENT)
        people.put(_ASLEEP, sms=RECIPIENT, zone="UTC", quiet=night)
    return ours


def _publish(ours: Ours, notifications: Iterable[Notification]) -> None:
    with ours.client() as client:
        publish_all(client, notifications)


def _throughput(stage: Stage, ours: Ours, make: Callable[[str], Notification], number: int) -> Run:
    """One worker with all channels empties a full queue.

    It may route runs faster than it sends their SMS, so the rate covers the first SMS to the last.
    """
    count = stage.sizes.runs
    wanted = list(ids(count, f"{make.__name__.strip('_')}-{number}-"))
    _publish(ours, map(make, wanted))
    watch = stage.gateway.begin()
    with ending([ours.worker("normal", prefix=KEYS)]) as (worker,):
        worker.until_said(READY)
        before = cpu_seconds(worker.pids)
        until(lambda: watch.count() >= count, f"{count} SMS at the gateway", SECONDS, every=0.1)
        used = cpu_seconds(worker.pids) - before
    each_once((hit.id.removesuffix(":sms") for hit in watch.hits()), wanted, "at the gateway")
    return Run(
        figures=(
            Figure(name="Rate", unit="per second", value=pace(first_hits(watch), 0, count)),
            Figure(name="CPU", unit="µs each", value=used / count * 1e6),
        )
    )


def _latencies(stage: Stage, ours: Ours) -> dict[str, tuple[Run, ...]]:
    """Times urgent runs before and after a normal worker has put many others to sleep."""
    count = stage.sizes.waiting_runs
    delays = load_settings(environ=ours.environ).broker.retry_delays
    longest = delay_queue("normal", delays[-1])

    def measure(prefix: str) -> tuple[Run, ...]:
        found = measure_latency(stage, ours, stage.gateway.begin(), prefix, _run)
        return (Run(figures=found.figures[:2]),)

    with ending(ours.worker(name, prefix=KEYS) for name in ("urgent", "normal")) as workers:
        for worker in workers:
            worker.until_said(READY)
        measure("warm-up-")  # or the first figures would include loading the workflow
        alone = measure("alone-")
        say(f"  holding {count:,} runs for quiet hours")
        try:
            _publish(ours, (_run(id, person=_ASLEEP) for id in ids(count, "waiting-")))
            seconds = SECONDS + count / _SLOWEST
            until(lambda: depth(stage.vhost(), longest) >= count, "all runs wait", seconds, every=1)
            beside_others = measure("beside-")
            if depth(stage.vhost(), longest) < count:
                raise Broken("runs stopped waiting while urgent ones were timed")
        finally:
            purge(stage.vhost(), "notify.person.normal", longest)
    return {NONE_WAITING: alone, MANY_WAITING: beside_others}

"""``notify drill``."""

import random
import time
from collections.abc import Collection, Iterator
from pathlib import Path

import click

from notify.cli.context import FAILED
from notify.local.demo import run_demo
from notify_drills.broadcast_run import run_broadcast_drill
from notify_drills.disaster.run import run_disaster_drill
from notify_drills.noisy_sender.run import run_noisy_sender_drill
from notify_drills.people_run import run_people_drill
from notify_drills.plan import (
    DRILLS,
    HEAVY_RATE,
    HOST_LOSS_RATE,
    HOST_LOSS_SECONDS,
    LONGEST_OUTAGE,
    NOISY_RATE,
    OUTAGE,
    PEOPLE_RATE,
    RATE,
    REPLAY_RATE,
    DrillPlan,
    FaultKind,
    Loss,
)
from notify_drills.report import DrillScreen
from notify_drills.run import run_drill

_SEEDS = 10_000
_MAX_HOST_LOSS_RATE = 1000
_DEMO = "demo"


@click.command()
@click.argument("name", type=click.Choice((_DEMO, *DRILLS)))
@click.option(
    "--count",
    type=click.IntRange(1, 1_000_000),
    help="Send this many notifications (default: 1800; 5000 in people; 50000 in outage-replay;"
    " in broadcast, to 2000 people; in noisy-sender, a broadcast to 5000).",
)
@click.option("--every", type=click.FloatRange(0.2), help="Wait this many seconds between faults.")
@click.option(
    "--rate",
    type=click.FloatRange(1.0),
    help=f"Publish this many per second (default: {RATE:g}; in provider-outage fewer"
    f" if publishing would end before the outage; in outage-replay the replay's rate,"
    f" {REPLAY_RATE:g}; in host-loss {HOST_LOSS_RATE:g}; in people {PEOPLE_RATE:g}; in receipts"
    f" and shard-loss {HEAVY_RATE:g}; in noisy-receiver {NOISY_RATE:g}).",
)
@click.option(
    "--outage",
    type=click.FloatRange(3.0, LONGEST_OUTAGE),
    help=f"In provider-outage, stop the provider for this many seconds (default: {OUTAGE:g}).",
)
@click.option("--seed", type=int, help="Repeat the faults of the run with this seed.")
@click.option(
    "--archive", help="In outage-replay and disaster, use the empty database at this URL."
)
@click.option(
    "--lose",
    type=click.Choice([each.value for each in Loss]),
    multiple=True,
    help="In disaster, destroy only this (default: each in turn). Can be repeated.",
)
@click.option(
    "--careless",
    is_flag=True,
    help="In disaster, let the operator make the mistakes that --seed chooses.",
)
@click.option(
    "--cluster",
    is_flag=True,
    help="Keep the ledger on a private Redis Cluster. A kill of Redis also strikes one primary.",
)
@click.option(
    "--stay", is_flag=True, help="After the demo, keep everything running, including the console."
)
@click.option("--json", "as_json", is_flag=True, help="Print the report as JSON.")
@click.option(
    "--data",
    type=click.Path(path_type=Path),
    default=Path("var/drill"),
    show_default=True,
    help="Keep data and logs in this directory.",
)
@click.pass_context
def drill(
    command: click.Context,
    /,
    name: str,
    count: int | None,
    every: float | None,
    rate: float | None,
    outage: float | None,
    seed: int | None,
    archive: str | None,
    lose: tuple[str, ...],
    careless: bool,
    cluster: bool,
    stay: bool,
    as_json: bool,
    data: Path,
) -> None:
    """Inject faults while notifications flow to a sandbox, and check that none is lost.

    Each drill counts what the sandbox received and what the archive has. It passes, with exit
    code 0, if nothing was lost, every duplicate or unknown outcome was in flight during a fault,
    and each notification has one record with its result. The report counts unknown outcomes by
    their reason. The defaults suit two idle cores; "timeout" usually means that the machine was too
    busy, so repeat the drill with a lower --rate.

    A notification that did not arrive fails the drill even if Notify reported it, unless the drill
    knows an excuse, such as a refusal or a cancellation. Unknown outcomes that the sandbox never
    saw are counted. Each fault excuses only as many of them as its workers can take at once.

    redis-restart ends with a power loss: Redis is killed and loses its last writes. 20 further SMS
    are accepted while it is down, and each must arrive once.

    receipts sends SMS through the HTTP API, and posts early, late, duplicate, contradictory and
    forged receipts while the API and the archiver are killed. Each SMS must end in the right state,
    with its callback and any suppression that is due.

    gateway-outage and provider-outage give SMS and email a second provider with its own sandbox. No
    SMS or email may be archived because the first provider is down. provider-outage stops the first
    provider once, for the duration of --outage, and allows no duplicates or unknown outcomes.
    Draining its connections takes up to eight seconds, even if --outage is shorter.

    noisy-receiver makes a tenth of the webhook endpoints ask for backoff, never respond, respond
    very slowly or disconnect. With a count of 720 or more, it also sends bursts to 30 URLs of one
    slow host, and of one whose responses never end. 99% of the notifications for all other
    endpoints must arrive within a second.

    noisy-sender has one application send SMS and email steadily, through one provider each. A
    second application sends to a refused country and from a refused address, then a campaign whose
    refusals are blamed on the account, and then broadcasts to 100 and 5000 people. The SMS
    provider queues what exceeds its rate. Each urgent message of the first application must leave
    its provider within 5 s. A normal one may also wait behind 40 SMS of a broadcast, or while its
    account is blamed. It takes about three minutes.

    outage-replay makes notifications fail for four reasons, then finds and replays those that
    failed because of an outage while urgent ones flow. The replay is killed halfway.

    people sends runs with fallbacks and digests while workers, RabbitMQ, Redis and the archiver are
    killed, templates are edited, devices move and people are erased. Each digest item must appear
    exactly once, and nobody who has opted out may receive anything.

    people-failover does the same on a Redis like a managed one, which has a replica but no
    append-only file. Its primary is cut off from the replica and killed, twice.

    broadcast sends broadcasts to overlapping topics, and kills a worker, RabbitMQ or Redis during
    each. Every person must get one email of each, and those who were excluded none. The last
    broadcast is cancelled, and must send nothing more.

    host-loss runs three hosts as network namespaces, each with RabbitMQ, Redis, a sentinel, workers
    and a beat. One host is killed and rebooted, and then another is partitioned. Urgent
    notifications must flow again within 30 s of the kill and 90 s of the partition. It takes four
    minutes, needs root, iproute2 and PostgreSQL, and does not change this machine's network.

    shard-loss keeps the ledger on a Redis Cluster with three primaries and their replicas, and runs
    three archivers on PostgreSQL. It kills a primary, cuts another off, moves slots and kills
    archivers. Meanwhile it cancels, opts out and follows changed_after. It allows no duplicates or
    unknown outcomes, and needs what host-loss needs.

    disaster lets notifications of every kind and sequences wait, takes a backup, and goes on
    sending, cancelling, acknowledging and erasing. Then it destroys a store, follows the runbook,
    kills "notify recover" halfway, and repeats the requests. Apart from the losses that the
    guarantees list, each notification and step must arrive once, and nothing that was stopped may
    arrive. Each of its five rounds takes two or three minutes. With --careless, there are no
    sequences, processes keep running or start early, steps are skipped, swapped or repeated, a
    queue is purged, and a second loss follows. That operator only does what Notify prints, and a
    round takes twice as long.

    demo injects no faults. It shows the main features in under a minute.
    """
    options = {"--count": count, "--every": every, "--rate": rate, "--outage": outage}
    others = {"--seed": seed, "--archive": archive, "--lose": lose or None}
    flags = {"--careless": careless, "--cluster": cluster, "--stay": stay}
    given = {option for option, value in (options | others).items() if value is not None}
    _refuse_unused(name, given | {flag for flag, is_set in flags.items() if is_set})
    if name == _DEMO:
        if stay and as_json:
            raise click.UsageError("give either --stay or --json")
        command.exit(0 if run_demo(data, as_json=as_json, stay=stay) else FAILED)
    chosen = DRILLS[name]
    if chosen.three_hosts:
        count = _host_loss_count(name, rate)
    if outage is not None and FaultKind.PROVIDER_OUTAGE not in chosen.kinds:
        raise click.UsageError("--outage is for provider-outage only")
    count = count or chosen.count
    lasts = OUTAGE if outage is None else outage
    plan = DrillPlan(
        name=name,
        count=count,
        every=every or chosen.every,
        rate=rate or chosen.rate(count, lasts),
        seed=random.randrange(_SEEDS) if seed is None else seed,
        run=f"{int(time.time()):x}",
        outage=lasts,
        archive=archive or "",
        cluster=cluster,
        careless=careless,
        losses=tuple(each for each in Loss if each in lose or not lose),
    )
    command.exit(0 if _run(plan, data, DrillScreen(as_json=as_json)) else FAILED)


def _refuse_unused(name: str, given: Collection[str]) -> None:
    for option in _unused_options(name):
        if option in given:
            raise click.UsageError(f"{option} is not for {name}")


def _unused_options(name: str) -> Iterator[str]:
    """Yields the options that would have no effect on this drill."""
    if name != "disaster":
        yield from ("--lose", "--careless")
    if name == _DEMO:
        yield from ("--count", "--rate", "--archive", "--cluster", "--every", "--outage", "--seed")
        return
    yield "--stay"
    chosen = DRILLS[name]
    if chosen.replayed:
        yield from ("--every", "--outage", "--seed")
    elif chosen.disaster:
        yield from ("--count", "--every", "--rate")
    else:
        yield "--archive"
    if chosen.broadcast or chosen.noisy_sender:
        yield from ("--every", "--rate")
    if chosen.three_hosts:
        yield from ("--count", "--every", "--cluster")


def _host_loss_count(name: str, rate: float | None) -> int:
    """Returns how many notifications fill the drill's fixed duration at this rate."""
    if rate is not None and not HOST_LOSS_RATE <= rate <= _MAX_HOST_LOSS_RATE:
        # With less traffic, the ordinary gap between two arrivals would look like a stall.
        raise click.UsageError(
            f"--rate must be from {HOST_LOSS_RATE:g} to {_MAX_HOST_LOSS_RATE} for {name}"
        )
    return round((rate or HOST_LOSS_RATE) * HOST_LOSS_SECONDS)


def _run(plan: DrillPlan, data: Path, screen: DrillScreen) -> bool:
    """Runs the drill, and returns whether it has passed."""
    if plan.drill.disaster:
        return run_disaster_drill(plan, data, screen)
    if plan.drill.noisy_sender:
        return run_noisy_sender_drill(plan, data, screen)
    if plan.drill.broadcast:
        return run_broadcast_drill(plan, data, screen)
    if plan.drill.people:
        return run_people_drill(plan, data, screen)
    return run_drill(plan, data, screen)

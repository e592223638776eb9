"""How full each queue is, how old its oldest message can be, and why its worker has paused."""

import time
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import Final

from notify.config import Settings
from notify.core.notification import PRIORITIES
from notify.core.time.times import utc
from notify.errors import BrokerUnavailable, LedgerUnavailable
from notify.stores import Stores, provision
from notify.stores.broker import topology
from notify.stores.broker.management import Management, QueueStatus
from notify.stores.broker.queues import count_queues
from notify.stores.directory.loss_watch import HOLD_REMEDY
from notify.stores.ledger import Ledger, LedgerHealth

# Above this share of Redis's memory limit somebody should look.
_MEMORY_ALARM: Final = 0.7
DOWN_REMEDY: Final = "free RabbitMQ's disk if it is full, then restart RabbitMQ"


@dataclass(frozen=True, kw_only=True, slots=True)
class QueueReport:
    """One row of ``notify queues``."""

    name: str
    exists: bool
    ready: int = 0
    unacknowledged: int = 0
    held_back: int = 0
    """Messages that are neither ready nor with a consumer: their dead lettering fails."""
    consumers: int = 0
    oldest_at_most: float | None = None
    """Seconds; None if the age is not known."""
    paused: str = ""
    """Why a worker has stopped consuming the queue."""

    @property
    def messages(self) -> int:
        return self.ready + self.unacknowledged + self.held_back


@dataclass(frozen=True, kw_only=True, slots=True)
class QueueOverview:
    """All queues ``at`` one time, with the alarms of RabbitMQ and Redis."""

    at: datetime
    exact: bool
    """Whether ready messages and consumers were counted then. All other numbers are RabbitMQ's
    statistics, which it renews every five seconds by default."""
    queues: list[QueueReport]
    alarms: list[str]

    @property
    def waiting(self) -> int:
        return backlog(self.queues)


def backlog(queues: list[QueueReport]) -> int:
    """Counts the notifications that are queued, being sent, or waiting for a retry."""
    return sum(each.messages for each in queues if each.name not in topology.ARCHIVER_QUEUES)


def down_queues(
    api: Management, settings: Settings, statuses: Mapping[str, QueueStatus]
) -> list[str]:
    """Returns the queues that are down, so that none is taken for one that lacks a worker.

    Raises ``ManagementUnavailable``.
    """
    consumed = {*topology.ARCHIVER_QUEUES, *(topology.work_queue(*e) for e in settings.queues())}
    stopped = api.stopped(consumed & statuses.keys())
    return [name for name, each in statuses.items() if each.is_down or name in stopped]


def read_queues(stores: Stores) -> QueueOverview:
    """Looks at all queues. Without Redis it lacks ages and pauses, and has an alarm instead.

    Raises ``ManagementUnavailable``.
    """
    settings = stores.settings
    with closing(Management(settings.broker)) as api:
        statuses, alarms = api.queues(), api.alarms()
        if down := down_queues(api, settings, statuses):
            alarms.append(f"{describe_down(down)}; {DOWN_REMEDY}")
    names = [queue.name for queue in provision.wanted(settings).queues if queue.name in statuses]
    broker, at = settings.broker, datetime.now(UTC)
    try:
        counts = count_queues(broker, names)
    except BrokerUnavailable as error:
        counts = {}
        alarms.append(str(error))
    for name, count in counts.items():
        statuses[name] = replace(statuses[name], ready=count.ready, consumers=count.consumers)
    try:
        ledger = stores.ledger
        paused = paused_queues(settings, ledger)
        reports = [
            replace(each, paused=paused.get(each.name, ""))
            for each in queue_reports(settings, statuses, ledger)
        ]
        alarms += ledger_alarms(ledger.health())
    except LedgerUnavailable as error:
        reports = queue_reports(settings, statuses, None)
        alarms.append(f"{error}; workers pause without Redis, and ages are not known")
    return QueueOverview(at=at, exact=bool(counts), queues=reports, alarms=alarms)


def describe_down(names: Sequence[str]) -> str:
    """Names the queues that are down in one short line."""
    if len(names) == 1:
        return f"the queue {names[0]} is down"
    return f"{len(names)} queues are down, such as {min(names)}"


def delay_queues(settings: Settings) -> dict[str, int]:
    """Returns the seconds of each delay queue by its name, the urgent ones first."""
    return {topology.delay_queue(p, s): s for p in PRIORITIES for s in settings.broker.retry_delays}


def queue_reports(
    settings: Settings, statuses: Mapping[str, QueueStatus], ledger: Ledger | None
) -> list[QueueReport]:
    """Reports on each queue of the topology, in its order.

    RabbitMQ cannot say when the head of a quorum queue was published. But messages leave in the
    order they came, so the head is no older than the message that left last, and the ledger, if
    there is one, knows that. Raises ``LedgerUnavailable``.
    """
    names = [queue.name for queue in provision.wanted(settings).queues]
    progress = ledger.progress(names) if ledger else {}
    now = ledger.now().timestamp() if ledger else time.time()
    delays = delay_queues(settings)
    reports = []
    for name in names:
        status = statuses.get(name)
        if status is None:
            reports.append(QueueReport(name=name, exists=False))
            continue
        age = None
        if status.ready and name in delays:
            age = float(delays[name])
        elif status.ready and name in progress:
            age = max(0.0, now - progress[name])
        reports.append(
            QueueReport(
                name=name,
                exists=True,
                ready=status.ready,
                unacknowledged=status.unacknowledged,
                held_back=status.held_back,
                consumers=status.consumers,
                oldest_at_most=age,
            )
        )
    return reports


def paused_queues(settings: Settings, ledger: Ledger) -> dict[str, str]:
    """Returns why workers have paused, such as ``{"notify.sms.normal": "twilio: breaker open"}``.

    Workers on all hosts note this in Redis, a second after they pause. A worker that has paused
    because it cannot write to Redis is therefore missing. Raises ``LedgerUnavailable``.
    """
    return ledger.pauses([topology.work_queue(*pair) for pair in settings.queues()])


def ledger_alarms(health: LedgerHealth) -> list[str]:
    """What is wrong with the ledger, one line each."""
    alarms = []
    if health.fill > _MEMORY_ALARM:
        alarms.append(f"Redis: {health.fill:.0%} of its memory is used; at 100% nothing is sent")
    for shard in health.shards:
        if shard.problem:
            alarms.append(f"Redis shard {shard.name}: {shard.problem}; its notifications wait")
        elif shard.health and shard.health.fill > _MEMORY_ALARM:
            alarms.append(
                f"Redis shard {shard.name}: {shard.health.fill:.0%} of its memory is used"
            )
    if health.has_unreviewed_loss and health.intact_since:
        alarms.append(
            f"Redis: a restore has lost keys before {utc(health.intact_since)} UTC; "
            f"at most {health.at_risk} later deliveries were repeats; run: {HOLD_REMEDY}"
        )
    return alarms

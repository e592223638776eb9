"""How full each queue is, and how old its oldest message can be."""

import time
from dataclasses import dataclass
from typing import Final

from notify.broker import topology
from notify.broker.management import Management
from notify.config import Settings
from notify.core.notification import PRIORITIES
from notify.delivery import provision
from notify.ledger import Ledger, LedgerHealth

# Above this share of Redis's memory limit somebody should look.
_MEMORY_ALARM: Final = 0.7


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


def queue_reports(settings: Settings, api: Management, ledger: Ledger | None) -> list[QueueReport]:
    """Reports on each queue of the topology, in its order.

    RabbitMQ cannot say when the head of a quorum queue was published. But messages leave in the
    order they came, so the head is no older than the message that left last, and the ledger, if
    there is one, knows that. Raises ``ManagementUnavailable`` and ``LedgerUnavailable``.
    """
    statuses = api.queues()
    names = [queue.name for queue in provision.wanted(settings).queues]
    progress = ledger.progress(names) if ledger else {}
    now = ledger.now().timestamp() if ledger else time.time()
    delays = {
        topology.delay_queue(p, s): s for p in PRIORITIES for s in settings.broker.retry_delays
    }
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
        alarms.append(f"Redis: {health.fill:.0%} of its memory is used; full, nothing is sent")
    if health.at_risk:
        alarms.append(
            f"Redis: keys were lost before {health.intact_since:%Y-%m-%d %H:%M:%S} UTC; "
            f"at most {health.at_risk} later deliveries were repeats"
        )
    return alarms

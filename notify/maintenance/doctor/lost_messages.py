"""Checks that what no worker has claimed yet is still in RabbitMQ."""

from collections import defaultdict
from typing import Final

from notify.config import Settings
from notify.config.platform import sqlite_file
from notify.errors import NotifyError
from notify.maintenance.doctor.checks import Finding, fine, note, warning
from notify.maintenance.recovery.evidence import LossEvidence
from notify.maintenance.recovery.possibly_lost import PossibleLosses, ending_command
from notify.stores import Stores

_CHECK: Final = "possibly-lost"
# The check scans Redis, so it leaves a large ledger to ``notify recover``.
_MAX_KEYS: Final = 2_000_000
_SECONDS: Final = 5.0
_TOO_LARGE: Final = "the ledger is too large to examine all of it here; run: notify recover"
_IDS_SHOWN: Final = 3


def check(settings: Settings) -> list[Finding]:
    """Checks that unclaimed notifications are still in RabbitMQ.

    Makes neither tables nor a file.
    """
    try:
        if (path := sqlite_file(settings.archive.url)) and not path.exists():
            return [note(_CHECK, "not looked at: this machine has no archive")]
        with Stores(settings, create_tables=False) as stores:
            return _findings(stores)
    except (NotifyError, OSError) as error:
        return [note(_CHECK, f"not looked at: {error}")]


def _findings(stores: Stores) -> list[Finding]:
    health = stores.ledger.health()
    if health.keys + sum(each.health.keys for each in health.shards if each.health) > _MAX_KEYS:
        return [note(_CHECK, _TOO_LARGE)]
    evidence = LossEvidence(
        stores=stores, now=stores.ledger.now(), queues=stores.queue_losses.read(), intact_since={}
    )
    losses, by_queue = PossibleLosses(evidence, seconds=_SECONDS), defaultdict(list)
    for each in losses:
        by_queue[each.queues[0]].append(each.id)
    findings = [
        warning(
            _CHECK,
            f"queue {queue} is empty, but no worker has seen {len(ids)} of its notifications,"
            f" which are possibly lost, such as {', '.join(sorted(ids)[:_IDS_SHOWN])};"
            f" if it was purged, run: {ending_command(evidence, [queue])}",
        )
        for queue, ids in sorted(by_queue.items())
    ]
    if losses.is_partial:
        findings.append(note(_CHECK, _TOO_LARGE))
    return findings or [fine(_CHECK, "no queued notification is missing from its queue")]

"""Checks of the ledger's cluster. Each shard also gets the checks of a single Redis."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from math import ceil
from typing import Final

from notify.config import Settings
from notify.errors import LedgerUnavailable
from notify.maintenance.doctor import redis_server
from notify.maintenance.doctor.checks import Finding, Severity, critical, note, unless_fine, warning
from notify.stores import Stores
from notify.stores.ledger.health import ShardHealth
from notify.stores.ledger.partitions import TAGS

_CHECK: Final = "ledger-shards"


def check(settings: Settings, go_live: bool) -> list[Finding]:
    """Checks each shard of the ledger's cluster.

    Raises ``LedgerUnavailable`` if the Redis of ``redis.url`` does not answer.
    """
    with Stores(settings) as stores:
        cluster, shards = stores.ledger.partitions.cluster, stores.ledger.health().shards
        findings = [
            replace(finding, message=f"shard {shard.name}: {finding.message}")
            for shard in shards
            if cluster
            for finding in _check_shard(settings, shard, cluster.url_of, len(shards), go_live)
        ]
    own = (each for each in findings if each.check.name == _CHECK)
    others = [each for each in findings if each.check.name != _CHECK]
    return unless_fine(_CHECK, own, f"all {len(shards)} shards answer") + others


def _check_shard(
    settings: Settings, shard: ShardHealth, url_of: Callable[[str], str], count: int, go_live: bool
) -> Iterator[Finding]:
    share = f"{len(shard.partitions)} of the {len(TAGS)} partitions"
    if shard.problem:
        yield critical(_CHECK, f"{shard.problem}; the notifications of {share} wait")
    if shard.health is None:
        return
    try:
        facts = redis_server.gather_server(settings, url_of(shard.name), shard.health)
    except LedgerUnavailable as error:
        yield critical(_CHECK, str(error))
        return
    if (facts.config or {}).get(redis_server.FULL_COVERAGE) == "yes":
        problem = "is yes, so that one shard's failure stops all; set it to no on every node"
        yield warning(_CHECK, f"{redis_server.FULL_COVERAGE} {problem}")
    if len(shard.partitions) > ceil(len(TAGS) / count):
        yield note(_CHECK, f"has {share}, which is more than its share")
    findings = [*redis_server.check(facts), *(redis_server.check_go_live(facts) if go_live else ())]
    # The waiting records are judged for the whole ledger.
    yield from (
        each
        for each in findings
        if each.severity > Severity.FINE and each.check.name != "redis-records"
    )

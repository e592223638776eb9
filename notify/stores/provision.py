"""Declares and checks what the configuration requires of RabbitMQ and Redis."""

from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Final

from notify.config import Settings
from notify.core.time.clock import site_now
from notify.errors import LedgerUnavailable
from notify.stores.broker import declare, reach, topology
from notify.stores.broker.management import Management
from notify.stores.broker.topology import Topology
from notify.stores.losses.queue_identities import adopt_identities, read_identities, with_identities
from notify.stores.redis_check import check_redis
from notify.stores.stores import Stores

_RECOVER: Final = "run: notify recover"
_UNRECORDED: Final = (
    "Redis does not answer, so the new queues could not be noted."
    f" If they replace lost ones, start Redis and {_RECOVER}"
)


def wanted(settings: Settings) -> Topology:
    """The topology for this configuration."""
    broker = settings.broker
    return topology.build(
        settings.queues(),
        broker.retry_delays,
        broker.delivery_limit,
        replies=settings.forwards_replies,
        content=settings.keeps_content,
    )


def declare_all(settings: Settings) -> str | None:
    """Creates the virtual host where missing, then exchanges, queues, bindings, policies.

    Returns a warning if queues were missing that may have had messages. Repeating it changes
    nothing. Raises ``TopologyMismatch`` for a queue that exists with other arguments,
    ``BrokerUnavailable`` and ``ManagementUnavailable``.
    """
    plan = wanted(settings)
    # Kept content is dispensable, so the loss of its queue needs no recovery.
    names = {queue.name for queue in plan.queues} - {topology.CONTENT}
    with closing(Management(settings.broker)) as api, Stores(settings) as stores:
        if not api.virtual_host_exists():
            api.create_virtual_host()
        for policy in plan.policies(api.version()):
            api.set_policy(policy)
        try:
            now = stores.ledger.now()
            missing, lost = _record_missing(names, api, stores)
        except LedgerUnavailable:
            missing = names - api.queues().keys()
            declare(settings.broker, with_identities(plan, missing, site_now()))
            return _UNRECORDED if missing else None
        with suppress(LedgerUnavailable):
            stores.ledger.mark()
        declare(settings.broker, with_identities(plan, missing, now))
        with suppress(LedgerUnavailable):
            lost.update(adopt_identities(read_identities(api), stores.queue_losses))
            stores.queue_losses.record_declared(names)
    return f"{len(lost)} queues were missing, with their messages; {_RECOVER}" if lost else None


def _record_missing(names: set[str], api: Management, stores: Stores) -> tuple[set[str], set[str]]:
    """Notes which queues have existed and are gone, before declaring them hides that.

    Returns all missing queues, and those among them.
    """
    # In this order, a queue that somebody else is declaring for the first time is no loss.
    declared = stores.queue_losses.declared()
    missing = names - api.queues().keys()
    lost = missing & declared
    # 0.4 and earlier stored no list. If such a site has had notifications, it has had queues.
    if not declared and missing == names and stores.ledger.has_entries():
        lost = missing
    if lost:
        stores.queue_losses.mark_lost(lost)
    return missing, lost


def check_services(settings: Settings, queues: Sequence[tuple[str, str]]) -> Settings:
    """Checks RabbitMQ and Redis for the worker of these queues (channel and priority).

    Returns the settings with a broker that answers moved to the front. Raises ``TopologyMismatch``
    with the differences of the topology, ``ConfigError`` with those of Redis's settings, and
    ``Unavailable`` if a server does not answer.
    """
    broker = settings.broker
    with closing(Management(broker)) as api:
        api.require(topology.build(queues, broker.retry_delays, broker.delivery_limit))
    broker = reach(broker)
    check_redis(settings)
    return settings.model_copy(update={"broker": broker})

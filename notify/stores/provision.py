"""Creates the RabbitMQ topology that the configuration needs, and checks the servers.

The topology is the set of exchanges, queues, bindings and policies. ``declare_all`` creates it. If
a queue existed before and is missing, its messages are lost. That is recorded in Redis before the
queue is created again, so that ``notify recover`` can deal with the loss. ``check_services`` is the
check of RabbitMQ and Redis with which a worker starts.
"""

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
    # The content queue carries only copies of messages that are already sent, so its loss needs no
    # recovery.
    names = {queue.name for queue in plan.queues} - {topology.CONTENT}
    with closing(Management(settings.broker)) as api, Stores(settings) as stores:
        if not api.virtual_host_exists():
            api.create_virtual_host()
        for policy in plan.policies(api.version()):
            api.set_policy(policy)
        # Each new queue gets an identity: its time of creation, stored as a binding. A queue whose
        # identity differs from the one in Redis has been deleted and created again.
        try:
            now = stores.ledger.now()
            missing, lost = _record_missing(names, api, stores)
        except LedgerUnavailable:
            missing = names - api.queues().keys()
            declare(settings.broker, with_identities(plan, missing, site_now()))
            return _UNRECORDED if missing else None
        # Create the marker by which workers detect that Redis has lost data. A message that is
        # older than the marker may have lost its record, so the marker must precede the queues.
        with suppress(LedgerUnavailable):
            stores.ledger.mark()
        declare(settings.broker, with_identities(plan, missing, now))
        with suppress(LedgerUnavailable):
            # Store the identities in Redis. Queues that turn out to be replaced are lost too.
            lost.update(adopt_identities(read_identities(api), stores.queue_losses))
            stores.queue_losses.record_declared(names)
    return f"{len(lost)} queues were missing, with their messages; {_RECOVER}" if lost else None


def _record_missing(names: set[str], api: Management, stores: Stores) -> tuple[set[str], set[str]]:
    """Records in Redis which queues once existed and are gone, before they are declared again.

    Returns the names of all missing queues, and the names of those that once existed.
    """
    # Read Redis before RabbitMQ. Otherwise a queue that another process is declaring for the first
    # time could look lost.
    declared = stores.queue_losses.declared()
    missing = names - api.queues().keys()
    lost = missing & declared
    # Releases up to 0.4 stored no list of declared queues. If such an installation has had
    # notifications, it has had queues.
    if not declared and missing == names and stores.ledger.has_entries():
        lost = missing
    if lost:
        stores.queue_losses.mark_lost(lost)
    return missing, lost


def check_services(settings: Settings, queues: Sequence[tuple[str, str]]) -> Settings:
    """Checks RabbitMQ and Redis for the worker of these queues (channel and priority).

    Returns the settings with a RabbitMQ node that answers moved to the front of the list. Raises
    ``TopologyMismatch`` if the topology differs, ``ConfigError`` if Redis's settings are unsafe,
    and ``Unavailable`` if a server does not answer.
    """
    broker = settings.broker
    with closing(Management(broker)) as api:
        api.require(topology.build(queues, broker.retry_delays, broker.delivery_limit))
    broker = reach(broker)
    check_redis(settings)
    return settings.model_copy(update={"broker": broker})

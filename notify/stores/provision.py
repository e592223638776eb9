"""Declares and checks what the configuration requires of RabbitMQ and Redis."""

from collections.abc import Sequence
from contextlib import closing, suppress

from notify.broker import declare, reach, topology
from notify.broker.management import Management
from notify.broker.topology import Topology
from notify.config import Settings
from notify.errors import LedgerUnavailable
from notify.stores.redis_check import check_redis
from notify.stores.stores import Stores


def wanted(settings: Settings) -> Topology:
    """The topology for this configuration."""
    broker = settings.broker
    return topology.build(settings.queues(), broker.retry_delays, broker.delivery_limit)


def declare_all(settings: Settings) -> None:
    """Creates the virtual host where missing, then exchanges, queues, bindings, policies.

    Repeating it changes nothing. Raises ``TopologyMismatch`` for a queue that exists with
    other arguments, ``BrokerUnavailable`` and ``ManagementUnavailable``.
    """
    plan = wanted(settings)
    with closing(Management(settings.broker)) as api:
        if not api.virtual_host_exists():
            api.create_virtual_host()
        for policy in plan.policies(api.version()):
            api.set_policy(policy)
    with suppress(LedgerUnavailable), Stores(settings) as stores:
        stores.ledger.mark()
    declare(settings.broker, plan)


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

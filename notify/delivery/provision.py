"""RabbitMQ and Redis as the settings describe them: opens, declares and checks them."""

from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Final

from notify.broker import declare, reach, topology
from notify.broker.management import Management
from notify.broker.topology import Topology
from notify.config import Settings
from notify.errors import ConfigError, LedgerUnavailable
from notify.ledger import Ledger, SharedRedis
from notify.ledger.suppressions import SuppressionList
from notify.limits import Limits
from notify.telemetry.systemd import stop_timeout

# A send may overrun its deadline by so many seconds; the lease is longer still.
GRACE: Final = 3.0


def wanted(settings: Settings) -> Topology:
    """The topology for this configuration."""
    broker = settings.broker
    return topology.build(settings.queues(), broker.retry_delays, broker.delivery_limit)


def shared_redis(settings: Settings) -> SharedRedis:
    """Returns a connection that the ledger, the limits and the suppression list can share."""
    return SharedRedis(settings.redis.url, settings.redis.timeout)


def ledger(settings: Settings, redis: SharedRedis | None = None) -> Ledger:
    return Ledger(
        redis or shared_redis(settings),
        prefix=settings.redis.prefix,
        replicas=settings.redis.replicas,
        max_backlog=settings.archive.max_backlog if settings.archive.keep_sent else 0,
    )


def limits(settings: Settings, redis: SharedRedis | None = None) -> Limits:
    return Limits(redis or shared_redis(settings), prefix=settings.redis.prefix)


def suppressions(settings: Settings, redis: SharedRedis | None = None) -> SuppressionList:
    return SuppressionList(
        redis or shared_redis(settings),
        settings.endpoints,
        prefix=settings.redis.prefix,
        replicas=settings.redis.replicas,
    )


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
    with suppress(LedgerUnavailable), closing(ledger(settings)) as opened:
        opened.mark()
    declare(settings.broker, plan)


def stop_problem(settings: Settings, channel: str) -> str:
    """Returns why systemd could kill a stopping worker of this channel, or an empty string.

    A stopping worker needs time to finish its sends, and then to publish their next steps.
    """
    deadline, allowed = settings.channel(channel).send.deadline, stop_timeout()
    needed = deadline + GRACE + settings.broker.confirm_timeout
    if needed < allowed:
        return ""
    return (
        f"channels/{channel}.toml: send.deadline: stopping may take {needed:g} s, and systemd"
        f" waits {allowed:g} s: raise TimeoutStopSec and NOTIFY_STOP_TIMEOUT in a drop-in"
    )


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
    with closing(ledger(settings)) as opened:
        problems = opened.check()
    if problems:
        raise ConfigError(problems)
    return settings.model_copy(update={"broker": broker})

"""RabbitMQ's identity, by which a restored Redis recognizes queues that are newer than itself.

Each queue that Notify creates is bound to the exchange ``notify.identity``, to which nothing is
published. The routing key is the time of its creation in microseconds. The binding travels with
RabbitMQ's data directory, and vanishes with its queue. ``PREFIX:queues:identities`` has the keys
that Redis knows. A queue without such a binding proves nothing.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Final, TypeAlias

from notify.core.time.times import instant, micros
from notify.stores.broker.management import Management
from notify.stores.broker.topology import Binding, Exchange, Topology
from notify.stores.losses.queue_losses import QueueLossNotes

_EXCHANGE: Final = "notify.identity"

IdentitiesByQueue: TypeAlias = Mapping[str, Collection[int]]
"""By queue. One that two processes have created at once has two."""


def with_identities(plan: Topology, new: Collection[str], now: datetime) -> Topology:
    """Adds the bindings for the queues that are about to be created."""
    if not new:
        return plan
    own = (Binding(exchange=_EXCHANGE, queue=each, routing_key=str(micros(now))) for each in new)
    exchanges = *plan.exchanges, Exchange(name=_EXCHANGE, type="direct")
    return replace(plan, exchanges=exchanges, bindings=(*own, *plan.bindings))


def read_identities(api: Management) -> IdentitiesByQueue:
    found: dict[str, list[int]] = {}
    for each in api.ask("/bindings/{vhost}") or ():
        if each["source"] == _EXCHANGE and each["routing_key"].isdecimal():
            found.setdefault(each["destination"], []).append(int(each["routing_key"]))
    return found


def replaced_queues(identities: IdentitiesByQueue, losses: QueueLossNotes) -> dict[str, datetime]:
    """Returns when each queue was created of which Redis knows a predecessor."""
    declared, known = losses.declared(), losses.identities()
    return {
        queue: instant(min(own))
        for queue, own in identities.items()
        if queue in declared and known.get(queue, 0) not in own
    }


def adopt_identities(identities: IdentitiesByQueue, losses: QueueLossNotes) -> Collection[str]:
    """Notes the replaced queues as lost and returns them. It must precede ``record_declared``."""
    replaced = replaced_queues(identities, losses)
    losses.mark_lost_at(replaced)
    losses.store_identities({queue: min(own) for queue, own in identities.items()})
    return replaced

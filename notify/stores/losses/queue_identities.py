"""Detects that a RabbitMQ queue was deleted and created again, and so has lost its messages.

Such a loss is normally recorded in Redis when the queue is found missing, but a Redis that was
restored from a backup may not know of it. So each queue carries an *identity*, which is the time of
its creation in microseconds. Redis stores the identities that it knows in
``PREFIX:queues:identities``, and a queue with a different one has been replaced.

The identity is the routing key of a binding from the exchange ``notify.identity``, to which nothing
is published. Such a binding is kept in RabbitMQ's data directory, and vanishes with its queue.
Nothing is concluded about a queue that has no such binding.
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
"""Creation times by queue name. Concurrent declarations can leave a queue with two."""


def with_identities(plan: Topology, new: Collection[str], now: datetime) -> Topology:
    """Returns the topology with an identity binding for each queue in ``new``."""
    if not new:
        return plan
    own = (Binding(exchange=_EXCHANGE, queue=each, routing_key=str(micros(now))) for each in new)
    exchanges = *plan.exchanges, Exchange(name=_EXCHANGE, type="direct")
    return replace(plan, exchanges=exchanges, bindings=(*own, *plan.bindings))


def read_identities(api: Management) -> IdentitiesByQueue:
    """Reads the queues' identities from RabbitMQ's management API."""
    found: dict[str, list[int]] = {}
    for each in api.ask("/bindings/{vhost}") or ():
        if each["source"] == _EXCHANGE and each["routing_key"].isdecimal():
            found.setdefault(each["destination"], []).append(int(each["routing_key"]))
    return found


def replaced_queues(identities: IdentitiesByQueue, losses: QueueLossNotes) -> dict[str, datetime]:
    """Returns the creation time of each queue that has replaced one which Redis knows.

    ``losses`` is Redis's record of the queues: which were declared, their identities, and which
    were lost. A declared queue also counts as replaced if it has an identity and Redis has none for
    it.
    """
    declared, known = losses.declared(), losses.identities()
    return {
        queue: instant(min(own))
        for queue, own in identities.items()
        if queue in declared and known.get(queue, 0) not in own
    }


def adopt_identities(identities: IdentitiesByQueue, losses: QueueLossNotes) -> Collection[str]:
    """Marks the replaced queues as lost, stores all identities, and returns the replaced queues.

    Call it before ``QueueLossNotes.record_declared``, or a new queue would count as replaced.
    """
    replaced = replaced_queues(identities, losses)
    losses.mark_lost_at(replaced)
    losses.store_identities({queue: min(own) for queue, own in identities.items()})
    return replaced

"""Chooses the pipeline that processes a notification, by the notification's kind.

A pipeline is the code that takes a queued notification to its outcome. Most queues have only one. A
webhook queue can have two more: one for events, which an application addresses to a tenant (a
customer organization), and one for the deliveries of those events to each of the tenant's webhook
endpoints. The worker asks ``QueuePipelines`` for each message that it receives.
"""

from dataclasses import dataclass
from typing import assert_never

from notify.core.kinds import Kind
from notify.delivery.claiming import BasePipeline


@dataclass(frozen=True, slots=True)
class QueuePipelines:
    """The pipelines of one queue, which share its providers.

    ``main`` is the channel's ordinary pipeline. It also gets the notifications that do not belong
    on this queue, and turns them into dead letters.
    """

    main: BasePipeline
    events: BasePipeline | None = None
    deliveries: BasePipeline | None = None

    @property
    def all(self) -> list[BasePipeline]:
        return [each for each in (self.main, self.events, self.deliveries) if each]

    def of(self, kind: Kind) -> BasePipeline:
        match kind:
            case (
                Kind.PLAIN
                | Kind.MESSAGE
                | Kind.RUN
                | Kind.DIGEST
                | Kind.BROADCAST
                | Kind.CALLBACK
                | Kind.HEARTBEAT
            ):
                return self.main
            case Kind.EVENT:
                return self.events or self.main
            case Kind.DELIVERY:
                return self.deliveries or self.main
            case _:
                assert_never(kind)

    def held(self) -> int:
        """How many messages are stuck in the worker, retrying a write to Redis or RabbitMQ."""
        return sum(len(each.writes.pending) for each in self.all)

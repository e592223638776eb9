"""``QueuePipelines``: which pipeline processes which kind of notification."""

from dataclasses import dataclass
from typing import assert_never

from notify.core.kinds import Kind
from notify.delivery.claiming import BasePipeline


@dataclass(frozen=True, slots=True)
class QueuePipelines:
    """The pipelines of one queue, which share its providers.

    ``main`` is the channel's own. It also archives whatever does not belong on the queue.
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
        """How many messages are held because their next step cannot be made durable."""
        return sum(len(each.writes.pending) for each in self.all)

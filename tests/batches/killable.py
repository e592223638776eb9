"""Replays whose process can be killed between any two steps."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Any

from notify.batches.replay import Replays
from notify.stores.broker import Outgoing, Publisher, PublishResult
from tests.batches.rig import Killed


@dataclass
class KillSwitch:
    """Ends before the step called ``at`` is taken for the ``nth`` time."""

    at: str
    nth: int
    dead: bool = False
    steps: dict[str, int] = field(default_factory=dict)

    def step(self, name: str) -> None:
        self.steps[name] = self.steps.get(name, 0) + 1
        if self.dead or (name == self.at and self.steps[name] == self.nth):
            self.dead = True
            raise Killed


class Killable:
    """Something that a killed process does not reach any more."""

    def __init__(self, real: Any, switch: KillSwitch) -> None:
        self._real = real
        self._switch = switch

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._real, name)
        if not callable(value):
            return value

        def act(*arguments: Any, **named: Any) -> Any:
            self._switch.step(name)
            return value(*arguments, **named)

        return act


class KillablePublisher(Publisher):
    """Ends when so many messages were handed to the broker, confirmed or not."""

    def __init__(self, real: Publisher, switch: KillSwitch) -> None:
        self._own = real
        self._switch = switch

    def publish_many(
        self, items: Iterable[Outgoing], *, window: int = 500, timeout: float | None = None
    ) -> Iterator[PublishResult]:
        def until_killed() -> Iterator[Outgoing]:
            for item in items:
                self._switch.step("publish")
                yield item

        for result in self._own.publish_many(until_killed(), window=window, timeout=timeout):
            self._switch.step("confirm")
            yield result


def killable(replays: Replays, switch: KillSwitch) -> Replays:
    """The same, until their process is killed."""
    killables: dict[str, Any] = {
        "batches": Killable(replays.batches, switch),
        "ledger": Killable(replays.ledger, switch),
        "publisher": KillablePublisher(replays.publisher, switch),
    }
    return replace(replays, **killables)

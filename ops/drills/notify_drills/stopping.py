"""Cancels notifications and opts their recipients out while a drill runs, and checks the result."""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from notify.config import Settings
from notify.errors import ShardUnavailable, Unavailable
from notify.operations.cancelling.by_id import cancel_id
from notify.stores import Stores
from notify_drills.tally import Arrival
from notify_drills.threads import DrillThread
from notify_drills.traffic import TrafficItem

_AUTHOR: Final = "drill"
_POLL_SECONDS: Final = 0.02
# Besides those that wait for a retry, one in so many is stopped, which races with its first claim.
_EVERY: Final = 11


@dataclass(frozen=True, kw_only=True, slots=True)
class Stop:
    """A cancellation or an opt-out that had returned ``at`` a time.

    The ledger then knew of so many ``claimed`` attempts; None if its shard was unavailable.
    """

    at: float
    claimed: int | None


class Stopper(DrillThread):
    """Stops items as soon as they are ``confirmed``, in a thread."""

    def __init__(
        self, settings: Settings, items: Sequence[TrafficItem], confirmed: Collection[str]
    ) -> None:
        super().__init__("drill-stops")
        self._settings = settings
        self._confirmed = confirmed
        self._due = [e for e in items if e.fate == "fails first" or e.number % _EVERY == 0]
        self.stops: dict[str, Stop] = {}
        self.requested: set[str] = set()
        """Also has the ids whose request failed, since it may have taken effect."""

    def _run(self) -> None:
        with Stores(self._settings) as stores:
            while not self._stopping.wait(_POLL_SECONDS):
                for item in self._due:
                    if item.id in self._confirmed and item.id not in self.stops:
                        with suppress(Unavailable):
                            self._stop(stores, item)

    def _stop(self, stores: Stores, item: TrafficItem) -> None:
        self.requested.add(item.id)
        if item.channel == "webhook" or item.number % 2:
            cancel_id(item.id, stores.ledger, self._settings, by=_AUTHOR)
        else:
            stores.suppressions.add(item.channel, item.address, reason="opted_out", source=_AUTHOR)
        at, claimed = time.time(), None
        with suppress(ShardUnavailable):
            record = stores.ledger.record(item.id)
            claimed = record.attempt if record else 0
        self.stops[item.id] = Stop(at=at, claimed=claimed)


def sent_after_stop(
    stops: Mapping[str, Stop], arrivals: Iterable[Arrival], deadline: float
) -> list[str]:
    """Returns the ids of which more arrived than was claimed, or later than a send may take."""
    times = defaultdict(list)
    for each in arrivals:
        times[each.id].append(each.at)
    return [
        id
        for id, stop in stops.items()
        if any(at > stop.at + deadline for at in times[id])
        or (stop.claimed is not None and len(times[id]) > stop.claimed)
    ]

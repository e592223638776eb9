"""What a search knows of the notifications that no worker has claimed yet."""

from collections.abc import Collection
from itertools import chain, islice
from typing import Final

from notify.core.workflows.runs import PERSON
from notify.lookup.identities import Identities
from notify.lookup.status import look_up
from notify.lookup.story import Story
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.broker.topology import work_queue

UNSEEN_TEXT: Final = (
    "Queues hold messages that this search cannot see yet. Search again later, or by id."
)
# Of a recipient's notes, so many are examined for those of one application.
_EXAMINED: Final = 250


def held_for(
    who: Identities, stores: Stores, schedules: Schedules, limit: int, *, application: str = ""
) -> list[Story]:
    """Returns what waits for the throttle or a provider before it is sent to these addresses.

    Raises ``LedgerUnavailable``.
    """
    most, prefix = (_EXAMINED, f"{application}:") if application else (limit, "")
    held = (stores.ledger.throttled.ids(*each, most) for each in who.addresses.values())
    ids = islice((id for id in chain.from_iterable(held) if id.startswith(prefix)), limit)
    return [story for id in ids if (story := look_up(id, stores, schedules)).throttle_delay]


def channels_of(who: Identities) -> set[str]:
    """The channels whose queues may have something for this recipient."""
    runs = [PERSON] if who.people else []
    return {*runs, *(channel for channel, _ in who.addresses.values())}


def has_unseen(channels: Collection[str], stores: Stores) -> bool:
    """Whether these channels have a backlog that has neither records nor notes.

    Raises ``LedgerUnavailable``.
    """
    queues = [each for each in stores.settings.queues() if each[0] in channels]
    return stores.ledger.throttled.has_overflow(queues) or any(
        stores.queue_depths.ready([work_queue(*each) for each in queues])
    )

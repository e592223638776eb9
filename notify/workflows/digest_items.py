"""Finds the items that a digest should no longer show.

A digest combines several notifications for one person, its items, into one. While it waits, an item
can become unwanted: the application cancels it, the person unsubscribes from the topic that it came
from, or the person reads it in the in-app inbox. The router, which executes workflows, checks this
before each step of the digest's workflow, and a worker checks again before it sends one of the
digest's messages. Functions raise ``LedgerUnavailable``.
"""

from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from itertools import chain

from notify.core.directory.person import Person
from notify.core.outcomes import Reason
from notify.core.workflows.broadcasts import BroadcastOrigin
from notify.stores import Stores
from notify.stores.ledger.cancellations import AcceptedAs, selectors
from notify.stores.ledger.digests import Digest, Member


def unwanted_items(
    digest: Digest, person: Person, stores: Stores, *, replayed_at: datetime | None = None
) -> dict[str, Reason]:
    """Returns the reason, by id, for each unwanted item that the digest still contains.

    ``replayed_at`` is when an operator sent the failed digest again. If every item had been
    cancelled before then, the replay must have been meant to override those cancellations, so they
    are ignored. Otherwise the replay was made for the remaining items, and the cancellations stand.
    """
    found = _unwanted(digest, person, stores, lambda _: True)
    is_empty = len(found) >= digest.count
    if replayed_at and is_empty and found.keys() <= _cancelled_by(replayed_at, digest, stores):
        return _unwanted(digest, person, stores, lambda at: replayed_at < at)
    return found


def cancelled_items(digest: Digest, stores: Stores) -> list[str]:
    """Returns the ids of the cancelled items that the digest still contains."""
    pages = stores.digests.all_members(digest)
    found = {id for page in pages for id in _cancelled(page, digest, stores, lambda _: True)}
    return sorted(found - stores.digests.withdrawn(digest.id)) if found else []


def _unwanted(
    digest: Digest, person: Person, stores: Stores, counts: Callable[[datetime], bool]
) -> dict[str, Reason]:
    """Like ``unwanted_items``, with only the cancellations whose time ``counts`` accepts.

    Having been read counts only for an item with ``only_unread``. Items that were already taken out
    of the digest (``withdrawn``) are not returned.
    """
    found: dict[str, Reason] = {}
    only_unread: set[str] = set()
    for page in stores.digests.all_members(digest):
        only_unread.update(id for id, member in page.items() if member.only_unread)
        found |= dict.fromkeys(_left(page, person, stores), Reason.LEFT_TOPIC)
        found |= dict.fromkeys(_cancelled(page, digest, stores, counts), Reason.CANCELLED)
    if only_unread:
        read = only_unread & stores.digests.already_read(digest.id)
        found = dict.fromkeys(read, Reason.ALREADY_READ) | found
    withdrawn = stores.digests.withdrawn(digest.id) if found else ()
    return {id: reason for id, reason in found.items() if id not in withdrawn}


def why_emptied(
    id: str, person: Person, stores: Stores, *, replayed_at: datetime | None = None
) -> Reason | None:
    """Returns why a digest has no wanted item left; None if any remains or the digest is gone."""
    if (digest := stores.digests.get(id)) is None:
        return None
    unwanted = unwanted_items(digest, person, stores, replayed_at=replayed_at)
    return None if len(unwanted) < digest.count else main_reason(unwanted)


def main_reason(unwanted: Mapping[str, Reason]) -> Reason:
    """Returns the one reason to report for skipping a digest whose items are all unwanted.

    ``LEFT_TOPIC`` takes precedence, because it may be temporary: after Redis has lost data, a
    subscription is missing until it has been restored.
    """
    found = (each for each in (Reason.LEFT_TOPIC, Reason.ALREADY_READ) if each in unwanted.values())
    return next(found, Reason.CANCELLED)


def _cancelled_by(time: datetime, digest: Digest, stores: Stores) -> set[str]:
    pages = stores.digests.all_members(digest)
    return {id for page in pages for id in _cancelled(page, digest, stores, lambda at: at <= time)}


def _left(members: Mapping[str, Member], person: Person, stores: Stores) -> list[str]:
    """Returns the ids of the items that came through topics which the person has left since."""
    origins = {id: BroadcastOrigin.from_dict(each.via) for id, each in members.items() if each.via}
    if not (topics := {topic for via in origins.values() for topic in via.topics}):
        return []
    times = stores.topics.times_command(person.key, [*topics])
    stores.redis.execute(times)
    return [id for id, via in origins.items() if not via.still_leads_to(person, times.reply)]


def _cancelled(
    members: Mapping[str, Member],
    digest: Digest,
    stores: Stores,
    counts: Callable[[datetime], bool],
) -> Iterator[str]:
    """Yields the ids of the digest items that a cancellation covers.

    ``counts`` selects the cancellations by their time, ``before``. An item's ``selectors`` are the
    names by which a cancellation can refer to it, such as its id or its workflow.
    """
    own = {
        id: selectors(id, digest.workflow, each.labels, digest.person)
        for id, each in members.items()
    }
    wanted = set(chain.from_iterable(own.values()))
    in_force = stores.ledger.cancellations(*wanted) if wanted else {}
    in_force = {name: each for name, each in in_force.items() if counts(each.before)}
    for id, member in members.items():
        if found := [in_force[each] for each in own[id] if each in in_force]:
            accepted = AcceptedAs.of_item(id, member)
            if any(each.covers_accepted(accepted) for each in found):
                yield id

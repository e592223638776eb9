"""Finds out whether notifications are cancelled, from Redis and the SQL archive together.

A cancellation has a selector, such as "label team=sales", and covers the matching notifications
that were accepted before its cut-off time, which may be in the future. It can be lifted again.
Workers ask only Redis, where cancellations expire. Status lookups and the console use this module,
which also finds the older ones in the archive.

A digest combines several notifications to one person, its items, and counts as cancelled when all
its items are. All functions raise ``Unavailable`` if a store cannot be reached.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import chain, pairwise, takewhile
from typing import NamedTuple

from notify.core.directory.changes import Change
from notify.core.family import digest_in_family
from notify.core.lifecycle.record import NotificationRecord, State
from notify.stores.archive.changes import histories
from notify.stores.archive.database import Database
from notify.stores.archive.records.digest_items import items_of
from notify.stores.directory.cancellations import cancellation_subject
from notify.stores.ledger.cancellations import AcceptedAs, Cancellation, selectors
from notify.stores.stores import Stores


class Candidate(NamedTuple):
    """A notification that a cancellation may cover.

    ``accepted`` has its id, its labels and the times of its acceptance. ``recipient_key`` is the
    recipient's hash.
    """

    accepted: AcceptedAs
    template: str | None
    recipient_key: str


def known_cancellations(wanted: Collection[str], stores: Stores) -> dict[str, Cancellation]:
    """Returns the cancellations of these selectors, also those that Redis no longer has."""
    if not wanted:
        return {}
    found = stores.ledger.cancellations(*wanted)
    archived = _archived(stores.database, wanted)
    # The archive lags behind Redis, so it may not know yet that a cancellation was lifted.
    lifted = stores.ledger.lifted_at(archived.keys() - found.keys())
    for selector, (each, logged_at) in archived.items():
        if selector in found:
            # ``before`` is the cut-off time. Prefer Redis's cancellation, unless the archive's was
            # made after Redis's cut-off and has a later cut-off. Redis's is then outdated, as after
            # a restore from a snapshot.
            if found[selector].before < min(each.before, logged_at):
                found[selector] = each
        elif selector not in lifted or lifted[selector] < logged_at:
            found[selector] = each
    return found


def covering_each(candidates: Sequence[Candidate], stores: Stores) -> list[Cancellation | None]:
    """Returns, for each candidate, the latest cancellation that covers it, or None."""
    # List every selector that matches each candidate, and look them all up at once.
    own = [selectors(each.id, template, each.labels, key) for each, template, key in candidates]
    known = known_cancellations({*chain.from_iterable(own)}, stores)
    return [
        max(
            (each for each in map(known.get, names) if each and each.covers_accepted(accepted)),
            key=lambda each: each.before,
            default=None,
        )
        for (accepted, *_), names in zip(candidates, own, strict=True)
    ]


def items_in(digest_id: str, stores: Stores, *, taken_out: bool = False) -> list[Candidate]:
    """Returns a digest's items, from Redis or else from the archive; none if neither has them.

    With ``taken_out``, the items that were withdrawn from the digest are included.
    """
    if digest := stores.digests.get(digest_id):
        members = {
            id: each for page in stores.digests.all_members(digest) for id, each in page.items()
        }
        ids = members.keys() - (set() if taken_out else stores.digests.withdrawn(digest_id))
        # Use Redis's list only if it has as many items as the digest has counted.
        if len(ids) >= digest.count:
            return [
                Candidate(AcceptedAs.of_item(id, members[id]), digest.workflow, digest.person)
                for id in ids
            ]
    return [
        _candidate(each)
        for each in items_of(stores.database, digest_id)
        if taken_out or each.state is not State.CANCELLED
    ]


def emptying(digest_ids: Collection[str], stores: Stores) -> dict[str, Cancellation]:
    """Returns, for each digest whose items are all cancelled, the last of these cancellations."""
    # If every item was withdrawn from a digest, look at the withdrawn items instead.
    items = {id: items_in(id, stores) or items_in(id, stores, taken_out=True) for id in digest_ids}
    covering = iter(covering_each([*chain.from_iterable(items.values())], stores))
    found = {id: [next(covering) for _ in own] for id, own in items.items()}
    return {
        id: max(filter(None, own), key=lambda each: each.before)
        for id, own in found.items()
        if own and all(own)
    }


def not_cancelled(
    records: Sequence[NotificationRecord], stores: Stores
) -> list[NotificationRecord]:
    """Returns the records that are not cancelled, either directly or with their whole digest."""
    # For each record, the id of the digest that it is or that it is a message of, or else None.
    digests = [digest_in_family(each.id, each.labels) for each in records]
    emptied = emptying({*filter(None, digests)}, stores)
    covering = covering_each([*map(_candidate, records)], stores)
    return [
        each
        for each, digest, cancellation in zip(records, digests, covering, strict=True)
        if not cancellation and digest not in emptied
    ]


def _candidate(record: NotificationRecord) -> Candidate:
    return Candidate(
        AcceptedAs.queued(record.id, record.labels, record.created_at, record.generation),
        record.template,
        record.recipient_key,
    )


class _Archived(NamedTuple):
    cancellation: Cancellation
    logged_at: datetime
    """When the cancellation was logged, by Redis's clock."""


def _archived(archive: Database, selectors: Collection[str]) -> dict[str, _Archived]:
    """Returns the archive's cancellations with these selectors, except those that were lifted."""
    # The archive has a history of changes for each selector, under a key called its subject. A
    # change that cancels sets the field "entry" to the cancellation's JSON; one that lifts the
    # cancellation does not.
    wanted = {cancellation_subject(each): each for each in selectors}
    with archive.reading() as connection:
        found = histories(connection, wanted)
    return {
        wanted[subject]: _Archived(_combined(wanted[subject], changes), changes[-1].at)
        for subject, changes in found.items()
        if "entry" in changes[-1].set
    }


def _combined(selector: str, changes: Sequence[Change]) -> Cancellation:
    """Merges the logged cancellations of one selector, since it was last lifted, into one.

    The result is the latest cancellation. Its cut-off time is moved forward if necessary, to
    include what each earlier cancellation covered: the time up to its own cut-off or its
    replacement, whichever came first.
    """
    newest_first = [*takewhile(lambda each: "entry" in each.set, reversed(changes))]
    latest = Cancellation.from_json(changes[-1].set["entry"], selector)
    reached = (
        min(Cancellation.from_json(earlier.set["entry"]).before, later.at)
        for later, earlier in pairwise(newest_first)
    )
    return replace(latest, before=max([latest.before, *reached]))

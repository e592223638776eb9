"""Deletes in-app inbox items when the application withdraws the notification that made them.

An application can withdraw a run (one workflow sent to one person), a broadcast (a run for each of
many people), or a digest (several runs combined into one message). The inbox item of a digest is
also deleted once no run remains in the digest.

The application's request records the withdrawal in Redis, and deletes the first pages of items. The
archiver process then goes through all pages again (a *pass*), so that neither a crash nor a record
that had not yet reached the SQL archive leaves an item behind. Functions raise ``Unavailable``.

These names are defined in other modules:

    item.run            the id of the run or digest that has made an inbox item
    person_key          the hash of the id of the item's owner
    possible_broadcast  the id of a run's broadcast, judging only by the form of the run's id
    ancestor_ids        the ids of the notifications that a notification came from
    Candidate           a run in a digest; ``accepted`` has the run's id, labels and creation time
"""

from collections.abc import Collection, Iterator, Sequence
from datetime import datetime
from typing import Final

from notify.core.family import ancestor_ids, message_id, possible_broadcast, run_id
from notify.core.workflows.inbox import INBOX_CHANNEL, NewItem
from notify.stores import Stores
from notify.stores.archive.ids import latest_labels
from notify.stores.archive.inbox import ItemKey
from notify.stores.archive.records.digest_items import digests_of, digests_of_broadcast
from notify.stores.cancellations import Candidate, covering_each, items_in
from notify.stores.deleting_items import record_deletion
from notify.stores.inbox_deletions import ANYBODY

PAGE: Final = 250


class Withdrawals:
    """The archiver's job that completes withdrawals.

    Several may run at once, and each step is safe to repeat.
    """

    def __init__(self, stores: Stores) -> None:
        self._stores = stores
        # The passes of ``withdraw_pages`` that are under way, by the withdrawal's id and time.
        self._passes: dict[tuple[str, datetime], Iterator[int]] = {}

    def step(self) -> bool:
        """Deletes a page for each unfinished withdrawal. Returns whether one has more pages."""
        stores = self._stores
        # A generator that has raised cannot be continued. Take the passes out of ``_passes``, so
        # that after an error they start again from their first page.
        begun, self._passes = self._passes, {}
        unfinished = stores.inbox_deletions.unfinished()
        # Records wait in a Redis stream until they are archived. A pass finds items through the
        # archive, so it begins only when no record from before its withdrawal is left in the
        # stream.
        archived_until = stores.stream.oldest() if unfinished else None
        for id, at in unfinished.items():
            if archived_until is not None and archived_until <= at:
                continue
            pages = begun.get((id, at)) or withdraw_pages(id, stores)
            if next(pages, None) is None:
                stores.inbox_deletions.finish(id, at)
            else:
                self._passes[id, at] = pages
        return bool(self._passes)


def withdraw_pages(id: str, stores: Stores, *, dry_run: bool = False) -> Iterator[int]:
    """Deletes the inbox items that came from this id, and yields their number for each page.

    The id may be that of a run, a digest or a broadcast, so all cases are tried: the id's own item,
    the items of its runs, and the items of the digests that its withdrawal leaves empty.
    """
    yield _withdraw_from_runs([id], stores, dry_run)
    for items in broadcast_items(id, stores):
        yield len(items) if dry_run else delete_items(items, stores)
    for digests in digest_pages(id, stores):
        emptied = [each for each in with_inbox_item(digests, stores) if _is_empty(each, id, stores)]
        yield _withdraw_from_runs(emptied, stores, dry_run)


def broadcast_items(id: str, stores: Stores) -> Iterator[list[ItemKey]]:
    """Yields pages of the stored inbox items of a broadcast, without needing its runs' records."""
    after = ""
    # The id of a broadcast's run consists of the broadcast's id and the person's hash. Search by
    # the common prefix, and then drop the items whose ids only look like that.
    while page := stores.inbox.with_prefix(run_id(id, ""), after=after, limit=PAGE):
        found = [each for each in page if possible_broadcast(each.run, each.person_key) == id]
        unrelated = unrelated_ids(id, [each.id for each in found], stores)
        yield [each for each in found if each.id not in unrelated]
        after = page[-1].id


def digest_pages(id: str, stores: Stores) -> Iterator[list[str]]:
    """Yields the ids of the digests that a run, or the runs of a broadcast, have joined."""
    # Look for a run's digest in Redis first, and then in the archive. ``joined.withdrawn`` means
    # that a cancellation has already taken the run out of that digest.
    if joined := stores.digests.membership(id):
        yield [] if joined.withdrawn else [joined.digest.id]
    elif archived := digests_of(stores.database, [id]):
        yield [archived[id]]
    page = [""]
    while page := digests_of_broadcast(stores.database, id, after=page[-1], limit=PAGE):
        yield page


def with_inbox_item(runs: Collection[str], stores: Stores) -> list[str]:
    """Returns the runs or digests whose inbox item is stored, or may be on its way."""
    ids = {message_id(each, INBOX_CHANNEL): each for each in runs}
    # An item may be on its way if a worker has taken its message, which then has an entry in the
    # ledger (the state of each id in Redis).
    claimed = stores.ledger.records(ids)
    stored = {each.id for each in stores.inbox.with_ids(ids) if each.run == ids[each.id]}
    return [
        run
        for id, run in ids.items()
        if id in stored or (id in claimed and not unrelated_ids(run, [id], stores))
    ]


def delete_items(items: Sequence[ItemKey], stores: Stores) -> int:
    """Deletes the items, announces the change to their owners, and returns their number."""
    if items:
        stores.inbox.remove_keys(items)
        stores.inbox_changes.announce({each.person_key for each in items})
    return len(items)


def are_withdrawn(items: Sequence[NewItem], stores: Stores) -> list[bool]:
    """Returns for each arriving item whether its run or its broadcast has been withdrawn."""
    # For each item, the ids whose withdrawal covers it. A withdrawal covers only the items that
    # were created up to its time.
    senders = [
        [*filter(None, (each.item.run, possible_broadcast(each.item.run, each.person_key)))]
        for each in items
    ]
    times = stores.inbox_deletions.withdrawn_at({id for ids in senders for id in ids})
    return [
        any(
            id in times
            and each.created_at <= times[id]
            and not unrelated_ids(id, [each.item.id], stores)
            for id in ids
        )
        for each, ids in zip(items, senders, strict=True)
    ]


def _withdraw_from_runs(runs: Collection[str], stores: Stores, dry_run: bool) -> int:
    """Deletes the inbox items of these runs or digests, and returns their number."""
    ids = {message_id(each, INBOX_CHANNEL): each for each in with_inbox_item(runs, stores)}
    if ids and not dry_run:
        # First mark the ids as deleted, whoever owns them, so that the archiver drops an item that
        # is still on its way.
        record_deletion(stores, ANYBODY, ids)
        delete_items([e for e in stores.inbox.with_ids(ids) if e.run == ids[e.id]], stores)
    return len(ids)


def _is_empty(digest: str, withdrawn: str, stores: Stores) -> bool:
    """Whether withdrawing the id ``withdrawn`` leaves no run in the digest.

    Every other run must have been cancelled or withdrawn. Both are checked, because a withdrawal is
    remembered for longer than the cancellation that comes with it.
    """

    # The ids whose withdrawal covers a run in the digest: its own, and that of its broadcast.
    def family(item: Candidate) -> list[str]:
        return [item.accepted.id, *ancestor_ids(item.accepted.id, item.accepted.labels)]

    items = items_in(digest, stores)
    others = [each for each in items if withdrawn not in family(each)]
    times = stores.inbox_deletions.withdrawn_at({id for each in others for id in family(each)})
    # Only cancellations up to the time of the withdrawal count, however late this pass runs.
    at = stores.inbox_deletions.withdrawn_at([withdrawn]).get(withdrawn)
    # ``covering_each`` gives each run's latest cancellation or None, and ``before`` is the time of
    # that cancellation.
    return len(others) < len(items) and all(
        (cancellation and (at is None or cancellation.before <= at))
        or any(each.accepted.created_at <= times[id] for id in times.keys() & family(each))
        for each, cancellation in zip(others, covering_each(others, stores), strict=True)
    )


def unrelated_ids(ancestor: str, ids: Collection[str], stores: Stores) -> set[str]:
    """Returns those of the ids whose notifications are known not to come from ``ancestor``.

    A derived id begins with its ancestor's id, but a caller may choose such an id by coincidence.
    """
    archived = latest_labels(stores.database, ids)
    found = {id for id, labels in archived.items() if ancestor not in ancestor_ids(id, labels)}
    return found | stores.ledger.unrelated(ancestor, {*ids} - archived.keys())

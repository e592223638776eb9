"""Withdraws the inbox items of a notification and its descendants. Only its id is known."""

from enum import Enum, auto
from itertools import islice
from typing import Final, assert_never

from notify.archiver.withdrawals import (
    broadcast_items,
    delete_items,
    digest_pages,
    unrelated_ids,
    with_inbox_item,
    withdraw_pages,
)
from notify.core.family import message_id, message_ids
from notify.core.kinds import Kind
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.errors import NotFound
from notify.lookup.status import look_up
from notify.operations.cancelling.family import cancel_broadcast
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.deleting_items import record_deletion
from notify.stores.inbox_deletions import ANYBODY, deletion_kept

_PAGES_IN_REQUEST: Final = 5


class Withdrawal(Enum):
    NO_ITEM = auto()
    DELETED = auto()
    BEGUN = auto()
    """The archiver deletes the rest."""
    EXCEPT_SHARED = auto()
    """Digests have runs of this broadcast, and their inbox items may stay."""
    SHARED = auto()
    """It is an item of a digest, whose inbox item stays."""

    @property
    def took_effect(self) -> bool:
        return self in (Withdrawal.DELETED, Withdrawal.BEGUN, Withdrawal.EXCEPT_SHARED)

    def describe(self, *, done: bool) -> str:
        return {
            Withdrawal.NO_ITEM: "It has no inbox item of its own.",
            Withdrawal.DELETED: f"Each inbox item {'is' if done else 'would be'} deleted.",
            Withdrawal.BEGUN: f"The archiver {'will' if done else 'would'} delete its inbox items.",
            Withdrawal.EXCEPT_SHARED: f"Its inbox items {'are' if done else 'would be'} withdrawn,"
            " except those of digests that have other items, which stay unchanged.",
            Withdrawal.SHARED: "Its digest has other items, so the digest's inbox item stays.",
        }[self]


def withdraw_items(stores: Stores, schedules: Schedules, id: str, *, dry_run: bool) -> Withdrawal:
    """Withdraws the inbox items of a notification and its descendants.

    The caller must cancel the notification first, so that it sends no item later. Raises
    ``Unavailable``.
    """
    story = look_up(id, stores, schedules)
    if story.details.channel is None:  # An item is usually kept for longer than any record.
        if stores.inbox.with_ids([id]):
            return _withdraw_own(id, stores, dry_run)
        if story.state is None and not any(withdraw_pages(id, stores, dry_run=True)):
            is_repeat = stores.inbox_deletions.withdrawn_at([id])
            return Withdrawal.DELETED if is_repeat else Withdrawal.NO_ITEM
        return _withdraw_descendants(id, stores, dry_run)
    match kind := story.kind:
        case Kind.PLAIN | Kind.MESSAGE:
            is_item = story.details.channel == INBOX_CHANNEL or stores.inbox.with_ids([id])
            return _withdraw_own(id, stores, dry_run) if is_item else Withdrawal.NO_ITEM
        case Kind.RUN | Kind.DIGEST:
            result = _withdraw_descendants(id, stores, dry_run)
            item = message_id(id, INBOX_CHANNEL)
            if item in message_ids(story.history) and not unrelated_ids(id, [item], stores):
                return Withdrawal.DELETED  # also if that happened long ago
            shared = (with_inbox_item(page, stores) for page in digest_pages(id, stores))
            return Withdrawal.SHARED if not result.took_effect and any(shared) else result
        case Kind.BROADCAST:
            return _withdraw_runs(id, stores, dry_run)
        case Kind.EVENT | Kind.DELIVERY | Kind.CALLBACK | Kind.HEARTBEAT:
            return Withdrawal.NO_ITEM
        case _:
            assert_never(kind)


def withdraw_broadcast(
    id: str, stores: Stores, schedules: Schedules, *, by: str, dry_run: bool
) -> Withdrawal:
    """Cancels a broadcast, and withdraws its items. Raises ``NotFound`` and ``Unavailable``."""
    try:
        cancel_broadcast(id, stores, schedules, by=by, dry_run=dry_run)
    except NotFound:  # Its items may be all that is left of it.
        if not (any(broadcast_items(id, stores)) or stores.inbox_deletions.withdrawn_at([id])):
            raise
    return _withdraw_runs(id, stores, dry_run)


def _withdraw_runs(broadcast: str, stores: Stores, dry_run: bool) -> Withdrawal:
    result = _withdraw_descendants(broadcast, stores, dry_run)
    in_digests = with_inbox_item(next(digest_pages(broadcast, stores), ()), stores)
    return Withdrawal.EXCEPT_SHARED if in_digests else result


def _withdraw_own(id: str, stores: Stores, dry_run: bool) -> Withdrawal:
    if not dry_run:
        record_deletion(stores, ANYBODY, [id])
        delete_items(stores.inbox.with_ids([id]), stores)
    return Withdrawal.DELETED


def _withdraw_descendants(id: str, stores: Stores, dry_run: bool) -> Withdrawal:
    if not dry_run:
        stores.inbox_deletions.begin(id, keep=deletion_kept(stores.settings))
    counts = [*islice(withdraw_pages(id, stores, dry_run=dry_run), _PAGES_IN_REQUEST)]
    if len(counts) == _PAGES_IN_REQUEST:
        return Withdrawal.BEGUN
    return Withdrawal.DELETED if any(counts) else Withdrawal.NO_ITEM

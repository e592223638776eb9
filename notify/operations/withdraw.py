"""Withdraws the inbox item of a cancelled notification, of which only the id is known."""

from notify.core.family import message_id, message_ids
from notify.core.inbox import INBOX_CHANNEL
from notify.core.runs import PERSON
from notify.operations.directory.inbox import PersonInbox, deletion_kept
from notify.operations.lookup.status import look_up
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.inbox_deletions import ANYBODY


def withdraw_item(stores: Stores, schedules: Schedules, id: str, *, dry_run: bool) -> bool:
    """Deletes the inbox item that a notification is, or that a run has sent.

    Returns whether there is or was such an item. Cancel the notification first, so that it sends
    none later. Raises ``Unavailable``.
    """
    story, of_run = look_up(id, stores, schedules), message_id(id, INBOX_CHANNEL)
    channel = story.details.channel
    if channel in (INBOX_CHANNEL, PERSON) and not dry_run:
        on_its_way = of_run if channel == PERSON else id
        stores.inbox_deletions.add(ANYBODY, [on_its_way], keep=deletion_kept(stores.settings))
    # An item is usually kept for longer than its notification's record.
    stored = [(key, id) for key in stores.inbox.owners(id)]
    stored += [(key, of_run) for key in stores.inbox.owners(of_run, run=id)]
    if not dry_run:
        for key, item in stored:
            PersonInbox(stores, key).delete([item])
    if stored or channel == INBOX_CHANNEL:
        return True
    return channel == PERSON and bool(
        of_run in message_ids(story.history) or stores.ledger.record(of_run)
    )

"""Records in Redis that items of a person's in-app inbox are about to be deleted.

Inbox items reach the SQL archive through a queue, so a copy of an item may still be on its way when
the item is deleted. The archiver (the process that stores the items) checks ``inbox_deletions`` and
drops such a copy. This module writes those entries. It looks up each item's send time in the
archive, because that decides from when the same id stands for a new item, which must not be
dropped.
"""

from collections.abc import Collection

from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.stores.inbox_deletions import deletion_kept
from notify.stores.stores import Stores


def record_deletion(stores: Stores, person_key: str, ids: Collection[str]) -> None:
    """Marks these items as deleted for the person whose id has the hash ``person_key``.

    Call it before deleting the items from the archive. The archiver checks the marks again after it
    has stored an item, so an item that arrives in between is still removed.
    """
    keep, retention = deletion_kept(stores.settings), stores.settings.retention(INBOX_CHANNEL)
    # Mark the items without their send times first, in case the archive does not answer.
    stores.inbox_deletions.add(person_key, ids, keep=keep, retention=retention)
    if ids and (sent := stores.inbox.sent_times(ids)):
        stores.inbox_deletions.add(person_key, sent, keep=keep, retention=retention, sent=sent)

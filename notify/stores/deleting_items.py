"""Notes in Redis that inbox items are deleted, with the times that the archive has for them."""

from collections.abc import Collection

from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.stores.inbox_deletions import deletion_kept
from notify.stores.stores import Stores


def record_deletion(stores: Stores, person_key: str, ids: Collection[str]) -> None:
    """Comes before the deletion: the archiver looks for it again after it has stored an item."""
    keep, retention = deletion_kept(stores.settings), stores.settings.retention(INBOX_CHANNEL)
    # The first note holds even if the archive does not answer.
    stores.inbox_deletions.add(person_key, ids, keep=keep, retention=retention)
    if ids and (sent := stores.inbox.sent_times(ids)):
        stores.inbox_deletions.add(person_key, sent, keep=keep, retention=retention, sent=sent)

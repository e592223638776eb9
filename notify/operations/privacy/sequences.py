"""The part of a request that concerns the steps which a person's sequences send to others.

Those steps have the person's variables. ``privacy_schedules`` removes the ones that still wait.
"""

from datetime import UTC

from notify.core.directory.changes import SEQUENCES
from notify.core.labels import ABOUT_LABEL
from notify.operations.change_log import erase_history
from notify.operations.privacy.subject import DataSubject
from notify.stores import Stores
from notify.stores.archive.changes import subjects_after
from notify.stores.ledger import Cancellation
from notify.stores.ledger.cancellations import LABEL


def stop_steps_about(person: DataSubject, stores: Stores) -> None:
    """Cancels the steps that are published already, or are in other people's digests."""
    if not person.people or not _has_sequences(stores):
        return
    now = stores.ledger.now().astimezone(UTC)
    for key in person.people:
        value = f"{ABOUT_LABEL}={key}"
        cancellation = Cancellation(kind=LABEL, value=value, before=now, by="an erasure")
        stores.ledger.cancel(cancellation.with_expiry(stores.settings.retentions()))


def _has_sequences(stores: Stores) -> bool:
    erase_history(stores)  # The archive must have the plans that still wait in Redis.
    with stores.database.reading() as connection:
        return bool(subjects_after(connection, SEQUENCES, "", 1))

"""The directory's change log, which is the history of people, preferences and suppressions.

Functions raise ``Unavailable`` unless both Redis and the archive answer.
"""

from collections.abc import Collection, Mapping

from notify.archiver.changes import ChangeKeeper
from notify.archiver.wrong_archive import require_site_archive
from notify.core.directory.changes import Change, suppression_subject
from notify.formats.recipients import hash_recipient
from notify.formats.recipients.pasted import looked_up_recipient
from notify.stores import Stores
from notify.stores.archive.changes import histories, is_new


def listed_recipient(stores: Stores, channel: str, text: str, *, ever: bool = False) -> str:
    """Reads a recipient whose suppression is looked up. Raises ``InvalidNotification``.

    A number that is no longer valid may still be listed or, with ``ever``, have a history.
    """

    def is_stored(recipient: str) -> object:
        if ever:
            return history(stores, suppression_subject(channel, hash_recipient(channel, recipient)))
        return stores.suppressions.get(channel, recipient)

    return looked_up_recipient(text, stores.settings.texts.default_region, is_stored, channel)


def history(stores: Stores, subject: str) -> list[Change]:
    """Returns a subject's changes, oldest first, with those that still wait for the archiver."""
    pending = [each for each in stores.changes if each.subject == subject]
    return whole_histories(stores, [subject], {subject: pending})[subject]


def whole_histories(
    stores: Stores, subjects: Collection[str], pending: Mapping[str, list[Change]]
) -> dict[str, list[Change]]:
    """Like ``history``, for several subjects.

    Read the ``pending`` changes first: then one that moves meanwhile is read twice, and not missed.
    """
    with stores.database.reading() as connection:
        archived = histories(connection, subjects)
    return {
        name: archived[name] + [e for e in pending.get(name, ()) if is_new(e, archived[name])]
        for name in subjects
    }


def erase_history(stores: Stores) -> None:
    """Completes the erasures in the change log: afterwards no store has an earlier change."""
    require_site_archive(stores)
    ChangeKeeper(stores.change_sync, stores.database, archiver=False).catch_up()

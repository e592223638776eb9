"""Reads the recipient by which dead letters are selected."""

from notify.core.directory.person import person_key
from notify.core.fields.recipient_syntax import person_id_problem
from notify.errors import InvalidNotification, LedgerUnavailable
from notify.formats.recipients.pasted import looked_up_recipient, resembles_recipient
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, RecordFilter


def letter_recipient(text: str, stores: Stores) -> str:
    """Keeps an invalid recipient as it is typed if a letter has it, or it may be a person's id.

    An id such as 0042 or 7@acme resembles a recipient, so it must be that of a known person.
    Raises ``InvalidNotification`` and ``StoreUnavailable``.
    """

    def is_stored(recipient: str) -> object:
        return stores.dead_letters.find(DeadLetterFilter(recipient=recipient, limit=1))

    try:
        return looked_up_recipient(text, stores.settings.texts.default_region, is_stored)
    except InvalidNotification:
        if resembles_recipient(text) and not _is_known_person(text, stores):
            raise
        return text


def _is_known_person(id: str, stores: Stores) -> bool:
    if person_id_problem(id):
        return False
    if stores.records.find(RecordFilter(recipient_key=person_key(id), limit=1)).records:
        return True
    try:
        return stores.people.get_by_key(person_key(id)).exists
    except LedgerUnavailable:
        return False

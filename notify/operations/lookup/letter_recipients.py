"""Reads the recipient by which dead letters are selected."""

from notify.archive import DeadLetterFilter
from notify.errors import InvalidNotification
from notify.recipients.pasted import looked_up_recipient, resembles_recipient
from notify.stores import Stores


def letter_recipient(text: str, stores: Stores) -> str:
    """Keeps an invalid recipient as it is typed if a letter has it, or it may be a person's id.

    Raises ``InvalidNotification`` and ``StoreUnavailable``.
    """

    def is_stored(recipient: str) -> object:
        return stores.dead_letters.find(DeadLetterFilter(recipient=recipient, limit=1))

    try:
        return looked_up_recipient(text, stores.settings.texts.default_region, is_stored)
    except InvalidNotification:
        if resembles_recipient(text):
            raise
        return text

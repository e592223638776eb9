"""Checks whether the stored copies of sent messages belong to somebody who has been erased.

Notify can keep the content of a sent message, so that it can be viewed or sent again. An erasure
(the deletion of a person's or an address's data on request) covers all content that was created
before it. The check runs before kept content is stored or shown, and to find content to delete.
"""

from collections.abc import Sequence

from notify.core.lifecycle.kept_content import KeptCopy
from notify.core.time.times import micros
from notify.stores.archive.content import ContentHead
from notify.stores.stores import Stores


def are_erased(copies: Sequence[KeptCopy | ContentHead], stores: Stores) -> list[bool]:
    """Returns, for each copy, whether its person or any addressee was erased after its creation.

    Raises ``LedgerUnavailable`` if Redis cannot be reached.
    """
    marks = stores.erasures.times(
        {k for each in copies for k in (each.recipient_key, *each.others)}
    )
    people = stores.people.get_many({each.person_key for each in copies if each.person_key})
    erased = {key: micros(at) for key, at in marks.items()}
    erased |= {key: micros(each.erased_at) for key, each in people.items() if each.erased_at}
    return [
        any(
            key in erased and each.created_at <= erased[key]
            for key in (each.recipient_key, each.person_key or "", *each.others)
        )
        for each in copies
    ]

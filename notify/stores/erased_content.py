"""Says which kept content an erasure covers."""

from collections.abc import Sequence

from notify.core.lifecycle.kept_content import KeptCopy
from notify.core.time.times import micros
from notify.stores.archive.content import ContentHead
from notify.stores.stores import Stores


def are_erased(copies: Sequence[KeptCopy | ContentHead], stores: Stores) -> list[bool]:
    """Returns for each copy whether its person or any addressee was erased after its creation.

    Raises ``LedgerUnavailable``.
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

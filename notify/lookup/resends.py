"""The ids of a sent message's resends. They derive from its own, so no search is needed."""

import hashlib
from collections.abc import Iterable
from itertools import chain
from typing import Final

from notify.core.lifecycle.record import NotificationRecord, State
from notify.core.lifecycle.status import FAILED_STATES
from notify.core.message import check_id
from notify.core.notification import MAX_ID
from notify.core.time.times import micros
from notify.errors import InvalidNotification
from notify.stores import Stores
from notify.stores.archive.ids import latest_states

MAX_RESENDS: Final = 20


def resend_ids(record: NotificationRecord) -> list[str]:
    """Returns all ids that its resends can have, in their order."""
    identity = f"{record.id} {record.generation} {micros(record.created_at) // 1_000_000}"
    start = f"resend-{hashlib.sha256(identity.encode()).hexdigest()[:16]}"
    return [_prefixed(f"{start}-{n}", record.id) for n in range(1, MAX_RESENDS + 1)]


def _prefixed(own: str, original: str) -> str:
    """The id keeps the original's prefix, which is its application."""
    application, colon, _ = original.partition(":")
    try:
        check_id(id := f"{application}:{own}")
    except InvalidNotification:  # one of Notify's own prefixes, as of an operator's schedule
        return own
    return id if colon and len(id) <= MAX_ID else own


def sent_again(
    records: Iterable[NotificationRecord], stores: Stores
) -> dict[tuple[str, int], State]:
    """Returns the state of each failed record's latest replay or resend, by id and generation.

    That one may have another recipient, so that a search for this one does not find it.
    Raises ``StoreUnavailable``.
    """
    failed = [each for each in records if each.state in FAILED_STATES]
    resends = {each.id: resend_ids(each) for each in failed if each.state is State.UNDELIVERED}
    ids = {*(each.id for each in failed), *chain.from_iterable(resends.values())}
    found, states = latest_states(stores.database, ids) if ids else {}, {}
    for record in failed:
        later = [found[id] for id in resends.get(record.id, ()) if id in found]
        if (own := found.get(record.id)) and own.generation > record.generation:
            later = [own]
        if later:
            states[record.id, record.generation] = later[-1].state
    return states


def recorded_resends(record: NotificationRecord, stores: Stores) -> dict[str, State]:
    """Returns the archived resends' states by id, oldest first. Raises ``StoreUnavailable``."""
    found = latest_states(stores.database, ids := resend_ids(record))
    return {id: found[id].state for id in ids if id in found}

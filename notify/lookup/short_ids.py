"""Finds ``shop:order-7`` by ``order-7``: the HTTP API prefixes ids with the application's name."""

from notify.core.notification import ID_PATTERN
from notify.errors import UsageError
from notify.formats.recipients.pasted import unwrapped
from notify.lookup.status import look_up
from notify.lookup.story import Story
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.ids import prefixed_ids


def read_id(text: str, stores: Stores) -> str:
    """Reads a pasted id. Raises ``UsageError`` for any other text that no dead letter has."""
    if ID_PATTERN.fullmatch(text) or stores.dead_letters.get(text):
        return text
    if not ID_PATTERN.fullmatch(bare := unwrapped(text)):
        problem = "must consist of letters, digits, '_', ':' and '-'"
        raise UsageError(f"{problem}; notify find takes a recipient or a label", field="id")
    return bare


def look_up_prefixed(id: str, stores: Stores, schedules: Schedules) -> list[Story]:
    """Returns the notifications that have this id behind an application's name, in any state.

    Raises ``LedgerUnavailable`` and ``StoreUnavailable``.
    """
    if not ID_PATTERN.fullmatch(id):
        return []
    candidates = with_prefixes(id, stores)
    # In the order in which a notification passes the stores, as in ``look_up``.
    found = {entry.name for entry in schedules.read(candidates) if entry.schedule}
    found |= {each for each in candidates if stores.ledger.admission(each)}
    found |= stores.ledger.summaries(candidates)[0].keys()
    found.update(archived_with_prefix(id, stores))
    stories = (look_up(each, stores, schedules) for each in sorted(found))
    return [story for story in stories if story.state]


def archived_with_prefix(id: str, stores: Stores) -> list[str]:
    """Returns those full ids that the archive has, without Redis. Raises ``StoreUnavailable``."""
    return sorted(prefixed_ids(stores.database, id, _applications(stores)))


def with_prefixes(id: str, stores: Stores) -> list[str]:
    """Returns the id behind the name of each application."""
    return [f"{name}:{id}" for name in sorted(_applications(stores))]


def _applications(stores: Stores) -> set[str]:
    return {key.name for key in stores.settings.api_keys.values()}

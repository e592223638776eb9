"""Inbox items for tests."""

from datetime import UTC, datetime, timedelta

from notify.core.directory.person import person_key
from notify.core.workflows.inbox import InboxItem, NewItem
from notify.stores import Stores

NOW = datetime.now(UTC)


def new_item(id, person="ada", *, age=0.0, **fields):
    """An item that was created and sent ``age`` seconds before ``NOW``."""
    at = NOW - timedelta(seconds=age)
    return NewItem(person_key(person), at, InboxItem(**{"id": id, "at": at, "body": "Hi"} | fields))


def ids(page):
    return [item.id for item in page.items]


def fill(site, person, *names, **fields):
    """Stores items directly, the first as the newest."""
    with Stores(site.settings) as stores:
        stores.inbox.add([new_item(id, person, age=n, **fields) for n, id in enumerate(names)])

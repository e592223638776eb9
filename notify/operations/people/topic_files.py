"""Reads and writes subscriptions as a table."""

import csv
from collections.abc import Iterable, Iterator
from typing import Final, TextIO

from notify.batches import Row
from notify.batches.recipient_cells import likely_headings
from notify.core.directory.person import person_key
from notify.core.fields.recipient_syntax import trim
from notify.core.workflows.broadcasts import read_topic
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification
from notify.formats.tables import Columns, Table, cell_text, plain_name
from notify.lookup.spreadsheets import id_cell
from notify.operations.people.people_files import ID_HEADINGS, identity_of
from notify.stores.directory.topics import Subscription

_COLUMNS: Final = ("topic", "id", "key")
_NAMES: Final = {name: name for name in _COLUMNS} | dict.fromkeys(ID_HEADINGS, "id")


def subscription_columns(topic: str | None) -> Columns:
    """The columns of a file in which ``topic`` fills the empty cells."""
    return Columns(
        name_of=lambda heading: _NAMES.get(plain_name(heading)),
        key="id",
        key_holds="the people's ids",
        likely_keys=likely_headings(PERSON),
        known=", ".join(_COLUMNS),
        required={} if topic else {"topic": "add it, or use --topic"},
        optional=("key",),
        identifiers=("topic",),
    )


def read_subscriptions(table: Table, topic: str | None) -> Iterator[tuple[str, str] | Row]:
    """Yields each row's topic and id, or the invalid row. Raises ``InvalidInput`` for the file."""
    for row in table.rows():
        try:
            if row.problem:
                raise InvalidNotification(row.column, row.problem)
            id, _ = identity_of(row, row.cells.get("key") or None)
            if id is None:
                raise InvalidNotification("id", "is missing")
            cell = row.cells.get("topic")
            yield read_topic(("" if cell is None else trim(cell_text(cell))) or topic), id
        except InvalidNotification as error:
            yield Row.invalid(row.number, error)


def write_subscriptions(subscriptions: Iterable[Subscription], file: TextIO) -> int:
    """Writes CSV that ``read_subscriptions`` reads back, and returns the number of rows."""
    writer, count = csv.writer(file), 0
    writer.writerow(_COLUMNS)
    for each in subscriptions:
        writer.writerow((each.topic, id_cell(each.id), person_key(each.id)))
        count += 1
    return count

"""Reads and writes the suppression list as a table, to move it between services."""

import csv
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final, TextIO, cast

from notify.batches import Row
from notify.core.channels import CHANNELS, RECIPIENT_CHECKS
from notify.core.consent import ERASED, Scope, shortened_reason
from notify.core.recipient_syntax import trim
from notify.core.times import utc
from notify.errors import InvalidInput, InvalidNotification
from notify.ledger.consent.suppressions import ImportedSuppression, Suppression, check_scope
from notify.operations.spreadsheets import csv_cell
from notify.recipients import channel_of, hash_recipient, read_recipient
from notify.tables import Columns, Table, TableRow, cell_text, plain_name

COLUMNS: Final = ("channel", "recipient", "key", "reason", "source", "by", "since", "scope")
# Our name for the recipients' column, and those in the exports of other services.
_RECIPIENT_HEADINGS: Final = (
    "recipient",
    *("email", "e_mail", "email_address", "e_mail_address", "emailaddress", "address"),
    *("phone", "phone_number", "mobile", "mobile_number", "number", "url"),
)
_KEY: Final = re.compile("[0-9a-f]{32}")
_ESCAPED: Final = re.compile("(^|[;|])'(?=[-=+@])")
_SOURCE: Final = "import"


def import_columns(recipient_heading: str | None, *, ignore_extra: bool) -> Columns:
    """``recipient_heading`` names the recipients' column, in place of the usual headings."""
    headings = (plain_name(recipient_heading),) if recipient_heading else _RECIPIENT_HEADINGS
    names = {name: name for name in COLUMNS if name != "recipient"}
    names |= dict.fromkeys(headings, "recipient")
    return Columns(
        name_of=lambda heading: names.get(plain_name(heading)),
        key="recipient",
        known=", ".join(COLUMNS),
        ignore_extra=ignore_extra,
    )


def read_suppressions(
    table: Table, *, channel: str | None, reason: str, by: str, region: str | None
) -> Iterator[ImportedSuppression | InvalidInput]:
    """Yields each row's entry, or its error. Raises ``InvalidInput`` if the file cannot be read.

    ``channel``, ``reason`` and ``by`` fill empty cells. Without any channel, the form of the
    recipient decides.
    """
    defaults = {"channel": channel or "", "reason": reason, "source": _SOURCE, "by": by}
    for row in table.rows():
        try:
            if row.problem:
                raise InvalidNotification(row.column, row.problem)
            yield _entry(defaults | _texts(row), region)
        except InvalidNotification as error:
            yield Row.invalid(row.number, error).error(table.name)


def _texts(row: TableRow) -> dict[str, str]:
    texts = {name: trim(cell_text(cell)) for name, cell in row.cells.items() if cell is not None}
    return {name: text for name, text in texts.items() if text}


def _entry(cells: dict[str, str], region: str | None) -> ImportedSuppression:
    written, key = cells.get("recipient", ""), cells.get("key", "")
    if not written and not key:
        raise InvalidNotification("recipient", "is missing")
    channel = cells["channel"].lower() or (channel_of(written) if written else "")
    if channel not in CHANNELS:
        raise InvalidNotification("channel", f"must be one of {', '.join(CHANNELS)}")
    if key and not _KEY.fullmatch(key):
        raise InvalidNotification("key", "must be a key from notify suppression export, or empty")
    if written:
        recipient = _recipient(channel, written, key, region)
        key = hash_recipient(channel, recipient)
    else:
        recipient = ERASED
    scope = cells.get("scope", "all").lower()
    check_scope(channel, scope)
    # An opt-out is not refused because of a long comment, such as a whole SMTP reply.
    return ImportedSuppression(
        channel=channel,
        recipient=recipient,
        recipient_key=key,
        reason=shortened_reason(_one_line(cells["reason"]), 32),
        source=_one_line(cells["source"])[:32],
        by=_one_line(cells["by"])[:64],
        scope=cast("Scope", scope),
    )


def _recipient(channel: str, written: str, key: str, region: str | None) -> str:
    """A recipient with a matching key is taken as it is: its number may no longer be valid."""
    if key:
        # The export puts an apostrophe before what a spreadsheet would run as a formula.
        for spelling in (written, _ESCAPED.sub(r"\1", written)):
            if hash_recipient(channel, spelling) == key:
                return spelling
        raise InvalidNotification("key", "belongs to another recipient; leave it empty")
    recipient = read_recipient(channel, written, region)
    if problem := RECIPIENT_CHECKS[channel](recipient):
        raise InvalidNotification("recipient", problem)
    return recipient


def _one_line(text: str) -> str:
    return "".join(filter(str.isprintable, " ".join(text.split())))


def write_suppressions(entries: Iterable[Suppression], file: TextIO) -> int:
    """Writes CSV that ``read_suppressions`` reads back, and returns the number of rows.

    ``key`` is filled in only where the recipient's cell does not identify the entry. That cell is
    empty if the recipient was erased, or is known only in masked form.
    """
    writer, count = csv.writer(file), 0
    writer.writerow(COLUMNS)
    for entry in entries:
        is_known = hash_recipient(entry.channel, entry.recipient) == entry.recipient_key
        recipient = csv_cell(entry.recipient) if is_known else ""
        key = "" if _identifies(recipient, entry) else entry.recipient_key
        notes = map(csv_cell, (entry.reason, entry.source, entry.by))
        writer.writerow((entry.channel, recipient, key, *notes, utc(entry.since), entry.scope))
        count += 1
    return count


def _identifies(cell: str, entry: Suppression) -> bool:
    with suppress(InvalidNotification):
        return (
            hash_recipient(entry.channel, _recipient(entry.channel, cell, "", None))
            == entry.recipient_key
        )
    return False

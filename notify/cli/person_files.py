"""``notify person import`` and ``export``: the stored people as a file."""

from collections import Counter
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

import click

from notify.batches import Row
from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    json_option,
    pass_context,
    warn,
    yes_option,
)
from notify.cli.table_files import (
    check_rows,
    export_table,
    on_error_option,
    open_table,
    reading_options,
    show_import,
)
from notify.cli.table_options import TableOptions
from notify.core.directory.properties import property_warnings
from notify.errors import LedgerUnavailable
from notify.formats.tables import shown_name
from notify.operations.people.people import People
from notify.operations.people.people_files import (
    ignore_other_whatsapp,
    people_columns,
    read_people,
    write_people,
)
from notify.stores.directory.people import Imported, PersonUpdate

_OPT_IN: Final = "opt-in"


@click.command("import")
@click.argument("path", metavar="FILE", type=NamedFile(read=True))
@click.option(
    "--override-opt-outs",
    is_flag=True,
    help="Also switch on what is stored as switched off.",
)
@on_error_option
@reading_options
@yes_option
@json_option
@by_option
@pass_context
def import_(
    context: Context,
    /,
    path: str,
    override_opt_outs: bool,
    on_error: str,
    reading: TableOptions,
    yes: bool,
    as_json: bool,
) -> None:
    """Store every person in a file.

    FILE is CSV, a workbook or JSON, or - for standard input. It needs a column "id", and may have
    an address under each channel's name (such as email or sms), language, zone, quiet, devices,
    name, property.NAME, and preference.CATEGORY or preference.CATEGORY.CHANNEL with on or off. An
    empty cell changes nothing, and an import can be repeated. Every stored opt-out
    stays, and the rows that contradict one are counted. --column maps the headings of another
    product's export. A number in the column "whatsapp" counts as an opt-in.
    """
    with open_table(context, path, people_columns(), reading) as table:
        ignored = ignore_other_whatsapp(table, context.settings)
        read = _with_warnings(read_people(table, context.settings))
        kinds, invalid, rows = check_rows(table, read, on_error, _kind_of)
        counts: Imported | None
        if yes:
            counts = context.stores.people.update_many(
                rows if override_opt_outs else _unless_lost(context, rows),
                by=context.by,
                override_opt_outs=override_opt_outs,
            )
        else:
            counts = _preview(context, rows)
    valid, opt_ins = kinds.total(), kinds[_OPT_IN]
    changed, contradicting, removed = counts or (None, None, None)
    changed = changed if yes else None
    lines = [f"{valid} in the file", *([f"{invalid} rejected"] if invalid else [])]
    if ignored:
        lines.append(f"the column {shown_name(ignored)} is ignored, because it has no phone number")
    if opt_ins:
        remedy = table.skip_remedy("whatsapp")
        lines.append(f"{opt_ins} with a WhatsApp number, which counts as an opt-in{remedy}")
    if removed:
        effect = "was removed" if yes else "will be removed"
        lines.append(
            f"{removed} with a new number for SMS: the former one {effect} for WhatsApp too"
        )
    if contradicting:
        effect = "kept; --override-opt-outs reverses it"
        if override_opt_outs:
            effect = "reversed" if yes else "will be reversed"
        lines.append(f"{contradicting} against a stored opt-out: {effect}")
    if changed is None:
        lines.append("nothing was imported; repeat with --yes")
    else:
        lines.append(f"{changed} stored or changed, {valid - changed} unchanged")
    report = {"done": yes, "valid": valid, "rejected": invalid, "changed": changed}
    report |= {"against_opt_outs": contradicting, "opt_ins": opt_ins, "whatsapp_removed": removed}
    show_import(table, report, lines, as_json=as_json)
    click.get_current_context().exit(PARTLY if invalid else 0)


def _kind_of(row: PersonUpdate) -> str:
    return _OPT_IN if row.fields.get("whatsapp") else row.action


def _with_warnings(rows: Iterable[PersonUpdate | Row]) -> Iterator[PersonUpdate | Row]:
    """Passes the rows on, and then warns once of each property that may be misread."""
    found = Counter[str]()
    for row in rows:
        if isinstance(row, PersonUpdate):
            found.update(property_warnings(row.properties))
        yield row
    for warning, count in found.items():
        warn(f"{warning} (rows: {count})")


def _preview(context: Context, rows: Iterable[PersonUpdate]) -> Imported | None:
    """Returns None without Redis, which checking the file itself does not need."""
    try:
        return context.stores.people.preview_many(_unless_lost(context, rows), by=context.by)
    except LedgerUnavailable as error:
        warn(
            "removed WhatsApp numbers and rows against recipients' opt-outs cannot be counted:"
            f" {error}"
        )
        return None


def _unless_lost(context: Context, rows: Iterable[PersonUpdate]) -> Iterator[PersonUpdate]:
    """Refuses the first row with preferences if opt-outs may exist only in the archive."""
    checked = False
    for row in rows:
        if not checked and (row.choices or row.known_preferences):
            checked = True
            if context.stores.ledger.restore.state().lost_at:
                raise LedgerUnavailable("Redis has lost opt-outs: see notify runbook redis-restore")
        yield row


@click.command()
@click.argument("path", metavar="FILE", type=NamedFile(write=True))
@by_option
@pass_context
def export(context: Context, path: str) -> None:
    """Write all people to a CSV file that can be imported.

    Give - as FILE for standard output. The file has addresses and device tokens in full, so the
    export is recorded in the audit log.
    """
    people = People.on(context.stores, by=context.by)
    export_table(context, path, "person export", partial(write_people, people))

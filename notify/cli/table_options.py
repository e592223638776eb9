"""The options that say how to read a table, for every command that takes one."""

from dataclasses import dataclass

import click

from notify.cli.context import options
from notify.formats.tables.headings import APOSTROPHES
from notify.formats.tables.notation import DATE_ORDERS, DECIMAL_MARKS


class _HeadingText(click.types.StringParamType):
    """A heading may have spaces, so in an environment variable each value has its own line."""

    envvar_list_splitter = "\n"


@dataclass(frozen=True, kw_only=True, slots=True)
class TableOptions:
    """The values of ``table_options``."""

    encoding: str | None
    sheet: str | None
    column: tuple[str, ...]
    skip_column: tuple[str, ...]
    ignore_extra_columns: bool
    apostrophes: str | None


table_options = options(
    click.option("--encoding", help="Read the file in this encoding instead of detecting it."),
    click.option("--sheet", help="Read this sheet of a workbook, by name or position."),
    click.option(
        "--column",
        type=_HeadingText(),
        multiple=True,
        metavar="[NAME=]HEADING",
        help="Read the column NAME (default: the recipient or id) from this heading. Repeatable.",
    ),
    click.option(
        "--skip-column",
        type=_HeadingText(),
        multiple=True,
        metavar="HEADING",
        help="Skip this column, even if it is a known one. Repeatable.",
    ),
    click.option(
        "--ignore-extra-columns", is_flag=True, help="Skip unknown columns instead of stopping."
    ),
    click.option(
        "--apostrophes",
        type=click.Choice(APOSTROPHES),
        help="Remove an apostrophe at the start of each cell, or take it as part of the value.",
    ),
)

notation_options = options(
    click.option(
        "--decimal",
        type=click.Choice([*DECIMAL_MARKS]),
        help="Read the file's numbers with this decimal separator.",
    ),
    click.option(
        "--date-order",
        type=click.Choice(DATE_ORDERS),
        help="Read the file's dates with the day or the month first.",
    ),
)

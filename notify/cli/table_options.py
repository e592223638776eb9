"""The options that say how to read a table, for every command that takes one."""

import click

from notify.cli.context import options
from notify.tables.notation import DATE_ORDERS, DECIMAL_MARKS

table_options = options(
    click.option("--encoding", help="Read the file in this encoding (default: UTF-8)."),
    click.option("--sheet", help="Read this sheet of a workbook, by name or position."),
    click.option(
        "--ignore-extra-columns", is_flag=True, help="Skip unknown columns instead of stopping."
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

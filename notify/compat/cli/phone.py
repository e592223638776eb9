"""``notify phone``."""

from importlib.metadata import version
from typing import Any

import click

from notify.cli.context import FAILED, Context, echo, json_option, pass_context, print_json
from notify.cli.tables import show_rows
from notify.compat.cli.forms import OldCommand
from notify.errors import InvalidInput, InvalidNotification
from notify.recipients import is_region, normalise_phone


@click.command(cls=OldCommand, use="notify send sms NUMBER --body TEXT --preview")
@click.argument("numbers", metavar="NUMBER...", nargs=-1, required=True)
@click.option("--region", help="Read numbers without a country code as in this region.")
@json_option
@pass_context
def phone(context: Context, numbers: tuple[str, ...], region: str | None, as_json: bool) -> None:
    """Show how phone numbers are read. The exit code is 1 if one is not possible."""
    if region is not None and not is_region(region.upper()):
        raise InvalidInput('--region: must be a country or territory of ISO 3166, such as "DE"')
    region = region.upper() if region else context.settings.texts.default_region
    rows = [_read(number, region) for number in numbers]
    if as_json:
        print_json({"metadata": version("phonenumbers"), "numbers": rows})
    else:
        lines = [
            row | {"number": row["number"] or row["given"], "": row["problem"] or row["warning"]}
            for row in rows
        ]
        show_rows(lines, ("number", "region", "kind", ""), as_json=False)
        echo(f"numbering plans: {version('phonenumbers')}")
    click.get_current_context().exit(0 if all(row["possible"] for row in rows) else FAILED)


def _read(text: str, region: str | None) -> dict[str, Any]:
    empty = {"number": None, "region": "", "kind": "", "valid": False, "warning": ""}
    try:
        number = normalise_phone(text, region)
    except InvalidNotification as error:
        return {"given": text, "possible": False, "problem": error.problem, **empty}
    facts = {name: getattr(number, name) for name in empty}
    return {"given": text, "possible": True, "problem": "", **facts}

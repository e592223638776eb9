"""``notify tenant``: the stored tenants."""

import json
from collections.abc import Sequence
from typing import Any

import click

from notify.cli.context import (
    Context,
    by_option,
    changed_fields,
    echo,
    given_properties,
    json_option,
    limit_option,
    pass_context,
    print_json,
    yes_option,
)
from notify.cli.tables import show_fields, show_rows
from notify.cli.tenant_account import account
from notify.cli.tenant_text import text
from notify.core.directory.person import ALL_CHANNELS
from notify.core.directory.tenant import TENANT_FIELDS, Tenant
from notify.errors import NotFound
from notify.operations.tenants.tenants import Tenants


@click.group()
def tenant() -> None:
    """Manage the tenants: customer organizations or brands.

    A tenant gives a run its branding, sender and default preferences. "notify send person ID
    --tenant TENANT" uses one, and "notify find notify.tenant=TENANT" lists its notifications.
    """


tenant.add_command(account)
tenant.add_command(text)


def _tenants(context: Context) -> Tenants:
    return Tenants.on(context.stores, by=context.by)


@tenant.command("set")
@click.argument("id")
@click.option("--name", help="Set the name that templates and the preference page show.")
@click.option("--logo-url", metavar="URL", help="Set the https URL of its logo.")
@click.option("--color", metavar="#RRGGBB", help="Set its color.")
@click.option(
    "--property",
    "properties",
    metavar="NAME=VALUE",
    multiple=True,
    help="Set a property; an empty VALUE removes it. Repeatable.",
)
@click.option("--sender", metavar="ADDRESS", help="Send its emails from this allowed address.")
@click.option("--reply-to", metavar="ADDRESS", help="Direct replies to this address.")
@click.option(
    "--off",
    "preferences",
    metavar="CATEGORY[.CHANNEL]",
    multiple=True,
    help="Replace the list of what is off until a person chooses. Repeatable.",
)
@click.option(
    "--unset",
    type=click.Choice(TENANT_FIELDS),
    multiple=True,
    help="Remove this field. Repeatable.",
)
@json_option
@by_option
@pass_context
def set_(
    context: Context, /, id: str, unset: tuple[str, ...], as_json: bool, **options: Any
) -> None:
    """Store a tenant, or change some of its fields.

    Fields that are not given stay as they are.
    """
    given = changed_fields(options, unset)
    if "properties" in given:
        given["properties"] = given_properties(given["properties"])
    if "preferences" in given:
        given["preferences"] = _switched_off(given["preferences"])
    tenants, fields = _tenants(context), dict.fromkeys(unset) | given
    try:
        stored = tenants.update(id, replace_preferences="preferences" in given, **fields)
    except NotFound:
        stored = tenants.put(id, **given)
    _show(stored, as_json=as_json)


def _switched_off(names: Sequence[str]) -> dict[str, dict[str, bool]]:
    defaults: dict[str, dict[str, bool]] = {}
    for name in names:
        category, _, channel = name.partition(".")
        defaults.setdefault(category, {})[channel or ALL_CHANNELS] = False
    return defaults


@tenant.command("show")
@click.argument("id")
@json_option
@pass_context
def show_(context: Context, id: str, as_json: bool) -> None:
    """Show a tenant."""
    _show(_tenants(context).get(id), as_json=as_json)


@tenant.command("list")
@limit_option
@click.option("--cursor", help="Continue after this id.")
@json_option
@pass_context
def list_(context: Context, limit: int, cursor: str | None, as_json: bool) -> None:
    """List the tenants, in the order of their ids."""
    found, following = _tenants(context).page(cursor=cursor, limit=limit)
    rows = [each.to_json() for each in found]
    if as_json:
        print_json({"tenants": rows, "next": following})
        return
    show_rows(rows, ("id", "name", "sender"), as_json=False)
    if following:
        echo(f"There are more: repeat with --cursor {following}")


@tenant.command()
@click.argument("id")
@yes_option
@by_option
@pass_context
def delete(context: Context, id: str, yes: bool) -> None:
    """Delete a tenant. Its runs and messages that still wait are skipped."""
    tenants = _tenants(context)
    tenants.get(id)
    if yes:
        tenants.delete(id)
    echo(f"{id}: deleted" if yes else f"{id}: would be deleted; repeat with --yes")


def _show(found: Tenant, *, as_json: bool) -> None:
    facts = found.to_json()
    if not as_json:
        for name in ("properties", "preferences"):
            facts[name] = json.dumps(facts[name], ensure_ascii=False) if facts[name] else None
    show_fields(facts, as_json=as_json)

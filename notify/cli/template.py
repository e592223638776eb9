"""``notify template``: lists templates and previews their content."""

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import click

from notify.cli.context import Context, echo, json_option, pairs, pass_context, print_json
from notify.cli.send_options import language_option
from notify.cli.tables import print_table
from notify.core.channels import CHANNELS
from notify.core.directory.tenant import TENANT_ID, Tenant
from notify.core.text.untrusted_json import read_json
from notify.errors import UsageError
from notify.operations.tenants.texts import TenantTexts
from notify.templates import Template, Variable


@click.group()
def template() -> None:
    """List and preview the templates in the configuration's folder "templates"."""


@template.command("list")
@json_option
@pass_context
def list_(context: Context, as_json: bool) -> None:
    """List the templates with their channels and versions."""
    templates = [context.templates.get(name) for name in context.templates.names()]
    if as_json:
        print_json([_json_report(each) for each in templates])
        return
    rows = [(t.name, t.channels, t.version, list(t.variables), t.description) for t in templates]
    print_table(["name", "channels", "version", "variables", "description"], rows)


@template.command("show")
@click.argument("name")
@json_option
@pass_context
def show_template(context: Context, name: str, as_json: bool) -> None:
    """Show a template's purpose and variables."""
    template = context.templates.get(name)
    if as_json:
        print_json(_json_report(template))
        return
    echo(f"{template.name}: {template.description}")
    echo(f"version {template.version}; channels: {', '.join(template.channels)}")
    if template.languages:
        echo(f"translations: {', '.join(template.languages)}")
    rows = [
        [key, _type_name(variable), "yes" if variable.required else "no", template.samples[key]]
        for key, variable in template.variables.items()
    ]
    print_table(["variable", "type", "required", "sample"], rows)


@template.command()
@click.argument("name")
@click.option(
    "--sample", is_flag=True, help="Use sample values for variables that --var does not set."
)
@click.option(
    "--channel", type=click.Choice(CHANNELS), help="Render only this channel (default: all)."
)
@click.option("--var", "variables", multiple=True, metavar="NAME=VALUE", help="Set a variable.")
@click.option(
    "--person", metavar="JSON", help="Use a person with these fields (default: a sample)."
)
@click.option(
    "--tenant",
    metavar="JSON",
    help="Use a tenant with these fields, or the id of a stored one (default: a sample).",
)
@click.option(
    "--item",
    "items",
    multiple=True,
    metavar="JSON",
    help="Add a digest's item with these variables.",
)
@language_option
@json_option
@pass_context
def render(
    context: Context,
    name: str,
    sample: bool,
    channel: str | None,
    variables: tuple[str, ...],
    person: str | None,
    tenant: str | None,
    items: tuple[str, ...],
    language: str | None,
    as_json: bool,
) -> None:
    """Show what a template produces, without sending it.

    \b
    notify template render welcome --sample
    notify template render code --channel sms --var code=552104
    notify template render comments --sample --person '{"name": "Bo"}'
    """
    template = context.templates.get(name)
    values = template.read(pairs(variables, "--var"))
    if not (sample or values or items) and any(v.required for v in template.variables.values()):
        raise UsageError("give --sample, or a --var for each variable")
    given = {**template.samples, **values} if sample else values
    content: dict[str, dict[str, Any]] = {}
    case: dict[str, Any] = {
        "person": None if person is None else _object(person, "--person"),
        "tenant": None if tenant is None else _tenant(context, tenant, name),
        "items": [_object(each, "--item") for each in items],
    }
    for item in template.channels if channel is None else (channel,):
        content[item] = template.preview(item, given, language=language, **case).fields
    conditions = template.preview_conditions(given, **case)
    if as_json:
        more = {"conditions": [each._asdict() for each in conditions]} if conditions else {}
        print_json({"name": template.name, "version": template.version, "channels": content} | more)
        return
    for each in conditions:
        echo(f"--- {each.key}: if {each.condition}")
        echo(each.text)
    show_content(content)


def show_content(content: Mapping[str, Mapping[str, Any]]) -> None:
    """Prints the fields of each channel."""
    for item, fields in content.items():
        for field, value in fields.items():
            echo(f"--- {item}: {field}")
            echo(value) if isinstance(value, str) else print_json(value)


def _tenant(context: Context, text: str, template: str) -> dict[str, Any] | Tenant:
    if not TENANT_ID.fullmatch(text):
        return _object(text, "--tenant")
    return TenantTexts.on(context.stores, by=context.by).with_wording(text, template)


def _object(text: str, option: str) -> dict[str, Any]:
    with suppress(ValueError):
        if isinstance(values := read_json(text), dict):
            return values
    raise UsageError(f'{option}: must be a JSON object, such as {{"name": "Ada"}}')


def _json_report(template: Template) -> dict[str, Any]:
    return {
        "name": template.name,
        "description": template.description,
        "version": template.version,
        "channels": template.channels,
        "languages": template.languages,
        "variables": {
            name: {"type": v.type, "required": v.required, "sample": template.samples[name]}
            for name, v in template.variables.items()
        },
    }


def _type_name(variable: Variable) -> str:
    if variable.of is not None:
        return f"list of {variable.of.type}"
    if variable.fields:
        return f"list of ({', '.join(variable.fields)})"
    return variable.type

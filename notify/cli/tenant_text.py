"""``notify tenant text``: a tenant's own wording of a template."""

import click

from notify.cli.context import (
    Context,
    by_option,
    echo,
    json_option,
    pairs,
    pass_context,
    print_json,
)
from notify.cli.tables import show_fields
from notify.cli.template import show_content
from notify.operations.tenants.texts import TenantTexts


@click.group()
def text() -> None:
    """Manage tenants' own wording of the [texts] of a template.

    Runs that wait get the newest text. Changes need no restart.
    """


def _texts(context: Context) -> TenantTexts:
    return TenantTexts.on(context.stores, by=context.by)


@text.command("set")
@click.argument("id")
@click.argument("template")
@click.argument("language")
@click.option(
    "--text",
    "texts",
    metavar="NAME=TEXT",
    multiple=True,
    required=True,
    help="Set one of the template's texts. The others get their defaults. Repeatable.",
)
@json_option
@by_option
@pass_context
def set_texts(
    context: Context, id: str, template: str, language: str, texts: tuple[str, ...], as_json: bool
) -> None:
    """Store a tenant's texts for a template and a language, and preview them.

    \b
    notify tenant text set c1 visit-reminder en --text "reminder=See you on {date}."
    """
    found = context.templates.get(template)
    saved = _texts(context).set(id, found, language, pairs(texts, "--text"))
    previews = {channel: each.fields for channel, each in saved.previews.items()}
    if as_json:
        print_json({"language": saved.language, "texts": saved.texts, "previews": previews})
    else:
        show_content(previews)


@text.command()
@click.argument("id")
@click.argument("template")
@click.argument("language")
@json_option
@pass_context
def show(context: Context, id: str, template: str, language: str, as_json: bool) -> None:
    """Show a tenant's texts for a template and a language."""
    texts = _texts(context).get(id, template, language)
    if as_json:
        print_json({"texts": texts})
    else:
        show_fields(texts, as_json=False)


@text.command()
@click.argument("id")
@click.argument("template")
@click.argument("language")
@by_option
@pass_context
def delete(context: Context, id: str, template: str, language: str) -> None:
    """Delete a tenant's texts for a template and a language, so that it gets the defaults."""
    texts = _texts(context)
    texts.get(id, template, language)
    texts.delete(id, template, language)
    echo("deleted")

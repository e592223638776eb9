"""The options that name a template at the provider, which several commands share."""

from collections.abc import Mapping
from typing import Any

import click

from notify.cli.context import PipedText, options, pairs

provider_template_options = options(
    click.option(
        "--provider-template",
        metavar="NAME",
        help="Send this template that is stored at the provider.",
    ),
    click.option(
        "--provider-var",
        "provider_variables",
        type=PipedText(named=True),
        multiple=True,
        metavar="NAME=VALUE",
        help="Set a variable of the provider's template. Numbered ones are named 1, 2 and so on.",
    ),
    click.option(
        "--provider-language", metavar="CODE", help="Use the provider's template in this language."
    ),
)


def read_provider_template_options(values: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the values of a command's options, with ``--provider-var`` as a mapping."""
    read = dict(values)
    if "provider_variables" in read:
        read["provider_variables"] = dict(pairs(read["provider_variables"], "--provider-var"))
    return read

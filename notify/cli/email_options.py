"""The options for an email's addresses and headers, which ``send`` and ``schedule`` share."""

from collections.abc import Mapping
from typing import Any

import click

from notify.cli.context import options, pairs
from notify.core.fields.email_fields import COPY_FIELDS, read_mailboxes

email_options = options(
    click.option(
        "--recipient-name", metavar="NAME", help="Show this name for an email's recipient."
    ),
    click.option(
        "--sender",
        metavar="ADDRESS",
        help='Send an email from this allowed address, such as "Shop <shop@example.com>".',
    ),
    click.option("--reply-to", metavar="ADDRESS", help="Direct replies to this address."),
    click.option("--cc", multiple=True, metavar="ADDRESS", help="Send a copy to this address."),
    click.option(
        "--bcc", multiple=True, metavar="ADDRESS", help="Send a hidden copy to this address."
    ),
    click.option(
        "--header",
        "headers",
        multiple=True,
        metavar="NAME=VALUE",
        help="Add a header to an email, such as In-Reply-To or X-Order.",
    ),
)


def read_email_options(values: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the values of a command's options, with the repeatable email options converted."""
    read = dict(values)
    for name in read.keys() & COPY_FIELDS:
        read[name] = [each for text in read[name] for each in read_mailboxes(name, text)]
    if "headers" in read:
        read["headers"] = dict(pairs(read["headers"], "--header"))
    return read

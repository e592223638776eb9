"""``notify send --cancel``."""

from typing import Any

import click

from notify.cli.context import Context, by_option, echo, pass_context
from notify.compat.cli.forms import add_old_options, old_option


def extend(send: click.Command) -> None:
    add_old_options(send, [old_option("--cancel")], "notify cancel ID --yes", _cancel)


@by_option
@pass_context
def _cancel(context: Context, /, cancel: str, **_: Any) -> None:
    # Imported late, so that an ordinary send does not pay for it.
    from notify.schedules.store import Schedules

    with Schedules(context.settings) as schedules:
        schedules.cancel(cancel)
    echo(f"{cancel}: cancelled")

"""``notify provider test``, ``notify webhook verify`` and ``notify demo``."""

from pathlib import Path

import click

from notify.cli.context import Context, json_option, pass_context
from notify.cli.providers import test, verify_webhook
from notify.compat.cli.forms import OldCommand, alias

provider = click.Group("provider", [alias("test", test, "notify providers test")], hidden=True)
webhook = click.Group(
    "webhook", [alias("verify", verify_webhook, "notify providers verify-webhook")], hidden=True
)


@click.command(cls=OldCommand, use="notify drill demo")
@click.option(
    "--data",
    type=click.Path(path_type=Path),
    default=Path("var/demo"),
    help="Keep data and logs in this directory.",
)
@json_option
@pass_context
def demo(context: Context, data: Path, as_json: bool) -> None:
    """Run the demo on private servers."""
    from notify.cli.drill import drill

    context.caller.refuse_if_restricted("demo")
    click.get_current_context().invoke(drill, name="demo", data=data, as_json=as_json)

"""``notify drill``, in the process of the test."""

from typing import Any

from click.testing import CliRunner, Result

from notify.cli.caller import Caller, FileOpener
from notify.cli.context import Context
from notify.cli.drill import drill


def invoke_drill(arguments: list[str], **options: Any) -> Result:
    """Gives the command the context that it gets from ``notify``."""
    return CliRunner().invoke(drill, arguments, obj=Context(None, Caller(FileOpener())), **options)

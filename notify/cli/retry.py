"""``notify retry``: empties the delay queues by hand."""

from collections import Counter

import click

from notify.cli.context import Context, by_option, echo, json_option, pass_context, show, yes_option
from notify.cli.progress import progress
from notify.errors import NotifyError
from notify.operations.retry import count_delayed, retry_now


@click.command()
@click.argument("names", metavar="[DELAY_QUEUE]...", nargs=-1)
@yes_option
@json_option
@by_option
@pass_context
def retry(context: Context, names: tuple[str, ...], yes: bool, as_json: bool) -> None:
    """Send now what is waiting for a retry, in all delay queues or in those named.

    \b
    notify retry                                # a dry run, with counts
    notify retry --yes
    notify retry notify.delay.urgent.640s --yes

    Rate limits and breakers still apply. A notification keeps its attempt number and uses up no
    retry. The command can be interrupted at any time: nothing is lost or sent twice.
    """
    waiting, moved = count_delayed(context.settings, names), Counter[str]()
    total = sum(waiting.values())
    if not waiting:
        summary = "Nothing is waiting for a retry."
    elif not yes:
        summary = f"Would move {total} to the work queues. This was a dry run; --yes does it."
    else:
        try:
            with progress("moving", total) as update:
                for queue in retry_now(context.settings, waiting):
                    moved[queue] += 1
                    update(moved.total(), "")
        except (NotifyError, KeyboardInterrupt):
            echo(f"Moved {moved.total()} of {total}; the others keep waiting.", err=True)
            raise
        summary = f"Moved {moved.total()} to the work queues."
    lines = [f"{count:>8}  {name}" for name, count in (moved if yes else waiting).items()]
    report = {"done": yes, "waiting": waiting, "moved": moved}
    show(report, "\n".join([*lines, summary]), as_json=as_json)

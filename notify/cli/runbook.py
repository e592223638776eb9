"""``notify runbook``: prints a runbook, or lists them."""

import re

import click

from notify.cli.context import echo
from notify.operations.runbooks import INDEX, find_runbook, runbook_paths


@click.command()
@click.argument("name", required=False)
def runbook(name: str | None) -> None:
    """Show what to do about a symptom, an alert or a failed check.

    NAME is a runbook (redis-down), an alert (NotifyRedisDown), a doctor check (redis-answers) or a
    failure reason (provider_denied). Without NAME, the command lists the runbooks and the most
    common questions; README is the index. It works even while the configuration is invalid and
    the servers are down.
    """
    path = find_runbook(name or INDEX)
    text = path.read_text(encoding="utf-8")
    if not name:
        echo(f"The runbooks in {path.parent}:\n")
        for each, file in runbook_paths().items():
            title = file.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")
            echo(f"  {each:26}{title}")
        # The index's first section comes last, so that it stays on the screen.
        text = "\n" + text.split("\n## ")[1]
    # A terminal cannot follow a link, so it gets the command.
    text = re.sub(r"\[([\w-]+)\]\(\1\.md(#[\w-]+)?\)", r"`notify runbook \1`", text)
    text = re.sub(r"\[([^\]]+)\]\(#[\w-]+\)", r"\1", text)
    text = re.sub(r"\[([^\]]+)\]\(([\w-]+)\.md(#[\w-]+)?\)", r"\1 (`notify runbook \2`)", text)
    echo(text.rstrip())

"""The command line of ``ops/backup``. Unlike ``notify``, it stays root on an installed host."""

import sys
from pathlib import Path
from typing import Any

import click

from notify.cli.context import echo, warn
from notify.cli.main import errors_as_exit_codes
from notify.config import load_settings, settings_directory
from notify.maintenance.recovery.backup.redis_snapshot import encoded_mark
from notify.maintenance.recovery.backup.taking import BackupRequest, check_archive, take_backup

_DIRECTORY = click.Path(path_type=Path, file_okay=False)


def _print_mark(context: click.Context, _option: click.Parameter, wanted: bool) -> None:
    if wanted:
        with errors_as_exit_codes():
            # These are bytes for a file, whose carriage returns ``echo`` would escape.
            sys.stdout.buffer.write(encoded_mark(load_settings()))
        context.exit()


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("directory", type=_DIRECTORY, required=False)
@click.option("--keys", type=_DIRECTORY, help="Write the encryption keys to this other directory.")
@click.option(
    "--keep",
    type=click.IntRange(1),
    default=7,
    show_default=True,
    help="Keep this many backups, and delete older ones.",
)
@click.option(
    "--without",
    type=click.Choice(["redis", "archive"]),
    multiple=True,
    help="Leave out a store that you back up in another way. Can be repeated.",
)
@click.option(
    "--variables",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    multiple=True,
    help="Include this file of environment variables, besides /etc/default/notify*.",
)
@click.option(
    "--new-archive",
    is_flag=True,
    help="Accept an archive that was emptied or replaced since the last backup.",
)
@click.option(
    "--no-alert",
    is_flag=True,
    help="No regular backups will follow, so switch the alert on their age off.",
)
@click.option(
    "--print-mark",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_mark,
    help="Only print the mark to append to a snapshot of Redis that you have taken yourself.",
)
@click.option(
    "--check-archive",
    "only_check",
    is_flag=True,
    help="Only fail if the archive was emptied or replaced since the last such check.",
)
def backup(only_check: bool, **options: Any) -> None:
    """Back up Redis, the schedules, the archive and the configuration while Notify runs.

    Each backup is a new folder in DIRECTORY, and DIRECTORY/latest links to the last complete one.
    It contains passwords and personal data, but no encryption key. To restore it, see
    "notify runbook restore-from-backup".
    """
    if only_check == (options["directory"] is not None):
        raise click.UsageError("give either DIRECTORY, or --check-archive, which takes no backup")
    with errors_as_exit_codes():
        if only_check:
            check_archive(load_settings(), new_archive=options["new_archive"])
            return
        folder = take_backup(BackupRequest(config=settings_directory(), **options), warn)
    echo(f"{folder}: {', '.join(sorted(each.name for each in folder.iterdir()))}")


if __name__ == "__main__":
    backup(prog_name="ops/backup")

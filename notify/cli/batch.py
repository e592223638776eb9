"""``notify batch``: follows, pauses and resumes batches."""

import csv
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO

import click

from notify.batches import Batch, Row
from notify.batches.outcomes import RowOutcome, count_outcomes, reconcile
from notify.batches.recipient_file import STDIN, RecipientFile, open_recipient_file
from notify.batches.replay_rules import ReplayRequest
from notify.batches.store import BatchStore
from notify.cli.caller import Caller
from notify.cli.context import (
    PARTLY,
    Context,
    NamedFile,
    by_option,
    echo,
    json_option,
    limit_option,
    pass_context,
    show,
)
from notify.cli.progress import run_watched
from notify.cli.replay import plan_or_run, resume_replay
from notify.cli.tables import show_fields, show_rows
from notify.config import Settings
from notify.core.time.times import utc
from notify.errors import LedgerUnavailable, UsageError
from notify.lookup.spreadsheets import csv_cell
from notify.operations.batches import (
    check_resumable,
    format_of,
    open_stored,
    pause_batch,
    publish_file,
    rewind_batch,
)
from notify.schedules.audience import firing_of, open_audience, run_audience
from notify.schedules.failed.replaying import replays_on
from notify.stores.archive import DeadLetterFilter

_COLUMNS = ("name", "state", "rows", "published", "rejected", "not_published", "created_at")


@click.group()
def batch() -> None:
    """Follow, pause and resume batches."""


@batch.command("list")
@limit_option
@json_option
@pass_context
def list_(context: Context, limit: int, as_json: bool) -> None:
    """List batches, newest first.

    Use "notify batch show" to find out whether all rows were sent.
    """
    batches = BatchStore(context.stores.database)
    found = [_json_report(each) for each in batches.latest(limit)]
    show_rows(found, _COLUMNS, as_json=as_json)


def _json_report(batch: Batch, counts: dict[str, int] | None = None) -> dict[str, Any]:
    """``counts`` are the published rows by what became of them."""
    schedule_keys = ("schedule", "planned")
    return {
        "name": batch.name,
        "state": batch.status,
        "running": batch.running,
        "rows": batch.total,
        "published": batch.sent,
        **(counts or {}),
        "rejected": batch.rejected,
        **_left_out(batch),
        "not_published": batch.failed,
        "channels": dict(batch.published),
        "repeats_at_most": batch.repeats,
        "cursor": batch.cursor,
        "rate": batch.rate or None,
        "source": "replay" if batch.is_replay else batch.source.get("path", ""),
        **{key: batch.source[key] for key in schedule_keys if key in batch.source},
        "actor": batch.actor,
        "created_at": utc(batch.created_at) if batch.created_at else "",
        "changed_at": utc(batch.changed_at) if batch.changed_at else "",
    }


def _left_out(batch: Batch) -> dict[str, Any]:
    left_out = batch.left_out
    return {"left_out": left_out.rows, "sent_by": left_out.sent_by} if left_out.rows else {}


@batch.command("show")
@click.argument("name")
@click.option(
    "--outcomes",
    type=NamedFile(write=True),
    is_flag=False,
    flag_value="",
    metavar="[FILE]",
    help="Look up the result of each row, and write them to a CSV file or - (standard output).",
)
@click.option(
    "--file",
    "path",
    type=NamedFile(read=True),
    help="Read the batch's rows from this file or - (standard input).",
)
@json_option
@pass_context
@click.pass_context
def show_batch(
    command: click.Context,
    context: Context,
    name: str,
    outcomes: str | None,
    path: str | None,
    as_json: bool,
) -> None:
    """Show how many rows are sent, waiting or dead.

    "delivered" and "undelivered" count the providers' receipts; those rows are counted under "sent"
    or "dead" too.

    A batch is finished when no row waits any more. With --outcomes, the exit code is 5 if nothing
    is known of some published rows.
    """
    batches = BatchStore(context.stores.database)
    batch = batches.get(name)
    try:
        counted = count_outcomes(batch, context.stores)
        counts = {"sent": 0, "delivered": counted.delivered, "undelivered": counted.undelivered}
        counts |= {"waiting": 0, "dead": 0, **counted.rows}
    except LedgerUnavailable as error:
        echo(f"the results of its rows are not available: {error}", err=True)
        counts = {}
    report = _json_report(batches.get(name), counts) | {"errors": batches.errors(name)}
    complete = True
    if outcomes is not None:
        with (
            _reopen_rows(context, batch, path) as rows,
            _outcomes_writer(context.caller, outcomes) as write,
        ):
            reconciled = reconcile(batch, rows, context.stores, write)
        unaccounted = [{"row": each.number, "id": each.id} for each in reconciled.missing]
        complete = reconciled.rows == batch.total and not unaccounted
        report |= {"outcomes": dict(reconciled.counts.most_common()), "unaccounted": unaccounted}
        report["reconciled"] = complete
    if as_json or outcomes != "-":
        show_fields(report, as_json=as_json)
    command.exit(0 if complete else PARTLY)


@contextmanager
def _outcomes_writer(caller: Caller, target: str) -> Iterator[Callable[[RowOutcome], None]]:
    """Writes outcomes as CSV: to a file, or for "-" to standard output."""
    if not target:
        yield lambda _: None
        return
    with nullcontext(sys.stdout) if target == "-" else caller.create_text(Path(target)) as opened:
        writer = csv.writer(opened)
        writer.writerow(("row", "id", "outcome", "detail"))
        yield lambda o: writer.writerow(map(csv_cell, (o.number, o.id, o.outcome, o.detail)))


@contextmanager
def _reopen_rows(context: Context, batch: Batch, path: str | None) -> Iterator[Iterator[Row]]:
    """Reopens a batch's source. Raises ``InvalidInput`` if it has changed, and ``UsageError``."""
    if "schedule" in batch.source:
        _refuse_file(batch, path)
        with open_audience(context.settings, batch) as audience:
            yield audience.rows(batch.name)
    else:
        with _reopen_file(context, batch, path) as file:
            yield file.rows(batch.name)


def _refuse_file(batch: Batch, path: str | None) -> None:
    if path is not None:
        raise UsageError(f"--file: {batch.name} reads the file of its schedule")


@contextmanager
def _reopen_file(context: Context, batch: Batch, path: str | None) -> Iterator[RecipientFile]:
    file_format = format_of(batch, path)
    source = (
        _open_stored(context.caller, batch)
        if path is None
        else nullcontext(open_named(context.caller, path))
    )
    with (
        source as opened,
        open_recipient_file(file_format, opened, context.settings, context.templates) as file,
    ):
        file.check_same(batch, context.stores.template_versions)
        yield file


def open_named(caller: Caller, path: str) -> BinaryIO:
    """Opens a file that the command line names, or standard input."""
    return sys.stdin.buffer if path == STDIN else caller.open(Path(path))


def _open_stored(caller: Caller, batch: Batch) -> BinaryIO:
    """Opens the path that the archive has for a batch. Nobody typed it, so it is never opened with
    the caller's permissions: whoever can write to the archive could read root's files."""
    path = Path(batch.source["path"])
    caller.check_readable(path)
    return open_stored(path)


@batch.command()
@click.argument("name")
@by_option
@pass_context
def pause(context: Context, name: str) -> None:
    """Stop publishing a batch until it is resumed."""
    batches = BatchStore(context.stores.database)
    pause_batch(batches, name)
    echo(f"{name}: paused")


@batch.command()
@click.argument("name")
@click.option(
    "--file",
    "path",
    type=NamedFile(read=True),
    help="Read the batch's rows from this file or - (standard input).",
)
@click.option(
    "--from-start",
    is_flag=True,
    help="Publish all of a file's rows again, after RabbitMQ has lost some. None is sent twice.",
)
@json_option
@by_option
@pass_context
@click.pass_context
def resume(
    command: click.Context,
    context: Context,
    /,
    name: str,
    path: str | None,
    from_start: bool,
    as_json: bool,
) -> None:
    """Continue a batch that was paused, stopped or killed.

    This works for a file, a replay and a schedule's recipients. For a batch that is published
    already, it retries the rows that could not be published.
    """
    batches = BatchStore(context.stores.database)
    batch = batches.get(name)
    if not from_start:
        check_resumable(batch)
    elif batch.is_replay or "schedule" in batch.source:
        raise UsageError("--from-start: is for the batch of a file")
    context.use_site_clock()
    if batch.is_replay:
        command.exit(resume_replay(replays_on(context.stores), name, as_json=as_json))
    if "schedule" in batch.source:
        _refuse_file(batch, path)
        run_rest = partial(run_audience, context.settings, *firing_of(batch), resume=True)
        command.exit(report(batches, run_watched(batch, run_rest), as_json=as_json))
    with _reopen_file(context, batch, path) as file:
        if from_start:
            publish = partial(publish_file, context.settings, batches, name, file, again=True)
            batch = run_watched(rewind_batch(context.stores, batch), publish)
            command.exit(report(batches, batch, as_json=as_json))
        command.exit(publish_and_report(context.settings, batches, batch, file, as_json=as_json))


@batch.command("retry-failed")
@click.argument("name")
@click.option(
    "--rate",
    type=click.FloatRange(0, min_open=True),
    help="Send at most this many dead letters per second.",
)
@click.option(
    "--unknown",
    is_flag=True,
    help="Also send notifications that may have arrived, at the risk of duplicates.",
)
@click.option("--yes", is_flag=True, help="Do it; without this only count what would be done.")
@json_option
@by_option
@pass_context
@click.pass_context
def retry_failed(
    command: click.Context,
    context: Context,
    /,
    name: str,
    rate: float | None,
    unknown: bool,
    yes: bool,
    as_json: bool,
) -> None:
    """Send a batch's dead letters again.

    This is a replay: "notify dead replays" lists it.
    """
    replays = replays_on(context.stores)
    if replays.batches.get(name).is_replay:
        raise UsageError(f"{name} is a replay; to continue it: notify batch resume {name}")
    wanted = DeadLetterFilter(batch=name, state="open", limit=None)
    if not replays.archive.count(wanted, 1):
        report = {"batch": name, "done": yes, "results": {}}
        show(report, f"{name} has no open dead letters", as_json=as_json)
        return
    request = ReplayRequest(wanted=wanted, actor=context.by, rate=rate or 0.0, unknown=unknown)
    command.exit(plan_or_run(replays, request, yes=yes, as_json=as_json))


def publish_and_report(
    settings: Settings, batches: BatchStore, batch: Batch, file: RecipientFile, *, as_json: bool
) -> int:
    """Publishes the remaining rows and prints the result; returns the exit code."""
    if batch.is_complete:
        echo(f"batch {batch.name} was published before", err=True)
    elif file.notice:
        echo(f"notify: {file.notice}", err=True)
    batch = run_watched(batch, partial(publish_file, settings, batches, batch.name, file))
    return report(batches, batch, as_json=as_json)


def report(batches: BatchStore, batch: Batch, *, as_json: bool) -> int:
    """Prints how many rows were published; returns the exit code."""
    errors = batches.errors(batch.name)
    json_report = {
        "batch": batch.name,
        "state": batch.state,
        "rows": batch.total,
        "published": batch.sent,
        "rejected": batch.rejected,
        **_left_out(batch),
        "errors": errors,
        "repeats_at_most": batch.repeats,
    }
    incomplete = batch.failed or not batch.is_published
    lines = [f"{batch.sent} of {batch.total} published"]
    if batch.rejected:
        lines.append(f"  {batch.rejected} rejected")
    if batch.left_out.rows:
        lines.append(f"  {batch.left_out}")
    for error, number in errors.items():
        lines.append(f"  {number} not published: {error}")
    if batch.repeats:
        lines.append(f"  at most {batch.repeats} were published again; workers drop these copies")
    if incomplete:
        state = "is published except for these" if batch.is_published else f"is {batch.state}"
        lines.append(f"  batch {batch.name} {state}; to continue: notify batch resume {batch.name}")
    show(json_report, "\n".join(lines), as_json=as_json)
    return PARTLY if batch.rejected or incomplete else 0

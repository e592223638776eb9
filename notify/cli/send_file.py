"""``notify send --file``: checks all rows of a file, then previews or publishes them."""

import csv
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import click

from notify.batches import Batch, Row, check_name, open_batches
from notify.batches.batch import CANCELLED, PAUSED
from notify.batches.corrected_files import RowHashes, find_repeats
from notify.batches.preview import BatchPreview, preview
from notify.batches.recipient_file import STDIN, FileFormat, RecipientFile, open_recipient_file
from notify.batches.store import BatchStore
from notify.cli.batch import open_named, publish_and_report
from notify.cli.caller import Caller
from notify.cli.context import FAILED, PARTLY, Context, echo, show, warn
from notify.cli.file_preview import preview_report, preview_text
from notify.cli.progress import progress
from notify.cli.send_options import FileOptions
from notify.cli.table_layout import row_warnings
from notify.errors import (
    ConfigError,
    InvalidInput,
    InvalidNotification,
    LedgerUnavailable,
    UsageError,
)
from notify.lookup.spreadsheets import csv_cell
from notify.stores.template_versions import TemplateVersions


def send_file(
    context: Context, file_format: FileFormat, given: FileOptions, *, as_json: bool
) -> int:
    """Checks all rows, then publishes them; returns the exit code.

    Without a name the batch is named after the content, so the same file resumes the same batch.
    """
    if given.on_error == "skip" and given.rejects is None:
        raise UsageError("--on-error skip of standard input needs --rejects")
    context.use_site_clock()
    with _open(context, file_format, given) as file, open_batches(context.settings) as batches:
        versions = context.stores.template_versions
        batch = _find_batch(batches, versions, file, given)
        if batch is None:
            batch = _new_batch(context, file_format, file, given, as_json=as_json)
            if batch is None:
                echo("nothing was published")
                return FAILED
            file.keep_template(versions)
            file.left_out = batches.add(batch).left_out
        elif not file.continues(batch, versions) or (batch.is_complete and file.notice):
            raise InvalidInput(
                f"batch {batch.name} exists with another file, other options or another version of"
                " the template; use another --name"
            )
        elif batch.state == CANCELLED:
            raise UsageError(f"batch {batch.name} was cancelled; use another --name to send again")
        elif batch.state == PAUSED:
            raise UsageError(f"batch {batch.name} is paused: notify batch resume {batch.name}")
        return publish_and_report(context.settings, batches, batch, file, as_json=as_json)


def _new_batch(
    context: Context,
    file_format: FileFormat,
    file: RecipientFile,
    given: FileOptions,
    *,
    as_json: bool,
) -> Batch | None:
    """Checks the rows, and leaves out those that were sent. Returns None if the user declines."""
    name, path = _names(file, given)[0], file_format.path
    if path != STDIN:
        path = str(context.caller.absolute(Path(path)))
    source = replace(file_format, path=path).to_dict()
    with closing(RowHashes()) as hashes:
        summary = _check_rows(context, file, file.check_rows(name), given, hashes.add)
        _report_invalid(summary, file, given)
        _report_unsendable(summary, file)
        if path != STDIN and not given.name:
            file.left_out = find_repeats(context.stores, path, summary.rejected, hashes)
        if file.left_out.rows:
            source["left_out"] = asdict(file.left_out)
            summary = _check_rows(
                context, file, file.check_rows(name), replace(given, rejects=None)
            )
        if not _confirm(context, summary, file, given, as_json=as_json):
            return None
        if path != STDIN and (summary.rejected or file.left_out.rows):
            try:
                context.stores.batch_contents.keep(name, hashes.pages())
            except LedgerUnavailable as error:
                warn(f"a correction of this file will be refused: {error}")
    return Batch(
        name=name,
        source=source,
        fingerprint=file.fingerprint,
        rate=given.rate,
        total=summary.rows,
        actor=context.by,
    )


def preview_file(
    context: Context, file_format: FileFormat, given: FileOptions, *, as_json: bool
) -> int:
    """Shows what would be sent, and needs no server. Invalid rows give the exit code of sending."""
    with _open(context, file_format, given) as file:
        summary = _check_rows(context, file, file.rows(_names(file, given)[0]), given)
    report = preview_report(summary, file.layout, context.settings, given.rate)
    show(report, f"{preview_text(report)}\nnothing was published", as_json=as_json)
    _report_invalid(summary, file, given)
    _report_unsendable(summary, file)
    return PARTLY if summary.rejected else 0


@contextmanager
def _open(context: Context, file_format: FileFormat, given: FileOptions) -> Iterator[RecipientFile]:
    if given.name:
        check_name(given.name, context.settings.api_keys.values())
    source = open_named(context.caller, file_format.path)
    with open_recipient_file(file_format, source, context.settings, context.templates) as file:
        yield file


def _names(file: RecipientFile, given: FileOptions) -> list[str]:
    """The name for a new batch, followed by the others that this file may have been sent under."""
    fingerprints = file.fingerprints  # also with a name, to report a template that is invalid
    return [given.name] if given.name else [*map(_name_of, fingerprints)]


def _name_of(fingerprint: str) -> str:
    return f"file-{fingerprint[:16]}"


def _find_batch(
    batches: BatchStore, versions: TemplateVersions, file: RecipientFile, given: FileOptions
) -> Batch | None:
    """Returns the batch that the command repeats.

    A batch that has rows left counts even if its template has changed: a new one would send the
    first rows again.
    """
    if given.name:
        return batches.find(given.name)
    with suppress(ConfigError, InvalidNotification):
        if same := next(filter(None, map(batches.find, _names(file, given))), None):
            return same
    earlier = filter(None, (batches.find(_name_of(each)) for each in file.kept_versions(versions)))
    return next((b for b in earlier if not b.is_complete and b.state != CANCELLED), None)


def _check_rows(
    context: Context,
    file: RecipientFile,
    rows: Iterator[Row],
    given: FileOptions,
    valid: Callable[[Row], None] = lambda _: None,
) -> BatchPreview:
    file.refuse_consent_columns()
    with (
        _rejects_writer(context.caller, given.rejects) as rejected,
        progress(f"checking {file.name}", None) as update,
    ):

        def watch(summary: BatchPreview) -> None:
            update(summary.rows, f"{summary.rejected} invalid" if summary.rejected else "")

        summary = preview(
            rows,
            context.settings,
            rejected=rejected,
            valid=valid,
            watch=watch,
            strict=given.strict,
        )
    if not summary.rows and not file.left_out.rows:
        echo(f"notify: warning: {file.name}: has no rows, so there is nothing to send", err=True)
    return summary


def _report_invalid(summary: BatchPreview, file: RecipientFile, given: FileOptions) -> None:
    """Raises ``InvalidInput`` for invalid rows, unless they are to be skipped."""
    if summary.first_rejected is None:
        return
    listed = f"all are in {given.rejects}" if given.rejects else "--rejects FILE lists all"
    if given.on_error == "stop":
        more = summary.rejected - 1
        error = file.error(summary.first_rejected)
        raise InvalidInput(f"{error} (and {more} more rows; {listed})" if more else str(error))
    echo(f"{summary.rejected} of {summary.rows} rows are invalid; {listed}", err=True)


def _report_unsendable(summary: BatchPreview, file: RecipientFile) -> None:
    if summary.first_unsendable:
        problem = file.error(summary.first_unsendable)
        warn(f"{problem}; such rows become dead letters, and --preview --strict finds them all")


def _confirm(
    context: Context,
    summary: BatchPreview,
    file: RecipientFile,
    given: FileOptions,
    *,
    as_json: bool,
) -> bool:
    """A person at a terminal sees the preview and is asked. A program has decided already."""
    if as_json or not sys.stdout.isatty():
        for warning in row_warnings(asdict(file.layout)):
            warn(f"{file.name}: {warning}")
    if not sys.stdout.isatty():
        return True
    if not as_json:
        echo(preview_text(preview_report(summary, file.layout, context.settings, given.rate)))
        if file.left_out.rows:
            echo(str(file.left_out))
    return given.yes or not sys.stdin.isatty() or click.confirm("Publish?", default=False)


@contextmanager
def _rejects_writer(caller: Caller, path: str | None) -> Iterator[Callable[[Row], None]]:
    """Yields a function that writes an invalid row's line, column and reason, never its content.
    The file is created at the first such row."""
    with ExitStack() as stack:
        writer: Any = None

        def add(row: Row) -> None:
            nonlocal writer
            if path is None:
                return
            if writer is None:
                writer = csv.writer(stack.enter_context(caller.create_text(Path(path))))
                writer.writerow(("line", "column", "reason"))
            writer.writerow(map(csv_cell, (row.number, row.column, row.problem)))

        yield add

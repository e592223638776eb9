"""Pauses and resumes batches of every kind: files, replays, and the recipients of schedules."""

from datetime import datetime
from functools import partial
from math import inf
from pathlib import Path
from typing import BinaryIO

from notify.batches.batch import CANCELLED, FINISHED, PAUSED, RUNNING, Batch
from notify.batches.engine import Options, run
from notify.batches.publishing import publish_with
from notify.batches.recipient_file import STDIN, FileFormat, RecipientFile, open_recipient_file
from notify.batches.store import BatchStore
from notify.client import Client, DatedClient
from notify.config import Settings
from notify.errors import InvalidInput, UsageError
from notify.schedules.audience import firing_of, run_audience
from notify.schedules.failed.replaying import replays_on
from notify.stores import Stores
from notify.templates import Templates


def pause_batch(batches: BatchStore, name: str) -> None:
    """Makes the batch's owner stop within a second. Raises ``UsageError`` and ``NotFound``."""
    if not batches.set_state(name, PAUSED, (RUNNING,)):
        raise UsageError(f"batch {name} is {batches.get(name).state}")


def check_resumable(batch: Batch) -> None:
    """Raises ``UsageError`` for a batch that has ended."""
    if batch.state in (CANCELLED, FINISHED):
        raise UsageError(f"batch {batch.name} is {batch.state}")


def rewind_batch(stores: Stores, batch: Batch) -> Batch:
    """Prepares to publish all rows again. Raises ``UsageError`` if one could then be sent twice."""
    batches, ledger = BatchStore(stores.database), stores.ledger
    # During a hold, the ledger's marker may still be that of the snapshot.
    intact_since = None if ledger.restore.state().is_held else ledger.health().intact_since
    problem = why_not_rewound(batch, stores.settings, ledger.now(), intact_since)
    if not problem and (batch.running or not batches.rewind(batch)):
        problem = "is running; pause it first"
    if problem:
        raise UsageError(f"--from-start: batch {batch.name} {problem}")
    return batches.get(batch.name)


def why_not_rewound(
    batch: Batch, settings: Settings, now: datetime, intact_since: datetime | None
) -> str | None:
    """Says why a batch's rows must not be published again, if that is so."""
    begun = batch.created_at or now
    kept = min((settings.channel(e).send.retention for e in batch.published), default=inf)
    if batch.state == CANCELLED:
        return "is cancelled"
    if intact_since is None or begun < intact_since:
        return "is older than a loss of Redis, so its sent rows could be sent again"
    if (now - begun).total_seconds() > kept / 2:
        return "is older than half of send.retention, so its sent rows could be sent again"
    return None


def resume_batch(stores: Stores, batch: Batch, options: Options) -> Batch:
    """Continues a batch from the source that it began with, until it ends, pauses or is stopped.

    Raises ``UsageError`` if the source cannot be read or has changed, and what publishing raises.
    """
    settings = stores.settings
    if batch.is_replay:
        return replays_on(stores).resume(batch.name, options).batch
    if "schedule" in batch.source:
        return run_audience(settings, *firing_of(batch), options, resume=True)
    file_format, templates = format_of(batch), Templates(settings.templates)
    with (
        open_stored(Path(file_format.path)) as opened,
        open_recipient_file(file_format, opened, settings, templates) as file,
    ):
        file.check_same(batch, stores.template_versions)
        return publish_file(settings, BatchStore(stores.database), batch.name, file, options)


def publish_file(
    settings: Settings,
    batches: BatchStore,
    name: str,
    file: RecipientFile,
    options: Options,
    *,
    again: bool = False,
) -> Batch:
    """Publishes the remaining rows of a stored batch. Raises as ``engine.run`` does.

    Rows that are published ``again`` are as old as their batch, so that its cancellations hold.
    """
    with (DatedClient if again else Client)(settings) as client:
        send = publish_with(client, batches.get(name))
        return run(batches, name, partial(file.rows, name), send, options)


def format_of(batch: Batch, path: str | None = None) -> FileFormat:
    """Says how to read a batch's file again, at ``path`` if it has moved. Raises ``UsageError``."""
    if batch.is_replay:
        raise UsageError(f"{batch.name} is a replay: notify dead replays show {batch.name}")
    if not batch.source:
        raise UsageError(f"batch {batch.name} was started by a program; run that again")
    options = {key: value for key, value in batch.source.items() if key != "left_out"}
    file_format = FileFormat(**options | {"path": path or batch.source["path"]})
    if file_format.path == STDIN and path is None:
        raise UsageError(f"batch {batch.name} was read from a pipe; name its content with --file")
    return file_format


def open_stored(path: Path) -> BinaryIO:
    """Opens the file that the archive names for a batch. Raises ``InvalidInput``."""
    try:
        return path.open("rb")
    except OSError as error:
        hint = f"--file {path}" if isinstance(error, PermissionError) else "--file and its new path"
        raise InvalidInput(
            f"{path}: cannot be read: {error.strerror}; repeat with {hint}"
        ) from error

"""Schedules with many recipients: each firing is an ordinary batch, ``schedule-NAME-INSTANT``.

The batch reads a private snapshot of the file, or of the Python function's result, because sending
may take hours and the original may change meanwhile. ``snapshots`` says when it is deleted.
Another host takes a new one, and resumes the batch only if the rows are the same.
"""

import json
import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from functools import partial
from importlib import import_module
from itertools import islice
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO, Final, cast

from notify.batches import Batch, Options, Row
from notify.batches.batch import CANCELLED, RUNNING
from notify.batches.default_cells import email_cells, provider_template_cells, to_cells
from notify.batches.engine import run
from notify.batches.kept_templates import keep_template, use_version
from notify.batches.preview import preview
from notify.batches.publishing import publish_with
from notify.batches.recipient_file import FileFormat, RecipientFile
from notify.batches.store import BatchStore
from notify.client import InternalClient
from notify.config import Settings
from notify.config.folders import private_file
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.message_fields import Trait, fields_with
from notify.core.notification import Notification
from notify.core.text.exact_json import json_writer
from notify.errors import InvalidInput, InvalidNotification, NotifyError
from notify.schedules.old_snapshots import needs_no_fingerprint
from notify.schedules.schedule import (
    FILE_OPTIONS,
    Schedule,
    batch_name,
    firing_labels,
    template_texts,
)
from notify.schedules.snapshots import delete_abandoned, mark_in_use, snapshot_path
from notify.stores import Stores
from notify.templates import Templates

log = logging.getLogger(__name__)

_CHECKED_ROWS: Final = 20
# The batches of schedules are kept for this long.
_RETENTION: Final = timedelta(days=90)
_CELLS: Final = (
    *("channel", "priority", *fields_with(Trait.TEXT)),
    *("template", "language", "callback", "tenant"),
)
# Fields that are dropped from a ``Notification`` that a function yields.
_GENERATED_FIELDS: Final = ("v", "id", "created_at", "template", "template_version")


class Audience(RecipientFile):
    """The rows of one firing, with the schedule's values as defaults.

    Every row gets the id ``batch:line``, because the same row in the next firing is another
    notification. A row's own id becomes its label ``row``.
    """

    def __init__(
        self,
        settings: Settings,
        schedule: Schedule,
        planned: datetime,
        file: BinaryIO,
        templates: Templates | None = None,
    ) -> None:
        templates = templates or Templates(settings.templates)
        given = {name: getattr(schedule, name) for name in _CELLS}
        cells = {name: str(value) for name, value in given.items() if value is not None}
        cells |= email_cells({name: getattr(schedule, name) for name in EMAIL_FIELDS})
        cells |= provider_template_cells(dict(schedule)) | to_cells(schedule.to)
        if schedule.channels:
            cells["channels"] = ",".join(schedule.channels)
        if schedule.template is not None:
            texts = template_texts(schedule, planned, templates)
            cells |= {f"var.{name}": text for name, text in texts.items()}
        path = schedule.file or schedule.python or ""
        options = {name: getattr(schedule, name) for name in FILE_OPTIONS}
        file_format = FileFormat(path=path, defaults=cells, **options)
        super().__init__(file_format, file, settings, templates)
        self._schedule = schedule
        self._planned = planned
        # A function may have nobody to send to; a file needs a first line.
        self._empty = schedule.python is not None and not os.fstat(file.fileno()).st_size

    def rows(self, batch: str, after: int = 0) -> Iterator[Row]:
        for row in () if self._empty else super().rows(batch, after):
            notification, id = row.notification, f"{batch}:{row.number}"
            if notification is None:
                yield row
                continue
            own = (
                notification.labels
                if notification.id == id
                else {**notification.labels, "row": notification.id}
            )
            labels = firing_labels(self._schedule, self._planned, own)
            try:
                notification = self._schedule.with_expiry(notification, self._planned)
                yield replace(row, notification=notification.evolve(id=id, labels=labels))
            except InvalidNotification as error:
                yield Row.invalid(row.number, error)


def run_audience(
    settings: Settings,
    schedule: Schedule,
    planned: datetime,
    options: Options | None = None,
    *,
    resume: bool = False,
) -> Batch:
    """Starts or continues the batch of a firing, and returns it when it ends, pauses or is stopped.

    A paused batch continues only with ``resume``. Raises ``InvalidInput`` if the rows cannot be
    read or have changed, ``UsageError`` while another process runs the batch, and what publishing
    raises; the batch can then be run again.
    """
    name = batch_name(schedule.name, planned)
    snapshot = snapshot_path(settings, name)
    with Stores(settings) as stores, InternalClient(settings) as client:
        batches, versions = BatchStore(stores.database), stores.template_versions
        batches.purge(datetime.now(UTC) - _RETENTION)
        batch = batches.find(name)
        if batch is not None:
            if _has_ended(batch):
                with suppress(OSError):
                    snapshot.unlink()
                return batch
            if batch.state != RUNNING and not resume:
                return batch
            # The batch keeps the schedule as it was when it fired, despite later edits.
            schedule, _ = firing_of(batch)
        unchecked = batch is not None and needs_no_fingerprint(batch, snapshot)
        if not snapshot.exists():
            delete_abandoned(settings)  # A site may fire its schedules without a beat.
            _take_snapshot(schedule, planned, snapshot)
        with _open_file(snapshot) as file:
            mark_in_use(file)
            templates = _templates_of(stores, schedule, batch)
            audience = Audience(settings, schedule, planned, file, templates)
            if batch is None:
                try:
                    total = sum(1 for _ in audience.rows(name))
                except InvalidInput:
                    # The next try reads the source again, which may have been repaired.
                    snapshot.unlink()
                    raise
                if ignored := audience.ignored_consent():
                    facts = {"schedule": schedule.name, "columns": ignored}
                    log.warning("schedule ignores a column that looks like consent", extra=facts)
                source = {"schedule": schedule.name, "planned": planned.isoformat()}
                if template := audience.template:
                    keep_template(versions, template)
                    source["template_version"] = template.version
                batch = Batch(
                    name=name,
                    source=source | {"definition": schedule.to_json()},
                    fingerprint=audience.fingerprint,
                    total=total,
                    rate=total / schedule.spread if schedule.spread else 0.0,
                    actor="schedule",
                )
                batches.add(batch)
            if not unchecked:
                audience.check_same(batch, versions)
            rows = partial(audience.rows, name)
            batch = run(batches, name, rows, publish_with(client, batches.get(name)), options)
    if _has_ended(batch):
        snapshot.unlink(missing_ok=True)
    return batch


def _templates_of(stores: Stores, schedule: Schedule, batch: Batch | None) -> Templates:
    """The templates, with the schedule's in the version that its batch began with."""
    templates = Templates(stores.settings.templates)
    if batch and schedule.template and (version := batch.source.get("template_version")):
        use_version(stores.template_versions, templates, schedule.template, version)
    return templates


def _has_ended(batch: Batch) -> bool:
    return batch.state == CANCELLED or batch.is_complete


def firing_of(batch: Batch) -> tuple[Schedule, datetime]:
    """The schedule as it was when it fired, and the planned instant."""
    planned = datetime.fromisoformat(batch.source["planned"])
    return Schedule.from_json(batch.source["definition"]), planned


@contextmanager
def open_audience(settings: Settings, batch: Batch) -> Iterator[Audience]:
    """Opens the rows of a schedule's batch: its snapshot or, if that is gone, a temporary new one.

    Raises ``InvalidInput`` if the rows differ from those that the batch began with.
    """
    schedule, planned = firing_of(batch)
    snapshot = snapshot_path(settings, batch.name)
    unchecked = needs_no_fingerprint(batch, snapshot)
    with ExitStack() as stack:
        if snapshot.exists():
            file = stack.enter_context(_open_file(snapshot))
            mark_in_use(file)
        else:
            file = cast(BinaryIO, stack.enter_context(TemporaryFile()))
            _write_audience(schedule, planned, file)
            file.flush()
        stores = stack.enter_context(Stores(settings))
        templates = _templates_of(stores, schedule, batch)
        audience = Audience(settings, schedule, planned, file, templates)
        if not unchecked:
            audience.check_same(batch, stores.template_versions)
        yield audience


def check_audience(schedule: Schedule, settings: Settings) -> None:
    """Raises ``InvalidInput`` if this host cannot import the function or read the file, if the
    file's first rows are all invalid, or if it has an ignored column that looks like consent."""
    if schedule.python is not None:
        _import_function(schedule.python)
    if schedule.file is None:
        return
    if not Path(schedule.file).is_absolute():
        raise InvalidInput(f"file: must be an absolute path, and {schedule.file} is not")
    with _open_file(Path(schedule.file)) as file:
        audience = Audience(settings, schedule, datetime.now(schedule.tz), file)
        audience.refuse_consent_columns()
        summary = preview(islice(audience.rows(schedule.name), _CHECKED_ROWS), settings)
    if summary.first_rejected is not None and summary.rejected == summary.rows:
        raise summary.first_rejected.error(schedule.file)


def _take_snapshot(schedule: Schedule, planned: datetime, snapshot: Path) -> None:
    try:
        snapshot.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with private_file(snapshot) as file:
            _write_audience(schedule, planned, file)
    except OSError as error:
        problem = f"no private copy of the audience can be kept: {error.strerror}"
        raise InvalidInput(f"{snapshot}: {problem}") from error


def _write_audience(schedule: Schedule, planned: datetime, snapshot: BinaryIO) -> None:
    """Copies the current audience into a file."""
    if schedule.python is not None:
        for line in _call_function(schedule.python, planned.astimezone(schedule.tz)):
            snapshot.write(line.encode() + b"\n")
        return
    with _open_file(Path(schedule.file or "")) as file:
        before = os.fstat(file.fileno())
        while chunk := file.read(1 << 20):
            snapshot.write(chunk)
        after = os.fstat(file.fileno())
    if (before.st_size, before.st_mtime_ns) != (after.st_size, after.st_mtime_ns):
        raise InvalidInput(f"{schedule.file}: was changed while it was read")


def _open_file(path: Path) -> BinaryIO:
    try:
        if not path.is_file():
            # Opening a pipe would block.
            raise InvalidInput(f"{path}: cannot be read: there is no such file")
        return path.open("rb")
    except OSError as error:
        raise InvalidInput(f"{path}: cannot be read: {error.strerror}") from error


def _call_function(name: str, planned: datetime) -> Iterator[str]:
    """Yields the items of the user's function as JSON. An exception is reported only by its type,
    since its message may hold personal data."""
    try:
        for item in _import_function(name)(planned):
            yield _json_line(item)
    except NotifyError:
        raise
    except Exception as error:
        raise InvalidInput(f"{name}: failed with {type(error).__name__}") from error


def _json_line(item: Any) -> str:
    """An item that is no row becomes one with an unknown field, so that it counts as rejected."""
    if isinstance(item, Notification):
        item = {key: value for key, value in item.to_dict().items() if key not in _GENERATED_FIELDS}
    try:
        if isinstance(item, Mapping):
            row = json.loads(json.dumps(dict(item), sort_keys=True, default=_json_default))
            if "data" in row:  # a webhook's keys keep their order
                row["data"] = item["data"]
            return json_writer(default=_json_default)(row)
    except (TypeError, ValueError, RecursionError):
        pass
    return '{"no_row": null}'


def _json_default(value: Any) -> str:
    if isinstance(value, date):
        return value.isoformat()
    raise TypeError


def _import_function(name: str) -> Callable[[datetime], Iterable[Any]]:
    module, _, function = name.partition(":")
    try:
        found: Callable[[datetime], Iterable[Any]] = getattr(import_module(module), function)
    except Exception as error:
        raise InvalidInput(f"python: {name}: cannot be imported: {type(error).__name__}") from error
    if not callable(found):
        raise InvalidInput(f"python: {name}: is no function")
    return found

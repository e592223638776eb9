"""Schedules for many: each firing is an ordinary batch, ``schedule-NAME-INSTANT``.

Its rows are read from a private copy of the file, or of what the Python function gave: what is sent
for hours may be overwritten meanwhile. The copy goes when the batch is over; another host makes it
anew, and goes on with the batch only if that is the same.
"""

import json
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import UTC, date, datetime, timedelta
from functools import partial
from importlib import import_module
from itertools import islice
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, BinaryIO, Final, cast

from notify.batches import Batch, Options, Row, open_batches
from notify.batches.batch import CANCELLED, RUNNING
from notify.batches.engine import run
from notify.batches.preview import preview
from notify.batches.publishing import publish_with
from notify.batches.recipient_file import FileFormat, RecipientFile
from notify.client import OwnClient
from notify.config import Settings, state_directory
from notify.core.notification import Notification
from notify.errors import InvalidInput, InvalidNotification, NotifyError
from notify.schedules.private_file import private_file
from notify.schedules.schedule import Schedule, batch_name, firing_labels, template_texts
from notify.templates import Templates

_LOOKED_AT: Final = 20
# So long it is known what was sent to many.
_REMEMBERED: Final = timedelta(days=90)
# Copies of what nobody has brought to its end.
_ABANDONED: Final = 7 * 86400.0
_CELLS: Final = ("channel", "priority", "subject", "body", "html", "unsubscribe", "template")
# What a notification has that is not for a row to say.
_MADE: Final = ("v", "id", "created_at", "template", "template_version")


class Audience(RecipientFile):
    """The rows of one firing; what the schedule says stands where a row says nothing.

    Each has the id ``batch:line``, because the same row of the next firing is another notification;
    an id of its own becomes its label ``row``.
    """

    def __init__(
        self, settings: Settings, schedule: Schedule, planned: datetime, file: BinaryIO
    ) -> None:
        templates = Templates(settings.templates)
        given = {name: getattr(schedule, name) for name in _CELLS}
        cells = {name: str(value) for name, value in given.items() if value is not None}
        if schedule.template is not None:
            texts = template_texts(schedule, planned, templates)
            cells |= {f"var.{name}": text for name, text in texts.items()}
        path = schedule.file or schedule.python or ""
        form = FileFormat(path=path, encoding=schedule.encoding, defaults=cells)
        super().__init__(form, file, settings, templates)
        self._schedule = schedule
        self._planned = planned
        # A function may have nobody to send to; a file needs a first line.
        self._empty = schedule.python is not None and not os.fstat(file.fileno()).st_size

    def rows(self, batch: str, after: int = 0) -> Iterator[Row]:
        expires_at = self._schedule.expires_at(self._planned)
        for row in () if self._empty else super().rows(batch, after):
            made, id = row.notification, f"{batch}:{row.number}"
            if made is None:
                yield row
                continue
            own = made.labels if made.id == id else {**made.labels, "row": made.id}
            labels = firing_labels(self._schedule, self._planned, own)
            changes = {"id": id, "labels": labels, "expires_at": made.expires_at or expires_at}
            try:
                yield replace(row, notification=made.evolve(**changes))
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
    """Runs the batch of a firing, or goes on with it; as it is when it is over, paused or stopped.

    With ``resume`` one that is paused goes on too. Raises ``InvalidInput`` where there are no such
    rows, or others than it began with; ``UsageError`` while another process runs it; and what
    publishing raises, after which it can be run again.
    """
    name = batch_name(schedule.name, planned)
    copy = _copy(settings, name)
    with open_batches(settings) as batches, OwnClient(settings) as client:
        batches.purge(datetime.now(UTC) - _REMEMBERED)
        batch = batches.find(name)
        if batch is not None:
            if _is_over(batch) or (batch.state != RUNNING and not resume):
                return batch
            # It may have been edited since.
            schedule, _ = firing_of(batch)
        if not copy.exists():
            _make_copy(schedule, planned, copy)
        with _opened(copy) as file:
            audience = Audience(settings, schedule, planned, file)
            if batch is None:
                try:
                    total = sum(1 for _ in audience.rows(name))
                except InvalidInput:
                    # What is there next time is read next time.
                    copy.unlink()
                    raise
                source = {"schedule": schedule.name, "planned": planned.isoformat()}
                batch = Batch(
                    name=name,
                    source=source | {"definition": schedule.model_dump_json(exclude_defaults=True)},
                    fingerprint=audience.fingerprint,
                    total=total,
                    rate=total / schedule.spread if schedule.spread else 0.0,
                    actor="schedule",
                )
                batches.add(batch)
            audience.check_same(batch)
            rows = partial(audience.rows, name)
            batch = run(batches, name, rows, publish_with(client, name), options)
    if _is_over(batch):
        copy.unlink(missing_ok=True)
    return batch


def _is_over(batch: Batch) -> bool:
    return batch.state == CANCELLED or (batch.is_published and not batch.failed)


def firing_of(batch: Batch) -> tuple[Schedule, datetime]:
    """The schedule as it was when it fired, and the planned instant."""
    planned = datetime.fromisoformat(batch.source["planned"])
    return Schedule.model_validate_json(batch.source["definition"]), planned


@contextmanager
def open_audience(settings: Settings, batch: Batch) -> Iterator[Audience]:
    """The rows of a batch that a schedule began, from its copy or, where that is gone, made anew.

    Raises ``InvalidInput`` where these are not the rows that it began with.
    """
    schedule, planned = firing_of(batch)
    copy = _copy(settings, batch.name)
    with ExitStack() as stack:
        if copy.exists():
            file = stack.enter_context(_opened(copy))
        else:
            file = cast(BinaryIO, stack.enter_context(TemporaryFile()))
            _fill(schedule, planned, file)
            file.flush()
        audience = Audience(settings, schedule, planned, file)
        audience.check_same(batch)
        yield audience


def check_audience(schedule: Schedule, settings: Settings) -> None:
    """Raises ``InvalidInput`` where this host could not send to it as it is now: of a file, the
    first rows are looked at."""
    if schedule.python is not None:
        _function(schedule.python)
    if schedule.file is None:
        return
    if not Path(schedule.file).is_absolute():
        raise InvalidInput(f"file: must be an absolute path, and {schedule.file} is not")
    with _opened(Path(schedule.file)) as file:
        audience = Audience(settings, schedule, datetime.now(schedule.where), file)
        found = preview(islice(audience.rows(schedule.name), _LOOKED_AT), settings)
    if found.first_rejected is not None and found.rejected == found.rows:
        raise found.first_rejected.error(schedule.file)


def _copy(settings: Settings, batch: str) -> Path:
    return state_directory(settings) / "audiences" / batch


def _make_copy(schedule: Schedule, planned: datetime, copy: Path) -> None:
    try:
        copy.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        for left in copy.parent.iterdir():
            if time.time() - left.stat().st_mtime > _ABANDONED:
                left.unlink(missing_ok=True)
        with private_file(copy) as file:
            _fill(schedule, planned, file)
    except OSError as error:
        problem = f"no private copy of the audience can be kept: {error.strerror}"
        raise InvalidInput(f"{copy}: {problem}") from error


def _fill(schedule: Schedule, planned: datetime, copy: BinaryIO) -> None:
    """Writes down who the audience is now."""
    if schedule.python is not None:
        for line in _generated(schedule.python, planned.astimezone(schedule.where)):
            copy.write(line.encode() + b"\n")
        return
    with _opened(Path(schedule.file or "")) as file:
        before = os.fstat(file.fileno())
        while chunk := file.read(1 << 20):
            copy.write(chunk)
        after = os.fstat(file.fileno())
    if (before.st_size, before.st_mtime_ns) != (after.st_size, after.st_mtime_ns):
        raise InvalidInput(f"{schedule.file}: was changed while it was read")


def _opened(path: Path) -> BinaryIO:
    try:
        if not path.is_file():
            # A pipe would be waited for.
            raise InvalidInput(f"{path}: cannot be read: there is no such file")
        return path.open("rb")
    except OSError as error:
        raise InvalidInput(f"{path}: cannot be read: {error.strerror}") from error


def _generated(name: str, planned: datetime) -> Iterator[str]:
    """What a function of others gives, as JSON; what goes wrong in there is told by its name
    only."""
    try:
        for item in _function(name)(planned):
            yield _line(item)
    except NotifyError:
        raise
    except Exception as error:
        raise InvalidInput(f"{name}: failed with {type(error).__name__}") from error


def _line(item: Any) -> str:
    """What is no row becomes one with a field that there is not, so that it is counted."""
    if isinstance(item, Notification):
        item = {key: value for key, value in item.to_dict().items() if key not in _MADE}
    try:
        if isinstance(item, Mapping):
            return json.dumps(dict(item), sort_keys=True, default=_plain)
    except (TypeError, ValueError, RecursionError):
        pass
    return '{"no_row": null}'


def _plain(value: Any) -> str:
    if isinstance(value, date):
        return value.isoformat()
    raise TypeError


def _function(name: str) -> Callable[[datetime], Iterable[Any]]:
    module, _, function = name.partition(":")
    try:
        found: Callable[[datetime], Iterable[Any]] = getattr(import_module(module), function)
    except Exception as error:
        raise InvalidInput(f"python: {name}: cannot be imported: {type(error).__name__}") from error
    if not callable(found):
        raise InvalidInput(f"python: {name}: is no function")
    return found

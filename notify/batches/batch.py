"""A batch as a value: its rows, its states, and the process that runs it."""

import json
import os
import re
import socket
from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from typing import Any, Final, Self

from notify.config.api_keys import ApiKey
from notify.core.labels import count_besides_secrecy, without_template_category
from notify.core.message import check_id
from notify.core.notification import MAX_LABELS, Notification
from notify.core.time.clock import site_now
from notify.errors import InvalidInput, InvalidNotification, NotifyError, UsageError

RUNNING: Final = "running"
PAUSED: Final = "paused"
CANCELLED: Final = "cancelled"
PUBLISHED: Final = "published"
"""RabbitMQ has every row that could be published; some may still await delivery."""
FINISHED: Final = "finished"
"""Every published row was sent, or is in the archive."""

PRIORITY: Final = "bulk"
"""The priority of all rows but urgent ones, so that single sends never wait behind a batch."""

# An owner on another machine counts as alive for this long after it last saved its progress.
LEASE_SECONDS: Final = 60.0
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,95}")
_BOOT: Final = Path("/proc/sys/kernel/random/boot_id")


@dataclass(frozen=True, kw_only=True, slots=True)
class Row:
    """One row of a batch. In a file, ``number`` is the line on which the row begins.

    A row has either a notification or a ``problem``, which never quotes the file; ``column`` is
    empty if the row as a whole is wrong. A replay's row has neither: its letter is in the archive.
    ``written`` is the recipient as the file spells it, if normalising changed it.
    """

    number: int
    notification: Notification | None = None
    column: str = ""
    problem: str = ""
    written: str = ""

    @classmethod
    def invalid(cls, number: int, error: InvalidNotification) -> Self:
        return cls(number=number, column=error.field, problem=error.problem)

    def error(self, name: str) -> InvalidInput:
        column = f"column {self.column}: " if self.column else ""
        return InvalidInput(f"{name}:{self.number}: {column}{self.problem}")


@dataclass(frozen=True, kw_only=True, slots=True)
class RowResult:
    """A row was confirmed by RabbitMQ, unless it has an ``error`` or was ``left_out``."""

    number: int
    id: str = ""
    channel: str = ""
    error: NotifyError | None = None
    left_out: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class RepeatedRows:
    """The rows of a corrected file that are no part of its batch, because they were sent before.

    ``spans`` have the first and the last number of each run of such rows, in order. An invalid row
    within a span is not left out.
    """

    rows: int = 0
    spans: Sequence[Sequence[int]] = ()
    sent_by: Sequence[str] = ()

    def __contains__(self, number: int) -> bool:
        after = bisect_right(self.spans, number, key=lambda span: span[0])
        return after > 0 and number <= self.spans[after - 1][1]

    def __str__(self) -> str:
        return f"{self.rows} left out, which {' or '.join(self.sent_by)} has sent; --name sends all"


@dataclass(frozen=True, kw_only=True, slots=True)
class Batch:
    """A batch as it is stored."""

    name: str
    state: str = RUNNING
    source: Mapping[str, Any] = field(default_factory=dict)
    """Where the rows come from: ``path`` and the file's format, ``schedule`` and the firing, or
    ``replay`` and its request. Empty if a program supplies the rows. A corrected file's also has
    ``left_out``."""
    corrections: Mapping[str, str] | None = None
    """Personal data that a replay needs, kept only until it ends."""
    fingerprint: str = ""
    rate: float = 0.0
    total: int | None = None
    """The number of rows that are not ``left_out``, once the whole source has been read."""
    cursor: int = 0
    """Every row up to this number has been dealt with."""
    published: Mapping[str, int] = field(default_factory=dict)
    """Confirmed rows by channel."""
    rejected: int = 0
    """Rows that were invalid."""
    failed: int = 0
    """Rows that could not be published; the next run tries them again."""
    repeats: int = 0
    """At most this many rows were published twice because a run was killed. Workers recognise the
    copies by their ids."""
    actor: str = ""
    owner: str | None = None
    """The process that runs the batch, as ``this_process`` describes it."""
    beat_at: datetime | None = None
    created_at: datetime | None = None
    changed_at: datetime | None = None

    @property
    def sent(self) -> int:
        """Rows that RabbitMQ has confirmed."""
        return sum(self.published.values())

    @property
    def left_out(self) -> RepeatedRows:
        return RepeatedRows(**self.source.get("left_out", {}))

    @property
    def is_published(self) -> bool:
        """Whether the last row was reached. Some rows may have failed."""
        return self.state in (PUBLISHED, FINISHED)

    @property
    def is_complete(self) -> bool:
        """Whether no row is left to publish."""
        return self.is_published and not self.failed

    @property
    def is_replay(self) -> bool:
        return "replay" in self.source

    @property
    def running(self) -> str:
        """Where the owner runs, in words; empty if there is no living owner."""
        if self.owner is None:
            return ""
        try:
            owner = dict(json.loads(self.owner))
        except (ValueError, TypeError):
            owner = {}
        if owner.get("machine") and owner["machine"] == _machine():
            started = _start_time(owner["pid"])
            alive = started is not None and started == owner["started"]
        else:
            silent_for = site_now() - self.beat_at if self.beat_at else None
            alive = silent_for is not None and silent_for.total_seconds() < LEASE_SECONDS
        host, pid = owner.get("host", "another host"), owner.get("pid", "?")
        return f"on {host}, process {pid}" if alive else ""

    @property
    def status(self) -> str:
        """The state, or "interrupted" if the batch should be running and has no living owner."""
        return "interrupted" if self.state == RUNNING and not self.running else self.state


def check_name(name: str, keys: Iterable[ApiKey] = ()) -> None:
    """Raises ``UsageError`` unless the name can be the prefix of its rows' ids."""
    if not _NAME.fullmatch(name):
        raise UsageError("a batch's name must be 1 to 96 letters, digits, '_' or '-'")
    check_id(f"{name}:1")
    if any(key.name == name for key in keys):
        raise UsageError(f"the ids that begin with {name}: belong to an API key; use another name")


def labelled(notification: Notification, name: str, value: str) -> Notification:
    """Adds a label by which the archive and a cancellation find the notification, unless it already
    has as many labels as are allowed."""
    labels = {**notification.labels, name: value}
    has_room = count_besides_secrecy(without_template_category(labels)) <= MAX_LABELS
    return notification.evolve(labels=labels) if has_room else notification


def this_process(run: str = "") -> str:
    """Identifies this process uniquely; ``run`` distinguishes its runs."""
    pid = os.getpid()
    owner = {"host": socket.gethostname(), "pid": pid, "started": _start_time(pid), "run": run}
    return json.dumps(owner | {"machine": _machine()})


def _machine() -> str:
    """Identifies the scope of process ids: one namespace in one boot of one machine."""
    try:
        namespace = Path("/proc/self/ns/pid").readlink()
        return f"{_BOOT.read_text(encoding='ascii').strip()} {namespace}"
    except OSError:
        return ""


def _start_time(pid: int) -> int | None:
    """When a process was started, in ticks since the boot; None where there is none."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None
    state, *rest = stat.rpartition(")")[2].split()
    return None if state in "ZX" else int(rest[18])

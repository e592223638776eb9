"""Logs: one line per event, as text for people and JSON for programs; recipients are masked.

An event is logged as ``log.info("sent", extra=event(id=…, outcome=…))``. What is not
given as an event field cannot reach the output, so personal data has no way in. A loop that meets
the same failure again and again uses ``recurring`` in place of ``event``.

Under systemd each line goes to the journal with its priority, and with its fields as ``NOTIFY_ID``,
``NOTIFY_OUTCOME`` and so on.
"""

import json
import logging
import os
import re
import socket
import sys
import syslog
import traceback
import weakref
from collections import deque
from contextlib import suppress
from datetime import UTC, datetime
from functools import lru_cache
from pathlib import Path
from select import PIPE_BUF, POLLOUT, poll
from threading import get_ident
from time import monotonic
from typing import Any, Final, TextIO

from notify.core.text.json_internals import reused_encoder
from notify.core.text.key_masking import without_api_keys
from notify.runtime.loop import Batcher, in_thread, on_loop

_FIELDS: Final = "notify_event"
_RECURRING: Final = "notify_recurring"
# Seconds between two lines about the same cause.
_REPEAT_AFTER: Final = 60.0
_JOURNAL_SOCKET: Final = "/run/systemd/journal/socket"
_PRIORITIES: Final = {
    logging.DEBUG: syslog.LOG_DEBUG,
    logging.INFO: syslog.LOG_INFO,
    logging.WARNING: syslog.LOG_WARNING,
    logging.ERROR: syslog.LOG_ERR,
    logging.CRITICAL: syslog.LOG_CRIT,
}
# Libraries that log task arguments, message bodies or URLs at these levels.
_QUIET: Final[dict[str, int]] = {
    # Seven errors for one failed connection; the archiver says it once.
    "pika": logging.CRITICAL,
    # Even its warnings can quote a response with credentials.
    "botocore": logging.CRITICAL,
    "alembic": logging.WARNING,
    "urllib3": logging.WARNING,
    "celery.worker.strategy": logging.WARNING,
    "celery.app.trace": logging.CRITICAL,
    "celery.redirected": logging.WARNING,
    "mail.log": logging.WARNING,
}
# Control characters but tabs and line feeds, line ends that only some programs know, what turns
# the direction of a text (Unicode's Bidi_Control), and halves of surrogate pairs.
_HIDDEN: Final = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
_encode: Final = reused_encoder(ensure_ascii=False, default=str)
# With more queued lines than this, threads wait for the writer.
_MAX_QUEUED: Final = 1000
# After a thread has written the lines of others for this many seconds, the others wait.
_MAX_WRITING_TIME: Final = 0.1


def set_up_logging(level: str, style: str, stream: TextIO | None = None) -> None:
    """Replaces the root handlers by one that writes events to ``stream`` (stderr).

    ``style`` is "json", "text" or "auto": text on a terminal and in the journal, else JSON.
    """
    target = stream or sys.stderr
    handler: logging.Handler
    if _is_journal(target):
        handler = _JournalHandler(target, as_json=style == "json")
        sys.excepthook = _print_crash
    else:
        as_json = style == "json" or (style == "auto" and not target.isatty())
        handler = _BatchingHandler(target)
        handler.setFormatter(_JsonFormatter() if as_json else _TextFormatter())
    handler.addFilter(_RepeatFilter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    # Skip collecting what no line shows: see "Optimization" in logging's manual.
    logging._srcfile = None
    logging.logThreads = logging.logProcesses = logging.logMultiprocessing = False
    for name, minimum in _QUIET.items():
        logging.getLogger(name).setLevel(max(minimum, root.level))


def event(**fields: Any) -> dict[str, dict[str, Any]]:
    """Fields of one event, for ``extra=``; fields that are ``None`` or empty are left out."""
    return {_FIELDS: {key: value for key, value in fields.items() if value not in (None, "")}}


def recurring(**fields: Any) -> dict[str, Any]:
    """Like ``event``, for a failure that is logged once a minute however often it happens.

    Events have the same cause if their message and their text fields are equal; numbers may differ.
    A change of state, or what became of a notification, is never ``recurring``.
    """
    return {**event(**fields), _RECURRING: True}


def with_priority(level: int, text: str) -> str:
    """Prepares a text for stderr: if that is the journal, each line gets the level's prefix."""
    text = without_api_keys(text)
    if not _is_journal(sys.stderr):
        return text
    return "\n".join(f"<{_PRIORITIES[level]}>{line}" for line in text.split("\n"))


def legible(text: str) -> str:
    """Makes untrusted text safe for a terminal.

    Invisible characters that would colour, move or hide other text are escaped like ``\\u001b``,
    which JSON and TOML read back as the same character.
    """
    if text.isprintable():
        return text
    return _HIDDEN.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def safe_traceback(error: BaseException) -> str:
    """Where an exception came from, without its message, which may quote content."""
    frames = traceback.extract_tb(error.__traceback__)
    locations = [
        f"{frame.filename.rpartition('/')[2]}:{frame.lineno} {frame.name}" for frame in frames
    ]
    return f"{type(error).__name__} at {' < '.join(reversed(locations)) or 'unknown place'}"


class _JsonFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return legible(_encode(_values(record)))


class _TextFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        values = _values(record)
        return f"{values['time'][11:23]} {values['level']:7} {_text(values)}"


def _text(values: dict[str, Any]) -> str:
    """The event and its fields on one line, without time and level."""
    head = ("time", "level", "logger", "event")
    fields = (f"{key}={_quoted(value)}" for key, value in values.items() if key not in head)
    return " ".join([_one_line(values["event"]), *fields])


def _one_line(value: Any) -> str:
    return legible(str(value).strip().replace("\n", " "))


def _quoted(value: Any) -> str:
    text = str(value)
    if text and text.isprintable() and not set(' "') & set(text):
        return text
    return json.dumps(text, ensure_ascii=not text.isprintable())


def _values(record: logging.LogRecord) -> dict[str, Any]:
    seconds = int(record.created)
    milliseconds = min(round((record.created - seconds) * 1e6) // 1000, 999)
    values: dict[str, Any] = {
        "time": f"{_format_second(seconds)}.{milliseconds:03}+00:00",
        "level": record.levelname,
        "logger": record.name,
        "event": record.getMessage(),
    }
    values |= getattr(record, _FIELDS, {})
    if record.exc_info and record.exc_info[1] is not None:
        values["error"] = safe_traceback(record.exc_info[1])
    return values


@lru_cache(2)
def _format_second(seconds: int) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%S")


class _RepeatFilter(logging.Filter):
    """Passes one line a minute for each cause; its field ``repeated`` counts the lines left out.

    It applies to ``recurring`` events and to the warnings and errors of libraries. It takes no
    lock, because signal handlers log too: at worst two threads both pass their line.
    """

    def __init__(self) -> None:
        super().__init__()
        # By cause: when its last line passed, and how many were left out since.
        self._causes: dict[tuple[str, ...], tuple[float, int]] = {}
        self._pruned = 0.0

    def filter(self, record: logging.LogRecord) -> bool:
        of_library = record.levelno >= logging.WARNING and not record.name.startswith("notify.")
        if not (of_library or hasattr(record, _RECURRING)):
            return True
        try:
            # Celery counts its attempts to connect in a second line.
            message = record.getMessage().strip().partition("\n")[0]
        except Exception:
            return True  # The handler reports a broken format string; a filter must not raise.
        now, fields = record.created, getattr(record, _FIELDS, {})
        if abs(now - self._pruned) >= _REPEAT_AFTER:
            self._pruned = now
            known = self._causes.copy().items()
            self._causes = {key: last for key, last in known if now - last[0] < 2 * _REPEAT_AFTER}
        cause = (message, *(value for value in fields.values() if isinstance(value, str)))
        passed, left_out = self._causes.get(cause, (float("-inf"), 0))
        if abs(now - passed) < _REPEAT_AFTER:
            self._causes[cause] = passed, left_out + 1
            return False
        self._causes[cause] = now, 0
        if left_out:
            setattr(record, _FIELDS, fields | {"repeated": left_out})
        return True


def _is_journal(stream: TextIO) -> bool:
    """Whether systemd has connected this stream to the journal: see systemd.exec(5)."""
    try:
        status = os.fstat(stream.fileno())
    except (AttributeError, OSError, ValueError):
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"


def _print_crash(_kind: object, error: BaseException, _trace: object) -> None:
    """Prints an uncaught exception as Python does, but with a priority."""
    text = "".join(traceback.format_exception(error)).rstrip()
    sys.stderr.write(with_priority(logging.CRITICAL, text) + "\n")


class _UnlockedHandler(logging.Handler):
    """A handler whose ``emit`` may run in several threads at once."""

    def handle(self, record: logging.LogRecord) -> bool:
        wanted = bool(self.filter(record))
        if wanted:
            self.emit(record)
        return wanted


class _JournalHandler(_UnlockedHandler):
    """Sends each event to the journal as one datagram of assignments, as sd_journal_send(3) does.

    If the socket refuses it, the line goes to ``stream`` with its priority and without fields.
    """

    def __init__(self, stream: TextIO, *, as_json: bool) -> None:
        super().__init__()
        self._stream = stream
        self._render = _encode if as_json else _text
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        # A reload replaces the handler while other threads may still send through it.
        weakref.finalize(self, self._socket.close)
        # The unit's SyslogIdentifier, which is its name, applies only to the stream.
        self._identifier = "notify"
        with suppress(OSError):
            if unit := re.search(r"([^/]+)\.service$", Path("/proc/self/cgroup").read_text(), re.M):
                self._identifier = unit[1]

    def emit(self, record: logging.LogRecord) -> None:
        try:
            values = _values(record)
            message = without_api_keys(legible(self._render(values)))
            priority = _PRIORITIES.get(record.levelno, syslog.LOG_INFO)
            del values["time"], values["level"]
            entry = (
                f"MESSAGE={message}\nPRIORITY={priority}\nSYSLOG_IDENTIFIER={self._identifier}\n"
            )
            for key, value in values.items():
                entry += f"NOTIFY_{key.upper()}={_one_line(value)}\n"
            try:
                self._send(without_api_keys(entry).encode())
            except OSError:
                in_thread(self._write, f"<{priority}>{message}\n")
        except Exception:
            self.handleError(record)

    def _send(self, entry: bytes) -> None:
        try:
            self._socket.sendto(entry, socket.MSG_DONTWAIT, _JOURNAL_SOCKET)
        except BlockingIOError:
            in_thread(self._socket.sendto, entry, _JOURNAL_SOCKET)

    def _write(self, line: str) -> None:
        self._stream.write(line)
        self._stream.flush()


class _BatchingHandler(_UnlockedHandler):
    """Writes lines in order, without making every thread wait for the stream.

    A thread queues its line. If another thread is writing, that one writes the new line too, and
    the first goes on at once. A thread does wait if its line is above INFO, if so many lines are
    queued that the reader seems stuck, or if the writing thread would otherwise never finish.

    Greenlets park until the lines of their turn have been written together.
    """

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._queued: deque[str] = deque()
        self._behind = False
        self._writer: int | None = None
        self._batches = Batcher[logging.LogRecord](self._write_from_loop)
        # A hook cannot be unregistered, so it must not keep the handler alive.
        hook = weakref.WeakMethod(self._forget_queued)
        os.register_at_fork(after_in_child=lambda: (forget := hook()) and forget())

    def _forget_queued(self) -> None:
        """Drops the queued lines in a child process: the parent writes them."""
        self._queued.clear()
        self._writer = None

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._queued.append(without_api_keys(self.format(record)) + "\n")
            if on_loop():
                self._batches.submit(record)
                return
            backlog = self._behind or len(self._queued) > _MAX_QUEUED
            self._write(backlog or record.levelno > logging.INFO)
        except Exception:
            self.handleError(record)

    def flush(self) -> None:
        self._write(True)

    def _write_from_loop(self, records: list[logging.LogRecord]) -> None:
        """Writes while the stream has room, and leaves the rest to a thread, which may block."""
        lock = self.lock
        assert lock is not None
        try:
            room = poll()
            room.register(self._stream, POLLOUT)
            while self._queued and room.poll(0) and lock.acquire(blocking=False):
                try:
                    self._write_batch()
                finally:
                    lock.release()
            if self._queued:
                in_thread(self.flush)
        except Exception:
            self.handleError(records[0])

    def _write(self, blocking: bool) -> None:
        lock = self.lock
        assert lock is not None
        if self._writer == get_ident():
            # A signal handler logged while this thread was writing; the outer call writes the line.
            return
        began = 0.0
        while lock.acquire(blocking=blocking):
            try:
                self._writer = get_ident()
                self._write_batch()
            finally:
                self._writer = None
                lock.release()
            # Lines that were queued while we held the lock have no other writer.
            if not self._queued:
                self._behind = False
                return
            now = monotonic()
            began = began or now
            self._behind = now - began > _MAX_WRITING_TIME

    def _write_batch(self) -> None:
        """Writes as many whole lines as a pipe takes atomically: other processes may share it."""
        lines: list[str] = []
        size = 0
        while self._queued:
            size += len(self._queued[0].encode(errors="backslashreplace"))
            if lines and size > PIPE_BUF:
                break
            lines.append(self._queued.popleft())
        if lines:
            self._stream.write("".join(lines))
            self._stream.flush()

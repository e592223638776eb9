"""Logs: one line per event, JSON when not on a terminal; recipients masked, bodies never.

An event is logged as ``log.info("delivered", extra=event(id=…, outcome=…))``. What is not
given as an event field cannot reach the output, so personal data has no way in.
"""

import json
import logging
import re
import sys
import traceback
from collections import deque
from datetime import UTC, datetime
from functools import lru_cache
from select import PIPE_BUF
from threading import get_ident
from time import monotonic
from typing import Any, Final, TextIO

_FIELDS: Final = "notify_event"
# Libraries that log task arguments, message bodies or URLs at these levels.
_QUIET: Final[dict[str, int]] = {
    # Seven errors for one failed connection; the archiver says it once.
    "pika": logging.CRITICAL,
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
_ENCODER: Final = json.JSONEncoder(ensure_ascii=False, default=str, separators=(",", ":"))
# With more queued lines than this, threads wait for the writer.
_MAX_QUEUED: Final = 1000
# After a thread has written the lines of others for this many seconds, the others wait.
_MAX_WRITING_TIME: Final = 0.1


def set_up_logging(level: str, style: str, stream: TextIO | None = None) -> None:
    """Replaces the root handlers by one that writes events to ``stream`` (stderr).

    ``style`` is "json", "text" or "auto": JSON unless on a terminal.
    """
    target = stream or sys.stderr
    as_json = style == "json" or (style == "auto" and not target.isatty())
    handler = _BatchingHandler(target)
    handler.setFormatter(_JsonFormatter() if as_json else _TextFormatter())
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


def mask(recipient: str) -> str:
    """Hides most of a recipient: only a person who already knows it can recognise it."""
    scheme, found, rest = recipient.partition("://")
    if found:
        host = re.split(r"[/?#]", rest, maxsplit=1)[0].rpartition("@")[2]
        return f"{scheme}://{host}/***"
    local, at, domain = recipient.partition("@")
    if at:
        return f"{local[:1]}***@{domain}"
    return f"{recipient[:3]}***{recipient[-2:]}" if recipient.startswith("+") else "***"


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
        return legible(_ENCODER.encode(_values(record)))


class _TextFormatter(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        values = _values(record)
        head = f"{values.pop('time')[11:23]} {values.pop('level'):7} {values.pop('event')}"
        values.pop("logger")
        return " ".join(
            [legible(head), *(f"{key}={_quoted(value)}" for key, value in values.items())]
        )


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


class _BatchingHandler(logging.Handler):
    """Writes lines in order, without making every thread wait for the stream.

    A thread queues its line. If another thread is writing, that one writes the new line too, and
    the first goes on at once. A thread does wait if its line is above INFO, if so many lines are
    queued that the reader seems stuck, or if the writing thread would otherwise never finish.
    """

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._queued: deque[str] = deque()
        self._behind = False
        self._writer: int | None = None

    def _at_fork_reinit(self) -> None:
        """Drops the queued lines in a child process: the parent writes them."""
        super()._at_fork_reinit()  # type: ignore[misc]
        self._queued.clear()
        self._writer = None

    def handle(self, record: logging.LogRecord) -> bool:
        """Like the inherited method, but without taking the lock."""
        wanted = bool(self.filter(record))
        if wanted:
            self.emit(record)
        return wanted

    def emit(self, record: logging.LogRecord) -> None:
        try:
            self._queued.append(self.format(record) + "\n")
            backlog = self._behind or len(self._queued) > _MAX_QUEUED
            self._write(backlog or record.levelno > logging.INFO)
        except Exception:
            self.handleError(record)

    def flush(self) -> None:
        self._write(True)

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

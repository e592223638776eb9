"""What the sandbox received: the value, its durable record, and waiting for it."""

import json
import os
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from threading import Condition
from typing import BinaryIO, Final, Literal, Self

from notify.errors import InvalidInput

Channel = Literal["sms", "email", "webhook", "push", "whatsapp"]

PAGE: Final = 2000


@dataclass(frozen=True, kw_only=True)
class Received:
    """One request, and the answer chosen for it. Header names are lower case.

    ``sender`` is what an SMS names as that, or the id of a WhatsApp message's number.
    """

    channel: Channel
    recipient: str
    id: str
    body: str
    subject: str
    headers: dict[str, str]
    raw: str
    at: float
    accepted: bool
    answered: str
    attempt_no: int = 0
    sender: str = ""

    def to_json(self) -> dict[str, object]:
        """Returns the record as JSON data."""
        return dict(vars(self))

    @classmethod
    def from_json(cls, data: dict[str, object]) -> Self:
        """Reads a record that ``to_json`` wrote."""
        return cls(**data)  # type: ignore[arg-type]


class RequestLog:
    """Everything received, in order; an item is written to the file before it is answered."""

    def __init__(self, path: Path | None = None, *, sync: bool = False) -> None:
        self._changed = Condition()
        self._released = False
        self._items: list[Received] = []
        self._dropped = 0
        self._attempts: Counter[tuple[str, str, str]] = Counter()
        self._file = _open(path) if path else None
        self._sync = sync

    def add(self, item: Received) -> None:
        """Numbers an item, records it durably, and wakes whoever waits for it."""
        key = (item.channel, item.recipient, item.id)
        with self._changed:
            numbered = replace(item, attempt_no=self._attempts[key] + 1)
            if self._file is not None:
                self._file.write(json.dumps(numbered.to_json()).encode() + b"\n")
                self._file.flush()
                if self._sync:
                    os.fsync(self._file.fileno())
            self._attempts[key] += 1
            self._items.append(numbered)
            self._changed.notify_all()

    @property
    def end(self) -> int:
        """The position after the newest item; it only grows."""
        return self._dropped + len(self._items)

    def received(self, recipient: str | None = None) -> list[Received]:
        """Returns everything of one recipient, or of all."""
        with self._changed:
            return [each for each in self._items if recipient in (None, each.recipient)]

    def page(self, since: int, recipient: str | None, wait: float) -> tuple[list[Received], int]:
        """Returns the items from position ``since`` on, at most a page, and the next position.

        If there are none yet, wait for one for up to ``wait`` seconds.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._released or self.end > since, wait)
            start = max(since, self._dropped)
            first = start - self._dropped
            chunk = self._items[first : first + PAGE]
        return [each for each in chunk if recipient in (None, each.recipient)], start + len(chunk)

    def clear(self) -> None:
        """Forgets everything; the file keeps it."""
        with self._changed:
            self._dropped += len(self._items)
            self._items.clear()
            self._attempts.clear()
            self._changed.notify_all()

    def release(self) -> None:
        """Ends every wait in ``page``, now and later."""
        with self._changed:
            self._released = True
            self._changed.notify_all()

    def close(self) -> None:
        """Closes the file."""
        if self._file is not None:
            self._file.close()


def wait_for_items(
    page: Callable[[int, str | None, float], tuple[list[Received], int]],
    count: int,
    timeout: float,
    recipient: str | None,
    accepted_only: bool,
) -> list[Received]:
    """Reads pages until ``count`` items match, and returns all that do; or raises TimeoutError."""
    deadline = time.monotonic() + timeout
    found: list[Received] = []
    position, wait = 0, 0.0
    while True:
        items, following = page(position, recipient, wait)
        found += [each for each in items if each.accepted or not accepted_only]
        full_page = following - position >= PAGE
        position, wait = following, 0.0
        if full_page:
            continue
        if len(found) >= count:
            return found
        wait = deadline - time.monotonic()
        if wait <= 0:
            kind = "accepted" if accepted_only else "received"
            whose = f" for {recipient}" if recipient else ""
            raise TimeoutError(f"{len(found)} of {count} {kind}{whose} within {timeout:g} s")


def read_record(path: Path) -> list[Received]:
    """Reads a record file; a last line that was never finished was never answered."""
    items = []
    for number, line in enumerate(path.read_bytes().split(b"\n")[:-1], start=1):
        try:
            items.append(Received.from_json(json.loads(line)))
        except (ValueError, TypeError) as error:
            raise InvalidInput(f"{path}:{number}: not a record: {error}") from error
    return items


def _open(path: Path) -> BinaryIO:
    try:
        # Not readable by all: the file holds recipients and content.
        handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o640)
        file = os.fdopen(handle, "a+b")
    except OSError as error:
        raise InvalidInput(f"record: cannot write {path}: {error.strerror}") from error
    # Cut off what a killed process left of a line, so that the next one starts clean.
    file.seek(0)
    keep = sum(len(line) for line in file if line.endswith(b"\n"))
    file.truncate(keep)
    file.seek(0, os.SEEK_END)
    return file

"""People to send to: files of them, and functions as somebody's own package would have them."""

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime
from pathlib import Path
from typing import Any

from notify.core.notification import Notification


def phone(number: int) -> str:
    return f"+49170{1000000 + number}"


def table(path: Path, count: int, *, start: int = 1, wrong: Iterable[int] = ()) -> Path:
    """A CSV file of so many people; those in ``wrong`` have no number that could be called."""
    rows = (("12" if n in wrong else phone(n)) for n in range(start, start + count))
    path.write_text("recipient\n" + "".join(f"{row}\n" for row in rows))
    return path


def three(planned: datetime) -> Iterator[Any]:
    """One as it is to be, one with the schedule's content, and some that are wrong."""
    yield Notification(channel="sms", recipient=phone(1), body="Own", labels={"a": "b"})
    yield {"recipient": phone(2), "id": "mine", "expires_at": planned.replace(year=2099)}
    yield {"recipient": "12"}
    yield 7
    yield {"recipient": phone(5), "labels": {"x"}}


def none(_planned: datetime) -> Iterator[Mapping[str, Any]]:
    yield from ()


def failing(_planned: datetime) -> Iterator[Mapping[str, Any]]:
    yield {"recipient": phone(1)}
    raise OSError(phone(1))

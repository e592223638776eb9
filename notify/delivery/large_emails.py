"""Keeps the work on a large finished email off the event loop."""

from collections.abc import Callable
from typing import Final, TypeVar

from notify.core.notification import Notification
from notify.runtime.loop import in_thread

LARGE_BYTES: Final = 262_144
"""Up to this size, reading or encoding a message takes about a millisecond."""
_T = TypeVar("_T")


def is_large(notification: Notification) -> bool:
    return notification.mime is not None and len(notification.mime) > LARGE_BYTES


def work_on(notification: Notification, work: Callable[[], _T]) -> _T:
    """Does work that takes time in proportion to the notification's size."""
    return in_thread(work) if is_large(notification) else work()

"""Keeps the processing of large emails off the worker's event loop.

An application can submit a complete MIME message, which may be many megabytes. Parsing or encoding
it on the event loop would stall every other delivery. The pipeline therefore wraps such work in
``work_on``, which moves it to a thread if the message is large.
"""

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
    """Returns the result of ``work``, which runs in a thread if the email is large."""
    return in_thread(work) if is_large(notification) else work()

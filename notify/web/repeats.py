"""Gives the response to a repeated request the state that the notification's status has."""

from collections.abc import Callable, Collection, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from typing import Any, Final, TypeVar

from notify.core.lifecycle.record import NotificationRecord
from notify.errors import Unavailable
from notify.intake.accepting import Submission
from notify.lookup.states import look_up_states
from notify.schedules.store import Schedules
from notify.stores import Stores

_ARCHIVE_TIMEOUT: Final = 2.0
_Result = TypeVar("_Result")


class Repeats:
    """Thread-safe. Sending never depends on the archive, so a slow one is left out."""

    def __init__(self, stores: Stores, schedules: Schedules) -> None:
        self._stores = stores
        self._schedules = schedules
        self._readers = ThreadPoolExecutor(2, thread_name_prefix="repeats")
        self._overdue: Future[Any] | None = None

    def close(self) -> None:
        self._readers.shutdown(wait=False, cancel_futures=True)

    def look_up(self, submissions: Sequence[Submission]) -> None:
        """Sets ``current`` on the repeats among these submissions. Blocks, and never raises."""
        repeats = [each for each in submissions if each.was_stored]
        if repeats and self._stores.admissions.available:
            with suppress(Unavailable):
                ids, ledger = {each.id for each in repeats}, self._stores.ledger
                states = look_up_states(ids, self.archived, ledger, self._schedules)
                for each in repeats:
                    each.current = states[each.id]

    def archived(self, ids: Collection[str]) -> list[NotificationRecord]:
        """Returns the latest records of these ids, or none while the archive is slow."""
        found = self.unless_slow(lambda: self._stores.records.get_many(ids)) or {}
        return [each[-1] for each in found.values() if each]

    def unless_slow(self, query: Callable[[], _Result]) -> _Result | None:
        """Runs a query of the archive. Returns None while the archive is slow or down."""
        if self._overdue is None or self._overdue.done():
            read = self._readers.submit(query)
            try:
                return read.result(_ARCHIVE_TIMEOUT)
            except (TimeoutError, Unavailable):
                self._overdue = read
        return None

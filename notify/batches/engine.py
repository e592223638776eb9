"""Runs a batch: sends its rows one window at a time, and saves the progress after each.

A window is complete before the next begins, so one number, the cursor, says where to resume. A kill
therefore loses no row, and at most one window is published twice; workers recognise the copies by
their ids.
"""

import threading
import time
import uuid
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Final, TypeVar

from notify.batches.batch import (
    CANCELLED,
    PAUSED,
    PUBLISHED,
    RUNNING,
    Batch,
    Row,
    RowResult,
    this_process,
)
from notify.batches.store import BatchStore, StoredRow
from notify.errors import (
    NotifyError,
    QueueFull,
    StoreUnavailable,
    Unavailable,
    Unconfirmed,
    UsageError,
)
from notify.runtime.loop.backoff import Backoff

TEMPORARY: Final = (QueueFull, Unavailable, Unconfirmed)
"""Errors after which a row is sent again."""

Rows = Callable[[int], Iterator[Row]]
"""Yields the rows after a given number. Numbers increase, and a row is the same each time."""

SendRows = Callable[[Sequence[Row]], Iterator[RowResult]]
"""Sends rows and yields a result for each, in any order. The engine retries a row whose result has
a ``TEMPORARY`` error and, if such an error is raised, every row without a result."""

# With a rate, a window holds this many seconds' worth of rows.
_BURST: Final = 0.2
# This often the owner renews its lease, and learns whether the batch was paused or cancelled.
_SAVE_INTERVAL: Final = 0.5
_FIRST_PAUSE: Final = 0.5
_LONGEST_PAUSE: Final = 15.0
_MAX_FAILURES: Final = 1000
_T = TypeVar("_T")


class LostBatch(NotifyError):
    """Another process runs this batch now; this one has stopped."""


class TooManyFailures(NotifyError):
    """Too many rows could not be published; the batch is paused."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Options:
    """How a batch is run."""

    watch: Callable[[Batch], None] = lambda _: None
    """Called with the progress after each window."""
    stop: threading.Event = field(default_factory=threading.Event)
    """Once this is set, the run ends soon and can be resumed later."""
    window: int = 500
    """The most rows in flight at once."""
    hold: Callable[[], float] = lambda: 0.0
    """Called before each window. Returns the seconds after which to ask again, or 0 to go on."""
    patience: float = 300.0
    """Seconds without any success after which the run gives up."""
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep


def run(
    batches: BatchStore,
    name: str,
    rows: Rows,
    send: SendRows,
    options: Options | None = None,
) -> Batch:
    """Runs a stored batch until all rows are published, or it is paused, cancelled or stopped.

    A batch with nothing left to publish is returned unchanged. Raises ``UsageError`` while another
    process runs the batch, and what ``BatchEngine.run`` raises.
    """
    options = options or Options()
    batch = batches.get(name)
    if batch.is_published and not batch.failed:
        return batch
    taken = batches.take(name, this_process(uuid.uuid4().hex), options.window)
    if taken is None:
        batch = batches.get(name)
        if batch.state == CANCELLED:
            return batch
        raise UsageError(f"batch {name} is already running {batch.running}")
    BatchEngine(batches, taken, rows, send, options).run()
    return batches.get(name)


class BatchEngine:
    """Runs one batch that its owner has taken."""

    def __init__(
        self, batches: BatchStore, batch: Batch, rows: Rows, send: SendRows, options: Options
    ) -> None:
        self.batch = batch
        self._batches = batches
        self._send = send
        self._options = options
        self._failing = {row.number for row in batches.stored_rows(batch.name, failed=True)}
        # Rows that failed in an earlier run and rows after the cursor are read in one pass,
        # because a program's source may be readable only once.
        retry = frozenset(self._failing)
        after = min([batch.cursor, *(number - 1 for number in retry)])
        self._rows = (r for r in rows(after) if r.number > batch.cursor or r.number in retry)
        self._new_failures = 0
        self._state = RUNNING
        self._saved_at = self._next_at = options.clock()
        self._send_backoff = OutageBackoff(options.patience)
        # The archive has worked: the batch was just taken there.
        self._save_backoff = OutageBackoff(options.patience, worked=True)

    def run(self) -> None:
        """Sends the rows and releases the batch, whatever happens.

        Raises ``TooManyFailures``, ``LostBatch``, ``Unavailable``, ``PublishError`` and what
        reading the rows raises. The batch can then be run again.
        """
        try:
            ended = self._send_all()
        except BaseException as error:
            state = PAUSED if isinstance(error, TooManyFailures) else ""
            with suppress(NotifyError):
                self._batches.release(self.batch, state)
            raise
        self._with_retries(lambda: self._batches.release(self.batch, PUBLISHED if ended else ""))

    def _send_all(self) -> bool:
        """Returns whether the last row was reached."""
        while self._should_continue():
            rows = self._next_window()
            if not rows:
                return True
            if not self._sleep(self._next_at - self._options.clock()):
                break
            while pause := self._options.hold():
                if not self._sleep(pause):
                    return False
            begun = self._options.clock()
            results, error = self._send_window(rows)
            self._record(rows, results, error)
            self._options.watch(self.batch)
            if error is not None and self._should_continue():
                raise error
            if self.batch.rate:
                # A sleep that lasted too long is made up for, a pause is not.
                planned = max(self._next_at, begun - _BURST)
                self._next_at = planned + sum(not row.problem for row in rows) / self.batch.rate
        return False

    def _next_window(self) -> list[Row]:
        """Reads a window of rows, or fewer if the source is slow."""
        begun, rate, size = self._options.clock(), self.batch.rate, self._options.window
        if rate:
            size = max(1, min(size, int(rate * _BURST)))
        rows: list[Row] = []
        for row in self._rows:
            rows.append(row)
            if len(rows) >= size or self._options.clock() - begun > _SAVE_INTERVAL:
                break
        return rows

    def _send_window(self, rows: Sequence[Row]) -> tuple[list[RowResult], NotifyError | None]:
        """Sends the rows, and retries until each has a result. If the engine gives up or is stopped
        first, it returns the results so far and the last error."""
        results = [RowResult(number=row.number, left_out=True) for row in rows if row.problem]
        waiting = {row.number: row for row in rows if not row.problem}
        while waiting:
            error: NotifyError | None = None
            try:
                for result in self._send([*waiting.values()]):
                    if isinstance(result.error, TEMPORARY):
                        error = result.error
                    else:
                        del waiting[result.number]
                        results.append(result)
                        self._send_backoff.reset()
            except TEMPORARY as raised:
                error = raised
            if error is None:
                break
            try:
                pause = self._send_backoff.pause(error, self._options.clock())
            except TEMPORARY:
                return results, error
            if not self._sleep(pause):
                return results, error
        return results, None

    def _record(
        self, rows: Sequence[Row], results: Sequence[RowResult], gave_up: NotifyError | None
    ) -> None:
        """Counts the results of a window, moves the cursor behind it, and saves both.

        If sending gave up before any row had a result, the cursor stays. If it gave up later, the
        rows without a result are stored as failed.
        """
        batch, published, rejected = self.batch, Counter(self.batch.published), 0
        if gave_up is not None:
            done = {result.number for result in results}
            if done <= {row.number for row in rows if row.problem}:
                return
            results = list(results)
            for row in rows:
                if row.number not in done:
                    id = row.notification.id if row.notification else ""
                    results.append(RowResult(number=row.number, id=id, error=gave_up))
        to_store: list[StoredRow] = []
        last_error = ""
        for result in results:
            self._failing.discard(result.number)
            if result.error is not None:
                self._failing.add(result.number)
                self._new_failures += gave_up is None
                last_error = str(result.error)
                to_store.append(StoredRow(number=result.number, id=result.id, error=last_error))
            elif result.left_out:
                rejected += 1
            else:
                published[result.channel] += 1
                if not batch.is_replay and result.id != f"{batch.name}:{result.number}":
                    to_store.append(StoredRow(number=result.number, id=result.id))
        self.batch = replace(
            batch,
            cursor=max(batch.cursor, rows[-1].number),
            published=dict(published),
            rejected=batch.rejected + rejected,
            failed=len(self._failing),
        )
        self._save(to_store, [result.number for result in results] if batch.failed else ())
        if self._new_failures >= _MAX_FAILURES:
            raise TooManyFailures(
                f"{self._new_failures} rows could not be published; the last error was:"
                f" {last_error}; batch {batch.name} is paused"
            )

    def _save(self, to_store: Sequence[StoredRow] = (), done: Collection[int] = ()) -> None:
        """Saves the progress and reads back the batch's state. Raises ``LostBatch``."""
        state = self._with_retries(lambda: self._batches.save(self.batch, to_store, done))
        if state is None:
            raise LostBatch
        self._state, self._saved_at = state, self._options.clock()

    def _with_retries(self, write: Callable[[], _T]) -> _T:
        """Retries while the archive is unavailable, until the time limit or a stop."""
        while True:
            try:
                result = write()
            except StoreUnavailable as error:
                again_at = self._options.clock() + self._save_backoff.pause(
                    error, self._options.clock()
                )
                while (wait := again_at - self._options.clock()) > 0:
                    if self._options.stop.is_set():
                        raise
                    self._options.sleep(min(wait, _SAVE_INTERVAL))
            else:
                self._save_backoff.reset()
                return result

    def _should_continue(self) -> bool:
        return self._state == RUNNING and not self._options.stop.is_set()

    def _sleep(self, seconds: float) -> bool:
        """Sleeps while renewing the lease; returns whether the run should continue."""
        until = self._options.clock() + seconds
        while self._should_continue():
            now = self._options.clock()
            if now - self._saved_at >= _SAVE_INTERVAL:
                self._save()
            if now >= until:
                break
            self._options.sleep(min(until - now, _SAVE_INTERVAL))
        return self._should_continue()


class OutageBackoff:
    """Exponential backoff while a server is unavailable, with a time limit. Pure.

    Only a server that has worked before, or a full queue, is waited for. A broker that is down from
    the start is reported at once, while the operator is still watching.
    """

    def __init__(self, seconds: float, *, worked: bool = False) -> None:
        self._seconds = seconds
        self._worked = worked
        self._since: float | None = None
        self._backoff = Backoff(_FIRST_PAUSE, _LONGEST_PAUSE)

    def reset(self) -> None:
        """Records a success."""
        self._worked, self._since = True, None
        self._backoff.reset()

    def pause(self, error: NotifyError, now: float) -> float:
        """Returns the seconds until the next try, or raises ``error`` to give up."""
        self._since = now if self._since is None else self._since
        patient = self._worked or isinstance(error, QueueFull)
        if not patient or now - self._since > self._seconds:
            raise error
        return self._backoff.next()

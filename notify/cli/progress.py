"""Progress of long commands: a bar on a terminal, otherwise a line every ten seconds."""

import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Final, TypeVar

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

from notify.batches import Batch, Options
from notify.cli.context import echo
from notify.core.time.times import duration
from notify.runtime.telemetry.logs import legible

_T = TypeVar("_T")
_LINE_INTERVAL: Final = 10.0
_REDRAW_INTERVAL: Final = 0.2


@contextmanager
def progress(title: str, total: int | None, before: int = 0) -> Iterator[Callable[..., None]]:
    """Yields ``update(done, detail="")``, which may be called at any rate.

    ``total`` is None if it is not known. ``before`` items were done by an earlier run.
    """
    terminal = sys.stderr.isatty()
    begun = shown = time.monotonic()
    bar = Progress(
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        MofNCompleteColumn(),
        TextColumn("{task.fields[rate]:,.0f}/s"),
        TimeRemainingColumn(),
        TextColumn("{task.fields[detail]}", markup=False),
        console=Console(stderr=True, highlight=False),
        disable=not terminal,
        transient=True,
    )
    task = bar.add_task(legible(title), total=total, completed=before, rate=0.0, detail="")

    def update(done: int, detail: str = "") -> None:
        nonlocal shown
        now = time.monotonic()
        if now - shown < (_REDRAW_INTERVAL if terminal else _LINE_INTERVAL):
            return
        shown = now
        rate = (done - before) / (now - begun)
        if terminal:
            bar.update(task, completed=done, rate=rate, detail=legible(detail))
            return
        line = f"{title}: {done}{'' if total is None else f' of {total}'}, {rate:,.0f}/s"
        if total is not None and rate > 0:
            line += f", {duration((total - done) / rate)} remaining"
        echo(f"{line}; {detail}" if detail else line, err=True)

    with bar:
        yield update


def run_watched(before: Batch, run: Callable[[Options], _T]) -> _T:
    """Calls ``run`` with options that show the batch's progress, starting from ``before``.

    The first SIGINT or SIGTERM stops the batch cleanly, which takes a moment; the second aborts.
    """
    stop = threading.Event()

    def request_stop(number: int, _frame: FrameType | None) -> None:
        stop.set()
        signal.signal(number, signal.default_int_handler)

    with progress(before.name, before.total, before.sent + before.rejected) as update:

        def watch(batch: Batch) -> None:
            published = ", ".join(f"{name} {n}" for name, n in batch.published.items())
            update(batch.sent + batch.rejected, published)

        handlers = {
            each: signal.signal(each, request_stop) for each in (signal.SIGINT, signal.SIGTERM)
        }
        try:
            return run(Options(watch=watch, stop=stop))
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)

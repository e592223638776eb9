"""Python's garbage collector, in a process that runs for long."""

import gc


def tune_garbage_collector() -> None:
    """Call it when the process has started up.

    What is loaded by then stays, so the collector need not search it. With its default thresholds
    it would run seven times per hundred messages, a thirtieth of their time.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(5_000, 20, 50)

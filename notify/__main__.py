"""``notify`` and ``python -m notify``: the command line, as a process."""

import os
import signal


def run() -> None:
    """Takes care of SIGTERM before the imports, which take a second."""
    # The kernel drops a signal to PID 1 unless it has a handler.
    if os.getpid() == 1:
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))
    # The image blocks the signal while Python starts, so that an early one is kept until now.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    from notify.cli import main

    main()


if __name__ == "__main__":
    run()

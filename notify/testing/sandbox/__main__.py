"""``python -m notify.testing.sandbox``: the sandbox in the foreground, until SIGTERM or SIGINT."""

import argparse
import signal
import sys
from pathlib import Path
from threading import Event

from notify.errors import NotifyError
from notify.testing.sandbox.server import Sandbox


def main() -> int:
    """Runs the sandbox; returns the exit code."""
    parser = argparse.ArgumentParser(prog="python -m notify.testing.sandbox", description=__doc__)
    parser.add_argument("--host", default="127.0.0.1", help="the address to listen on")
    parser.add_argument("--http-port", type=int, default=0, help="0 takes a free port")
    parser.add_argument("--smtp-port", type=int, default=0, help="0 takes a free port")
    parser.add_argument("--record", type=Path, help="append what is received to this file")
    parser.add_argument("--sync", action="store_true", help="fsync the record each time")
    options = parser.parse_args()

    stop = Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    try:
        ports = options.http_port, options.smtp_port
        with Sandbox(options.record, *ports, options.sync, host=options.host) as sandbox:
            smtp_url = f"smtp://{sandbox.host}:{sandbox.smtp_port}"
            sys.stdout.write(f"sandbox listens on {sandbox.http_url} and {smtp_url}\n")
            sys.stdout.flush()
            stop.wait()
    except NotifyError as error:
        sys.stderr.write(f"sandbox: {error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())

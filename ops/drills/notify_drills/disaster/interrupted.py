"""Runs a command of ``notify``, and kills it once it has printed so many lines.

    python -m notify_drills.disaster.interrupted LINES ARGUMENT...

A signal from another process would come too late for a command that takes a fraction of a second.
"""

import signal
import sys
from io import TextIOWrapper
from runpy import run_module


class _FatalOutput(TextIOWrapper):
    lines_left = 0

    def write(self, text: str) -> int:
        written = super().write(text)
        self.lines_left -= text.count("\n")
        if self.lines_left <= 0:
            self.flush()
            signal.raise_signal(signal.SIGKILL)
        return written


if __name__ == "__main__":
    sys.stdout = output = _FatalOutput(sys.stdout.buffer, encoding="utf-8")
    output.lines_left = int(sys.argv.pop(1))
    run_module("notify", run_name="__main__")

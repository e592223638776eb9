"""Records each test's CPU time: ``ops/test --costs=FILE``.

A test's time is that of its pytest process and all descendants, from its set-up to its teardown.
A shared fixture counts for its first test. With several pytest processes, the shared RabbitMQ
counts only in the last line, which has the whole run.
"""

import json
import os
import time
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

import pytest

# Reading all processes would cost more than a quick test, whose descendants count for a later one.
_QUICK = 0.05
_TICKS = os.sysconf("SC_CLK_TCK")


def descendants_time(*, with_ended=True):
    """The CPU seconds of this process's children and their descendants."""
    children = defaultdict(list)
    for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208
        with suppress(OSError):
            fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()
            children[int(fields[1])].append((int(pid), sum(map(int, fields[11:15])) / _TICKS))

    def below(parent):
        return sum(used + below(pid) for pid, used in children[parent])

    ended = os.times()
    return below(os.getpid()) + (ended.children_user + ended.children_system if with_ended else 0)


class Costs:
    def __init__(self, path):
        self._path = path
        self._descendants = self._workers = 0.0

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        began, own = time.monotonic(), time.process_time()
        result = yield
        elapsed, used = time.monotonic() - began, time.process_time() - own
        if elapsed > _QUICK:
            before, self._descendants = self._descendants, descendants_time()
            used += max(0, self._descendants - before)
        marks = sorted({each.name for each in item.iter_markers()})
        self._write(test=item.nodeid, cpu=round(used, 4), elapsed=round(elapsed, 3), marks=marks)
        return result

    def pytest_sessionfinish(self, session):
        """A worker reports its own total, because its fork server outlives it."""
        if hasattr(session.config, "workeroutput"):
            session.config.workeroutput["cpu"] = time.process_time() + descendants_time()

    def pytest_testnodedown(self, node):
        self._workers += getattr(node, "workeroutput", {}).get("cpu", 0)

    def pytest_terminal_summary(self, terminalreporter, config):
        if not hasattr(config, "workerinput"):
            others = self._workers + descendants_time(with_ended=not self._workers)
            total = round(time.process_time() + others, 1)
            self._write(total=total)
            terminalreporter.write_line(f"{total} CPU seconds; see {self._path}")

    def _write(self, **values):
        with self._path.open("a") as file:
            file.write(json.dumps(values) + "\n")


def pytest_addoption(parser):
    parser.addoption("--costs", metavar="FILE", help="append each test's CPU time to this file")


def pytest_configure(config):
    if name := config.getoption("costs"):
        config.pluginmanager.register(Costs(Path(name).absolute()))

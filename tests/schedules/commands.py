"""Runs the commands for schedules, and reads their output."""

import json
from collections.abc import Callable
from typing import Any

from tests.support.cli.running import Ran

Shell = Callable[..., Ran]


def ok(shell: Shell, line: str, *more: str) -> Ran:
    ran = shell(line, *more)
    assert (ran.code, ran.err) == (0, ""), ran
    return ran


def read(shell: Shell, line: str) -> Any:
    return json.loads(shell(f"{line} --json").out)

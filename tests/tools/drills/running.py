"""Runs a whole drill, and marks the tests that do so."""

import json
from pathlib import Path
from typing import Any

import pytest

from notify.local.servers import servers_from_environment
from tests.tools.drills.command import invoke_drill


def run(name: str, directory: Path, *options: str) -> dict[str, Any]:
    """The account of a drill that passed."""
    arguments = [name, "--data", str(directory), "--seed", "3", "--json", *options]
    done = invoke_drill(arguments, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    facts: dict[str, Any] = json.loads(done.stdout)
    assert facts["passed"]
    return facts


def drill(test):
    """Marks a test that runs a drill which the guarantees cite."""
    marks = pytest.mark
    for mark in (marks.drill, marks.promise, marks.broker, marks.redis):
        test = mark(test)
    return test


on_own_servers = pytest.mark.skipif(
    servers_from_environment() is not None, reason="the drill restarts servers, and they are given"
)

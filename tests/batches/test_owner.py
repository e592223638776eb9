"""Who runs a batch, and whether it still does."""

import json
import os
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from notify.batches import Batch
from notify.batches.batch import LEASE_SECONDS, this_process
from tests.support.deployment import ROOT

HERE = f"on {os.uname().nodename}, process {os.getpid()}"


def running(owner: str | None, *, silent_for: float = 0.0) -> str:
    beat = datetime.now(UTC) - timedelta(seconds=silent_for)
    return Batch(name="b", owner=owner, beat_at=beat).running


def other(**changes: Any) -> str:
    return json.dumps(json.loads(this_process()) | changes)


def test_this_process_lives_however_long_it_was_silent() -> None:
    assert running(this_process(), silent_for=10 * LEASE_SECONDS) == HERE
    assert running(None) == ""


def test_a_process_that_is_gone_does_not_live_even_if_another_has_its_number() -> None:
    program = (
        "from notify.batches.batch import this_process; import sys;"
        " sys.stdout.write(this_process())"
    )
    ran = subprocess.run(
        [sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert running(ran.stdout) == ""
    assert running(other(started=1)) == ""


@pytest.mark.parametrize("machine", ["another", ""])
def test_of_another_machine_only_its_silence_is_known(machine: str) -> None:
    owner = other(machine=machine)
    assert running(owner, silent_for=LEASE_SECONDS - 5) == HERE
    assert running(owner, silent_for=LEASE_SECONDS + 1) == ""


@pytest.mark.parametrize("owner", ["", "no JSON", "[]"])
def test_what_cannot_be_read_is_somebody_elsewhere(owner: str) -> None:
    assert running(owner) == "on another host, process ?"
    assert running(owner, silent_for=LEASE_SECONDS + 1) == ""

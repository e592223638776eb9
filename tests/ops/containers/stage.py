"""What the tests of both stages share."""

import os
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
# The tools' own variables, and none of a developer's that would configure Notify.
ENVIRON = {name: text for name, text in os.environ.items() if not name.startswith("NOTIFY_")}


def only_in(stage: str) -> pytest.MarkDecorator:
    elsewhere = os.environ.get("NOTIFY_TEST_STAGE") != stage
    return pytest.mark.skipif(elsewhere, reason=f"needs ops/test --{stage}")


def run(*command, check=True, input=None, cwd=ROOT, **variables):
    done = subprocess.run(
        command,
        env=ENVIRON | variables,
        input=input or "",
        cwd=cwd,
        capture_output=True,
        text=True,
        timeout=600,
    )
    assert done.returncode == 0 or not check, f"{command}\n{done.stdout}{done.stderr}"
    return done

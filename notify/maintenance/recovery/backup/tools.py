"""Finds and runs the servers' own tools.

Passwords reach them in variables, because every account of a host can read command lines.
"""

import os
import shutil
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from notify.errors import NotifyError

_QUOTED_LINES: Final = 3


def installed(name: str, folders: Iterable[Path] = ()) -> list[str]:
    """Every program of this name on the PATH, and then in ``folders``."""
    found = (shutil.which(name, path=each) for each in (*os.get_exec_path(), *map(str, folders)))
    return [*dict.fromkeys(filter(None, found))]


def run_tool(program: str, *arguments: str, variables: Mapping[str, str] | None = None) -> str:
    """Runs a program, and returns its output.

    Raises ``NotifyError`` with its last lines if it fails.
    """
    done = subprocess.run(
        [program, *arguments],
        env={**os.environ, **(variables or {})},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        errors="replace",
        check=False,
    )
    if done.returncode:
        # The additional lines of redis-check-rdb quote keys.
        lines = (done.stderr or done.stdout.partition("[additional info]")[0]).splitlines()
        said = "; ".join(filter(None, lines[-_QUOTED_LINES:]))
        raise NotifyError(f"{Path(program).name} failed with exit code {done.returncode}: {said}")
    return done.stdout

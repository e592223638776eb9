"""Which modules a program imports."""

import subprocess
import sys

from tests.support.deployment import ROOT


def loaded(script: str) -> set[str]:
    """The modules that Python has after the script."""
    script += "\nimport sys\nprint(*sys.modules, file=sys.stderr)"
    ran = subprocess.run(
        [sys.executable, "-c", script],
        capture_output=True,
        text=True,
        cwd=ROOT,
        timeout=60,
        check=True,
    )
    return set(ran.stderr.split())

"""Skips tests that need something which a container or a chroot may lack.

With ``CI`` set in the environment nothing is skipped, so a missing capability fails there.
"""

import os
import pty
import subprocess
from collections.abc import Callable
from functools import cache

import pytest

UNSHARE = ("unshare", *(("--user", "--map-root-user") if os.geteuid() else ()), "--mount")
"""Starts a command in a mount namespace of its own, also for users other than root."""


@cache
def can_mount() -> bool:
    command = [*UNSHARE, "--net", "mount", "-t", "tmpfs", "none", "/tmp"]
    try:
        return subprocess.run(command, capture_output=True).returncode == 0
    except OSError:
        return False


@cache
def can_open_terminal() -> bool:
    try:
        for descriptor in pty.openpty():
            os.close(descriptor)
    except OSError:
        return False
    return True


NEEDS: dict[str, tuple[Callable[[], bool], str]] = {
    "needs_mounts": (can_mount, "needs the right to mount in a namespace of its own"),
    "needs_terminal": (can_open_terminal, "needs a pseudo-terminal, and none can be opened"),
}


def pytest_runtest_setup(item: pytest.Item) -> None:
    for marker, (available, reason) in NEEDS.items():
        if item.get_closest_marker(marker) and not os.environ.get("CI") and not available():
            pytest.skip(reason)

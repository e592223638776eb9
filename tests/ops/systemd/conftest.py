"""Booted systems. Without an image (ops/test --systemd), tests that need one are not collected."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.ops.systemd.host import Host
from tests.ops.systemd.machine import Machine
from tests.ops.systemd.runbook import first_step

_IMAGE = os.environ.get("NOTIFY_SYSTEMD_ROOT", "")
_BOOTED = ["test_on_systemd.py", "test_package.py", "test_rotating.py", "test_second_hour.py"]
_BOOTED += ["test_early_release.py", "test_previous_release.py"]
collect_ignore = [] if _IMAGE else _BOOTED


@pytest.fixture(scope="module")
def bare() -> Iterator[Host]:
    """A machine for one file: RabbitMQ and Redis as Debian installs them, and no Notify."""
    with Machine(Path(_IMAGE)) as machine:
        yield Host(machine)


@pytest.fixture(scope="session")
def host() -> Iterator[Host]:
    """A machine with Notify and the sandbox, set up by steps 1 to 3 of the production guide.

    Several files share it, so a test leaves every unit running. The checkout is
    ``/srv/shared/first``. The user ``ada`` may use sudo: see ``Host.as_ada``.
    """
    with Machine(Path(_IMAGE)) as machine:
        host = Host(machine)
        host.run("useradd", "--create-home", "--shell", "/bin/bash", "ada")
        machine.write("/etc/sudoers.d/ada", "ada ALL=(ALL:ALL) NOPASSWD: ALL\n")
        host.follow(first_step(1))
        output = host.follow(first_step(2)[1:], host.checkout("first", "1.0.0"))
        assert " runs here" in output.splitlines()[-1], output
        host.start_sandbox()
        yield host

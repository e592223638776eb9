"""ops/up sets the checkout up and runs ``notify up --hello``, under sudo as its owner."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.deployment import ROOT

NOBODY = 65534
SETUP = 'mkdir var; touch var/setup.log; echo "setup $* as $(id -u)"; exit "${CODE:-0}"'
NOTIFY = 'printf "%s|" "$@"; echo " as $(id -u)"'
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")


@pytest.fixture
def checkout():
    """Another user can enter it, unlike pytest's own directories."""
    with tempfile.TemporaryDirectory() as name:
        root = Path(name)
        for path, script in (("ops/setup", SETUP), (".venv/bin/notify", NOTIFY)):
            (root / path).parent.mkdir(parents=True)
            (root / path).write_text(f"#!/bin/sh\n{script}\n")
            (root / path).chmod(0o755)
        shutil.copy(ROOT / "ops/up", root / "ops")
        yield root


def up(checkout, *arguments, **variables):
    environ = {"PATH": os.defpath, **variables}
    command = [checkout / "ops/up", *arguments]
    ran = subprocess.run(command, env=environ, capture_output=True, text=True, timeout=60)
    return ran.returncode, (ran.stdout + ran.stderr).splitlines()


def with_sudo(checkout, **variables):
    return up(checkout, SUDO_UID=str(NOBODY), SUDO_GID=str(NOBODY), SUDO_USER="nobody", **variables)


def test_its_arguments_are_passed_on(checkout):
    user = os.geteuid()
    lines = [f"setup --run as {user}", f"up|--hello|--data|a b| as {user}"]
    assert up(checkout, "--data", "a b") == (0, lines)


@as_root
@pytest.mark.parametrize("code", [0, 3])
def test_under_sudo_only_the_setup_runs_as_root(code, checkout):
    os.chown(checkout, NOBODY, NOBODY)
    started = [] if code else [f"up|--hello| as {NOBODY}"]
    assert with_sudo(checkout, CODE=str(code)) == (code, ["setup --run as 0", *started])
    for made in ("var/setup.log", ".venv/bin/notify"):
        assert (checkout / made).stat().st_uid == NOBODY


@as_root
def test_a_checkout_of_root_stays_with_root_under_sudo(checkout):
    assert with_sudo(checkout) == (0, ["setup --run as 0", "up|--hello| as 0"])
    assert (checkout / "var").stat().st_uid == 0

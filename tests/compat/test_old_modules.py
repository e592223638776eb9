"""The modules of release 4202b41 that programs import or run."""

import subprocess
import sys

import pytest

from tests.deployment import ROOT

PLUGIN = """
from notify.outcomes import PermanentFailure, Reason
import notify.core.outcomes as new
try:
    raise PermanentFailure(Reason.REFUSED, "no")
except new.PermanentFailure as failure:
    print(failure.reason)
"""
CELERY = """
from celery.app.utils import find_app
import notify.worker.app as new
print(find_app("notify.app") is new.app)
"""


@pytest.mark.parametrize(
    ("arguments", "printed", "old", "new"),
    [
        (["-c", PLUGIN], "refused", "notify.outcomes", "notify.core.outcomes"),
        (["-c", CELERY], "True", "notify.app", "notify.worker.app"),
        (["-m", "notify.sandbox", "-h"], "--smtp-port", "notify.sandbox", "notify.testing.sandbox"),
    ],
    ids=["outcomes", "app", "sandbox"],
)
def test_an_old_module_works_and_names_the_new_one(arguments, printed, old, new):
    ran = subprocess.run([sys.executable, *arguments], cwd=ROOT, capture_output=True, text=True)
    assert (ran.returncode, ran.stderr) == (0, f"notify: deprecated: {old}; use {new}\n")
    assert printed in ran.stdout


def test_the_installer_still_reads_queues():
    arguments = ["ops/install", "--queues", "sms-urgent", "--help"]
    ran = subprocess.run(arguments, cwd=ROOT, capture_output=True, text=True)
    assert ran.returncode == 0
    assert ran.stderr == "notify: deprecated: ops/install --queues; use --workers\n"
    assert "--queues" not in ran.stdout

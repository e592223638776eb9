"""The modules of earlier releases that programs import or run."""

import re
import subprocess
import sys
from importlib import import_module
from pkgutil import resolve_name

import pytest

from notify.compat.import_paths import MOVED_MODULES, MOVED_NAMES
from tests.compat import surface
from tests.support.deployment import ROOT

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


@pytest.mark.promise
@pytest.mark.parametrize(("package", "exported"), surface.read("f73721ff-packages").items())
def test_a_package_still_has_what_it_exported(package, exported):
    module = import_module(package)
    assert [name for name in exported if not hasattr(module, name)] == []


@pytest.mark.parametrize(
    ("old", "new"),
    [*MOVED_MODULES.items(), ("notify.ledger.consent.people", "notify.directory.people")],
)
def test_an_old_path_gives_todays_module_and_no_copy(old, new):
    module = import_module(old)
    assert module is import_module(new)
    assert module.__spec__.name == new


@pytest.mark.parametrize(("old", "new"), MOVED_NAMES.items())
def test_an_old_name_gives_todays_object(old, new):
    assert resolve_name(old) is resolve_name(new)


def test_celery_finds_the_application_of_release_0_4_without_a_warning():
    program = CELERY.replace("notify.app", "notify.delivery.app")
    ran = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True)
    assert (ran.stdout, ran.stderr) == ("True\n", "")


def test_what_never_existed_is_not_found():
    with pytest.raises(ModuleNotFoundError, match=r"notify\.testing\.local\.nothing"):
        import_module("notify.testing.local.nothing")
    assert not hasattr(import_module("notify.ledger"), "Nothing")


def test_our_own_code_uses_no_old_path():
    old = re.compile(rf"(from|import) ({'|'.join(map(re.escape, MOVED_MODULES))})\b")
    sources = [*ROOT.glob("notify/**/*.py"), *ROOT.glob("ops/**/*.py")]
    assert [path for path in sources if old.search(path.read_text(encoding="utf-8"))] == []

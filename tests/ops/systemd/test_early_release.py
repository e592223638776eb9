"""A site of 0.9 is stopped for its upgrade, and no script returns to it.

The tests follow one machine, in this order. They need git's history.
"""

import re
import shutil

import pytest

from notify.stores.archive.migrations import NEWEST
from tests.ops.systemd.host import UNITS, Host
from tests.support.archive import next_schema

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.timeout(1800)]

RELEASE_0_9 = "a00493f2"
SCHEMA = "SELECT version_num FROM alembic_version"
DROP_IN = "/run/systemd/system/notify-worker@urgent.service.d/broken.conf"


@pytest.fixture(scope="module")
def early(bare: Host) -> str:
    """The version that is installed first."""
    bare.install_release(RELEASE_0_9)
    bare.dead_letter("before")
    return bare.version()


@pytest.fixture(scope="module")
def install(bare: Host) -> str:
    """The installer of a version that also migrates the archive."""
    checkout, migrations = bare.checkout("next", "99.0.0"), "notify/stores/archive/migrations"
    shutil.copy(next_schema.__file__, bare.machine.shared / "next" / migrations / "versions")
    bare.shell(f"sed -i '/^NEWEST/s/{NEWEST}/{NEWEST + 1}/' {checkout}/{migrations}/__init__.py")
    return f"{checkout}/ops/install"


def test_the_dry_run_announces_the_stop(bare: Host, early: str, install: str):
    assert f"would: stop the processes of {early}" in bare.run(install)
    assert {bare.show(unit, "ActiveState") for unit in UNITS} == {"active"}


def test_it_is_stopped_first_and_a_failure_is_not_rolled_back(bare: Host, early, install):
    bare.run("systemctl", "stop", "notify-worker@normal")
    bare.send("+491701234567", "--id", "waiting")
    bare.machine.write(DROP_IN, "[Service]\nRestart=no\nExecStartPre=/bin/false\n")
    ended = bare.machine.call([install, "--yes"])
    assert ended.returncode == 1, ended.stdout
    steps = "stop the processes of 0.9.*backed up the archive.*notify prepare.*switch /opt"
    assert re.search(f"{steps}.*nothing was rolled back.*needs the backup", ended.stdout, re.S)
    assert bare.version().startswith("99.0.0+")
    assert early not in bare.run("ps", "-eww", "-o", "args")
    assert bare.shell("ss -Hltn sport = :8460") == ""
    # No archiver has started, so this was notify prepare.
    assert bare.sql(SCHEMA) == str(NEWEST + 1)
    assert int(bare.run("sqlite3", f"/var/lib/notify/schema-{NEWEST}.bak", SCHEMA)) == NEWEST


def test_a_second_run_finishes_the_upgrade(bare: Host, install: str):
    bare.run("rm", DROP_IN)
    assert " runs here" in bare.run(install, "--yes")
    bare.wait_delivered("waiting")
    assert bare.accepted()["waiting"] == 1
    assert "before" in bare.archived()
    bare.wait_green()


def test_a_rollback_is_refused_and_changes_nothing(bare: Host, early: str):
    def state():
        return bare.version(), [bare.pid(unit) for unit in UNITS]

    before = state()
    bare.shell("cp -a /etc/notify /root/before")
    ended = bare.machine.call(["/opt/notify/current/share/ops/rollback", "--yes"])
    assert ended.returncode == 1
    assert re.search(f"nothing was changed: {re.escape(early)} .* needs the backup", ended.stdout)
    assert state() == before
    assert bare.shell("diff -r /root/before /etc/notify", check=False) == ""

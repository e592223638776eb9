"""A changed secret restarts the processes that use it, if that is safe."""

from pathlib import Path

import pytest

from tests.ops.systemd.host import UNITS
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

APPLYING = "secrets-for-notify.service"
SECRETS = "/etc/notify/secrets"


def pids(host):
    return {unit: host.pid(unit) for unit in UNITS}


def until_applied(host):
    eventually(lambda: host.show(APPLYING, "SubState") == "dead", "its end", 240)


def until_logged(host, text):
    try:
        eventually(lambda: text in host.journal(APPLYING), text, 120)
    except AssertionError as error:
        error.add_note(host.journal(APPLYING))
        raise


def test_passwords_are_applied_once_they_work_and_stopped_units_stay_so(host):
    assert host.show("secrets-for-notify.timer", "ActiveState") == "active"
    host.run("systemd-analyze", "security", "--threshold=24", APPLYING)
    host.run("systemctl", "stop", "notify-beat")
    before, old = pids(host), host.machine.read(f"{SECRETS}/redis-password").strip()

    host.shell(f": >{SECRETS}/redis-password")
    until_logged(host, "is empty")
    host.shell(f"echo rotated-redis >{SECRETS}/redis-password")
    until_logged(host, "AuthenticationError")
    assert pids(host) == before

    commands = r"config set requirepass rotated-redis\nconfig rewrite\n"
    host.shell(f"printf '{commands}' | REDISCLI_AUTH={old} redis-cli")
    host.wait_active("notify-api", other_than=before["notify-api"], seconds=120)
    # This changes while the others restart, and by a rename.
    host.shell(
        f"cd {SECRETS} && echo rotated-broker | install -m 640 -g notify /dev/stdin .new &&"
        " mv .new broker-password && rabbitmqctl change_password notify-worker rotated-broker"
    )
    until_applied(host)

    assert host.show("notify-beat", "ActiveState") == "inactive"
    host.run("systemctl", "start", "notify-beat")
    for unit in UNITS:
        copies = Path(f"/proc/{host.pid(unit)}", "root", f"run/credentials/{unit}.service")
        found = host.run(
            "cat", f"{copies}/notify_redis-password", f"{copies}/notify_broker-password"
        )
        assert found.split() == ["rotated-redis", "rotated-broker"]
    host.wait_delivered(host.send("+491701234567"))


def test_keys_and_unused_files_restart_nothing(host):
    own = "/etc/default/notify"
    host.shell(f"cp {own} /srv/default; echo NOTIFY_ENCRYPTION_KEY_FILE=encryption-key >>{own}")
    host.run("systemctl", "restart", "notify-api")
    before = pids(host)

    host.shell(f"cd {SECRETS}; echo new >unused; touch broker-password")
    eventually(lambda: host.show(APPLYING, "SubState") == "running", "its start")
    until_applied(host)
    host.shell(f"cd {SECRETS}; cp encryption-key /srv; cat links-secret >encryption-key")
    until_logged(host, "encryption-key: is a signing or encryption key")

    assert pids(host) == before
    host.shell(f"cd {SECRETS}; rm unused; cat /srv/encryption-key >encryption-key")
    host.shell(f"cp /srv/default {own}; systemctl restart notify-api {APPLYING}")
    until_applied(host)


def test_the_watch_follows_the_target_and_the_installer_respects_a_mask(host):
    path, install = "secrets-for-notify.path", "/opt/notify/current/share/ops/install"
    host.run("systemctl", "mask", "--now", path)
    host.run(install, "--yes")
    assert (
        host.run("systemctl", "is-active", path, "secrets-for-notify.timer", check=False).split()
        == ["inactive"] * 2
    )

    host.run("systemctl", "unmask", path)
    host.run(install, "--yes")

    assert host.show(path, "ActiveState") == "active"
    assert host.show(path, "WantedBy") == host.show(path, "PartOf") == "notify.target"
    assert f"remove the unit {path}" in host.run("/opt/notify/current/share/ops/uninstall")
    assert (
        host.shell("systemd-analyze verify --man=no /usr/local/lib/systemd/system/secrets-* 2>&1")
        == ""
    )

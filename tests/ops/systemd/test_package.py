"""The Debian package: built, installed, upgraded, removed and purged by the manual's commands.

The tests follow one machine, in this order.
"""

import pytest

from tests.ops.systemd.host import UNITS, Host
from tests.ops.systemd.runbook import commands, first_step
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.timeout(1800)]

SMS = "/etc/notify/channels/sms.toml"
PACKAGE = "guides/production.md", "The Debian package"
ENABLED = [unit for unit in UNITS if unit != "notify-exporter"]


def follow(host: Host, part: str, checkout: str = "first") -> str:
    """Without the folder of wheels that stands in for PyPI on this machine."""
    lines = ["unset PIP_FIND_LINKS PIP_NO_INDEX", *commands(*PACKAGE, part)]
    return host.follow(lines, f"/srv/shared/{checkout}")


def test_a_dry_run_says_everything_and_changes_nothing(bare: Host) -> None:
    checkout = bare.checkout("first", "1.0.0")
    said = bare.follow(first_step(2)[:1], checkout)
    assert "would: build /opt/notify/1.0.0+" in said
    assert "would: add the user notify-publisher" in said
    assert f"would: enable {' '.join(f'{unit}.service' for unit in UNITS)}" in said
    assert "would: create /etc/rabbitmq/advanced.config" in said
    assert "nothing was changed" in said
    assert not bare.machine.ask("test", "-e", "/etc/rabbitmq/advanced.config")
    assert not bare.machine.ask("test", "-e", "/opt/notify")
    assert not bare.machine.ask("id", "notify")


def test_the_package_says_what_the_servers_lack_and_is_green_once_they_have_it(bare: Host) -> None:
    bare.follow(commands(*PACKAGE, "Build"), "/srv/shared/first")
    said = follow(bare, "Install")
    assert "appendonly" in said
    assert "To finish: notify-install --yes" in said
    bare.follow(first_step(1))
    assert " runs here" in follow(bare, "Finish")
    bare.start_sandbox()
    bare.wait_delivered(bare.send("+491701234567"))
    bare.wait_green()
    status = follow(bare, "Check")
    assert "Status: install ok installed" in status
    assert f"This is build {status.split()[-1]}," in status
    assert bare.run("dpkg", "--verify", "notify-pipeline") == ""


def restoring(part: str) -> list[str]:
    lines = commands("runbooks/restore-from-backup.md", "Restore", part)
    return [x for x in lines if not x.startswith(("pg_", "notify doctor"))]


def test_the_archive_and_redis_come_back_from_backups(bare: Host) -> None:
    def restore(*parts: str) -> str:
        return bare.follow([line for part in parts for line in restoring(part)])

    assert bare.show("notify-backup.timer", "UnitFileState") == "disabled"
    schedule = "notify schedule add {} sms +491701234574 --body Hello --every 24h"
    bare.dead_letter("before-backup")
    bare.wait_delivered(bare.send("+491701234574", "--id", "sent-before-backup"))
    bare.run("notify", "suppression", "add", "sms", "+491701234575")
    bare.shell(schedule.format("in-backup"))
    bare.follow(commands("runbooks/back-up.md", "Make backups"))
    bare.run("systemd-analyze", "security", "--threshold=27", "notify-backup.service")
    arguments = "/etc/default/notify-backup"
    bare.shell(f"cp {arguments} /srv/arguments")
    for folder, outcome in (("/opt/notify", "!"), ("/home", ""), ("/var/tmp", "")):
        bare.shell(f"echo BACKUP_ARGUMENTS={folder}/copies >{arguments}")
        bare.shell(f"{outcome} systemctl start notify-backup")
        bare.shell(f"{outcome} rm -r {folder}/copies")
    bare.shell(f"mv /srv/arguments {arguments}")
    bare.shell("systemctl start notify-backup && systemctl disable --now notify-backup.timer")
    assert "archive.sqlite3, files.tar, redis.rdb" in bare.journal("notify-backup")
    holders = bare.shell("grep -rlFf /etc/notify/secrets/encryption-key /var/backups").split()
    assert [each.split("/")[3] for each in holders] == ["notify-keys"]
    letters = bare.archived()
    bare.dead_letter("after-backup")
    bare.shell(schedule.format("in-copy"))
    bare.run("systemctl", "start", "notify-schedules")
    bare.shell('REDISCLI_AUTH="$(cat /etc/notify/secrets/redis-password)" redis-cli -e flushall')

    assert "redis.rdb: OK" in restore("Diagnosis")
    restore("Mitigation", "Redis", "The archive", "Start")
    verified = restore("Verify")
    assert "in-backup" in verified
    assert "in-copy" in verified
    assert bare.archived() == letters
    replaced = "sqlite3 /var/lib/notify/replaced.*/archive.sqlite3 'SELECT id FROM dead_letters'"
    assert "after-backup" in bare.shell(replaced)
    assert "+491701234575" in bare.run("notify", "suppression", "list", "--reveal")
    bare.send("+491701234574", "--id", "sent-before-backup")
    bare.wait_delivered(bare.send("+491701234574"))
    bare.dead_letter("after-restore")
    assert bare.accepted()["sent-before-backup"] == 1
    bare.wait_green()


def test_a_repeat_sends_what_rabbitmq_has_lost(bare: Host) -> None:
    number = "+491701234576"
    bare.script(number, "then=Answer(status=500)")
    bare.send(number, "--id", "lost")
    eventually(lambda: any(each["id"] == "lost" for each in bare.received()), "an attempt")
    bare.follow([*restoring("Mitigation"), "rabbitmqctl delete_vhost notify"])
    bare.script(number, "then=Answer()")
    bare.follow(restoring("RabbitMQ"))
    assert not any(map(bare.pid, UNITS))
    bare.follow(restoring("Start"))
    bare.wait_delivered(bare.send(number, "--id", "lost"))


def test_a_host_without_any_data_comes_back(bare: Host) -> None:
    listing = "find /etc/notify -type f -printf '%p %u:%g %m\\n' -exec sha256sum {} + | sort"
    before = bare.shell(listing)
    bare.follow([*restoring("Mitigation"), "rabbitmqctl delete_vhost notify"])
    bare.shell("rm -r /etc/notify /var/lib/notify/archive.sqlite3* /var/lib/notify/schedules.jsonl")
    host, stores = restoring("The whole host"), restoring("Redis") + restoring("The archive")
    bare.follow([*host[:2], *(x for x in stores if not x.startswith("notify")), *host[2:]])
    assert not any(map(bare.pid, UNITS))
    assert bare.shell(listing) == before
    assert "in-backup" in bare.follow(restoring("Start") + restoring("Verify"))
    bare.wait_delivered(bare.send("+491701234574"))
    assert bare.show("notify-backup.timer", "UnitFileState") == "enabled"
    bare.run("systemctl", "disable", "--now", "notify-backup.timer")
    bare.shell("systemctl start notify-schedules && rm /etc/default/notify-backup")
    bare.wait_green()


def test_an_upgrade_keeps_what_was_edited_and_disabled(bare: Host) -> None:
    first = bare.version()
    bare.shell(f"echo '# mine' >>{SMS} && systemctl disable --now notify-exporter")
    bare.follow(commands(*PACKAGE, "Build"), bare.checkout("second", "1.0.1"))
    follow(bare, "Install", "second")
    assert bare.version("previous") == first
    for unit in ENABLED:
        assert "/opt/notify/1.0.1+" in bare.machine.read(f"/proc/{bare.pid(unit)}/cmdline")
    assert bare.pid("notify-exporter") == 0
    assert "# mine" in bare.machine.read(SMS)


def test_after_a_removal_the_next_installation_goes_on_where_it_stopped(bare: Host) -> None:
    bare.dead_letter("kept")
    bare.run("systemctl", "stop", "notify-worker@urgent")
    waiting = bare.send("+491701234568", "--priority", "urgent")
    assert "No data is removed" in follow(bare, "Remove")
    assert [bare.pid(unit) for unit in UNITS] == [0] * len(UNITS)
    assert bare.shell("ls /opt/notify; ls /usr/local/bin; ls /usr/local/lib/systemd/system") == ""

    assert " runs here" in follow(bare, "Install", "second")
    assert [unit for unit in UNITS if bare.pid(unit)] == ENABLED
    assert "# mine" in bare.machine.read(SMS)
    bare.wait_delivered(waiting)


def test_a_purge_leaves_only_data_passwords_and_own_files(bare: Host) -> None:
    bare.machine.write("/etc/notify/templates/mine/sms.txt", "Hello")
    for unmerged in (
        "channels/sms.toml.new",
        "templates.new/code/template.toml",
        "templates/_shared/letter.html.new",
    ):
        bare.machine.write(f"/etc/notify/{unmerged}", "")
    assert "No data is removed" in follow(bare, "Purge")
    left = bare.shell("find /etc /opt /usr/local /usr/sbin -path '*/notify*' ! -type d").split()
    assert set(left) == {
        "/etc/notify/templates/mine/sms.txt",
        "/etc/notify/secrets/encryption-key",
        "/etc/notify/secrets/links-secret",
        "/etc/notify/secrets/receipts-secret",
        *(
            f"/etc/notify/secrets/{x}-password"
            for x in ("broker", "management", "publisher", "redis")
        ),
    }
    assert not bare.machine.ask("test", "-e", "/usr/lib/notify")
    assert bare.machine.ask("test", "-e", "/etc/rabbitmq/advanced.config")
    assert "kept" in bare.archived()

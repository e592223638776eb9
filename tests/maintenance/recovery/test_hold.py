"""A real Redis is replaced by a copy, and Notify runs or starts before anybody has recovered."""

import json
import shutil
import subprocess
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import httpx
import pytest
import redis

from notify import Schedules
from notify.config import load_settings
from notify.core.storage.archive_meta import COUNTER
from notify.local.servers.ports import choose
from notify.local.servers.programs import find_redis
from notify.maintenance.recovery.backup.redis_snapshot import REDIS_SNAPSHOT, copy_redis
from notify.stores import Stores
from notify.stores.archive.meta import read_meta
from tests.maintenance.recovery.losing_site import until_counted
from tests.support.archive.databases import on_sqlite
from tests.support.deployment import sms
from tests.support.redis.replicas import answers
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.promise]
REMEDY = "notify recover --yes"


class OwnRedis:
    def __init__(self, directory):
        self.directory, self.port = directory, choose(["redis"])["redis"]
        self.client = redis.Redis(host="127.0.0.1", port=self.port)
        directory.mkdir()
        self.start()

    def start(self):
        options = f"--port {self.port} --bind 127.0.0.1 --appendonly yes --repl-diskless-sync no"
        command = [find_redis(), *options.split(), "--dir", self.directory]
        self.process = subprocess.Popen(command, stdout=subprocess.DEVNULL)
        eventually(lambda: answers(self.client), "Redis")

    def close(self):
        self.client.close()
        self.process.kill()
        self.process.wait()

    def snapshot(self):
        self.client.save()
        return (self.directory / "dump.rdb").read_bytes()

    def restore(self, snapshot):
        self.close()
        shutil.rmtree(self.directory)
        self.directory.mkdir()
        (self.directory / "appendonly.aof").write_bytes(snapshot)
        self.start()


@pytest.fixture
def server(tmp_path):
    with closing(OwnRedis(tmp_path / "redis")) as running:
        yield running


class Site(Stores):
    def until_counted(self, *ids):
        eventually(lambda: all(map(self.records.get, ids)), "the records")
        until_counted(self)

    def send(self, **values):
        self.deployment.send(notification := sms(**values))
        self.deployment.until_sent(notification.id)
        return notification

    def copies(self, id):
        return sum(each.id == id for each in self.deployment.sandbox.received())

    def backup(self):
        copy_redis(self.settings, self.deployment.directory)
        return (self.deployment.directory / REDIS_SNAPSHOT).read_bytes()

    def stop(self):
        for each in self.deployment.processes:
            if each.popen.poll() is None:
                each.stop()

    def finding(self, check):
        findings = json.loads(self.deployment.cli("doctor", "--json").stdout)["findings"]
        return str([each for each in findings if each["check"] == check])

    def until_drained(self):
        self.deployment.cli("retry", "--yes")
        self.send()
        self.deployment.until_depth("notify.sms.normal", 0)
        self.stop()


@pytest.fixture
def site(server, deploy, servers, archive_url):
    own = replace(servers, redis_url=f"redis://127.0.0.1:{server.port}/0")
    deployment = deploy(servers=own)
    deployment.environ["NOTIFY_ARCHIVE_URL"] = archive_url
    with Site(load_settings(environ=deployment.environ)) as opened:
        opened.deployment = deployment
        yield opened


def send_after_a_snapshot(site, take):
    """Returns the snapshot, a ``send_at`` that it has, and a notification that it lacks."""
    with Schedules(site.settings) as schedules:
        schedules.send_at(reminder := sms(), datetime.now(UTC) + timedelta(seconds=2))
    snapshot = take()
    site.deployment.worker()
    site.deployment.archiver()
    site.deployment.start("beat")
    later = site.send()
    site.until_counted(reminder.id, later.id)
    return snapshot, reminder, later


@on_sqlite
def test_a_backup_waits_for_recover_and_everything_says_so(site, server):
    snapshot, reminder, later = send_after_a_snapshot(site, site.backup)
    deployment = site.deployment
    site.stop()
    server.restore(snapshot)
    assert REMEDY in site.finding("restore-hold")

    deployment.send(later, new := sms())
    deployment.until_logged(archiver := deployment.archiver(), REMEDY)
    deployment.until_logged(deployment.start("beat"), REMEDY)
    deployment.worker()
    deployment.worker("sms", "urgent")
    deployment.api(console=True)
    site.send(priority="urgent")
    assert REMEDY in deployment.cli("consent", "restore").stdout
    assert REMEDY in deployment.cli("consent", "end-wait", "--yes").stderr
    assert "Sending is on hold" in deployment.cli("recover").stdout
    assert REMEDY in httpx.get(deployment.console_url, timeout=30).text
    assert site.copies(new.id) == 0

    archiver.stop()
    assert "The hold on sending has ended" in deployment.cli("recover", "--yes").stdout
    assert REMEDY not in httpx.get(deployment.console_url, timeout=30).text
    assert REMEDY not in site.finding("restore-hold")
    deployment.until_sent(new.id)
    site.until_drained()
    assert [site.copies(each.id) for each in (reminder, later, new)] == [1, 1, 1]


@pytest.mark.parametrize(
    ("archive_url", "first", "empty"),
    [
        ("sqlite", "running", False),
        ("sqlite", "running", True),
        ("sqlite", "beat", False),
        ("sqlite", "worker", True),
        ("postgresql", "worker", False),
    ],
    indirect=["archive_url"],
)
def test_an_unmarked_copy_waits_for_the_archiver(site, server, first, empty):
    snapshot, reminder, later = send_after_a_snapshot(site, server.snapshot)
    deployment = site.deployment
    site.stop()
    if first == "running":
        deployment.worker()
    server.restore(b"" if empty else snapshot)
    deployment.send(later)
    if first == "beat":
        deployment.until_logged(deployment.start("beat"), REMEDY)
    if first != "running":
        deployment.worker()
    eventually(lambda: site.ledger.restore.state().waiting, "the hold")

    deployment.until_logged(deployment.archiver(), "results and schedules are restored")
    assert reminder.id not in deployment.cli("schedule", "list").stdout
    site.until_drained()
    assert [site.copies(each.id) for each in (reminder, later)] == [1, 1]
    assert "nothing to recover" in deployment.cli("recover").stdout


@on_sqlite
@pytest.mark.parametrize("empty_url", ["postgresql"], indirect=True)
def test_a_healthy_site_is_never_held(site, server, empty_url):
    deployment = site.deployment
    intact_since = site.ledger.health().intact_since

    def restart():
        server.close()
        server.start()

    def upgrade():
        """Release 0.5 has stored neither identities nor counters."""
        server.client.hdel(site.ledger.restore.key, "archive", "counter", "durable", "changed")
        with site.database.writing() as connection:
            connection.exec_driver_sql("DELETE FROM meta WHERE name = 'identity'")
            connection.exec_driver_sql("DELETE FROM meta WHERE name LIKE 'redis%'")

    def move():
        assert deployment.cli("dead", "copy", "--to", empty_url, "--yes").returncode == 0
        deployment.environ["NOTIFY_ARCHIVE_URL"] = empty_url

    deployment.cli("suppression", "add", "sms", "+491701234599")
    for event in (deployment.declare, restart, upgrade, site.backup, move):
        event()
        deployment.worker()
        assert not site.ledger.restore.state().waiting, event
        archiver, sent = deployment.archiver(), site.send()
        if event is not move:
            site.until_counted(sent.id)
        site.stop()
        assert "restor" not in archiver.text(), event
    assert read_meta(site.database)[COUNTER] and site.ledger.health().intact_since == intact_since
    assert "nothing to recover" in deployment.cli("recover").stdout

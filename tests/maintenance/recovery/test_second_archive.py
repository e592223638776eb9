"""Two hosts share Redis, and each has an archive of its own."""

import json
import shutil
import socket
import threading
from contextlib import ExitStack, closing
from types import SimpleNamespace
from uuid import uuid4

import pytest
import requests

from notify import People
from notify.archiver.ownership import KeepLooking, NeedsRedis
from notify.archiver.restores import advance_counters
from notify.archiver.standing import ArchiverStanding
from notify.config import load_settings
from notify.core.storage.archive_meta import COUNTER, IDENTITY, LAST_CHANGE
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.maintenance.doctor import check_servers
from notify.maintenance.doctor.checks import Severity, causes_first
from notify.runtime.telemetry.jobs import Jobs
from notify.schedules.store import Schedules
from notify.stores.archive.meta import raise_meta, read_meta
from notify.stores.losses.archivers import LIVE_FOR
from notify.worker.restore import start_watching
from tests.maintenance.recovery.backed_up_site import BackedUpSite, site
from tests.support.archive.databases import on_sqlite
from tests.support.deployment import sms
from tests.support.directory.erasing import NUMBER
from tests.support.ports import first_of, port_of
from tests.support.waiting import eventually

__all__ = ["site"]
pytestmark = [pytest.mark.broker, pytest.mark.promise, pytest.mark.one_redis]
every_kind = pytest.mark.parametrize("kind", ["empty", "used", "copy"])
LOOKING, NEEDS_REDIS = KeepLooking.reason, NeedsRedis.reason
WAITS = "another archive, wh"


class Hosts:
    """Archivers without threads. Time passes only in ``elapse``, or while a command waits."""

    def __init__(self, site, deployment, stack):
        self.site, self.deployment, self.stack = site, deployment, stack
        self.running, self.now = [], 0.0

    def second(self, kind):
        file = self.deployment.directory / f"{uuid4().hex}.sqlite3"
        if kind == "copy":
            shutil.copy(self.site.dump(), file)
        environ = self.deployment.environ
        environ["NOTIFY_ARCHIVE_URL"] = f"sqlite:///{file}"
        host = BackedUpSite(load_settings(environ["NOTIFY_CONFIG"], environ))
        self.stack.enter_context(host)
        rows = {"empty": {}, "used": {LAST_CHANGE: 50, COUNTER: 2**50}, "copy": {COUNTER: 2**50}}
        raise_meta(host.database, rows[kind])
        return host

    def start(self, host):
        self.running.append(ArchiverStanding(host, f"archiver on {uuid4()}", lambda: self.now))
        return self.running[-1]

    def working(self):
        archiver = self.start(self.site)
        assert archiver.look().reason == ""
        self.site.cli(f"suppression add sms {NUMBER}")
        self.site.archive()
        advance_counters(self.site)
        return archiver

    def waiting(self, host):
        archiver = self.start(host)
        assert archiver.look().reason
        self.elapse()
        assert WAITS in archiver.look().reason
        return archiver

    def kill(self, archiver):
        self.running.remove(archiver)

    def elapse(self, _=None):
        """Lets every note expire that is not renewed."""
        self.now += LIVE_FOR
        client, key = self.site.redis.client, f"{self.site.prefix}:archivers"
        for process, text in client.hgetall(key).items():
            note = json.loads(text)
            client.hset(key, process, json.dumps(note | {"at": int(note["at"]) - 100}))
        for each in self.running:
            each.renew()

    def state(self):
        return self.site.redis.client.hgetall(self.site.ledger.restore.key)


@pytest.fixture
def hosts(site, deployment, monkeypatch):
    with ExitStack() as stack:
        hosts = Hosts(site, deployment, stack)
        monkeypatch.setattr("notify.stores.losses.archivers.LIVE_FOR", 100)
        monkeypatch.setattr(
            "notify.archiver.wrong_archive.time", SimpleNamespace(sleep=hosts.elapse)
        )
        yield hosts


def start_worker_and_beat(host):
    stop = threading.Event()
    with Jobs({}, stop) as jobs, Schedules(host.settings) as schedules:
        start_watching(host, jobs, stop)
        schedules.notice_loss()


def test_a_second_archiver_waits_and_sending_continues(deploy, tmp_path):
    site = deploy(metrics=first_of(12))
    own = dict(site.environ)
    second = {"NOTIFY_ARCHIVE_URL": f"sqlite:///{tmp_path}/second.sqlite3"}
    port = port_of(site.settings.metrics.first_port, "archiver")
    with socket.create_server(("127.0.0.1", port)):  # keeps the port for the second archiver
        right = site.archiver()
    with closing(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)) as systemd:
        systemd.bind(f"\0{site.prefix}")
        systemd.settimeout(30)
        site.environ |= second | {"NOTIFY_SOCKET": f"@{site.prefix}"}
        wrong = site.start("archiver")
        assert systemd.recv(999).startswith(b"READY=1\nSTATUS=waiting: ")
        assert systemd.recv(999) == b"WATCHDOG=1"
    site.environ = own | second
    site.until_logged(wrong, "archiver waits")
    site.worker()
    site.send(*(messages := [sms() for _ in range(20)]))
    for each in messages:
        site.until_sent(each.id)

    def get(path):
        return requests.get(f"http://127.0.0.1:{port}/{path}", timeout=30)

    assert [get(each).status_code for each in ("live", "ready", "metrics")] == [200, 503, 200]
    assert "notify_archive_up" not in get("metrics").text
    assert WAITS in site.cli("recover", "--yes").stderr
    assert "consuming" not in wrong.text() and "restoring" not in right.text()

    assert right.stop() == 0
    eventually(lambda: "not running now" in get("ready").text, "the archiver still waits")
    assert site.cli("recover", "--yes").returncode == 0
    site.until_logged(wrong, "archiver consuming")
    assert "notify_archive_up 1" in get("metrics").text


@on_sqlite
@every_kind
def test_only_recover_ends_the_wait(hosts, site, deployment, kind):
    right, second = hosts.working(), hosts.second(kind)
    before, wrong = hosts.state(), hosts.waiting(second)
    right.close()
    hosts.kill(wrong)
    wrong = hosts.waiting(second)
    start_worker_and_beat(second)
    assert WAITS in deployment.cli("consent", "restore").stderr
    assert "add --yes" in deployment.cli("recover").stdout
    right = hosts.start(site)
    assert right.look().reason == "" and WAITS in wrong.look().reason and hosts.state() == before

    snapshot = site.snapshot()
    site.restore_redis({})
    assert WAITS in wrong.look().reason
    site.restore_redis(snapshot)

    hosts.kill(right)
    assert "lets its archiver start" in deployment.cli("recover", "--yes").stdout
    assert wrong.look().reason == "" and not site.ledger.restore.state().waiting
    assert site.change_sync.read().archive == read_meta(second.database)[IDENTITY]
    hosts.waiting(site)


@on_sqlite
@every_kind
def test_nothing_on_the_second_host_adopts_or_holds(hosts, site, deployment, kind):
    hosts.working()
    second = hosts.second(kind)
    site.shop.put("ada", sms=NUMBER)
    before = hosts.state()
    start_worker_and_beat(second)
    for command in ("recover", "recover --yes", "consent restore"):
        refused = deployment.cli(*command.split())
        assert refused.returncode == 4 and WAITS in refused.stderr
    if kind != "copy":
        with pytest.raises(StoreUnavailable, match=WAITS):
            People.on(second, by="shop").erase("ada")
        hosts.waiting(second)
    assert hosts.start(second).look().reason
    assert hosts.state() == before and len(site.changes) == 1
    assert hosts.start(site).look().reason == ""


@on_sqlite
def test_the_doctor_names_the_cause_first_on_both_hosts(hosts, site):
    def critical(host):
        findings = causes_first(check_servers(host.settings))
        return [each.check.name for each in findings if each.severity is Severity.CRITICAL]

    hosts.working()
    unrelated, second = {*critical(site)}, hosts.second("used")
    wrong = hosts.waiting(second)
    for host in (site, second):
        found = critical(host)
        assert found[0] == "archive-same" and {*found} - unrelated == {"archive-same"}
    wrong.close()
    assert {*critical(site)} == unrelated


@on_sqlite
@pytest.mark.parametrize("from_earlier_release", [False, True])
def test_of_two_that_start_at_once_only_one_works(hosts, site, monkeypatch, from_earlier_release):
    second = hosts.second("empty")
    for each in (site, second) if from_earlier_release else ():
        raise_meta(each.database, {LAST_CHANGE: 3})  # Both get the same identity.
    one, other, claim = hosts.start(site), hosts.start(second), second.archivers.claim
    monkeypatch.setattr(second.archivers, "claim", lambda *seen: one.look().reason or claim(*seen))
    assert (
        other.look().reason == LOOKING and WAITS in other.look().reason and one.check().reason == ""
    )


@on_sqlite
@pytest.mark.parametrize("unknown", [["location"], ["location", "archive"]], ids=["0.6", "0.5"])
def test_after_an_upgrade_the_right_archiver_may_start_second(hosts, site, unknown):
    hosts.working().close()
    site.redis.client.hdel(site.ledger.restore.key, *unknown)
    wrong = hosts.start(hosts.second("empty"))
    assert (
        wrong.look().reason == LOOKING
        and hosts.start(site).look().reason == ""
        and WAITS in wrong.look().reason
    )


def test_archivers_at_one_location_never_wait_for_each_other(hosts, site):
    empty = site.dump()
    killed = [hosts.working(), hosts.working()]
    for each in killed:
        hosts.kill(each)
    site.restore_archive(empty)
    assert hosts.start(site).look().reason == ""
    site.cli("recover --yes")
    assert hosts.now == 0

    raise_meta(site.database, {IDENTITY: 2**60, COUNTER: 1})
    hosts.running[0].require()
    start_worker_and_beat(site)
    assert site.ledger.restore.state().is_held


@on_sqlite
def test_a_moved_archive_is_used_at_once(hosts):
    hosts.working().close()
    assert hosts.start(hosts.second("copy")).look().reason == ""


@on_sqlite
def test_a_silent_archiver_is_replaced_and_stops_if_it_returns(hosts, monkeypatch):
    frozen, second = hosts.working(), hosts.second("empty")
    hosts.kill(frozen)
    new = hosts.start(second)
    assert new.look().reason == LOOKING
    hosts.elapse()
    assert new.look().reason == ""
    second.archive()
    frozen.renew()
    assert new.check().reason == ""
    monkeypatch.setattr("notify.archiver.standing.RENEW_EVERY", 0)
    with pytest.raises(StoreUnavailable, match=WAITS):
        frozen.jobs(threading.Event())["standing"](lambda: None)


@on_sqlite
@pytest.mark.parametrize("kind", ["used", "copy"])
def test_without_redis_only_a_used_archive_that_never_waited_starts(hosts, monkeypatch, kind):
    def down(_):
        raise LedgerUnavailable

    right = hosts.working()
    hosts.waiting(second := hosts.second("used"))
    new, used = hosts.start(hosts.second("empty")), hosts.start(hosts.second(kind))
    with monkeypatch.context() as outage:
        outage.setattr("notify.stores.losses.archivers.ArchiverNotes.read", down)
        assert WAITS in hosts.start(second).look().reason
        assert (new.look().reason, used.look().reason) == (NEEDS_REDIS, "")
    hosts.site.redis.client.delete(f"{hosts.site.prefix}:archivers")  # The notes have expired.
    with pytest.raises(StoreUnavailable, match=LOOKING):
        used.require_admission()
    right.renew()
    assert WAITS in used.check().reason


@on_sqlite
def test_a_copy_gives_a_silent_archiver_time_to_return(hosts):
    hosts.kill(silent := hosts.working())
    hosts.elapse()
    copy = hosts.start(hosts.second("copy"))
    assert copy.look().reason == LOOKING
    silent.renew()
    assert WAITS in copy.look().reason


@on_sqlite
def test_a_position_shows_another_archive_even_if_redis_names_none(hosts):
    hosts.working().close()
    hosts.site.redis.client.hdel(hosts.site.ledger.restore.key, "archive", "location")
    assert hosts.start(hosts.second("empty")).look() == KeepLooking()
    assert hosts.start(hosts.site).look().reason == ""

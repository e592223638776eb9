"""An archive that fails or was restored is reported, until the trouble has ended."""

import json
import shutil
from contextlib import suppress
from pathlib import Path

import httpx
import pytest

from notify.archiver.health import ArchiveHealth
from notify.archiver.standing import ArchiverStanding
from notify.errors import StoreUnavailable
from notify.maintenance.doctor import archive as doctor
from notify.stores import Stores
from notify.stores.archive.meta import read_meta
from notify.stores.redis.process_notes import ProcessNotes
from tests.maintenance.recovery.backed_up_site import site
from tests.support.archive.databases import on_sqlite
from tests.support.monitoring.scrapes import samples, until_shown, value
from tests.support.ports import first_of, port_of
from tests.support.waiting import eventually

__all__ = ["site"]
pytestmark = pytest.mark.broker


@pytest.mark.parametrize(
    ("events", "up"),
    [
        pytest.param(".f..", "1111", id="one failure"),
        pytest.param(".FFF..", "100011", id="an outage"),
        pytest.param(".PPPP.", "111001", id="an idle site"),
        pytest.param(".FF.FF.", "1001001", id="two outages"),
        pytest.param(".ff.f.f.....", "110000000001", id="only large writes fail"),
    ],
)
def test_the_state_after_each_ten_seconds(events, up):
    """With f a job fails, with P the probe would, and with F both do."""
    seen = []

    def probe():
        if events[len(seen)] in "FP":
            raise StoreUnavailable("full")

    health = ArchiveHealth(probe, lambda: 10 * len(seen))
    for event in events:
        if event in "fF":
            health.remember_failure(StoreUnavailable("full"))
        with suppress(StoreUnavailable):
            health.step()
        seen.append("0" if health.problem else "1")
    assert "".join(seen) == up


def test_a_failure_of_any_store_reaches_the_doctor_until_a_write_succeeds(site, monkeypatch):
    monkeypatch.setattr("notify.stores.losses.archivers.LIVE_FOR", 100)
    standing = ArchiverStanding(site, "archiver on a")
    assert standing.look().reason == ""
    site.database.on_failure(standing.health.remember_failure)
    with pytest.raises(StoreUnavailable), site.inbox.writing() as connection:
        connection.exec_driver_sql("DELETE FROM nowhere")
    before = read_meta(site.database)
    standing.renew()
    assert "archiver on a" in doctor.gather(site.settings).write_problem
    standing.health.step()
    standing.renew()
    assert not doctor.gather(site.settings).write_problem
    assert read_meta(site.database) == before


@on_sqlite
def test_the_doctor_really_writes_and_needs_free_space(site, monkeypatch):
    log = Path(f"{site.database.url.database}-wal")
    before = log.read_bytes()
    assert not doctor.gather(site.settings).write_problem and log.read_bytes() != before
    full = shutil.disk_usage(log)._replace(free=0)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: full)
    assert "disk is full" in doctor.gather(site.settings).write_problem


@on_sqlite
def test_a_killed_archiver_uses_no_archive(site):
    uses = ProcessNotes(site.redis, prefix=site.prefix)
    for name in ("archiver on a", "api on a"):
        uses.record(name, "other")
    old = json.dumps({"at": 1, "location": "other"})
    site.redis.client.hset(f"{site.prefix}:archivers", "archiver on a", old)
    assert doctor.gather_uses(site.settings).keys() == {"api on a", "this command"}


def test_an_idle_site_shows_a_moved_archive_and_a_restored_one(deploy):
    first = first_of(12)
    site = deploy(metrics=f'{first}\nlook_every = "0.5s"\nheartbeats = false')
    site.start("exporter")
    site.archiver()

    def until(process, name, expected):
        until_shown(port := port_of(first, process))
        eventually(lambda: value(samples(port), name) == expected, f"{name} {expected}", 60)

    file = site.directory / "archive.sqlite3"
    moved = file.rename(file.with_name("moved"))
    until("archiver", "notify_archive_up", 0)
    moved.rename(file)
    until("archiver", "notify_archive_up", 1)

    def has_banner():
        page = httpx.get(f"{site.console_url}/schedules", timeout=30).raise_for_status()
        return "The archive was restored" in page.text

    site.api(console=True)
    with Stores(site.settings) as stores:
        stores.change_sync.store_records_checkpoint(100)
    until("exporter", "notify_archive_restored", 1)
    eventually(has_banner, "the banner")
    assert site.cli("recover", "--yes").returncode == 0
    until("exporter", "notify_archive_restored", 0)
    eventually(lambda: not has_banner(), "the banner's end")

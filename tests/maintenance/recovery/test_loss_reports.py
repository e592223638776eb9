"""What is said about a restore, and when that ends."""

import json
import logging
import threading
from contextlib import closing
from dataclasses import asdict
from datetime import UTC, datetime

import pytest

from notify.core.message import Envelope
from notify.maintenance.exporter.process import Sampler
from notify.runtime.telemetry.metrics import ExporterMetrics
from notify.stores import Stores
from notify.stores.broker.management import Management
from notify.stores.ledger import ClaimTerms
from notify.stores.losses.archive_probe import ArchiveProbe, ArchiveProgress
from notify.stores.losses.loss_check import notice_loss
from tests.maintenance.recovery.backed_up_site import site
from tests.support.archive.databases import on_sqlite
from tests.support.deployment import sms
from tests.support.directory.erasing import NUMBER

__all__ = ["site"]
pytestmark = pytest.mark.broker


def claim(worker, queued=None):
    envelope = Envelope(notification=sms(), first_queued=queued or datetime.now(UTC))
    worker.ledger.claim(envelope, "me", ClaimTerms(lease=600, retention=600))


@pytest.fixture
def alarms(site):
    """Returns whether the exporter, the doctor and ``notify queues`` report lost keys."""
    metrics = ExporterMetrics()
    with closing(Management(site.settings.broker)) as api, Stores(site.settings) as own:
        sampler = Sampler(site.settings, api, own.ledger, metrics)

        def read():
            sampler.sample()
            sampler.sample()
            queues = site.run("queues")
            return {
                metrics.registry.get_sample_value("notify_redis_loss_unreviewed") == 1,
                "restore has lost keys" in site.run("doctor").out,
                "restore has lost keys" in queues.out + queues.err,
            }

        yield read


@on_sqlite
def test_each_loss_of_the_last_writes_is_reported_until_recover(site, alarms):
    claim(site)
    before = datetime.now(UTC)
    assert alarms() == {False}
    for _ in range(2):
        snapshot = site.snapshot()
        claim(site)
        site.restore_redis(snapshot)
        claim(site, before)
        assert "ends with --yes" in site.cli("recover")
        assert alarms() == {True}
        site.cli("recover --yes")
        claim(site, before)
        assert alarms() == {False}


@on_sqlite
def test_a_worker_that_was_idle_does_not_report_a_recovered_loss_again(site, alarms):
    for _ in range(10):
        claim(site)
    assert alarms() == {False}
    site.restore_redis({})
    assert True in alarms()
    site.cli("recover --yes")
    claim(site)
    assert alarms() == {False}


def test_a_slow_look_at_the_archive_lets_its_caller_renew_a_lock(tmp_path, monkeypatch):
    renewed, found = threading.Event(), ArchiveProgress(meta={"counter": 1})
    monkeypatch.setattr(ArchiveProbe, "_read_sqlite", lambda *_: renewed.wait(60) and found)
    assert ArchiveProbe(f"sqlite:///{tmp_path}/archive", meanwhile=renewed.set).result == found


def start(site, url):
    probe = ArchiveProbe(url, in_child=True)
    assert json.dumps(asdict(probe.result)) == json.dumps(asdict(ArchiveProbe(url).result))
    with Stores(site.settings) as new:
        notice_loss(probe, new.change_sync, new.ledger, new.archivers)
        return new.ledger.restore.waiting


def test_a_start_notices_a_lost_change_although_the_log_has_newer_ones(site, archive_url, caplog):
    site.shop.put("ada", sms=NUMBER)
    site.archive()
    snapshot = site.snapshot()
    site.shop.put("bo", sms=NUMBER)
    unsettled = site.snapshot()
    site.archive()
    site.restore_redis(unsettled)
    assert not start(site, archive_url)
    site.restore_redis(snapshot)
    site.shop.put("cy", sms=NUMBER)
    assert start(site, archive_url)
    assert "cannot compare" not in caplog.text


@on_sqlite
@pytest.mark.parametrize(
    ("url", "cause"),
    [
        ("sqlite:///{}/missing", "there is no archive"),
        ("sqlite:///{}/damaged", "not a database"),
        ("postgresql://notify:hunter2@/notify?host={}", "connection"),
    ],
)
def test_a_start_says_why_it_cannot_compare_and_holds_nothing(site, tmp_path, caplog, url, cause):
    site.archive()
    (tmp_path / "damaged").write_text("text" * 500)
    assert not start(site, url.format(tmp_path))
    (logged,) = (each for each in caplog.records if "cannot compare Redis" in each.message)
    assert logged.levelno == logging.WARNING
    assert cause in str(vars(logged)) and "hunter2" not in str(vars(logged))

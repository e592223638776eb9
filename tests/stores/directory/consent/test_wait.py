"""What workers do when Redis has lost consent, with real processes."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.message import Envelope
from notify.maintenance.doctor import restore as doctor
from notify.maintenance.doctor.checks import Severity
from notify.stores.ledger import Claimed, ClaimTerms, Unpublished
from notify.stores.ledger.claims import OnHold
from tests.stores.directory.consent.site import Site
from tests.support.deployment import sms
from tests.support.release_data import load
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

STOPPED, OTHER = "+491701234567", "+491701234568"
POSTPONED = '"outcome":"awaiting consent"'


@pytest.fixture
def stores(deployment):
    """Those of a deployment whose archive has a suppression, and whose archiver is down."""
    with Site(deployment.settings) as opened:
        opened.suppressions.add("sms", STOPPED, reason="requested", source="operator")
        opened.archive()
        yield opened


def finding(deployment):
    return next(doctor.check(doctor.gather(deployment.settings)))


@pytest.mark.promise
def test_only_urgent_notifications_are_sent_until_the_archiver_has_restored(deployment, stores):
    # As with PostgreSQL, this worker cannot read the archive. It is idle until after the loss.
    archive = deployment.environ["NOTIFY_ARCHIVE_URL"]
    deployment.environ["NOTIFY_ARCHIVE_URL"] = f"sqlite:///{deployment.directory}/elsewhere"
    worker = deployment.worker()
    deployment.worker(priority="urgent")
    deployment.environ["NOTIFY_ARCHIVE_URL"] = archive
    assert finding(deployment).severity is Severity.FINE
    stores.flush()

    unwanted, wanted = sms(recipient=STOPPED), sms(recipient=OTHER, priority="bulk")
    urgent = sms("Code", recipient=OTHER, priority="urgent")
    deployment.send(unwanted, wanted, urgent)
    deployment.until_sent(urgent.id)
    eventually(lambda: worker.text().count(POSTPONED) >= 2, "both are postponed")
    assert len(deployment.sandbox.received()) == 1
    assert finding(deployment).severity is Severity.CRITICAL
    assert "has been on hold since" in finding(deployment).message

    deployment.archiver()
    assert deployment.until_sent(wanted.id).attempt == 1
    assert deployment.until_settled(unwanted.id).attempts[0]["reason"] == "suppressed"
    assert len(deployment.sandbox.received()) == 2
    assert finding(deployment).severity is Severity.FINE


def test_a_worker_that_starts_after_the_loss_waits_until_an_operator_ends_it(deployment, stores):
    stores.flush()
    assert "no worker or archiver has noticed" in finding(deployment).message
    notification = sms(recipient=OTHER)
    deployment.send(notification)
    deployment.until_logged(deployment.worker(), POSTPONED)

    assert "add --yes" in deployment.cli("consent", "end-wait").stdout
    assert stores.ledger.restore.state().waiting
    assert deployment.cli("consent", "end-wait", "--yes", "--by", "eve").returncode == 0
    deployment.until_sent(notification.id)
    assert "eve has ended the hold" in finding(deployment).message

    assert deployment.cli("consent", "restore").returncode == 0
    assert finding(deployment).severity is Severity.FINE
    (change,) = json.loads(
        deployment.cli("suppression", "history", "sms", STOPPED, "--json").stdout
    )
    assert (change["change"], change["reason"], change["scope"]) == (
        "suppressed",
        "requested",
        "all",
    )


@pytest.mark.promise
def test_waiting_does_not_hide_that_a_message_may_have_been_sent_before_the_loss(stores):
    ledger, terms = stores.ledger, ClaimTerms(lease=30, retention=60)
    ledger.restore.check()
    stores.flush()

    def claim(**values):
        queued = datetime.now(UTC) - timedelta(minutes=1)
        return ledger.claim(
            Envelope(notification=sms(), first_queued=queued), "me", terms, **values
        )

    assert isinstance(claim(may_wait=True), OnHold)
    assert stores.keys("n:*") == []
    assert isinstance(claim(may_wait=True, redelivered=True), Unpublished)
    assert isinstance(claim(), Claimed)


def test_a_suppression_is_added_while_the_archive_is_down(deployment):
    archive = deployment.environ["NOTIFY_ARCHIVE_URL"]
    (deployment.directory / "broken").write_text("not a database" * 100)
    deployment.environ["NOTIFY_ARCHIVE_URL"] = f"sqlite:///{deployment.directory}/broken"
    added = deployment.cli("suppression", "add", "sms", STOPPED, "--by", "eve")
    assert added.returncode == 0, added.stderr
    deployment.environ["NOTIFY_ARCHIVE_URL"] = archive
    with Site(deployment.settings) as stores:
        assert stores.suppressions.get("sms", STOPPED)
        deployment.archiver()
        eventually(lambda: len(stores.changes) == 0, "the change is archived")
    shown = json.loads(deployment.cli("suppression", "history", "sms", STOPPED, "--json").stdout)
    assert [each["by"] for each in shown] == ["eve"]


@pytest.mark.promise
@pytest.mark.parametrize("database", ["sqlite", "postgresql"])
@pytest.mark.parametrize("release", ["4202b41", "fb34684"])
def test_the_upgrade_copies_the_suppressions_of_a_release(request, release, database):
    with load(request, release, database) as sample, Site(sample.deployment.settings) as stores:
        before = stores.consent()
        assert before
        stores.copy()
        stores.flush()
        stores.archive()
        assert stores.consent() == before
        found = [each for channel in ("sms", "email") for each in stores.suppressions.scan(channel)]
        assert {each.scope for each in found} == {"all"}

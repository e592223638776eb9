"""An erasure drops the plain notifications that wait, as judged by what providers receive."""

from datetime import UTC, datetime, timedelta

import pytest

from notify import Notification
from notify.batches import Options, run_batch
from notify.core.message import Envelope
from notify.schedules.store import Schedules
from notify.stores.archive import DeadLetterFilter
from notify.testing.sandbox import Answer
from tests.support.directory.store_contents import contents, everything
from tests.support.stored_state import undocumented
from tests.support.waiting import eventually
from tests.support.workflows.people_site import people_site

pytestmark = [*(pytest.mark.broker, pytest.mark.redis, pytest.mark.promise)]

SECRET = "open-sesame"


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("waiting"), servers) as site:
        site.deployment.archiver()
        yield site


@pytest.fixture
def worker(site):
    """Starts a worker, which ends with the test."""
    started = []
    yield lambda priority="normal": started.append(site.start_worker(priority)) or started[-1]
    for each in started:
        each.stop()


def email(id, recipient, body=SECRET, **fields):
    return Notification(
        id=id, channel="email", recipient=recipient, subject="x", body=body, **fields
    )


def test_queued_retried_and_scheduled_notifications_are_dropped(site, worker):
    who, other, deployment = site.someone(), site.someone(), site.deployment
    site.sandbox.script(who.email, then=Answer(smtp_stage="rcpt", smtp_reply="451 4.3.0 later"))
    first = worker()
    deployment.send(email("retried", who.email))
    site.until_state("retried", "waiting", "retrying")
    first.stop()
    deployment.send(
        Notification(id="queued", channel="sms", recipient=who.sms, body=SECRET),
        email("copied", other.email, "harmless", cc=[who.email]),
    )
    # A worker refuses this sender before the claim.
    invalid = email("invalid", who.email, sender="nobody@example.net")
    deployment.publish_raw(Envelope(notification=invalid))
    with Schedules(site.settings) as schedules:
        schedules.send_at(email("scheduled", who.email), datetime.now(UTC) + timedelta(seconds=5))
        # The guarantee does not rest on the index.
        schedules.redis.zremrangebylex(f"{schedules.prefix}:recipients", "-", "+")
        schedules.redis.zadd(f"{schedules.prefix}:recipients", {"filled": 0})
    attempts = len(site.sandbox.received(who.email))

    site.people.erase(who.id)

    worker()
    deployment.start("beat")
    for id in ("retried", "queued", "scheduled"):
        assert site.until_archived(id, "skipped").reason == "erased"
    assert [each.reason for each in site.until_archived("copied", "sent").copies] == ["erased"]
    eventually(
        lambda: deployment.store.count(DeadLetterFilter(state="erased")), "the invalid one's stub"
    )
    assert (len(site.sandbox.received(who.email)), site.sandbox.received(who.sms)) == (attempts, [])
    assert [each for each in (SECRET, who.email, who.sms) if each in everything(site.stores)] == []

    deployment.send(Notification(id="later", channel="sms", recipient=who.sms, body="Welcome"))
    site.until_state("later", "sent")
    redis, prefix = site.stores.redis.client, site.settings.redis.prefix
    keys = [name for store, name, _ in contents(site.stores) if store == "Redis"]
    assert undocumented({key: redis.ttl(f"{prefix}:{key}") != -1 for key in keys}) == []


def test_the_rest_of_an_interrupted_batch_is_dropped(site, worker):
    who, other = site.someone(), site.someone()

    def rows():
        return (email("row", each.email, "news", priority="urgent") for each in (other, who, other))

    options = Options(window=1, watch=lambda _: options.stop.set())
    assert run_batch(site.settings, "spring", rows(), options=options).cursor == 1
    site.people.erase(who.id)
    run_batch(site.settings, "spring", rows())

    worker("urgent")
    assert site.until_archived("spring:2", "skipped").reason == "erased"
    site.until_state("spring:3", "sent")
    assert site.sandbox.received(who.email) == []


def test_a_run_reaches_the_next_owner_of_an_erased_address(site, worker):
    who, successor = site.someone(), site.someone()
    site.send(successor, site.workflow('steps = [{ send = ["sms"] }]'))
    site.people.erase(who.id)
    site.people.update(successor.id, sms=who.sms)

    worker()
    site.until_state(f"{successor.run}:sms", "sent")
    assert len(site.accepted(who.sms)) == 1


def test_a_cancellation_that_names_the_person_loses_the_name_and_still_applies(site, worker):
    who, other, deployment = site.someone(), site.someone(), site.deployment
    label = f"invited-by={who.email}"
    deployment.send(email("invitation", other.email, labels={"invited-by": who.email}))
    for each in (label, "campaign=spring"):
        assert deployment.cli("cancel", "--label", each, "--yes").returncode == 0

    assert deployment.cli("privacy", "erase", who.email, "--yes").returncode == 0

    assert who.email not in everything(site.stores)
    assert "label campaign=spring" in site.ledger.cancellations()
    worker()
    site.until_archived("invitation", "cancelled")
    assert site.sandbox.received(other.email) == []
    assert deployment.cli("cancel", "--label", label, "--lift", "--yes").returncode == 0
    assert site.ledger.cancellation(f"label {label}") is None

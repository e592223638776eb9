"""The archiver's steps for a second try, with a crash after each of them."""

from datetime import UTC, datetime
from functools import reduce
from unittest.mock import patch

import pytest

from notify.archiver.mover import move_batch
from notify.archiver.second_tries import SecondTryRelay
from notify.archiver.settling import ReceiptArchive
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.errors import BrokerUnavailable
from notify.runtime.telemetry.metrics import ArchiverMetrics
from tests.delivery.second_tries.site import second_try_site

pytestmark = pytest.mark.broker


class Crash(BaseException):
    pass


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    with second_try_site(tmp_path_factory.mktemp("second-tries"), servers) as site:
        site.people.start_worker("urgent")
        yield site


def archive_once(site, id, provider):
    """Does what a new archiver does with a failed receipt that RabbitMQ delivers to it."""
    stores, metrics, now = site.stores, ArchiverMetrics(), datetime.now(UTC)
    relay = SecondTryRelay(stores, metrics, stores.publisher)
    archive = ReceiptArchive(
        stores.records, stores.ledger, stores.suppressions, metrics, second_tries=relay
    )
    move_batch(stores.stream, stores.dead_letters)
    failed = {"state": ReceiptState.UNDELIVERED, "code": "30005", "id": id, "generation": 1}
    archive.add(
        [DeliveryReceipt(channel="sms", provider=provider, at=now, received_at=now, **failed)]
    )
    relay.tidy()
    archive.carry_out()
    relay.tidy()
    return metrics


def failing_after(site, step, error):
    *path, name = step.split(".")
    owner = reduce(getattr, path, site.stores)
    real = getattr(owner, name)

    def fail(*arguments, **keywords):
        real(*arguments, **keywords)
        raise error

    return patch.object(owner, name, fail)


@pytest.mark.promise
@pytest.mark.parametrize(
    "step",
    [
        "records.add_receipts",
        "records.awaiting_second_tries",
        "records.due_receipts",
        "ledger.second_tries.get",
        "publisher.publish",
        "records.finish_receipts",
    ],
)
def test_a_crash_after_any_step_still_causes_exactly_one_second_try(site, step):
    id, first = site.send()
    site.deployment.until_sent(id)
    with failing_after(site, step, Crash()), pytest.raises(Crash):
        archive_once(site, id, first.provider)
    archive_once(site, id, first.provider)
    second = site.request(first.number, 2)
    # The queue is in order, so any repeat has been handled once a later message is sent.
    site.deployment.until_sent(site.send()[0])
    archive_once(site, id, first.provider)
    assert site.vendors.to(first.number) == [first, second]
    assert second.provider != first.provider


def test_a_second_try_waits_for_rabbitmq(site):
    id, first = site.send()
    site.deployment.until_sent(id)
    away = patch.object(site.stores.publisher, "publish", side_effect=BrokerUnavailable("down"))
    with away, pytest.raises(BrokerUnavailable):
        archive_once(site, id, first.provider)
    assert site.status(id)["headline"].endswith("a second try through another provider may follow")
    metrics = archive_once(site, id, first.provider)
    assert site.request(first.number, 2).provider != first.provider
    labels = {"channel": "sms", "priority": "urgent", "provider": first.provider}
    total = metrics.registry.get_sample_value
    assert total("notify_second_tries_total", labels | {"outcome": "queued"}) == 1

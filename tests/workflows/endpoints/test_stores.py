"""Endpoints when Redis loses them, and when a worker has other settings."""

import pytest

from notify.operations.tenants.endpoint_resending import example_delivery
from tests.support.waiting import eventually
from tests.support.workflows.endpoints_site import Customer, endpoints_site, verifies

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.fixture
def site(tmp_path, servers):
    with endpoints_site(tmp_path, servers) as site:
        site.deployment.archiver()
        yield site


def test_the_address_guard_applies_at_each_attempt(site, customer):
    customer.add()
    site.deployment.environ["NOTIFY_WEBHOOK_ALLOW"] = ""
    site.start_worker()
    assert site.until_archived(f"{customer.send()}:main", "failed").reason == "address_forbidden"
    assert site.sandbox.received() == []


def test_a_worker_with_another_key_leaves_a_dead_letter_that_can_be_replayed(site, customer):
    secret, environ = customer.add().secret, dict(site.deployment.environ)
    site.deployment.environ["NOTIFY_ENCRYPTION_KEY"] = "n" * 44
    worker, id = site.start_worker(), f"{customer.send()}:main"
    eventually(lambda: site.stores.dead_letters.get(id), "the dead letter")
    assert "encryption.key_file" in site.deployment.cli("dead", "show", id).stdout
    assert worker.stop() == 0

    site.deployment.environ = environ
    site.start_worker()
    assert site.deployment.cli("dead", "replay", id, "--yes").returncode == 0
    assert verifies(customer.requests()[0], secret)


@pytest.mark.promise
def test_endpoints_come_back_from_the_archive(site, customer):
    gone = Customer(site)
    gone.add()
    gone.tenants.delete(gone.id)
    for name in ("main", "off", "deleted"):
        customer.add(name)
    secret = customer.endpoints.rotate(customer.id, "main", end_old=True).secret
    customer.endpoints.update(customer.id, "off", enabled=False)
    customer.endpoints.delete(customer.id, "deleted")
    before = customer.endpoints.list(customer.id)
    redis, prefix = site.stores.redis.client, site.settings.redis.prefix
    eventually(lambda: redis.xlen(f"{prefix}:consent:log") == 0, "the changes are archived", 60)
    (archiver,) = site.deployment.processes
    assert archiver.stop() == 0

    redis.delete(*redis.scan_iter(f"{prefix}:*", count=10_000))
    restored = site.deployment.cli("consent", "restore")
    assert restored.returncode == 0, restored.stderr
    assert customer.endpoints.list(customer.id) == before
    assert site.stores.endpoints.of_tenant(gone.id) == []
    site.start_worker()
    customer.send()
    assert verifies(customer.requests()[0], secret)


def test_an_urgent_delivery_waits_while_redis_may_have_a_former_url(site, customer):
    customer.add()
    (archiver,) = site.deployment.processes
    assert archiver.stop() == 0
    test = example_delivery(customer.endpoints.stored(customer.id, "main"), "test-1", None)
    site.stores.redis.client.hset(site.ledger.restore.key, "lost", 1)
    site.start_worker("urgent")
    id = site.client.send(test.evolve(priority="urgent"))
    assert site.until_state(id, "waiting", "sent").state == "waiting"
    assert site.sandbox.received() == []

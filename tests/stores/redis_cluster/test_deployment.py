"""Real workers and the API while a shard is down, after a loss, and around a move."""

import pytest

from notify import Schedules
from notify.core.message import Envelope
from notify.errors import ShardUnavailable
from notify.operations.privacy.schedules import erase_schedules
from notify.operations.privacy.subject import parse_person
from notify.stores import Stores
from tests.stores.redis_cluster.shards import id_in, shard_down
from tests.support.deployment import sms
from tests.support.redis.cluster_nodes import erase_files
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, NUMBER, TEXT, Application

pytestmark = [
    *(pytest.mark.broker, pytest.mark.redis, pytest.mark.promise),
    pytest.mark.xdist_group("shards"),
]


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    """On a busy machine, a shard that is only slow must not count as down."""
    monkeypatch.setenv("NOTIFY_REDIS_TIMEOUT", "30s")


def received(deployment):
    return sorted(each.id for each in deployment.sandbox.received())


def test_only_the_notifications_of_a_shard_that_is_down_wait(deploy, redis_cluster):
    deployment = deploy(cluster_url=redis_cluster.url)
    waiting = [id_in(deployment.ledger, 0, f"a{n}") for n in range(10)]
    others = [id_in(deployment.ledger, 15, f"b{n}") for n in range(10)]
    repeated = id_in(deployment.ledger, 1, "c")
    with shard_down(redis_cluster, 0) as name:
        worker = deployment.worker()
        deployment.send(*(sms(id=id) for id in [*waiting, *others]))
        # As a worker has postponed it after a redelivery.
        deployment.publish_raw(Envelope(notification=sms(id=repeated), redelivered=True))
        deployment.until_logged(worker, f'"id":"{repeated}"')
        for id in others:
            deployment.until_sent(id)
        assert received(deployment) == sorted(others)
        assert name in worker.text()
        assert '"paused"' not in worker.text()
        assert f"Redis shard {name}" in deployment.cli("queues").stdout
        # It comes back without its data.
        erase_files(redis_cluster, name)

    eventually(lambda: len(received(deployment)) == 20, "the others")
    assert deployment.until_settled(repeated).step.detail == "last: ledger_lost"
    assert received(deployment) == sorted(waiting + others)


def test_a_send_at_has_its_schedule_at_home_and_its_note_on_a_shard(deploy, redis_cluster):
    deployment = deploy(cluster_url=redis_cluster.url)
    shop = Application(deployment.api_url, deployment.api_key("shop"))
    deployment.api()
    ids = [f"n{n}" for n in range(100)]
    early, down, up = (
        next(id for id in ids if deployment.ledger.partitions.of(f"shop:{id}").number == n)
        for n in (0, 1, 15)
    )
    assert shop.send(early, send_at=LATER).status_code == 202
    with Stores(deployment.settings) as stores:
        stores.redis.client.delete(*stores.redis.client.keys(f"{deployment.prefix}:beat:*"))
    for _ in range(2):
        assert shop.send(early, send_at=LATER).json()["duplicate"]
        assert shop.state(early) == "scheduled"

    with shard_down(redis_cluster, 0):
        results = shop.batch(*(TEXT | {"id": id, "send_at": LATER} for id in (down, up))).json()
        assert [each.get("state") for each in results["results"]] == [None, "scheduled"]
        # The shard fails in the middle of an erasure.
        with Schedules(deployment.settings) as schedules, pytest.raises(ShardUnavailable):
            erase_schedules(parse_person(NUMBER), schedules)
    assert deployment.cli("privacy", "erase", NUMBER, "--yes").returncode == 0
    assert deployment.ledger.admission(f"shop:{early}") is None


def test_a_moved_ledger_sends_no_id_again(deploy, redis_cluster):
    deployment = deploy(cluster_url=None)
    assert "cluster_url is not set" in deployment.cli("ledger", "move", "--to", "cluster").stderr
    worker = deployment.worker()
    deployment.send(sms(id="before"))
    deployment.until_sent("before")
    deployment.environ["NOTIFY_REDIS_CLUSTER_URL"] = redis_cluster.url
    move = "ledger", "move", "--to", "cluster"
    assert "add --yes" in deployment.cli(*move).stdout
    assert "stop all workers" in deployment.cli(*move, "--yes").stderr
    assert "notify ledger move" in deployment.run("worker", "sms", "normal").stderr

    worker.stop()
    deployment.send(sms(id="before"), sms(id="meanwhile"))
    eventually(lambda: "on the cluster" in deployment.cli(*move, "--yes").stdout, "the move")
    worker = deployment.worker()
    deployment.until_logged(worker, '"outcome":"duplicate"')
    deployment.until_logged(worker, '"event":"sent"')
    assert received(deployment) == ["before", "meanwhile"]

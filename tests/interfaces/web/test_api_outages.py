"""RabbitMQ, Redis and SQL away, each alone: the answer says what to do, and nothing is lost."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import requests

from tests.support.deployment import Deployment
from tests.support.rabbitmq.proxy import Proxy
from tests.support.rabbitmq.vhosts import Vhost
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, TEXT, Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def start(deployment: Deployment, **environ: str) -> Application:
    """Starts an API that alone has this environment."""
    shop = Application(deployment.api_url, deployment.api_key("shop", "--rate", "1000/s"))
    usual, deployment.environ = deployment.environ, deployment.environ | environ
    deployment.api()
    deployment.environ = usual
    return shop


def health(shop: Application) -> int:
    return requests.get(f"{shop.url}/health", timeout=60).status_code


def check_sent_once(deployment: Deployment, *ids: str) -> None:
    worker = deployment.worker()
    for id in ids:
        deployment.until_sent(id)
    deployment.until_depth("notify.sms.normal", 0)
    worker.stop()
    assert sorted(each.id for each in deployment.sandbox.received()) == sorted(ids)


@pytest.mark.promise
@pytest.mark.slow
def test_without_rabbitmq_nothing_is_accepted_and_the_id_stays_free(deployment: Deployment) -> None:
    with Proxy(deployment.vhost_url) as proxy, ThreadPoolExecutor() as pool:
        shop = start(deployment, NOTIFY_BROKER_URLS=proxy.url)
        assert (shop.send("before").status_code, health(shop)) == (202, 200)
        proxy.pause(requests=False)
        unconfirmed = shop.send()
        assert problem(unconfirmed) == (504, "unconfirmed")
        assert "same id is safe" in unconfirmed.json()["detail"]
        id = unconfirmed.json()["id"]

        single = pool.submit(shop.send, "away")
        batch = pool.submit(shop.batch, *[TEXT] * 100)
        assert (health(shop), shop.state("before")) == (503, "queued")
        assert problem(shop.get("away")) == (404, "not-found")
        assert problem(single.result()) == (503, "broker-unavailable")
        assert (batch.result().status_code, batch.result().json()["refused"]) == (503, 100)
        assert problem(shop.get("away")) == (404, "not-found")

        proxy.flow()
        assert shop.send(id).status_code == shop.send("away", body="Other").status_code == 202
    check_sent_once(deployment, "shop:before", "shop:away", id)


@pytest.mark.promise
def test_with_redis_frozen_it_is_published_all_the_same(deployment: Deployment) -> None:
    with Proxy(deployment.servers.redis_url) as proxy:
        shop = start(deployment, NOTIFY_REDIS_URL=proxy.url)
        assert shop.send("before").status_code == 202
        proxy.pause(requests=False)
        for id in ("before", "frozen", "frozen"):
            assert shop.send(id).status_code == 202
        assert b"shop:frozen" not in proxy.sent, "only the first request waits for Redis"
        for answer in (shop.get("before"), shop.cancel("before"), shop.send(send_at=LATER)):
            assert problem(answer) == (503, "ledger-unavailable")
        assert (health(shop), shop.page()["notifications"]) == (200, [])
        proxy.flow()
        eventually(lambda: shop.send("before").status_code == 200, "repeats are told again")
    check_sent_once(deployment, "shop:before", "shop:frozen")


@pytest.mark.promise
def test_without_the_archive_sending_and_cancelling_work(deployment: Deployment) -> None:
    shop = start(deployment, NOTIFY_ARCHIVE_URL="postgresql://notify@127.0.0.1:1/notify")
    assert [shop.send(id).status_code for id in ("wrong", "right", "right")] == [202, 202, 200]
    assert (shop.cancel("wrong").status_code, health(shop)) == (204, 200)
    for answer in (shop.get("right"), shop.call("GET", "notifications")):
        assert problem(answer) == (503, "archive-unavailable")
        assert "127.0.0.1" not in answer.text
    check_sent_once(deployment, "shop:right")


def test_trouble_with_one_queue_or_channel_is_named_and_stops_no_other(
    deployment: Deployment, vhost: Vhost
) -> None:
    (deployment.directory / "config/channels/email.toml").write_text("[broken")
    planner = Application(deployment.api_url, deployment.api_key("plan", "--scope", "schedules"))
    shop, broker = start(deployment), f"{deployment.servers.management_url}/api"
    mail = TEXT | {"channel": "email", "recipient": "ada@example.com", "subject": "Hello"}
    for answer in (shop.send(**mail), planner.call("PUT", "schedules/a", mail | {"every": "1h"})):
        assert problem(answer) == (503, "misconfigured")
        assert str(deployment.directory) not in answer.text

    queue = f"{broker}/queues/{vhost.name}/notify.webhook.normal"
    requests.delete(queue, timeout=30).raise_for_status()
    webhook = shop.send(channel="webhook", recipient="https://example.com/")
    assert problem(webhook) == (503, "not-declared")

    assert shop.send().status_code == 202
    short = {"pattern": "^notify.sms.normal$", "definition": {"max-length": 1}}
    policy = f"{broker}/operator-policies/{vhost.name}/short"
    requests.put(policy, json=short, timeout=30).raise_for_status()
    eventually(lambda: shop.send().status_code != 202, "a full queue")
    assert problem(shop.send("refused")) == (503, "queue-full")
    assert problem(shop.get("refused")) == (404, "not-found")

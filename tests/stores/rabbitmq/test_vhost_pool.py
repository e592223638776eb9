"""The tests' pool of virtual hosts passes nothing from one test to the next."""

from contextlib import closing, contextmanager

import pytest

from notify.stores.broker.topology import delay_queue
from tests.support.rabbitmq import vhost_pool
from tests.support.rabbitmq.topology import QUEUE, Rabbit, message
from tests.support.rabbitmq.vhosts import management_session
from tests.support.waiting import eventually

pytestmark = pytest.mark.broker
TOPOLOGY = Rabbit("").topology
LIMIT = {"pattern": ".*", "definition": {"max-length": 1}}
CHANGES = {
    "queue": ("PUT", "queues/{vhost}/other", {"durable": True}),
    "deleted queue": ("DELETE", f"queues/{{vhost}}/{QUEUE}", None),
    "deleted exchange": ("DELETE", "exchanges/{vhost}/notify", None),
    "binding": ("POST", f"bindings/{{vhost}}/e/notify/q/{QUEUE}", {"routing_key": "other"}),
    "policy": ("PUT", "policies/{vhost}/other", LIMIT),
    "operator policy": ("PUT", "operator-policies/{vhost}/other", LIMIT),
    "limit": ("PUT", "vhost-limits/{vhost}/max-queues", {"value": 100}),
    "permission": (
        "PUT",
        "permissions/{vhost}/{user}",
        {"configure": ".+", "write": ".*", "read": ".*"},
    ),
}


@pytest.fixture
def borrow(servers, monkeypatch):
    monkeypatch.setattr(vhost_pool, "_REST", 0)

    @contextmanager
    def lending():
        with pool.lend(servers, TOPOLOGY) as loan:
            rabbit = Rabbit(loan.vhost.url)
            rabbit.declare()
            loan.record_declared()
            yield rabbit

    with closing(vhost_pool.VhostPool()) as pool:
        yield lending


@pytest.fixture
def without_statistics(monkeypatch):
    """They lag behind, and would make the pool pass over a virtual host for another reason."""
    monkeypatch.setattr(vhost_pool, "_appears_in_use", lambda _: False)


def call(servers, rabbit, method, path, body=None):
    api = f"{servers.management_url}/api"
    with management_session() as session:
        user = session.get(f"{api}/whoami", timeout=60).json()["name"]
        path = path.format(vhost=rabbit.url.rpartition("/")[2], user=user)
        response = session.request(method, f"{api}/{path}", json=body, timeout=60)
    response.raise_for_status()
    return response


def test_a_virtual_host_is_lent_again_without_messages_and_added_exchanges(
    borrow, publishing, servers, without_statistics
):
    with borrow() as first, first.channel() as channel:
        channel.exchange_declare("added", "fanout", auto_delete=False)
        channel.queue_bind(QUEUE, "added")
        publishing(first.url).publish("notify", message())
    with borrow() as second:
        assert (second.url, second.depth()) == (first.url, 0)
        assert "added" not in call(servers, second, "GET", "exchanges/{vhost}").text


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_a_changed_virtual_host_is_not_lent_again(borrow, servers, change, without_statistics):
    with borrow() as first:
        call(servers, first, *change)
    with borrow() as second:
        assert second.url != first.url


def test_a_message_that_arrives_after_the_test_is_noticed(borrow, publishing, without_statistics):
    with borrow() as first:
        pass
    publishing(first.url).publish(delay_queue("normal", 1), message())
    eventually(first.depth, "the delayed message")
    with borrow() as second:
        assert second.url != first.url


def test_a_virtual_host_with_a_connection_is_not_lent(borrow, servers):
    with borrow() as first:
        pass
    with first.channel():
        listing = "GET", "vhosts/{vhost}/connections"
        eventually(lambda: call(servers, first, *listing).json(), "the connection")
        with borrow() as second:
            assert second.url != first.url


def test_the_statistics_show_no_message_of_an_earlier_test(borrow, publishing, servers):
    def counted(rabbit):
        return call(servers, rabbit, "GET", f"queues/{{vhost}}/{QUEUE}").json().get("messages")

    with borrow() as first:
        with closing(publishing(first.url)) as publisher:
            publisher.publish("notify", message())
        eventually(lambda: counted(first), "the statistics", 30)
    with borrow() as second:
        assert not counted(second)

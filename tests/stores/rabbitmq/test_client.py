"""``Client``: what is refused before it is published, and many with some of them invalid."""

from collections import Counter
from datetime import UTC, datetime, timedelta

import pytest

from notify.client import Client
from notify.core.notification import Notification
from notify.errors import InvalidNotification, Unconfirmed, Unroutable
from notify.stores.broker.topology import work_queue
from tests.support.deployment import Deployment, sms
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.proxy import Proxy

pytestmark = pytest.mark.broker


def expired() -> Notification:
    return sms(expires_at=datetime.now(UTC) - timedelta(seconds=1))


def oversize() -> Notification:
    return sms("я" * 131_072)


def test_send_returns_the_id_under_which_the_message_is_queued(deployment: Deployment) -> None:
    with Client(deployment.settings) as client:
        assert client.send(sms(id="order-7")) == "order-7"
    assert deployment.ready() == 1


@pytest.mark.parametrize(
    ("make", "field", "problem"),
    [
        (expired, "expires_at", "is in the past"),
        (oversize, "notification", "sms takes at most 16384"),
    ],
)
def test_what_could_not_be_delivered_is_refused(
    make: object, field: str, problem: str, deployment: Deployment
) -> None:
    assert callable(make)
    with Client(deployment.settings) as client, pytest.raises(InvalidNotification) as raised:
        client.send(make())
    assert raised.value.field == field
    assert problem in raised.value.problem
    assert deployment.ready() == 0


def test_a_channel_that_is_not_configured_is_refused(deployment: Deployment) -> None:
    channels = {k: v for k, v in deployment.settings.channels.items() if k != "sms"}
    settings = deployment.settings.model_copy(update={"channels": channels})
    with Client(settings) as client, pytest.raises(InvalidNotification, match="not configured"):
        client.send(sms())


def test_invalid_ones_among_many_are_reported_and_the_others_go_on(
    deployment: Deployment,
) -> None:
    good, bad = [sms() for _ in range(100)], [expired() for _ in range(9)] + [oversize()]
    mixed = [*bad[:4], *good[:50], *bad[4:8], *good[50:], *bad[8:]]
    with Client(deployment.settings) as client:
        results = list(client.send_many(iter(mixed), window=10))
    assert Counter(r.id for r in results) == Counter(n.id for n in mixed)
    assert {r.id for r in results if r.error is None} == {n.id for n in good}
    assert {type(r.error) for r in results if r.error} == {InvalidNotification}
    assert deployment.ready() == 100


def test_many_of_which_none_is_valid(deployment: Deployment) -> None:
    with Client(deployment.settings) as client:
        results = list(client.send_many([expired(), expired()]))
    assert [type(r.error) for r in results] == [InvalidNotification] * 2


def test_an_error_names_the_notification_that_is_to_be_sent_again(deployment: Deployment) -> None:
    with Proxy(deployment.vhost_url) as proxy:
        broker = deployment.settings.broker.model_copy(update={"urls": (proxy.url,)})
        settings = deployment.settings.model_copy(update={"broker": broker})
        with Client(settings) as client:
            client.send(sms())
            proxy.pause()
            one = sms()
            with pytest.raises(Unconfirmed) as raised:
                client.send(one, timeout=0.5)
            proxy.flow()
            assert raised.value.id == one.id


def test_each_error_of_many_names_its_own(deployment: Deployment) -> None:
    connection = connect(deployment.vhost_url, connect_timeout=5, read_timeout=5)
    connection.channel().queue_delete(work_queue("sms", "normal"))
    drop(connection)
    many = [sms() for _ in range(3)]
    with Client(deployment.settings) as client:
        results = list(client.send_many([*many, expired()]))
        with pytest.raises(Unroutable) as raised:
            client.send(many[0])
    assert raised.value.id == many[0].id
    assert {r.id for r in results} > {n.id for n in many}
    assert all(r.error is not None and r.error.id == r.id for r in results)

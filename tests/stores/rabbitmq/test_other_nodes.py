"""A publisher leaves a node that lets it down for the next one of ``broker.urls``."""

from collections.abc import Callable

import pytest

from notify.errors import BrokerUnavailable, Unconfirmed
from notify.stores.broker import Publisher
from tests.support.deployment import sms
from tests.support.rabbitmq.proxy import Proxy
from tests.support.rabbitmq.topology import Rabbit, message, outgoing

pytestmark = [pytest.mark.broker, pytest.mark.promise]


@pytest.mark.parametrize("many", [False, True])
@pytest.mark.parametrize("connected", [False, True], ids=["never answers", "stops confirming"])
def test_the_next_publish_goes_to_another_node(
    many: bool, connected: bool, rabbit: Rabbit, proxy: Proxy, publishing: Callable[..., Publisher]
) -> None:
    """Also if the first accepts connections, as a node of RabbitMQ 4 does while it is cut off."""
    publisher = publishing(proxy.url, rabbit.url, connect_timeout=30)

    def publish(timeout: float) -> None:
        if not many:
            publisher.publish("notify", message(sms()), timeout=timeout)
            return
        (result,) = publisher.publish_many([outgoing(sms())], timeout=timeout)
        if result.error:
            raise result.error

    if connected:
        publish(30)
    proxy.pause()
    with pytest.raises(Unconfirmed if connected else BrokerUnavailable):
        publish(0.5)
    proxy.flow()
    publish(30)
    assert proxy.accepted == 1

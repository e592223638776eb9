"""Each way in which Notify connects to RabbitMQ over TLS."""

from contextlib import closing

from notify.archiver.consumer import connect as archiver_connects
from notify.config import BrokerSettings
from notify.stores.broker import Publisher, consumers, declare, reach
from notify.stores.broker.kombu_internals import VerifiedConnection
from notify.stores.broker.management import Management
from notify.stores.broker.topology import DEAD
from tests.support.rabbitmq.topology import QUEUE, Rabbit, message


def settings(*urls: str, trusted: str | None) -> BrokerSettings:
    return BrokerSettings.model_construct(urls=urls, connect_timeout=5.0, ca_file=trusted)


def publish(url: str, trusted: str | None) -> None:
    with closing(Publisher(settings(url, trusted=trusted))) as publisher:
        # Where it fails, it would try as long.
        publisher.publish("notify", message(), timeout=2)


def hand_over(url: str, trusted: str | None) -> None:
    declare(settings(url, trusted=trusted), Rabbit(url).topology)


def look_for_consumers(url: str, trusted: str | None) -> None:
    assert consumers(settings(url, trusted=trusted), [QUEUE]) == {QUEUE: 0}


def try_it(url: str, trusted: str | None) -> None:
    reach(settings(url, trusted=trusted))


def archive(url: str, trusted: str | None) -> None:
    archiver_connects(settings(url, trusted=trusted), DEAD, 1).close()


WAYS = {
    "publishing": publish,
    "declaring": hand_over,
    "looking": look_for_consumers,
    "trying": try_it,
    "archiver": archive,
}


def ask(url: str, trusted: str | None) -> object:
    broker = BrokerSettings(management_url=url).model_copy(update={"ca_file": trusted})
    with closing(Management(broker)) as api:
        return api.ask("/nodes")


def connect(url: str, trusted: str | None) -> None:
    with VerifiedConnection(url, transport_options={"trusted": trusted}) as link:
        link.transport.establish_connection().close()

"""Temporary virtual hosts, which keep the tests on one RabbitMQ node apart."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from urllib.parse import quote, urlsplit
from uuid import uuid4

import requests

from notify.broker import declare, topology
from notify.config import BrokerSettings
from notify.errors import BrokerUnavailable
from notify.local.servers import PrivateServers, Servers
from tests.support.deployment import Deployment
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.waiting import eventually

_TIMEOUT = 60


@dataclass(frozen=True, kw_only=True)
class Vhost:
    """A virtual host, the servers that it is on, and the deployments that use it."""

    url: str
    name: str
    servers: Servers
    deployments: list[Deployment] = field(default_factory=list)


@contextmanager
def new_vhost(servers: Servers, restartable: PrivateServers | None = None) -> Iterator[Vhost]:
    name = f"test-{uuid4().hex[:12]}"
    api = f"{servers.management_url}/api"
    parts = urlsplit(servers.broker_urls[0])
    permissions = f"{api}/permissions/{name}/{quote(parts.username or 'guest')}"
    everything = {"configure": ".*", "write": ".*", "read": ".*"}
    requests.put(f"{api}/vhosts/{name}", timeout=_TIMEOUT).raise_for_status()
    requests.put(permissions, json=everything, timeout=_TIMEOUT).raise_for_status()
    made = Vhost(url=parts._replace(path=f"/{name}").geturl(), name=name, servers=servers)
    if restartable is not None:
        _restore_dead_lettering(restartable, made.url)
    node = restartable and restartable.broker_pid
    yield made
    # Deleting queues soon after a restart can end dead lettering on the whole node.
    if restartable is None or restartable.broker_pid == node:
        eventually(lambda: _delete(f"{api}/vhosts/{name}"), f"deleting {name}", _TIMEOUT)


def _delete(url: str) -> bool:
    """RabbitMQ responds with 500 when one of its queues is too slow to stop."""
    return requests.delete(url, timeout=_TIMEOUT).status_code in (204, 404)


def _restore_dead_lettering(node: PrivateServers, url: str) -> None:
    """Restarts a node whose dead lettering has ended; RabbitMQ does not recover from that."""
    lossless = topology.build([("sms", "normal")], [1], 1).queues[-1]
    probe = topology.Topology(
        exchanges=(), queues=(replace(lossless, name="health"),), bindings=(), delivery_limit=1
    )
    try:
        declare(BrokerSettings(urls=(url,), confirm_timeout=30), probe)
    except BrokerUnavailable as error:
        if "INTERNAL_ERROR" not in str(error):
            raise
        node.restart_broker()
        declare(BrokerSettings(urls=(url,), confirm_timeout=30), probe)


class ReusedVhost:
    """Lends one virtual host to one test after another, which saves declaring its queues again."""

    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._stack = ExitStack()
        self._current: Vhost | None = None

    @contextmanager
    def lend(self) -> Iterator[Vhost]:
        vhost = self._current = self._current or self._stack.enter_context(new_vhost(self._servers))
        yield vhost
        # Messages that a killed process held, or delayed, could return during the next test.
        if any(deployment.processes for deployment in vhost.deployments):
            self.close()
        else:
            _purge(vhost)

    def close(self) -> None:
        self._current = None
        self._stack.close()


def _purge(vhost: Vhost) -> None:
    url = f"{vhost.servers.management_url}/api/queues/{vhost.name}?disable_stats=true"
    queues = requests.get(url, timeout=_TIMEOUT).json()
    connection = connect(vhost.url, connect_timeout=_TIMEOUT, read_timeout=_TIMEOUT)
    try:
        channel = connection.channel()
        for queue in queues:
            channel.queue_purge(queue["name"])
    finally:
        drop(connection)

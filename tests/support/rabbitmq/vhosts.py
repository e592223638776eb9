"""Temporary virtual hosts, which keep the tests on one RabbitMQ node apart."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from urllib.parse import quote, urlsplit
from uuid import uuid4

import requests

from notify.config import BrokerSettings
from notify.errors import BrokerUnavailable
from notify.local.servers import PrivateServers, Servers
from notify.stores.broker import declare, topology
from tests.support.waiting import eventually

_TIMEOUT = 60


@dataclass(frozen=True, kw_only=True)
class Vhost:
    """A virtual host, and the servers that it is on."""

    url: str
    name: str
    servers: Servers


def management_session() -> requests.Session:
    """It ignores any proxy that the running test has put into the environment."""
    session = requests.Session()
    session.trust_env = False
    return session


@contextmanager
def new_vhost(servers: Servers, restartable: PrivateServers | None = None) -> Iterator[Vhost]:
    name = f"test-{uuid4().hex[:12]}"
    api = f"{servers.management_url}/api"
    parts = urlsplit(servers.broker_urls[0])
    permissions = f"{api}/permissions/{name}/{quote(parts.username or 'guest')}"
    everything = {"configure": ".*", "write": ".*", "read": ".*"}
    with management_session() as session:
        session.put(f"{api}/vhosts/{name}", timeout=_TIMEOUT).raise_for_status()
        session.put(permissions, json=everything, timeout=_TIMEOUT).raise_for_status()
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
    with management_session() as session:
        return session.delete(url, timeout=_TIMEOUT).status_code in (204, 404)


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

"""Drills that restart no server run on those of the tests, which saves a start of RabbitMQ each."""

import pytest

from notify.local import demo
from notify.local.servers import Servers
from notify_drills import site
from tests.support.rabbitmq.vhosts import Vhost


@pytest.fixture
def given_servers(servers: Servers, vhost: Vhost, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each drill gets its own virtual host and keys, so that it meets nothing of another."""
    for name, value in servers.environment().items():
        monkeypatch.setenv(name, value)
    for module in (site, demo):
        monkeypatch.setattr(module, "NAMESPACE", f"{vhost.name}-drill")

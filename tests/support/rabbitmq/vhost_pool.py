"""Lends virtual hosts again, because creating and deleting quorum queues is costly."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import amqp
import requests

from notify.local.servers import Servers
from notify.stores.broker.topology import Topology
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.vhosts import Vhost, management_session, new_vhost

# RabbitMQ collects its statistics every five seconds, so a test's last ones can appear that late.
_REST = 6.0
# Declaring a new virtual host would take about as long.
_LONGEST_WAIT = 1.5
# An idle virtual host costs CPU time too: as much in three minutes as a new one.
_LONGEST_IDLE = 45.0
_OTHER_DEFINITIONS = (
    "operator-policies/{}",
    "vhost-limits/{}",
    "vhosts/{}/permissions",
    "vhosts/{}/topic-permissions",
)
_TIMEOUT = 60
_FAILURES = (amqp.AMQPError, OSError)  # Those of requests are among the latter.


@dataclass(kw_only=True)
class Loan:
    """A virtual host of the pool. It returns there only if ``record_declared`` was called."""

    vhost: Vhost
    topology: Topology
    deletion: ExitStack
    declared: dict[str, Any] | None = None
    returned_at: float = 0.0

    def record_declared(self) -> None:
        """Call this once the topology is declared, and before the test can change it."""
        self.declared = self.declared or _definitions(self.vhost)


class VhostPool:
    """Lends a used virtual host only if it is like one whose topology has just been declared.

    It has the same definitions and permissions, and neither a message nor a connection. The
    management API's statistics, which lag behind, show that too.
    """

    def __init__(self) -> None:
        self._idle: list[Loan] = []

    @contextmanager
    def lend(self, servers: Servers, topology: Topology) -> Iterator[Loan]:
        """Lends a virtual host on the shared node. It is new, or has exactly this topology."""
        loan = self._take(topology) or _new_loan(servers, topology)
        with loan.deletion:
            yield loan
            if loan.declared and _purge(loan):
                loan.deletion, loan.returned_at = loan.deletion.pop_all(), time.monotonic()
                self._idle.append(loan)

    def delete_idle(self, seconds: float = _LONGEST_IDLE) -> None:
        """Deletes the virtual hosts that have not been lent for so long."""
        while self._idle and time.monotonic() - self._idle[0].returned_at >= seconds:
            self._idle.pop(0).deletion.close()

    def close(self) -> None:
        self.delete_idle(0)

    def _take(self, topology: Topology) -> Loan | None:
        for loan in [each for each in self._idle if each.topology == topology]:
            wait = loan.returned_at + _REST - time.monotonic()
            if wait > _LONGEST_WAIT:
                break
            time.sleep(max(0, wait))
            with suppress(*_FAILURES):
                if _appears_in_use(loan.vhost):
                    continue
                if _is_as_declared(loan):
                    self._idle.remove(loan)
                    return loan
            self._idle.remove(loan)
            loan.deletion.close()
        return None


def _new_loan(servers: Servers, topology: Topology) -> Loan:
    deletion = ExitStack()
    vhost = deletion.enter_context(new_vhost(servers))
    return Loan(vhost=vhost, topology=topology, deletion=deletion)


@contextmanager
def _channel(vhost: Vhost) -> Iterator[amqp.Channel]:
    connection = connect(vhost.url, connect_timeout=_TIMEOUT, read_timeout=_TIMEOUT)
    try:
        yield connection.channel()
    finally:
        drop(connection)


def _get(session: requests.Session, vhost: Vhost, path: str) -> Any:
    url = f"{vhost.servers.management_url}/api/{path.format(vhost.name)}"
    response = session.get(url, timeout=_TIMEOUT)
    response.raise_for_status()
    return response.json()


def _definitions(vhost: Vhost) -> dict[str, Any]:
    """Its queues, exchanges, bindings, policies, limits and permissions."""
    with management_session() as session:
        found = _get(session, vhost, "definitions/{}")
        found |= {path: _get(session, vhost, path) for path in _OTHER_DEFINITIONS}
    return {kind: sorted(rows, key=str) for kind, rows in found.items() if isinstance(rows, list)}


def _queues_in_use(loan: Loan, channel: amqp.Channel) -> list[str]:
    """The queues with a ready message or a consumer. Unlike the statistics, this is exact."""
    found = (channel.queue_declare(each.name, passive=True) for each in loan.topology.queues)
    return [each.queue for each in found if each.message_count or each.consumer_count]


def _purge(loan: Loan) -> bool:
    """Returns false if a queue is gone. A message that is in transit arrives during the rest."""
    with suppress(*_FAILURES), _channel(loan.vhost) as channel:
        for name in _queues_in_use(loan, channel):
            channel.queue_purge(name)
        return True
    return False


def _appears_in_use(vhost: Vhost) -> bool:
    """Whether the management API shows a connection, a consumer, or a message in any state."""
    with management_session() as session:
        return bool(_get(session, vhost, "vhosts/{}/connections")) or any(
            each.get("messages") or each.get("consumers")
            for each in _get(session, vhost, "queues/{}?columns=name,messages,consumers")
        )


def _is_as_declared(loan: Loan) -> bool:
    """Deletes additional exchanges first, because every worker leaves some behind."""
    found = _definitions(loan.vhost)
    added = {each["name"] for each in found["exchanges"] if each not in loan.declared["exchanges"]}
    with _channel(loan.vhost) as channel:
        for name in added:
            channel.exchange_delete(name)
        if _queues_in_use(loan, channel):
            return False
    found["exchanges"] = [each for each in found["exchanges"] if each["name"] not in added]
    found["bindings"] = [each for each in found["bindings"] if each["source"] not in added]
    return found == loan.declared

"""A client of RabbitMQ's HTTP management API, for the tasks that AMQP does not support.

It creates the virtual host, sets policies, reads alarms and queue statistics, and compares the
broker with the topology (the exchanges, queues, bindings and policies that Notify needs). Setup,
health checks, metrics and the operator's commands use it.
"""

import re
import time
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from email.utils import parsedate_to_datetime
from itertools import product
from typing import TYPE_CHECKING, Any, Self
from urllib.parse import quote, unquote, urlsplit

from notify.config import BrokerSettings
from notify.config.certificates import certificate_problem
from notify.core.time.lifetimes import has_expired
from notify.errors import ManagementUnavailable, TopologyMismatch
from notify.runtime.telemetry.rotation import rotating
from notify.stores.broker.topology import Policy, Topology

if TYPE_CHECKING:
    from requests import Response

_TIMEOUT = 10.0
_NOT_ALLOWED = "the user lacks a tag or permission"
# Advice for the operator, by the "reason" in RabbitMQ's 401 response. A tag is a user's role.
_MISSING_TAGS = {
    "Not management user": "the user has no tag, and needs the tag monitoring",
    "Not monitor user": "the user needs the tag monitoring",
    "Not administrator user": "the user needs the tag administrator",
}
_NOT_SHOWN = (401, 403, 404)
_FOR_QUEUES = ("queues", "quorum_queues", "all")
_DOWN_STATES = ("down", "crashed", "stopped", "minority", "noproc")


@dataclass(frozen=True, kw_only=True, slots=True)
class _Node:
    """One node's API address, and the credentials from its URL."""

    base: str
    user: str
    password: str = field(repr=False)

    @classmethod
    def at(cls, url: str) -> Self:
        parts = urlsplit(url)
        host = parts.netloc.rpartition("@")[2]
        return cls(
            base=f"{parts.scheme}://{host}{parts.path.rstrip('/')}/api",
            user=unquote(parts.username or "guest"),
            password=unquote(parts.password or "guest"),
        )


@dataclass(frozen=True, kw_only=True, slots=True)
class QueueStatus:
    """One queue as the management API sees it; counts are some seconds old."""

    name: str
    ready: int
    unacknowledged: int
    held_back: int
    """The number of messages that the queue keeps because it could not dead-letter them yet."""
    consumers: int
    arguments: Mapping[str, Any]
    is_down: bool = False
    """Whether the queue neither accepts nor delivers messages. Its counts then mean nothing."""


def is_down(queue: Mapping[str, Any]) -> bool:
    """Whether a queue in the API's listing has no leader, or no majority of its members.

    After a full disk, RabbitMQ may go on showing the state ``running`` and all members.
    """
    members, online = queue.get("members") or [], queue.get("online")
    lacks_majority = bool(members) and online is not None and 2 * len(online) <= len(members)
    lacks_leader = bool(members) and not queue.get("leader", "not listed")
    return lacks_leader or lacks_majority or queue.get("state") in _DOWN_STATES


class _Unauthorized(Exception):
    def __init__(self, response: "Response") -> None:
        self.response = response


class Management:
    """Reads and changes Notify's virtual host through the management API.

    A request goes to the first node in ``broker.management_url`` that responds. Methods raise
    ``ManagementUnavailable``, with the last node's error if no node responds.
    """

    def __init__(self, broker: BrokerSettings) -> None:
        self._vhost = quote(unquote(urlsplit(broker.urls[0]).path[1:]) or "/", safe="")
        # The URLs (with their passwords) and the trusted certificates may come from files that are
        # replaced at run time. ``_logins.call`` rereads those after an error, and tries once more
        # if they have changed.
        self._logins = rotating((broker.management_url, broker.ca_file))
        self._open(self._logins.current)

    def _open(self, login: tuple[str, str | None]) -> None:
        # Imported late: requests takes 3 MB of memory, and Notify's own HTTP API and most commands
        # never use the management API.
        from notify.stores.broker.management_session import open_session

        urls, trusted = self._login = login
        self._opened = time.monotonic()
        self._nodes = [_Node.at(each.strip()) for each in urls.split(",")]
        uses_tls = any(node.base.startswith("https:") for node in self._nodes)
        self._session = open_session(trusted, uses_tls=uses_tls)

    @property
    def _base(self) -> str:
        return self._nodes[0].base

    def version(self) -> tuple[int, ...]:
        """The broker's version, for example (4, 0, 5)."""
        text = str(self._get("/overview")["rabbitmq_version"])
        digits = (part.split("-")[0].split("+")[0] for part in text.split("."))
        return tuple(int(part) for part in digits if part.isdigit())

    def alarms(self) -> list[str]:
        """Resource alarms in force, one line each."""
        return [f"{node}: {kind} alarm" for (node, kind), on in self.node_alarms().items() if on]

    def node_alarms(self) -> dict[tuple[str, str], bool]:
        """Whether each resource alarm is in force, by node and kind."""
        kinds = {"mem_alarm": "memory", "disk_free_alarm": "disk"}
        nodes = self._get("/nodes")
        return {(n["name"], kinds[key]): bool(n.get(key)) for n in nodes for key in kinds}

    def create_virtual_host(self) -> None:
        """Creates the virtual host and gives this user all rights in it."""
        self._put(f"/vhosts/{self._vhost}", {})
        everything = {"configure": ".*", "write": ".*", "read": ".*"}
        user = quote(self._nodes[0].user, safe="")
        self._put(f"/permissions/{self._vhost}/{user}", everything)

    def delete_virtual_host(self) -> None:
        """Deletes the virtual host with all that is in it, if it exists."""
        if self.virtual_host_exists():
            self._checked(self._request("DELETE", f"/vhosts/{self._vhost}"))

    def virtual_host_exists(self) -> bool:
        return self._request("GET", f"/vhosts/{self._vhost}").status_code != 404

    def set_policy(self, policy: Policy) -> None:
        body = {
            "pattern": policy.pattern,
            "definition": policy.definition,
            "apply-to": policy.apply_to,
            "priority": 10,
        }
        self._put(f"/policies/{self._vhost}/{quote(policy.name, safe='')}", body)

    def ask(self, path: str) -> Any:
        """GETs any path, in which ``{vhost}`` stands for this virtual host.

        Returns None if the resource does not exist or the user may not see it.
        """
        response = self._request("GET", path.replace("{vhost}", self._vhost))
        if response.status_code in _NOT_SHOWN:
            return None
        return self._checked(response).json()

    def clock(self) -> datetime | None:
        """The broker's time, to the second."""
        header = self._request("GET", "/overview").headers.get("Date", "")
        try:
            return parsedate_to_datetime(header)
        except ValueError:
            return None

    def queues(self) -> dict[str, QueueStatus]:
        queues = {}
        for item in self._get(f"/queues/{self._vhost}"):
            ready = item.get("messages_ready", 0)
            unacknowledged = item.get("messages_unacknowledged", 0)
            queues[item["name"]] = QueueStatus(
                name=item["name"],
                ready=ready,
                unacknowledged=unacknowledged,
                # Neither ready nor with a consumer: kept because dead lettering has not succeeded.
                held_back=max(0, item.get("messages", 0) - ready - unacknowledged),
                consumers=item.get("consumers", 0),
                arguments=item.get("arguments", {}),
                is_down=is_down(item),
            )
        return queues

    def stopped(self, queues: Iterable[str]) -> set[str]:
        """Returns which of these existing queues have stopped, on a broker with a single node.

        RabbitMQ 4 still lists a queue whose only process has stopped as running, with its last
        statistics, so each queue's status takes a request of its own. For a cluster the result is
        empty: a cluster elects another leader, and the request would wait for a silent node.
        """
        stopped: set[str] = set()
        for name in queues if len(self.ask("/nodes") or []) == 1 else ():
            path = f"/queues/quorum/{self._vhost}/{quote(name, safe='')}/status"
            response = self._request("GET", path)
            # RabbitMQ 3.10 lacks this endpoint and responds with 404, or with 400 if the virtual
            # host's name has a slash. Its ordinary listing does show stopped queues.
            if response.status_code in (400, *_NOT_SHOWN):
                break
            members = self._checked(response).json()
            if [each.get("Raft State") for each in members] == ["noproc"]:
                stopped.add(name)
        return stopped

    def differences(self, topology: Topology) -> list[str]:
        """Compares the broker with ``topology``, and returns one line for each difference."""
        lines = []
        queues = self.queues()
        exchanges = {item["name"]: item for item in self._get(f"/exchanges/{self._vhost}")}
        for exchange in topology.exchanges:
            item = exchanges.get(exchange.name)
            if item is None:
                lines.append(f"exchange {exchange.name}: is missing")
            elif (item["type"], item["arguments"]) != (exchange.type, exchange.arguments):
                lines.append(f"exchange {exchange.name}: has another type or other arguments")

        for queue in topology.queues:
            if queue.name not in queues:
                lines.append(f"queue {queue.name}: is missing")
                continue
            actual = queues[queue.name].arguments
            lines += [
                f"queue {queue.name}: argument {key} is {actual.get(key, 'missing')}, "
                f"must be {queue.arguments.get(key, 'absent')}"
                for key in sorted({*queue.arguments, *actual})
                if actual.get(key) != queue.arguments.get(key)
            ]

        items = self._get(f"/bindings/{self._vhost}")
        bindings = {(b["source"], b["destination"], b["routing_key"]) for b in items}
        lines += [
            f"binding {b.exchange} -> {b.queue} ({b.routing_key}): is missing"
            for b in topology.bindings
            if (b.exchange, b.queue, b.routing_key) not in bindings
        ]

        # Read the policies themselves: the copy that each queue shows is some seconds old.
        policies = self._get(f"/policies/{self._vhost}")
        ours = topology.policies(self.version())
        # RabbitMQ applies no part of a policy for mirrored queues to a quorum queue.
        ignored = {each["name"] for each in policies if "ha-mode" in each["definition"]}
        policies = [each for each in policies if each["name"] not in ignored]
        lines += [
            f"policy {each.name}: has ha-mode, so quorum queues ignore it"
            for each in ours
            if each.name in ignored
        ]
        for queue, wanted in product(topology.queues, ours):
            if queue.name in queues and wanted.covers(queue.name):
                actual = _effective_policy(policies, queue.name)
                lines += [
                    f"queue {queue.name}: policy {key} is {actual.get(key, 'not set')}, "
                    f"must be {value}"
                    for key, value in wanted.definition.items()
                    if actual.get(key) != value
                ]
        return lines

    def require(self, topology: Topology) -> None:
        """Raises ``TopologyMismatch``, listing every difference, unless the broker matches."""
        differences = self.differences(topology)
        if differences:
            raise TopologyMismatch([*differences, "run: notify queues declare"])

    def close(self) -> None:
        self._session.close()

    def _get(self, path: str) -> Any:
        response = self._request("GET", path)
        # Retry once. A node sets up a cache during its first listing, and fails other requests that
        # arrive at that moment.
        if response.status_code == 500:
            response = self._request("GET", path)
        self._checked(response)
        try:
            return response.json()
        except ValueError as error:
            raise ManagementUnavailable(
                f"RabbitMQ management API at {self._base}: the answer is not JSON"
            ) from error

    def _put(self, path: str, body: Mapping[str, Any]) -> None:
        self._checked(self._request("PUT", path, body))

    def _request(self, method: str, path: str, body: Mapping[str, Any] | None = None) -> "Response":
        def attempt(login: tuple[str, str | None]) -> "Response":
            # Reconnect if the credentials have changed, or the session has reached its maximum age.
            if login != self._login or has_expired(self._opened):
                self._session.close()
                self._open(login)
            response = self._ask_nodes(method, path, body)
            if response.status_code == 401:
                raise _Unauthorized(response)
            return response

        try:
            # After any error, look for rotated credentials or certificates: the last node's error
            # may hide that an earlier node's certificate was refused.
            return self._logins.call(attempt, lambda _: True)
        except _Unauthorized as refusal:
            return refusal.response

    def _ask_nodes(self, method: str, path: str, body: Mapping[str, Any] | None) -> "Response":
        from requests import RequestException
        from requests.auth import HTTPBasicAuth

        # All our requests are idempotent, so a failed one is repeated on the next node.
        for remaining in range(len(self._nodes) - 1, -1, -1):
            node = self._nodes[0]
            try:
                return self._session.request(
                    method,
                    node.base + path,
                    json=body,
                    timeout=_TIMEOUT,
                    # requests would encode text as Latin-1, which RabbitMQ does not read.
                    auth=HTTPBasicAuth(node.user.encode(), node.password.encode()),
                )
            except RequestException as error:
                self._nodes = [*self._nodes[1:], node]
                if not remaining:
                    address = urlsplit(node.base).netloc
                    reason = certificate_problem(error, address) or type(error).__name__
                    raise ManagementUnavailable(
                        f"RabbitMQ management API at {node.base}: {reason}"
                    ) from error
        raise AssertionError("there is at least one node")

    def _checked(self, response: "Response") -> "Response":
        if response.ok:
            return response
        hint = {
            401: _why_refused(response),
            403: _NOT_ALLOWED,
            404: f"virtual host {unquote(self._vhost)!r} is missing; run: notify queues declare",
        }
        reason = hint.get(response.status_code, f"HTTP {response.status_code}")
        error = ManagementUnavailable(f"RabbitMQ management API at {self._base}: {reason}")
        # Mark a refused login or a missing permission as an error that waiting will not cure.
        raise error.lasting_if(response.status_code in (401, 403))


def _why_refused(response: "Response") -> str:
    """Explains a 401, which RabbitMQ sends both for a wrong password and for a missing tag."""
    try:
        reason = str(response.json()["reason"])
    except (ValueError, KeyError, TypeError):
        reason = ""
    if reason in _MISSING_TAGS:
        return _MISSING_TAGS[reason]
    if not reason.startswith("User not authorised"):
        return "user or password is wrong"
    if response.request.method == "PUT" and "/api/policies/" in response.url:
        return "the user needs the tag policymaker, and permissions in the virtual host"
    return _NOT_ALLOWED


def _effective_policy(policies: Sequence[Mapping[str, Any]], queue: str) -> Mapping[str, Any]:
    """The definition that RabbitMQ applies: that of the matching policy of highest priority."""
    for policy in sorted(policies, key=lambda policy: -int(policy["priority"])):
        # A pattern that only Erlang can read belongs to somebody else's policy.
        with suppress(re.error):
            if policy["apply-to"] in _FOR_QUEUES and re.search(policy["pattern"], queue):
                return dict(policy["definition"])
    return {}

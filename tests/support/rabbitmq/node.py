"""Reaches into a private RabbitMQ node: alarms, crashes of it or a queue, Erlang expressions."""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, Literal

from notify.local.servers import PrivateServers, programs
from tests.support.waiting import eventually

Resource = Literal["memory", "disk"]

# The function that sets each limit, a value that sets off the alarm, and the usual value.
_LIMITS: Final[dict[Resource, tuple[str, str, str]]] = {
    "memory": ("vm_memory_monitor:set_vm_memory_high_watermark", "0.0000001", "0.4"),
    "disk": ("rabbit_disk_monitor:set_disk_free_limit", '"1000000GB"', '"50MB"'),
}
_DEAD_LETTERING: Final = "length(supervisor:which_children(rabbit_fifo_dlx_sup))."
_SYNC_DIRECTORY: Final = "[dets:sync(Table) || Table <- dets:all()], catch mnesia:sync_log(), ok."
_ELECT: Final = (
    "[ra:trigger_election({N, node()}) || {N, State} <- ets:tab2list(ra_state), State =/= leader]."
)


class ErlangError(Exception):
    """The node could not be reached, or the expression failed."""


def evaluate(servers: PrivateServers, expression: str) -> str:
    """Returns the value of an Erlang expression in the private node, as Erlang writes it."""
    ports = json.loads((servers.directory / programs.IDENTITY_FILE).read_text())["ports"]
    return evaluate_in(servers.directory / "rabbitmq", ports["distribution"], expression)


def evaluate_in(directory: Path, distribution_port: int, expression: str) -> str:
    """The same in any node of ours. ``rabbitmqctl eval`` takes a second to do what this does."""
    epmd = programs.find_executables(rabbitmq=True, redis=False).epmd
    assert epmd
    cookie = (directory / "home" / ".erlang.cookie").read_text()
    node = ["-address", f"127.0.0.1:{distribution_port}", "-c", cookie]
    done = subprocess.run(
        [epmd.with_name("erl_call"), *node, "-r", "-e"],
        input=f"{expression}\n",
        capture_output=True,
        text=True,
        timeout=60,
    )
    value = re.fullmatch(r"\{ok, (.*)\}\s*", done.stdout, re.DOTALL)
    if value is None:
        raise ErlangError(done.stdout + done.stderr)
    return value[1]


def restart(servers: PrivateServers) -> None:
    """SIGKILL and a new start, until each queue has its leader and its dead lettering.

    A queue that is deleted while its dead lettering is starting takes RabbitMQ 3.10's down
    for the whole node: that is what the end of a test would do. And a queue whose node dies
    within a second of its declaration waits for somebody to call the election.
    """
    queues = int(evaluate(servers, _DEAD_LETTERING))
    # RabbitMQ writes its directory of queues late, and would forget those that the test has just
    # declared. Messages are not in these tables.
    evaluate(servers, _SYNC_DIRECTORY)
    servers.restart_broker(kill=True)

    def led() -> bool:
        # A member may come up late, and then waits for an election too.
        elected = evaluate(servers, _ELECT) == "[]"
        return elected and int(evaluate(servers, _DEAD_LETTERING)) >= queues

    eventually(led, "a leader and dead lettering for every queue", 60)


@contextmanager
def stopped_queue(servers: PrivateServers, vhost: str, queue: str) -> Iterator[None]:
    """Stops a quorum queue's only member, as a full disk does. The node keeps running."""
    name = f'rabbit_misc:r(<<"{vhost}">>, queue, <<"{queue}">>)'
    member = f"amqqueue:get_pid(element(2, rabbit_amqqueue:lookup({name})))"
    assert evaluate(servers, f"ra:stop_server(quorum_queues, {member}).") == "ok"
    try:
        yield
    finally:
        assert evaluate(servers, f"ra:restart_server(quorum_queues, {member}).") == "ok"


@contextmanager
def alarm(servers: PrivateServers, resource: Resource = "memory") -> Iterator[None]:
    """A real resource alarm: while it lasts, RabbitMQ does not read from publishers."""
    set_limit, low, usual = _LIMITS[resource]

    def raised() -> bool:
        return f", {resource}," in evaluate(servers, "rabbit_alarm:get_alarms().")

    try:
        evaluate(servers, f"{set_limit}({low}).")
        eventually(raised, f"a {resource} alarm")
        yield
    finally:
        evaluate(servers, f"{set_limit}({usual}).")
        eventually(lambda: not raised(), f"the end of the {resource} alarm")

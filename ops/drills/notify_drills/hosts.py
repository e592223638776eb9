"""The three hosts of the drill host-loss, and the faults that strike a whole host.

Each host has a RabbitMQ node, a Redis with its sentinel, two workers, an archiver and a beat.
Applications, gateways and PostgreSQL are beside them. The victim is always the host of Redis's
primary, and it is first made to lead all queues and the schedules too.

A host that is cut off loses the other two only. Applications still reach it, and it still reaches
the gateways, so it could both confirm what is then lost and send what the others send again.
"""

import shutil
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, Final, Self

from notify.config import Settings, load_settings
from notify.errors import Unavailable
from notify.local.processes import Supervisor, commands, count_consumers
from notify.local.servers.cluster import FIRST_HOST, HOSTS, SENTINEL_PORT, ClusterPrograms, evaluate
from notify.local.servers.network import PrivateNetwork
from notify.local.servers.private import lock_directory
from notify.local.servers.process import START_SECONDS, ServerProcess
from notify.stores import Stores
from notify.stores.broker.management import Management
from notify.stores.provision import declare_all
from notify.stores.redis.connection import Command, SharedRedis
from notify_drills.plan import Fault, FaultKind, PlannedFault

_POLL_SECONDS: Final = 0.3
# Traffic flows undisturbed for so many seconds before a fault, and after the host is back.
_CALM_SECONDS: Final = 3.0
# Asks every quorum queue to make this node its leader; "[]" once the node leads them all.
_LEAD_ALL_QUEUES: Final = """
Others = fun() -> [Q || Q <- rabbit_amqqueue:list(), amqqueue:get_type(Q) == rabbit_quorum_queue,
    case ra:members(amqqueue:get_pid(Q)) of {ok, [_, _, _], {_, N}} -> N /= node(); _ -> true end]
end,
[catch rabbit_quorum_queue:transfer_leadership(Q, node()) || Q <- Others()],
[amqqueue:get_name(Q) || Q <- Others()].
"""


class DrillHosts:
    """Entering moves the calling thread into the hosts' network; ``start`` boots them.

    Everything raises ``Unavailable`` with one line that says what is missing or does not start.
    """

    def __init__(self, directory: Path, announce: Callable[[str], None]) -> None:
        self._directory = directory
        self._announce = announce
        self.programs = ClusterPrograms(directory / "servers" / "hosts")
        self._network = PrivateNetwork(list(HOSTS.values()))
        self._servers: dict[str, list[ServerProcess]] = {}
        self._boots: dict[str, list[Supervisor]] = {host: [] for host in HOSTS}
        self._aborted = threading.Event()
        self.settings: dict[str, Settings] = {}
        """The settings of each host; they differ in the order of the servers."""

    def __enter__(self) -> Self:
        with ExitStack() as starting:
            starting.enter_context(self._network)
            self._lock = starting.enter_context(lock_directory(self._directory / "servers"))
            shutil.rmtree(self._directory / "servers" / "hosts", ignore_errors=True)
            self._resources = starting.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def start(self, environs: Mapping[str, Mapping[str, str]]) -> None:
        """Starts all servers, declares the queues, and runs each host's processes in its
        environ."""
        self._environs, programs = environs, self.programs
        self.settings = {host: load_settings(environ=environs[host]) for host in HOSTS}
        self._nodes = {host: programs.rabbitmq(host) for host in HOSTS}
        self._announce(f"hosts: starting {', '.join(HOSTS)} and PostgreSQL")
        postgres = ServerProcess(programs.postgres(), self._lock)
        self._resources.callback(postgres.stop, kill=True)
        postgres.start()
        for host, node in self._nodes.items():
            own = (programs.epmd(host), programs.redis(host), programs.sentinel(host), node)
            self._servers[host] = [ServerProcess(program, self._lock) for program in own]
            self._resources.callback(self._kill_all, host)
        self._boot(*HOSTS)
        postgres.wait_until_ready()
        self._wait_for_servers()
        declare_all(self.settings[FIRST_HOST])
        for host in HOSTS:
            self._start_processes(host)
        self._wait_for_consumers()
        self._announce("hosts: every queue has a consumer on each host")

    def stop(self) -> None:
        """Stops Notify's processes in order; the servers go on."""
        for boots in self._boots.values():
            boots[-1].stop()

    @property
    def ended_by_themselves(self) -> list[str]:
        return [
            f"{host}/boot-{number}/{log}"
            for host, boots in self._boots.items()
            for number, processes in enumerate(boots, 1)
            for log in processes.ended_by_themselves
        ]

    def victim(self, planned: PlannedFault) -> str:
        """Returns the host of Redis's primary, once it leads the queues and the schedules too."""
        address = self._ask_sentinel(FIRST_HOST, "MASTER")["ip"]
        (host,) = (name for name in HOSTS if HOSTS[name] == address)
        with self._network.on_host(address):
            self._wait(
                f"{host} to lead all queues",
                lambda: evaluate(self._nodes[host], _LEAD_ALL_QUEUES) == "[]",
            )
        with Stores(self.settings[host]) as stores:
            redis = stores.redis
            lock = f"{self.settings[host].redis.prefix}:beat::lock"

            def beat_leads() -> bool:
                """Takes the lock from every other beat that gets it."""
                redis.execute(holder := Command[str | None]("GET", lock))
                if holder.reply and not holder.reply.startswith(f"{host}:"):
                    redis.execute(Command("DEL", lock))
                    return False
                return bool(holder.reply)

            self._wait(f"the beat of {host} to lead", beat_leads, every=0.02)
        self._announce(f"{host}: has Redis's primary, the leaders of all queues, the leading beat")
        self._sleep(_CALM_SECONDS)
        return host

    def inject(self, planned: PlannedFault, host: str) -> Fault:
        """Takes the host away, brings it back, and returns when it does its full share again."""
        killed, address, at = planned.kind is FaultKind.HOST_KILL, HOSTS[host], time.time()
        if killed:
            # Unplugged first, or the kernel would tell every peer that the connection has ended.
            self._network.unplug(address)
            struck = time.time()
            self._kill_all(host)
        else:
            self._network.partition(address, cut=True)
            struck = time.time()
        self._sleep(struck + planned.lasts - time.time())

        self._announce(f"{host}: {'boots' if killed else 'is connected'} again")
        returned = time.time()
        if killed:
            self._boot(host)
            self._start_processes(host)
        else:
            self._network.partition(address, cut=False)
        self._wait_for_servers()
        self._wait_for_consumers()
        self._sleep(_CALM_SECONDS)
        return Fault(
            kind=planned.kind, host=host, at=at, struck=struck, returned=returned, until=time.time()
        )

    def abort(self) -> None:
        """Makes a fault that is under way end with an error, instead of lasting for minutes."""
        self._aborted.set()

    def _boot(self, *hosts: str) -> None:
        for host in hosts:
            self._network.plug_in(HOSTS[host], host)
        # Kind after kind: a node needs its epmd, and a sentinel finds running replicas at once.
        for servers in zip(*(self._servers[host] for host in hosts), strict=True):
            for host, server in zip(hosts, servers, strict=True):
                with self._network.on_host(HOSTS[host]):
                    server.start()
            for server in servers:
                server.wait_until_ready()

    def _start_processes(self, host: str) -> None:
        processes = Supervisor(
            commands(),
            logs=self._directory / "log" / host / f"boot-{len(self._boots[host]) + 1}",
            environ=self._environs[host],
            announce=lambda text: self._announce(f"{host}: {text}"),
        )
        with self._network.on_host(HOSTS[host]):
            self._boots[host].append(processes.__enter__())

    def _kill_all(self, host: str) -> None:
        for server in reversed(self._servers[host]):
            server.stop(kill=True)
        for processes in self._boots[host]:
            processes.stop(kill=True)

    def _wait_for_servers(self) -> None:
        """Waits until RabbitMQ and Redis could lose a host again, as seen from every host."""

        def nodes_run(host: str) -> bool:
            with closing(Management(self.settings[host].broker)) as api:
                nodes = api.ask("/nodes") or ()
            whole = [node for node in nodes if node["running"] and not node.get("partitions")]
            return len(whole) == len(HOSTS)

        def replicas_follow(host: str) -> bool:
            replicas = self._ask_sentinel(host, "SLAVES")
            states = [(each["flags"], each["master-link-status"]) for each in replicas]
            sentinels = [each["flags"] for each in self._ask_sentinel(host, "SENTINELS")]
            return states == [("slave", "ok")] * 2 and sentinels == ["sentinel"] * 2

        self._wait("three RabbitMQ nodes", lambda: all(map(nodes_run, HOSTS)))
        self._wait("three sentinels and two replicas", lambda: all(map(replicas_follow, HOSTS)))

    def _wait_for_consumers(self) -> None:
        self._wait(
            "the workers and archivers of all hosts",
            lambda: min(count_consumers(self.settings[FIRST_HOST]).values()) >= len(HOSTS),
        )

    def _ask_sentinel(self, host: str, subcommand: str) -> Any:
        url = f"redis://:{self.programs.password}@{HOSTS[host]}:{SENTINEL_PORT}"
        with closing(SharedRedis(url)) as sentinel:
            sentinel.execute(command := Command[Any](f"SENTINEL {subcommand}", "main"))
        return command.reply

    def _wait(self, what: str, condition: Callable[[], bool], every: float = _POLL_SECONDS) -> None:
        deadline, reason = time.monotonic() + START_SECONDS, ""
        while time.monotonic() < deadline:
            try:
                if condition():
                    return
            except Unavailable as error:
                reason = f" ({error})"
            self._sleep(every)
        raise Unavailable(
            f"waited {START_SECONDS:.0f} s for {what}{reason}; the logs are in {self._directory}"
        )

    def _sleep(self, seconds: float) -> None:
        if self._aborted.wait(seconds):
            raise Unavailable("the drill was aborted")

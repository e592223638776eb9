"""The servers of three hosts on a ``PrivateNetwork``, and a PostgreSQL beside them.

The ``*_SETTINGS`` are those of "Three hosts" in ops/guides/scaling.md; a test keeps them equal.
"""

import os
import secrets
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from typing import Final

from notify.errors import Unavailable
from notify.local.servers import programs
from notify.local.servers.network import BRIDGE_ADDRESS
from notify.local.servers.private import Servers
from notify.local.servers.process import START_SECONDS, Program, failure_reason

HOSTS: Final = {"notify-1": "10.0.0.1", "notify-2": "10.0.0.2", "notify-3": "10.0.0.3"}
FIRST_HOST: Final = "notify-1"
SENTINEL_PORT: Final = 26379
ARCHIVE_URL: Final = f"postgresql://notify@{BRIDGE_ADDRESS}/postgres"

RABBITMQ_SETTINGS: Final = """\
cluster_formation.peer_discovery_backend = classic_config
cluster_formation.classic_config.nodes.1 = rabbit@notify-1
cluster_formation.classic_config.nodes.2 = rabbit@notify-2
cluster_formation.classic_config.nodes.3 = rabbit@notify-3
cluster_partition_handling = pause_minority
net_ticktime = 10
"""
RABBITMQ_ADVANCED_SETTINGS: Final = (
    "[{rabbit, [{dead_letter_worker_publisher_confirm_timeout, 5000}]}].\n"
)
REDIS_SETTINGS: Final = """\
bind 127.0.0.1 ADDRESS
requirepass PASSWORD
masterauth PASSWORD
appendonly yes
min-replicas-to-write 1
min-replicas-max-lag 3
repl-backlog-size 64mb
repl-diskless-sync-delay 0
"""
REPLICA_SETTINGS: Final = "replicaof 10.0.0.1 6379\n"
SENTINEL_SETTINGS: Final = """\
bind ADDRESS 127.0.0.1
requirepass PASSWORD
sentinel monitor main 10.0.0.1 6379 2
sentinel auth-pass main PASSWORD
sentinel down-after-milliseconds main 3000
sentinel failover-timeout main 6000
"""

_PORTS: Final = {
    "amqp": 5672,
    "management": 15672,
    "distribution": 25672,
    "epmd": 4369,
    "redis": 6379,
}
# The programs that the network and PostgreSQL are started with, and their Debian packages.
_TOOLS: Final = {
    "ip": "iproute2",
    "mount": "mount",
    "setpriv": "util-linux",
    "unshare": "util-linux",
}
# PostgreSQL refuses to run as root, and another account may be unable to reach the drill's
# directory. So it sees that directory as /tmp. Its shared memory ends with its namespaces.
_POSTGRES: Final = """\
install -d -o 65534 -m 700 data
mount --no-canonicalize --bind . /tmp
cd /tmp
nobody="setpriv --reuid 65534 --regid 65534 --clear-groups --pdeathsig keep"
$nobody "$0/initdb" --no-sync --auth trust --username notify --encoding UTF8 data
echo "host all all samenet trust" >> data/pg_hba.conf
exec $nobody "$0/postgres" -D data -h "$1" -k "" -c dynamic_shared_memory_type=sysv
"""


class ClusterPrograms:
    """Writes the servers' configurations below ``directory``, and says how to run and reach them.

    Raises ``Unavailable`` with all that this machine lacks.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory.absolute()
        self.password = secrets.token_hex(16)
        path = programs.search_path()
        missing = {package for tool, package in _TOOLS.items() if not shutil.which(tool, path=path)}

        def require(program: Path | None, package: str) -> Path:
            if program is None:
                missing.add(package)
            return program or Path()

        self._rabbitmq = require(programs.find_rabbitmq(), "rabbitmq-server")
        self._epmd = require(programs.find("epmd", programs.EPMD_PATTERNS), "rabbitmq-server")
        self._redis = require(programs.find_redis(), "redis-server")
        self._postgres = require(
            programs.find("postgres", programs.POSTGRES_PATTERNS), "postgresql"
        )
        needs = [] if os.geteuid() == 0 else ["root, to make network namespaces"]
        if missing:
            needs.append(f"more programs (Debian: apt-get install {' '.join(sorted(missing))})")
        if needs:
            raise Unavailable(f"three hosts on this machine need {', and '.join(needs)}")

    def servers(self, host: str) -> Servers:
        """The URLs for a process on that host: those of all hosts, its own first."""
        names = list(HOSTS)
        first = names.index(host)
        nodes = [self._identity(name) for name in names[first:] + names[:first]]
        sentinels = ",".join(f"{node.address}:{SENTINEL_PORT}" for node in nodes)
        return Servers(
            broker_urls=tuple(node.broker_url for node in nodes),
            management_url=",".join(node.management_url for node in nodes),
            redis_url=f"redis+sentinel://default:{self.password}@{sentinels}/main/0"
            f"?sentinel_password={self.password}",
        )

    def epmd(self, host: str) -> Program:
        directory = self._directory / host / "epmd"
        return programs.epmd_program(self._epmd, directory, self._identity(host))

    def rabbitmq(self, host: str) -> Program:
        directory = self._directory / host / "rabbitmq"
        program = programs.rabbitmq_program(self._rabbitmq, directory, self._identity(host))
        programs.write_secret(directory / "home" / ".erlang.cookie", self.password)
        (directory / "conf.d" / "cluster.conf").write_text(RABBITMQ_SETTINGS)
        (directory / "advanced.config").write_text(RABBITMQ_ADVANCED_SETTINGS)
        # Erlang's own table of host names stands in for /etc/hosts.
        table = [
            f'{{host, {{{ip.replace(".", ",")}}}, ["{name}"]}}.\n' for name, ip in HOSTS.items()
        ]
        (directory / "home" / "inetrc").write_text("".join(table) + "{lookup, [file]}.\n")
        inetrc = f"{program.environment['HOME']}/inetrc"
        return replace(program, environment={**program.environment, "ERL_INETRC": inetrc})

    def redis(self, host: str) -> Program:
        settings = REDIS_SETTINGS + ("" if host == FIRST_HOST else REPLICA_SETTINGS)
        return self._redis_program(host, "Redis", _PORTS["redis"], settings)

    def sentinel(self, host: str) -> Program:
        return self._redis_program(host, "Sentinel", SENTINEL_PORT, SENTINEL_SETTINGS, "--sentinel")

    def postgres(self) -> Program:
        """A new, empty server for ``ARCHIVE_URL``."""
        directory, binaries = self._directory / "postgresql", self._postgres.resolve().parent
        directory.mkdir(parents=True)
        directory.chmod(0o755)
        shell = ("unshare", "--mount", "--ipc", "sh", "-ec")
        probe = (binaries / "pg_isready", "--quiet", "--dbname", ARCHIVE_URL)
        return Program(
            name="PostgreSQL",
            command=(*shell, _POSTGRES, str(binaries), BRIDGE_ADDRESS),
            directory=directory,
            environment={"PATH": programs.search_path(), "LANG": "C.UTF-8"},
            is_ready=lambda: subprocess.run(probe, check=False).returncode == 0,
        )

    def _identity(self, host: str) -> programs.Identity:
        return programs.Identity(
            node=f"rabbit@{host}",
            user="notify",
            password=self.password,
            ports=_PORTS,
            address=HOSTS[host],
        )

    def _redis_program(
        self, host: str, name: str, port: int, settings: str, *options: str
    ) -> Program:
        directory = self._directory / host / name.lower()
        directory.mkdir(parents=True)
        config = directory / "redis.conf"
        settings = settings.replace("ADDRESS", HOSTS[host]).replace("PASSWORD", self.password)
        programs.write_secret(config, settings)
        return Program(
            name=name,
            command=(str(self._redis), str(config), *options),
            directory=directory,
            environment={},
            is_ready=lambda: programs.probe_redis(HOSTS[host], port, self.password),
        )


def evaluate(node: Program, expression: str) -> str:
    """Returns what ``rabbitmqctl eval`` prints for a running node. Raises ``Unavailable``."""
    control = Path(node.command[0]).with_name("rabbitmqctl")
    try:
        return subprocess.check_output(
            [control, "eval", expression],
            cwd=node.directory,
            env=node.environment,
            stdin=subprocess.DEVNULL,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=START_SECONDS,
        ).strip()
    except subprocess.CalledProcessError as error:
        raise Unavailable(f"{control}: {failure_reason(error.output)}") from error
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"{control}: {type(error).__name__}") from error

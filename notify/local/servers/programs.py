"""How RabbitMQ, its port mapper and Redis are found, configured and probed.

Each runs on loopback ports and in a directory of its own, and leaves the system's servers alone.
"""

import base64
import http.client
import json
import os
import re
import secrets
import shutil
import socket
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final, Self

from notify.errors import Unavailable
from notify.local.servers.ports import LOOPBACK, choose, is_free
from notify.local.servers.process import Program

RABBITMQ_CONFIG = """\
# Written at every start; changes made here are lost.
listeners.tcp.local = {host}:{amqp}
management.tcp.ip = {host}
management.tcp.port = {management}
default_user = {user}
default_pass = {password}
log.file.level = warning
collect_statistics_interval = {statistics_ms}
disk_free_limit.absolute = 50MB
raft.wal_max_size_bytes = 64000000
"""
# How often RabbitMQ collects statistics: by its own default, and for tests that wait for them.
USUAL_STATISTICS_MS: Final = 5000
QUICK_STATISTICS_MS: Final = 1000
# The node accepts Erlang's own connections on its one address only.
ERLANG_FLAGS = "-kernel inet_dist_use_interface {{{}}}"
# A node loads these applications' modules one by one as it starts. Loading them together beforehand
# saves a third of its start. Only ERL_AFLAGS comes early enough for that. rabbitmqctl reads that
# variable too, so the names are in an argument that only the node gets.
_PRELOAD_ARGUMENT = (
    "-notify_preload kernel stdlib sasl ssl inets mnesia xmerl public_key asn1 compiler"
    " syntax_tools tools os_mon ra rabbit rabbit_common rabbitmq_management"
    " rabbitmq_management_agent amqp_client cowboy cowlib ranch cuttlefish"
)
_PRELOAD = (
    "-eval 'catch code:ensure_modules_loaded([list_to_atom(filename:rootname(File))"
    " || {ok, [Names]} <- [init:get_argument(notify_preload)], Name <- Names,"
    " [_ | _] = Root <- [code:lib_dir(list_to_atom(Name))],"
    ' File <- filelib:wildcard("*.beam", filename:join(Root, ebin))])\''
)

# Durable and never evicting, as the ledger needs it.
REDIS_CONFIG = """\
# Written at every start; changes made here are lost.
bind {host}
port {port}
requirepass {password}
daemonize no
appendonly yes
appendfsync everysec
save ""
maxmemory {maxmemory}
maxmemory-policy noeviction
"""

VALKEY = "valkey-server"
RABBITMQ_OVERRIDE = "NOTIFY_RABBITMQ_SERVER"
SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The first is Debian's link to the real script; the one that it puts into /usr/sbin changes
# to the system's rabbitmq user and so cannot run a node of ours.
RABBITMQ_PATTERNS = (
    "usr/lib/rabbitmq/bin/rabbitmq-server",
    "usr/lib/rabbitmq/lib/rabbitmq_server-*/sbin/rabbitmq-server",
    "opt/rabbitmq*/sbin/rabbitmq-server",
)
EPMD_PATTERNS = ("usr/lib/erlang/erts-*/bin/epmd", "usr/lib/erlang/bin/epmd")
POSTGRES_PATTERNS = ("usr/lib/postgresql/[1-9][0-9]/bin/postgres",)

IDENTITY_FILE = "servers.json"
PORTS = ("amqp", "management", "distribution", "epmd", "redis")
_PROBE_TIMEOUT = 2.0
_AMQP_HEADER = b"AMQP\x00\x00\x09\x01"
_AMQP_METHOD_FRAME = b"\x01"


@dataclass(frozen=True, kw_only=True)
class Identity:
    """What a data directory keeps from one run to the next: node name, login and ports."""

    node: str
    user: str
    password: str
    ports: dict[str, int]
    address: str = LOOPBACK

    @classmethod
    def new(cls) -> Self:
        return cls(
            node=f"notify-{secrets.token_hex(4)}@localhost",
            user="notify",
            password=secrets.token_hex(16),
            ports=choose(PORTS),
        )

    @classmethod
    def load_or_create(cls, directory: Path) -> Self:
        """Returns the directory's identity, with new ports if one of the old ones is taken."""
        path = directory / IDENTITY_FILE
        try:
            saved = cls(**json.loads(path.read_text()))
        except (FileNotFoundError, ValueError, TypeError):
            saved = None
        if saved is None or set(saved.ports) != set(PORTS):
            identity = cls.new()
        elif all(is_free(port) for port in saved.ports.values()):
            return saved
        else:
            identity = replace(saved, ports=choose(PORTS))
        write_secret(path, json.dumps(asdict(identity), indent=2))
        return identity

    @property
    def broker_url(self) -> str:
        return f"amqp://{self.user}:{self.password}@{self.address}:{self.ports['amqp']}/"

    @property
    def management_url(self) -> str:
        port = self.ports["management"]
        return f"http://{self.user}:{self.password}@{self.address}:{port}"

    @property
    def redis_url(self) -> str:
        return f"redis://:{self.password}@{self.address}:{self.ports['redis']}/0"


def rabbitmq_program(
    executable: Path,
    directory: Path,
    identity: Identity,
    advanced: str = "",
    statistics_ms: int = QUICK_STATISTICS_MS,
) -> Program:
    """Writes a node's configuration into ``directory``, and returns how to run the node."""
    for part in ("home", "data", "log", "conf.d"):
        (directory / part).mkdir(parents=True, exist_ok=True)
    config = RABBITMQ_CONFIG.format(
        host=identity.address,
        user=identity.user,
        password=identity.password,
        statistics_ms=statistics_ms,
        **identity.ports,
    )
    write_secret(directory / "rabbitmq.conf", config)
    (directory / "advanced.config").write_text(advanced or "[].\n")
    (directory / "enabled_plugins").write_text("[rabbitmq_management].\n")
    # Whoever knows the cookie may run code in the node, and Erlang's own can be guessed.
    cookie = directory / "home" / ".erlang.cookie"
    if not cookie.exists():
        write_secret(cookie, secrets.token_hex(24))

    # RabbitMQ needs a path in ASCII without spaces: 3.10 hands it to `df` unquoted, and management
    # fails on other letters. The node and its children have it as their working directory.
    root = directory if re.fullmatch(r"[!-~]+", str(directory)) else Path("/proc/self/cwd")
    environment = _erlang_environment() | {
        "HOME": str(root / "home"),
        "RABBITMQ_NODENAME": identity.node,
        "RABBITMQ_DIST_PORT": str(identity.ports["distribution"]),
        "ERL_EPMD_PORT": str(identity.ports["epmd"]),
        "ERL_EPMD_ADDRESS": identity.address,
        "ERL_CRASH_DUMP_SECONDS": "0",
        "RABBITMQ_MNESIA_BASE": str(root / "data"),
        "RABBITMQ_LOG_BASE": str(root / "log"),
        "RABBITMQ_LOGS": str(root / "log" / "rabbitmq.log"),
        "RABBITMQ_PID_FILE": str(root / "rabbitmq.pid"),
        "RABBITMQ_CONF_ENV_FILE": os.devnull,
        "RABBITMQ_CONFIG_FILE": str(root / "rabbitmq.conf"),
        "RABBITMQ_CONFIG_FILES": str(root / "conf.d"),
        "RABBITMQ_ADVANCED_CONFIG_FILE": str(root / "advanced.config"),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(root / "enabled_plugins"),
        "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": ERLANG_FLAGS.format(
            identity.address.replace(".", ",")
        ),
        "RABBITMQ_SERVER_START_ARGS": _PRELOAD_ARGUMENT,
        "ERL_AFLAGS": _PRELOAD,
        # The script then becomes the Erlang machine, instead of a shell that waits for it.
        "RUNNING_UNDER_SYSTEMD": "true",
    }
    return Program(
        name="RabbitMQ",
        command=(str(executable),),
        directory=directory,
        environment=environment,
        is_ready=lambda: (
            _probe(identity.address, identity.ports["amqp"], _AMQP_HEADER, _AMQP_METHOD_FRAME)
            and _probe_management(identity)
        ),
    )


def epmd_program(executable: Path, directory: Path, identity: Identity) -> Program:
    """Returns how to run a port mapper for our nodes alone."""
    directory.mkdir(parents=True, exist_ok=True)
    port = identity.ports["epmd"]
    return Program(
        name="epmd (Erlang's port mapper)",
        command=(str(executable), "-address", identity.address, "-port", str(port)),
        directory=directory,
        environment=_erlang_environment(),
        is_ready=lambda: _probe(identity.address, port),
    )


def redis_program(
    executable: Path, directory: Path, identity: Identity, settings: Sequence[str] = ()
) -> Program:
    """Writes Redis's configuration into ``directory``, and returns how to run it there.

    ``settings`` are further lines of it, which take precedence.
    """
    directory.mkdir(parents=True, exist_ok=True)
    config, port = directory / "redis.conf", identity.ports["redis"]
    # With a limit, a full Redis refuses writes; without one, the kernel kills it.
    half_of_memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2
    text = REDIS_CONFIG.format(
        host=identity.address, port=port, password=identity.password, maxmemory=half_of_memory
    )
    write_secret(config, text + "".join(f"{line}\n" for line in settings))
    return Program(
        name="Valkey" if executable.name == VALKEY else "Redis",
        command=(str(executable), str(config)),
        directory=directory,
        environment=os.environ,
        is_ready=lambda: probe_redis(identity.address, port, identity.password),
    )


def write_secret(path: Path, text: str) -> None:
    """Replaces a file by one that only its owner can read."""
    path.unlink(missing_ok=True)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w") as file:
        file.write(text)


def _erlang_environment() -> dict[str, str]:
    """Inherits next to nothing: many variables change what RabbitMQ and Erlang do."""
    kept = {name: os.environ[name] for name in ("TZ", "TMPDIR") if name in os.environ}
    return kept | {"PATH": search_path(), "LANG": "C.UTF-8"}


def probe_redis(address: str, port: int, password: str) -> bool:
    """Whether Redis is ready: while it loads its files it accepts AUTH, but not yet PING."""
    return _probe(address, port, f"AUTH {password}\r\nPING\r\n".encode(), b"+OK\r\n+PONG")


def _probe(address: str, port: int, request: bytes = b"", expected: bytes = b"") -> bool:
    """Whether the port accepts a connection and answers the request, if any, as expected."""
    try:
        with socket.create_connection((address, port), _PROBE_TIMEOUT) as connection:
            if not request:
                return True
            connection.sendall(request)
            return connection.recv(64).startswith(expected)
    except OSError:
        return False


def _probe_management(identity: Identity) -> bool:
    """Whether the management API accepts our login: a first start creates the user late."""
    login = base64.b64encode(f"{identity.user}:{identity.password}".encode()).decode()
    connection = http.client.HTTPConnection(
        identity.address, identity.ports["management"], timeout=_PROBE_TIMEOUT
    )
    try:
        connection.request("GET", "/api/overview", headers={"Authorization": f"Basic {login}"})
        return connection.getresponse().status == http.client.OK
    except (OSError, http.client.HTTPException):
        return False
    finally:
        connection.close()


@dataclass(frozen=True, kw_only=True)
class Executables:
    """Paths of the installed programs; None for one that was not asked for."""

    rabbitmq: Path | None = None
    epmd: Path | None = None
    redis: Path | None = None


def find_executables(*, rabbitmq: bool, redis: bool) -> Executables:
    """Finds what these servers need. Raises ``Unavailable`` with what to install."""
    found = Executables(
        rabbitmq=find_rabbitmq() if rabbitmq else None,
        epmd=find("epmd", EPMD_PATTERNS) if rabbitmq else None,
        redis=find_redis() if redis else None,
    )
    missing = []
    if rabbitmq and not (found.rabbitmq and found.epmd):
        missing.append("rabbitmq-server")
    if redis and not found.redis:
        missing.append("redis-server")
    if missing:
        raise Unavailable(
            f"not installed: {', '.join(missing)}; on Debian or Ubuntu, run"
            f' "sudo apt-get install {" ".join(missing)}", or set NOTIFY_BROKER_URLS and'
            " NOTIFY_REDIS_URL to use existing servers"
        )
    return found


def find_rabbitmq() -> Path | None:
    chosen = os.environ.get(RABBITMQ_OVERRIDE)
    if not chosen:
        return find("rabbitmq-server", RABBITMQ_PATTERNS)
    if not os.access(chosen, os.X_OK):
        raise Unavailable(f"{RABBITMQ_OVERRIDE} names {chosen}, which cannot be executed")
    return Path(chosen)


def find_redis() -> Path | None:
    """Redis or Valkey, whichever comes first in PATH."""
    folders = filter(None, search_path().split(os.pathsep))
    found = (shutil.which(name, path=each) for each in folders for name in ("redis-server", VALKEY))
    return next((Path(each).absolute() for each in found if each), None)


def find(name: str, patterns: tuple[str, ...] = ()) -> Path | None:
    """The newest match of the first pattern that has one, else whatever PATH says."""
    for pattern in patterns:
        matches = sorted(Path("/").glob(pattern))
        if matches:
            return matches[-1]
    found = shutil.which(name, path=search_path())
    return Path(found) if found else None


def search_path() -> str:
    """The user's PATH, then the system's: servers live in /usr/sbin, not everyone's PATH."""
    return os.pathsep.join(filter(None, (os.environ.get("PATH"), SYSTEM_PATH)))

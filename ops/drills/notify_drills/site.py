"""The installation on which a drill runs: servers, gateways, configuration and processes.

The configuration is generated as a whole, not derived from the one in use: a drill must never
reach a real gateway. Its policies for an unknown outcome are the shipped ones.
"""

import json
import os
import shutil
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from notify.config import WORKERS, Settings, load_settings
from notify.core.workflows.runs import PERSON
from notify.errors import UsageError
from notify.local.application import SampleApplication, free_address
from notify.local.processes import (
    ARCHIVE_PASSWORD,
    Supervisor,
    environment,
    notify,
    own_virtual_host,
    wait_until_consumed,
)
from notify.local.servers import PrivateServers, servers_from_environment
from notify.local.servers.cluster import (
    ARCHIVE_URL,
    FIRST_HOST,
    HOSTS,
    RABBITMQ_ADVANCED_SETTINGS,
    ClusterPrograms,
)
from notify.local.servers.network import BRIDGE_ADDRESS, PrivateNetwork
from notify.local.servers.private import lock_directory
from notify.local.servers.process import ServerProcess
from notify.stores import provision
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from notify.stores.broker.management import Management
from notify_drills.disaster.sequences import SEQUENCE_FILES
from notify_drills.disaster.traffic import WORKFLOW_FILES
from notify_drills.disk import SmallDisk
from notify_drills.failover import ManagedRedis
from notify_drills.faults import API, ARCHIVER, ARCHIVERS, BEATS, DrillGateways, FaultInjector
from notify_drills.hosts import DrillHosts
from notify_drills.noisy_sender.scenario import NOISY, NOISY_FILES, shared_channel
from notify_drills.people_traffic import CONFIG_FILES
from notify_drills.plan import Drill, DrillPlan, FaultKind
from notify_drills.shards import ADDRESSES, PrivateCluster, ShardFaults
from notify_drills.traffic import TrafficItem

RECORD: Final = "received.jsonl"
SPARE_RECORD: Final = "received-spare.jsonl"
# The virtual host in RabbitMQ, and the prefix of the keys in Redis.
NAMESPACE: Final = "notify-drill"

_CONCURRENCY: Final = 8
# Seconds of silence after which the cluster replaces a primary.
_NODE_TIMEOUT: Final = 4.0
# Longer than any outage of a drill.
_GIVE_UP: Final = "30m"
RETRIED_FOR: Final = 25 * 60.0
"""No retries run out sooner: Notify gives up before a wait, which takes up to five minutes."""

_MAIN: Final[Mapping[str, Any]] = {
    "broker": {"retry_delays": [1, 2, 4, 8, 15], "connect_timeout": "3s", "confirm_timeout": "5s"},
    "redis": {"timeout": "2s"},
    "log": {"level": "INFO", "format": "json"},
}
# What "Three hosts" in ops/guides/scaling.md sets besides addresses; all else is as shipped.
THREE_HOSTS: Final[Mapping[str, Any]] = {"redis": {"replicas": 1}}
# Short, so that a killed worker's claims expire soon.
_SEND: Final[Mapping[str, Any]] = {"deadline": "3s", "retention": "1h"}
_RETRY: Final[Mapping[str, Any]] = {
    "first": "1s",
    "cap": "15s",
    "jitter": 0.2,
    "give_up_after": {"urgent": _GIVE_UP, "normal": _GIVE_UP},
}
_QUEUES: Final[Mapping[str, Any]] = {
    "urgent": {"concurrency": _CONCURRENCY},
    "normal": {"concurrency": _CONCURRENCY},
}
_RUNS: Final[Mapping[str, Any]] = {"queues": _QUEUES, "retry": _RETRY, "send": _SEND}
UNKNOWN: Final[Mapping[str, str]] = {"sms": "archive", "email": "resend", "webhook": "resend"}
# Quick, so that a short outage has a breaker open, half open and closed again.
_BREAKER: Final[Mapping[str, Any]] = {
    "minimum": 10,
    "window": "10s",
    "open_for": "1s",
    "longest": "4s",
}
_PROVIDERS: Final[Mapping[str, Mapping[str, Any]]] = {
    "sms": {
        "name": "sandbox-sms",
        "type": "profile",
        "profile": "generic-http",
        "values": {"url": "${NOTIFY_SANDBOX_HTTP}/sms"},
    },
    "email": {
        "name": "sandbox-mail",
        "type": "smtp",
        "host": "${NOTIFY_SANDBOX_HOST:-127.0.0.1}",
        "port": "${NOTIFY_SANDBOX_SMTP_PORT}",
        "security": "none",
        "sender": "drill@example.com",
    },
    "push": {
        "name": "android",
        "type": "profile",
        "profile": "fcm",
        "values": {"project": "drill"},
        "sandbox": "${NOTIFY_SANDBOX_HTTP}",
    },
    # With a breaker, other than as shipped: in a drill every webhook goes to the same server.
    "webhook": {
        "name": "sandbox-hook",
        "type": "profile",
        "profile": "plain",
        "allow": "${NOTIFY_WEBHOOK_ALLOW:-}",
    },
}
# How each spare provider differs from the first of its channel.
_SPARES: Final[Mapping[str, Mapping[str, Any]]] = {
    "sms": {"name": "spare-sms", "values": {"url": "${NOTIFY_SPARE_HTTP}/sms"}},
    "email": {"name": "spare-mail", "port": "${NOTIFY_SPARE_SMTP_PORT}"},
}


# One failure is enough, as after an outage that was longer than all retries.
_NO_RETRY: Final[Mapping[str, Any]] = {**_RETRY, "first": "15s", "max_retries": 0}


@dataclass(frozen=True, kw_only=True)
class DrillSite:
    """A running installation, with its data below ``directory``."""

    settings: Settings
    environ: Mapping[str, str]
    directory: Path
    gateways: DrillGateways
    processes: Supervisor | DrillHosts
    injector: FaultInjector | DrillHosts
    broker_version: str
    application: SampleApplication | None = None
    noisy_application: SampleApplication | None = None
    servers: PrivateServers | None = None

    def slots(self, channel: str) -> dict[str, int]:
        """How many of a channel's messages the urgent and the normal workers can take at once."""
        queues = self.settings.channels[channel].queues
        hosts = len(HOSTS) if isinstance(self.processes, DrillHosts) else 1
        return {
            worker: hosts * sum(getattr(queues, each).concurrency for each in priorities)
            for worker, priorities in WORKERS.items()
        }


@contextmanager
def start_site(
    plan: DrillPlan,
    items: tuple[TrafficItem, ...],
    directory: Path,
    announce: Callable[[str], None],
) -> Iterator[DrillSite]:
    """Starts everything, and stops it at the end however that comes.

    Raises ``UsageError`` where the servers are not ours to restart or the archive is in use, and
    ``Unavailable`` with one line that says what does not start.
    """
    if plan.archive:
        # A drill must not replay dead letters that are not its own.
        with closing(DeadLetterStore(plan.archive)) as store:
            store.create()
            if store.count(DeadLetterFilter(), 1):
                raise UsageError(
                    "the drill's archive must be empty: give the URL of a new database"
                )
    servers = servers_from_environment()
    if servers is not None and plan.restarts_servers:
        raise UsageError(
            f"drill {plan.name} restarts RabbitMQ or Redis: unset NOTIFY_BROKER_URLS and "
            "NOTIFY_REDIS_URL, so that it runs on private ones"
        )

    with ExitStack() as stack:
        private = managed = network = cluster = None
        if plan.drill.loses_shards:
            network = stack.enter_context(PrivateNetwork(ADDRESSES))
            stack.enter_context(_postgresql(directory / "servers" / "archive"))
        if plan.cluster or network:
            announce("Redis Cluster: starting three primaries with their replicas")
            folder = directory / "servers" / "cluster"
            cluster = PrivateCluster(folder, node_timeout=_NODE_TIMEOUT, network=network)
            stack.enter_context(cluster)
        if servers is None:
            # Otherwise a run that falls due while RabbitMQ starts would wait three minutes more.
            advanced = RABBITMQ_ADVANCED_SETTINGS if plan.drill.people else ""
            private = PrivateServers(
                directory / "servers",
                progress=announce,
                redis=not plan.drill.managed_redis,
                fresh=True,
                advanced=advanced,
            )
            servers = stack.enter_context(private)
        if plan.drill.managed_redis:
            managed = stack.enter_context(ManagedRedis(directory / "servers" / "managed"))
            servers = replace(servers, redis_url=managed.url)
        _clear_directory(directory)
        spare = directory / SPARE_RECORD if plan.drill.spare else None
        gateways = stack.enter_context(
            DrillGateways(directory / RECORD, items, plan.seed, spare=spare)
        )

        write_config(directory / "config", plan.drill)
        environ = environment(servers, gateways.sandbox, directory, NAMESPACE)
        if gateways.spare is not None:
            environ["NOTIFY_SPARE_HTTP"] = gateways.spare.http_url
            environ["NOTIFY_SPARE_SMTP_PORT"] = str(gateways.spare.smtp_port)
        environ["NOTIFY_CONFIG"] = str((directory / "config").absolute())
        environ["STATE_DIRECTORY"] = str(directory.absolute())
        if cluster is not None:
            environ["NOTIFY_REDIS_CLUSTER_URL"] = cluster.url
        if plan.drill.loses_shards:
            environ["NOTIFY_ARCHIVE_URL"] = ARCHIVE_URL
            environ["NOTIFY_ARCHIVE_WRITERS"] = str(len(ARCHIVERS))
        if plan.archive:
            environ["NOTIFY_ARCHIVE_URL"] = plan.archive
            environ |= {name: os.environ[name] for name in ARCHIVE_PASSWORD if name in os.environ}
        application = noisy = None
        if plan.drill.uses_api:
            config, address = directory / "config", free_address()
            application = SampleApplication(
                plan.application,
                config,
                address,
                callbacks_to=gateways.sandbox if plan.drill.receipts else None,
                receipts=plan.drill.receipts or PERSON in plan.drill.channels,
            )
            environ |= application.environ
            if plan.drill.noisy_sender:
                noisy = SampleApplication(
                    NOISY, config, address, callbacks_to=None, receipts=False, key_file=".noisy-key"
                )
        settings = load_settings(environ=environ)
        stack.enter_context(own_virtual_host(settings))
        version = ".".join(map(str, Management(settings.broker).version()))
        announce(f"RabbitMQ {version}: {len(provision.wanted(settings).queues)} queues declared")

        disk = None
        if FaultKind.DISK_FULL in plan.drill.kinds:
            with closing(DeadLetterStore(settings.archive.url)) as store:
                store.create()
            letters = round(plan.count * plan.drill.refused)
            disk = SmallDisk(directory / "archive.sqlite3", letters, plan.count)
        logs, commands = directory / "log", _commands(plan, disk)
        processes = stack.enter_context(
            Supervisor(commands, logs=logs, environ=environ, announce=announce)
        )
        wait_until_consumed(settings)
        if application is not None:
            application.wait_for_api()
        announce("processes: every queue has a consumer")
        injector = FaultInjector(
            processes=processes,
            gateways=gateways,
            workers=_workers(plan.drill),
            servers=private,
            disk=disk,
            application=application,
            managed=managed,
            shards=ShardFaults(cluster) if cluster else None,
            archivers=_archivers(plan.drill),
        )
        yield DrillSite(
            settings=settings,
            environ=environ,
            directory=directory,
            gateways=gateways,
            processes=processes,
            injector=injector,
            broker_version=version,
            application=application,
            noisy_application=noisy,
            servers=private,
        )


@contextmanager
def start_three_hosts(
    plan: DrillPlan,
    items: tuple[TrafficItem, ...],
    directory: Path,
    announce: Callable[[str], None],
) -> Iterator[DrillSite]:
    """Like ``start_site``, for host-loss. Meanwhile the calling thread is in the hosts' network."""
    with DrillHosts(directory, announce) as hosts:
        _clear_directory(directory)
        write_config(directory / "config", plan.drill)
        with DrillGateways(directory / RECORD, items, plan.seed, host=BRIDGE_ADDRESS) as gateways:
            own = {
                "NOTIFY_CONFIG": str((directory / "config").absolute()),
                "NOTIFY_ARCHIVE_URL": ARCHIVE_URL,
                "NOTIFY_SANDBOX_HOST": BRIDGE_ADDRESS,
                "NOTIFY_WEBHOOK_ALLOW": f"{BRIDGE_ADDRESS}/32",
                "STATE_DIRECTORY": str(directory.absolute()),
            }
            environs = {}
            for host in HOSTS:
                servers = hosts.programs.servers(host)
                environs[host] = environment(servers, gateways.sandbox, directory, NAMESPACE) | own
            hosts.start(environs)
            settings = hosts.settings[FIRST_HOST]
            with closing(Management(settings.broker)) as api:
                version = ".".join(map(str, api.version()))
            yield DrillSite(
                settings=settings,
                environ=environs[FIRST_HOST],
                directory=directory,
                gateways=gateways,
                processes=hosts,
                injector=hosts,
                broker_version=version,
            )


@contextmanager
def _postgresql(directory: Path) -> Iterator[None]:
    """Runs an empty server for ``ARCHIVE_URL``. The calling thread is in a private network."""
    with lock_directory(directory) as lock:
        shutil.rmtree(directory / "postgresql", ignore_errors=True)
        server = ServerProcess(ClusterPrograms(directory).postgres(), lock)
        try:
            server.start()
            server.wait_until_ready()
            yield
        finally:
            server.stop(kill=True)


def _clear_directory(directory: Path) -> None:
    """Deletes what the last drill left, except for accounts and servers."""
    for part in ("log", "config"):
        shutil.rmtree(directory / part, ignore_errors=True)
    for path in [*directory.glob("archive.sqlite3*"), *directory.glob("received*.jsonl")]:
        path.unlink()
    directory.mkdir(parents=True, exist_ok=True)


def _workers(drill: Drill) -> list[str]:
    """Names separate workers for each channel, so that a kill strikes one of many.

    With people, each worker has all channels, so that a kill strikes runs and their messages.
    """
    if PERSON in drill.channels:
        return list(WORKERS)
    return [f"{channel}-{worker}" for channel in drill.channels for worker in WORKERS]


def _archivers(drill: Drill) -> Sequence[str]:
    return ARCHIVERS if drill.loses_shards else (ARCHIVER,)


def _commands(plan: DrillPlan, disk: SmallDisk | None) -> Mapping[str, list[str]]:
    """The workers and the archiver; the API and two beats where the drill uses them."""
    wanted = {name: notify("worker", name) for name in _workers(plan.drill)}
    wanted |= dict.fromkeys(_archivers(plan.drill), notify(ARCHIVER))
    if plan.drill.uses_api:
        wanted[API] = notify(API)
    if plan.drill.scheduled:
        wanted |= dict.fromkeys(BEATS, notify("beat"))
    if plan.drill.disaster:
        wanted[BEATS[0]] = notify("beat")
    if disk is not None:
        limited = ["-m", "notify_drills.disk", str(disk.pages), ARCHIVER]
        wanted[ARCHIVER] = [sys.executable, *limited]
    return wanted


def write_config(directory: Path, drill: Drill) -> None:
    """Writes ``notify.toml``, a file for each channel that the drill uses, and its workflows."""
    channels = directory / "channels"
    channels.mkdir(parents=True, exist_ok=True)
    main = THREE_HOSTS if drill.three_hosts else _MAIN
    if drill.managed_redis:
        main = {**main, "redis": {**main["redis"], "durability": "replicas"}}
    (directory / "notify.toml").write_text(to_toml(main), encoding="utf-8")
    files = CONFIG_FILES if drill.people else {}
    files = {**WORKFLOW_FILES, **SEQUENCE_FILES} if drill.disaster else files
    files = NOISY_FILES if drill.noisy_sender else files
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text, encoding="utf-8")
    for name in drill.channels:
        if name not in _PROVIDERS:
            (channels / f"{name}.toml").write_text(to_toml(_RUNS), encoding="utf-8")
            continue
        provider = {**_PROVIDERS[name], "breaker": _BREAKER}
        values = {
            "queues": _QUEUES,
            "retry": _RETRY,
            "send": {**_SEND, "unknown": UNKNOWN.get(name, "resend")},
            "providers": [provider],
        }
        if drill.spare and name in _SPARES:
            values["providers"] = [provider, {**provider, **_SPARES[name]}]
        if drill.noisy:
            # These webhooks go to many servers: the queues and the breaker are shipped for that.
            values |= {"queues": {}, "providers": [_PROVIDERS[name]]}
        if drill.noisy_sender:
            values |= shared_channel(name, provider)
        if drill.three_hosts:
            values = {"send": {"unknown": UNKNOWN[name]}, "providers": [_PROVIDERS[name]]}
        if drill.receipts:
            # The gateway hangs up on a quarter of the texts, and is meant to get the next ones.
            provider["breaker"] = {"enabled": False}
        if name == "push":
            # Every push is refused, and is meant to be retried until its device has moved.
            provider["breaker"] = {"enabled": False}
        if drill.disaster:
            # Most recipients are refused until the recovery, and the others must get through.
            provider["breaker"] = {"enabled": False}
        if drill.replayed:
            # An open breaker would keep the texts in their queue, and they are meant to die.
            provider["breaker"] = {"enabled": False}
            values["retry"] = _NO_RETRY
        (channels / f"{name}.toml").write_text(to_toml(values), encoding="utf-8")


def to_toml(values: Mapping[str, Any]) -> str:
    """One line for each key; whatever is below it is written inline."""
    return "".join(f"{_inline(key)} = {_inline(value)}\n" for key, value in values.items())


def _inline(value: Any) -> str:
    if isinstance(value, Mapping):
        inside = ", ".join(f"{_inline(key)} = {_inline(item)}" for key, item in value.items())
        return f"{{ {inside} }}" if inside else "{}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_inline, value))}]"
    # JSON's texts, numbers and booleans are TOML's, but for one character.
    return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")

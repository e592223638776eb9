"""What idle event streams cost the API: memory, database connections, and speed of sending.

Two equal API processes take turns, and one of them holds the streams, each for another person.
"""

import shutil
import socket
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from statistics import harmonic_mean, mean, median
from typing import Final
from urllib.parse import urlsplit

import psycopg

from benching.children import ROOT, Child, ending
from benching.meters import cpu_seconds, memory_mb
from benching.ours import READY, Ours
from benching.rounds import shown
from benching.saying import say
from benching.scenarios.api import PATH, measure_sending, with_key
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from notify import Inbox, Notification, load_settings
from notify.local.servers.ports import choose
from notify.runtime.telemetry.open_files import raise_file_limit
from tests.support.archive.postgres import PostgresServer
from tests.support.link_settings import links_environ

WITHOUT: Final = "No streams"
_CHANGED: Final = b"data: changed"
_TURNS: Final = 10
_TIMED_ITEMS: Final = 20


def run(stage: Stage) -> Findings:
    raise_file_limit()
    count, ports = stage.sizes.streams, choose(["without", "with"])
    holding = f"{count:,} streams"
    with closing(PostgresServer()) as postgres, ExitStack() as stack:
        ours, key = with_key(stage, ports["with"])
        shutil.copy(ROOT / "config/channels/optional/inbox.toml", ours.config / "channels")
        ours.environ |= links_environ(ours.config, f"http://127.0.0.1:{ports['with']}/p")
        ours.environ["NOTIFY_ARCHIVE_URL"] = archive = stack.enter_context(postgres.database())
        ours.declare()
        other = {"NOTIFY_API_LISTEN": f"127.0.0.1:{ports['without']}", "NOTIFY_REDIS_PREFIX": "b"}
        idle, busy = stack.enter_context(
            ending([ours.start("api", **other, NOTIFY_METRICS_FIRST_PORT="0"), ours.start("api")])
        )
        targets = {WITHOUT: (idle, ports["without"]), holding: (busy, ports["with"])}
        for server, port in targets.values():
            server.until_said(READY)
            measure_sending(stage, key, server, port, PATH, 0)  # to warm it up
        memory = {server.pid: memory_mb([server.pid]) for server in (idle, busy)}
        connections = _database_connections(archive)
        inbox = stack.enter_context(Inbox(load_settings(environ=ours.environ)))
        streams = [stack.enter_context(_open(inbox.url(number))) for number in range(count)]
        connections = _database_connections(archive) - connections

        rounds = [_round(stage, key, targets, memory, n + 1) for n in range(stage.sizes.rounds)]
        before = [cpu_seconds([server.pid]) for server in (idle, busy)]
        time.sleep(seconds := stage.sizes.idle_seconds)
        shares = [
            (cpu_seconds([server.pid]) - used) / seconds
            for server, used in zip((idle, busy), before, strict=True)
        ]
        delays = _delays(ours, streams)
    return Findings(
        runs={name: tuple(each[name] for each in rounds) for name in targets},
        aims=(
            Aim(of=holding, to=WITHOUT, least=0.9),
            Aim(of=f"{holding}: CPU", to=f"{WITHOUT}: CPU", most=1.1),
            Aim(of=f"{holding}: Memory added", most=150),
        ),
        notes=(
            f"The streams added {connections} connections to PostgreSQL. With nothing else to do,"
            f" their process used {shares[1]:.1%} of a core, and the other one {shares[0]:.1%}.",
            f"From sending an item to its event took {median(delays):.0f} ms (median of"
            f" {len(delays)}), and at most {max(delays):.0f} ms.",
        ),
    )


def _round(
    stage: Stage,
    key: str,
    targets: dict[str, tuple[Child, int]],
    memory: dict[int, float],
    number: int,
) -> dict[str, Run]:
    """The turns are short, so other load on the machine affects both processes alike."""
    turns: dict[str, list[tuple[Figure, ...]]] = {name: [] for name in targets}
    for turn in range(number * _TURNS, (number + 1) * _TURNS):
        for name in sorted(targets, reverse=turn % 2 == 1):
            count = stage.sizes.posted // _TURNS
            turns[name].append(
                measure_sending(stage, key, *targets[name], PATH, turn, count).figures
            )
    runs = {}
    for name, (server, _) in targets.items():
        rates, times = zip(*turns[name], strict=True)
        added = memory_mb([server.pid]) - memory[server.pid]
        runs[name] = Run(
            figures=(
                replace(rates[0], value=harmonic_mean([each.value for each in rates])),
                replace(times[0], value=mean(each.value for each in times)),
                Figure(name="Memory added", unit="MB", value=added),
            )
        )
        say(f"  {number}  {name:<34} {shown(runs[name])}")
    return runs


def _open(inbox_url: str) -> socket.socket:
    url = urlsplit(inbox_url)
    stream = socket.create_connection((url.hostname, url.port), timeout=60)
    stream.sendall(f"GET {url.path}/events HTTP/1.1\r\nHost: {url.netloc}\r\n\r\n".encode())
    _until_changed(stream)
    return stream


def _until_changed(stream: socket.socket) -> None:
    received = b""
    while _CHANGED not in received:
        received += (chunk := stream.recv(4096))
        if not chunk or b"/problems/" in received:
            raise Broken(f"a stream has ended with {received!r}")


def _delays(ours: Ours, streams: list[socket.socket]) -> list[float]:
    """The milliseconds through a worker, the archiver and Redis to the last people's streams."""
    delays = []
    with (
        ending([ours.start("worker", "inbox-normal"), ours.start("archiver")]) as processes,
        ours.client() as client,
    ):
        processes[0].until_said(READY)
        processes[1].until_said("consuming inbox items")
        for person in range(len(streams))[-_TIMED_ITEMS:]:
            began = time.monotonic()
            client.send(Notification(channel="inbox", recipient=str(person), body="Hello"))
            _until_changed(streams[person])
            delays.append((time.monotonic() - began) * 1000)
    return delays


def _database_connections(url: str) -> int:
    query = """SELECT pid FROM pg_stat_activity WHERE datname = current_database()
               AND backend_type = 'client backend' AND application_name != 'counting'"""
    with psycopg.connect(url.replace("+psycopg", ""), application_name="counting") as connection:
        return len(connection.execute(query).fetchall())

"""Relaying finished email: a whole Notify beside a whole Postfix, both without TLS and DKIM."""

import random
import smtplib
import sqlite3
import time
from base64 import encodebytes
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Final

from benching.children import ending
from benching.comparing import check_alike, digest, each_once
from benching.deliveries import SECONDS
from benching.mailing import SESSIONS
from benching.meters import Sampler, family_cpu_seconds, memory_mb
from benching.ours import READY
from benching.peers.postfix import relaying
from benching.rounds import Contestant, alternate, shown
from benching.saying import say
from benching.stage import Stage
from benching.values import Aim, Figure, Findings, Run
from benching.waiting import until
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.stores.archive import DeadLetterStore

OURS: Final = "Notify"
POSTFIX: Final = "Postfix"
LARGE: Final = "Ten messages of 10 MB"
AIMS: Final = (
    Aim(of=OURS, to=POSTFIX, most=3),
    Aim(of=f"{LARGE}: API", most=300),
    Aim(of=f"{LARGE}: Worker", most=300),
    Aim(of=LARGE, most=300),
)
_CLIENTS: Final = 8
_AT_ONCE: Final = 10
_WARM_UP: Final = 64
_USUAL_BYTES: Final = 6_750
# The names of the compared emails, with their bytes, and by how much their number is divided.
_COMPARED: Final = {"Emails of 7 kB": (_USUAL_BYTES, 1), "Emails of 200 kB": (200_000, 5)}
_TARGETS: Final = {"a00493f2": 0.75}
_TURNS: Final = 5
_HEAD: Final = (
    "From: Shop <shop@example.com>\r\nTo: {id}@example.com\r\nSubject: Your order\r\n"
    "Date: Fri, 1 Jan 2027 12:00:00 +0000\r\nMessage-ID: <{id}>\r\nMIME-Version: 1.0\r\n"
    "Content-Type: application/pdf\r\nContent-Transfer-Encoding: base64\r\n\r\n"
)


def _body(size: int) -> bytes:
    return encodebytes(random.Random(1).randbytes(size * 57 // 78)).replace(b"\n", b"\r\n")


class RelayUnderTest:
    """Submits to a relay, and checks what smtp-sink gets. ``settle`` waits for its other work."""

    def __init__(
        self,
        stage: Stage,
        port: int,
        processes: Mapping[str, int],
        key: str = "",
        settle: Callable[[int], None] = lambda _: None,
    ) -> None:
        self.processes = processes
        self._stage = stage
        self._port = port
        self._key = key
        self._settle = settle
        self._sent = 0

    def relay(self, count: int, body: bytes, clients: int) -> None:
        self._ids = [f"{self._port}.{self._sent + each}" for each in range(count)]
        self._sent += count
        self._post = post = self._stage.sink.begin()
        shares = [self._ids[each::clients] for each in range(clients)]
        with ThreadPoolExecutor(clients) as pool:
            list(pool.map(partial(self._submit, body), shares))
        until(lambda: post.count() >= count, f"{count} letters at smtp-sink", SECONDS, every=0.05)
        self._settle(self._sent)

    def _submit(self, body: bytes, ids: Sequence[str]) -> None:
        with smtplib.SMTP("127.0.0.1", self._port, "client.example", SECONDS) as client:
            if self._key:
                client.login("shop", self._key)
            for id in ids:
                message = _HEAD.format(id=id).encode() + body
                client.sendmail("shop@example.com", [f"{id}@example.com"], message)

    def arrived(self) -> str:
        """Returns a hash of the last bodies. Raises ``Unlike`` unless each came once."""
        self._post.settle()
        each_once((id for id, _ in self._post.letters()), self._ids, "at smtp-sink")
        return digest(sorted({each.partition(b"\n\n")[2] for each in self._post.contents()}))

    def cpu(self, _number: int) -> Run:
        (run,) = _in_turns([self], self._stage.sizes.mails, _USUAL_BYTES, turns=1)
        return run

    def cpu_seconds(self) -> dict[str, float]:
        return {name: family_cpu_seconds(pid) for name, pid in self.processes.items()}

    def memory(self) -> Run:
        """The highest rise of the resident memory of the API and the worker, and of each server."""
        groups = {"API and worker": [self.processes["API"], self.processes["Worker"]]}
        groups |= {name: [self.processes[name]] for name in ("API", "Worker")}
        groups["RabbitMQ"] = self._stage.broker_pids
        before = {name: memory_mb(pids) for name, pids in groups.items()}
        with ExitStack() as stack:
            samplers = {
                name: stack.enter_context(Sampler(partial(memory_mb, pids), 0.005))
                for name, pids in groups.items()
            }
            self.relay(_AT_ONCE, _body(10_000_000), _AT_ONCE)
        self.arrived()
        added = {name: each.peak - before[name] for name, each in samplers.items()}
        return Run(figures=tuple(Figure(name=k, unit="MB more", value=v) for k, v in added.items()))


def _in_turns(relays: Sequence[RelayUnderTest], count: int, size: int, turns: int) -> list[Run]:
    """Each relay gets so many emails. Its CPU time is counted only in its own turns."""
    body, count = _body(size), count // turns * turns
    used, seconds = {each: Counter[str]() for each in relays}, dict.fromkeys(relays, 0.0)
    payloads = {}
    for relay in [*relays] * turns:
        before, begun = relay.cpu_seconds(), time.monotonic()
        relay.relay(count // turns, body, _CLIENTS)
        seconds[relay] += time.monotonic() - begun
        used[relay].update(relay.cpu_seconds())
        used[relay].subtract(before)
        payloads[relay] = relay.arrived()

    def run_of(relay: RelayUnderTest) -> Run:
        micros = {name: each / count * 1e6 for name, each in used[relay].items()}
        parts = [Figure(name=name, unit="µs each", value=each) for name, each in micros.items()]
        figures = (
            Figure(name="CPU", unit="µs each", value=sum(micros.values())),
            Figure(name="Rate", unit="per second", value=count / seconds[relay]),
            *(parts if len(parts) > 1 else ()),
        )
        facts = {"ids": "each once", "payload": payloads[relay], "counted at": "smtp-sink"}
        return Run(figures=figures, facts={"count": count, **facts})

    return [run_of(each) for each in relays]


@contextmanager
def _notify(stage: Stage) -> Iterator[RelayUnderTest]:
    ports, ours = choose(["api", "smtp"]), stage.ours(concurrency=SESSIONS)
    ours.environ |= {
        f"NOTIFY_{name.upper()}_LISTEN": f"127.0.0.1:{port}" for name, port in ports.items()
    }
    ours.environ["NOTIFY_REDIS_PREFIX"] = f"smtp-{ports['smtp']}"
    _, key = create_key(ours.config, name="shop", scopes=["send"])
    archive = ours.environ["NOTIFY_ARCHIVE_URL"]
    with closing(DeadLetterStore(archive)) as store:
        store.create()
    ours.declare()

    def recorded() -> int:
        with closing(sqlite3.connect(archive.removeprefix("sqlite:///"))) as database:
            query = "SELECT count(*) FROM notifications WHERE state = 'sent'"
            return int(database.execute(query).fetchone()[0])

    def settle(count: int) -> None:
        until(lambda: recorded() == count, "the records", SECONDS, every=0.05)

    commands = {"API": ["api"], "Worker": ["worker", "email", "normal"], "Archiver": ["archiver"]}
    with ending(ours.start(*each) for each in commands.values()) as children:
        for child in children[:2]:  # the warm-up waits for the archiver
            child.until_said(READY)
        processes = {name: child.pid for name, child in zip(commands, children, strict=True)}
        processes |= {"RabbitMQ": stage.private.broker_pid, "Redis": stage.private.redis_pid}
        relay = RelayUnderTest(stage, ports["smtp"], processes, key, settle)
        relay.relay(_WARM_UP, _body(100), _CLIENTS)
        yield relay


def compare(here: Stage, there: Stage) -> Findings:
    """Both sites run at once, and take turns, so that a drift in speed affects them alike."""
    commit = there.checkout.name
    runs: dict[str, tuple[Run, ...]] = defaultdict(tuple)
    with _notify(here) as ours, _notify(there) as theirs:
        for number in range(1, here.sizes.rounds + 1):
            for name, (size, divisor) in _COMPARED.items():
                results = _in_turns([ours, theirs], here.sizes.mails // divisor, size, _TURNS)
                found = dict(zip((name, f"{name} at {commit}"), results, strict=True))
                check_alike({who: each.facts for who, each in found.items()})
                for who, each in found.items():
                    runs[who] += (each,)
                    say(f"  {number}  {who:<34} {shown(each)}")
    aims = (Aim(of=each, to=f"{each} at {commit}", most=_TARGETS.get(commit)) for each in _COMPARED)
    return Findings(runs=runs, aims=tuple(aims))


def run(stage: Stage) -> Findings:
    port = choose(["postfix"])["postfix"]
    with (
        _notify(stage) as ours,
        relaying(stage.new_file("postfix"), port, stage.sink.port, SESSIONS) as master,
    ):
        theirs = RelayUnderTest(stage, port, {POSTFIX: master.pid})
        theirs.relay(_WARM_UP, _body(100), _CLIENTS)
        contestants = [
            Contestant(name=OURS, run=ours.cpu),
            Contestant(name=POSTFIX, run=theirs.cpu),
        ]
        runs = alternate(contestants, stage.sizes.rounds)
    # A process keeps much of the memory that it has freed, so each round has new processes.
    large = []
    for _ in range(stage.sizes.rounds):
        with _notify(stage) as ours:
            large.append(ours.memory())
    return Findings(runs={**runs, LARGE: tuple(large)}, aims=AIMS)

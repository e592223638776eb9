"""Injects the faults of a drill: into processes, servers, the disk and the gateways."""

import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final, Self

from notify.local.application import SampleApplication
from notify.local.processes import Supervisor
from notify.local.servers import PrivateServers
from notify.local.servers.ports import LOOPBACK
from notify.providers.http.client import MAX_IDLE
from notify.testing.sandbox import ACCEPT, EVERYONE, Answer, Received, Sandbox
from notify_drills.disk import SmallDisk
from notify_drills.failover import ManagedRedis
from notify_drills.hosts import DrillHosts
from notify_drills.plan import NEEDS_PRIVATE_SERVERS, Fault, FaultKind, PlannedFault
from notify_drills.shards import ShardFaults
from notify_drills.threads import DrillThread
from notify_drills.traffic import (
    BUSY,
    MISBEHAVIOURS,
    ON_HEALTHY_HOST,
    RECIPIENT_BUSY,
    RESET,
    Misbehaviour,
    TrafficItem,
    delays,
    refusal,
)

API: Final = "api"
ARCHIVER: Final = "archiver"
ARCHIVERS: Final = (ARCHIVER, "archiver-2", "archiver-3")
BEATS: Final = ("beat-1", "beat-2")
# The pause after a repair, so that the next fault finds something flowing.
_RECOVERY_SECONDS: Final = 3.0
# Longer than any answer of the gateways takes, on a busy machine too.
_DRAIN_SECONDS: Final = 2.0
# Longer than a worker reuses an idle connection. libcurl may round its age down to whole seconds.
_GRACE_SECONDS: Final = MAX_IDLE + 2.0
# A gateway's script repeats this many random delays this often: more answers than a drill needs
# between two outages.
_DELAYS: Final = 200
_REPEATS: Final = 100


class FaultInjector:
    """Breaks one thing, repairs it, and reports the times of both."""

    def __init__(
        self,
        *,
        processes: Supervisor,
        gateways: "DrillGateways",
        workers: Sequence[str],
        servers: PrivateServers | None,
        disk: SmallDisk | None,
        application: SampleApplication | None,
        managed: ManagedRedis | None = None,
        shards: ShardFaults | None = None,
        archivers: Sequence[str] = (ARCHIVER,),
    ) -> None:
        self._processes = processes
        self._gateways = gateways
        self._application = application
        self._victims: dict[FaultKind, Sequence[str]] = {
            FaultKind.WORKER_KILL: workers,
            FaultKind.ARCHIVER_KILL: archivers,
            FaultKind.API_KILL: (API,),
            FaultKind.BEAT_KILL: BEATS,
        }
        # For each kind, how to break and how to repair.
        self._actions: dict[FaultKind, tuple[Callable[[], object], Callable[[], object]]] = {
            FaultKind.GATEWAY_BUSY: (gateways.be_busy, gateways.recover),
            FaultKind.GATEWAY_RESET: (gateways.cut_connections, gateways.recover),
            FaultKind.GATEWAY_CLOSED: (gateways.close, gateways.reopen),
            FaultKind.PROVIDER_OUTAGE: (gateways.take_nothing, gateways.reopen),
            FaultKind.NOISY_RECEIVERS: (gateways.break_receivers, gateways.repair_receivers),
        }
        if servers is not None:
            self._actions |= {
                FaultKind.BROKER_RESTART: (servers.stop_broker, servers.start_broker),
                FaultKind.BROKER_KILL: (
                    partial(servers.stop_broker, kill=True),
                    servers.start_broker,
                ),
                FaultKind.REDIS_KILL: (partial(servers.stop_redis, kill=True), servers.start_redis),
            }
        if managed is not None:
            self._actions[FaultKind.REDIS_FAILOVER] = (managed.fail_over, managed.add_replica)
        if servers is not None and shards is not None:
            kill, start = self._actions[FaultKind.REDIS_KILL]
            self._actions |= {
                FaultKind.REDIS_KILL: (
                    lambda: [each() for each in (kill, shards.kill)],
                    lambda: [each() for each in (start, shards.restart)],
                ),
                FaultKind.SHARD_KILL: (shards.kill, shards.restart_after_failover),
                FaultKind.SHARD_CUT: (shards.cut_off, shards.reconnect_after_failover),
                FaultKind.SLOT_MOVE: (lambda: None, shards.swap_slots),
            }
        if disk is not None:
            self._actions[FaultKind.DISK_FULL] = (disk.fill, disk.clear)

    def victim(self, planned: PlannedFault) -> str:
        """The process that a draw picks; empty where a fault kills none."""
        pool = self._victims.get(planned.kind, ())
        if API in pool and self._application and not self._application.api_answers():
            # If it were killed faster than it starts, nothing would ever be published.
            self._application.wait_for_api()
            time.sleep(_RECOVERY_SECONDS)
        return pool[int(planned.draw * len(pool))] if pool else ""

    def inject(self, planned: PlannedFault, victim: str) -> Fault:
        """Injects the fault, and returns once it is repaired."""
        kind, at = planned.kind, time.time()
        if victim:
            gone = self._processes.kill(victim)
            queue = victim if kind is FaultKind.WORKER_KILL else ""
            return Fault(kind=kind, queue=queue, at=at, struck=gone, until=gone)
        strike, repair = self._actions[kind]
        strike()
        struck = time.time()
        if kind is FaultKind.PROVIDER_OUTAGE:
            # The provider accepts nothing for a while before it goes, so no outcome is unknown.
            time.sleep(_DRAIN_SECONDS)
            self._gateways.drain()
        if kind in NEEDS_PRIVATE_SERVERS:
            # A server is started again at once. Workers that cannot start without it would
            # restart in a loop meanwhile, and take the processor away from it.
            with self._processes.restarts_paused():
                repair()
        else:
            time.sleep(max(0.0, struck + planned.lasts - time.time()))
            repair()
        return Fault(kind=kind, at=at, struck=struck, until=time.time())


class FaultThread(DrillThread):
    """Injects faults one after the other; each waits until the one before is repaired."""

    def __init__(
        self,
        planned: Iterable[PlannedFault],
        injector: FaultInjector | DrillHosts,
        announce: Callable[[str], None],
    ) -> None:
        super().__init__("drill-faults")
        self._planned = planned
        self._injector = injector
        self._announce = announce
        self._not_before = 0.0
        self.faults: list[Fault] = []

    def start(self) -> None:
        self._begun = time.monotonic()
        super().start()

    def _run(self) -> None:
        for planned in self._planned:
            due = max(self._begun + planned.after, self._not_before)
            if self._stopping.wait(max(0.0, due - time.monotonic())):
                return
            self._inject(planned)

    def _inject(self, planned: PlannedFault) -> None:
        victim = self._injector.victim(planned)
        if self._stopping.is_set():  # Choosing can take a while.
            return
        self._announce(f"{planned.kind}: {victim}" if victim else f"{planned.kind}")
        fault = self._injector.inject(planned, victim)
        self.faults.append(fault)
        if fault.until > fault.struck:
            self._not_before = time.monotonic() + _RECOVERY_SECONDS
            self._announce(f"{planned.kind}: recovered after {fault.until - fault.at:.1f} s")


class DrillGateways:
    """The sandboxes that play a drill's providers; they run while this is entered.

    The main sandbox takes the faults, and keeps its ports and its record when it is reopened.
    If ``spare`` names a record, a second sandbox plays the spare providers: it refuses the same
    recipients, and no fault touches it. Misbehaving receivers have sandboxes of their own.
    """

    def __init__(
        self,
        record: Path,
        items: Sequence[TrafficItem],
        seed: int,
        *,
        spare: Path | None = None,
        host: str = LOOPBACK,
    ) -> None:
        self._record = record
        self._items = items
        self._delays = delays(seed)
        self._lock = threading.Lock()
        self._earlier: list[Received] = []
        self._open = False
        self._running = ExitStack()
        self.sandbox = Sandbox(record, host=host)
        self.spare = Sandbox(spare) if spare else None
        misbehaviours = dict.fromkeys(item.misbehaviour for item in items if item.misbehaviour)
        misbehaviours.pop(ON_HEALTHY_HOST, None)
        self._bad_paths = {i.address for i in items if i.misbehaviour == ON_HEALTHY_HOST}
        self.noisy = {each: Sandbox(noisy_record(record, each)) for each in misbehaviours}

    def __enter__(self) -> Self:
        with ExitStack() as starting:
            self.sandbox.__enter__()
            self._open = True
            starting.callback(self.close)
            self._script_fates()
            if self.spare is not None:
                starting.enter_context(self.spare)
                for item, delay in self._fated():
                    if item.fate == "refused":
                        self.spare.script(item.address, then=refusal(item, delay))
                self._accept(self.spare)
            for sandbox in self.noisy.values():
                starting.enter_context(sandbox)
            self._running = starting.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._running.close()

    def recover(self) -> None:
        """Accepts, after a short delay, every recipient that has no script of its own."""
        self._accept(self.sandbox)

    def _accept(self, sandbox: Sandbox) -> None:
        answers = [Answer(delay=delay) for delay in islice(self._delays, _DELAYS)]
        sandbox.script(EVERYONE, *answers * _REPEATS, then=answers[0])

    def accept_all(self) -> None:
        """Accepts every recipient at once, whatever its fate was."""
        for item, _ in self._fated():
            self.sandbox.script(item.address)
        self.sandbox.script(EVERYONE)

    def be_busy(self) -> None:
        self.sandbox.script(EVERYONE, then=BUSY)

    def take_nothing(self) -> None:
        """Answers "busy" at once, also to recipients that have a script of their own."""
        for item, _ in self._fated():
            self.sandbox.script(item.address, then=BUSY)
        self.be_busy()

    def cut_connections(self) -> None:
        """Reads every request, and hangs up instead of answering."""
        self.sandbox.script(EVERYONE, then=RESET)

    def close(self) -> None:
        """Hangs up on whoever waits for an answer; new connections are refused."""
        if self._open:
            self._open = False
            self.sandbox.__exit__()

    def drain(self) -> None:
        """As ``close``, but an HTTP connection stays open while a worker may still use it.

        A request that crossed the hang-up would have an unknown outcome.
        """
        self.sandbox.drain(grace=_GRACE_SECONDS)
        self.close()

    def reopen(self) -> None:
        http_port = int(self.sandbox.http_url.rpartition(":")[2])
        again = Sandbox(self._record, http_port, self.sandbox.smtp_port, host=self.sandbox.host)
        again.__enter__()
        with self._lock:
            self._earlier += self.sandbox.received()
            self.sandbox = again
        self._open = True
        self._script_fates()

    def break_receivers(self) -> None:
        """Makes each noisy receiver fail in its own way."""
        for misbehaviour, sandbox in self.noisy.items():
            sandbox.script(EVERYONE, then=MISBEHAVIOURS[misbehaviour])
        for path in self._bad_paths:
            self.sandbox.script(path, then=MISBEHAVIOURS[ON_HEALTHY_HOST])

    def repair_receivers(self) -> None:
        """Makes the noisy receivers accept again."""
        for sandbox in self.noisy.values():
            sandbox.script(EVERYONE)
        for path in self._bad_paths:
            self.sandbox.script(path)

    def received(self) -> list[Received]:
        """Returns every request so far: the main sandbox's, then those of the others."""
        with self._lock:
            first = [*self._earlier, *self.sandbox.received()]
        others = [*self.noisy.values(), *([self.spare] if self.spare else [])]
        return first + [item for sandbox in others for item in sandbox.received()]

    def _script_fates(self) -> None:
        failed_before = {each.recipient for each in self._earlier}
        for item, delay in self._fated():
            if item.fate == "refused":
                self.sandbox.script(item.address, then=refusal(item, delay))
            elif item.case:
                answer = RESET if item.case.cut else ACCEPT
                self.sandbox.script(item.address, then=replace(answer, receipts=item.case.receipts))
            elif item.fate == "cut":
                self.sandbox.script(item.address, then=RESET)
            elif item.fate == "fails first" and item.address not in failed_before:
                self.sandbox.script(item.address, RECIPIENT_BUSY, then=Answer(delay=delay))
        self.recover()

    def _fated(self) -> Iterator[tuple[TrafficItem, float]]:
        fated = (item for item in self._items if item.fate != "accepted" or item.case)
        return zip(fated, self._delays, strict=False)


def noisy_record(record: Path, misbehaviour: Misbehaviour) -> Path:
    """Returns the path of the record of a misbehaving receiver."""
    return record.with_name(f"{record.stem}-{misbehaviour}{record.suffix}")

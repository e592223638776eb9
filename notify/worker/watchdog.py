"""The watchdog: tells systemd what the worker is doing, and ends a worker that only looks alive.

A worker is alive while its probes come back, its sends end, its background jobs run, and it takes
the messages that are ready. An outage of RabbitMQ or Redis, or an alarm, is shown in the status but
does not end the worker, because a restart would not help.
"""

import logging
import os
import signal
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from notify.errors import BrokerUnavailable, Unconfirmed
from notify.runtime.loop import Flag
from notify.runtime.telemetry.jobs import Jobs
from notify.runtime.telemetry.logs import event, recurring
from notify.runtime.telemetry.systemd import since, tell_ready, tell_status, tell_stopping
from notify.runtime.telemetry.vitals import VITALS
from notify.stores.broker import QueueDepth
from notify.worker.probe import Probe
from notify.worker.queue import WorkQueue
from notify.worker.stopping import GRACE

log = logging.getLogger(__name__)

EXIT_NOT_ALIVE: Final = 70
# After so many seconds without a probe the worker reconnects, and stops feeding systemd's watchdog.
RECONNECT_AFTER: Final = 10.0
MAX_SILENCE: Final = 30.0
_MAX_IDLE: Final = 15.0
_CHECK_EVERY: Final = 2.0
# A queue that was empty counts as empty for so many seconds, which saves two of three queries.
_STILL_EMPTY: Final = 5.0
_DRAIN_TIMEOUT: Final = 30.0


@dataclass(frozen=True, kw_only=True)
class Liveness:
    """The signs of life at one moment, in seconds."""

    overdue: float = 0.0
    """By how much the send that is latest has passed its deadline."""
    silence: float = 0.0
    """The time since a probe came back, or since the broker was last known to be at fault."""
    idle: float = 0.0
    """For how long an unpaused queue has had ready messages and free capacity, and taken none."""
    jobs_alive: bool = True


def fault(liveness: Liveness) -> str:
    """Why this worker must end; empty while it is alive."""
    if liveness.overdue > GRACE:
        return "send is stuck past its deadline"
    if liveness.silence > MAX_SILENCE:
        return "no probe came back through the consuming channel"
    if liveness.idle > _MAX_IDLE:
        return "messages are ready and none is taken"
    if not liveness.jobs_alive:
        return "a background job died or hangs"
    return ""


@dataclass(frozen=True, kw_only=True)
class Activity:
    """What the worker is doing at one moment."""

    sending: int = 0
    """Sends under way."""
    held: int = 0
    """Outcomes that can be neither written nor published."""
    paused: str = ""
    """Why nothing is consumed on purpose."""
    broker_error: str = ""
    """What is wrong with RabbitMQ."""
    stopping: bool = False
    remark: str = ""
    """Anything else that an operator should know."""


class StatusLine:
    """Describes an ``Activity`` for ``systemctl status``, and remembers when a wait began."""

    def __init__(self, now: Callable[[], datetime] = lambda: datetime.now(UTC)) -> None:
        self._now = now
        self._waits_for = ""
        self._began = now()

    def line(self, activity: Activity) -> str:
        sends = f"{activity.sending} under way" if activity.sending else ""
        if activity.stopping:
            return f"draining; {sends or 'nothing under way'}"
        kind = reason = ""
        if activity.paused:
            kind, reason = "paused", activity.paused
        elif activity.broker_error:
            kind, reason = "waiting for RabbitMQ", activity.broker_error
        elif activity.held:
            kind = "waiting for Redis or RabbitMQ"
            reason = f"{activity.held} outcomes can be neither written nor published"
        if kind != self._waits_for:
            self._waits_for, self._began = kind, self._now()
        beginning = f"{kind} {since(self._began)}" if kind else "consuming"
        return "; ".join(part for part in (beginning, reason, sends, activity.remark) if part)


class Watchdog:
    """A thread that checks the worker every two seconds, and feeds systemd's watchdog."""

    def __init__(
        self,
        queues: Sequence[WorkQueue],
        depth: QueueDepth,
        probe: Probe,
        stopping: Flag,
        jobs: Jobs,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._queues = queues
        self._depth = depth
        self._probe = probe
        self._stopping = stopping
        self._jobs = jobs
        self._clock = clock
        self._broker_error = ""
        self._connection = ""
        self._cut_connection = ""
        self._status = StatusLine()
        self._stop_announced = False
        self._remark = ""
        self._excused_at = clock()
        # For each queue: its count of taken messages, and when it last had no reason to take more.
        self._progress = {queue.name: (-1, clock()) for queue in queues}
        self._empty_until: dict[str, float] = {}
        self.gave_up = False

    def start(self) -> None:
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while True:
            # The next check comes at once when the worker is told to stop.
            if self._stop_announced:
                time.sleep(_CHECK_EVERY)
            else:
                self._stopping.wait(_CHECK_EVERY)
            liveness = self.check()
            if reason := fault(liveness):
                self._exit(reason)
            VITALS.record_round()
            line = self._status.line(self._activity())
            if self._stopping.is_set():
                (tell_status if self._stop_announced else tell_stopping)(line)
                self._stop_announced = True
            else:
                tell_status(line, alive=liveness.silence < RECONNECT_AFTER)

    def tell_ready(self) -> None:
        """Tells systemd, and from now on ``GET /ready``, that the worker is consuming."""
        VITALS.why_not_ready = self.why_not_consuming
        tell_ready(self._status.line(self._activity()))

    def why_not_consuming(self) -> str:
        """Empty while the worker has a connection, and at least one queue is not paused."""
        activity = self._activity()
        if activity.stopping:
            return "stopping"
        if activity.paused:
            return f"paused: {activity.paused}"
        return activity.broker_error or ("" if self._probe.queue else "connecting to RabbitMQ")

    def resume(self, remark: str) -> None:
        """Tells systemd that a reload is over; ``remark`` stays in the status."""
        self._remark = remark
        self.tell_ready()

    def check(self) -> Liveness:
        now = self._clock()
        overdue = max((now - deadline for deadline in self._deadlines()), default=0.0)
        if self._stopping.is_set():
            # A stopping worker consumes nothing, not even probes. Only its sends can be late.
            return Liveness(overdue=overdue)
        self._send_probe(now)
        for queue in self._queues:
            taken = queue.taken
            busy = queue.handling >= queue.concurrency
            moving = taken != self._progress[queue.name][0]
            excused = busy or moving or queue.pause.reason or self._broker_error
            if excused or self._is_empty(queue.name, now):
                self._progress[queue.name] = taken, now
        return Liveness(
            overdue=overdue,
            silence=now - max(self._probe.returned, self._excused_at),
            idle=now - min(since for _, since in self._progress.values()),
            jobs_alive=self._jobs.alive(),
        )

    def _is_empty(self, queue: str, now: float) -> bool:
        if now < self._empty_until.get(queue, now):
            return True
        if is_empty := not self._depth.ready(queue):
            self._empty_until[queue] = now + _STILL_EMPTY
        return is_empty

    def _deadlines(self) -> list[float]:
        return [
            each for queue in self._queues for each in [*queue.pipeline.providers.sending.values()]
        ]

    def _send_probe(self, now: float) -> None:
        error = self._probe.send()
        if self._probe.queue != self._connection:
            self._connection, self._excused_at = self._probe.queue, now
        unreachable = not self._probe.queue and self._depth.ready(self._queues[0].name) is None
        if unreachable or isinstance(error, BrokerUnavailable):
            self._excused_at = now
        self._broker_error = (
            str(error) if error else "RabbitMQ does not answer" if unreachable else ""
        )
        if isinstance(error, Unconfirmed):
            return
        # The broker answers us, but not the consumer: that connection is half open.
        silence = now - max(self._probe.returned, self._excused_at)
        if self._probe.queue not in ("", self._cut_connection) and silence > RECONNECT_AFTER:
            log.warning(
                "reconnecting", extra=recurring(why="no probe came back", after_s=RECONNECT_AFTER)
            )
            self._cut_connection = self._probe.queue
            self._probe.reconnect()

    def _activity(self) -> Activity:
        queues = self._queues
        paused = {queue.channel: queue.pause.reason for queue in queues if queue.pause.reason}
        one_channel = len({queue.channel for queue in queues}) == 1
        reasons = "; ".join(
            reason if one_channel else f"{channel} paused: {reason}"
            for channel, reason in paused.items()
        )
        everything = all(queue.pause.reason for queue in queues)
        return Activity(
            sending=sum(len(queue.pipeline.providers.sending) for queue in queues),
            held=sum(queue.pipelines.held() for queue in queues),
            paused=reasons if everything else "",
            broker_error=self._broker_error,
            stopping=self._stopping.is_set(),
            remark="; ".join(
                part for part in ("" if everything else reasons, self._remark) if part
            ),
        )

    def _exit(self, reason: str) -> None:
        """Drains what can be drained, then ends the process: a thread cannot be killed."""
        channels = ", ".join(dict.fromkeys(queue.channel for queue in self._queues))
        log.critical("leaving", extra=event(channel=channels, why=reason))
        self.gave_up = True
        VITALS.record_fault(reason)
        self._stopping.set()
        os.kill(os.getpid(), signal.SIGTERM)
        give_up = self._clock() + _DRAIN_TIMEOUT
        while self._clock() < give_up and any(
            deadline >= self._clock() - GRACE for deadline in self._deadlines()
        ):
            time.sleep(0.1)
        time.sleep(1.0)
        os._exit(EXIT_NOT_ALIVE)

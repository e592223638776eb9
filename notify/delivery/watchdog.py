"""Watches the worker and ends it when it would only look alive.

A worker is alive while its probes come back, its sends end, and messages that are ready are
taken. What is not its fault (RabbitMQ does not answer or has an alarm, Redis is away) is
said, not punished: a restart would not help.
"""

import logging
import os
import signal
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from notify.broker import QueueDepth
from notify.delivery.probe import Probe
from notify.delivery.provision import GRACE
from notify.delivery.queue import WorkQueue
from notify.delivery.status import Doing, StatusLine
from notify.errors import BrokerUnavailable, Unconfirmed
from notify.telemetry.logs import event
from notify.telemetry.systemd import tell_ready, tell_status, tell_stopping

log = logging.getLogger(__name__)

EXIT_NOT_ALIVE: Final = 70
_FRESH: Final = 10.0
_SILENCE: Final = 30.0
_IDLE: Final = 15.0
_EVERY: Final = 2.0
_DRAIN: Final = 30.0


@dataclass(frozen=True, kw_only=True)
class Facts:
    """What is known at one moment; times are seconds."""

    overdue: float = 0.0
    """By how much the send that is latest has passed its deadline."""
    silence: float = 0.0
    """Since a probe came back, or since the broker was known to be at fault."""
    idle: float = 0.0
    """Since when messages were ready in a queue that is not paused, threads free, and none was
    taken."""


def fault(facts: Facts) -> str:
    """Why this worker must end; empty while it is alive."""
    if facts.overdue > GRACE:
        return "send is stuck past its deadline"
    if facts.silence > _SILENCE:
        return "no probe came back through the consuming channel"
    if facts.idle > _IDLE:
        return "messages are ready and none is taken"
    return ""


class Watchdog:
    """A thread that looks every two seconds, and feeds systemd's watchdog.

    ``queues`` are those of the worker, whose ready messages ``depth`` knows.
    """

    def __init__(
        self,
        queues: Sequence[WorkQueue],
        depth: QueueDepth,
        probe: Probe,
        stopping: threading.Event,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._queues = queues
        self._depth = depth
        self._probe = probe
        self._stopping = stopping
        self._clock = clock
        self._trouble = ""
        self._connection = ""
        self._given_up = ""
        self._status = StatusLine()
        self._told_of_stop = False
        self._note = ""
        self._excused = clock()
        # For each queue how many messages had been taken, and when one was last, or need not be.
        self._moved = {queue.name: (-1, clock()) for queue in queues}
        self.gave_up = False

    def start(self) -> None:
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while True:
            # The next look comes at once when the worker is told to stop.
            if self._told_of_stop:
                time.sleep(_EVERY)
            else:
                self._stopping.wait(_EVERY)
            facts = self.look()
            if reason := fault(facts):
                self._leave(reason)
            line = self._status.line(self._doing())
            if self._stopping.is_set():
                (tell_status if self._told_of_stop else tell_stopping)(line)
                self._told_of_stop = True
            else:
                tell_status(line, alive=facts.silence < _FRESH)

    def tell_ready(self) -> None:
        """It consumes."""
        tell_ready(self._status.line(self._doing()))

    def resume(self, note: str) -> None:
        """It goes on after a reload; ``note`` stays in the status."""
        self._note = note
        self.tell_ready()

    def look(self) -> Facts:
        now = self._clock()
        overdue = max((now - deadline for deadline in self._deadlines()), default=0.0)
        if self._stopping.is_set():
            # It takes nothing more, and no probe: it may take as long as its sends do.
            return Facts(overdue=overdue)
        self._send_probe(now)
        for queue in self._queues:
            self._look_at_queue(queue, now)
        return Facts(
            overdue=overdue,
            silence=now - max(self._probe.returned, self._excused),
            idle=now - min(since for _, since in self._moved.values()),
        )

    def _deadlines(self) -> list[float]:
        return [
            each for queue in self._queues for each in [*queue.pipeline.providers.sending.values()]
        ]

    def _send_probe(self, now: float) -> None:
        error = self._probe.send()
        if self._probe.queue != self._connection:
            self._connection, self._excused = self._probe.queue, now
        away = not self._probe.queue and self._depth.ready(self._queues[0].name) is None
        if away or isinstance(error, BrokerUnavailable):
            self._excused = now
        self._trouble = str(error) if error else "RabbitMQ does not answer" if away else ""
        if isinstance(error, Unconfirmed):
            return
        # The broker answers us, but not the consumer: that connection is half open.
        silence = now - max(self._probe.returned, self._excused)
        if self._probe.queue not in ("", self._given_up) and silence > _FRESH:
            log.warning("reconnecting", extra=event(why="no probe came back", after_s=_FRESH))
            self._given_up = self._probe.queue
            self._probe.reconnect()

    def _look_at_queue(self, queue: WorkQueue, now: float) -> None:
        taken = queue.taken
        busy = queue.handling >= queue.concurrency
        moving = taken != self._moved[queue.name][0]
        excused = busy or moving or queue.pause.reason or self._trouble
        if excused or not self._depth.ready(queue.name):
            self._moved[queue.name] = taken, now

    def _doing(self) -> Doing:
        queues = self._queues
        paused = {queue.channel: queue.pause.reason for queue in queues if queue.pause.reason}
        one_channel = len({queue.channel for queue in queues}) == 1
        reasons = "; ".join(
            reason if one_channel else f"{channel} paused: {reason}"
            for channel, reason in paused.items()
        )
        everything = all(queue.pause.reason for queue in queues)
        return Doing(
            sending=sum(len(queue.pipeline.providers.sending) for queue in queues),
            held=sum(len(queue.pipeline.holding) for queue in queues),
            paused=reasons if everything else "",
            trouble=self._trouble,
            stopping=self._stopping.is_set(),
            note="; ".join(part for part in ("" if everything else reasons, self._note) if part),
        )

    def _leave(self, reason: str) -> None:
        """Drains what can be drained, then ends the process: a thread cannot be killed."""
        channels = ", ".join(dict.fromkeys(queue.channel for queue in self._queues))
        log.critical("leaving", extra=event(channel=channels, why=reason))
        self.gave_up = True
        self._stopping.set()
        os.kill(os.getpid(), signal.SIGTERM)
        give_up = self._clock() + _DRAIN
        while self._clock() < give_up and any(
            deadline >= self._clock() - GRACE for deadline in self._deadlines()
        ):
            time.sleep(0.1)
        time.sleep(1.0)
        os._exit(EXIT_NOT_ALIVE)

"""A world with beats, in which requests can crash, workers can be away, and Redis can be lost."""

import math
from collections import defaultdict
from contextlib import closing
from functools import partial

from notify.errors import NotifyError
from notify.maintenance.recovery.evidence import gather
from notify.maintenance.recovery.repairs import RepairAction
from notify.maintenance.recovery.steps import recover
from notify.schedules.files import copy_path
from notify.stores.archive.erasing import _SCRYPT_COST
from notify.stores.losses.snapshots import snapshot_mark
from tests.simulation.beats import Arrivals, BeatSite, BeatWorld
from tests.simulation.processes import Archiver, Worker
from tests.simulation.scheduler import Process
from tests.simulation.sequence_model import RETENTION

# Seconds in which the workers and the archiver finish all that they can.
_SETTLING = 10
_HEAD_START = 0.1


class StepArrivals(Arrivals):
    """Notes the time, the recipient and the text of each arrival, by its message's id."""

    def __init__(self, world):
        super().__init__(world)
        self.arrived = defaultdict(list)

    def note_arrival(self, notification, recipient, *_):
        arrival = self._world.now, recipient, notification.body
        self.arrived[notification.id].append(arrival)


class SequenceWorld(BeatWorld):
    arrivals_class = StepArrivals

    def __init__(self, site, seed):
        super().__init__(site, seed)
        self._archiver_lag, self._fault_rate, self.has_workers = 1, 0.05, True
        self._stalling, self._stalls_in = None, 0
        self._caller, self._dies_in, self._snapshot = None, math.inf, None
        copy_path(self.settings).unlink(missing_ok=True)

    def request(self, work, dies_in=math.inf):
        """Calls ``work`` in a process that dies after so many places before or after a call.

        Returns whether it has survived, and raises the ``NotifyError`` of one that has.
        """
        self._caller, self._dies_in, errors = Process("API"), dies_in, []

        def call():
            try:
                work()
            except NotifyError as error:
                errors.append(error)

        task = self.scheduler.spawn(self._caller, call)
        self.scheduler.run(until=lambda: task.dead)
        if errors:
            raise errors[0]
        return not self._caller.is_dead

    def race(self, *works, stalls_at):
        """Calls each in a process of its own, while the workers wait. Returns their errors.

        The first one stalls at that place, and the others overtake it one after the other.
        """
        errors, had_workers = [], self.has_workers

        def call(work):
            try:
                work()
            except NotifyError as error:
                errors.append(error)

        self.set_workers(False)
        tasks = [
            self.scheduler.spawn(Process("API"), partial(call, each), after=number * _HEAD_START)
            for number, each in enumerate(works)
        ]
        self._stalling, self._stalls_in = tasks[0], stalls_at
        self.scheduler.run(until=lambda: all(each.dead for each in tasks))
        self.set_workers(had_workers)
        self.faults["race with an ending"] += 1
        return errors

    def is_lost(self, place):
        task = self.scheduler.task
        if task and task is self._stalling:
            self._stalls_in -= 1
            if self._stalls_in == 0:
                self.scheduler.wait(5 * _HEAD_START)
        if task and task.process is self._caller and not task.process.is_dead:
            self._dies_in -= 1
            if self._dies_in < 0:
                self.faults["crash of a request"] += 1
                self.note(f"FAULT: death {place}")
                task.process.is_dead = True
        return super().is_lost(place)

    def end_faults(self):
        self._faults_left = 0

    def settle(self):
        self.wake_archiver()
        self.scheduler.run(seconds=_SETTLING)

    def set_workers(self, are_running):
        self.has_workers = are_running
        for each in self.processes:
            if isinstance(each, Worker):
                each.frozen_until = 0.0 if are_running else math.inf

    def take_snapshot(self):
        client = self.site.redis
        self._snapshot = {e: (client.pexpiretime(e), client.dump(e)) for e in client.scan_iter()}

    def lose_redis(self, *, from_snapshot):
        """Ends every process, and replaces Redis. They start again once the scheduler runs."""
        for each in self.processes:
            if not each.is_dead:
                each.frozen_until = 0.0
                self.end(each)
        self.redis.empty()
        client = self.site.redis
        for key, (expiry, value) in self._snapshot.items() if from_snapshot else ():
            client.restore(key, max(expiry, 0), value, replace=True, absttl=True)
        if from_snapshot:
            client.hset(*snapshot_mark(self.settings.redis.prefix, self.broker.now()))
        self.faults["restore of Redis" if from_snapshot else "loss of Redis"] += 1

    def recover(self):
        with closing(self.site.open_stores()) as stores:
            evidence = gather(stores, lost_before=None, redis_restored=False)
            for each in recover(evidence, apply=True, examined=lambda _: None):
                if each.action is not RepairAction.RESTORE_CHANGE:
                    self.note(f"{each.action} {each.subject}")

    def _start(self, kind, name):
        super()._start(kind, name)
        self.set_workers(self.has_workers)

    def _exposure(self, task, place):
        """Faults spare a worker that holds an SMS, whose outcome would then be unknown."""
        if not isinstance(task.process, Worker):
            return super()._exposure(task, place) or 0.1 * isinstance(task.process, Archiver)
        held = (each.notification.channel for each in task.process.held)
        return bool(task.delivery) and {*held} == {"person"}


class SequenceSite(BeatSite):
    """Its retention is shorter than a step's grace, so that a claim can expire before that."""

    world_class = SequenceWorld

    def _write(self, files):
        super()._write({name: _with_retention(name, text) for name, text in files.items()})

    def _shortcuts(self):
        return super()._shortcuts() | {
            "notify.stores.archive.erasing._SCRYPT_COST": _SCRYPT_COST | {"n": 16}
        }

    def _calls(self):
        return super()._calls() | {
            "notify.maintenance.recovery.evidence._existing_queues": lambda _: (["queue"], {}),
            "notify.maintenance.recovery.possibly_lost._empty_queues": lambda _: set(),
            "notify.stores.redis.durability.appends": lambda _: True,
        }


def _with_retention(name, text):
    if name not in ("channels/sms.toml", "channels/person.toml"):
        return text
    text = text if "[retry]" in text else f"[retry]\n{text}"
    text = text.replace("[retry]\n", '[retry]\ngive_up_after = { urgent = "1h", normal = "1d" }\n')
    return text.replace("[send]\n", f"[send]\nretention = {RETENTION}\n")

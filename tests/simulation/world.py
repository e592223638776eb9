"""The processes and servers of one seed, and the faults that hit them."""

import random
from collections import Counter

from notify.stores.ledger.worker_notes import RENEW_EVERY
from tests.simulation.aims import aim_of
from tests.simulation.clock import START
from tests.simulation.model import Model
from tests.simulation.observer import Observer
from tests.simulation.processes import Archiver, Worker
from tests.simulation.scheduler import Process, Scheduler
from tests.simulation.servers import ABANDONED_AFTER, Broker, Gateways, RedisServer, SqlServer
from tests.simulation.traps import Traps

FAULTS = {"death": 4, "loss": 5, "redelivery": 2, "freeze": 2, "stop": 0.5, "Redis outage": 1}
# RabbitMQ closes the connection of a process that is frozen for so many seconds.
_MISSED_HEARTBEATS = 20


class World:
    """Each seed has its own mix of faults, so that rare ones also occur together."""

    def __init__(self, site, seed, model=None, aim=None):
        self.random = dice = random.Random(f"world {seed}")
        self.aim = aim = aim or aim_of(seed)
        self.setup = aim.draw_setup(random.Random(f"setup {seed}"))
        self.site, self.settings = site, site.settings_for(self.setup)
        self.scheduler, self.model, self.log = Scheduler(site.clock, dice), model or Model(), []
        self.observer, self.faults, self.demands = Observer(self), Counter(), Counter()
        self.broker, self.gateways = Broker(self), Gateways(self, site.http_url)
        self.redis, self.sql = RedisServer(self, site.redis), SqlServer(self)
        self.processes, self._nature = [], Process("")
        self.archiver_is_due, self._archiver_timer = False, None
        self._weights = {name: each * dice.choice([0.05, 1, 1, 3]) for name, each in FAULTS.items()}
        self._fault_rate = dice.choice([0.02, 0.05, 0.1])
        self._faults_left = dice.choice(aim.faults)
        self._archiver_lag = dice.choice([1, 30, 600, 600, 600])
        if dice.random() < aim.prompt_archiver:
            self._archiver_lag = 1
        self.traps, self.notes_are_due_until = Traps(self), 0.0

    @property
    def now(self):
        return self.site.clock.now

    def start(self):
        for kind, name in ((Worker, "worker 1"), (Worker, "worker 2"), (Archiver, "archiver")):
            self._start(kind, name)

    def close(self):
        self.scheduler.close()
        for process in self.processes:
            process.close()

    def note(self, text):
        task = self.scheduler.task
        who = task.process.name if task else "user"
        self.log.append(f"{self.now - START:10.3f}  {who:8}  {text}")

    def demand(self, what, holds, id):
        """Checks a rule that applies only now and then, and counts how often it has applied."""
        self.demands[what] += 1
        self.model.expect(holds, f"it is not true that {what}", id)

    def later(self, seconds, work):
        return self.scheduler.spawn(self._nature, work, seconds)

    def wake_archiver(self, at_once=False, after=None):
        """The archiver polls only after something has happened, and may be late."""

        def wake():
            self.archiver_is_due, self._archiver_timer = True, None

        seconds = 0.25 if at_once else after or self._archiver_lag
        timer = self._archiver_timer = self._archiver_timer or self.later(seconds, wake)
        timer.wakes_at = min(timer.wakes_at, self.now + seconds)

    def renew_notes(self, seconds):
        """Workers renew their notes only while that can change something, or to make a claim."""
        self.notes_are_due_until = max(self.notes_are_due_until, self.now + seconds)

    def forget_worker(self):
        """Lets the other workers remove the note of one that has just died, in due time."""
        self.later(ABANDONED_AFTER, lambda: self.renew_notes(seconds=RENEW_EVERY))

    def call(self, server, request, error):
        """Makes a request to a server. Raises the ``error`` if it or its reply is lost."""
        if self.is_lost(f"before {server}"):
            raise error("the request was lost")
        reply = request()
        if self.is_lost(f"after {server}"):
            raise error("the reply was lost")
        return reply

    def is_lost(self, place):
        """Lets other tasks run, and may inject a fault. Returns whether the call must fail."""
        self.scheduler.wait(0)
        if task := self.scheduler.task:
            self.traps.spring(task, place)
        if not task or not self._faults_left:
            return False
        if self.random.random() >= self._fault_rate * self._exposure(task, place):
            return False
        (fault,) = self.random.choices([*self._weights], self._weights.values())
        self._faults_left -= 1
        if fault == "Redis outage":
            self.fail_redis()
            return False
        self.faults[fault] += 1
        self.note(f"FAULT: {fault} {place}{f', with {task.delivery}' if task.delivery else ''}")
        self.inject(fault, task.process)
        self.scheduler.wait(0)
        return fault == "loss"

    def note_trouble(self, fault):
        self.scheduler.task.process.troubles.append((self.now, fault))

    def fail_redis(self):
        """Returns False if an outage has begun already."""
        if self.redis.is_failing:
            return False
        self.faults["Redis outage"] += 1
        self.redis.is_failing = True
        lost = self.random.choice([0, 0.01, 0.05, 1])
        down = self.random.choice([0.5, 3, 3, 30, 30, 150])

        def fail():
            if lost:
                self.redis.stop_syncing()
                self.scheduler.wait(lost)
            self.redis.fail(down, restarts=bool(lost) or self.random.random() < 0.7)

        self.later(0, fail)
        return True

    def end(self, process):
        """Ends a process, and starts another as systemd would."""
        process.is_dead = True
        process.disconnect()
        seconds = self.random.choice([1, 5])
        self.observer.note_absence(process.name, seconds)
        self.later(seconds, lambda: self._start(type(process), process.name))

    def inject(self, fault, process):
        process.troubles.append((self.now, fault))
        if fault == "death":
            self.end(process)
            if isinstance(process, Worker):
                self.forget_worker()
        elif fault == "redelivery":
            process.disconnect()
        elif fault == "stop":
            process.stopping.set()
        elif fault == "freeze":
            seconds = self.random.choice([2, 8, 45, 45])
            process.frozen_until = self.now + seconds
            self.observer.note_absence(process.name, seconds)
            self.note(f"is frozen for {seconds} s")
            if seconds > _MISSED_HEARTBEATS:
                self.later(_MISSED_HEARTBEATS, process.disconnect)

    def _start(self, kind, name):
        self.processes.append(process := kind(name, self))
        self.scheduler.spawn(process, process.run)
        self.wake_archiver()

    def _exposure(self, task, place):
        """Faults prefer the calls that follow a claim, and mostly spare the many polls."""
        if task.delivery:
            return 1.5 if task.delivery.claimed_at else 0.7
        return 0.7 if "commit" in place else 0.07

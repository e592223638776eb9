"""Faults that a plot prepares, and that strike at a certain call."""

import math

from notify.core.channels import has_phone_numbers
from tests.simulation.processes import Archiver, Worker

# A delivery passes so many places from its provider's response to its acknowledgement.
_PLACES_OF_A_SEND = 4


class Traps:
    def __init__(self, world):
        self._world = world
        self.archiver_dies_in = math.inf
        """The archiver dies once it has passed so many places before or after a call."""
        self.at_next_send = None
        """``lose_claim`` or ``restart_cleanly``, for the next message to a phone."""
        self.deaths_in_runs = 0
        """So many workers die when they have claimed a run."""
        self._doomed, self._power_fails_in = None, 0

    def spring(self, task, place):
        """A task has come to a place where a fault can hit it."""
        if isinstance(task.process, Archiver):
            self._count_down(task.process, place)
        elif task.delivery and task.delivery is self._doomed:
            self._power_fails_in -= bool(task.delivery.status)
            if self._power_fails_in < 0:
                self._cut_power(task.delivery)
                self._world.scheduler.wait(0)
        elif self.deaths_in_runs and task.delivery and task.delivery.claimed_at:
            if task.delivery.notification.channel == "person":
                self.deaths_in_runs -= 1
                self._hit([task.process], ["death"])
                self._world.scheduler.wait(0)
        elif (delivery := task.delivery) and (trap := self.at_next_send):
            is_due = has_phone_numbers(delivery.notification.channel) and not delivery.claimed_at
            if is_due and not self._world.redis.is_failing:
                self.at_next_send, self._world.redis.is_failing = None, True
                trap(delivery)

    def lose_claim(self, delivery):
        """Redis loses the claim, mostly before RabbitMQ has the acknowledgement of the send."""
        world = self._world
        world.faults["loss during a send"] += 1
        world.redis.stop_syncing()
        self._doomed, self._power_fails_in = delivery, world.random.randrange(_PLACES_OF_A_SEND + 1)
        world.later(0.5, lambda: self._cut_power(delivery))

    def restart_cleanly(self, _):
        """Redis restarts without a loss, and RabbitMQ redelivers what the workers have."""
        world = self._world
        world.faults["clean restart"] += 1
        self._hit(self._workers(), ["redelivery"])
        world.later(0, lambda: world.redis.fail(world.random.choice([0.5, 3]), restarts=True))

    def _cut_power(self, delivery):
        """The failure of Redis may hit the delivery's worker too, or both workers."""
        world, dice = self._world, self._world.random
        if self._doomed is delivery:
            self._doomed, workers = None, self._workers()
            own = [each for each in workers if each is delivery.worker]
            self._hit(dice.choice([[], own, own, workers, workers]), ["death"] * 2 + ["redelivery"])
            world.redis.fail(dice.choice([0.5, 3, 30]), restarts=True)

    def _workers(self):
        return [e for e in self._world.processes if isinstance(e, Worker) and not e.is_dead]

    def _hit(self, workers, faults):
        fault = self._world.random.choice(faults)
        for each in workers:
            self._world.note(f"FAULT: {fault} of {each.name}")
            self._world.inject(fault, each)

    def _count_down(self, archiver, place):
        world = self._world
        self.archiver_dies_in -= 1
        if self.archiver_dies_in < 0 and not archiver.is_dead:
            self.archiver_dies_in = math.inf
            world.faults["death after a receipt"] += 1
            world.note(f"FAULT: death {place}")
            world.inject("death", archiver)
            world.scheduler.wait(0)

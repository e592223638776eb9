"""Faults that a plot prepares, and that strike at a certain call."""

import math

from notify.core.channels import has_phone_numbers
from tests.simulation.processes import Archiver, Worker


class Traps:
    def __init__(self, world):
        self._world = world
        self.archiver_dies_in = math.inf
        """The archiver dies once it has passed so many places before or after a call."""
        self.at_next_send = None
        """``lose_claim`` or ``restart_cleanly``, for the next message to a phone."""

    def spring(self, task, place):
        """A task has come to a place where a fault can hit it."""
        if isinstance(task.process, Archiver):
            self._count_down(task.process, place)
        elif (delivery := task.delivery) and (trap := self.at_next_send):
            is_due = has_phone_numbers(delivery.notification.channel) and not delivery.claimed_at
            if is_due and not self._world.redis.is_failing:
                self.at_next_send, self._world.redis.is_failing = None, True
                trap(delivery)

    def lose_claim(self, delivery):
        """Redis loses the claim soon after the provider has got the message.

        A power failure may end that worker too, or both.
        """
        world, dice = self._world, self._world.random
        world.faults["loss during a send"] += 1
        world.redis.stop_syncing()

        def fail():
            world.scheduler.wait(1, until=lambda: delivery.requests)
            world.scheduler.wait(dice.choice([0, 0, 0.002, 0.005]))
            workers = self._workers()
            own = [each for each in workers if each is delivery.worker]
            self._hit(dice.choice([[], own, own, workers, workers]), ["death"] * 2 + ["redelivery"])
            world.redis.fail(dice.choice([0.5, 3, 30]), restarts=True)

        world.later(0, fail)

    def restart_cleanly(self, _):
        """Redis restarts without a loss, and RabbitMQ redelivers what the workers have."""
        world = self._world
        world.faults["clean restart"] += 1
        self._hit(self._workers(), ["redelivery"])
        world.later(0, lambda: world.redis.fail(world.random.choice([0.5, 3]), restarts=True))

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

"""A random history of sequences and ``send_at``s, and its comparison with the model.

The beats run on the hour, and users act at twenty past. Everything is due or expires at ten past or
from twenty to, so the delay that a fault causes changes no result.
"""

import math
import random
from collections import Counter
from datetime import UTC, datetime
from functools import partial

from notify import People, Topics
from notify.errors import IdReused, InvalidNotification, NotFound, SequenceCancelled
from tests.simulation.sequence_application import ShopApplication
from tests.simulation.sequence_model import HOUR, SUBSCRIBER, Request, Stage, Step

NUMBERS = {name: f"+49170123100{n}" for n, name in enumerate(("ada", "bob", "eve", SUBSCRIBER))}
_PEOPLE, _GROUPS = [*NUMBERS][:3], "ab"
_ACTIONS = {
    "start": 3,
    "send_at": 1.5,
    "repeat": 4,
    "race": 1,
    "acknowledge": 1.5,
    "cancel": 0.7,
    "cancel_id": 0.8,
    "cancel_label": 0.8,
    "cancel_recipient": 0.4,
    "lift": 1.5,
    "erase": 0.6,
    "export": 0.8,
    "snapshot": 0.6,
    "lose_redis": 1.2,
    "stop_beats": 0.8,
    "stop_workers": 0.6,
}
_DELAYS = (1, 2, 5, 24, 50, 120, 240, 960)
_PAUSES = (0, 0, 0, 1, 1, 2, 4, 23, 49, 97)
_MOST_REQUESTS = 5
# How much longer steps may take that wait for each other.
_TURNS = 12


class SequenceHistory:
    def __init__(self, world, seed):
        self.world, self.random = world, random.Random(seed)
        self.hour = self._beats_from = self._workers_from = math.ceil(world.now / HOUR) * HOUR
        world.site.clock.set(self.hour + HOUR / 3)
        self.shop, self.requests, self.found = ShopApplication(world), [], []
        self._people, self._cancelled = People.on(self.shop.stores, by="test"), set()
        self._copy_due = 0
        self._has_snapshot, self._crashes = False, self.random.choice([0.1, 0.4, 0.7])
        for name, number in NUMBERS.items():
            self._people.update(name, sms=number)
        Topics.on(self.shop.stores, by="test").change("desk", add=[SUBSCRIBER])

    @property
    def items(self):
        return [item for each in self.requests for item in each.items]

    def close(self):
        self.shop.close()

    def play(self):
        """Stops at the first problem, since the model is wrong from there on."""
        dice = self.random
        weights = [each * dice.choice([0.1, 1, 3]) for each in _ACTIONS.values()]
        self.world.start()
        for action in ("start", *dice.choices([*_ACTIONS], weights, k=16)):
            getattr(self, action)()
            self._settle()
            self._wait(dice.choice(_PAUSES))
            if self.found:
                return
        while not self.found and (hours := self._next_events()):
            self._wait((min(hours) - self.hour) // HOUR)
            if dice.random() < 0.3:
                self.repeat()
                self._settle()

    def ends(self):
        def end_of(item):
            is_stopped = item.stops and item.stage is Stage.STOPPED
            return f"stopped by {min(item.stops).split()[0]}" if is_stopped else item.stage.value

        return Counter(map(end_of, self.items))

    # Time

    def _next_events(self):
        """The later hours at which a beat or a worker has something to do."""
        due = (each.due for each in self.items if each.stage is Stage.SCHEDULED)
        hours = {max(math.ceil(at / HOUR) * HOUR, self._beats_from) for at in due}
        if self._copy_due and (hour := max(self._copy_due, self._beats_from)) > self.hour:
            hours.add(hour)
        hours |= set() if self.world.has_workers else {self._workers_from}
        return {max(each, self.hour + HOUR) for each in hours}

    def _wait(self, hours):
        world, end = self.world, self.hour + hours * HOUR
        while self.hour < end and not self.found:
            self.hour = min([end, *self._next_events()])
            world.scheduler.run(seconds=self.hour - world.now)
            world.set_workers(self.hour >= self._workers_from)
            if self.hour >= self._beats_from:
                self._run_beats()
            world.scheduler.run(seconds=self.hour + HOUR / 3 - world.now - 30)
            world.end_faults()
            self._settle(at=self.hour)

    def _run_beats(self):
        """Whether an old item is in doubt depends on the age of its copy, so its status decides."""
        waiting = [each for each in self.items if each.stage is Stage.SCHEDULED]
        for each in waiting:
            each.fire(self.world.now)
        self.world.run_beats()
        for each in waiting:
            if (
                each.may_be_purged
                and not each.stops
                and self.shop.status(each).startswith("unknown")
            ):
                each.stage = Stage.UNKNOWN

    def _settle(self, at=None):
        self.world.settle()
        if self.world.has_workers:
            pairs = [pair for each in self.requests for pair in each.deliver(at or self.world.now)]
            for _ in range(_TURNS):
                if not all(self._arrivals(each) for each in self.items if each.stage is Stage.SENT):
                    self.world.settle()
            for earlier, later in pairs:
                if self._arrivals(earlier) > self._arrivals(later) > []:
                    self.found.append(f"{later.id} has overtaken {earlier.id}")
        self.found += self._problems()

    # Requests

    def start(self):
        dice, steps = self.random, []
        for name in ("one", "two", "three", "four")[: dice.randint(2, 4)]:
            later = {"after": dice.choice(_DELAYS) * HOUR + HOUR // 3}
            step = Step(
                name,
                **dice.choice([{}, later, later, later, {"before": 5 * HOUR // 2}]),
                to=dice.choice(["person", "person", "role", "topic"]),
                workflow=dice.choice(["plain", "plain", "other", "other", "brief"]),
                even_if_acknowledged=dice.random() < 0.3,
            )
            steps.append(step)
        person, role = dice.sample(_PEOPLE, 2)
        self._add(person, dice.choice([1, 6, 30, 200]) * HOUR + 600, steps=tuple(steps), role=role)

    def send_at(self):
        self._add(self.random.choice(_PEOPLE), self.random.choice(_DELAYS) * HOUR + 2400)

    def _add(self, person, seconds, **fields):
        if (number := len(self.requests)) < _MOST_REQUESTS:
            own = {"id": f"shop:r{number}", "group": self.random.choice(_GROUPS)}
            self.requests.append(Request(person=person, at=self.hour + seconds, **own, **fields))
            self._request(self.requests[-1])

    def repeat(self):
        """Prefers what is incomplete. The manual forbids repeating a stopped ``send_at``."""
        now = self.world.now
        known = [e for e in self.requests if not e.items or now + HOUR < e.forgotten_at]
        known = [e for e in known if e.steps or not any(item.stops for item in e.items)]
        known = [e for e in known if e.items or e.steps or now < e.at]
        stages = {Stage.UNSTORED, Stage.LOST}
        missing = [e for e in known if not e.items or stages & {item.stage for item in e.items}]
        if known:
            self._request(self.random.choice(known + missing * 3))

    def _request(self, request):
        shop, world, began = self.shop, self.world, self.world.now
        what = "; ".join(map(str, request.steps)) or "a send_at"
        facts = request.group, request.person, request.role, self._time(request.at)
        self._note("requests", request.id, "again" if request.items else f"{facts}: {what}")
        call = partial(shop.start if request.steps else shop.send_at, request)
        if any(each.stage is Stage.UNKNOWN for each in request.items):
            # The next beat publishes this copy, which gives the dead letter its content.
            self._copy_due = self.hour + HOUR
        try:
            survived = self._call(call, places=14 + 6 * len(request.steps))
        except (IdReused, InvalidNotification) as error:
            if not request.may_be_refused(world.now):
                self.found.append(f"{request.id} is refused: {error}")
            return
        if not request.items and (started := shop.accepted_at(request)):
            request.accept(began if survived or not request.steps else started)
        for each in request.items:
            if survived or shop.has_stored(each):
                request.store(each, world.now, has_crashed=not survived)
        if survived and not request.items:
            self.found.append(f"{request.id} was accepted, but is not stored")

    def _call(self, work, places):
        crashes = self.random.random() < self._crashes
        return self.world.request(work, self.random.randrange(places) if crashes else math.inf)

    def _complete(self, work, places):
        """An operator repeats a command that has crashed."""
        while not self._call(work, places):
            self.world.note("repeats that")

    # Endings

    def acknowledge(self):
        self._end("acknowledged")

    def cancel(self):
        self._end("cancelled")

    def race(self):
        """Two repeats race with an ending. None of them may be refused."""
        now = self.world.now
        known = [each for each in self.requests if self._is_known(each) and each.steps]
        if not (known := [each for each in known if "cancelled" not in each.states(now)]):
            return
        missing = [e for e in known if any(item.stage is Stage.UNSTORED for item in e.items)]
        request = self.random.choice(missing or known)
        ending = self.random.choice(["acknowledged", "cancelled"])
        self._note("repeats", request.id, "twice, and at the same time makes it", ending)
        start = partial(self.shop.start, request)
        end = partial(self.shop.end, request, ending)
        errors = self.world.race(start, start, end, stalls_at=self.random.randint(2, 12))
        self.found += [f"{request.id} is refused in a race: {each}" for each in errors]
        for each in request.items:
            if each not in request.covered_by(ending) or self.shop.has_stored(each):
                request.store(each, self.world.now, has_crashed=False)
        request.end(ending)

    def _end(self, ending):
        """An ending that has crashed may have stopped some steps. Their statuses say which."""
        if not (known := [each for each in self.requests if self._is_known(each) and each.steps]):
            return
        running = [each for each in known if "running" in each.states(self.world.now)]
        request = self.random.choice(known + running * 3)
        states = request.states(self.world.now)
        self._note("makes", request.id, ending)
        call = partial(self.shop.end, request, ending)
        for _ in range(self.random.choice([1, 2])):
            try:
                survived = self._call(call, places=28)
            except SequenceCancelled:
                if states != {"cancelled"}:
                    self.found.append(f"{request.id} cannot be {ending}")
                return
            if survived and ending == "acknowledged" and states == {"cancelled"}:
                self.found.append(f"{request.id} was acknowledged although it is cancelled")
            elif survived or self.shop.has_ending(request, ending):
                request.end(ending)
                request.may_stay_cancelled |= "cancelled" in states
            else:
                for each in request.covered_by(ending):
                    each.stops |= {ending} if self.shop.is_cancelled_by_id(each) else set()

    def cancel_id(self):
        stages = Stage.SCHEDULED, Stage.QUEUED, Stage.LOST
        known = [item for each in self.requests if self._is_known(each) for item in each.items]
        if known := [each for each in known if each.stage in stages and not each.stops]:
            item = self.random.choice(known)
            self._note("cancels", item.id)
            try:
                self._complete(partial(self.shop.cancel_id, item), places=24)
                item.stops.add("id")
            except NotFound:
                if not item.may_be_forgotten(self.world.now):
                    self.found.append(f"{self._describe(item)}, but cannot be cancelled")

    def cancel_label(self):
        group = self.random.choice(_GROUPS)
        covered = [item for each in self.requests if each.group == group for item in each.items]
        self._cancel(f"label {group}", covered)

    def cancel_recipient(self):
        person = self.random.choice(_PEOPLE)
        self._cancel(f"recipient {person}", [e for e in self.items if e.recipient == person])

    def _cancel(self, selector, covered):
        self._note("cancels by", selector)
        self._complete(partial(self.shop.cancel, selector), places=40)
        self._cancelled.add(selector)
        for each in covered:
            each.stops.add(selector)

    def lift(self):
        if not self._cancelled:
            return
        self._cancelled.remove(selector := self.random.choice(sorted(self._cancelled)))
        self._note("lifts the cancellation by", selector)
        self._complete(partial(self.shop.lift, selector), places=24)
        for each in self.items:
            each.stops.discard(selector)
        self._follow_lifted({"scheduled": Stage.SCHEDULED})

    def _follow_lifted(self, stages):
        """What was due before its lift is only restored if Redis or a copy still has its content.

        That depends on when a beat has tidied, so its status decides.
        """
        for each in self.items:
            if each.stage is Stage.STOPPED and not each.stops:
                each.stage = stages.get(self.shop.status(each), each.stage)

    def erase(self):
        """The person signs up again, so a missing address stops nothing."""
        self._note("erases", person := self.random.choice(_PEOPLE))
        self._complete(partial(self._people.erase, person), places=16)
        for each in self.requests:
            if each.items:
                each.erase(person)
        self.world.settle()
        self._people.update(person, sms=NUMBERS[person])

    # Outages and losses

    def stop_beats(self):
        self._beats_from = self.hour + self.random.choice([2, 4, 30, 100, 200]) * HOUR
        self.world.faults["beat outage"] += 1
        self._note("FAULT: no beat runs until", self._time(self._beats_from))

    def stop_workers(self):
        if self.world.has_workers:
            self._workers_from = self.hour + self.random.choice([2, 4, 30]) * HOUR
            self.world.set_workers(False)
            self.world.faults["worker outage"] += 1
            self._note("FAULT: no worker runs until", self._time(self._workers_from))

    def export(self):
        self.shop.export()
        self._note_copy("export")

    def snapshot(self):
        self.world.take_snapshot()
        self._has_snapshot = True
        self._note_copy("snapshot")

    def _note_copy(self, name):
        self._note("makes the", name)
        for each in self.items:
            each.copy_to(name)

    def lose_redis(self):
        """Sometimes the beats are away first, so that something is due at the loss."""
        if self.random.random() < 0.3 and (hours := self._next_events()):
            self._beats_from = max(self._beats_from, min(hours) + HOUR)
            self._note("FAULT: no beat runs until", self._time(self._beats_from))
            self._wait((min(hours) - self.hour) // HOUR)
        from_snapshot = self._has_snapshot and self.random.random() < 0.7
        self._note("FAULT: Redis is", "restored from the snapshot" if from_snapshot else "empty")
        self.world.lose_redis(from_snapshot=from_snapshot)
        if self.random.random() < 0.4:
            self._note("lets the processes start before the recovery")
            self.world.settle()
            if from_snapshot:
                self.world.run_beats()
                self.world.end_faults()
        self._note("recovers")
        self._complete(self.world.recover, places=250)
        for each in self.items:
            each.lose(self.world.now, ("snapshot", "export") if from_snapshot else ("export",))
        self._follow_lifted(
            {"scheduled": Stage.SCHEDULED, "unknown/unknown_outcome": Stage.UNKNOWN}
        )

    # Checks

    def _is_known(self, request):
        return bool(request.items) and self.world.now + HOUR < request.forgotten_at

    def _arrivals(self, item):
        arrived = self.world.model.arrived
        return [each for key in arrived if key.startswith(f"{item.id}:") for each in arrived[key]]

    def _problems(self):
        yield from self.world.model.problems
        arrived, now = self.world.model.arrived, self.world.now
        unexplained = {*arrived}
        for request in self.requests:
            for item in request.items:
                unexplained -= {key for key in arrived if key.startswith(f"{item.id}:")}
                yield from self._compare_arrivals(request, item, self._arrivals(item))
            if request.steps and self._is_known(request):
                yield from self._compare_sequence(request)
            else:
                for item in request.items:
                    if (status := self.shop.status(item)) not in (true := item.own_statuses(now)):
                        yield f"{self._describe(item)}, but is {status}, and not {sorted(true)}"
        yield from (f"{id} has arrived, but was never accepted" for id in sorted(unexplained))

    def _compare_sequence(self, request):
        now, (state, statuses) = self.world.now, self.shop.look_up(request)
        if state not in (true := request.states(now)):
            yield f"{request.id} is {state}, and not {sorted(true)}: {statuses}"
        for item, (status, due) in zip(request.items, statuses, strict=True):
            if status not in (true := item.statuses(now)):
                yield f"{self._describe(item)}, but is {status}, and not {sorted(true)}"
            if abs(due - item.due) > 1:
                yield f"{item.id} has moved to {self._time(due)}"

    def _compare_arrivals(self, request, item, copies):
        if len(copies) != (item.stage is Stage.SENT):
            yield f"{self._describe(item)}, but has arrived {len(copies)} times"
        for at, *message in copies:
            if not item.due <= at <= item.expires:
                yield f"{self._describe(item)}, but has arrived at {self._time(at)}"
            if message != [NUMBERS[item.recipient], f"Code {request.id[-1]}"]:
                yield f"{item.id} has arrived as {message}"

    def _describe(self, item):
        stops = f", and covered by {sorted(item.stops)}" if item.stops else ""
        return f"{item.id}, due {self._time(item.due)}, should be {item.stage}{stops}"

    @staticmethod
    def _time(seconds):
        return f"{datetime.fromtimestamp(seconds, UTC):%m-%d %H:%M}"

    def _note(self, *words):
        self.world.note(" ".join(map(str, (self._time(self.world.now), *words))))

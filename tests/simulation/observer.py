"""Notes what passes between the simulated processes and their servers. It reads no status."""

import json
import math
from collections import defaultdict
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from notify.core.channels import has_phone_numbers
from notify.core.directory.person import person_key
from notify.core.kinds import PARENT_KINDS, Kind
from notify.stores.ledger import scripts
from tests.simulation.scheduler import Process
from tests.simulation.servers import Queued

LEASE = 10.0


class Request(NamedTuple):
    """An attempt to reach a provider."""

    at: float
    provider: str


class Receipt(NamedTuple):
    """A final receipt. ``blames`` is a key of ``carriers.FAILURES``, or None for a delivery."""

    at: float
    provider: str
    state: str
    blames: str | None


class Publication(NamedTuple):
    """When a generation was first published, and in which delivery. None stands for the user."""

    at: float
    by: "Delivery | None"


@dataclass(eq=False)
class Delivery:
    """One time that RabbitMQ has handed a message to a worker."""

    queued: Queued
    worker: Process
    returns: int
    tick: int
    began_at: float
    ended_at: float = math.inf
    requests: list = field(default_factory=list)
    objections: list = field(default_factory=list)
    """Why the model forbade sending it, at the moment of its claim."""
    claimed_at: float | None = None
    sending_at: float = math.inf
    settled_at: float = math.inf
    """When Redis got its outcome, or got the claim back."""
    last_call_at: float = 0.0
    wrote_at: float = 0.0
    """Its last write to Redis, from its claim on."""
    provider: str = ""
    status: int | None = None
    """The response of the last provider that it reached."""
    is_unanswered: bool = False
    is_cut_off: bool = False
    """Whether RabbitMQ took it back after a lost connection."""
    is_forgotten: bool = False
    """Whether Redis has lost some of what it wrote."""
    has_lost_its_claim: bool = False

    def __post_init__(self):
        self.envelope = self.queued.envelope
        self.generation = self.envelope.generation  # A late copy can claim a later one.
        self.notification, self.id = self.envelope.notification, self.envelope.notification.id

    def __str__(self):
        envelope = self.envelope
        mark = ", redelivered" if self.returns or envelope.redelivered else ""
        return f"{self.id} (attempt {envelope.generation}.{envelope.attempt}{mark})"

    def was_interrupted(self, since=0.0):
        """Whether faults kept the worker from settling its claim in time. One lost call cannot."""
        if self.claimed_at is None or self.settled_at < self.claimed_at + LEASE:
            return False
        start = max(since, self.claimed_at)
        faults = [e for at, e in self.worker.troubles if start <= at <= self.claimed_at + LEASE]
        return faults.count("loss") > 1 or bool({*faults} - {"loss", "redelivery"})

    @property
    def troubles(self):
        """The faults that have hit its worker meanwhile, each with its time."""
        return [each for each in self.worker.troubles if self.began_at <= each[0] <= self.ended_at]

    def follows(self, earlier):
        """Whether it has the same message as an earlier delivery, or a copy or a retry of that."""
        source = self.queued.source
        is_copy = source is not None and source.id == self.id
        return self.queued is earlier.queued or (is_copy and source.follows(earlier))

    @property
    def lacks_outcome(self):
        """Whether a fault has left its claim without an outcome in Redis."""
        is_lost = self.is_forgotten and self.claimed_at is not None
        return is_lost or self.was_interrupted()


class Observer:
    """``obstacles`` has what the model knew against each id while a worker was handling it."""

    def __init__(self, world):
        self._world, self._model = world, world.model
        self.envelopes, self.deliveries = {}, defaultdict(list)
        self.obstacles, self.callbacks = defaultdict(set), defaultdict(list)
        self.publications, self.callback_paths = defaultdict(dict), defaultdict(set)
        self.absences, self.failures = defaultdict(list), defaultdict(list)
        """By name: when Redis, a process or a provider was away, and when a provider failed."""
        self.requests = defaultdict(list)
        """When each provider was asked, and in which delivery."""
        self.failing, self.responsive = set(), set()
        """The providers that have had a temporary failure, and those that have not only failed."""
        self.letters = set()
        """The id and the generation of each dead letter that the archiver has stored."""
        self.receipts = defaultdict(list)
        """The final receipts of each id and generation."""
        self.second_tries = self._model.second_tries
        self.idle_rounds = []
        """The beginning and the end of each round in which the archiver has found nothing to do."""
        self.gone, self.first_loss_at, self._losses = set(), math.inf, []
        self.restarts = []
        """When each process of Redis has ended, and when the next one was ready."""
        self.has_lost_files, self._files_stored_at = False, 0.0
        self._under_way, self._by_owner = [], {}

    @property
    def _delivery(self):
        task = self._world.scheduler.task
        return task.delivery if task else None

    def begin(self, queued, worker):
        delivery = Delivery(queued, worker, queued.returns, self._model.tick(), self._world.now)
        self.deliveries[delivery.id].append(delivery)
        return delivery

    @contextmanager
    def handling(self, delivery):
        task = self._world.scheduler.task
        task.delivery = delivery
        self._under_way.append(delivery)
        self._note_obstacles(delivery)
        try:
            yield
        finally:
            self._under_way.remove(delivery)
            task.delivery, delivery.ended_at = None, self._world.now

    def applied_at(self, known_at):
        """By when the archiver had certainly acted on all that it could know at that time."""
        return next((end for start, end in self.idle_rounds if known_at < start), math.inf)

    def is_second_try(self, id, generation):
        return generation == 2 and id in self.second_tries

    def has_lost(self, start, end):
        """Whether Redis has lost any write from that time."""
        return any(since <= end and start <= until for since, until in self._losses)

    def note_change(self):
        for delivery in self._under_way:
            self._note_obstacles(delivery)

    def mark_counted(self, queued):
        """Keeps the first envelope of each id's latest generation."""
        envelope, delivery = queued.envelope, self._delivery
        id, queued.source = envelope.notification.id, delivery
        is_by_archiver = (
            self._world.scheduler.task and self._world.scheduler.task.process.name == "archiver"
        )
        if is_by_archiver and has_phone_numbers(envelope.notification.channel):
            self._world.note(f"publishes a second try of {id}")
            self._model.expect(envelope.generation == 2, "got a third try", id)
            self.second_tries.add(id)
        self.publications[id].setdefault(
            envelope.generation, Publication(self._world.now, delivery)
        )
        known = self.envelopes.get(id)
        if not known or known.generation < envelope.generation:
            self.envelopes[id] = envelope
            if envelope.kind not in PARENT_KINDS:
                self.obstacles[id].clear()
        self._model.mark_counted(envelope.notification, delivery and delivery.tick)

    def note_commands(self, commands):
        """Takes a round trip that Redis has executed, whether or not its reply arrives."""
        delivery, now = self._delivery, self._world.now
        if delivery:
            delivery.last_call_at = now
            if delivery.wrote_at and not all(each.read_only for each in commands):
                delivery.wrote_at = now
        for command in commands:
            if command.script is scripts.CLAIM._text and command.reply[3] == "claimed":
                self._by_owner[command.args[3]] = delivery
                delivery.claimed_at, delivery.tick = now, self._model.tick()
                delivery.generation, delivery.wrote_at = int(command.reply[4]), now
                delivery.objections = self._objections(delivery)
            elif command.script is scripts.CLAIM._text and command.reply[3] == "unpublished":
                delivery.wrote_at = now
            elif command.script in (scripts.RECORD._text, scripts.RELEASE._text):
                for settled in filter(None, map(self._by_owner.get, command.args)):
                    settled.settled_at, settled.wrote_at = min(now, settled.settled_at), now
            elif command.args[:1] == ("SET",) and ":template" in command.args[1]:
                self._files_stored_at = now

    def note_loss(self, since):
        self.has_lost_files |= self._files_stored_at >= since
        self.first_loss_at = min(self.first_loss_at, self._world.now)
        self._losses.append((since, self._world.now))
        for deliveries in self.deliveries.values():
            for each in deliveries:
                each.is_forgotten |= each.wrote_at >= since
                each.has_lost_its_claim |= (each.claimed_at or 0) >= since

    def note_absence(self, name, seconds):
        self.absences[name].append((self._world.now, self._world.now + seconds))

    def remember_failure(self, provider, *, trips=True):
        """Takes a failure that counts for the provider's streak, and perhaps for its breaker."""
        self.failing.add(provider)
        if trips:
            self.failures[provider].append(self._world.now)

    def note_sending(self, provider):
        delivery = self._delivery
        delivery.requests.append(Request(self._world.now, provider))
        self.requests[provider].append((self._world.now, delivery))
        delivery.sending_at = min(delivery.sending_at, self._world.now)
        has_lease = delivery.sending_at < (delivery.claimed_at or 0) + LEASE
        self._model.expect(has_lease, "sent without a valid claim", delivery.id)
        self._model.expect(not delivery.envelope.heartbeat, "reached a provider", delivery.id)
        expires_at = delivery.notification.expires_at
        is_in_time = not expires_at or self._world.now < expires_at.timestamp() + 0.01
        self._model.expect(is_in_time, "sent after its deadline", delivery.id)
        return delivery

    def note_request(self, provider, recipient, outgoing, status):
        delivery = self._delivery
        self._model.expect(delivery.status != 200, "failed over after it arrived", delivery.id)
        delivery.provider, delivery.status = provider, status
        if status in (200, 400, 403):
            self.responsive.add(provider)
        if status == 410:
            self.gone.add(recipient)
            self.note_change()
        elif status == 200 and outgoing.kind is Kind.CALLBACK:
            event = outgoing.data["data"]
            self.callbacks[event["id"]].append(event)
            self.callback_paths[event["id"]].add(recipient)
        elif status == 200:
            self._note_arrival(delivery, recipient, outgoing.body or json.dumps(outgoing.data))

    def note_inbox_item(self, new):
        delivery = self._delivery
        delivery.status = 200
        people = (each.person.id for each in self._model.targets.values() if each.person)
        owner = next((each for each in people if person_key(each) == new.person_key), None)
        self._note_arrival(delivery, owner, new.item.body)

    def _note_arrival(self, delivery, recipient, text):
        self._model.note_arrival(delivery.notification, recipient, text, delivery.objections)

    def _objections(self, delivery):
        model, id = self._model, delivery.id
        found = model.objections(delivery.notification, self._world.broker.now())
        # A cancellation that was too late for the first try is in time for the second.
        if self.is_second_try(id, delivery.generation):
            targets = model.targets_of(delivery.notification)
            if any(model.cancelled_at(id, each, or_asked=True) for each in targets):
                found.append(("got a second try after its cancellation", id))
        return found

    def _note_obstacles(self, delivery):
        model, notification = self._model, delivery.notification
        self.obstacles[delivery.id].update(what for what, _ in self._objections(delivery))
        for target in model.targets.values():
            is_its_digest = notification.kind is Kind.DIGEST and target.person
            if is_its_digest:
                is_its_digest = target.person.id == notification.recipient
            if is_its_digest or delivery.id in (target.id, target.request):
                self.obstacles[target.id] |= model.unusable_channels(target, self.gone)

"""Decides which cancellations and replays must succeed, and which must not.

The rules use what the observer has seen at the servers, never Notify's response. They demand
nothing where a fault has left both results possible.
"""

from contextlib import contextmanager

from notify.core.channels import has_phone_numbers
from notify.core.family import ancestor_ids, parent_id
from notify.core.kinds import PARENT_KINDS, Kind
from tests.simulation.delays import awaiting_workers

# A message is given up as soon as its next retry would come after its deadline.
_LONGEST_RETRY = 80


class Operations:
    def __init__(self, world, excuses):
        self.world, self.model, self.observer = world, world.model, world.observer
        self.excuses, self.deliveries = excuses, world.observer.deliveries

    def note_cancellation(self, id, refusal):
        """Checks the response to a cancellation, and notes in the model what follows from it.

        ``refusal`` is None, "not-found" or "too-late".
        """
        model, is_parent = self.model, self._is_parent(id)
        is_known = self._is_intact(id) and any(e.claimed_at for e in self.deliveries[id])
        if self._stops_something(id):
            self.world.demand("a cancellation succeeds", not refusal, id)
        elif is_known and not is_parent and self._is_out_of_reach(id):
            self.world.demand("a cancellation is too late", refusal == "too-late", id)
        elif is_known:
            self.world.demand("a cancellation finds its id", refusal != "not-found", id)
        # One that is too late for an attempt or a message still stops all later ones.
        if not refusal or (is_known and (is_parent or self._is_unfinished(id))):
            model.cancelled[id] = model.tick()
        has_ended = not is_parent and self._is_intact(id) and self._is_dead(id)
        if not refusal or not (refusal == "not-found" or has_ended):
            model.asked_to_cancel[id] = model.tick()

    @contextmanager
    def replaying(self, named=None, path=None):
        """Checks a replay of all dead letters, of a ``named`` one, or of an endpoint's."""
        observer, verdicts = self.observer, {}
        before = {id: each.generation for id, each in observer.envelopes.items()}
        for id in filter(self._is_dead, before):
            target = self.model.targets.get(id)
            if named and (named.id, named.generation) != (id, before[id]):
                continue
            if not path or (target and target.path == path):
                verdicts[id] = self._must_be_replayed(id, is_named=bool(named), resends=bool(path))
        yield
        for id, must in verdicts.items():
            is_published = observer.envelopes[id].generation > before[id]
            if must is not None:
                demand = "a replay sends it" if must else "a replay leaves it out"
                self.world.demand(demand, is_published == must, id)

    def _is_parent(self, id):
        return id in self.model.published and self.model.published[id].kind in PARENT_KINDS

    def _is_intact(self, id):
        return not any(each.is_forgotten for each in self.deliveries[id])

    def _is_dead(self, id):
        """Whether the archiver has stored a dead letter of its latest generation."""
        envelope = self.observer.envelopes.get(id)
        return envelope is not None and (id, envelope.generation) in self.observer.letters

    def _has_arrived(self, id):
        return any(each.status == 200 for each in self.deliveries[id])

    def _is_claimed(self, id):
        """Whether a worker has its claim, or a restart of Redis may have."""
        now, deliveries = self.world.now, self.deliveries[id]
        is_open = any(start <= now <= end for start, end in awaiting_workers(self.observer))
        return any(
            (e.claimed_at and e.settled_at > now) or (is_open and e.is_cut_off) for e in deliveries
        )

    def _is_out_of_reach(self, id):
        """Whether a provider has the message, or a worker may be giving it to one."""
        sending = (e for e in self.deliveries[id] if e.requests and e.settled_at > self.world.now)
        return id not in self.model.receipts and (self._has_arrived(id) or any(sending))

    def _is_unfinished(self, id):
        """Whether a message has had nothing but temporary failures, and nothing else ends it."""
        envelope, deliveries = self.observer.envelopes[id], self.deliveries[id]
        expires_at = envelope.notification.expires_at
        return not (
            (expires_at and expires_at.timestamp() < self.world.now + _LONGEST_RETRY)
            or any(e.status in (200, 400, 410) for e in deliveries)
            or self.excuses.is_in_doubt(id)
            or any(e.troubles for e in deliveries if e.claimed_at and e.settled_at > self.world.now)
            or self.observer.obstacles[id]
            or self.excuses.may_have_no_retry_left(envelope)
            or (
                envelope.notification.channel == "webhook"  # Its URL may have been suppressed.
                and self.observer.gone
            )
        )

    def _stops_something(self, id):
        """Whether a message with this id, or of this run, certainly waits for a retry."""
        published = self.model.published
        if id in published and published[id].kind is Kind.RUN and self._is_intact(id):
            children = (each for each, e in published.items() if parent_id(each, e.labels) == id)
            return any(map(self._stops_something, children))
        if self._is_parent(id) or not any(each.requests for each in self.deliveries[id]):
            return False
        return self._is_intact(id) and self._is_unfinished(id) and not self._is_claimed(id)

    def _must_be_replayed(self, id, *, is_named, resends):
        """True if the dead letter must be sent again, False if it must not, and otherwise None."""
        model, envelope = self.model, self.observer.envelopes[id]
        own = envelope.notification
        if id not in model.published or not self._is_intact(id) or id in model.receipts:
            return None
        latest = [e for e in self.deliveries[id] if e.generation == envelope.generation]
        if any(each.is_unanswered for each in latest) and has_phone_numbers(own.channel):
            return None if self.world.setup.resends(own.channel) else False
        if own.expires_at and own.expires_at.timestamp() < self.world.now:
            return False
        targets = model.targets_behind(id)
        is_cancelled = targets and all(model.cancelled_at(id, each) for each in targets)
        if not is_named and is_cancelled and not model.is_of_a_digest(id):
            return False if own.kind not in (Kind.BROADCAST, Kind.EVENT) else None
        family = {id, *ancestor_ids(id, own.labels)}
        family.update(each for target in targets for each in (target.id, target.request))
        paths = {each.path for each in targets} if own.kind is Kind.DELIVERY else set()
        is_open = (
            (not is_named and family & model.asked_to_cancel.keys())
            or (not resends and self.excuses.is_in_doubt(id))
            or any(e.is_cut_off and self.excuses.has_met_a_loss(id) for e in latest)
            or self._has_arrived(id)
            or model.is_stopped(own, is_urgent=False)
            or paths & (model.disabled | self.observer.gone)
            or (paths and family & model.without_tenant)
        )
        return None if is_open else True

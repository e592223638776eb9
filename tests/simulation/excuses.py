"""Checks that everything has arrived, unless it has one of the excuses in the guarantees.

Only the model and the observer are asked. What Notify reports is never an excuse.
"""

from collections import Counter
from itertools import combinations

from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.labels import UNTIL_LABEL
from notify.core.lifecycle.receipts import ReceiptState
from notify.stores.ledger.worker_notes import RENEW_EVERY
from tests.simulation.delays import PATIENCE, unexplained_wait
from tests.simulation.model import IN_QUIET_HOURS, NO_EXCUSES
from tests.simulation.routes import PERSONAL_CHANNELS
from tests.simulation.second_tries import deadline, stopping_receipts
from tests.simulation.servers import ABANDONED_AFTER, AWAITED_FOR
from tests.simulation.setups import GIVE_UP_AFTER, MOST_RETRIES, RETRY_CAP


class Excuses:
    """``used`` counts the excuses, to show that none of them covers everything."""

    def __init__(self, world):
        self.model, self.observer, self.used = world.model, world.observer, Counter()
        self.world, self.deliveries = world, world.observer.deliveries

    def check(self):
        for id, envelope in self.observer.envelopes.items():
            if envelope.kind not in (*PARENT_KINDS, Kind.HEARTBEAT):
                self._check_sent_once(id, envelope.notification.channel)
                self._require(self._of_message(id, envelope), "never arrived", id)
                if envelope.notification.channel in PERSONAL_CHANNELS:
                    self._check_in_time(id, envelope)
                if id in self.observer.second_tries:
                    self._check_in_time(id, self.deliveries[id][0].envelope)
        for target in self.model.targets.values():
            if target.person:
                self._require(self._of_run(target), "a usable step was not taken", target.id)
            elif target.id not in self.observer.envelopes:
                excuse = self._of_request(target)
                excuse = excuse or ("webhook" in self.observer.obstacles[target.id] and "unwanted")
                self._require(excuse, "was never published", target.id)

    def is_in_doubt(self, id):
        """Whether faults keep Notify from knowing that no provider has the notification."""
        return any(map(self.causes_doubt, self.deliveries[id]))

    def is_poison(self, id):
        interrupted = filter(self._is_interruption, self.deliveries[id])
        return max(Counter(each.generation for each in interrupted).values(), default=0) >= 3

    def may_have_no_retry_left(self, envelope):
        """Whether its channel's policy may have ended a message by now."""
        id, retries = envelope.notification.id, self.world.setup.retries_of(envelope.queue[0])
        if retries == "timed":
            began = self.observer.publications[id][envelope.generation].at
            return self.world.now + RETRY_CAP + 1 > began + GIVE_UP_AFTER
        attempts = sum(bool(each.requests) for each in self.deliveries[id])
        return retries == "counted" and attempts > MOST_RETRIES

    def has_met_a_loss(self, id):
        """Whether a worker has had it after a loss in Redis, or after a restart that may count."""
        restarts = (each[0] for each in self.observer.restarts if self._may_count(*each))
        since = min([self.observer.first_loss_at, *restarts])
        return any(each.last_call_at > since for each in self.deliveries[id])

    def _may_count(self, ended_at, ready_at):
        """Whether faults may have kept a worker from a new Redis process. One lost call cannot."""
        start, end = (
            ended_at - ABANDONED_AFTER - 2 * RENEW_EVERY,
            ready_at + AWAITED_FOR + RENEW_EVERY,
        )
        for worker in (each for each in self.world.processes if each.name.startswith("worker")):
            faults = [fault for at, fault in worker.troubles if start <= at <= end]
            if faults.count("loss") > 1 or {*faults} & {"death", "freeze"}:
                return True
        return any(ready_at < at <= end for at, _ in self.observer.absences["Redis"])

    def may_lack_its_version(self, target):
        """Whether its workflow was edited, and Redis has lost a write of the workflow's files."""
        return len(target.versions) > 1 and self.observer.has_lost_files

    def causes_doubt(self, delivery):
        return delivery.is_unanswered or self._is_interruption(delivery)

    def _is_interruption(self, delivery):
        return delivery.lacks_outcome or (delivery.is_cut_off and self.has_met_a_loss(delivery.id))

    def _require(self, excuse, problem, id):
        self.model.expect(excuse, f"{problem}, and has no excuse", id)
        self.used[excuse or "none"] += 1

    def _check_sent_once(self, id, channel):
        """An arrival may be repeated only if Notify cannot know of it, or in a later generation
        after a receipt has denied it."""
        sent = [each for each in self.deliveries[id] if each.status == 200]
        for first, second in combinations(sorted(sent, key=lambda each: each.sending_at), 2):
            if (id, first.generation) in self.model.denied and first.generation < second.generation:
                continue
            if self.world.setup.resends(channel) and (
                first.is_unanswered or first.was_interrupted(first.sending_at)
            ):
                self.used["resent"] += 1
            else:
                excuse = self._is_lost_to(first, second) and "resent after a loss"
                self._require(excuse, "sent twice", id)

    def _is_lost_to(self, first, second):
        """Whether a loss in Redis has left nothing that could have prevented the second send.

        A claim without an outcome is enough to stop an SMS. So is the mark of a redelivery.
        """
        if self.world.setup.resends(first.notification.channel):
            return first.is_forgotten
        return first.has_lost_its_claim and not second.follows(first)

    def _of_message(self, id, envelope):
        model, notification = self.model, envelope.notification
        latest = [e for e in self.deliveries[id] if e.generation == envelope.generation]
        is_second_try = self.observer.is_second_try(id, envelope.generation)
        if any(each.status == 200 for each in (latest if is_second_try else self.deliveries[id])):
            return "arrived"
        if is_second_try and (excuse := self._of_second_try(envelope, latest)):
            return excuse
        if any(each.status in (400, 410) for each in latest):
            return "refused"
        targets = model.targets_of(notification)
        unwanted = [model.cancelled_at(id, e, or_asked=True) or e.id in model.left for e in targets]
        if (targets and all(unwanted)) or self.observer.obstacles[id] - NO_EXCUSES:
            return "unwanted"
        is_resent = self.world.setup.resends(notification.channel)
        if not is_resent and any(map(self.causes_doubt, latest)):
            return "in doubt"
        if self.is_poison(id):
            return "poison"
        if self._has_used_its_retries(envelope, latest):
            return "out of retries"
        return self._has_run_out(envelope, latest) and "expired"

    def _of_second_try(self, envelope, deliveries):
        """The excuses that only a second try has. Redis keeps its permit for a limited time."""
        id = envelope.notification.id
        if stopping_receipts(id, self.observer):
            return "unwanted"
        first = [
            each for each in self.deliveries[id] if each.generation == 1 and each.status == 200
        ]
        if any(each.is_forgotten for each in first):
            return "lost with Redis"
        until = deadline(id, first[0].sending_at, self.model)
        has_begun = any(each.requests and not each.is_forgotten for each in deliveries)
        return not has_begun and self._is_explained(envelope, until) and "expired"

    def _has_used_its_retries(self, envelope, deliveries):
        """Whether its channel's policy allows no further attempt, and it has made each in time."""
        retries = self.world.setup.retries_of(envelope.notification.channel)
        attempts = [each for each in deliveries if each.requests or self.causes_doubt(each)]
        if retries == "endless" or not attempts:
            return False
        began = self.observer.publications[attempts[0].id][envelope.generation].at
        end = max(each.ended_at for each in deliveries)
        is_over = len(attempts) > MOST_RETRIES
        if retries == "timed":
            is_over = end + RETRY_CAP + 1 > began + GIVE_UP_AFTER
        return is_over and self._is_explained(envelope, attempts[-1].began_at)

    def _has_run_out(self, envelope, deliveries):
        """Whether faults or quiet hours explain all the time up to its deadline.

        It may be given up only when its next retry would be too late. ``steps.py`` checks the
        deadline itself.
        """
        if not (expires_at := envelope.notification.expires_at):
            return False
        end, until = max(each.ended_at for each in deliveries), expires_at.timestamp()
        return end + RETRY_CAP + 1 > until and self._is_explained(envelope, until)

    def _check_in_time(self, id, envelope):
        latest = (e for e in self.deliveries[id] if e.generation == envelope.generation)
        if sent := [each.sending_at for each in latest if each.status == 200]:
            is_explained = self._is_explained(envelope, min(sent))
            self.model.expect(is_explained, "waited although it could have been sent", id)

    def _is_explained(self, envelope, end):
        own = envelope.notification
        if IN_QUIET_HOURS in self.observer.obstacles[own.id]:
            return True
        began = self.observer.publications[own.id][envelope.generation].at
        return unexplained_wait(own, began, end, self.world, envelope.generation) <= PATIENCE

    def _of_request(self, target):
        model = self.model
        parents = {target.id, target.request, *model.possible_digests(target)}
        is_deleted = target.request in model.without_tenant
        if parents & {*model.asked_to_cancel} or target.id in model.left or is_deleted:
            return "unwanted"
        if self.may_lack_its_version(target):
            return "lost with Redis"
        return any(map(self.is_poison, parents)) and "poison"

    def _of_run(self, target):
        """A run has a message for every usable channel of its steps, until one reaches the person.

        Each message needs an excuse of its own. An edited workflow may follow any of its versions.
        """
        model = self.model
        messages = [each for each in model.published.values() if target in model.targets_of(each)]
        done = {each.channel for each in messages} | self.observer.obstacles[target.id]
        is_reached = any(map(self._may_have_reached, messages))
        has_steps = is_reached or any(each.steps <= done for each in target.versions)
        if has_steps and any(each.always <= done for each in target.versions):
            return "routed"
        return self._of_request(target)

    def _may_have_reached(self, message):
        if message.labels.get(UNTIL_LABEL) == "delivered":
            return ReceiptState.DELIVERED in self.model.receipts.get(message.id, {}).values()
        is_sent = any(each.status == 200 for each in self.deliveries[message.id])
        return is_sent and message.channel != "inbox"

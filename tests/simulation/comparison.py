"""Compares the statuses and inboxes at the end of a history with its model."""

from collections import Counter, defaultdict

from notify.core.directory.person import person_key
from notify.core.family import parent_id
from notify.core.kinds import Kind
from notify.core.labels import UNTIL_LABEL
from notify.core.lifecycle.record import Result, State
from notify.core.lifecycle.status import SENT_STATES
from notify.core.outcomes import Reason
from notify.core.workflows.history import Cause
from notify.core.workflows.runs import HistoryKind
from notify.lookup.status import look_up
from notify_drills.result_comparison import ObservedResult, take_result_tally
from notify_drills.status_evidence import count_reached, family_ids, observe_family
from notify_drills.status_tally import ObservedStatus, take_status_tally

UNSENT = {State.SKIPPED, State.CANCELLED, State.FAILED}
LEAVES = (Kind.PLAIN, Kind.MESSAGE, Kind.DELIVERY)


class Comparison:
    """The families consist of what was published, whatever a status says of them."""

    def __init__(self, history):
        self.model = model = history.model
        self.stores, self.people = history.notify.stores, history.people
        self.stories = {
            id: look_up(id, self.stores, history.notify.schedules)
            for id in {*model.published, *model.taken}
        }
        self.children, self.arrivals = defaultdict(set), defaultdict(list)
        for id, each in model.published.items():
            self.children[parent_id(id, each.labels)].add(id)
            if (joined := self.stores.digests.membership(id)) and not joined.withdrawn:
                digest = {joined.digest.id} & model.published.keys()
                model.expect(
                    digest or self.stories[id].state is not State.ROUTED,
                    "its digest was never published",
                    f"{id} in {joined.digest.id}",
                )
                self.children[id] |= digest
        for arrival in model.arrivals:
            for target in arrival.targets:
                self.arrivals[target.id].append(arrival)
        self.arrived = {each.id for each in model.arrivals if each.targets}
        self.statuses = {id: self._observe(id) for id in model.published}

    def is_in_doubt(self, id):
        """Whether a fault has kept Notify from knowing what became of a send."""
        return False

    def is_forgotten(self, id):
        """Whether Redis has lost some of the notification's record."""
        return False

    def may_lack_its_version(self, id):
        return False

    def problems(self):
        """Includes those that the model has found on the way."""
        for target in self.model.targets.values():
            self._check_sent_once(target)
            self._check_explained(target)
        for id in self.model.published.keys() - self.model.taken:
            if not self.is_forgotten(id):
                self._check_status(id)
        for id in self.model.taken:
            self.model.expect(
                self.stories[id].state is State.SENT, "lost its status to a child", id
            )
        self._check_inboxes()
        families = [
            observe_family(self.stories[id], self._members(id))
            for id, each in self.model.published.items()
            if each.kind not in LEAVES
            and id not in self.model.taken
            and not self._lacks_a_record(id)
        ]
        for family in families:
            self._check_count(family)
        wrong = take_status_tally(self.statuses.values(), families).wrong
        wrong |= self._compare_results()
        return self.model.problems + [f"{what}: {id}" for what, ids in wrong.items() for id in ids]

    def _has_doubt(self, parent):
        return any(map(self.is_in_doubt, family_ids(parent, self.children)))

    def _lacks_a_record(self, parent):
        targets = (e for e in self.model.targets.values() if parent in (e.id, e.request))
        digests = (id for each in targets for id in self.model.possible_digests(each))
        return any(map(self.is_forgotten, {*family_ids(parent, self.children), *digests}))

    def _compare_results(self):
        own = {
            id: each
            for id, each in self.model.published.items()
            if id not in self.model.taken and not self._lacks_a_record(id)
        }
        runs = [
            ObservedResult(
                id=id,
                result=self.stories[id].result,
                received=self._was_reached(id),
                may_count=bool(self.arrivals[id]),
                in_doubt=self._has_doubt(id)
                and self.stories[id].result in (Result.UNKNOWN, Result.NOT_WANTED),
            )
            for id, each in own.items()
            if each.kind is Kind.RUN
        ]
        broadcasts = (id for id, each in own.items() if each.kind is Kind.BROADCAST)
        counted = {id: count_reached(self.stories[id]) for id in broadcasts}
        return take_result_tally(runs, counted).wrong

    def _was_reached(self, run):
        """Whether a step's message has arrived, and has the receipt that it needs."""
        return any(each.channel != "inbox" and self._counts(each.id) for each in self.arrivals[run])

    def _counts(self, id):
        if receipt := self._final_receipt(id):
            return receipt == State.DELIVERED
        return self.model.published[id].labels.get(UNTIL_LABEL) != "delivered"

    def _final_receipt(self, id):
        """That of its latest generation, but a delivery of either try prevails."""
        receipts = self.model.receipts.get(id, {})
        if id in self.model.second_tries and State.DELIVERED in receipts.values():
            return State.DELIVERED
        return receipts.get(self.stories[id].generation)

    def _observe(self, id):
        story, arrived = self.stories[id], id in self.arrived
        if id in self.model.taken:
            return ObservedStatus(
                id=id, state=State.FAILED, reason=Reason.CONFLICT, arrived=arrived
            )
        listed = any(not each.id.startswith(id) for each in self.arrivals[id])
        return ObservedStatus(
            id=id,
            state=story.state,
            reason=story.reason,
            arrived=arrived,
            listed=listed,
            in_doubt=self._lacks_a_record(id) or self._has_doubt(id),
        )

    def _targets(self, id):
        """The targets that a notification is for, or has been for."""
        own = self.model.published[id]
        if own.kind in LEAVES:
            return self.model.targets_of(own)
        targets = self.model.targets.values()
        return [e for e in targets if id in (e.id, e.request, *self.children[e.id])]

    def _members(self, parent):
        """Leaves out what is unsent and has nothing of this parent that is still wanted."""
        own = self._targets(parent)
        return [
            self.statuses[id]
            for id in family_ids(parent, self.children)
            if id in self.arrived
            or any(
                each in own
                and not self._is_given_up(id, each, parent)
                and not self._is_replaced(id, each)
                for each in self._targets(id)
            )
        ]

    def _is_replaced(self, id, target):
        """Whether another step has reached the person. None replaces an item of ``always``."""
        own = self.model.published[id]
        is_step = own.channel not in ("inbox", "webhook") or UNTIL_LABEL in own.labels
        return is_step and self._was_reached(target.id)

    def _is_given_up(self, id, target, parent):
        """A cancellation that came too late to stop anything still says that it is not wanted."""
        model = self.model
        # Replaying a shared digest's message does not make a cancelled item wanted again.
        ids = {id, id if id.startswith(parent) else target.id}
        cancelled = any(model.cancelled_at(each, target, or_asked=True) for each in ids)
        return cancelled or target.id in model.left

    def _check_count(self, family):
        ids = {id for id in family_ids(family.id, self.children) if not self.is_in_doubt(id)}
        arrived = {e.id for target in self._targets(family.id) for e in self.arrivals[target.id]}
        self.model.expect(family.counted_as_sent >= len(arrived & ids), "counts too few", family.id)

    def _check_sent_once(self, target):
        arrivals = [each for each in self.arrivals[target.id] if not self.is_in_doubt(each.id)]
        tried_twice = {each.id: each for each in arrivals if each.id in self.model.second_tries}
        arrivals = [each for each in arrivals if each.id not in tried_twice] + [
            *tried_twice.values()
        ]
        channels = Counter(each.channel for each in arrivals)
        self.model.expect({*channels.values()} <= {1}, "sent twice on a channel", target.id)
        steps = [e for e in arrivals if e.channel != "inbox" and e.id not in self.model.replayed]
        steps = [each for each in steps if self._counts(each.id)]
        if target.sends_every_step:  # ``steps.py`` decides whether a receipt has come in time.
            steps = [each for each in steps if each.id not in self.model.receipts]
        self.model.expect(len(steps) <= 1, "sent twice", target.id)

    def _check_explained(self, target):
        """What has not arrived has a status that says why not."""
        model, arrivals = self.model, self.arrivals[target.id]
        if any(target.sends_every_step or each.channel != "inbox" for each in arrivals):
            return
        if target.id in model.published:
            explained = UNSENT & {
                self.statuses[e].state for e in family_ids(target.id, self.children)
            }
            # With its inbox item sent, a run is routed even if no step had a usable channel.
            explained = explained or (arrivals and self.stories[target.id].passed)
        else:
            explained = self.statuses[target.request].state in UNSENT or target.id in model.left
            explained = explained or (target.request, target.path) in model.passed_over
        model.expect(explained, "missing without a reason", target.id)

    def _check_status(self, id):
        model, story = self.model, self.stories[id]
        final = SENT_STATES if id in self.arrived else (*UNSENT, State.ROUTED)
        if (id, story.generation - 1) in model.denied:
            final += (*UNSENT,)  # It was replayed after its receipt had denied the arrival.
        if self.is_in_doubt(id):
            stopped = (State.CANCELLED,) if story.may_have_arrived else ()
            final += (State.UNKNOWN, State.SKIPPED, *stopped)
        model.expect(story.state in final, f"ended as {story.state}", id)
        is_valid = story.reason != Reason.INVALID
        model.expect(is_valid or self.may_lack_its_version(id), "could not be rendered", id)
        for event in story.run:
            if event.cause == Cause.CONDITION and id in model.targets:
                model.expect(False in model.targets[id].sms_answers, "its condition was true", id)
            if event.kind == HistoryKind.MESSAGE and event.state in SENT_STATES:
                model.expect(event.id in self.arrived, "its timeline says sent", event.id)
        if story.state is State.CANCELLED or story.reason in (Reason.CANCELLED, Reason.LEFT_TOPIC):
            for target in self._targets(id):
                asked = model.lineage(id, target) & {*model.asked_to_cancel, *model.left}
                model.expect(asked, "stopped although nobody asked", f"{target.id} in {id}")

    def _check_inboxes(self):
        model, inbox = self.model, self.stores.inbox
        stored = {item.id for each in self.people for item in inbox.all_items(person_key(each.id))}
        for id, channel, targets in model.arrivals:
            if channel != "inbox":
                continue
            lineages = [model.lineage(id, each) for each in targets]
            if id in stored:
                withdrawn = all(
                    e & model.withdrawn and not e & {*model.overruled} for e in lineages
                )
                model.expect(not withdrawn, "still in the inbox after its withdrawal", id)
            else:
                asked = any(each & model.asked_to_withdraw for each in lineages)
                emptied = all(each & {*model.asked_to_cancel, *model.left} for each in lineages)
                model.expect(asked and emptied, "missing from the inbox", id)

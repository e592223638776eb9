"""Compares what Notify reports after a simulation with what the providers have got."""

import math

from notify.core.channels import has_phone_numbers
from notify.core.kinds import PARENT_KINDS, Kind
from notify.core.lifecycle.record import Result, State
from notify.core.outcomes import Reason
from notify_drills.status_evidence import family_ids
from tests.simulation.comparison import Comparison
from tests.simulation.observer import LEASE
from tests.simulation.routes import callbacks_of
from tests.simulation.second_try_reports import check_story


class Reports(Comparison):
    """Adds the archive and the callbacks to the comparison, and allows for real doubt."""

    def __init__(self, history, excuses):
        self.excuses, self.observer = excuses, history.world.observer
        self.events = history.world.settings.callbacks["shop"].events
        super().__init__(history)

    def is_in_doubt(self, id):
        """An interrupted parent is in doubt only if Redis may have lost its messages' records."""
        is_parent = self.model.published[id].kind in PARENT_KINDS
        return (self.excuses.has_met_a_loss(id) or not is_parent) and self.excuses.is_in_doubt(id)

    def is_forgotten(self, id):
        return any(each.is_forgotten for each in self.observer.deliveries[id])

    def may_lack_its_version(self, id):
        return any(map(self.excuses.may_lack_its_version, self._targets(id)))

    def _lacks_a_record(self, parent):
        family = family_ids(parent, self.children)
        return super()._lacks_a_record(parent) or any(map(self._is_outlived, family))

    def _is_outlived(self, id):
        """Whether a poison parent's digest or message went on only after its end."""
        if not self.excuses.is_poison(id):
            return False
        deliveries = self.observer.deliveries
        last_claim = max(each.claimed_at or 0 for each in deliveries[id])
        return any(
            self.model.published[child].kind is Kind.DIGEST
            or all((each.claimed_at or math.inf) > last_claim + LEASE for each in deliveries[child])
            for child in self.children[id]
        )

    def _is_given_up(self, id, target, parent):
        """An interrupted delivery needs no attention once its endpoint is disabled."""
        is_disabled = self.is_in_doubt(id) and self.stories[id].reason == Reason.ENDPOINT_DISABLED
        return is_disabled or super()._is_given_up(id, target, parent)

    def _check_explained(self, target):
        """A status is no explanation here: ``Excuses`` judges what has not arrived."""

    def _check_status(self, id):
        super()._check_status(id)
        story, expect = self.stories[id], self.model.expect
        archived = story.records[-1].state if story.records else None
        # A label's cancellation shows only in the status of an item whose digest ended otherwise.
        is_item = (story.state, archived) == (State.CANCELLED, State.ROUTED) and story.membership
        expect(
            archived == story.state or is_item, f"is {story.state}, but archived as {archived}", id
        )
        if story.state in (State.FAILED, State.UNKNOWN):
            expect(story.letters, "has no dead letter", id)
        if receipt := self._final_receipt(id):
            expect(story.state == receipt, f"is {story.state} despite its receipt", id)
        else:
            is_settled = story.state in (State.DELIVERED, State.UNDELIVERED)
            expect(not is_settled, f"is {story.state} without a receipt", id)
        if has_phone_numbers(self.model.published[id].channel):
            check_story(id, story, self.excuses)
        # An event ends the delivery to a disabled endpoint itself, without a callback.
        is_claimed = any(each.claimed_at for each in self.observer.deliveries[id])
        is_passed_over = story.reason == Reason.ENDPOINT_DISABLED and not is_claimed
        has_callback = self.model.published[id].callback
        if not self.model.is_of_a_digest(id):
            has_callback = callbacks_of(id, self.model)
        if has_callback and not is_passed_over:
            self._check_callbacks(id, story)

    def _check_callbacks(self, id, story):
        """The event with the highest sequence has the final state, or the final result."""
        expect, events = self.model.expect, self.observer.callbacks[id]
        is_sent = any(each["state"] in ("sent", "delivered") for each in events)
        expect(id in self.arrived or not is_sent, "a callback says sent", id)
        if story.state in self.events:
            last = max(events, key=lambda each: each["sequence"], default={}).get("state")
            expect(last == story.state, f"is {story.state}, but its callback says {last}", id)
        is_decided = story.result in (Result.REACHED, Result.MISSED)
        if story.kind is Kind.RUN and is_decided and not self._lacks_a_record(id):
            last = max(events, key=lambda e: e.get("result_sequence", 0), default={}).get("result")
            expect(last == story.result, f"is {story.result}, but its callback says {last}", id)

"""The pipeline of the channel ``person``, on which workers carry out workflows.

A notification on this channel is a run (one workflow sent to one person), a digest (several runs
combined, which are its items), or a broadcast (a run for each of many people). A worker claims
(locks) its id and checks it like any notification. But instead of a provider it calls the router,
which evaluates the workflow and publishes the next messages. This module then records the result. A
run that has to wait goes to a delay queue, as a retry does, but uses up no retry.

These names are defined in other modules:

    Handled     the result for a message that has been dealt with
    ClaimFacts  what was read together with the claim, such as the person and any cancellation
    judge       turns those facts into a verdict: ``PROCEED``, a wait, or a ``PermanentFailure``
    Reads       the person, the tenant, and the run's stored steps and history
    Requeue     raised if the outcome or the next step could not be stored
    ClaimEnded  raised if this worker has lost its claim during the evaluation
    Guard       a kind of expiring data in Redis that prevents wrong sends; a run that has outlived
                that data fails, with the guard as its ``code``
    on_trial    the message was taken from a paused queue, to test whether sending works again
"""

import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from typing import Any, Final

from notify.config import ChannelSettings
from notify.core.directory.person import person_key
from notify.core.family import message_ids
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.guard_retention import GUARDS, Guard
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.outcomes import DeliveryFailure, PermanentFailure, Reason, Routed, Skipped, Waiting
from notify.core.time.local_time import ALL_ZONES
from notify.core.workflows.history import Cause
from notify.core.workflows.runs import ROUTER, HistoryKind
from notify.delivery.claiming import ClaimedMessage, as_claimed
from notify.delivery.evaluating import EvaluatingPipeline
from notify.delivery.pipeline import Attempt, history_entry
from notify.delivery.reads import ClaimReads, subscriptions_read
from notify.delivery.results import Handled, PauseQueue, Requeue, RequeueMarked
from notify.delivery.tracing import begin_attempt, end_attempt
from notify.delivery.verdict import PROCEED, ClaimFacts, Verdict, judge
from notify.errors import LedgerUnavailable, ShardUnavailable
from notify.stores.ledger import HistoryEntry
from notify.stores.ledger.claims import Claim, Unpublished
from notify.stores.ledger.runs import ClaimEnded
from notify.workflows.children import Continuing, Copy
from notify.workflows.router import Reads, Router, RunOutcome

_WAIT_FOR_SHARD: Final = timedelta(seconds=5)
_OVERDUE: Final = PermanentFailure(
    Reason.RETRIES_EXHAUSTED, "waited past retry.give_up_after", cause=Cause.WAITED_TOO_LONG
)
_STEP_EXPIRED: Final = Skipped(Reason.EXPIRED, "the step expired before it was sent")


class RunPipeline(EvaluatingPipeline):
    """Evaluates the runs from one queue. Thread-safe.

    ``name`` is the channel's name, and ``parts`` go to the base class. That class also provides
    ``until_durable``, which retries a call for a while if a store is down.
    """

    def __init__(
        self, name: str, settings: ChannelSettings, *, router: Router, **parts: Any
    ) -> None:
        super().__init__(name, settings, **parts)
        self.router = router

    def deliver(
        self, envelope: Envelope, *, redelivered: bool = False, on_trial: bool = False
    ) -> Handled:
        # A publisher may attach the workflow's template files, so that workers have that version.
        if envelope.template_files:
            envelope = self._keep_template(envelope)
        # The generation counts the sends of an id, and is above 1 after an operator's replay.
        # ``reads`` fetches the person and the run's state in the same round trip as the claim.
        is_new = envelope.attempt == envelope.generation == 1
        reads = self.router.reads(envelope.notification, is_new=is_new)
        claimed = self.claim_message(
            envelope,
            self._claim_reads(envelope.notification, reads),
            redelivered=redelivered,
            on_trial=on_trial,
        )
        # There is nothing to evaluate, as for a duplicate or a postponed run.
        if isinstance(claimed, Handled):
            return claimed
        try:
            return self._evaluate_and_record(claimed, reads, is_new)
        # Requeue the run marked as redelivered, because it may have published a message that is not
        # in its history yet.
        except (Requeue, ClaimEnded) as reason:
            raise RequeueMarked(str(reason)) from reason

    def _evaluate_and_record(self, claimed: ClaimedMessage, reads: Reads, is_new: bool) -> Handled:
        """Decides whether a claimed run may go on, evaluates its workflow, and records the outcome.

        The outcome is ``Routed`` (finished), ``Skipped``, ``Waiting`` (to be evaluated again
        later), ``Continuing`` (a broadcast has more pages of its audience to publish), or a
        failure. ``events`` are the new entries for the run's history.
        """
        envelope, claim, reservation, facts = claimed
        # A run calls no provider, so give back the capacity that was reserved with the claim.
        self.release(reservation)
        # The envelope says first attempt, but the claim shows that the run has been evaluated
        # before. So read its steps and history, which are skipped for a new run.
        if is_new and not claim.attempt == claim.generation == 1:
            reads = self.until_durable(partial(self.router.read, envelope.notification))
            facts = replace(facts, person=reads.person, tenant=reads.tenant, history=reads.history)

        started, begun = self.now(), time.monotonic()
        span = self.spans and begin_attempt(self.spans, "route", envelope)
        outcome: RunOutcome
        events: Sequence[HistoryEntry]
        # Step 1: check whether anything stops the run, such as a cancellation. A stopped run must
        # not count in the throttle, which limits the notifications to one recipient.
        verdict = self._judge(facts)
        self.settle_throttle(envelope, attempted=not isinstance(verdict, PermanentFailure))
        # Step 2: get the outcome.
        if verdict is PROCEED:
            # A broadcast that is sent again first republishes those of its runs that were lost.
            if envelope.kind is Kind.BROADCAST and claim.generation > 1 == claim.attempt:
                self.complete(_from_the_start(envelope))
            outcome, events = self.until_durable(lambda: self._evaluate(envelope, reads))
        elif isinstance(verdict, PermanentFailure):
            # The run ends unevaluated. Its history must still list the messages that an interrupted
            # evaluation has published, unless the person's data was erased.
            outcome, events = verdict, ()
            if verdict.reason != Reason.ERASED:
                events = self.until_durable(
                    partial(self.router.unrecorded_messages, envelope, reads)
                )
            if envelope.kind is Kind.DIGEST:
                self.until_durable(partial(self.router.digests.end, envelope, verdict))
        else:
            # The verdict is to wait, as while Redis is being restored after a loss of data.
            outcome, events = Waiting(started), ()
        if isinstance(outcome, Waiting) and self._is_overdue(envelope, started):
            outcome = _OVERDUE
        elif isinstance(outcome, PermanentFailure) and _is_unsent_step(envelope, outcome, reads):
            outcome = _STEP_EXPIRED
        seconds = time.monotonic() - begun
        self.metrics.attempt_seconds.labels(self.name, ROUTER).observe(seconds)
        if span:
            shown = Routed() if isinstance(outcome, Continuing | Routed) else outcome
            end_attempt(span, envelope, ROUTER, shown)

        # Step 3: a broadcast carries its progress to the next page, or gets a summary if it has
        # ended.
        if isinstance(outcome, Continuing):
            envelope = envelope.evolve(notification=outcome.notification, moved=outcome.moved)
            if outcome.pause:
                self.pause(outcome.pause)
        elif envelope.kind is Kind.BROADCAST and not isinstance(outcome, Waiting):
            summarise = partial(self.router.broadcast_summary, envelope, outcome, started)
            events = [self.until_durable(summarise)]
        # Step 4: record the outcome. ``close`` ends a routed or skipped run. For any other,
        # ``record_step`` stores and publishes what follows: a delay, or a dead letter.
        failed = None
        if isinstance(outcome, DeliveryFailure):
            failed = history_entry(claim, Attempt(outcome, started, ROUTER, round(seconds * 1000)))
        if isinstance(outcome, Routed | Skipped):
            messages = message_ids(reads.history)
            # In a history event, ``reason`` is the kind of event, and ``code`` the message's id.
            messages += [each.code for each in events if each.reason == HistoryKind.MESSAGE]
            history = [*events, failed] if failed else events
            kinds = {each.get("reason") for each in reads.history} | {e.reason for e in events}
            has_fallback = isinstance(outcome, Routed) and HistoryKind.FALLBACK in kinds
            return self.close(
                envelope, claim, outcome, history, messages, has_fallback=has_fallback
            )
        return self.record_step(envelope, claim, self.next_step(envelope, outcome), events, failed)

    def _without_sending(self, envelope: Envelope, claim: Claim) -> Handled:
        # The id could not be claimed. ``Unpublished`` means that an earlier attempt has ended, and
        # that its retry or dead letter (``claim.step``) is still to be published.
        if isinstance(claim, Unpublished) and claim.step.reason == Reason.POISON:
            self.until_durable(partial(self._name_messages, as_claimed(envelope, claim)))
        return super()._without_sending(envelope, claim)

    def _name_messages(self, poison: Envelope) -> None:
        """Adds to the history of a poison run (one that crashes workers) the messages it published.

        The run's result is derived from those messages.
        """
        run = poison.notification
        if events := self.router.unrecorded_messages(poison, self.router.read(run)):
            self.ledger.add_events(run.id, poison.generation, events)

    def lost_children(self, repeat: Envelope) -> list[Copy]:
        """Rebuilds the notifications that this parent has created and RabbitMQ has lost."""
        from notify.workflows.completing import Completion  # needed only after a loss

        return Completion(self.router, self.stores).copies(repeat)

    def _claim_reads(self, run: Notification, reads: Reads) -> ClaimReads:
        return ClaimReads(
            person=reads.person_read,
            tenant=reads.tenant_read,
            history=reads.history_read,
            subscriptions=subscriptions_read(run, person_key(run.recipient), self.stores),
            others=[each for each in (reads.state_read, reads.wording_read) if each],
        )

    def _may_be_capped(self, envelope: Envelope) -> bool:
        """Whether the throttle may drop the run. A run that may join a digest is never dropped."""
        run = envelope.notification
        return super()._may_be_capped(envelope) and not self.router.may_be_digested(run)

    def _judge(self, facts: ClaimFacts) -> Verdict:
        """Returns the verdict on a run, after any further checks that a digest needs.

        A cancellation is ignored if the run is an item that can no longer be taken out of its
        digest.
        """
        verdict = judge(facts)
        # Update the metric of the runs that the limit for one recipient has stopped.
        self.count_flood(verdict)
        # The digest is so old that its items may have expired in Redis. Check whether Redis still
        # has them, and judge again.
        if isinstance(verdict, PermanentFailure) and verdict.code == Guard.DIGEST_ITEMS:
            read = partial(self.stores.digests.get, facts.envelope.notification.id)
            return judge(replace(facts, has_items=self.until_durable(read) is not None))
        if isinstance(verdict, PermanentFailure) and verdict.reason == Reason.CANCELLED:
            leave = partial(self.router.digests.leave, facts.envelope.notification)
            if not self.until_durable(leave):
                # It is too late to leave the digest. Judge again without the cancellation, and
                # without ``unreserved``, a failure that was found during the claim.
                return judge(replace(facts, cancelled="", unreserved=None))
        return verdict

    def _evaluate(
        self, envelope: Envelope, reads: Reads
    ) -> tuple[RunOutcome, Sequence[HistoryEntry]]:
        try:
            return self.router.evaluate(envelope, reads)
        except ShardUnavailable:
            # One of the run's messages, or its digest, is on a Redis shard that is down. Wait in a
            # delay queue, because waiting here would occupy the worker.
            return Waiting(self.now() + _WAIT_FOR_SHARD), ()

    def _keep_template(self, envelope: Envelope) -> Envelope:
        """Stores the template files that came with the run, and returns the envelope without them.

        This happens before the claim, because other runs may need the files even if this one turns
        out to be a duplicate.
        """
        version = envelope.notification.template_version or ""
        try:
            self.router.workflows.keep(version, envelope.template_files)
        except LedgerUnavailable as error:
            raise PauseQueue(str(error)) from error
        return envelope.evolve(template_files="")

    def _is_overdue(self, envelope: Envelope, now: datetime) -> bool:
        """Whether a waiting run has used up the time that its retry policy allows."""
        horizon = self.policies[envelope.notification.priority].give_up_after
        # A send at each person's local time may also have to wait for the last time zone.
        if envelope.notification.local_time:
            horizon += ALL_ZONES.total_seconds()
        return (now - envelope.retrying_since).total_seconds() > horizon


def _is_unsent_step(envelope: Envelope, failure: PermanentFailure, reads: Reads) -> bool:
    """Whether the run belongs to a sequence, and has expired before it sent any message.

    A sequence is a timed series of runs, such as reminders. Such a run is skipped, and not failed.
    """
    run = envelope.notification
    if failure.reason != Reason.EXPIRED or not InternalLabels(run.labels).sequence:
        return False
    # A broadcast with progress has already begun to go through its audience.
    if envelope.kind is Kind.BROADCAST and run.origin.progress:
        return False
    # A code in ``GUARDS`` means that the run has outlived data in Redis, such as its stored steps.
    # That remains a failure.
    return failure.code not in GUARDS and not any(each.messages for each in reads.state.steps)


def _from_the_start(reopened: Envelope) -> Envelope:
    """Returns a copy of a replayed or resubmitted broadcast, without its position in the audience.

    The copy is used to rebuild the lost runs of the people before that position.
    """
    broadcast = reopened.notification
    first = broadcast.evolve(via=replace(broadcast.origin, progress=None).to_dict())
    return reopened.evolve(notification=first.for_request(broadcast.request_hash), generation=1)

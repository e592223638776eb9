"""The base class of the pipelines that turn a notification into other notifications.

Some queued notifications, called parents, go to no provider. A run (one workflow sent to one
person) publishes messages, a broadcast publishes runs, and a tenant's event publishes a webhook for
each endpoint. Handling a parent is called evaluating it. The modules ``runs`` and ``events`` do
that. This class has what they share: scheduling a parent's next evaluation, recording its end, and
republishing children that RabbitMQ has lost when the application submits the parent again.

- ``self.ledger`` is the state of all notifications in Redis. It keeps an ended notification for
  ``terms.retention`` seconds.
- ``until_durable`` repeats a call to Redis during an outage, and returns the call's result.
- ``postpone`` puts a message into a delay queue unchanged, which does not count as an attempt.
- ``Handled`` says what became of a message.
- A parent ends as ``Routed`` if it has done its work, or as ``Skipped`` if it is to send nothing.
"""

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial

from notify.config import ChannelSettings
from notify.core.lifecycle.record import State
from notify.core.message import Envelope
from notify.core.outcomes import PermanentFailure, Routed, Skipped, Waiting, delay_within
from notify.delivery.claiming import HOLD_DELAY, BasePipeline, Postponed
from notify.delivery.results import Handled, Requeue
from notify.errors import ShardUnavailable
from notify.stores.broker import Outgoing
from notify.stores.broker.topology import encode_for_queue
from notify.stores.ledger import Claimed, HistoryEntry, NextStep
from notify.stores.ledger.claims import Claim, Duplicate, Stale, Unpublished
from notify.workflows.children import Continuing, Copy, publish_all


class EvaluatingPipeline(BasePipeline):
    """A pipeline that publishes child notifications instead of calling a provider. Thread-safe."""

    def adopt(self, settings: ChannelSettings) -> None:
        """Applies the channel's settings to ``terms``, the rules under which ids are claimed."""
        super().adopt(settings)
        self.terms = replace(self.terms, resend_unknown=True)  # an evaluation is safe to repeat

    @abstractmethod
    def lost_children(self, repeat: Envelope) -> list[Copy]:
        """Rebuilds a parent's lost children from a repeated request. Raises ``Unavailable``."""

    def _without_sending(self, envelope: Envelope, claim: Claim) -> Handled:
        """Handles a parent whose claim (a worker's exclusive right to evaluate it) was refused."""
        # These refusals mean that the parent has been evaluated before: it has ended, a later
        # message has taken it over, or only its next step remains to be published. This message may
        # therefore be a repeated request, from which lost children can be rebuilt.
        if isinstance(claim, Duplicate | Stale | Unpublished):
            self.complete(envelope)
        return super()._without_sending(envelope, claim)

    def complete(self, repeat: Envelope) -> None:
        """Republishes the lost children of a parent that has been submitted again.

        If Redis knows of no loss among them, this costs one read.
        """
        # If the parent is older than the retention, Redis may have forgotten which children were
        # sent, and a copy could be a duplicate.
        if (self.now() - repeat.first_queued).total_seconds() > self.terms.retention:
            return
        # ``notify recover`` marks a parent as incomplete if it finds that a descendant was lost.
        if not self.until_durable(partial(self.ledger.incomplete, [repeat.notification.id])):
            return
        # Wait while Redis is being restored, because it may still lack the children's recipients.
        # ``is_known`` keeps the wait from being recorded as the state of the parent.
        if self.ledger.restore.waiting:
            self.postpone(repeat, Postponed(HOLD_DELAY, Handled.ON_HOLD, is_known=True))
        elif not self.until_durable(partial(self._publish_lost, repeat)):
            self.postpone(
                repeat, Postponed(self.outage_delay, Handled.SHARD_UNAVAILABLE, is_known=True)
            )

    def _publish_lost(self, repeat: Envelope) -> bool:
        """Publishes a parent's lost children again.

        Returns False if a Redis shard is down. The caller then postpones the message, so that the
        worker does not wait for the shard.
        """
        try:
            copies, now = self.lost_children(repeat), self.now()
            # Record the time of this repeat, so that ``notify recover`` notices a second loss.
            self.ledger.mark_repeated(each.record.id for each in copies if each.record.is_lost)
        except ShardUnavailable:
            return False

        def messages() -> Iterator[Outgoing]:
            for child, record, moved in copies:
                child.with_trace(repeat.notification.trace)
                # ``moved`` sends a child of normal priority through the bulk queues.
                envelope = Envelope(
                    notification=child,
                    first_queued=now,
                    moved=(moved or repeat.moved) and child.priority == "normal",
                )
                # Date the copy like the lost child, so that later cancellations still cover it.
                envelope = envelope.backdated(record.progress.first_queued or record.changed_at)
                exchange, message = encode_for_queue(envelope, now=now)
                yield Outgoing(key=child.id, exchange=exchange, message=message)

        if copies:
            publish_all(self.stores.publisher, messages())
        return True

    def next_step(
        self, envelope: Envelope, outcome: Continuing | Waiting | PermanentFailure
    ) -> NextStep:
        """Returns what follows an evaluation: giving up, or a delay that uses up no retry."""
        if isinstance(outcome, PermanentFailure):
            return NextStep(do="dead", reason=outcome.reason, detail=outcome.detail)
        # ``Continuing`` means that more pages of children follow, at once or ``slowly``. Otherwise
        # the parent is a run that waits ``until`` a time. If it also waits for the outcomes of its
        # messages, it looks at them again within ``check_after`` seconds.
        if isinstance(outcome, Continuing):
            delay = self.retry_delays[0] if outcome.slowly else 0
        else:
            seconds = min((outcome.until - self.now()).total_seconds(), outcome.check_after)
            delay = delay_within(seconds, self.retry_delays)
        # Despite its name, ``rate_limited`` counts all attempts that used up no retry.
        return NextStep(do="delay", seconds=delay, rate_limited=envelope.uncounted_attempts + 1)

    def close(
        self,
        envelope: Envelope,
        claim: Claimed,
        outcome: Routed | Skipped,
        history: Sequence[HistoryEntry],
        messages: Sequence[str],
        *,
        has_fallback: bool = False,
    ) -> Handled:
        """Records that the parent has ended, and deletes its stored workflow steps.

        ``messages`` are the ids of its children.

        ``has_fallback`` says that a run has gone on to a later step because an earlier one did not
        reach its person. Redis then goes on recording whether the run's messages are delivered or
        read.
        """
        id = envelope.notification.id
        state = State.SKIPPED if isinstance(outcome, Skipped) else State.ROUTED
        write = partial(self.ledger.record_closed, id, claim, state=state, history=history)
        if not self.until_durable(
            lambda: write(
                retention=self.terms.retention,
                envelope=envelope,
                messages=messages,
                commands=[self.ledger.runs.delete_command(id, keep_marks=has_fallback)],
            )
        ):
            raise Requeue("the lease ended before the outcome was written")
        if isinstance(outcome, Skipped):
            self.log_step("closed", envelope, outcome=state, reason=outcome.reason)
        else:
            # Count a finished parent as "delivered", because alerts use that metric as the number
            # of a channel's successes.
            self.log_step("delivered", envelope, outcome=state)
        return Handled(state)

"""What the pipelines of runs and of events share: they publish notifications, and send none."""

from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from notify.config import ChannelSettings
from notify.core.message import Envelope
from notify.core.outcomes import PermanentFailure, Routed, Skipped, Waiting, delay_within
from notify.core.record import State
from notify.delivery.claiming import BasePipeline, Requeue
from notify.ledger import Claimed, HistoryEntry, NextStep
from notify.workflows.fan_out import Continuing


class EvaluatingPipeline(BasePipeline):
    """Thread-safe."""

    def adopt(self, settings: ChannelSettings) -> None:
        super().adopt(settings)
        self.terms = replace(self.terms, resend_unknown=True)  # an evaluation is safe to repeat

    def next_step(
        self, envelope: Envelope, outcome: Continuing | Waiting | PermanentFailure
    ) -> NextStep:
        if isinstance(outcome, PermanentFailure):
            return NextStep(do="dead", reason=outcome.reason, detail=outcome.detail)
        if isinstance(outcome, Continuing):
            delay = self.retry_delays[0] if outcome.slowly else 0
        else:
            seconds = min((outcome.until - self.now()).total_seconds(), outcome.check_after)
            delay = delay_within(seconds, self.retry_delays)
        return NextStep(do="delay", seconds=delay, rate_limited=envelope.uncounted_attempts + 1)

    def close(
        self,
        envelope: Envelope,
        claim: Claimed,
        outcome: Routed | Skipped,
        history: Sequence[HistoryEntry],
        messages: Sequence[str],
    ) -> str:
        """Records that the run has ended, and deletes its steps."""
        id = envelope.notification.id
        state = State.SKIPPED if isinstance(outcome, Skipped) else State.ROUTED
        write = partial(self.ledger.record_closed, id, claim, state=state, history=history)
        if not self.until_durable(
            lambda: write(
                retention=self.terms.retention,
                envelope=envelope,
                messages=messages,
                commands=[self.ledger.runs.delete_command(id)],
            )
        ):
            raise Requeue("the lease ended before the outcome was written")
        if isinstance(outcome, Skipped):
            self.log_step("closed", envelope, outcome=state, reason=outcome.reason)
        else:
            # Alerts compare a channel's dead letters and heartbeats with what it has "delivered".
            self.log_step("delivered", envelope, outcome=state)
        return state

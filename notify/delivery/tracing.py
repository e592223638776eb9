"""Creates the tracing span for one attempt to send a notification, or one pass over a workflow.

If tracing is enabled, the delivery pipelines call ``begin_attempt`` and ``end_attempt`` around each
attempt. The span continues the trace that came with the queued message, and its attributes name the
provider and the outcome.
"""

from typing import TYPE_CHECKING

from notify.core.message import Envelope
from notify.core.outcomes import Accepted, DeliveryFailure, Routed, Skipped, Waiting

if TYPE_CHECKING:
    from notify.runtime.telemetry.spans import OpenSpan, SpanSource


def begin_attempt(source: "SpanSource", verb: str, envelope: Envelope) -> "OpenSpan":
    """Begins the span, and makes it the parent of whatever the attempt sends or publishes.

    The envelope keeps its original trace context, so the span of a retry is a sibling of this one.
    """
    notification = envelope.notification
    span = source.begin(f"{verb} {notification.channel}", "consumer", envelope.trace)
    notification.with_trace(span.traceparent)
    return span


def end_attempt(
    span: "OpenSpan",
    envelope: Envelope,
    provider: str,
    outcome: Accepted | DeliveryFailure | Routed | Waiting,
) -> None:
    """Ends the span with the attempt's outcome. A skipped notification is not an error."""
    failure = outcome if isinstance(outcome, DeliveryFailure) else None
    success = "sent" if isinstance(outcome, Accepted) else type(outcome).__name__.lower()
    reason = str(failure.reason) if failure else ""
    attributes: dict[str, str | int] = {
        "notify.id": envelope.notification.id,
        "notify.channel": envelope.notification.channel,
        "notify.priority": envelope.notification.priority,
        "notify.generation": envelope.generation,
        "notify.attempt": envelope.attempt,
        "notify.provider": provider,
        "notify.outcome": failure.kind if failure else success,
        "notify.reason": reason,
    }
    span.end(attributes, error="" if isinstance(outcome, Skipped) else reason)

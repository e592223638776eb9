"""The results with which the delivery pipeline hands a queued message back to the worker.

If the pipeline returns a ``Handled``, the message's outcome or next step is safely stored, and the
worker acknowledges it to RabbitMQ. If the pipeline raises a ``Requeue``, the worker puts the
message back into its queue.
"""

from enum import StrEnum

from notify.core.outcomes import Accepted, Outcome, PermanentFailure, Skipped, UnknownOutcome


class Handled(StrEnum):
    """The result of a delivery. The values appear in logs, metrics and Celery's events."""

    # The outcome of an attempt to send, or of a pass over a workflow ("routed").
    SENT = "sent"
    TEMPORARY = "temporary"
    PERMANENT = "permanent"
    UNKNOWN = "unknown"
    SKIPPED = "skipped"
    ROUTED = "routed"
    # The next step was published without a send.
    WAITING = "waiting"  # The message has gone to a delay queue.
    DELAY = "delay"  # The same, for a delay that was stored earlier but not known to be published.
    DEAD = "dead"  # The message is given up, and becomes a dead letter.
    BACKDATED = "backdated"  # It repeats a lost message, and is queued again with that one's time.
    # Why the message was postponed.
    NO_PROVIDER = "no provider"  # No provider can take it now.
    THROTTLED = "throttled"  # Its recipient has had too many messages recently.
    RECEIVER_PAUSED = "receiver held"  # Requests to the webhook's server must wait for a while.
    RECEIVER_SLOW = "receiver slow"  # The worker has no free slot for a request to that server.
    BUSY = "busy"  # Another worker has locked its id.
    ON_HOLD = "awaiting consent"  # Redis has lost data, such as opt-outs, and is being restored
    SHARD_UNAVAILABLE = "shard unavailable"  # The part of the Redis cluster with its id is down.
    NOT_VERIFIED = "not verified"  # It may be from release 0.1, and cannot be checked yet.
    # A child process has handled the message, because it may have crashed a worker before.
    ALONE = "alone"
    # How a heartbeat (a synthetic message that tests a queue) has ended.
    SETTLED = "settled"  # It was recorded as sent: the test has passed.
    EXPIRED = "expired"  # It had expired when the worker got it.
    DROPPED = "dropped"  # It could not be handled, for example because no provider is usable.
    LATE = "late"  # The worker had lost its lock on the id before it could record the outcome.


def result_of(outcome: Outcome) -> Handled:
    """Returns the result of a delivery whose last attempt had this outcome."""
    match outcome:
        case Accepted():
            return Handled.SENT
        case Skipped():
            return Handled.SKIPPED
        case PermanentFailure():
            return Handled.PERMANENT
        case UnknownOutcome():
            return Handled.UNKNOWN
        case _:
            return Handled.TEMPORARY


class Requeue(Exception):
    """The message must go back to its queue, because its outcome or next step is not stored."""


class RequeueMarked(Requeue):
    """The message must go back marked as redelivered, because a provider may have been called."""


class PauseQueue(Requeue):
    """The message must be requeued, and its queue must pause until sending is possible again."""

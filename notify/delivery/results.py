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
    # The next step was published without a send: a wait, a dead letter (the message is given up),
    # or a copy that is backdated to the time of its lost original.
    WAITING = "waiting"
    DELAY = "delay"
    DEAD = "dead"
    BACKDATED = "backdated"
    # Why the message was postponed.
    NO_PROVIDER = "no provider"
    THROTTLED = "throttled"
    RECEIVER_PAUSED = "receiver held"
    RECEIVER_SLOW = "receiver slow"
    BUSY = "busy"
    ON_HOLD = "awaiting consent"  # Redis has lost data, such as opt-outs, and is being restored
    SHARD_UNAVAILABLE = "shard unavailable"
    NOT_VERIFIED = "not verified"
    # A child process has handled the message, because it may have crashed a worker before.
    ALONE = "alone"
    # How a heartbeat (a synthetic message that tests a queue) has ended.
    SETTLED = "settled"
    EXPIRED = "expired"
    DROPPED = "dropped"
    LATE = "late"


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

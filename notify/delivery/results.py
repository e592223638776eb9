"""The results with which the delivery pipeline hands a queued message back to the worker.

If the pipeline returns a ``Handled``, the message's outcome or next step is safely stored, and the
worker acknowledges it to RabbitMQ. If the pipeline raises a ``Requeue``, the worker puts the
message back into its queue.
"""

from enum import StrEnum

from notify.core.outcomes import Accepted, Outcome, PermanentFailure, Skipped, UnknownOutcome


class Handled(StrEnum):
    """The result of a delivery. The values appear in logs, metrics and Celery's events."""

    # The outcome of an attempt to send. ``TEMPORARY`` and ``PERMANENT`` are failures, and
    # ``UNKNOWN`` means that the message may have arrived. ``SKIPPED`` was not sent on purpose, as
    # for a duplicate. ``ROUTED`` has finished creating other notifications, as a workflow creates
    # messages.
    SENT = "sent"
    TEMPORARY = "temporary"
    PERMANENT = "permanent"
    UNKNOWN = "unknown"
    SKIPPED = "skipped"
    ROUTED = "routed"
    # Nothing was sent, and the message was published to another queue instead.
    WAITING = "waiting"  # It has gone to a delay queue, from which it returns later.
    # An earlier attempt had recorded a retry, but may have failed to publish it. This delivery has
    # published the retry to its delay queue.
    DELAY = "delay"
    DEAD = "dead"  # It is given up, and becomes a dead letter.
    # Its id was first accepted earlier than this copy says. It is queued again with the earlier
    # time, because the checks before a send, such as for cancellations, depend on that time.
    BACKDATED = "backdated"
    # Why the message was postponed.
    NO_PROVIDER = "no provider"  # No provider can take it now.
    THROTTLED = "throttled"  # Its recipient has had too many messages recently.
    RECEIVER_PAUSED = "receiver held"  # Requests to the webhook's server must wait for a while.
    RECEIVER_SLOW = "receiver slow"  # The worker has no free slot for a request to that server.
    BUSY = "busy"  # Another worker has locked its id.
    # Redis has lost data and is being restored. The value says "consent" because the lost data may
    # include opt-outs.
    ON_HOLD = "awaiting consent"
    SHARD_UNAVAILABLE = "shard unavailable"  # The part of the Redis cluster with its id is down.
    # Its id looks like one from a schedule of release 0.1, but any publisher could have chosen it.
    # It waits until ``notify prepare`` has copied the data to Redis that tells the two apart.
    NOT_VERIFIED = "not verified"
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

"""Every exception this package raises, as one tree.

    NotifyError
    ├── UsageError                    the caller's input is wrong
    │   ├── InvalidNotification       a field of a notification; names the field
    │   └── InvalidInput              a file, row or option; names where
    │       ├── InvalidSchedule       lists the problems, each with its fields
    │       └── IdReused              the id belongs to a different notification
    ├── NotAllowed                    an API key may not do that
    ├── RateExceeded                  an API key has used up its rate; says for how long
    ├── ConfigError                   one or more problems in the configuration
    ├── MessageError                  a message from the broker that cannot be used
    ├── ForgedReceipt                 a receipt that has not shown that it is the provider's
    ├── Unavailable                   a service we depend on does not answer
    │   ├── BrokerUnavailable         RabbitMQ cannot be reached
    │   │   ├── BrokerBlocked         RabbitMQ stopped reading from publishers (resource alarm)
    │   │   └── BrokerUntrusted       what answers has not shown that it is RabbitMQ (TLS)
    │   ├── ManagementUnavailable     RabbitMQ's management API cannot be reached
    │   ├── LedgerUnavailable         Redis cannot be reached or refuses writes
    │   └── StoreUnavailable          the archive's database cannot be used
    │       └── QueryTimeout          a query was stopped at its time limit
    ├── PublishError                  a publish that was not confirmed
    │   ├── Unroutable                no queue is bound for the routing key
    │   ├── QueueFull                 the queue refused the message (nack)
    │   │   └── QueueDown             it has refused because it has stopped, not because it is full
    │   └── Unconfirmed               no answer in time: the message may or may not be queued
    ├── TopologyMismatch              the broker does not have what we need; lists the differences
    └── NotFound                      no such notification, dead letter or schedule

What a provider raises about a delivery (temporary, permanent, unknown) is not an
error of this package but an outcome: see ``notify.core.outcomes``.
"""

from collections.abc import Mapping, Sequence
from typing import Self


class NotifyError(Exception):
    """Something went wrong in Notify.

    When ``Client`` fails to publish a notification, it sets ``id`` to that notification's id.
    """

    id: str | None = None

    def __init__(self, message: str | None = None) -> None:
        # The first line of a class's docstring is its default message.
        super().__init__(message or (type(self).__doc__ or "").partition("\n")[0].rstrip("."))

    def with_id(self, id: str) -> Self:
        """Returns a copy with this ``id``: one error may be reported for many notifications."""
        copy = type(self).__new__(type(self), *self.args)
        vars(copy).update(vars(self), id=id)
        copy.__cause__ = self.__cause__
        return copy


class UsageError(NotifyError):
    """The input is wrong.

    ``field`` names the field, parameter or option at fault, or is empty. The error's text begins
    with that name, and ``problem`` is the rest.
    """

    def __init__(self, message: str | None = None, *, field: str = "") -> None:
        super().__init__(f"{field}: {message}" if field else message)
        self.field = field
        self.problem: str = message or self.args[0]


class InvalidNotification(UsageError):
    """A notification has an invalid field. ``too_large`` means that less content might pass."""

    def __init__(self, field: str, problem: str, *, too_large: bool = False) -> None:
        super().__init__(f"{field}: {problem}")
        self.field = field
        self.problem = problem
        self.too_large = too_large


class SequenceCancelled(UsageError):
    """A sequence cannot be acknowledged, because it was cancelled."""


class InvalidInput(UsageError):
    """A file, row or option is invalid."""


class FieldProblem(ValueError):
    """A problem of a schedule or of settings, with the ``fields`` that cause it, if any are known.

    It is a ``ValueError`` so that a model's validator can raise it.
    """

    def __init__(self, fields: str | Sequence[str], problem: str) -> None:
        super().__init__(fields, problem)
        self.fields = (fields,) if isinstance(fields, str) else tuple(fields)
        self.problem = problem

    def __str__(self) -> str:
        return f"{', '.join(self.fields)}: {self.problem}" if self.fields else self.problem


class InvalidSchedule(InvalidInput):
    """A schedule is invalid, or needs a broken channel or template. Each problem has a line."""

    def __init__(self, *problems: "FieldProblem | ConfigError") -> None:
        super().__init__("\n".join(map(str, problems)))
        self.problems = problems

    def for_request(self, renamed: Mapping[str, str] | None = None) -> NotifyError:
        """Returns the first problem as a request's ``InvalidNotification`` or ``ConfigError``.

        ``renamed`` has the request's names for the schedule's fields, where they differ.
        """
        first = self.problems[0]
        if isinstance(first, ConfigError):
            return first
        field = first.fields[0] if first.fields else ""
        return InvalidNotification((renamed or {}).get(field, field), first.problem)


class IdReused(InvalidInput):
    """The id belongs to a different notification."""


class NotAllowed(NotifyError):
    """The API key may not do that."""


class RateExceeded(NotifyError):
    """The API key has used up its rate; ``retry_after`` is in seconds."""

    def __init__(self, message: str, *, retry_after: float) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class ConfigError(NotifyError):
    """The configuration is invalid; ``problems`` lists every error found, not the first."""

    def __init__(self, problems: Sequence[str]) -> None:
        super().__init__("\n".join(problems))
        self.problems = tuple(problems)


class MessageError(NotifyError):
    """A message from the broker cannot be used."""


class ForgedReceipt(NotifyError):
    """A receipt has not shown that it is the provider's; ``part`` says what is wrong."""

    def __init__(self, part: str) -> None:
        super().__init__(f"its {part} is wrong")
        self.part = part


class Unavailable(NotifyError):
    """A service that Notify depends on does not respond.

    ``lasting`` means that waiting will not help, as with a wrong password.
    """

    lasting = False

    def lasting_if(self, lasting: bool) -> Self:
        self.lasting = lasting
        return self


class BrokerUnavailable(Unavailable):
    """RabbitMQ cannot be reached."""


class BrokerBlocked(BrokerUnavailable):
    """RabbitMQ has a memory or disk alarm and does not read from publishers."""


class BrokerUntrusted(BrokerUnavailable):
    """The certificate of RabbitMQ is not one to trust; nothing was sent to it."""

    lasting = True


class ManagementUnavailable(Unavailable):
    """RabbitMQ's management API cannot be reached."""


class LedgerUnavailable(Unavailable):
    """Redis cannot be reached or refuses writes.

    ``not_durable`` is true if it answers, but its disk or its replicas do not have a change.
    ``out_of_memory`` is true if it has refused a write because it has reached ``maxmemory``.
    The error's text begins with ``server``, if that is given, and ``problem`` is the rest.
    """

    def __init__(
        self,
        message: str | None = None,
        *,
        server: str = "",
        not_durable: bool = False,
        out_of_memory: bool = False,
    ) -> None:
        super().__init__(f"{server}: {message}" if server else message)
        self.problem: str = self.args[0] if message is None else message
        self.out_of_memory = out_of_memory
        self.not_durable = not_durable


class ShardUnavailable(LedgerUnavailable):
    """One shard of the ledger's cluster cannot be used; the others may work.

    ``shard`` is the address of its primary. It is known to have been so for ``seconds``.
    """

    def __init__(
        self,
        shard: str,
        problem: str = "",
        *,
        not_durable: bool = False,
        out_of_memory: bool = False,
        seconds: float = 0.0,
    ) -> None:
        super().__init__(
            problem,
            server=f"Redis shard {shard}",
            not_durable=not_durable,
            out_of_memory=out_of_memory,
        )
        self.shard = shard
        self.seconds = seconds


class StoreUnavailable(Unavailable):
    """The archive's database cannot be used."""


class QueryTimeout(StoreUnavailable):
    """The archive did not answer this query in time."""


class PublishError(NotifyError):
    """A publish was not confirmed."""


class Unroutable(PublishError):
    """No queue is bound for this routing key; nothing was queued."""


class QueueFull(PublishError):
    """The queue refused the message; nothing was queued. Slow down and try again.

    If the queue has stopped, the error is the subclass ``QueueDown``.
    """


class QueueDown(QueueFull):
    """The queue is down; nothing was queued. Sending more slowly does not help.

    A full disk or the loss of most nodes stops a queue. ``notify doctor`` names the remedy.
    """


class Unconfirmed(PublishError):
    """No confirm came in time: the message may or may not be queued.

    Publishing again with the same id is safe: a second copy is recognized and skipped.
    """


class TopologyMismatch(NotifyError):
    """The broker's topology is not what Notify needs; ``differences`` says where."""

    def __init__(self, differences: Sequence[str]) -> None:
        super().__init__("\n".join(differences))
        self.differences = tuple(differences)


class NotFound(NotifyError):
    """There is no such thing."""

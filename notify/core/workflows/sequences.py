"""The stored plan of a sequence: a series of timed steps, such as reminders, from one request.

When a sequence is accepted, each step becomes an ordinary scheduled request to send a workflow, as
a *run* to one person or as a broadcast to a topic's subscribers. The *plan* keeps the steps' times,
so that a repeated request does not compute them again. It also records whether the sequence was
ended early, by an acknowledgement or a cancellation. The *first person* is the one for whom the
sequence was started; steps can also go to others.

A worker needs the plan only to keep the steps in order. If the plan is gone, it sends a step
without regard to that order.
"""

import json
from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum
from hashlib import blake2b
from typing import Any, Final, Self

from notify.core.storage.stored_values import field_values, from_known_fields

MAX_STEPS: Final = 20
# How long after the sequence's start a step may be due.
MAX_SPAN: Final = timedelta(days=400)
MAX_SEQUENCE_LABELS: Final = 11
"""The most labels in a request. This leaves room for those that Notify adds to a step's run."""
DEFAULT_GRACE: Final = timedelta(days=7)
"""How late the scheduler may still start a step that has no expiry."""
ACKNOWLEDGE_URL: Final = "acknowledge_url"
ACKNOWLEDGE_CODE: Final = "acknowledge_code"
"""The names of two template variables, which Notify fills in for a workflow that declares them."""


class SequenceState(StrEnum):
    """The state of a sequence as a whole."""

    RUNNING = "running"
    """A step has yet to end."""
    ACKNOWLEDGED = "acknowledged"
    """Somebody has acknowledged it. Only the steps with `even_if_acknowledged` are still sent."""
    CANCELLED = "cancelled"
    """It was declined by a reply, or cancelled, or its person was erased. A cancellation can name
    its id, or something that covers its steps, such as a label.
    """
    FINISHED = "finished"
    """Every step has ended, and nobody has acknowledged it."""


class AcknowledgedBy(StrEnum):
    """How a sequence was acknowledged. The values are stored."""

    API = "api"
    LINK = "link"
    REPLY = "reply"
    COMMAND = "command"
    CONSOLE = "console"


@dataclass(frozen=True, kw_only=True, slots=True)
class PlannedStep:
    """One step of a plan, with its times. ``at`` has the offset of its recipient's zone."""

    name: str
    workflow: str
    at: datetime
    expires_at: datetime | None = None
    person: str | None = None
    """The hash of the recipient's id; None for a topic."""
    # If set, the step goes to the person whom the request has given for this role.
    role: str | None = None
    topic: str | None = None
    priority: str | None = None
    even_if_acknowledged: bool = False
    keeps_order: bool = False
    """Whether it waits for its recipient's earlier steps, unless it is urgent."""
    overdue: bool = False
    """Whether the step was already too late when the sequence began, so that it was never
    scheduled.
    """

    @property
    def recipient(self) -> tuple[str | None, str | None]:
        return self.person, self.topic

    def to_dict(self) -> dict[str, Any]:
        return {name: value for name, value in field_values(self).items() if value}

    @classmethod
    def from_dict(cls, values: dict[str, Any]) -> Self:
        return from_known_fields(cls, _with_times(values, "at", "expires_at"))


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceEnding:
    """An acknowledgement or a cancellation. A cancellation by a reply is a decline.

    ``by`` names an API key or a console user, and never a recipient. ``how`` is the way in which
    the ending came. If that was a link or a reply, ``step`` is the step that was answered, which
    shows who answered. ``reply`` is a hash by which a vendor's repeat of the reply is recognized.

    ``while_cancelled`` marks an ending that came while a broader cancellation, such as one by
    label, covered the sequence. Such an ending keeps the steps stopped even if that cancellation is
    lifted, but is not confirmed to anybody.
    """

    at: datetime
    by: str = ""
    how: str = ""
    step: str | None = None
    while_cancelled: bool = False
    reply: str = ""

    def to_json(self) -> str:
        return _encode({name: value for name, value in field_values(self).items() if value})

    @classmethod
    def from_json(cls, text: str) -> Self:
        return from_known_fields(cls, _with_times(json.loads(text), "at"))


@dataclass(frozen=True, kw_only=True, slots=True)
class SequencePlan:
    """A sequence's steps with their times, and how it ended. It has no variables or addresses."""

    id: str
    sequence: str
    started_at: datetime
    request_hash: str
    person: str
    """The hash of the first person's id."""
    steps: tuple[PlannedStep, ...]
    reply: tuple[str, ...] = ()
    """The replies that acknowledge the sequence, normalized by ``keywords.keyword_form``."""
    decline: tuple[str, ...] = ()
    """The replies with which the first person cancels the sequence."""
    tenant: str | None = None
    callback: str | None = None
    acknowledged: SequenceEnding | None = None
    cancelled: SequenceEnding | None = None

    @property
    def code(self) -> str:
        """The four digits by which a reply names this sequence. They are no secret."""
        text = f"{self.id} {self.started_at.timestamp():.3f}"
        return str(1000 + int.from_bytes(blake2b(text.encode(), digest_size=8).digest()) % 9000)

    @property
    def declined(self) -> SequenceEnding | None:
        is_reply = self.cancelled is not None and self.cancelled.how == AcknowledgedBy.REPLY
        return self.cancelled if is_reply else None

    @property
    def last_due(self) -> datetime:
        return max(self.started_at, *(each.at for each in self.steps))

    def step_id(self, step: PlannedStep) -> str:
        return f"{self.id}:{step.name}"

    def steps_ahead_of(self, id: str) -> list[PlannedStep]:
        """Returns the steps that the one with this id must not overtake, the latest first."""
        steps = sorted((each for each in self.steps if not each.overdue), key=lambda each: each.at)
        for number, own in enumerate(steps):
            if self.step_id(own) == id and own.keeps_order:
                return [
                    each for each in reversed(steps[:number]) if each.recipient == own.recipient
                ]
        return []

    def stopped_by(self, step: PlannedStep) -> SequenceEnding | None:
        """Returns the acknowledgement if it stops this step, or else the cancellation, or None."""
        return (None if step.even_if_acknowledged else self.acknowledged) or self.cancelled

    def to_json(self) -> str:
        """The stored form, without the endings, which are stored beside it."""
        names = "id", "sequence", "started_at", "request_hash", "person", "reply", "decline"
        values = {name: getattr(self, name) for name in (*names, "tenant", "callback")}
        values["steps"] = [each.to_dict() for each in self.steps]
        return _encode({name: value for name, value in values.items() if value})

    @classmethod
    def from_json(cls, text: str, acknowledged: str | None, cancelled: str | None) -> Self:
        values = _with_times(json.loads(text), "started_at")
        values["steps"] = tuple(map(PlannedStep.from_dict, values["steps"]))
        values |= {name: tuple(values.get(name, ())) for name in ("reply", "decline")}
        for name, ending in (("acknowledged", acknowledged), ("cancelled", cancelled)):
            values[name] = SequenceEnding.from_json(ending) if ending else None
        return from_known_fields(cls, values)


def sequence_key(id: str) -> str:
    """The hash of a sequence's id. It is the plan's key, and is used in acknowledgement links."""
    return blake2b(id.encode(errors="replace"), digest_size=16).hexdigest()


def _encode(values: dict[str, Any]) -> str:
    return json.dumps(values, separators=(",", ":"), default=datetime.isoformat)


def _with_times(values: dict[str, Any], *names: str) -> dict[str, Any]:
    return values | {name: datetime.fromisoformat(values[name]) for name in values.keys() & names}

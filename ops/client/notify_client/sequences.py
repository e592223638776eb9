"""Sequences: workflows with times, which one request starts."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, Required, Self, TypedDict
from uuid import UUID

from notify_client.results import JsonValue


class SequenceFields(TypedDict, total=False):
    """The optional fields of a sequence. The API reference at ``/v1/docs`` explains each."""

    id: str | UUID | None
    roles: Mapping[str, str | int | UUID]
    priority: Literal["urgent", "normal", "bulk"]
    labels: Mapping[str, str]
    tenant: str | int | UUID
    callback: str
    sender: str
    to: Mapping[str, str | Sequence[str]]
    language: str
    recipient_name: str


class NewSequence(SequenceFields, total=False):
    """A whole start, as ``start_sequences`` takes it."""

    sequence: Required[str]
    person: Required[str | int | UUID]
    variables: Mapping[str, Any]


@dataclass(frozen=True, kw_only=True)
class StepStatus(JsonValue):
    """A step of a sequence. Its ``id`` is that of a run, or of a broadcast for a topic."""

    name: str
    id: str
    workflow: str
    at: datetime
    """When it is due, with the offset of its recipient's zone."""
    expires_at: datetime | None = None
    state: str | None = None
    """None if no store knows the step; ``reason`` then says why."""
    reason: str | None = None
    """The reason of its run, or "overdue", "acknowledged", "not_stored" or "no_record"."""
    result: str | None = None
    """Whether its run has reached the person."""


@dataclass(frozen=True, kw_only=True)
class Acknowledgement(JsonValue):
    """Who has acknowledged or declined a sequence, and how."""

    at: datetime
    how: str
    """One of "api", "link", "reply", "command" and "console"."""
    by: str | None = None
    """The API key or the operator."""
    step: str | None = None
    """The step whose recipient has used its link, or replied."""


@dataclass(frozen=True, kw_only=True)
class SequenceStatus(JsonValue):
    """A sequence with its steps, in the order of its file."""

    id: str
    """With the application's name as its prefix, as in ``shop:visit-7``."""
    sequence: str
    state: str
    """One of "running", "acknowledged", "cancelled" and "finished"."""
    started_at: datetime
    acknowledged: Acknowledgement | None = None
    declined: Acknowledgement | None = None
    """Set if the first person's reply has cancelled it."""
    steps: Sequence[StepStatus] = ()

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        parts: dict[str, Any] = {"steps": [*map(StepStatus.from_json, values["steps"])]}
        for name in ("acknowledged", "declined"):
            parts[name] = values.get(name) and Acknowledgement.from_json(values[name])
        return super().from_json({**values, **parts})


@dataclass(frozen=True, kw_only=True)
class AcceptedSequence(SequenceStatus):
    """Notify has stored all steps. A ``duplicate`` was accepted before, and keeps its times."""

    duplicate: bool = False
    warnings: Sequence[str] = field(default_factory=list)
    """What may keep a step from arriving, such as a role that names no stored person."""

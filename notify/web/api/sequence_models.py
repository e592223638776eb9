"""The JSON of sequences. The docstrings are those of the OpenAPI document."""

from datetime import datetime
from typing import Annotated, Any, Self

from pydantic import BeforeValidator, ConfigDict, Field, SkipValidation

from notify.core.lifecycle.record import Result, State
from notify.core.workflows.sequences import MAX_SEQUENCE_LABELS, MAX_STEPS, SequenceState
from notify.lookup.sequence_status import SequenceStatus
from notify.web.api.inputs import TenantId, empty_as_map, integer_as_text
from notify.web.api.models import (
    MAX_BATCH,
    LabelsField,
    Priority,
    Problem,
    Variables,
    _Answer,
    _at_most,
    _Request,
)

_PersonId = Annotated[str, BeforeValidator(integer_as_text)]


class NewSequence(_Request):
    """Starts a sequence for a person. The options are those of a run in `NewNotification`."""

    model_config = ConfigDict(
        json_schema_extra={
            "examples": [
                {
                    "id": "visit-7",
                    "sequence": "visit",
                    "person": "u42",
                    "variables": {"start": "2027-03-01T09:30:00+01:00"},
                    "roles": {"desk": "u7"},
                }
            ]
        }
    )

    id: Annotated[str | None, BeforeValidator(integer_as_text)] = None
    """The idempotency key, like a notification's. Each step gets the id `ID:STEP`."""
    sequence: str
    """The name of a file in `config/sequences`."""
    person: _PersonId
    """The id of the first person, who gets the steps that have no role and no topic."""
    variables: Variables = Field(default_factory=dict)
    """Each step gets those that its workflow declares. One that no step uses is refused."""
    roles: Annotated[
        dict[str, _PersonId], BeforeValidator(empty_as_map), _at_most(MAX_STEPS, "roles")
    ] = Field(default_factory=dict)
    """The id of the person for each role that the steps name."""
    priority: Priority | None = None
    """For the steps that have none of their own."""
    labels: LabelsField = Field(
        default_factory=dict, description=f"Up to {MAX_SEQUENCE_LABELS}, which every step gets."
    )
    tenant: TenantId | None = None
    callback: str | None = None
    sender: str | None = None
    to: Annotated[dict[str, Any], BeforeValidator(empty_as_map)] = Field(default_factory=dict)
    """Replaces the first person's stored fields. Needs the scope `people`."""
    language: str | None = None
    """The first person's language."""
    recipient_name: str | None = None
    """The first person's display name in emails."""


class SequenceStepStatus(_Answer):
    """One step. Its id can be looked up like that of any run or broadcast."""

    name: str
    id: str = Field(examples=["shop:visit-7:confirm"])
    workflow: str
    at: datetime
    """When it is due, with the offset of its recipient's zone."""
    expires_at: datetime | None
    """It is skipped if no provider was asked to send it by then."""
    state: State | None
    """Null if no store knows the step; `reason` then says why."""
    reason: str | None
    """The reason of its run, or one of: `overdue` (its time had passed at the start),
    `acknowledged`, `not_stored` (repeat the request that started the sequence), and `no_record`
    (its record was purged)."""
    result: Result | None
    """Whether its run has reached the person, once the archive has that."""


class SequenceAcknowledgement(_Answer):
    """Who has acknowledged or declined a sequence, and how."""

    at: datetime
    how: str = Field(examples=["link"])
    """`api`, `link`, `reply`, `command` or `console`."""
    by: str | None
    """The API key or the operator."""
    step: str | None
    """The step whose recipient has used its link, or replied."""


class SequenceSummary(_Answer):
    """A sequence with its steps, in the order of its file."""

    id: str = Field(examples=["shop:visit-7"])
    sequence: str
    state: SequenceState
    started_at: datetime
    acknowledged: SequenceAcknowledgement | None
    declined: SequenceAcknowledgement | None
    """Set if the first person's reply has cancelled it."""
    steps: list[SequenceStepStatus]

    @classmethod
    def of(cls, status: SequenceStatus, **more: Any) -> Self:
        return cls.model_validate(status.to_dict() | more)


class AcceptedSequence(SequenceSummary):
    """The sequence and all its steps are safely stored."""

    duplicate: bool
    """Whether the same request was accepted before. The times are those of that first request."""
    warnings: list[str] = Field(default_factory=list)
    """What may keep a step from arriving, such as a role that names no stored person."""


class NewSequenceBatch(_Request):
    """Sequences that are started or refused one by one."""

    sequences: list[SkipValidation[NewSequence]] = Field(min_length=1, max_length=MAX_BATCH)


class SequenceBatchItem(_Answer):
    """The result for one start: a `sequence`, or a `problem`."""

    sequence: AcceptedSequence | None = None
    problem: Problem | None = None


class SequenceBatchAnswer(_Answer):
    accepted: int
    refused: int
    results: list[SequenceBatchItem]
    """In the order of the request."""

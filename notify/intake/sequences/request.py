"""Defines and validates ``SequenceRequest``, a caller's request to start a sequence.

A sequence is a series of timed notifications, such as reminders or an escalation, whose steps are
listed in a file of the configuration. The request names the sequence, the person it is for, and the
templates' variables. A step may go to somebody else by naming a *role*, such as "manager", for
which the request supplies a person. Nothing here needs a server.
"""

import hashlib
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import date, datetime
from typing import Any, Final

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.sequences import ROLE_NAME, SequenceFile
from notify.core.labels import SEQUENCE_LABELS
from notify.core.message import check_id
from notify.core.notification import ID_PATTERN, ID_REMEDY, new_id
from notify.core.workflows.runs import MAX_RUN_ID, PERSON
from notify.core.workflows.sequences import ACKNOWLEDGE_CODE, ACKNOWLEDGE_URL, MAX_SEQUENCE_LABELS
from notify.errors import InvalidNotification
from notify.intake.permissions import checked_id, checked_recipient
from notify.intake.person_fields import read_to
from notify.intake.request import canonical_json

# The fields in the request's hash: those that say what is sent, and not how it is delivered.
_HASHED: Final = (
    *("sequence", "person", "variables", "roles"),
    *("tenant", "sender", "to", "language", "recipient_name"),
)
_YEARS: Final = range(1970, 9000)


@dataclass(frozen=True, kw_only=True, slots=True)
class SequenceRequest:
    """A request to start the sequence named ``sequence`` for the person with the id ``person``.

    A field that ``SendRequest`` also has means the same here, and applies to every step.

    ``to`` overrides the person's stored details, such as addresses. ``to``, ``language`` and
    ``recipient_name`` apply only to the steps for ``person``. With ``variables_as_text``, the
    variables are all text, as from CSV, and are parsed into their declared types.
    """

    id: str = field(default_factory=new_id)
    sequence: str
    person: str
    variables: Mapping[str, Any] = field(default_factory=dict)
    roles: Mapping[str, str] = field(default_factory=dict)
    """The id of the person for each role that the steps name."""
    priority: str | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    tenant: str | None = None
    callback: str | None = None
    sender: str | None = None
    to: Mapping[str, Any] = field(default_factory=dict)
    language: str | None = None
    recipient_name: str | None = None
    variables_as_text: bool = False

    @property
    def hash(self) -> str:
        """The hash by which a retry of this normalized request is recognized.

        Hashes are stored, so the computation must never change.
        """
        values = {name: value for name in _HASHED if (value := getattr(self, name))}
        try:
            text = canonical_json(values)
        except (TypeError, ValueError, RecursionError):
            problem = "must be text, numbers, dates, or lists of these"
            raise InvalidNotification("variables", problem) from None
        return hashlib.sha256(text.encode()).hexdigest()[:16]


def normalize(request: SequenceRequest, key: ApiKey | None, settings: Settings) -> SequenceRequest:
    """Validates what does not depend on the sequence's file, and returns the normalized request.

    With an API ``key``, the id gains the application's prefix. An operator has no key. Raises
    ``InvalidNotification``.
    """
    if len(request.id) > MAX_RUN_ID:
        parts = "the application's prefix, a colon and the longest step's name"
        raise InvalidNotification("id", f"must be at most {MAX_RUN_ID} characters, less {parts}")
    id = checked_id(key, request.id) if key else request.id
    if not ID_PATTERN.fullmatch(id):
        raise InvalidNotification("id", f"must be letters, digits, '_', ':' or '-'; {ID_REMEDY}")
    # The steps' ids begin with this text, so it must not be a prefix that Notify reserves.
    check_id(f"{id}:")
    if len(request.labels) > MAX_SEQUENCE_LABELS:
        raise InvalidNotification("labels", f"must be at most {MAX_SEQUENCE_LABELS} for a sequence")
    for name in request.labels.keys() & SEQUENCE_LABELS:
        raise InvalidNotification("labels", f"{name} is set by Notify; take another name")
    for name in request.variables.keys() & {ACKNOWLEDGE_URL, ACKNOWLEDGE_CODE}:
        raise InvalidNotification(f"variables.{name}", "is set by Notify; leave it out")
    if not all(map(ROLE_NAME.fullmatch, request.roles)):
        raise InvalidNotification("roles", "must map the names of roles to the ids of people")
    return replace(
        request,
        id=id,
        person=_person_id("person", request.person, settings),
        roles={
            role: _person_id(f"roles.{role}", each, settings)
            for role, each in request.roles.items()
        },
        to=read_to(request.to, settings.texts.default_region),
    )


def _person_id(field: str, id: str, settings: Settings) -> str:
    try:
        return checked_recipient(PERSON, id, settings)
    except InvalidNotification as error:
        raise InvalidNotification(field, error.problem) from None


def check_roles(request: SequenceRequest, file: SequenceFile) -> None:
    """Raises ``InvalidNotification`` unless the request names exactly the file's roles."""
    for role in request.roles.keys() - file.roles:
        known = ", ".join(file.roles) or "none"
        raise InvalidNotification(f"roles.{role}", f"is used by no step; known: {known}")
    for step in file.steps:
        if step.role and step.role not in request.roles:
            raise InvalidNotification(f"roles.{step.role}", f"is required (step {step.name})")


def read_anchor(value: Any, name: str) -> date | datetime:
    """Parses the variable ``name``: the date or time from which a step's offset is counted.

    Raises ``InvalidNotification``.
    """
    if value is None:
        raise InvalidNotification(f"variables.{name}", "is required")
    if isinstance(value, str):
        with suppress(ValueError):
            value = (date if len(value) <= 10 else datetime).fromisoformat(value)
    if not isinstance(value, date):
        problem = "must be a date and time, such as 2027-12-24T09:00:00+01:00, or a date"
        raise InvalidNotification(f"variables.{name}", problem)
    if value.year not in _YEARS:
        problem = f"is too far in the {'past' if value.year < _YEARS.start else 'future'}"
        raise InvalidNotification(f"variables.{name}", problem)
    if isinstance(value, datetime) and value.utcoffset() is None:
        problem = "must have a UTC offset, such as Z or +01:00"
        raise InvalidNotification(f"variables.{name}", problem)
    return value

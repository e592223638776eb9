"""Changes to people, tenants, subscriptions and suppressions, and the state they add up to. Pure.

A *subject* is one hash in Redis, named by its key without the prefix. The archive keeps each
subject's changes, and ``fold`` replays them to restore the hash.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from enum import StrEnum
from typing import Final

from notify.core.channels import CHANNELS
from notify.core.directory.one_phone import WHATSAPP_IF_LEFT, leaves_whatsapp, with_former_sms
from notify.core.directory.suppression_causes import (
    CAUSE_PREFIX,
    with_causes,
    with_impersonal_reasons,
    without_causes,
)

PEOPLE: Final = "person:"
DEVICES: Final = "device:"
SUPPRESSIONS: Final = "b:"
TENANTS: Final = "tenant:"
ENDPOINTS: Final = "endpoints:"
WORDING: Final = "wording:"
FOLLOWING: Final = "following:"
CANCELLATIONS: Final = "cancellation:"
ERASURE_MARKS: Final = "erasure-mark:"
PROVIDER_MODES: Final = "provider-mode:"
SCHEDULE_STOPS: Final = "schedule-stop:"
SEQUENCES: Final = "sequence:"
EXPIRING_SUBJECTS: Final = (CANCELLATIONS, ERASURE_MARKS, PROVIDER_MODES, SCHEDULE_STOPS, SEQUENCES)
"""The key prefixes of the subjects that stop a send and later expire."""
ERASED: Final = "erased"
"""The action of an erasure, and the recipient of a suppression that has only its hash."""
BY_RECIPIENT: Final = "recipient ("
"""The prefix of a change's author if the recipient made the change, as in "recipient (START)"."""


class ChangeMode(StrEnum):
    """How a change applies to its subject's fields. The values are stored."""

    CHANGE = "change"
    """Deletes the fields in ``unset``, and writes those in ``set``."""
    REPLACE = "replace"
    """The fields become exactly ``set``."""
    SUPPRESS = "suppress"
    """Adds the causes of the suppression in ``set``."""
    FORGET = "forget"
    """Keeps only the fields that start with a text in ``keep``, and writes those in ``set``."""


@dataclass(frozen=True, kw_only=True, slots=True)
class Change:
    """One write to a subject. ``entry`` is its id in Redis's stream, and ``by`` its author."""

    subject: str
    entry: str
    at: datetime
    action: str
    by: str
    mode: ChangeMode = ChangeMode.CHANGE
    set: Mapping[str, str] = field(default_factory=dict)
    unset: tuple[str, ...] = ()
    keep: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True, slots=True)
class SubjectState:
    """A subject's fields according to the archive, and the times of its last and first change."""

    subject: str
    fields: Mapping[str, str]
    at: datetime | None = None
    first_at: datetime | None = None


@dataclass(frozen=True, kw_only=True, slots=True)
class ErasureNote:
    """The record of an erasure: the erased hashes, and the entries for the archive's list."""

    at: int
    """The time of the erasure, in epoch microseconds."""
    actor: str
    counts: Mapping[str, int]
    salt: str
    proofs: Sequence[str]
    """A proof of erasure for each id and address, beginning with the one that the request named."""
    keys: Sequence[str]
    people: Sequence[str]
    mentions: Sequence[int]
    """The numbers of the erased dead letters that only a search could find."""


def person_subject(key: str) -> str:
    return PEOPLE + key


def suppression_subject(channel: str, key: str) -> str:
    return f"{SUPPRESSIONS}{channel}:{key}"


def erased_with(states: Iterable[SubjectState]) -> set[str]:
    """Returns erased people's subscriptions, and deleted tenants' endpoints and wording.

    These are removed with their owner, which leaves no row of their own in the archive.
    """
    return {
        dependent + each.subject.removeprefix(family)
        for each in states
        for family, mark, dependent in (
            (PEOPLE, ERASED, FOLLOWING),
            (TENANTS, "deleted", ENDPOINTS),
            (TENANTS, "deleted", WORDING),
        )
        if each.subject.startswith(family) and mark in each.fields
    }


def suppressions_erased_with(states: Iterable[SubjectState]) -> dict[str, datetime | None]:
    """Returns the time of each erasure, by the suppressions that its address could have had.

    One that was lifted before the erasure has left no row in the archive.
    """
    return {
        suppression_subject(channel, each.subject.removeprefix(ERASURE_MARKS)): each.at
        for each in states
        if each.subject.startswith(ERASURE_MARKS) and each.fields
        for channel in CHANNELS
    }


def fold(changes: Iterable[Change]) -> dict[str, str]:
    """Returns a subject's fields after its changes, which are given oldest first.

    A change may have been made while Redis had lost the earlier ones. It then merges with them.
    """
    fields: dict[str, str] = {}
    for change in changes:
        fields = apply_change(fields, change)
    return fields


def apply_change(fields: dict[str, str], change: Change) -> dict[str, str]:
    """Returns a subject's fields after one change."""
    if WHATSAPP_IF_LEFT in change.unset and leaves_whatsapp(fields, change.set.get("sms")):
        change = replace(change, unset=(*change.unset, "whatsapp"))
    if change.subject.startswith(PEOPLE) and change.mode is ChangeMode.CHANGE:
        return with_former_sms(fields, _apply(fields, change))
    if not change.subject.startswith(SUPPRESSIONS):
        return _apply(fields, change)
    channel = change.subject.split(":")[1]
    if change.mode is ChangeMode.SUPPRESS and _names_causes(change.set):
        return with_causes(channel, fields, change.set)
    if change.mode is ChangeMode.CHANGE and _names_causes(change.unset):
        return without_causes(channel, fields, change.unset)
    if change.mode is ChangeMode.FORGET and change.keep:
        kept = _apply(fields, replace(change, keep=(*change.keep, CAUSE_PREFIX)))
        fields = with_impersonal_reasons(channel, kept)
    else:
        fields = _apply(fields, change)
    # Changing or erasing a suppression that does not exist creates none.
    return fields if "reason" in fields else {}


def _names_causes(names: Iterable[str]) -> bool:
    return any(each.startswith(CAUSE_PREFIX) for each in names)


def _apply(fields: dict[str, str], change: Change) -> dict[str, str]:
    new = dict(change.set)
    match change.mode:
        case ChangeMode.REPLACE:
            return new
        case ChangeMode.FORGET:
            return {name: v for name, v in fields.items() if name.startswith(change.keep)} | new
        case ChangeMode.SUPPRESS:  # as 0.7 and earlier releases have carried it out
            if not fields or ("scope" in fields and "scope" not in new):
                return new
            return fields | {name: new[name] for name in ("locked",) if name in new}
    return {name: v for name, v in fields.items() if name not in change.unset} | new

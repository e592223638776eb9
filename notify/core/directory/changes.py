"""The entries of the change log, and the replay that rebuilds the current state from them.

People, tenants (customer organizations), subscriptions and suppressions (blocked addresses) are
stored as hashes in Redis. Every write to such a hash is also logged as a ``Change``, and the SQL
archive keeps the log. If Redis loses its data, ``fold`` replays the changes to restore each hash.

A *subject* is one such hash, named by its Redis key without the installation's prefix. An erasure
deletes the data of a person or an address on request. Nothing here does I/O.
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

# The prefixes of the subjects' names, one for each type of subject. ``ENDPOINTS`` are a tenant's
# webhook URLs, ``WORDING`` its custom texts, and ``FOLLOWING`` a person's subscriptions to topics.
# ``ERASURE_MARKS`` record when an address was erased, ``PROVIDER_MODES`` what an operator has set
# for a provider, and ``SCHEDULE_STOPS`` that a schedule was removed or paused.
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
"""The prefixes of the subjects that stop sends for a limited time, such as cancellations."""
ERASED: Final = "erased"
"""The ``action`` of an erasure. It also replaces the address in a suppression, once only the
address's hash remains.
"""
BY_RECIPIENT: Final = "recipient ("
"""The prefix of a change's author if the recipient made the change, as in "recipient (START)"."""


class ChangeMode(StrEnum):
    """How a change applies to its subject's fields. The values are stored."""

    CHANGE = "change"
    """Deletes the fields in ``unset``, and writes those in ``set``."""
    REPLACE = "replace"
    """The fields become exactly ``set``."""
    SUPPRESS = "suppress"
    """Adds the causes (such as a bounce or a STOP) of the suppression in ``set`` to the stored
    ones.
    """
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
    """The record of one erasure: the erased hashes, and data for the archive's audit list.

    ``keys`` are the erased hashes, and ``people`` the hashes of the erased people's ids.
    """

    at: int
    """The time of the erasure, in epoch microseconds."""
    actor: str
    counts: Mapping[str, int]
    salt: str
    proofs: Sequence[str]
    """A salted hash of each erased id and address, by which its erasure can be proved later. The
    one that the request named comes first.
    """
    keys: Sequence[str]
    people: Sequence[str]
    mentions: Sequence[int]
    """The numbers of the erased dead letters (failed notifications) that only a text search could
    find.
    """


def person_subject(key: str) -> str:
    return PEOPLE + key


def suppression_subject(channel: str, key: str) -> str:
    return f"{SUPPRESSIONS}{channel}:{key}"


def erased_with(states: Iterable[SubjectState]) -> set[str]:
    """Returns the subjects that were deleted together with an erased person or a deleted tenant.

    These are a person's subscriptions, and a tenant's endpoints and custom texts. Their deletion
    has no entry of its own in the log, so it must be inferred from the owner's state.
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
    """Maps each suppression that an erased address could have had to the time of the erasure.

    All channels are listed, because a suppression that was lifted before the erasure has left no
    row in the archive.
    """
    return {
        suppression_subject(channel, each.subject.removeprefix(ERASURE_MARKS)): each.at
        for each in states
        if each.subject.startswith(ERASURE_MARKS) and each.fields
        for channel in CHANNELS
    }


def fold(changes: Iterable[Change]) -> dict[str, str]:
    """Returns a subject's fields after its changes, which are given oldest first.

    A change may have been made while Redis had lost the earlier ones. Replaying them all merges
    that change with the lost data.
    """
    fields: dict[str, str] = {}
    for change in changes:
        fields = apply_change(fields, change)
    return fields


def apply_change(fields: dict[str, str], change: Change) -> dict[str, str]:
    """Returns a subject's fields after one change."""
    # A person's new SMS number removes a WhatsApp number that was the same phone. While Redis lacks
    # the earlier numbers, it cannot tell whether they were the same. A change from that time has
    # the marker ``WHATSAPP_IF_LEFT``, and the numbers are compared here instead.
    if WHATSAPP_IF_LEFT in change.unset and leaves_whatsapp(fields, change.set.get("sms")):
        change = replace(change, unset=(*change.unset, "whatsapp"))
    if change.subject.startswith(PEOPLE) and change.mode is ChangeMode.CHANGE:
        # Remember a removed SMS number for as long as it is still the WhatsApp number.
        return with_former_sms(fields, _apply(fields, change))
    if not change.subject.startswith(SUPPRESSIONS):
        return _apply(fields, change)
    # A suppression has a field for each of its causes, and summary fields such as ``reason``.
    # Adding or lifting a cause therefore also updates the summary.
    channel = change.subject.split(":")[1]
    if change.mode is ChangeMode.SUPPRESS and _names_causes(change.set):
        return with_causes(channel, fields, change.set)
    if change.mode is ChangeMode.CHANGE and _names_causes(change.unset):
        return without_causes(channel, fields, change.unset)
    if change.mode is ChangeMode.FORGET and change.keep:
        # An erasure keeps the causes, without any address or number that their reasons quote.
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
        case ChangeMode.SUPPRESS:  # from release 0.7 or earlier, which stored no causes
            # A suppression with a ``scope`` stops only some messages, so one without replaces it.
            # Otherwise only ``locked``, the time of the latest opt-out, is updated.
            if not fields or ("scope" in fields and "scope" not in new):
                return new
            return fields | {name: new[name] for name in ("locked",) if name in new}
    return {name: v for name, v in fields.items() if name not in change.unset} | new

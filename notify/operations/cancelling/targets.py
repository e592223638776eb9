"""Reads what an operator wants to cancel, and refuses what would stop nothing."""

import re
from contextlib import suppress
from typing import Final

from notify.config import Settings
from notify.config.api_keys import check_application_name
from notify.core.channels import recipient_kind
from notify.core.labels import APPLICATION_LABEL, CONDITIONS_LABEL, PERSON_LABEL, is_own_label
from notify.core.workflows.inbox import INBOX_CHANNEL
from notify.core.workflows.runs import PERSON
from notify.core.workflows.sequences import SequencePlan
from notify.errors import InvalidNotification, LedgerUnavailable, UsageError
from notify.formats.recipients import channel_of, hash_recipient, read_recipient
from notify.schedules.store import Schedules
from notify.stores.ledger.cancellations import APPLICATION, ID, LABEL
from notify.stores.sequences import SequencePlans

RECIPIENT_HASH: Final = re.compile(r"#?[0-9a-f]{32}")
"""As ``notify cancel --list`` shows it."""
# For labels that select nothing, or only a part of what they seem to: the values that work, and
# what to use instead.
_MISLEADING: Final = {
    APPLICATION_LABEL: (None, "--application NAME"),
    CONDITIONS_LABEL: (None, "--template NAME"),
    PERSON_LABEL: (RECIPIENT_HASH, "--recipient person:ID"),
}


def hashes_of_recipient(text: str, settings: Settings) -> list[str]:
    """Returns the hash of an address in any spelling, of ``person:ID`` or of ``inbox:ID``.

    A phone number has one for each of the site's phone channels. Raises ``UsageError``.
    """
    channel, _, recipient = text.strip().partition(":")
    if channel not in (PERSON, INBOX_CHANNEL):
        channel, recipient = channel_of(text), text
    try:
        recipient = read_recipient(channel, recipient, settings.texts.default_region)
    except InvalidNotification as error:
        raise UsageError(f"--recipient: {error.problem}; for a person, write person:ID") from None
    kind = recipient_kind(channel)
    if kind and (problem := kind.problem(recipient)):
        raise UsageError(f"--recipient: {problem}")
    return [hash_recipient(each, recipient) for each in settings.channels_like(channel)]


def check_target(kind: str, value: str, schedules: Schedules) -> None:
    """Checks that the value to cancel by fits its option.

    Raises a ``UsageError`` that names the right option, or ``LedgerUnavailable``.
    """
    keys = schedules.settings.api_keys
    is_application = any(key.name == value for key in keys.values())
    if kind == LABEL:
        _check_label(value)
    elif kind == APPLICATION and not is_application:  # its keys may have been revoked
        if value in keys:
            raise UsageError(f"{value} is the id of a key: use --application {keys[value].name}")
        try:
            check_application_name(value)
        except ValueError as error:
            raise UsageError(f"--application: {error}; see notify api-key list") from None
    elif kind == ID and re.search(r"^\+|@|://", value):
        raise UsageError("id: must be the id of a notification; for an address, use --recipient")
    elif kind == ID and (is_application or value in keys) and not _is_known(value, schedules):
        name = value if is_application else keys[value].name
        raise UsageError(f"no notification is known as {value}: use --application {name}")


def sequence_with_id(id: str, schedules: Schedules) -> SequencePlan | None:
    """Returns the sequence with this full id, unless a notification has the id too."""
    plans = SequencePlans(schedules.shared, prefix=schedules.settings.redis.prefix)
    with suppress(LedgerUnavailable):  # The cancellation reports that, after any wrong option.
        if (plan := plans.get(id)) and not _is_known(id, schedules):
            return plan
    return None


def _is_known(id: str, schedules: Schedules) -> bool:
    ledger = schedules.ledger
    return any(read(id) for read in (ledger.record, ledger.throttled.get, schedules.scheduled))


def _check_label(label: str) -> None:
    qualified, _, value = label.partition("=")
    application, _, name = qualified.rpartition(":")
    if name in _MISLEADING:
        working, option = _MISLEADING[name]
        if not (working and working.fullmatch(value)):
            raise UsageError(f"--label: {name} is internal to Notify: use {option}")
    if application and not is_own_label(name):
        raise UsageError(
            f"--label: {name} belongs to no application:"
            f" use --label {name}=VALUE, or --application {application}"
        )

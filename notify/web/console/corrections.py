"""Correcting a recipient: that of one message, and a stored person's address."""

from dataclasses import dataclass
from typing import Final

from fastapi import HTTPException, Request
from pydantic import BaseModel

from notify.batches.replay_rules import describe_change
from notify.core.channels import ADDRESS_CHANNELS, CHANNEL_SPECS, DEVICE
from notify.core.deadletter import DeadLetter
from notify.core.directory.person import Person, person_key
from notify.core.kinds import WORKFLOW_KINDS
from notify.core.labels import InternalLabels
from notify.errors import InvalidNotification
from notify.formats.recipients import hash_recipient, mask, read_recipient
from notify.intake.person_changes import read_fields
from notify.stores.archive.actions import was_done_since
from notify.stores.directory.people import PersonUpdate
from notify.web.console.pages import record_action
from notify.web.console.wording import person_name
from notify.web.services import Services

_ACTION: Final = "person address"


class CorrectionForm(BaseModel):
    """``recipient`` is empty to keep it. ``store`` also makes it the person's address, and
    ``edit`` returns from the question to the form."""

    recipient: str = ""
    store: bool = False
    edit: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class Addressed:
    """Where a message went, and whether support may change that."""

    channel: str
    recipient: str
    labels: InternalLabels
    is_correctable: bool

    @property
    def noun(self) -> str:
        return recipient_noun(self.channel)

    def corrected(self, text: str, services: Services) -> str:
        """Returns the typed recipient, or "" for no change. Raises ``InvalidNotification``."""
        if not text.strip():
            return ""
        if not self.is_correctable:
            raise HTTPException(403, "This can go only to its own recipient.")
        typed = read_typed(self.channel, text, services)
        return "" if self._is_recipient(typed) else typed

    def owner(self, services: Services) -> Person | None:
        """The run's person, if the recipient is still their stored address."""
        if not self.labels.person or self.channel not in ADDRESS_CHANNELS:
            return None
        person = services.stores.people.get_by_key(self.labels.person)
        is_theirs = any(map(self._is_recipient, person.recipients(self.channel)))
        return person if person.stored and is_theirs else None

    def store(self, request: Request, services: Services, corrected: str) -> str:
        """Corrects the ``owner``'s address too. Returns a sentence that says what happened."""
        if owner := self.owner(services):
            return store_address(request, services, owner, self.channel, corrected)
        return "The person's stored address has changed meanwhile, and was left as it is."

    def _is_recipient(self, address: str) -> bool:
        return hash_recipient(self.channel, address) == hash_recipient(self.channel, self.recipient)


def recipient_noun(channel: str) -> str:
    kind = CHANNEL_SPECS[channel].recipient
    return "device address" if kind is DEVICE else kind.noun


def read_typed(channel: str, text: str, services: Services) -> str:
    """Reads a recipient of this channel. Raises ``InvalidNotification``."""
    recipient = read_recipient(channel, text.strip(), services.settings.texts.default_region)
    if problem := CHANNEL_SPECS[channel].recipient.problem(recipient):
        raise InvalidNotification("recipient", problem)
    return recipient


def field_error(channel: str, error: InvalidNotification) -> dict[str, str]:
    """The ``errors`` of a form whose field ``recipient`` was refused."""
    return {"recipient": f"This is not a valid {recipient_noun(channel)}: it {error.problem}"}


def store_address(
    request: Request, services: Services, person: Person, channel: str, address: str
) -> str:
    """Changes a stored address, and returns a sentence. Raises ``InvalidNotification``."""
    fields = read_fields({channel: address}, services.settings)
    change = {"old": mask(person.addresses[channel]) if channel in person.addresses else "none"}
    detail = describe_change("recipient", change | {"new": mask(address)})
    record_action(request, _ACTION, person_name(person.key), f"{channel}: {detail}")
    update = PersonUpdate(key=person.key, fields=fields)
    after = services.stores.people.update(update, by=request.state.user.name)
    removed = " Their WhatsApp number was the old one, and is removed." * after.whatsapp_removed
    return f"The person's {recipient_noun(channel)} is now {mask(address)}.{removed}"


def is_readdressed(letter: DeadLetter, services: Services) -> bool:
    """Whether a replay of this run could go to an address that was typed here since it began."""
    if letter.kind not in WORKFLOW_KINDS or not letter.recipient:
        return False
    person, since = person_name(person_key(letter.recipient)), letter.first_queued or letter.dead_at
    return was_done_since(services.stores.database, _ACTION, person, since)

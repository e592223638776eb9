"""``notify find``: from whatever a person has typed to the records that it means."""

import re
from dataclasses import asdict, replace
from typing import Any, Final

from notify.archive import RecordFilter, RecordPage, RecordStore
from notify.config import Settings
from notify.core.notification import ID_PATTERN
from notify.core.record import NotificationRecord
from notify.core.times import in_words
from notify.errors import InvalidInput, InvalidNotification
from notify.recipients import channel_of, normalise_phone, read_recipient

_LABEL: Final = re.compile(r"([A-Za-z0-9][A-Za-z0-9_.-]*)=(.*)")
_NUMBER: Final = re.compile(r"[+(0][\d\s()./-]+")


def find(text: str, records: RecordStore, settings: Settings, **narrowed: Any) -> RecordPage:
    """Returns a page of the notifications that the text means, newest first.

    The text is an id, a phone number in any spelling, an address, a URL, a label as NAME=VALUE, or
    a provider's id; if it can be several of these, the first that finds something counts.
    ``narrowed`` are more fields of ``RecordFilter``, such as ``limit`` and ``cursor``. Raises
    ``StoreUnavailable``, and ``InvalidInput`` for an empty text or an impossible phone number.
    """
    text, base = text.strip(), RecordFilter(**narrowed)
    if not text:
        raise InvalidInput("give a recipient, an id, or a label as NAME=VALUE")

    readings = [replace(base, id=text)] if ID_PATTERN.fullmatch(text) else []
    recipients, problem = recipients_meant(text, settings)
    readings += [replace(base, recipient=each) for each in recipients]
    if label := _LABEL.fullmatch(text):
        readings.append(replace(base, labels={label[1]: label[2]}))
    # A dead letter may have a recipient that is not valid.
    readings += [replace(base, provider_id=text), replace(base, recipient=text)]

    for wanted in readings:
        if (page := records.find(wanted)).records:
            return page
    if _NUMBER.fullmatch(text) and not recipients:
        raise InvalidInput(f"recipient: {problem}")
    return RecordPage()


def recipients_meant(text: str, settings: Settings) -> tuple[list[str], str]:
    """Returns the recipients that a text can stand for, and why it is no phone number, or ""."""
    if (channel := channel_of(text)) != "sms":
        return [read_recipient(channel, text)], ""
    numbers, problem = [], ""
    # Gateways and spreadsheets leave out the plus, and many people write 00 for it.
    for spelling in (text, f"+{text.removeprefix('00')}"):
        try:
            numbers.append(normalise_phone(spelling, settings.texts.default_region).number)
        except InvalidNotification as error:
            problem = problem or error.problem
    return [*dict.fromkeys(numbers)], problem


def how_long_kept(settings: Settings) -> str:
    """Says in a sentence how far back a search reaches."""
    if not settings.archive.keep_sent:
        return "Sent notifications are not recorded here; only those that failed can be found."
    kept = in_words(settings.archive.keep_sent)
    return f"Sent notifications are kept for {kept}, failed ones as long as their dead letters."


def record_facts(record: NotificationRecord) -> dict[str, Any]:
    """A record for JSON, without the digest, from which a phone number could be worked out."""
    return {name: value for name, value in asdict(record).items() if name != "recipient_key"}

"""Email through a vendor's HTTP API: the values of placeholders such as ``{cc.list}``, and the
addresses that a successful response refuses."""

import re
from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from itertools import starmap
from typing import Any

from notify.config import AttachmentSettings
from notify.config.email_placeholders import ADDRESS_VALUES, differs_from_name
from notify.config.profiles import Profile
from notify.config.providers import ProfileProvider
from notify.config.receipts import ReceiptAddress
from notify.core.copies import COPIES_SENT, SOME_COPIES_SENT, LeftOut
from notify.core.fields.attachments import Attachment
from notify.core.fields.email_fields import Mailbox
from notify.core.fields.media_types import outgoing_type
from notify.core.fields.recipient_syntax import address_problem
from notify.core.notification import Notification
from notify.core.outcomes import Accepted, Outcome, PermanentFailure, Reason
from notify.errors import ConfigError
from notify.providers.email.conversion import list_headers
from notify.providers.email.header_values import encode_mailbox
from notify.providers.email.message import Email, MailComposer


@dataclass(frozen=True, kw_only=True, slots=True)
class _Sender:
    """The sender's settings, from a provider's values. The vendor signs with DKIM itself."""

    name: str
    sender: str
    sender_name: str | None
    reply_to: str | None
    unsubscribe_mailto: str | None
    dkim: None = None


class EmailRequests:
    """Prepares the emails of one provider. Raises ``ConfigError`` for an unusable address."""

    def __init__(self, settings: ProfileProvider, attachments: AttachmentSettings) -> None:
        given: dict[str, Any] = {
            key: settings.given.get(f"value.{key}") for key in (*ADDRESS_VALUES, "sender_name")
        }
        for key in ADDRESS_VALUES:
            if given[key] is not None and address_problem(given[key]):
                problem = f"values.{key} must be one email address, without a name"
                raise ConfigError([f"provider {settings.name}: {problem}"])
        self.composer = MailComposer(
            _Sender(name=settings.name, **given),
            attachments,
            obeys_envelope=settings.profile.obeys_envelope,
        )
        self._used = settings.profile.placeholders()
        self._mailbox = settings.given.get("value.mailbox")
        self._ascii_copies = settings.profile.ascii_copies
        self._profile = settings.profile
        self._left_out = settings.all_answers.left_out

    def prepare(self, notification: Notification, receipts_to: ReceiptAddress | None) -> Email:
        """Applies the defaults and reads the attachments. Raises ``DeliveryFailure``."""
        generation = {"X-Notification-Generation": receipts_to.generation} if receipts_to else {}
        email = self.composer.prepare(notification, generation)
        return email.with_ascii_copies() if self._ascii_copies else email

    def prepare_converted(
        self, converted: Notification, message: str, receipts_to: ReceiptAddress | None
    ) -> Email:
        """Like ``prepare``, for the conversion of this finished message."""
        email = self.prepare(converted, receipts_to)
        headers = {name: text for name, text in email.headers.items() if name != "Auto-Submitted"}
        return replace(email, headers=headers | list_headers(message))

    def has_own_mailbox(self, email: Email) -> bool:
        """Whether another mailbox than the provider's sends the email, under its own limits."""
        return "email.mailbox" in self._used and not self._mailbox and email.has_own_sender

    def _mime(self, email: Email, now: float) -> bytes:
        """Returns the email as a MIME message."""
        at = datetime.fromtimestamp(now, UTC)
        # No API announces 8BITMIME.
        return self.composer.write(email, at, eight_bit=False).content

    def values(self, email: Email, now: float) -> dict[str, Any]:
        """Returns the placeholders' values. The large ones are made only if they are used."""
        values: dict[str, Any] = {
            **_mailbox_values("from", [email.sender]),
            **_mailbox_values("to", [email.to]),
            **_mailbox_values("cc", email.cc),
            **_mailbox_values("bcc", email.bcc),
            **_mailbox_values("reply_to", [email.reply_to] if email.reply_to else []),
            "email.recipients": ", ".join((email.to.address, *email.copies)),
            "email.mailbox": self._mailbox or email.sender.address,
            "email.headers": dict(email.headers),
        }
        if "email.attachments" in self._used:
            items = [_attachment(*each, self._profile) for each in email.files]
            values["email.attachments"] = items or None
        if "email.mime" in self._used:
            values["email.mime"] = self._mime(email, now)
        if "email.mime_base64" in self._used:
            values["email.mime_base64"] = b64encode(self._mime(email, now)).decode()
        if "email.mime_bcc_base64" in self._used:
            message = email.bcc_header + self._mime(email, now)
            values["email.mime_bcc_base64"] = b64encode(message).decode()
        return values

    def outcome(self, email: Email, accepted: Accepted, message: str) -> Outcome:
        """Completes a success with the addresses that did not get the email."""
        listed = message.lower().partition(self._left_out.lower())[2] if self._left_out else ""
        words = {word.strip(".:'\"") for word in re.split(r"[\s,;<>]+", listed)}
        refused = [
            LeftOut(address=address, reason=Reason.RECIPIENT_REFUSED)
            for address in email.copies
            if address.lower() in words
        ]
        if email.to.address.lower() in words:
            code, detail = accepted.code, "the provider refused the recipient"
            if len(refused) < len(email.copies):
                code = SOME_COPIES_SENT if refused or email.left_out else COPIES_SENT
                detail += ", and sent only the copies"
            return PermanentFailure(Reason.RECIPIENT_REFUSED, detail, code=code)
        return replace(accepted, left_out=(*email.left_out, *refused))


def _mailbox_values(field: str, mailboxes: Sequence[Mailbox]) -> dict[str, Any]:
    """Returns the forms in which APIs take mailboxes. Without mailboxes, none has a value."""
    if not mailboxes:
        return {}
    encoded = [encode_mailbox(each) for each in mailboxes]
    items = [{"address": each.address, "name": each.name or None} for each in mailboxes]
    forms = {"line": ", ".join(encoded), "list": encoded, "items": items, **items[0]}
    return {f"{field}.{form}": value for form, value in forms.items()}


def _attachment(attachment: Attachment, content: bytes, profile: Profile) -> dict[str, str]:
    essence, parameters = outgoing_type(attachment.type, attachment.name, content)
    if (accepted := profile.attachment_parameters) is not None:
        parameters = {name: value for name, value in parameters.items() if name in accepted}
    item = {
        "name": attachment.name,
        "type": "; ".join([essence, *starmap(_parameter, parameters.items())]),
        "base64": b64encode(content).decode(),
        "disposition": "inline" if attachment.inline else "attachment",
    }
    if profile.attachment_types_match_names and differs_from_name(attachment.name, essence):
        del item["type"]  # The vendor derives it from the name.
    if attachment.inline:
        item |= {"cid": attachment.file, "cid_url": f"cid:{attachment.file}"}
    return item


def _parameter(name: str, value: str) -> str:
    return f"{name}={value}" if set(value).isdisjoint(" ,:/") else f'{name}="{value}"'

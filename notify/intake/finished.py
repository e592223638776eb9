"""Turns a *finished email*, a MIME message that another program has built, into send requests.

SMTP submission, ``POST /v1/emails`` and ``Client.send_email`` all call ``requests_of``. It
validates and cleans the message, reads the ``X-Notify-*`` option headers, and returns one request
for each recipient of the envelope.

Each request gets an id and a hash by which a resubmitted email is recognized as a duplicate. Those
values are stored, so neither the hashing nor the cleaning that precedes it may ever change.
"""

import hashlib
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final

from notify.config import Settings
from notify.core.fields import mime
from notify.core.fields.email_fields import MAX_NAME, Mailbox, name_problem, read_mailbox
from notify.core.fields.thread_ids import message_id_prefix
from notify.core.labels import CATEGORY_LABEL, FIRST_ID_LABEL, SUBMISSION_LABEL
from notify.core.notification import MAX_ID, MAX_LABEL_VALUE, MAX_LABELS, PRIORITIES, new_id
from notify.errors import InvalidNotification
from notify.formats.mail.headers import is_plain, readable
from notify.formats.mail.parts import header_reader
from notify.formats.mail.short_lines import with_short_lines
from notify.formats.recipients import canonical
from notify.formats.recipients.addressees import mailboxes_in
from notify.intake.finished_limits import check_envelope, check_site_limits
from notify.intake.hashed_headers import header_for_hashes
from notify.intake.permissions import checked_recipient, is_providers_own
from notify.intake.request import SendRequest

_OPTIONS: Final = ("X-Notify-Id", "X-Notify-Priority", "X-Notify-Category")
_KNOWN_OPTIONS: Final = frozenset(each.lower() for each in _OPTIONS)
# A byte order mark, and the first line of an mbox file.
_BEFORE_HEADERS: Final = re.compile(r"(?:\xef\xbb\xbf)?(?:From [^\s:][^\r]*\r\n)?")
_SIGNATURE: Final = re.compile(r"application/(x-)?(pkcs7|pgp)-signature")
# An id that ``requests_of`` has derived, with or without the prefix of an application.
_SMTP_ID: Final = re.compile(r"(?:^|:)smtp-[0-9a-f]{32}$")
# Headers that Notify adds to an outgoing email, to match a provider's receipts to it.
_RECEIPT_HEADERS: Final = ("x-notification-token", "x-notification-generation")
_MAX_SUBJECT: Final = 200
# The most characters of a header that are decoded, because decoding is slow.
_MAX_READ: Final = 2000


class MailLoop(InvalidNotification):
    """The submitted message is one that Notify itself has sent."""


@dataclass(frozen=True, kw_only=True, slots=True)
class FinishedEmail:
    """A MIME message as it was submitted, with its envelope's recipients.

    The recipients' notifications get the ids ``id``, ``id:2`` and so on. Without an ``id``, as over
    SMTP, each id is derived from the message and the recipient's address, because a relay may
    submit the message again for only some of the recipients.
    """

    content: bytes = field(repr=False)
    recipients: Sequence[str] = field(repr=False)
    id: str | None = None
    priority: str | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    expires_at: datetime | None = None
    callback: str | None = None


def requests_of(email: FinishedEmail, settings: Settings, *, keeps_from: bool) -> list[SendRequest]:
    """Returns one request for each distinct recipient, in the order of the recipients.

    With ``keeps_from``, the From header becomes the request's ``sender``. Otherwise it becomes the
    ``reply_to``, unless it is the sender address configured for a provider, whose own ``reply_to``
    must not be replaced. Raises ``InvalidNotification``.
    """
    check_envelope(len(email.content), email.recipients)
    addresses = _distinct(email.recipients, settings)
    headers, message = _cleaned(email.content)
    check_site_limits(message, settings)
    priority, category = _value(headers, "X-Notify-Priority"), _value(headers, "X-Notify-Category")
    if priority and priority.lower() not in PRIORITIES:
        raise InvalidNotification("X-Notify-Priority", f"must be one of {', '.join(PRIORITIES)}")
    read = header_reader(message)
    author, subject = _author(headers, read), _value(headers, "Subject", read)
    is_reply_to = author and not (keeps_from or is_providers_own(author, settings))

    # ``submission`` identifies this email, and the ids are derived from it if the caller gave none.
    # ``same`` is what must be equal for a second email with that id to count as a duplicate.
    own_id = _value(headers, "X-Notify-Id", header_for_hashes)
    if email.id is not None or own_id:
        submission = _hash(own_id)
        # The caller has chosen an id. A retry may be a newly built email, so compare only the
        # subject and the content of the parts.
        same = _rebuilt_hash(_value(headers, "Subject", header_for_hashes), message)
    elif mime.first_value(headers, "message-id") and mime.first_value(headers, "date"):
        # The Message-ID and the Date make the email unique, so its bytes can identify it. Cleaning
        # has removed the From header, so the author is hashed separately. It is decoded with
        # ``header_for_hashes``, whose result is the same in every release. For a header in plain
        # ASCII, ``author`` is that value already.
        reads_alike = is_plain(mime.first_value(headers, "from"))
        hashed = author if reads_alike else _author(headers, header_for_hashes)
        submission = same = _hash(hashed or "", message)
    else:
        # Without a Message-ID and a Date, equal bytes do not show a duplicate: a script may send
        # the same "backup failed" every night.
        submission = same = new_id()
    # Label the requests, so that all recipients' notifications can be cancelled together: by the
    # submission's label, or by the id of the first one.
    labels = {CATEGORY_LABEL: category, **email.labels} if category else {**email.labels}
    if len(email.labels) < MAX_LABELS:
        shown = email.id or own_id or submission
        labels.setdefault(SUBMISSION_LABEL, shown[:MAX_LABEL_VALUE])
    if email.id is not None:
        if len(addresses) > 1 and len(f"{email.id}:{len(addresses)}") > MAX_ID >= len(email.id):
            problem = f"is too long to number its recipients; an id has at most {MAX_ID} characters"
            raise InvalidNotification("id", problem)
        labels[FIRST_ID_LABEL] = email.id

    def id_of(number: int, identity: str) -> str:
        if email.id is None:
            return f"smtp-{_hash(submission, identity)}"
        return email.id if number == 1 else f"{email.id}:{number}"

    return [
        SendRequest(
            id=id_of(number, identity),
            channel="email",
            recipient=address,
            priority=email.priority or priority.lower() or None,
            subject=subject[:_MAX_SUBJECT] or None,
            sender=author if keeps_from else None,
            reply_to=author if is_reply_to else None,
            labels=labels,
            expires_at=email.expires_at,
            callback=email.callback,
            mime=message,
            mime_hash=_hash(same, identity)[:16],
        )
        for number, (identity, address) in enumerate(addresses.items(), start=1)
    ]


def _distinct(recipients: Sequence[str], settings: Settings) -> dict[str, str]:
    """Returns the normalised addresses, each under the canonical form that reveals duplicates."""
    addresses: dict[str, str] = {}
    for number, each in enumerate(recipients, start=1):
        try:
            if not isinstance(each, str):
                raise InvalidNotification("recipient", "must be text")
            address = checked_recipient("email", each, settings)
        except InvalidNotification as error:
            raise InvalidNotification("recipients", f"entry {number}: {error.problem}") from None
        addresses.setdefault(canonical("email", address), address)
    return addresses


def _cleaned(content: bytes) -> tuple[list[mime.MimeHeader], str]:
    """Returns the submitted headers, and the message as it is stored."""
    given = content.decode("latin-1")
    text = mime.with_crlf(given)
    if not text.startswith(given) and any(map(_is_binary, mime.parts(text))):
        raise InvalidNotification("mime", "has a part in the encoding binary; use base64")
    start = _BEFORE_HEADERS.match(text)
    headers, body_start = mime.read_headers(text, start.end() if start else 0)
    if _is_from_notify(headers):
        problem = "was sent by Notify itself, which is a mail loop; a provider must not relay"
        raise MailLoop("mime", f"{problem} to Notify")
    for name, _ in headers:
        if name.lower().startswith("x-notify-") and name.lower() not in _KNOWN_OPTIONS:
            problem = f"has the header {name[:80]}, but the options are {', '.join(_OPTIONS)}"
            raise InvalidNotification("mime", problem)
    # Drop the headers that must not be forwarded, such as Bcc, Received and DKIM-Signature.
    passed_on = [each for each in headers if mime.is_passed_on(each[0])]
    return headers, with_short_lines(mime.join(passed_on, text[body_start:]))


def _is_from_notify(headers: Sequence[mime.MimeHeader]) -> bool:
    """Whether Notify has written the header X-Notification-Id, which other programs use too.

    An email that first came over HTTP with its own Message-ID may show none of the signs below. If
    it loops, it is recognized on its second pass, when it has an id that ``requests_of`` has
    derived.
    """
    # The header is Notify's if the Message-ID was built from its value, if Notify's other headers
    # accompany it, or if its value has the form of a derived id.
    id = mime.first_value(headers, "x-notification-id")
    is_in_message_id = mime.first_value(headers, "message-id").startswith(message_id_prefix(id))
    has_token = any(mime.first_value(headers, name) for name in _RECEIPT_HEADERS)
    return bool(id and (is_in_message_id or has_token or _SMTP_ID.search(id)))


def _is_binary(part: mime.MimePart) -> bool:
    """Whether the part is raw binary data, which converting line endings could have damaged."""
    is_text = part.has_parts or part.media_type.startswith("text/")
    return part.encoding == "binary" and not is_text


def _value(
    headers: Sequence[mime.MimeHeader], name: str, read: Callable[[str], str] = readable
) -> str:
    return read(mime.first_value(headers, name.lower())[:_MAX_READ])


def _author(headers: Sequence[mime.MimeHeader], read: Callable[[str], str]) -> str | None:
    """Returns the first valid mailbox in From. Returns None if there is none, as for root@web1."""
    if len(value := mime.first_value(headers, "from")) > _MAX_READ:
        raise InvalidNotification("mime", "has a From header that is too long")
    for address, given in mailboxes_in([("from", value)], ("from",), read):
        name = given[:MAX_NAME].strip()
        mailbox = Mailbox(address, "" if name_problem(name) else name)
        with suppress(InvalidNotification):
            if author := read_mailbox("sender", str(mailbox)):
                return author
    return None


def _rebuilt_hash(subject: str, message: str) -> str:
    """Hashes what stays equal if a program rebuilds the email, with new dates and boundaries."""
    hashes = []
    for part in mime.parts(message):
        if not (part.has_parts or _SIGNATURE.fullmatch(part.media_type)):
            try:
                hashes.append(hashlib.sha256(part.hashed_content(message)).hexdigest())
            except ValueError:
                hashes.append(_hash(message[part.body_start : part.end]))
    return _hash(subject, *hashes)


def _hash(*texts: str) -> str:
    digest = hashlib.sha256()
    for each in texts:
        digest.update(each.encode())
        digest.update(b"\0")
    return digest.hexdigest()[:32]

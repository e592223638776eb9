"""Defines ``SendRequest``, a caller's request to send a notification.

Every front end builds one, and ``building.build`` validates it and renders its template into a
``Notification``. A request also has a hash, by which Notify tells a retry from a different request
with the same id, even if the template has been edited in between.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, fields
from datetime import date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final, Self

from notify.core.fields.attachments import Attachment, read_attachments
from notify.core.message_fields import MessageFields
from notify.core.notification import (
    DELIVERY_FIELDS,
    VERSION,
    check_keys,
    new_id,
    parse_instant,
    read_channels,
)
from notify.core.time.local_time import ALL_ZONES
from notify.errors import InvalidNotification

RENDERED: Final = ("subject", "body", "html", "link", "data")
"""The fields that a template renders, and that a request with a template must not set."""
JUST_PASSED: Final = timedelta(minutes=5)
"""How far in the past a ``send_at`` may be, and still mean "now".

Clocks differ, and requests are retried. An earlier time is more likely a wrong date or time zone,
and is refused.
"""


@dataclass(frozen=True, kw_only=True, slots=True)
class SendRequest(MessageFields):
    """One message for one recipient, with its own content or a template. ``build`` checks it.

    A field that ``Notification`` also has means the same there, and ``build`` passes it on.
    ``recipient`` may be written as a person would write it.
    """

    id: str = field(default_factory=new_id)
    priority: str | None = None
    """By default ``normal``, or if the API key forbids that, the first priority that it allows."""
    provider_variables: Mapping[str, str] | Sequence[str] = field(default_factory=dict)
    template: str | None = None
    template_version: str | None = None
    variables: Mapping[str, Any] = field(default_factory=dict)
    language: str | None = None
    """The recipient's language, such as ``pt-BR``. It selects a template's translation."""
    expires_at: datetime | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    callback: str | None = None
    created_at: datetime | None = None
    send_at: datetime | None = None
    """The planned time, with an offset."""
    zone: str | None = None
    """The time zone in which a template shows ``send_at``; by default UTC."""

    variables_as_text: bool = False
    """Whether the variables are all text, as from CSV, and are parsed into their declared types."""
    prerendered: bool = False
    """Whether the content was rendered earlier, so that ``template`` only records the source."""
    mime: str | None = field(default=None, repr=False)
    """A complete MIME message that another program has built. ``finished.requests_of`` sets it."""
    mime_hash: str = ""
    """The value that ``hash`` returns for a request with ``mime``."""
    fixed_hash: str = ""
    """The value that ``hash`` returns for one step of a sequence (a series of timed sends).

    It is derived from the hash of the request that started the sequence.
    """

    @classmethod
    def from_dict(cls, values: Mapping[str, Any], **options: bool) -> Self:
        """Reads a notification's JSON form, which may also have ``variables``.

        Raises ``InvalidNotification``, naming the field.
        """
        given = dict(values)
        if given.pop("v", VERSION) != VERSION:
            raise InvalidNotification("v", f"must be {VERSION}")
        check_keys(given, _JSON_KEYS)
        for name in ("expires_at", "created_at"):
            if given.get(name) is not None:
                given[name] = parse_instant(name, given[name])
        if "attachments" in given:
            given["attachments"] = read_attachments(given["attachments"])
        return cls(**given | options)

    @property
    def needs_rendering(self) -> bool:
        return self.template is not None and not self.prerendered

    def has_passed(self, now: datetime) -> bool:
        """Whether ``send_at`` is more than ``JUST_PASSED`` in the past.

        A ``local_time``, which is a time in the recipient's zone, must have passed in every zone.
        """
        # With a ``local_time``, ``send_at`` is that time in the earliest zone, and the latest zone
        # reaches it ``ALL_ZONES`` (26 hours) later.
        grace = JUST_PASSED + ALL_ZONES if self.local_time else JUST_PASSED
        return self.send_at is not None and self.send_at < now - grace

    def hash(self, recipient: str) -> str:
        """Returns the hash by which a retry of this request is recognized.

        ``recipient`` is the normalised recipient. For a request with a template, the hash covers
        the request's fields, and not the rendered content. A MIME email has ``mime_hash`` instead,
        and a sequence's step has ``fixed_hash``. For other requests the result is empty, and the
        hash of the notification's content is used instead.

        Hashes are stored, so the computation must never change. A field counts only if it is set,
        so a new field does not change the hashes of requests that do not use it.
        """
        if not self.needs_rendering:
            return self.mime_hash
        if self.fixed_hash:
            return self.fixed_hash
        values = {name: value for name in _HASHED if (value := getattr(self, name))}
        if self.channels is not None:
            values["channels"] = read_channels(self.channels)
        try:
            text = canonical_json(values | {"recipient": recipient})
        except (TypeError, ValueError, RecursionError):
            # A Python caller's variable has no stable JSON form, such as a generator.
            return ""
        return hashlib.sha256(text.encode()).hexdigest()[:16]


_OPTIONS: Final = ("variables_as_text", "prerendered", "mime", "mime_hash", "fixed_hash")
# An error message lists a recipient file's columns in this order.
_FIRST: Final = ("id", "channel", "recipient", "priority")
FIELDS: Final = (
    *_FIRST,
    *(each.name for each in fields(SendRequest) if each.name not in (*_FIRST, *_OPTIONS)),
)
"""The fields of a request that a caller can set."""
TIMING: Final = ("send_at", "zone", "local_time")
"""The fields that need a scheduler. Front ends that only publish do not offer them."""
_JSON_KEYS: Final = frozenset(FIELDS) - frozenset(TIMING)
# The fields in a request's hash: those that say what the recipient gets, and not how or when it is
# delivered. A notification's content hash makes the same distinction.
_HASHED: Final = tuple(_JSON_KEYS - DELIVERY_FIELDS)


def json_form(value: object) -> Any:
    """Converts a field or variable that JSON has no type for. Raises ``TypeError``."""
    if isinstance(value, Attachment):
        return value.summary()
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal):
        return str(value)
    raise TypeError


canonical_json: Final = json.JSONEncoder(
    sort_keys=True, separators=(",", ":"), default=json_form
).encode

"""A tenant: a customer organization or a brand on whose behalf notifications are sent.

A notification that names a tenant can use its branding, its email sender, its default preferences
and its own accounts at providers. This module has the stored value, and validates its fields.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Final, cast

from notify.core.directory.accounts import StoredAccount
from notify.core.directory.properties import PropertyValue
from notify.core.fields.recipient_syntax import person_id_text, url_problem
from notify.core.outcomes import PermanentFailure, Reason, Skipped
from notify.errors import InvalidNotification

# These characters are safe in a URL's path. A colon is not allowed, because the id is stored inside
# colon-separated names, those of a person's preferences for the tenant.
TENANT_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")
TENANT_FIELDS: Final = (
    *("name", "logo_url", "color", "properties"),
    *("sender", "reply_to", "preferences"),
)
SENDER_FIELDS: Final = ("sender", "reply_to")
"""The fields that an email takes from the tenant, unless the request has values of its own."""
COLOR: Final = re.compile(r"#(?:[0-9a-fA-F]{3}){1,2}")

Wording = Mapping[str, Mapping[str, str]]
"""A tenant's own versions of one template's texts, by language and then by the text's name."""

_LOGO_URL: Final = re.compile(r"https://[A-Za-z0-9.-]+(?::[0-9]+)?/[!#$%&()*+,/:;=?@~\w.-]*", re.A)
_MAX_LOGO_URL: Final = 1024


@dataclass(frozen=True, kw_only=True, slots=True)
class Tenant:
    """A tenant's branding, sender and default preferences.

    If ``stored`` is false, no such tenant exists, and it has no settings. ``preferences`` are
    defaults by category and channel. ``deleted_at`` stays set if the tenant is stored again after a
    deletion.
    """

    id: str
    name: str | None = None
    logo_url: str | None = None
    color: str | None = None
    properties: Mapping[str, PropertyValue] = field(default_factory=dict)
    sender: str | None = None
    reply_to: str | None = None
    preferences: Mapping[str, Mapping[str, bool]] = field(default_factory=dict)
    stored: bool = False
    deleted_at: datetime | None = None
    accounts: Mapping[str, StoredAccount] = field(default_factory=dict, repr=False)
    """The tenant's own accounts at providers, by the provider's name, including deleted
    accounts.
    """
    wording: Wording = field(default_factory=dict, repr=False)
    """The tenant's own texts for the template that is being rendered. It is empty unless the caller
    has loaded those texts.
    """

    def account(self, provider: str) -> StoredAccount | None:
        """Returns its account at a provider, unless there is none or it was deleted."""
        found = self.accounts.get(provider)
        return None if found is None or found.deleted_at else found

    def deleted_since(self, created_at: datetime) -> bool:
        """Whether the tenant was deleted at or after this time, even if it was stored again."""
        return self.deleted_at is not None and created_at <= self.deleted_at

    def switches_off(self, category: str, channel: str) -> bool:
        """Whether the category is off by default on this channel. "*" stands for any channel."""
        defaults = self.preferences.get(category, {})
        return defaults.get(channel, defaults.get("*")) is False

    def to_json(self) -> dict[str, Any]:
        return {name: getattr(self, name) for name in ("id", *TENANT_FIELDS)}


def read_tenant_id(id: Any, field: str = "tenant") -> str:
    """Validates and returns a tenant's id.

    An integer is converted to text. Raises ``InvalidNotification``.
    """
    id = person_id_text(id)
    if not isinstance(id, str) or not TENANT_ID.fullmatch(id):
        problem = "must be 1 to 64 letters, digits, '_', '.' or '-', a letter or digit first"
        raise InvalidNotification(field, problem)
    return id


def unknown_tenant_text(id: str) -> str:
    return f"there is no tenant {id}"


def tenant_failure(tenant: Tenant, created_at: datetime) -> PermanentFailure | None:
    """Returns why a notification cannot be sent if its tenant is deleted or unknown; else None."""
    if tenant.deleted_since(created_at):
        return Skipped(Reason.TENANT_DELETED, "its tenant was deleted")
    if not tenant.stored:
        return PermanentFailure(Reason.INVALID, f"tenant: {unknown_tenant_text(tenant.id)}")
    return None


def check_logo_url(url: Any) -> str:
    """Validates and returns the URL of a tenant's logo. Raises ``ValueError``."""
    fits = isinstance(url, str) and len(url) <= _MAX_LOGO_URL and _LOGO_URL.fullmatch(url)
    if not fits or url_problem(url):
        raise ValueError(
            "must be an https URL such as https://example.com/logo.png, percent-encoded, of at"
            f" most {_MAX_LOGO_URL} characters"
        )
    return cast("str", url)


def check_color(color: Any) -> str:
    """Validates and returns a hex color. Raises ``ValueError``."""
    if not isinstance(color, str) or not COLOR.fullmatch(color):
        raise ValueError("must be a hex color such as #3049bd")
    return color

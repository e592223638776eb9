"""The webhook endpoints of tenants (customer organizations), and the events that are sent to them.

An application publishes an *event*, such as "invoice.paid", for a tenant. A worker turns it into
one *delivery* for each of the tenant's endpoints that wants that type. Both are notifications on
the channel ``webhook``, with a placeholder as their recipient:

    https://endpoint.notify.invalid/TENANT            an event, which a worker fans out
    https://endpoint.notify.invalid/TENANT/ENDPOINT   its delivery to one endpoint

Because of the placeholders, no real URL and no secret is ever queued or archived. Pausing, counting
failures and disabling go by the placeholder too, so they apply to one endpoint only, even if
another endpoint has the same URL.
"""

import re
import secrets
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from fnmatch import fnmatchcase
from typing import Any, Final

from notify.core.deadletter import DeadLetter
from notify.core.family import child_request_hash, delivery_id
from notify.core.kinds import Kind
from notify.core.labels import ENDPOINT_LABEL
from notify.core.lifecycle.record import NotificationRecord
from notify.core.notification import Notification
from notify.core.placeholders import address_of
from notify.core.text.exact_json import readable_json
from notify.errors import InvalidNotification

ENDPOINTS_PROVIDER: Final = "endpoints"
# An endpoint's *profile* is the format of its requests: signed JSON, or a chat service's message.
SIGNED: Final = "standard-webhooks"
CHAT_PROFILES: Final = ("discord", "google-chat", "mattermost", "slack", "teams")
SUCCESS_REDIRECTS: Final = (302, 303)
"""The redirects that can mean success. The others say that the request was not processed."""
TEST_EVENT: Final = "endpoint.test"
MAX_ENDPOINTS: Final = 50
MAX_PATTERNS: Final = 100
MAX_EVENT_BYTES: Final = 131_072
ROTATION: Final = timedelta(days=1)
"""How long the previous secret still signs deliveries after a rotation."""
MISSED_WINDOW: Final = timedelta(days=7)
"""For how long after an endpoint was disabled its deliveries are still kept as dead letters, from
which they can be sent again.
"""

_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_-]{0,39}")
_TYPE: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}")
_PATTERN: Final = re.compile(rf"\*|{_TYPE.pattern}(?:(?<=\.)\*)?")
_MAX_CHAT_TEXT: Final = 1800
# Marks the id of a probe. An ordinary delivery's id cannot end like this, because it ends with an
# endpoint's id, which never begins with "_".
_PROBE_SUFFIX: Final = ":_once"


@dataclass(frozen=True, kw_only=True, slots=True)
class Credentials:
    """An endpoint's URL, signing secrets and headers, which are stored encrypted.

    After a rotation, the ``previous`` secret also signs each request, until ``previous_until``.
    """

    url: str = field(repr=False)
    secret: str | None = field(default=None, repr=False)
    previous: str | None = field(default=None, repr=False)
    previous_until: float = 0.0
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)

    def signing_keys(self, now: float) -> dict[str, str]:
        """Returns the secrets that sign a request at this time, as "secret" and "previous"."""
        previous = self.previous if now < self.previous_until else None
        return {k: v for k, v in {"secret": self.secret, "previous": previous}.items() if v}


@dataclass(frozen=True, kw_only=True, slots=True)
class StoredEndpoint:
    """A tenant's webhook endpoint, as stored.

    ``sealed`` has the encrypted ``Credentials``, and ``url_key`` is the hash of their URL.
    ``success_codes`` are the redirects that count as success. ``url_changed_at`` is in epoch
    seconds, and 0 if it has always had this URL.
    """

    tenant: str
    id: str
    events: tuple[str, ...]
    profile: str
    created_at: datetime
    url_key: str
    sealed: str = field(repr=False)
    success_codes: tuple[int, ...] = ()
    url_changed_at: float = 0.0

    @property
    def address(self) -> str:
        return address_of(self.tenant, self.id)

    def wants(self, event_type: str) -> bool:
        return not self.events or any(fnmatchcase(event_type, each) for each in self.events)


def endpoint_of(notification: Notification) -> str | None:
    """The id of the endpoint, if the notification is a delivery."""
    is_delivery = notification.kind is Kind.DELIVERY
    return notification.recipient.rpartition("/")[2] if is_delivery else None


def new_secret() -> str:
    return f"whsec_{b64encode(secrets.token_bytes(32)).decode()}"


def read_endpoint_id(id: Any) -> str:
    """Validates and returns an endpoint's id. Raises ``InvalidNotification``."""
    if not isinstance(id, str) or not _ID.fullmatch(id):
        problem = "must be 1 to 40 letters, digits, '_' or '-', beginning with a letter or digit"
        raise InvalidNotification("id", problem)
    return id


def read_patterns(events: Any) -> tuple[str, ...]:
    """Checks the event types that an endpoint wants. Raises ``InvalidNotification``."""
    if not isinstance(events, list | tuple) or len(events) > MAX_PATTERNS:
        raise InvalidNotification("events", f"must be a list of at most {MAX_PATTERNS} types")
    for number, each in enumerate(events, 1):
        if not isinstance(each, str) or not _PATTERN.fullmatch(each):
            problem = "must be a type such as invoice.paid, or a group such as invoice.*"
            raise InvalidNotification(f"events.{number}", problem)
    return tuple(dict.fromkeys(events))


def read_success_codes(codes: Any, profile: str) -> tuple[int, ...]:
    """Checks the redirects that an endpoint declares as success. Raises ``InvalidNotification``."""
    is_list = isinstance(codes, list | tuple)
    if not is_list or not all(type(each) is int and each in SUCCESS_REDIRECTS for each in codes):
        problem = "must be a list of the statuses 302 and 303; a 2xx status is always a success"
        raise InvalidNotification("success_codes", problem)
    if codes and profile != SIGNED:
        raise InvalidNotification("success_codes", "is not used with a chat profile")
    return tuple(sorted({*codes}))


def check_event(content: Any) -> None:
    """Checks the ``data`` of an event's notification. Raises ``InvalidNotification``."""
    if not isinstance(content, Mapping) or content.keys() != {"type", "data"}:
        raise InvalidNotification("data", "must be an object with type and data for an event")
    if not isinstance(content["type"], str) or not _TYPE.fullmatch(content["type"]):
        problem = (
            "must be 1 to 128 letters, digits, '_', '.' or '-', such as invoice.paid,"
            " and not begin with '.' or '-'"
        )
        raise InvalidNotification("type", problem)
    if not isinstance(content["data"], Mapping):
        raise InvalidNotification("data", "must be an object")


def delivery_of(event: Notification, endpoint: str) -> Notification:
    """The webhook that takes an event to one endpoint, in the format of Standard Webhooks."""
    id, content = delivery_id(event.id, endpoint), event.data
    at = event.created_at.isoformat()
    delivery = event.evolve(
        id=id,
        recipient=address_of(event.tenant or "", endpoint),
        data={"type": content["type"], "timestamp": at, "data": content["data"]},
        labels={**event.labels, ENDPOINT_LABEL: endpoint},
    )
    # Workers recognize a duplicate by its id and its request hash. Both are derived from the event,
    # so an event that is fanned out twice is still delivered only once.
    return delivery.for_request(child_request_hash(event.content_hash, id))


def as_probe(delivery: Notification) -> Notification:
    """Returns a copy of a delivery that is marked as a probe.

    A probe tests a disabled endpoint: it is sent despite the disabling, and only once.
    """
    return delivery.evolve(id=delivery.id + _PROBE_SUFFIX)


def is_probe(item: Notification | DeadLetter | NotificationRecord) -> bool:
    return (item.id or "").endswith(_PROBE_SUFFIX) and item.kind is Kind.DELIVERY


def chat_text(content: Mapping[str, Any]) -> str:
    """Returns the chat message for an event: the event's ``text``, or else its type and data."""
    text = content["data"].get("text")
    text = text.replace("\0", "") if isinstance(text, str) else ""
    if not text.strip():
        text = f"{content['type']}: {readable_json(content['data'])}"
    return text if len(text) <= _MAX_CHAT_TEXT else f"{text[: _MAX_CHAT_TEXT - 1]}…"

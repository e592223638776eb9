"""The channels, each described once.

Every list of channels derives from ``CHANNEL_SPECS``: the checks of a notification, template files,
configuration types, command-line choices, the API's schema, queues and metrics ports.

To add a channel, add a row here, a provider (a profile or a class) and ``channels/NAME.toml``.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from notify.core.devices import clean_device, device_problem
from notify.core.email_fields import EMAIL_FIELDS
from notify.core.person import person_id_problem
from notify.core.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.recipient_syntax import (
    address_problem,
    phone_digits,
    phone_problem,
    trim,
    url_problem,
)

CHANNEL_NAME: Final = re.compile(r"[a-z]+")
"""RabbitMQ's policies and permissions cover the work queues of every such name."""
_CONTENT_FIELDS: Final = ("body", "data", "html", "link", "subject")


@dataclass(frozen=True, kw_only=True, slots=True)
class RecipientKind:
    """What a channel sends to."""

    problem: Callable[[str], str | None]
    """Returns what is wrong with a recipient, without quoting it, or None."""
    clean: Callable[[str], str] = trim
    """Removes what does not belong to a recipient. May raise ``InvalidNotification``."""
    example: str
    """A valid recipient, with which the samples of templates are checked."""
    nobody: str
    """A valid recipient that cannot exist, for heartbeats."""


# No country has the code 999, and RFC 2606 reserves the name "invalid".
PHONE_NUMBER: Final = RecipientKind(
    problem=phone_problem, clean=phone_digits, example="+491701234567", nobody="+9990000000"
)
EMAIL_ADDRESS: Final = RecipientKind(
    problem=address_problem, example="ada@example.com", nobody="heartbeat@notify.invalid"
)
URL: Final = RecipientKind(
    problem=url_problem,
    example="https://example.com/hook",
    nobody="https://notify.invalid/heartbeat",
)
DEVICE: Final = RecipientKind(
    problem=device_problem,
    clean=clean_device,
    example=f"ios:{'740f4707' * 8}",
    nobody="heartbeat:heartbeat.notify.invalid",
)
PERSON_ID: Final = RecipientKind(
    problem=person_id_problem, example="u42", nobody="heartbeat.notify.invalid"
)


@dataclass(frozen=True, kw_only=True)
class ChannelSpec:
    """All that Notify needs to know about a channel, apart from its providers."""

    recipient: RecipientKind
    content: Mapping[str, str]
    """The content fields that the channel uses, each with its file in a template."""
    required: tuple[tuple[str, ...], ...]
    """Groups of content fields. A notification or template needs one field of each group."""
    metrics_port: int
    """The distance from ``metrics.first_port`` to the port of the channel's own urgent worker; its
    normal worker has the next port. Sites scrape these ports, so they never change. The other
    processes have 0 to 4 and 11, and the limit is 19."""
    provider_types: tuple[str, ...] = ("profile", "python")
    extras: tuple[str, ...] = ()
    """The optional fields that it uses, such as ``attachments`` and ``unsubscribe``."""
    raw_payload: bool = False
    """Whether ``data`` is the whole payload. A template with data then renders nothing else, and a
    notification needs only some content field, which may be empty."""

    @cached_property
    def unused_content(self) -> tuple[str, ...]:
        used = (*self.content, *self.extras)
        return tuple(name for name in _CONTENT_FIELDS if name not in used)

    def minimal_content(self, text: str) -> dict[str, str]:
        """Fills only the required content fields with the text, preferring ``body``."""
        return {"body" if "body" in group else group[0]: text for group in self.required}


CHANNEL_SPECS: Final[Mapping[str, ChannelSpec]] = {
    "sms": ChannelSpec(
        recipient=PHONE_NUMBER,
        content={"body": "sms.txt"},
        required=(("body",),),
        metrics_port=5,
        extras=PROVIDER_TEMPLATE_FIELDS,
    ),
    "email": ChannelSpec(
        recipient=EMAIL_ADDRESS,
        content={"subject": "subject.txt", "body": "text.txt", "html": "html.html"},
        required=(("subject",), ("body", "html")),
        metrics_port=7,
        provider_types=("smtp", "profile", "python"),
        extras=("attachments", "unsubscribe", *EMAIL_FIELDS),
    ),
    "webhook": ChannelSpec(
        recipient=URL,
        content={"data": "json.json", "subject": "subject.txt", "body": "text.txt"},
        required=(("data", "body"),),
        metrics_port=9,
        raw_payload=True,
    ),
    # A run. Its template is a workflow, and ``data`` has the variables, which the worker renders.
    "person": ChannelSpec(
        recipient=PERSON_ID,
        content={},
        required=(),
        metrics_port=12,
        provider_types=("built-in",),
        extras=("data", "to"),
    ),
    "push": ChannelSpec(
        recipient=DEVICE,
        content={
            "subject": "title.txt",
            "body": "push.txt",
            "link": "link.txt",
            "data": "push.json",
        },
        required=(("body",),),
        metrics_port=14,
        extras=("collapse_key",),
    ),
    "inbox": ChannelSpec(
        recipient=PERSON_ID,
        content={
            "subject": "title.txt",
            "body": "inbox.txt",
            "link": "link.txt",
            "data": "inbox.json",
        },
        required=(("body",),),
        metrics_port=16,
        provider_types=("built-in",),
    ),
}

CHANNELS: Final = tuple(CHANNEL_SPECS)
RECIPIENT_CHECKS: Final = {name: spec.recipient.problem for name, spec in CHANNEL_SPECS.items()}
NULL_RECIPIENTS: Final = {name: spec.recipient.nobody for name, spec in CHANNEL_SPECS.items()}

# For pydantic, which validates it. Type checkers cannot evaluate a computed Literal.
if TYPE_CHECKING:
    ChannelName: TypeAlias = str
else:
    ChannelName = Literal[CHANNELS]


def recipient_kind(channel: str) -> RecipientKind | None:
    """Returns None for an unknown channel, which a dead letter may have."""
    spec = CHANNEL_SPECS.get(channel)
    return spec.recipient if spec else None

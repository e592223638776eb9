"""The table of channels (SMS, email, push and so on), with their recipients and content fields.

Every list of channels derives from ``CHANNEL_SPECS``: the checks of a notification, template files,
configuration types, command-line choices, the API's schema, queues, metrics ports, and a person's
addresses and preferences.

To add a channel, add a row here, a provider (a declarative profile or a Python class) and
``channels/NAME.toml``.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Final, Literal, TypeAlias

from notify.core.fields.devices import clean_device, device_problem
from notify.core.fields.email_fields import EMAIL_FIELDS
from notify.core.fields.provider_templates import PROVIDER_TEMPLATE_FIELDS
from notify.core.fields.recipient_syntax import (
    address_problem,
    person_id_problem,
    phone_digits,
    phone_problem,
    trim,
    unquoted_address,
    url_problem,
    without_padding,
)
from notify.core.workflows.runs import PASSED_FIELDS

CHANNEL_NAME: Final = re.compile(r"[a-z]+")
"""The form of a channel's name. RabbitMQ's policies and permissions cover every such channel."""
_CONTENT_FIELDS: Final = ("body", "data", "html", "link", "subject")


@dataclass(frozen=True, kw_only=True, slots=True)
class RecipientKind:
    """A type of recipient, such as a phone number or a URL, with the rules for validation."""

    problem: Callable[[str], str | None]
    """Returns the validation error for a recipient, or None. The error never quotes the value."""
    clean: Callable[[str], str] = trim
    """Removes padding and formatting from a recipient. May raise ``InvalidNotification``."""
    example: str
    """A valid recipient, with which the samples of templates are checked."""
    nobody: str
    """A valid recipient that cannot exist, for heartbeats (synthetic messages that test a
    queue).
    """
    noun: str = "address"
    """The word for such a recipient in help texts."""


# No country has the code 999, and RFC 2606 reserves the name "invalid".
PHONE_NUMBER: Final = RecipientKind(
    problem=phone_problem,
    clean=phone_digits,
    example="+491701234567",
    nobody="+9990000000",
    noun="phone number",
)
EMAIL_ADDRESS: Final = RecipientKind(
    problem=address_problem,
    clean=unquoted_address,
    example="ada@example.com",
    nobody="heartbeat@notify.invalid",
    noun="email address",
)
URL: Final = RecipientKind(
    problem=url_problem,
    example="https://example.com/hook",
    nobody="https://notify.invalid/heartbeat",
    noun="URL",
)
DEVICE: Final = RecipientKind(
    problem=device_problem,
    clean=clean_device,
    example=f"ios:{'740f4707' * 8}",
    nobody="heartbeat:heartbeat.notify.invalid",
)
PERSON_ID: Final = RecipientKind(
    problem=person_id_problem,
    clean=without_padding,
    example="u42",
    nobody="heartbeat.notify.invalid",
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
    """The metrics port of the channel's urgent worker, as an offset from ``metrics.first_port``.

    Its normal worker has the next port. Sites scrape these ports, so they never change. Other
    processes use the offsets 0 to 4 and 11, and the highest allowed is 19.
    """
    provider_types: tuple[str, ...] = ("profile", "python")
    extras: tuple[str, ...] = ()
    """The optional fields that the channel uses, such as ``attachments`` and ``unsubscribe``."""
    template_file: str = ""
    """The file in a template that names a template stored at the provider, and its variables."""
    raw_payload: bool = False
    """Whether ``data`` is sent as the whole payload, as in a webhook.

    A template that has a file for ``data`` then renders no other field. A notification is valid if
    any of its content fields is set, even to an empty value.
    """
    segmented: bool = False
    """Whether providers split a body into segments, and charge for each."""
    delivery_prevails: bool = False
    """Whether the receipt ``delivered`` outranks ``undelivered`` in either order, because each of
    the recipient's devices reports on its own."""
    needs_opt_in: bool = False
    """Whether storing a person's address on this channel records their consent to it. A request
    that replaces all of the person's data then keeps that address if the request omits it.
    """
    title: str = ""
    """The channel's display name. By default, pages show the capitalised name."""
    position: int = 100
    """The channel's sort position among a person's addresses and preferences. By default it comes
    last."""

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
        segmented=True,
        template_file="sms.json",
        title="SMS",
        position=2,
    ),
    "email": ChannelSpec(
        recipient=EMAIL_ADDRESS,
        content={"subject": "subject.txt", "body": "text.txt", "html": "html.html"},
        required=(("subject",), ("body", "html")),
        metrics_port=7,
        provider_types=("smtp", "profile", "python"),
        extras=("attachments", "unsubscribe", *EMAIL_FIELDS),
        position=1,
    ),
    "webhook": ChannelSpec(
        recipient=URL,
        content={"data": "json.json", "subject": "subject.txt", "body": "text.txt"},
        required=(("data", "body"),),
        metrics_port=9,
        raw_payload=True,
        position=6,
    ),
    # The channel of runs, which send a workflow to one person. The template is the workflow, and
    # ``data`` has the variables with which the worker renders it. ``PASSED_FIELDS`` are those that
    # a run passes on to its emails and push messages.
    "person": ChannelSpec(
        recipient=PERSON_ID,
        content={},
        required=(),
        metrics_port=12,
        provider_types=("built-in",),
        extras=("data", "to", "local_time", "late", "channels", "conditional", *PASSED_FIELDS),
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
        position=4,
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
        position=5,
    ),
    "whatsapp": ChannelSpec(
        recipient=PHONE_NUMBER,
        content={"body": "whatsapp.txt"},
        required=(("body",),),
        metrics_port=18,
        extras=PROVIDER_TEMPLATE_FIELDS,
        template_file="whatsapp.json",
        delivery_prevails=True,
        needs_opt_in=True,
        title="WhatsApp",
        position=3,
    ),
}

CHANNELS: Final = tuple(CHANNEL_SPECS)
RECIPIENT_CHECKS: Final = {name: spec.recipient.problem for name, spec in CHANNEL_SPECS.items()}
NULL_RECIPIENTS: Final = {name: spec.recipient.nobody for name, spec in CHANNEL_SPECS.items()}
PREFERENCE_CHANNELS: Final = tuple(
    sorted(
        (name for name, spec in CHANNEL_SPECS.items() if spec.content),
        key=lambda name: CHANNEL_SPECS[name].position,
    )
)
"""The channels that a workflow can use and a person can switch off, in the order of display."""
ADDRESS_CHANNELS: Final = tuple(
    name for name in PREFERENCE_CHANNELS if CHANNEL_SPECS[name].recipient not in (DEVICE, PERSON_ID)
)
"""The channels on which a person has one address. Push uses devices, and the inbox uses the id."""
OPT_IN_CHANNELS: Final = tuple(name for name in CHANNELS if CHANNEL_SPECS[name].needs_opt_in)
PHONE_CHANNELS: Final = tuple(
    name for name, spec in CHANNEL_SPECS.items() if spec.recipient is PHONE_NUMBER
)

# Pydantic validates channel names against these Literals. Type checkers cannot evaluate a computed
# Literal, so they see ``str``.
if TYPE_CHECKING:
    ChannelName: TypeAlias = str
    PreferenceChannel: TypeAlias = str
else:
    ChannelName = Literal[CHANNELS]
    PreferenceChannel = Literal[PREFERENCE_CHANNELS]


def recipient_kind(channel: str) -> RecipientKind | None:
    """Returns a channel's type of recipient.

    Returns None for an unknown channel, which a dead letter may have.
    """
    spec = CHANNEL_SPECS.get(channel)
    return spec.recipient if spec else None


def has_segments(channel: str) -> bool:
    spec = CHANNEL_SPECS.get(channel)
    return spec is not None and spec.segmented


def has_phone_numbers(channel: str) -> bool:
    return channel in PHONE_CHANNELS


def delivery_prevails(channel: str) -> bool:
    spec = CHANNEL_SPECS.get(channel)
    return spec is not None and spec.delivery_prevails


def channel_title(channel: str) -> str:
    """The channel's name on pages. A dead letter may have an unknown channel."""
    spec = CHANNEL_SPECS.get(channel)
    return spec.title if spec and spec.title else channel[:1].upper() + channel[1:]

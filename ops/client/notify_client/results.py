"""What the API reports. Fields that only a newer server knows are ignored."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import Any, Literal, Self


@dataclass(frozen=True, kw_only=True)
class JsonValue:
    """The base of values that are read from a JSON object with the same field names."""

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        known = {each.name for each in fields(cls)}
        read: dict[str, Any] = {
            name: datetime.fromisoformat(value) if name == "at" or name.endswith("_at") else value
            for name, value in values.items()
            if name in known and value is not None
        }
        return cls(**read)


@dataclass(frozen=True, kw_only=True)
class _Result(JsonValue):
    id: str
    """With the application's name as its prefix, as in ``shop:order-7``."""
    state: str


@dataclass(frozen=True, kw_only=True)
class Accepted(_Result):
    """Notify has stored the notification. A ``duplicate`` was accepted before, and is sent once."""

    duplicate: bool = False


@dataclass(frozen=True, kw_only=True)
class AcceptedEmail(Accepted):
    """Notify has stored a finished email, as one notification for each recipient."""

    ids: list[str] = field(default_factory=list)
    """One for each distinct recipient, in their order: ``ID``, ``ID:2`` and so on."""


@dataclass(frozen=True, kw_only=True)
class Content(JsonValue):
    """What was sent. Links to the person's preferences are hidden."""

    id: str
    channel: str
    recipient: str
    recipient_name: str | None = None
    addressed_to: str | None = None
    """The header To of a finished email."""
    sender: str | None = None
    reply_to: str | None = None
    cc: list[str] = field(default_factory=list)
    bcc: list[str] = field(default_factory=list)
    headers: Mapping[str, str] = field(default_factory=dict)
    subject: str | None = None
    body: str | None = None
    html: str | None = None
    link: str | None = None
    data: Any = None
    provider_template: str | None = None
    provider_variables: Mapping[str, str] = field(default_factory=dict)
    provider_language: str | None = None
    files: list[str] = field(default_factory=list)
    """The names of the attachments."""
    dropped: list[str] = field(default_factory=list)
    """The parts that were too large to keep: "attachments", "bodies", or none."""


@dataclass(frozen=True, kw_only=True)
class _Outcome(_Result):
    channel: str | None = None
    provider: str | None = None
    reason: str | None = None
    """Why the notification did not arrive."""
    code: str | None = None
    """The provider's error code."""
    labels: Mapping[str, str] = field(default_factory=dict)
    generation: int = 1
    """Increases when an operator replays the notification, and with a second try."""
    second_try: bool = False
    """Whether it was undelivered, and another provider may still deliver it."""
    result: str | None = None
    """Of a run: "pending", "reached", "unknown", "not_wanted" or "missed"."""
    result_cause: str | None = None
    """Why a run has not reached its person."""


@dataclass(frozen=True, kw_only=True)
class FamilyStatus(JsonValue):
    """What a notification is, and how its descendants stand."""

    kind: str | None = None
    """Such as "plain", "run", "message", "digest", "broadcast", "event" or "delivery"."""
    parent: str | None = None
    descendants: Mapping[str, int] = field(default_factory=dict)
    """Its runs, digests, messages or deliveries, counted by state."""
    results: Mapping[str, int] = field(default_factory=dict)
    """A broadcast's runs, counted by result."""
    attention: list[dict[str, Any]] = field(default_factory=list)
    """The ``id``, ``kind``, ``state`` and ``reason`` of up to 20 descendants that need it."""
    needs_attention: bool = False
    """Whether it or a descendant has failed, and nobody has dealt with that."""


@dataclass(frozen=True, kw_only=True)
class Status(FamilyStatus, _Outcome):
    """A notification's status.

    Only ``Client.status`` sets the fields of its family, and those from ``explanation`` on.
    """

    priority: str | None = None
    recipient: str | None = None
    """Masked."""
    template: str | None = None
    provider_id: str | None = None
    created_at: datetime | None = None
    sent_at: datetime | None = None
    clicked_at: datetime | None = None
    """When a link in the email was first clicked, if its provider has ``report_clicks``."""
    changed_at: datetime | None = None
    run: str | None = None
    """The id of the run that has produced this message."""
    tenant: str | None = None
    send_at: datetime | None = None
    """Set while the notification is scheduled."""
    explanation: str | None = None
    attempts: list[dict[str, Any]] = field(default_factory=list)
    receipt: dict[str, Any] | None = None
    timeline: list[dict[str, Any]] = field(default_factory=list)
    """A run's events, oldest first. Each has ``at``, ``kind`` and ``text``; that of a message also
    has its ``id``, ``channel`` and ``state``."""
    waiting: dict[str, Any] | None = None
    """What it, its digest or its message waits for: ``reason``, ``text`` and ``until``."""
    digest: str | None = None
    """The id of the digest that has this run as an item."""
    failed: list[str] = field(default_factory=list)
    """The ids of a run's messages and digest that have failed. A ``routed`` run can have some."""


@dataclass(frozen=True, kw_only=True)
class CallbackEvent(_Outcome):
    """A change of state. Ignore it unless its ``sequence`` is the highest seen for its ``id``.

    The ``state`` "opted_out" is about the recipient, has the ``sequence`` 0, and is posted only to
    an application that asks for it. Its ``reason`` is "unsubscribe", "complaint" or "stop".
    The ``state`` "endpoint_disabled" is about the ``endpoint`` of a ``tenant``, and also has 0.
    So does "account_failing", which is about a ``tenant``'s account at the ``provider``.
    So does "clicked", which reports the first click on a link in the email ``id``.
    So do "reached" and "missed", which are a run's ``result``: keep the event with the highest
    ``result_sequence``.
    """

    sequence: int
    at: datetime
    tenant: str | None = None
    endpoint: str | None = None
    result_sequence: int | None = None


@dataclass(frozen=True, kw_only=True)
class ReplyEvent(CallbackEvent):
    """An SMS that a provider has received, with the ``state`` "received" and the ``sequence`` 0.

    ``id`` is the event's own, and is the same for every repeat. ``tenant`` is set if the reply came
    to that tenant's own account.
    """

    sender: str = field(repr=False)
    text: str = field(repr=False)
    partial: bool = False
    """Whether the text is only a part of a long SMS."""
    keyword: Literal["stop", "start"] | None = None
    """Set if Notify has taken the reply as an opt-out or an opt-in."""
    in_reply_to: str | None = None
    """The id of the latest SMS to the number, if it named this callback. ``labels`` are its own."""
    to: str | None = None
    """The number, short code or RCS agent that was written to, if the provider names it."""
    has_media: bool = False
    """Whether the reply had pictures or other attachments, which are not passed on."""
    part_reference: str | None = None
    """What the parts of one long SMS from this sender share, if they are posted separately."""
    part_number: int | None = None
    """The position of this part, from 1."""
    part_count: int | None = None
    """The number of parts."""
    button_payload: str | None = field(default=None, repr=False)
    """Set if the person tapped a button or a list item, whose label is the text: the value that
    the sender gave it, which may be empty."""


@dataclass(frozen=True, kw_only=True)
class _SequenceEvent(CallbackEvent):
    sequence_name: str
    started_at: datetime
    how: str
    """One of "api", "link", "reply", "command" and "console"."""
    by: str | None = None
    """The API key or the user. None for a link or a reply."""
    step: str | None = None
    """For a link or a reply, the name of the step that was answered."""
    role: str | None = None
    """The role of that step's recipient. None for the first person, and for a topic."""


@dataclass(frozen=True, kw_only=True)
class AcknowledgedEvent(_SequenceEvent):
    """Somebody has acknowledged the sequence ``id``. ``state`` is "acknowledged", and ``sequence``
    is 0."""


@dataclass(frozen=True, kw_only=True)
class DeclinedEvent(_SequenceEvent):
    """The first person has declined the sequence ``id`` by a reply, which has cancelled it.
    ``state`` is "declined", and ``sequence`` is 0."""


@dataclass(frozen=True, kw_only=True)
class Suppression:
    """A recipient that gets nothing on a channel or, with the ``scope`` "optional", only urgent
    messages and those of required categories. A STOP or a complaint is not ``removable``."""

    id: str
    channel: str
    recipient: str
    """Masked."""
    reason: str
    scope: str
    source: str
    since: datetime
    removable: bool
    reasons: tuple[str, ...] = ()
    """The reasons of all its causes. The other fields describe the first, which is the widest."""
    tenants: tuple[str | None, ...] = ()
    """For each of those causes, the only tenant whose messages it stops, or None."""

    @classmethod
    def from_json(cls, values: Mapping[str, Any]) -> Self:
        causes = values.get("causes", [values])
        values = {**values, "reasons": tuple(each["reason"] for each in causes)}
        values["tenants"] = tuple(each.get("tenant") for each in causes)
        known = {each.name: values[each.name] for each in fields(cls)}
        return cls(**known | {"since": datetime.fromisoformat(values["since"])})

"""Classifies a message as required, urgent or marketing, and decides whether an opt-out stops it.

A suppression blocks messages to one address. With the scope "all", as after a bounce, it stops
every message. With the scope "optional", as after an unsubscribe, it lets urgent and required
messages through, such as a password reset. An opt-out of WhatsApp's marketing messages
(``CauseKind.MARKETING``) also spares the categories that are configured as not marketing. A
category groups the messages that a person can switch off together.

``classify`` reads the message once, and ``is_stopped`` needs only the result. Neither does I/O.
"""

from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple, Protocol

from notify.core.directory.suppression_causes import CauseKind, SuppressionScope
from notify.core.fields.required_email import is_finished_mass_mailing, is_required_email
from notify.core.labels import InternalLabels
from notify.core.notification import Notification
from notify.core.workflows.conditions import Conditions


class MessageClass(NamedTuple):
    """The properties of a message that can exempt it from a suppression."""

    urgent: bool = False
    required: bool = False
    marketing: bool | None = None
    """The category's setting ``marketing``; None without a category, or with a required one."""


class CategorySettings(Protocol):
    """The part of a category's settings that classifies its messages."""

    @property
    def required(self) -> bool: ...

    @property
    def marketing(self) -> bool: ...


_ORDINARY: Final = MessageClass()
_NO_CATEGORIES: Final[Mapping[str, CategorySettings]] = MappingProxyType({})


def classify(
    message: Notification, categories: Mapping[str, CategorySettings] = _NO_CATEGORIES
) -> MessageClass:
    """Returns a message's class. A mass mailing is not urgent, whatever its priority is.

    For a ready-made MIME email that is urgent or labelled as required, this parses the headers.
    """
    urgent = message.is_urgent and not is_finished_mass_mailing(message)
    if not message.labels:
        return MessageClass(urgent=True) if urgent else _ORDINARY
    name = InternalLabels(message.labels).category
    category = categories.get(name) if name else None
    if category is not None and category.required:
        return class_in(category, urgent=urgent, optional=Conditions.of(message.labels).optional)
    marketing = category.marketing if category else None
    # An email without a category can be marked as required by a label.
    return MessageClass(urgent, is_required_email(message), marketing)


def class_in(category: CategorySettings | None, *, urgent: bool, optional: bool) -> MessageClass:
    """Returns the class of a category's messages.

    ``optional`` says that the person may opt out of these particular messages, which then do not
    count as required even if their category is.
    """
    if category is not None and category.required:
        return MessageClass(urgent, required=not optional)
    return MessageClass(urgent, marketing=category.marketing if category else None)


def is_stopped(
    message: MessageClass, scope: SuppressionScope, kinds: Collection[CauseKind]
) -> bool:
    """Whether a suppression with this scope, and causes of these kinds, stops a message."""
    if scope == "all":
        return True
    if message.marketing is False and set(kinds) == {CauseKind.MARKETING}:
        return False
    return not (message.required or message.urgent)

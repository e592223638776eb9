"""Checks a notification against the site's allowlist.

A site with an allowlist, such as a staging site, sends only to the addresses on it. Workers check
this before each send. The address to check depends on the kind of notification: a status callback's
recipient is a placeholder for a configured URL, and some kinds, such as workflows and broadcasts,
only produce other notifications and need no check.
"""

from typing import assert_never

from notify.config import ChannelSettings
from notify.config.allowlist import Allowlist
from notify.config.providers import CallbackProvider
from notify.core.kinds import Kind
from notify.core.labels import InternalLabels
from notify.core.lifecycle.callbacks import CALLBACK_PROVIDER_PREFIX
from notify.core.notification import Notification
from notify.core.placeholders import callback_host
from notify.core.workflows.inbox import INBOX_CHANNEL


def may_reach(notification: Notification, allowlist: Allowlist, settings: ChannelSettings) -> bool:
    """Whether the allowlist lets this notification through. ``settings`` are its channel's."""
    channel, recipient = notification.channel, notification.recipient
    match kind := notification.kind:
        case Kind.PLAIN | Kind.MESSAGE:
            person = InternalLabels(notification.labels).person
            return channel == INBOX_CHANNEL or allowlist.allows(channel, recipient, person)
        case Kind.CALLBACK:
            return allowlist.allows(channel, _callback_url(recipient, settings))
        # A webhook to a tenant's endpoint is checked later, once its URL has been read from Redis.
        case Kind.DELIVERY:
            return True
        case Kind.RUN | Kind.DIGEST | Kind.BROADCAST | Kind.EVENT | Kind.HEARTBEAT:
            return True  # these never leave the site
        case _:
            assert_never(kind)


def _callback_url(placeholder: str, settings: ChannelSettings) -> str:
    for each in settings.providers:
        if isinstance(each, CallbackProvider) and each.url_file:
            host = callback_host(each.name.removeprefix(CALLBACK_PROVIDER_PREFIX))
            if placeholder == f"https://{host}/":
                return each.url_file.get_secret_value()
    return placeholder

"""Says what must not be revealed, even if it was stored before its template was marked."""

from collections.abc import Mapping
from typing import Any

from notify.config import Settings
from notify.config.content import ContentSettings, Exclusion
from notify.core.deadletter import DeadLetter
from notify.core.labels import InternalLabels
from notify.core.record import NotificationRecord
from notify.templates.directory import is_marked_secret


def is_secret(template: object, labels: Mapping[str, str] | None, settings: Settings) -> bool:
    """Whether a notification's template was marked as secret when it was rendered, or is now."""
    return InternalLabels(labels).is_secret or is_marked_secret(settings.templates, template)


def is_secret_letter(letter: DeadLetter, settings: Settings) -> bool:
    template = (letter.notification or {}).get("template")
    return letter.is_secret or is_marked_secret(settings.templates, template)


def is_secret_copy(notification: Mapping[str, Any], settings: Settings) -> bool:
    """Whether kept content is secret by its labels, or by its current template."""
    is_labelled = InternalLabels(notification.get("labels")).is_never_kept
    return is_labelled or is_marked_secret(settings.templates, notification.get("template"))


def exclusion_of(record: NotificationRecord, settings: Settings) -> Exclusion | None:
    """Returns why the current settings and templates keep no content of such a message."""
    channel = settings.channels.get(record.channel)
    if exclusion := (channel.content if channel else ContentSettings()).excludes(record):
        return exclusion
    return Exclusion.SECRET if is_marked_secret(settings.templates, record.template) else None

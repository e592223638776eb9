"""Publishes occurrences without judging their schedules again.

A schedule passes every check of ``intake.prepare`` when it is stored. The beat's settings may be
older or newer than those, so it repeats a check only if nobody else could deal with the result:

    the channel exists           repeated: no worker would take the message from its queue
    a run's workflow and id      repeated; they do not depend on the settings
    the size for RabbitMQ        repeated
    an SMS's segments            repeated only for a text that was rendered for this occurrence
    the callback's name          dropped: the archiver resolves it
    the expiry                   left to the plan, and to the worker
    ``send.max_bytes``, the sender, attachments, the device, the providers' size limits
                                 left to the worker, which has the settings that count
"""

from datetime import datetime

from notify.client import InternalClient
from notify.config import Settings
from notify.core.notification import MAX_MESSAGE_BYTES, Notification, check_size
from notify.core.workflows.runs import PERSON
from notify.errors import InvalidNotification
from notify.intake.runs import check_run
from notify.intake.sms import prepare_sms


def prepare_accepted(occurrence: Notification, settings: Settings) -> Notification:
    """Returns an occurrence as it will be published. Raises ``InvalidNotification``."""
    channel = occurrence.channel
    # A channel may have been added since this process read its settings.
    if channel not in settings.channels and not _has_file(channel, settings):
        raise InvalidNotification("channel", f"{channel} is not configured")
    check_size(occurrence, MAX_MESSAGE_BYTES)
    if channel == PERSON:
        check_run(occurrence)
    try:
        return prepare_sms(occurrence, settings)
    except InvalidNotification as error:
        is_send_at = occurrence.labels.get("schedule") == occurrence.id
        if error.too_large and occurrence.template and not is_send_at:
            raise
        return occurrence


def _has_file(channel: str, settings: Settings) -> bool:
    return (settings.directory / "channels" / f"{channel}.toml").exists()


class OccurrenceClient(InternalClient):
    """Publishes with the checks of ``prepare_accepted``."""

    def _prepare(self, notification: Notification, now: datetime) -> Notification:
        return prepare_accepted(notification, self._settings)

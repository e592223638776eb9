"""Decides which events need a status callback, which is a webhook to the sending application.

A notification names a callback, and that callback's configuration lists the events that it wants.
The archive asks here before it adds a webhook to its outbox (the table of those to be published),
so that unwanted ones are never stored.
"""

from collections.abc import Callable, Mapping

from notify.config.callbacks import CallbackSettings
from notify.core.lifecycle.record import NotificationRecord


class Subscriptions:
    """The events that applications have asked for, as far as this process knows them.

    The archiver sets ``configured`` to a function that returns the callbacks' settings by name. For
    a name that is not configured, every event is stored, and the job that publishes the outbox
    decides later what to do with it.
    """

    def __init__(self) -> None:
        self.configured: Callable[[], Mapping[str, CallbackSettings]] = dict

    def include(self, record: NotificationRecord, event: str | None = None) -> bool:
        """Whether the record's ``event``, which is by default its state, needs a callback."""
        return self.wants(record.callback, event or record.state, record.channel)

    def wants(self, callback: str | None, event: str, channel: str) -> bool:
        """Whether an event for this callback has to be stored."""
        if not callback:
            return False
        settings = self.configured().get(callback)
        return settings is None or settings.reports(event, channel)

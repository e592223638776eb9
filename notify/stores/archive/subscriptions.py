"""Which changes of records need a status callback."""

from collections.abc import Callable, Mapping

from notify.config.callbacks import CallbackSettings
from notify.core.lifecycle.record import NotificationRecord


class Subscriptions:
    """The events that applications have asked for, as far as this process knows them.

    The archiver sets ``configured``. A callback for a name that is not configured is always stored,
    and the relay decides about it later.
    """

    def __init__(self) -> None:
        self.configured: Callable[[], Mapping[str, CallbackSettings]] = dict

    def include(self, record: NotificationRecord, event: str | None = None) -> bool:
        """Whether an event of this record needs a callback. The default event is the record's
        state."""
        return self.wants(record.callback, event or record.state, record.channel)

    def wants(self, callback: str | None, event: str, channel: str) -> bool:
        """Whether an event for this callback has to be stored."""
        if not callback:
            return False
        settings = self.configured().get(callback)
        return settings is None or settings.reports(event, channel)

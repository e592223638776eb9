"""``FakeClient``: a ``Client`` for the tests of an application, which needs no server."""

from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

from notify.client import Client
from notify.config import Settings
from notify.config.load import MODELS
from notify.config.senders import ANY_SENDER
from notify.core.message import Message
from notify.core.notification import Notification
from notify.core.text.untrusted_json import read_json
from notify.errors import NotifyError
from notify.stores.broker.publisher import Outgoing, Publisher, PublishResult
from notify.templates import Templates


class FakeClient(Client):
    """Records notifications instead of publishing them. Safe in threads.

    It checks, normalizes and renders with the code of the real client, and raises the same errors.
    Without ``settings`` it accepts all channels with their default limits, and any sender.
    ``templates`` is a directory of templates, to use instead of that of the settings.

        client = FakeClient()
        confirm_order(client, order)
        assert [each.recipient for each in client.sent] == ["+491701234567"]
    """

    _publisher: "_RecordingPublisher"

    def __init__(
        self, settings: Settings | None = None, *, templates: Path | str | None = None
    ) -> None:
        if settings is None:
            values = {"email": {"senders": {"allowed": [ANY_SENDER]}}}
            channels = {
                name: model.model_validate(values.get(name, {}), context={"application": True})
                for name, model in MODELS.items()
            }
            settings = Settings().model_copy(update={"channels": channels})
        super().__init__(settings)
        self._publisher = _RecordingPublisher(settings)
        if templates is not None:
            self._templates = Templates(Path(templates))

    @property
    def sent(self) -> list[Notification]:
        """The notifications as a worker would receive them, oldest first.

        A repeated id is listed once, with its first content, as it would be delivered.
        """
        return list(self._publisher.accepted.values())

    def fail_next(self, *errors: NotifyError) -> None:
        """Makes the next valid notifications fail, one for each error, such as ``QueueFull()``."""
        self._publisher.errors.extend(errors)


class _RecordingPublisher(Publisher):
    def __init__(self, settings: Settings) -> None:
        super().__init__(settings.broker)
        self.accepted: dict[str, Notification] = {}
        self.errors = deque[NotifyError]()

    def publish(self, exchange: str, message: Message, *, timeout: float | None = None) -> None:
        try:
            error = self.errors.popleft()
        except IndexError:
            # Celery's body is the task's arguments, its keyword arguments and its options.
            values = read_json(message.body)[1]["notification"]
            self.accepted.setdefault(values["id"], Notification.from_dict(values))
        else:
            raise error

    def publish_many(
        self, items: Iterable[Outgoing], *, window: int = 500, timeout: float | None = None
    ) -> Iterator[PublishResult]:
        for item in items:
            try:
                self.publish(item.exchange, item.message)
            except NotifyError as error:
                yield PublishResult(key=item.key, error=error)
            else:
                yield PublishResult(key=item.key)

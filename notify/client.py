"""``Client``: checks a notification against the configuration, and publishes it.

It needs RabbitMQ and no other server.
"""

import time
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from email.message import Message as EmailMessage
from importlib import import_module
from typing import Any, Final, Self

from notify.config import Settings
from notify.core import deadletter
from notify.core.message import MAX_TEMPLATE_FILES, Envelope, Message, check_id, encode
from notify.core.notification import Notification, new_id
from notify.core.time.clock import site_now
from notify.core.workflows.runs import PERSON
from notify.errors import ConfigError, InvalidNotification, NotifyError
from notify.formats.recipients import load_numbering_plans
from notify.intake import SendRequest, build, prepare
from notify.intake.broadcasts import addressed_to
from notify.intake.building import may_have_senders
from notify.intake.codes import urgent_if_code
from notify.intake.events import as_event
from notify.intake.finished import FinishedEmail, requests_of
from notify.intake.request import TIMING
from notify.stores.broker import Outgoing, Publisher
from notify.stores.broker.publisher import AtHand
from notify.stores.broker.topology import DEAD, EXCHANGE, direct_to_queue
from notify.templates import Templates

_SEND_FILES_EVERY: Final = 60.0


@dataclass(frozen=True, kw_only=True, slots=True)
class Sent:
    """One result of ``send_many``. ``error`` is None if RabbitMQ confirmed the notification."""

    id: str
    error: NotifyError | None = None


class Client:
    """Publishes notifications. It is thread-safe and fork-safe, so one per process is enough.

    For example:

        with Client(load_settings()) as client:
            client.send(Notification(channel="sms", recipient="+491701234567", body="Hello"))
    """

    _keeps_age = False

    def __init__(self, settings: Settings, *, publisher: Publisher | None = None) -> None:
        self._settings = settings
        self._publisher = publisher or Publisher(settings.broker)
        self._files_sent: dict[tuple[str, str | None], float] = {}
        # Not in the first send: a fork during an import in another thread can hang the child.
        self._templates = self._open_templates()
        load_numbering_plans()

    def _open_templates(self) -> Templates | None:
        import_module("notify.templates.template")
        return Templates(self._settings.templates)

    def send(self, notification: Notification, *, timeout: float | None = None) -> str:
        """Publishes a notification, and returns its id once a majority of the brokers has it.

        ``timeout`` limits the whole call, in seconds (default: ``broker.confirm_timeout``).

        After ``InvalidNotification``, ``Unroutable`` or ``QueueFull``, nothing was queued. After
        ``BrokerBlocked``, ``BrokerUnavailable`` or ``Unconfirmed``, it may have been. Retrying with
        the same id is always safe, and each error has that id as ``error.id``.
        """
        return self._send(notification, timeout, moved=False)

    def _send(self, notification: Notification, timeout: float | None, *, moved: bool) -> str:
        try:
            item = self._outgoing(notification, moved=moved)
            self._publisher.publish(item.exchange, item.message, timeout=timeout)
        except NotifyError as error:
            self._files_sent.clear()  # they may have been in this message
            error.id = notification.id
            raise
        return notification.id

    def send_template(self, name: str, variables: Mapping[str, Any], **fields: Any) -> str:
        """Renders a template as ``render`` does, sends the result, and returns its id.

        To retry after an error, pass ``id=error.id``.
        """
        return self.send(self.render(name, variables, **fields))

    def send_to(
        self,
        person: str | int,
        workflow: str,
        variables: Mapping[str, Any] | None = None,
        **fields: Any,
    ) -> str:
        """Sends a workflow to the person with this id, and returns the id of the run.

        Notify chooses the channel, the language and the time. ``fields`` are as for ``render``.
        ``to`` gives addresses, ``language``, ``zone`` or ``quiet`` hours for this run only, as in
        ``to={"email": "bo@example.com"}``; the person then need not be stored. ``tenant`` names a
        stored tenant. The variables are checked here, and a worker renders them. Raises what
        ``send_template`` raises.
        """
        given = {} if variables is None else variables
        return self.send_template(workflow, given, channel=PERSON, recipient=person, **fields)

    def broadcast(
        self,
        workflow: str,
        variables: Mapping[str, Any] | None = None,
        *,
        topics: Iterable[str] = (),
        people: Iterable[str | int] = (),
        exclude: Iterable[str | int] = (),
        **fields: Any,
    ) -> str:
        """Sends a workflow to the subscribers of topics and to listed people; returns its id.

        Each of them gets one run, except those in ``exclude``. It takes one confirm, however many
        they are. ``fields`` are as for ``send_to``, without ``to``, ``recipient_name`` and
        ``attachments``.
        """
        given = {} if variables is None else variables
        return self.send_template(
            workflow, given, **addressed_to(topics, people, exclude), **fields
        )

    def send_event(
        self, tenant: str | int, type: str, data: Mapping[str, Any] | None = None, **fields: Any
    ) -> str:
        """Sends an event to each of the tenant's endpoints that wants its type; returns its id.

        ``fields`` are ``id``, ``priority``, ``labels``, ``callback`` and ``expires_at``.
        """
        return self.send(build(SendRequest(**as_event(tenant, type, data), **fields)))

    def send_email(
        self,
        message: bytes | EmailMessage,
        recipients: Sequence[str],
        *,
        id: str | None = None,
        priority: str | None = None,
        labels: Mapping[str, str] | None = None,
        expires_at: datetime | None = None,
        callback: str | None = None,
    ) -> str:
        """Sends a finished MIME message to each of the recipients, and returns the first one's id.

        The others get ``ID:2``, ``ID:3`` and so on. If the email is invalid, nobody gets it. After
        any other error, retry with ``id=error.id``: each recipient gets it once.
        """
        settings = self._settings
        email = FinishedEmail(
            content=_as_bytes(message),
            recipients=recipients,
            id=new_id() if id is None else id,
            priority=priority,
            labels=labels or {},
            expires_at=expires_at,
            callback=callback,
        )
        requests = requests_of(email, settings, keeps_from=may_have_senders(settings))
        notifications = [self._prepare(build(each), site_now()) for each in requests]
        for each in notifications:
            check_id(each.id)
        for sent in self.send_many(notifications):
            if sent.error:
                raise sent.error.with_id(requests[0].id)
        return requests[0].id

    def render(self, name: str, variables: Mapping[str, Any], **fields: Any) -> Notification:
        """Renders a template into a notification for ``send`` or ``send_many``.

        ``fields`` are the notification's other fields: ``channel`` and ``recipient``, and
        optionally ``id``, ``priority``, ``expires_at`` and ``labels``. ``language`` selects a
        translation. A phone number without a country code is read with ``texts.default_region``.
        Raises ``InvalidNotification``, which names a variable as ``variables.NAME``, and
        ``ConfigError`` if the template is invalid.
        """
        for field in TIMING:
            if field in fields:
                raise InvalidNotification(field, "a client sends at once; use Schedules.send_at")
        request = SendRequest(template=name, variables=variables, **fields)
        return build(request, self._templates, self._settings)

    def send_many(
        self, notifications: Iterable[Notification], *, window: int = 500
    ) -> Iterator[Sent]:
        """Publishes many notifications, with up to ``window`` unconfirmed at a time.

        Yields one ``Sent`` for each, in the order of the confirms. Nothing is published until you
        iterate. An invalid notification is reported like a failed one, and the others continue.
        """
        return self._send_many(notifications, window, moved=())

    def _send_many(
        self, notifications: Iterable[Notification], window: int, *, moved: Container[str]
    ) -> Iterator[Sent]:
        invalid: list[Sent] = []

        def messages() -> Iterator[Outgoing]:
            for notification in notifications:
                try:
                    yield self._outgoing(notification, moved=notification.id in moved)
                except (ConfigError, InvalidNotification) as error:
                    error.id = notification.id
                    invalid.append(Sent(id=notification.id, error=error))

        items = AtHand(messages()) if type(notifications) in (list, tuple) else messages()
        for result in self._publisher.publish_many(items, window=window):
            error = result.error
            if error is not None:
                self._files_sent.clear()
            yield Sent(id=result.key, error=None if error is None else error.with_id(result.key))
            yield from invalid
            invalid.clear()
        yield from invalid

    def close(self) -> None:
        """Closes the connections. They are reopened on the next use."""
        self._publisher.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _outgoing(self, notification: Notification, *, moved: bool) -> Outgoing:
        check_id(notification.id)
        message = self._message(notification, moved=moved)
        return Outgoing(key=notification.id, exchange=EXCHANGE, message=message)

    def _message(self, notification: Notification, *, moved: bool) -> Message:
        now = site_now()
        notification = self._prepare(notification, now)
        files = self._files_due(notification, moved) if notification.template_files else ""
        at = min(now, notification.created_at) if self._keeps_age else now
        envelope = Envelope(
            notification=notification, first_queued=at, template_files=files, moved=moved
        )
        return encode(envelope, now=at)

    def _prepare(self, notification: Notification, now: datetime) -> Notification:
        return prepare(urgent_if_code(notification, self._templates), self._settings, now)

    def _files_due(self, run: Notification, moved: bool) -> str:
        """Returns the workflow's files if this run should take them to its queue's workers.

        With them, a worker can render a run whose template was changed before it ever read it.
        """
        key, now = ("bulk" if moved else run.priority, run.template_version), time.monotonic()
        if now < self._files_sent.get(key, 0) or len(run.template_files) > MAX_TEMPLATE_FILES:
            return ""
        self._files_sent[key] = now + _SEND_FILES_EVERY
        return run.template_files


def _as_bytes(message: bytes | EmailMessage) -> bytes:
    if isinstance(message, EmailMessage):
        return message.as_bytes()
    if not isinstance(message, bytes):
        raise InvalidNotification("mime", "must be bytes, or a Message of the package email")
    return message


class ServerClient(Client):
    """The client of Notify's own processes, which can publish with ``Envelope.moved``.

    ``moved`` has the ids that ``intake.fairness`` has chosen. Applications cannot move their
    notifications, because a recovery would not know to look for them in the bulk queues.
    """

    def send(
        self,
        notification: Notification,
        *,
        timeout: float | None = None,
        moved: Container[str] = (),
    ) -> str:
        return self._send(notification, timeout, moved=notification.id in moved)

    def send_many(
        self,
        notifications: Iterable[Notification],
        *,
        window: int = 500,
        moved: Container[str] = (),
    ) -> Iterator[Sent]:
        return self._send_many(notifications, window, moved=moved)


class DatedClient(ServerClient):
    """Publishes a notification as of its ``created_at``, so that later cancellations cover it."""

    _keeps_age = True


class InternalClient(ServerClient):
    """Publishes Notify's own notifications, which have reserved ids, directly to their queues.

    Its RabbitMQ user needs the permissions of a worker.
    """

    def archive(self, letters: Iterable[deadletter.DeadLetter]) -> Iterator[Sent]:
        """Publishes dead letters, and yields their results as ``send_many`` does."""
        now = site_now()
        items = (
            Outgoing(key=each.id or "", exchange=DEAD, message=deadletter.encode(each, now=now))
            for each in letters
        )
        for result in self._publisher.publish_many(items):
            yield Sent(id=result.key, error=result.error)

    def _outgoing(self, notification: Notification, *, moved: bool) -> Outgoing:
        exchange, message = direct_to_queue(self._message(notification, moved=moved))
        return Outgoing(key=notification.id, exchange=exchange, message=message)


class SendingClient(Client):
    """A client for finished notifications, which starts sooner because it loads no templates."""

    def _open_templates(self) -> None:
        return None

"""``Client``: checks a notification against the configuration, and publishes it.

Called by applications (as ``notify.Client``), and by ``batches``, ``schedules``, ``testing`` and
``cli``.

Touches RabbitMQ through ``broker``, and reads templates and attached files. Imports no third-party
package itself.
"""

import hashlib
import mimetypes
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final, Self, cast

from notify.broker import Outgoing, Publisher
from notify.broker.topology import EXCHANGE, direct_to_queue
from notify.config import Settings
from notify.config.folders import FileMissing, FileTooLarge, FolderUnreadable, read_below
from notify.config.settings import ChannelName
from notify.core.attachments import Attachment, check_path
from notify.core.message import Envelope, Message, check_id, encode
from notify.core.notification import Notification, check_size
from notify.core.recipients import read_recipient
from notify.core.segments import character_name, prepare_text
from notify.errors import ConfigError, InvalidNotification, NotifyError
from notify.recipients import load_numbering_plans, normalise_phone
from notify.telemetry.logs import mask
from notify.templates import Templates


@dataclass(frozen=True, kw_only=True, slots=True)
class Sent:
    """One result of ``send_many``. ``error`` is None if RabbitMQ confirmed the notification."""

    id: str
    error: NotifyError | None = None


class Client:
    """Publishes notifications. One per process is enough: safe in threads and after fork.

    with Client(load_settings()) as client:
        client.send(Notification(channel="sms", recipient="+491701234567", body="Hello"))
    """

    def __init__(self, settings: Settings, *, publisher: Publisher | None = None) -> None:
        self._settings = settings
        self._publisher = publisher or Publisher(settings.broker)
        self._templates = Templates(settings.templates)
        # Not in the first send: a fork during an import in another thread can hang the child.
        load_numbering_plans()

    def send(self, notification: Notification, *, timeout: float | None = None) -> str:
        """Returns the id once a majority of brokers has the notification.

        ``timeout`` in seconds bounds the whole call (default: ``broker.confirm_timeout``).
        Raises ``InvalidNotification``; ``Unroutable`` and ``QueueFull``, where nothing was
        queued; ``BrokerBlocked``, ``BrokerUnavailable`` and ``Unconfirmed``, after which
        sending again with the same id is safe. Each has that id as ``error.id``.
        """
        try:
            item = self._outgoing(notification)
            self._publisher.publish(item.exchange, item.message, timeout=timeout)
        except NotifyError as error:
            error.id = notification.id
            raise
        return notification.id

    def send_template(self, name: str, variables: Mapping[str, Any], **fields: Any) -> str:
        """``send`` with what ``render`` makes.

        To send it again after an error, give ``id=error.id``.
        """
        return self.send(self.render(name, variables, **fields))

    def render(self, name: str, variables: Mapping[str, Any], **fields: Any) -> Notification:
        """A notification from a template, to send or to give to ``send_many``.

        ``fields`` are a notification's: ``channel`` and ``recipient``, and perhaps ``id``,
        ``priority``, ``expires_at`` and ``labels``. A phone number without country code is one
        of ``texts.default_region``. Raises ``InvalidNotification``, for a
        variable as ``variables.NAME``; ``ConfigError`` for a template that is not valid.
        """
        channel, recipient = fields.get("channel"), fields.get("recipient")
        if isinstance(channel, str) and isinstance(recipient, str):
            fields["recipient"] = normalise_recipient(channel, recipient, self._settings)
        return from_template(self._templates, name, variables, **fields)

    def send_many(
        self, notifications: Iterable[Notification], *, window: int = 500
    ) -> Iterator[Sent]:
        """Publishes many with up to ``window`` unconfirmed at once; one ``Sent`` for each.

        Results come as the confirms do, not in the order given. An invalid notification is
        reported like a failed one; the others go on.
        """
        invalid: list[Sent] = []

        def messages() -> Iterator[Outgoing]:
            for notification in notifications:
                try:
                    yield self._outgoing(notification)
                except (ConfigError, InvalidNotification) as error:
                    error.id = notification.id
                    invalid.append(Sent(id=notification.id, error=error))

        for result in self._publisher.publish_many(messages(), window=window):
            error = result.error
            yield Sent(
                id=result.key, error=None if error is None else copy_with_id(result.key, error)
            )
            yield from invalid
            invalid.clear()
        yield from invalid

    def close(self) -> None:
        self._publisher.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def _outgoing(self, notification: Notification) -> Outgoing:
        check_id(notification.id)
        message = self._message(notification)
        return Outgoing(key=notification.id, exchange=EXCHANGE, message=message)

    def _message(self, notification: Notification) -> Message:
        now = datetime.now(UTC)
        notification = prepare(notification, self._settings, now)
        return encode(Envelope(notification=notification, first_queued=now), now=now)


class InternalClient(Client):
    """Publishes Notify's own notifications, which have reserved ids, directly to their queues.

    Its RabbitMQ user needs the permissions of a worker.
    """

    def _outgoing(self, notification: Notification) -> Outgoing:
        exchange, message = direct_to_queue(self._message(notification))
        return Outgoing(key=notification.id, exchange=exchange, message=message)


def copy_with_id(id: str, error: NotifyError) -> NotifyError:
    """Copies the error and sets its id: the publisher may report one object for many messages."""
    copy = type(error).__new__(type(error), *error.args)
    vars(copy).update(vars(error), id=id)
    copy.__cause__ = error.__cause__
    return copy


# Checks that depend on the configuration

# The ASCII characters that take one septet in GSM 7-bit, and the room in a concatenated segment.
_PLAIN: Final = re.compile(r"[\n\r -Z_a-z]+")
_SEPTETS_PER_SEGMENT: Final = 153


def prepare(notification: Notification, settings: Settings, now: datetime) -> Notification:
    """Checks the notification against the settings, and returns it as it will be published.

    Raises ``InvalidNotification`` if this configuration could never deliver it, and ``ConfigError``
    if its channel's file is invalid.
    """
    channel = settings.channels.get(cast(ChannelName, notification.channel))
    if channel is None:
        settings.raise_if_invalid(notification.channel)
        raise InvalidNotification("channel", f"{notification.channel} is not configured")
    if notification.expired(now):
        raise InvalidNotification("expires_at", "is in the past")
    if notification.callback is not None:
        check_callback(notification.callback, settings)
    check_size(notification, channel.send.max_bytes)
    if notification.attachments:
        check_attached(settings, notification.attachments)
    return prepare_sms(notification, settings)


def check_callback(name: str, settings: Settings) -> None:
    """Raises ``InvalidNotification`` if it is certain that no callback has this name."""
    if name not in settings.callbacks and settings.knows_all_callbacks:
        raise InvalidNotification("callback", "is not a name in callbacks.toml")


def prepare_sms(notification: Notification, settings: Settings) -> Notification:
    """Normalises the number and the body of a text message; other channels are left unchanged.

    This happens before the digest is computed, so that a repeated publish has the same digest
    however it was written, and the worker sends exactly what was published. It is idempotent.
    Raises ``InvalidNotification`` for an impossible number or too many segments.
    """
    if notification.channel != "sms":
        return notification
    number = normalise_phone(notification.recipient).number
    texts = settings.texts
    body = notification.body or ""
    # Most texts are short and plain, and need neither counting nor rewriting.
    plain = len(body) <= texts.max_segments * _SEPTETS_PER_SEGMENT and _PLAIN.fullmatch(body)
    if plain and number == notification.recipient:
        return notification
    prepared = prepare_text(body, transliterate=texts.transliterate)
    if problem := prepared.segments.problem(texts.max_segments):
        raise InvalidNotification("body", problem)
    if (number, prepared.text) == (notification.recipient, notification.body):
        return notification
    return notification.evolve(recipient=number, body=prepared.text)


def preview_sms(
    notification: Notification, settings: Settings, *, reveal: bool = False
) -> dict[str, Any]:
    """Describes a text's recipient and segments; ``problem`` says why it would be refused."""
    phone = normalise_phone(notification.recipient)
    prepared = prepare_text(notification.body or "", transliterate=settings.texts.transliterate)
    segments = prepared.segments
    return {
        "recipient": phone.number if reveal else mask(phone.number),
        "region": phone.region,
        "kind": phone.kind,
        "valid": phone.valid,
        "warning": phone.warning,
        "encoding": segments.encoding,
        "segments": segments.segments,
        "max_segments": settings.texts.max_segments,
        "units": segments.units,
        "units_left": segments.left,
        "forced_by": [character_name(character) for character in segments.forced_by],
        "replaced": [{"character": character_name(c), "by": text} for c, text in prepared.replaced],
        "problem": segments.problem(settings.texts.max_segments),
    }


def normalise_recipient(channel: str, text: str, settings: Settings) -> str:
    """Converts a recipient as a person wrote it to the form that ``Notification`` accepts.

    Raises ``InvalidNotification`` for field ``recipient``.
    """
    if channel != "sms":
        return read_recipient(channel, text)
    return normalise_phone(text, settings.texts.default_region).number


# Content from templates and files

_CONTENT: Final = ("subject", "body", "html", "data", "template_version")
# Python's built-in table only: the machine's would differ from host to host.
_MEDIA_TYPES: Final = mimetypes.MimeTypes()
_COMPRESSED_TYPES: Final = {"gzip": "application/gzip", "bzip2": "application/x-bzip2"}


def from_template(
    templates: Templates,
    name: str,
    variables: Mapping[str, Any],
    *,
    channel: str,
    recipient: str,
    **fields: Any,
) -> Notification:
    """Renders a template into a notification, which records the template's name and version.

    ``fields`` are the notification's other fields. Raises ``InvalidNotification``, for a variable
    as ``variables.NAME``, and ``ConfigError`` for an invalid template.
    """
    for field in _CONTENT:
        if fields.get(field) is not None:
            raise InvalidNotification(field, "comes from the template")
    rendered = templates.get(name).render(channel, variables)
    return Notification(
        channel=channel,
        recipient=recipient,
        subject=rendered.subject,
        body=rendered.body,
        html=rendered.html,
        data=rendered.data,
        template=rendered.name,
        template_version=rendered.version,
        **{key: value for key, value in fields.items() if key not in _CONTENT},
    )


def from_texts(
    templates: Templates, name: str, texts: Mapping[str, str], **fields: Any
) -> Notification:
    """``from_template`` for variables that are given as text, in an option or a file."""
    return from_template(templates, name, templates.get(name).read(texts), **fields)


def attach(settings: Settings, folder: str, file: str, *, inline: bool = False) -> Attachment:
    """Makes an attachment of a file. A worker sends it only if the file has not changed since.

    ``folder`` is one of ``[attachments]`` in ``channels/email.toml``, ``file`` a path below
    it. With ``inline`` the HTML shows it as ``cid:`` and ``file``. Raises
    ``InvalidNotification``.
    """
    check_path(folder, file)
    declared = settings.attachments.folders
    if folder not in declared:
        raise InvalidNotification("attachments", "folder is not declared in channels/email.toml")
    try:
        content = read_below(declared[folder], file, settings.attachments.max_bytes)
    except FileTooLarge:
        raise _too_large(settings) from None
    except FileMissing as error:
        raise InvalidNotification("attachments", f"the file is {error}") from None
    except FolderUnreadable as error:
        raise InvalidNotification("attachments", f"the folder cannot be read: {error}") from None
    media_type, compression = _MEDIA_TYPES.guess_type(f"./{file}")
    if compression is not None:
        media_type = _COMPRESSED_TYPES.get(compression)
    # An attached mail is sent as a plain file, not as a nested message.
    if not media_type or media_type.startswith(("message/", "multipart/")):
        media_type = "application/octet-stream"
    return Attachment(
        folder=folder,
        file=file,
        sha256=hashlib.sha256(content).hexdigest(),
        size=len(content),
        type=media_type,
        inline=inline,
    )


def check_attached(settings: Settings, attachments: Sequence[Attachment]) -> None:
    """Raises ``InvalidNotification`` if a worker with these settings would refuse the files."""
    if any(each.folder not in settings.attachments.folders for each in attachments):
        raise InvalidNotification("attachments", "folder is not declared in channels/email.toml")
    if sum(each.size for each in attachments) > settings.attachments.max_bytes:
        raise _too_large(settings)


def _too_large(settings: Settings) -> InvalidNotification:
    limit = settings.attachments.max_bytes
    return InvalidNotification("attachments", f"must have at most {limit} bytes together")

"""Publishing from Python: ``Client``."""

import hashlib
import mimetypes
import re
import unicodedata
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from types import TracebackType
from typing import Any, Final, Self

from notify.broker import Outgoing
from notify.broker.publisher import open_publisher
from notify.broker.topology import EXCHANGE, direct_to_queue
from notify.config import Settings, TextSettings
from notify.config.folders import FileMissing, FileTooLarge, FolderUnreadable, read_below
from notify.core.attachments import Attachment, check_path
from notify.core.message import Envelope, Message, check_id, encode
from notify.core.notification import Notification, check_size
from notify.core.recipients import read_recipient
from notify.core.segments import PreparedText, Segments, character_name, prepare_text
from notify.errors import ConfigError, InvalidNotification, NotifyError
from notify.recipients import normalise_phone
from notify.telemetry.logs import mask
from notify.templates import Templates

_CHANNEL: Final = "sms"
# Of ASCII what GSM 7-bit has, each in one septet, of which a joined segment has so many.
_PLAIN: Final = re.compile(r"[\n\r -Z_a-z]+")
_JOINED: Final = 153
_NAMED: Final = 5

_CONTENT: Final = ("subject", "body", "html", "data", "template_version")

# The types that Python knows: those of the machine would differ from host to host.
_TYPES: Final = mimetypes.MimeTypes()
_PACKED: Final = {"gzip": "application/gzip", "bzip2": "application/x-bzip2"}
_UNKNOWN: Final = "application/octet-stream"


@dataclass(frozen=True, kw_only=True, slots=True)
class Sent:
    """What became of one of many: ``error`` is None when RabbitMQ has confirmed it."""

    id: str
    error: NotifyError | None = None


class Client:
    """Publishes notifications. One per process is enough: safe in threads and after fork.

    with Client(load_settings()) as client:
        client.send(Notification(channel="sms", recipient="+491701234567", body="Hello"))
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._publisher = open_publisher(settings)
        self._templates = Templates(settings.templates)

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
        channel, written = fields.get("channel"), fields.get("recipient")
        if isinstance(channel, str) and isinstance(written, str):
            fields["recipient"] = normalise_recipient(channel, written, self._settings)
        return from_template(self._templates, name, variables, **fields)

    def send_many(
        self, notifications: Iterable[Notification], *, window: int = 500
    ) -> Iterator[Sent]:
        """Publishes many with up to ``window`` unconfirmed at once; one ``Sent`` for each.

        Results come as the confirms do, not in the order given. An invalid notification is
        reported like a failed one; the others go on.
        """
        refused: list[Sent] = []
        for result in self._publisher.publish_many(
            self._valid(notifications, refused), window=window
        ):
            error = result.error
            yield Sent(id=result.key, error=None if error is None else _about(result.key, error))
            yield from _drained(refused)
        yield from _drained(refused)

    def close(self) -> None:
        self._publisher.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()

    def _valid(
        self, notifications: Iterable[Notification], refused: list[Sent]
    ) -> Iterator[Outgoing]:
        for notification in notifications:
            try:
                yield self._outgoing(notification)
            except (ConfigError, InvalidNotification) as error:
                error.id = notification.id
                refused.append(Sent(id=notification.id, error=error))

    def _outgoing(self, notification: Notification) -> Outgoing:
        check_id(notification.id)
        message = self._message(notification)
        return Outgoing(key=notification.id, exchange=EXCHANGE, message=message)

    def _message(self, notification: Notification) -> Message:
        now = datetime.now(UTC)
        notification = prepare(notification, self._settings, now)
        return encode(Envelope(notification=notification, first_queued=now), now=now)


class InternalClient(Client):
    """Publishes what Notify itself sends, under the ids that are its own, where publishers may not:
    it needs the rights of a worker."""

    def _outgoing(self, notification: Notification) -> Outgoing:
        exchange, message = direct_to_queue(self._message(notification))
        return Outgoing(key=notification.id, exchange=exchange, message=message)


def prepare(notification: Notification, settings: Settings, now: datetime) -> Notification:
    """The notification as it is to be published: a text's number and words made uniform.

    Raises ``InvalidNotification`` for what this configuration would never deliver, and
    ``ConfigError`` where the file of its channel is wrong.
    """
    try:
        channel = settings.channel(notification.channel)
    except KeyError:
        problem = f"{notification.channel} is not configured"
        raise InvalidNotification("channel", problem) from None
    if notification.expired(now):
        raise InvalidNotification("expires_at", "is in the past")
    check_size(notification, channel.send.max_bytes)
    if notification.attachments:
        check_attached(settings, notification.attachments)
    return prepare_sms(notification, settings)


def _about(id: str, error: NotifyError) -> NotifyError:
    """The error with the notification's id: what RabbitMQ says may be one object for many."""
    own = type(error).__new__(type(error), *error.args)
    vars(own).update(vars(error), id=id)
    own.__cause__ = error.__cause__
    return own


def _drained(refused: list[Sent]) -> Iterator[Sent]:
    yield from refused
    refused.clear()


def normalise_recipient(channel: str, text: str, settings: Settings) -> str:
    """A recipient as a notification takes it, from what a person wrote.

    Raises ``InvalidNotification`` for field ``recipient``.
    """
    if channel != _CHANNEL:
        return read_recipient(channel, text)
    return normalise_phone(text, settings.texts.default_region).number


def prepare_sms(notification: Notification, settings: Settings) -> Notification:
    """The notification as it will be sent; one for another channel is returned as it is.

    A second time changes nothing. Raises ``InvalidNotification`` for a number that is not
    possible, and for a text of more segments than are allowed.
    """
    if notification.channel != _CHANNEL:
        return notification
    number = normalise_phone(notification.recipient).number
    texts = settings.texts
    if number == notification.recipient and _is_plain(notification.body, texts.max_segments):
        return notification
    prepared = _prepared(notification, texts)
    problem = _problem(prepared.segments, texts.max_segments)
    if problem:
        raise InvalidNotification("body", problem)
    if (number, prepared.text) == (notification.recipient, notification.body):
        return notification
    return notification.evolve(recipient=number, body=prepared.text)


def _is_plain(text: str | None, segments: int) -> bool:
    """Whether a look tells that it stays as it is and fits: most texts are so."""
    return text is not None and len(text) <= segments * _JOINED and bool(_PLAIN.fullmatch(text))


def preview_sms(
    notification: Notification, settings: Settings, *, reveal: bool = False
) -> dict[str, Any]:
    """What a text would take and where it would go; ``problem`` says why it is refused."""
    phone = normalise_phone(notification.recipient)
    prepared = _prepared(notification, settings.texts)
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
        "problem": _problem(segments, settings.texts.max_segments),
    }


def _prepared(notification: Notification, settings: TextSettings) -> PreparedText:
    return prepare_text(notification.body or "", transliterate=settings.transliterate)


def _problem(segments: Segments, most: int) -> str:
    if segments.segments <= most:
        return ""
    return f"needs {segments.segments} segments, at most {most} are allowed{_why(segments)}"


def _why(segments: Segments) -> str:
    """Names signs; letters are content, and an error may stand in a log."""
    signs = [character_name(c) for c in segments.forced_by if _is_sign(c)]
    letters = len(segments.forced_by) - len(signs)
    causes = signs[:_NAMED]
    if len(signs) > _NAMED:
        causes.append(f"{len(signs) - _NAMED} other signs")
    if letters:
        causes.append(f"{letters} {'letter' if letters == 1 else 'different letters'}")
    *most, last = causes or [""]
    listed = f"{', '.join(most)} and {last}" if most else last
    return f"; UCS-2 because of {listed}" if listed else ""


def _is_sign(character: str) -> bool:
    if unicodedata.category(character)[0] in "PSZC":
        return True
    return unicodedata.name(character, "").startswith(("COMBINING ", "VARIATION SELECTOR"))


def from_template(
    templates: Templates,
    name: str,
    variables: Mapping[str, Any],
    *,
    channel: str,
    recipient: str,
    **fields: Any,
) -> Notification:
    """Name and version of the template are recorded; ``fields`` are a notification's others.

    Raises ``InvalidNotification``, for a variable as ``variables.NAME``; ``ConfigError`` for
    a template that is not valid.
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
    """The same with values that come as text, from an option or a file."""
    return from_template(templates, name, templates.get(name).read(texts), **fields)


def attach(settings: Settings, folder: str, file: str, *, inline: bool = False) -> Attachment:
    """The attachment that the file is now; workers send it only while it stays the same.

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
    return Attachment(
        folder=folder,
        file=file,
        sha256=hashlib.sha256(content).hexdigest(),
        size=len(content),
        type=_type_of(file),
        inline=inline,
    )


def check_attached(settings: Settings, attachments: Sequence[Attachment]) -> None:
    """Whether workers with these settings would send them. Raises ``InvalidNotification``."""
    if any(each.folder not in settings.attachments.folders for each in attachments):
        raise InvalidNotification("attachments", "folder is not declared in channels/email.toml")
    if sum(each.size for each in attachments) > settings.attachments.max_bytes:
        raise _too_large(settings)


def _type_of(file: str) -> str:
    kind, packed = _TYPES.guess_type(f"./{file}")
    if packed is not None:
        return _PACKED.get(packed, _UNKNOWN)
    # Mails in mails are sent as what they are here: files.
    return kind if kind and not kind.startswith(("message/", "multipart/")) else _UNKNOWN


def _too_large(settings: Settings) -> InvalidNotification:
    most = settings.attachments.max_bytes
    return InvalidNotification("attachments", f"must have at most {most} bytes together")

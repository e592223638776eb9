"""Keeps copies of sent messages, so that operators can view or resend them later.

If a channel is set to keep content, the worker offers each sent message to ``ContentKeeper``, which
only appends it to a buffer. A background thread compresses the copies and publishes them in batches
to RabbitMQ, from where the archiver process stores them in SQL. Sending never waits for this, and
never fails because of it: a copy that does not fit the buffer, or that RabbitMQ does not confirm,
is counted and dropped.
"""

import logging
import threading
from collections import deque
from typing import Final, NamedTuple

from notify.config.content import ContentSettings
from notify.core.channels import PERSON_ID, recipient_kind
from notify.core.directory.person import person_key
from notify.core.labels import InternalLabels
from notify.core.lifecycle.kept_content import (
    KEY_PATTERN,
    MAX_CONTENT_BYTES,
    KeptContent,
    KeptCopy,
    content_bytes,
    encode_kept,
    pack,
)
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.core.time.clock import site_now
from notify.core.time.times import micros
from notify.errors import NotifyError, QueueFull, Unconfirmed
from notify.formats.mail.content import content_of
from notify.formats.recipients import hash_recipient
from notify.formats.recipients.addressees import addressee_keys
from notify.formats.recipients.copies import copy_records
from notify.runtime.telemetry.logs import recurring, safe_traceback
from notify.runtime.telemetry.metrics import WorkerMetrics
from notify.stores.broker import Publisher
from notify.stores.broker.topology import CONTENT

log = logging.getLogger(__name__)

BUFFER_BYTES: Final = 32 * 2**20
_BATCH_BYTES: Final = 2**20
# What a notification occupies in memory besides its content.
_OVERHEAD: Final = 2048
_BODIES: Final = ("body", "html", "data")
_LINGER: Final = 1.0
_CLOSE_TIMEOUT: Final = 2.0


class _Waiting(NamedTuple):
    envelope: Envelope
    expires_at: int
    size: int


class ContentKeeper:
    """Buffers copies of sent messages, and publishes them in a thread. Thread-safe.

    ``publisher`` must not be the one that deliveries use, because RabbitMQ closes the AMQP channel
    if it refuses a publish, for example for a missing permission.
    """

    def __init__(
        self, publisher: Publisher, metrics: WorkerMetrics, *, buffer_bytes: int = BUFFER_BYTES
    ) -> None:
        self._publisher = publisher
        self._dropped = metrics.content_dropped
        for reason in ("buffer_full", "queue_full", "unpublished", "too_large"):
            self._dropped.labels(reason)
        self._limit = buffer_bytes
        self._lock = threading.Lock()
        self._waiting: deque[_Waiting] = deque()
        self._size = 0
        # ``_has_work`` is set while copies wait, and ``_is_due`` when they should be published
        # without waiting ``_LINGER`` seconds for more.
        self._has_work, self._is_due, self._closed = (threading.Event() for _ in range(3))
        # The thread is deliberately not one of the worker's supervised jobs, because the worker is
        # restarted if one of those hangs.
        self._thread = threading.Thread(target=self._run, name="notify-content", daemon=True)
        self._thread.start()

    def offer(self, envelope: Envelope, settings: ContentSettings) -> None:
        """Keeps a message that was just recorded as sent, if the settings cover it."""
        message = envelope.notification
        if not settings.keep or settings.exclusion(
            message.id,
            envelope.kind,
            message.template,
            is_urgent=message.is_urgent,
            labels=message.labels,
        ):
            return
        size = content_bytes(message) + _OVERHEAD
        expires_at = micros(site_now()) + round(settings.keep * 1e6)
        with self._lock:
            if self._size + size > self._limit:
                self._dropped.labels("buffer_full").inc()
                return
            self._size += size
            self._waiting.append(_Waiting(envelope, expires_at, size))
            if len(self._waiting) == 1:
                self._has_work.set()
            if self._size >= _BATCH_BYTES:
                self._is_due.set()

    def close(self) -> None:
        """Publishes the copies that are still buffered, waiting for at most a few seconds."""
        with self._lock:
            for each in (self._closed, self._is_due, self._has_work):
                each.set()
        self._thread.join(_CLOSE_TIMEOUT)
        if not self._thread.is_alive():
            self._publisher.close()

    def _run(self) -> None:
        while self._waiting or not self._closed.is_set():
            self._has_work.wait()
            self._is_due.wait(_LINGER)
            self._publish_batch()

    def _publish_batch(self) -> None:
        batch, size = [], 0
        while self._waiting and size < _BATCH_BYTES:
            batch.append(self._waiting.popleft())
            size += batch[-1].size
        try:
            if batch:
                self._publisher.publish(CONTENT, encode_kept([*map(self._copy_of, batch)]))
        # Catch everything, so that even a bug loses only these copies.
        except Exception as error:
            reason = "queue_full" if isinstance(error, QueueFull) else "unpublished"
            self._dropped.labels(reason).inc(len(batch))
            log.warning("content not kept", extra=recurring(queue=CONTENT, problem=_why(error)))
            batch.clear()  # the error's traceback may keep this frame
        with self._lock:
            self._size -= size
            if self._size < _BATCH_BYTES and not self._closed.is_set():
                self._is_due.clear()
                if not self._waiting:
                    self._has_work.clear()

    def _copy_of(self, waiting: _Waiting) -> KeptCopy:
        envelope, message = waiting.envelope, waiting.envelope.notification
        content = _fitted(message)
        if content.dropped:
            self._dropped.labels("too_large").inc()
        recipient = hash_recipient(message.channel, message.recipient)
        others = {each.recipient_key for each in copy_records(message)}
        others.update(addressee_keys(message.mime) if message.mime else ())
        return KeptCopy(
            id=message.id,
            generation=envelope.generation,
            accepted_at=micros(envelope.first_queued),
            created_at=max(0, micros(min(message.created_at, envelope.first_queued))),
            expires_at=waiting.expires_at,
            recipient_key=recipient,
            person_key=_person_of(message),
            others=tuple(sorted(others - {recipient})),
            content=pack(content),
        )


def _why(error: Exception) -> str:
    if isinstance(error, QueueFull):
        return "the queue is full or down; is the archiver running?"
    if isinstance(error, Unconfirmed) and error.__cause__:  # such as a missing permission
        return str(error.__cause__)
    return str(error) if isinstance(error, NotifyError) else safe_traceback(error)


def _person_of(message: Notification) -> str | None:
    if recipient_kind(message.channel) is PERSON_ID:
        return person_key(message.recipient)
    # Validate the label with the person's hash, because any publisher can write it.
    label = InternalLabels(message.labels).person
    return label if label and KEY_PATTERN.fullmatch(label) else None


def _fitted(notification: Notification) -> KeptContent:
    """Returns as much of a notification as fits ``MAX_CONTENT_BYTES``.

    The attachments are dropped first, and then the bodies.
    """
    if content_bytes(notification) <= MAX_CONTENT_BYTES:
        return KeptContent(notification.to_dict())
    if notification.mime is None:
        values = notification.evolve(attachments=()).to_dict()
        files = [each.name for each in notification.attachments]
    else:
        values, parts = notification.to_dict(), content_of(notification.mime)._asdict()
        files, parts["addressed_to"] = [*parts.pop("files")], parts.pop("to")
        del values["mime"]
        values |= {name: text for name, text in parts.items() if text}
    size = sum(len(values.get(name, "")) for name in ("body", "html")) + notification.data_size
    # Dropping the files may be enough. If there are none, drop the bodies even if they seem to fit:
    # a ready-made MIME email can be too large only because of how its text is encoded.
    if size <= MAX_CONTENT_BYTES and files:
        return KeptContent(values, ["attachments"], files)
    values = {name: value for name, value in values.items() if name not in _BODIES}
    return KeptContent(values, ["attachments", "bodies"] if files else ["bodies"], files)

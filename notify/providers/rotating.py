"""A provider that is built again when its secret files or its CA file have been rotated."""

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from time import monotonic
from typing import Any, Final

from notify.config import AnyProvider, AttachmentSettings
from notify.config.secrets import credentials_of
from notify.core.notification import Notification
from notify.core.outcomes import (
    PARTLY_ACCEPTED,
    DeliveryFailure,
    PermanentFailure,
    Reason,
    Receipt,
    TemporaryFailure,
)
from notify.errors import ConfigError
from notify.loop import Lock, in_thread, on_loop
from notify.providers import Provider, build_provider
from notify.telemetry.logs import recurring, safe_traceback
from notify.telemetry.rotation import Rotating, log_unusable

log = logging.getLogger(__name__)

# What an outdated secret, CA or URL can cause. Not every vendor answers a wrong token with 401.
_REFUSALS: Final = frozenset(
    {
        Reason.PROVIDER_DENIED,
        Reason.PROVIDER_REFUSED,
        Reason.REFUSED,
        Reason.RECIPIENT_REFUSED,
        Reason.ENDPOINT_GONE,
        Reason.REDIRECTED,
        Reason.CONNECTION_FAILED,
        Reason.TLS_FAILED,
        Reason.TLS_EXPIRED,
        Reason.TLS_WRONG_HOST,
        Reason.TLS_UNTRUSTED,
    }
)
# The share of the deadline that a repeat needs. One that ran out of time would end as unknown.
_TIME_FOR_REPEAT: Final = 0.25


def rotating_provider(
    settings: AnyProvider, attachments: AttachmentSettings | None = None
) -> Provider:
    """Like ``build_provider``, for a process that keeps running."""
    build = partial(build_provider, attachments=attachments)
    return RotatingProvider(settings, build) if credentials_of(settings) else build(settings)


@dataclass(eq=False, slots=True)
class _Version:
    """The provider for one set of credentials, and the number of its sends in flight."""

    credentials: dict[str, Any] = field(repr=False)
    provider: Any
    sends: int = 0
    used_on_loop: bool = False


class RotatingProvider:
    """Repeats a refused send once if the files have changed. For threads and greenlets.

    A replaced provider's ``close``, if it has one, is called after its last send.
    """

    def __init__(self, settings: AnyProvider, build: Callable[[Any], Provider]) -> None:
        """Raises ``ConfigError``."""
        self.name = settings.name
        self._settings = settings
        self._build = build
        self._credentials = Rotating(credentials_of(settings))
        self._current = _Version(self._credentials.current, build(settings))
        self.parks_on_loop = getattr(self._current.provider, "parks_on_loop", False)
        # It was built from the files, but may not have been accepted yet.
        self._newest = self._current
        self._open = [self._current]
        self._building = Lock()
        # Nobody parks while holding this one.
        self._counting = threading.Lock()

    def send(self, notification: Notification, *, deadline: float, **options: Any) -> Receipt:
        ends = monotonic() + deadline
        with self._counting:
            used = self._current
            used.sends += 1
        try:
            return self._send(used, notification, deadline, options)
        except (TemporaryFailure, PermanentFailure) as failure:
            if failure.reason not in _REFUSALS or failure.code == PARTLY_ACCEPTED:
                raise
            if (newer := self._take_newer(used)) is None:
                raise
            if ends - monotonic() < deadline * _TIME_FOR_REPEAT:
                if failure.reason is not Reason.CONNECTION_FAILED:
                    self._accept(newer)
                self._release(newer)
                raise
        except Exception as error:
            # A user's class may let its library's refusal through. That proves nothing about the
            # message, so only the next one gets the new values.
            if not isinstance(error, DeliveryFailure):
                self.reload()
            raise
        return self._send(newer, notification, ends - monotonic(), options)

    def reload(self) -> None:
        """Switches to what the files hold now, without waiting for it to be accepted."""
        if newer := self._take_newer(self._current):
            self._accept(newer)
            self._release(newer)

    def _send(
        self, version: _Version, notification: Notification, deadline: float, options: Any
    ) -> Receipt:
        version.used_on_loop = version.used_on_loop or on_loop()
        try:
            receipt: Receipt = version.provider.send(notification, deadline=deadline, **options)
            if version is not self._current:
                self._accept(version)
            return receipt
        finally:
            self._release(version)

    def _take_newer(self, used: _Version) -> _Version | None:
        """Returns the provider for the files' content if that differs, and counts a send for it."""
        credentials = self._credentials.newer_than(used.credentials)
        if credentials is None:
            return None
        with self._building:
            version = self._newest
            if credentials != version.credentials:
                settings = self._settings.model_copy(update=credentials)
                try:
                    version = _Version(credentials, in_thread(self._build, settings))
                except ConfigError as error:
                    log_unusable(", ".join(self._credentials.files), "; ".join(error.problems))
                    return None
            with self._counting:
                if version is not self._newest:
                    self._newest = version
                    self._open.append(version)
                version.sends += 1
        return version

    def _accept(self, version: _Version) -> None:
        with self._counting:
            if version is not self._newest:  # a slow send must not bring back an old one
                return
            self._current = version
        self._credentials.accept(version.credentials)

    def _release(self, version: _Version) -> None:
        with self._counting:
            version.sends -= 1
            unused = [each for each in self._open if self._can_close(each)]
            for each in unused:
                self._open.remove(each)
        for each in unused:
            try:
                if close := getattr(each.provider, "close", None):
                    close()
            except Exception as error:
                log.error("provider is broken", extra=recurring(error=safe_traceback(error)))

    def _can_close(self, version: _Version) -> bool:
        """Connections of the event loop can be closed only there."""
        is_needed = version.sends or version in (self._current, self._newest)
        return not is_needed and (on_loop() or not version.used_on_loop)

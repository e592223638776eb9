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
    Accepted,
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    drop_tracebacks,
)
from notify.errors import ConfigError
from notify.providers import Provider, build_provider
from notify.runtime.loop import Lock, in_thread, on_loop
from notify.runtime.telemetry.logs import recurring, safe_traceback
from notify.runtime.telemetry.rotation import Rotating, log_unusable

log = logging.getLogger(__name__)

# What an outdated secret or URL can cause. Not every vendor answers a wrong token with 401.
_ANSWERS: Final = frozenset(
    {
        Reason.PROVIDER_DENIED,
        Reason.PROVIDER_REFUSED,
        Reason.REFUSED,
        Reason.RECIPIENT_REFUSED,
        Reason.ENDPOINT_GONE,
        Reason.REDIRECTED,
    }
)
# An outdated CA can cause only the rest.
_REFUSALS: Final = _ANSWERS | {
    Reason.CONNECTION_FAILED,
    Reason.TLS_FAILED,
    Reason.TLS_EXPIRED,
    Reason.TLS_WRONG_HOST,
    Reason.TLS_UNTRUSTED,
}
# These are about the secret or the CA, and say nothing about the message.
_DENIALS: Final = frozenset({Reason.PROVIDER_DENIED, Reason.TLS_UNTRUSTED})
# The share of the deadline that a repeat needs. One that ran out of time would end as unknown.
_TIME_FOR_REPEAT: Final = 0.25


def rotating_provider(
    settings: AnyProvider, attachments: AttachmentSettings | None = None
) -> Provider:
    """Like ``build_provider``, for a process that keeps running."""
    build = partial(build_provider, attachments=attachments)
    return RotatingProvider(settings, build) if credentials_of(settings) else build(settings)


def _is_denial(failure: DeliveryFailure) -> bool:
    return failure.reason in _DENIALS and failure.at_provider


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
        # It differs from the current one between a reload and the next success or denial.
        self._accepted = self._current
        self._open = [self._current]
        self._building = Lock()
        # Nobody parks while holding this one.
        self._counting = threading.Lock()

    def send(self, notification: Notification, *, deadline: float, **options: Any) -> Accepted:
        ends = monotonic() + deadline
        with self._counting:
            used = self._current
            used.sends += 1
        try:
            return self._send(used, notification, deadline, options)
        except (TemporaryFailure, PermanentFailure) as failure:
            if failure.reason not in _REFUSALS or failure.code == PARTLY_ACCEPTED:
                raise
            is_denied = _is_denial(failure)
            if is_denied:
                self._withdraw(used)
            newer = self._take_newer(used, ignore_ca=failure.reason in _ANSWERS)
            other = newer or (self._take_current(used) if is_denied else None)
            if other is None:
                raise
            if ends - monotonic() < deadline * _TIME_FOR_REPEAT:
                if failure.reason is not Reason.CONNECTION_FAILED:
                    self._prefer(other)
                self._release(other)
                raise
            drop_tracebacks(failure)
            try:
                return self._send(other, notification, ends - monotonic(), options)
            except (TemporaryFailure, PermanentFailure) as second:
                # A wrong file must not hide the verdict on the message, such as an opt-out.
                if not _is_denial(second) or isinstance(failure, TemporaryFailure):
                    raise
                drop_tracebacks(second)
            raise
        except Exception as error:
            # A user's class may let its library's refusal through. That proves nothing about the
            # message, so only the next one gets other values.
            if not isinstance(error, DeliveryFailure):
                self._withdraw(used)
                self._prefer_newer(used)
            raise

    def reload(self) -> None:
        """Switches to what the files hold now. If that is denied, the accepted values return."""
        self._prefer_newer(self._current)

    def _prefer_newer(self, used: _Version) -> None:
        if newer := self._take_newer(used):
            self._prefer(newer)
            self._release(newer)

    def _send(
        self, version: _Version, notification: Notification, deadline: float, options: Any
    ) -> Accepted:
        version.used_on_loop = version.used_on_loop or on_loop()
        try:
            accepted: Accepted = version.provider.send(notification, deadline=deadline, **options)
            if version is not self._accepted:
                self._accept(version)
            return accepted
        finally:
            self._release(version)

    def _take_newer(self, used: _Version, *, ignore_ca: bool = False) -> _Version | None:
        """Returns the provider for the files' content if that differs, and counts a send for it."""
        credentials = self._credentials.newer_than(used.credentials)
        if credentials is None:
            return None
        changed = {name for name, value in credentials.items() if value != used.credentials[name]}
        if ignore_ca and changed == {"ca_file"}:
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
                except Exception as error:  # its message may quote the secret
                    log_unusable(", ".join(self._credentials.files), type(error).__name__)
                    return None
            with self._counting:
                if version is not self._newest:
                    self._newest = version
                    self._open.append(version)
                version.sends += 1
        return version

    def _take_current(self, used: _Version) -> _Version | None:
        with self._counting:
            if self._current is used:
                return None
            self._current.sends += 1
            return self._current

    def _prefer(self, version: _Version) -> None:
        with self._counting:
            if version is self._newest:
                self._current = version

    def _withdraw(self, version: _Version) -> None:
        with self._counting:
            if version is not self._current or version is self._accepted:
                return
            self._current = self._accepted
        log_unusable(", ".join(self._credentials.files), "a send with the new content failed")

    def _accept(self, version: _Version) -> None:
        with self._counting:
            # A slow send must not bring back an old one.
            if version not in (self._current, self._newest):
                return
            self._current = self._accepted = version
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
        is_needed = version.sends or version in (self._current, self._newest, self._accepted)
        return not is_needed and (on_loop() or not version.used_on_loop)

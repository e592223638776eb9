"""Gives new connections the certificate that is in its files now."""

import logging
import ssl
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from notify.config.server_certificate import ServerCertificate, read_certificate
from notify.errors import ConfigError
from notify.runtime.telemetry.logs import event, recurring
from notify.web.services import Services

log = logging.getLogger(__name__)

# In seconds.
_LOOK_EVERY: Final = 2.0
_WARN_EVERY: Final = 6 * 3600.0


class FollowedCertificate:
    """Files that cannot be used, as in the middle of a renewal, leave the last certificate in use.

    Raises ``ConfigError`` if they cannot be used at the start.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._looked_at, self._warn_at = time.monotonic(), 0.0
        self._stamp = self._stamp_of_files()
        self._current: ServerCertificate | None = None
        self._load()

    @property
    def context(self) -> ssl.SSLContext | None:
        return self._current.context if self._current else None

    def follow(self) -> None:
        if (now := time.monotonic()) < self._looked_at + _LOOK_EVERY:
            return
        self._looked_at = now
        if (stamp := self._stamp_of_files()) != self._stamp:
            try:
                self._load()
            except ConfigError as error:
                log.error("the SMTP certificate stays", extra=recurring(problem=str(error)))
            else:
                self._stamp = stamp
                log.info("SMTP certificate loaded", extra=event())
        problem = self._current and self._current.expiry_problem(datetime.now(UTC))
        if problem and now >= self._warn_at:
            self._warn_at = now + _WARN_EVERY
            log.warning("renew the SMTP certificate", extra=event(problem=problem))

    def _load(self) -> None:
        settings = self._services.settings
        self._current = read_certificate(settings.smtp, settings.directory)
        if self._current:
            expiry = self._services.metrics.smtp_certificate_expiry
            expiry.labels("smtp").set(self._current.expires.timestamp())

    def _stamp_of_files(self) -> list[object]:
        """Follows links, because certbot and Kubernetes renew a file by changing one."""
        settings, stamp = self._services.settings, list[object]()
        for name in filter(None, (settings.smtp.certificate, settings.smtp.private_key)):
            try:
                found = Path(settings.directory, name).stat()
                stamp.append((name, found.st_ino, found.st_ctime_ns, found.st_size))
            except OSError:
                stamp.append(name)
        return stamp

"""Checks of ``notify api`` on this host: whether it answers, where it listens, and its keys."""

import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import closing
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection, HTTPException
from typing import Final

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.platform import in_container
from notify.config.server_certificate import read_certificate
from notify.config.types import is_loopback
from notify.config.web import LOGIN_IS_MISSING, socket_address
from notify.errors import ConfigError
from notify.maintenance.doctor.checks import Finding, critical, fine, note, unless_fine, warning
from notify.maintenance.doctor.host import show_units
from notify.runtime.telemetry.listening import ALL_ADDRESSES

_TIMEOUT: Final = 5.0
# As in the alert NotifyApiKeyExpires.
_EXPIRY_NOTICE: Final = timedelta(days=14)


def check(settings: Settings) -> Iterator[Finding]:
    held = {}
    for name in ("api", "console"):
        shown = show_units([f"notify-{name}.socket"], "ActiveState,Listen") or ""
        if "ActiveState=active" in shown and (listen := re.search(r"Listen=(\S+)", shown)):
            held[name] = listen[1]

    address = held.get("api", settings.api.listen)
    try:
        status = _ask_health(address)
    except (OSError, HTTPException, ValueError):
        # Without keys nobody may miss it, and without its unit another host may run it.
        # Most containers run another process.
        missed = settings.api_keys and not in_container()
        finding = critical if "api" in held else warning if missed else note
        yield finding("api-answers", f"no API answers at {address}")
    else:
        finding = fine if status == 200 else critical
        yield finding("api-answers", f"{address} answers /health with {status}")
    if in_container():
        yield note("api-exposed", "not looked at: the platform decides who reaches a container")
    else:
        exposed = check_addresses(settings, held)
        yield from unless_fine("api-exposed", exposed, "only this host can connect")
    expiring = check_keys(settings.api_keys, datetime.now(UTC))
    yield from unless_fine("api-keys", expiring, "no key expires within two weeks")
    yield check_certificate(settings, datetime.now(UTC))


def _ask_health(listen: str) -> int:
    """Returns the status of ``GET /health``."""
    address = socket_address(listen)
    with closing(HTTPConnection("localhost")) as connection:
        if isinstance(address, str):
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(_TIMEOUT)
            connection.sock.connect(address)
        else:
            # None tries the loopback address of each family.
            host = None if address[0] == ALL_ADDRESSES else address[0]
            connection.sock = socket.create_connection((host, address[1]), _TIMEOUT)
        connection.request("GET", "/health")
        with connection.getresponse() as response:
            return response.status


def check_addresses(settings: Settings, held: Mapping[str, str]) -> Iterator[Finding]:
    """Warns if the API or the console is exposed, or its ``listen`` setting is not used.

    ``held`` has the addresses of the sockets that systemd holds, for "api" and "console".
    """
    for name, section in (("api", settings.api), ("console", settings.console)):
        listen = held.get(name, section.listen)
        if "listen" in section.model_fields_set and listen != section.listen:
            yield warning(
                "api-exposed", f"{name}.listen: is not used; notify-{name}.socket has {listen}"
            )
        if listen and not listen.startswith("/") and not is_loopback(listen.rpartition(":")[0]):
            advice = "listen only on this host, behind a proxy"
            yield warning(
                "api-exposed", f"{name}: other hosts reach {listen} without TLS; {advice}"
            )
    smtp = settings.smtp
    if smtp.without_tls and not smtp.is_local:
        yield warning("api-exposed", f"smtp: other hosts may log in at {smtp.listen} without TLS")
    listen = held.get("console", settings.console.listen)
    if listen and settings.console.login is None:
        yield warning("api-exposed", f"the console is closed: console.login {LOGIN_IS_MISSING}")
    elif held and listen and not listen.startswith("/") and settings.console.login == "none":
        yield warning("api-exposed", 'console.login: is "none"; each account here is an operator')


def check_certificate(settings: Settings, now: datetime) -> Finding:
    """Other hosts of the site may share the configuration, but not the files."""
    try:
        certificate = read_certificate(settings.smtp, settings.directory)
    except ConfigError as error:
        return warning("smtp-certificate", error.problems[0])
    if certificate is None:
        return fine("smtp-certificate", "none is set")
    if problem := certificate.expiry_problem(now):
        return (critical if now >= certificate.expires else warning)("smtp-certificate", problem)
    return fine("smtp-certificate", f"it is valid until {certificate.expires:%Y-%m-%d}")


def check_keys(keys: Mapping[str, ApiKey], now: datetime) -> Iterator[Finding]:
    for id, key in keys.items():
        if key.expired(now + _EXPIRY_NOTICE):
            tense = "expired" if key.expired(now) else "expires"
            yield warning("api-keys", f"key {id} of {key.name}: {tense} on {key.expires:%Y-%m-%d}")

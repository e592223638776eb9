"""``[api]``, ``[smtp]`` and ``[console]`` in ``notify.toml``: what ``notify api`` serves."""

import os
import re
from typing import Annotated, Final, Literal, get_args

from pydantic import AfterValidator, Field

from notify.config import zonenames
from notify.config.types import Networks, Strict, Whole
from notify.errors import ConfigError

Role = Literal["viewer", "support", "operator"]
ROLES: Final[tuple[Role, ...]] = get_args(Role)
"""Each role includes those before it."""
LOOPBACK: Final = re.compile(r"(localhost|127(\.[0-9]{1,3}){3}|\[::1\])(:[0-9]+)?", re.IGNORECASE)
"""A host, perhaps with a port, that can only be this machine."""
_HEADER_NAME: Final = r"^[A-Za-z0-9-]+$"
_HOST_AND_PORT: Final = re.compile(r"(?:\[([0-9a-fA-F:.]+)\]|([A-Za-z0-9.-]+)):([0-9]{1,5})")


def socket_address(listen: str) -> str | tuple[str, int]:
    """Returns the path of a Unix socket, or a host and a port. Raises ``ValueError``."""
    if listen.startswith("/"):
        return listen
    match = _HOST_AND_PORT.fullmatch(listen)
    if not match or not 0 < int(match[3]) < 65536:
        raise ValueError("must be HOST:PORT, or the absolute path of a Unix socket")
    return match[1] or match[2], int(match[3])


def _check_listen(listen: str) -> str:
    socket_address(listen)
    return listen


def _check_zone(name: str) -> str:
    return zonenames.zone(name).key


Listen = Annotated[str, AfterValidator(_check_listen)]


class ApiSettings(Strict):
    """The HTTP API, which also takes the providers' receipts."""

    listen: Listen = "127.0.0.1:8460"
    """HOST:PORT, or the path of a Unix socket. A socket passed by systemd takes precedence. Notify
    does not terminate TLS, so use a reverse proxy for other hosts."""
    fairness: bool = True
    """Whether the rest of a burst goes to the bulk queues while its application, or its tenant, has
    a backlog in the normal ones. Other senders then do not wait for it. A broadcast counts as its
    audience. The beat and the workers of `person` also read this setting, when they start."""
    max_schedules: Whole = Field(default=100_000, ge=0)
    """How many recurring schedules each application may store, including paused and ended ones."""


class SmtpSettings(Strict):
    """Submission by SMTP, which "notify api" serves. The password is an API key."""

    listen: Listen | None = None
    """HOST:PORT for SMTP with STARTTLS, usually port 587. If this and listen_tls are unset, and
    systemd passes no socket, SMTP is disabled."""
    listen_tls: Listen | None = None
    """HOST:PORT for SMTP with implicit TLS, usually port 465. It needs a certificate."""
    certificate: str | None = Field(default=None, min_length=1)
    """The path of the certificate and its chain, in PEM. A renewed one is used without a restart.
    With a certificate, a login needs TLS."""
    private_key: str | None = Field(default=None, min_length=1)
    """The path of the private key, in PEM, unless it is in the certificate's file."""
    without_tls: bool = False
    """Whether a login without TLS is allowed although listen is not on loopback, or although there
    is a certificate. Keys then travel in clear text, so use it only on a container network."""

    @property
    def is_on(self) -> bool:
        return bool(self.listen or self.listen_tls)

    @property
    def is_local(self) -> bool:
        """Whether only this host can reach ``listen``."""
        listen = self.listen
        return not listen or listen.startswith("/") or bool(LOOPBACK.fullmatch(listen))

    def check_tls(self) -> None:
        """Raises ``ConfigError`` if an address needs a certificate, and has none."""
        if self.certificate:
            return
        if self.listen_tls or self.private_key:
            name = "listen_tls" if self.listen_tls else "private_key"
            raise ConfigError([f"smtp.{name}: needs smtp.certificate"])
        if not (self.is_local or self.without_tls):
            problem = "beyond loopback, keys would travel in clear text. Set smtp.certificate"
            raise ConfigError([f"smtp.listen: {problem} or, on a container network, without_tls"])


LOGIN_IS_MISSING: Final = (
    'must be set to "users" or "proxy", or to "none" if every local account may be an operator'
)


class ConsoleSettings(Strict):
    """The console for support and operators."""

    listen: Listen | None = None
    """HOST:PORT, or the path of a Unix socket. If this is unset, the console is disabled. It has
    its own address so that a proxy that exposes the API does not also expose the console."""
    zone: Annotated[str, AfterValidator(_check_zone)] = "UTC"
    """The time zone in which the console shows and reads times, such as "Europe/Berlin"."""
    login: Literal["none", "users", "proxy"] | None = None
    """The console shows nothing until this is set; "notify up" sets none unless you set it.
    none: anyone who can connect is an operator (loopback or a Unix socket only). users: the
    users of "notify console-user". proxy: users whom a proxy has authenticated and names in its
    headers."""
    trusted_proxies: Networks = ()
    """The addresses from which the proxy's headers are trusted. A Unix socket needs none."""
    user_header: str = Field(default="X-Forwarded-User", pattern=_HEADER_NAME)
    """The proxy's header with the user's name."""
    groups_header: str = Field(default="X-Forwarded-Groups", pattern=_HEADER_NAME)
    """The proxy's header with the user's groups, separated by commas."""
    groups: dict[str, Role] = Field(default_factory=dict)
    """The role of each group: viewer, support or operator. The group "*" is every user."""
    drafts: bool = False
    """Whether operators can try changes to a template on its page, and download them as a patch.
    "notify up" sets this to true unless you set it."""

    def check_login(self, *, is_required: bool = False) -> None:
        """Raises ``ConfigError`` if the login does not fit the address, or is missing although it
        ``is_required``.

        This is no validator, because a socket from systemd is known only to ``notify api``.
        """
        port = self.listen if self.listen and not self.listen.startswith("/") else None
        if is_required and self.listen and self.login is None:
            key, problem = "login", LOGIN_IS_MISSING
        elif self.login == "none" and port and not LOOPBACK.fullmatch(port):
            key = "login"
            problem = f'must be "users" or "proxy", since other machines can reach {port}'
        elif self.login == "proxy" and port and not self.trusted_proxies:
            key = "trusted_proxies"
            problem = "must have the proxy's address, except on a Unix socket"
        elif self.login == "proxy" and not self.groups:
            key = "groups"
            problem = "must give a role to at least one of the proxy's groups"
        else:
            return
        if os.environ.get("NOTIFY_CONSOLE_LISTEN"):
            problem += f"; its variable is NOTIFY_CONSOLE_{key.upper()}"
        raise ConfigError([f"notify.toml: console.{key}: {problem}"])

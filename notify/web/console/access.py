"""Who asks, and what they may do.

Each handler takes a ``Viewer``, ``Support`` or ``Operator``: the user, who has at least that role.
``console.login`` says how users are known.
"""

from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Annotated, Final

from fastapi import Depends, HTTPException, Request
from fastapi.concurrency import run_in_threadpool

from notify.config.web import LOOPBACK, ROLES, ConsoleSettings, Role
from notify.errors import LedgerUnavailable
from notify.web.console.login import logged_in
from notify.web.console.pages import url, with_query
from notify.web.console.submissions import admit
from notify.web.services import Services, ServicesDep

_PROXY_HEADERS: Final = ("forwarded", "x-forwarded-", "x-real-ip", "via")
# The longest name that Redis stores with a provider's mode or a suppression.
_MAX_NAME: Final = 64


@dataclass(frozen=True, kw_only=True, slots=True)
class User:
    name: str
    role: Role

    def may(self, role: Role) -> bool:
        """Whether the user has this role or a higher one."""
        return ROLES.index(self.role) >= ROLES.index(role)


@dataclass(frozen=True, slots=True)
class Requires:
    """A dependency that returns the user, refuses them, or sends them to the login.

    Every change needs more than the viewer's role, so this is also where a repeated form ends.
    """

    role: Role

    async def __call__(self, request: Request, services: ServicesDep) -> User:
        user = await run_in_threadpool(self._user, request, services)
        if self.role != "viewer":
            await admit(request)
        return user

    def _user(self, request: Request, services: Services) -> User:
        console = services.settings.console
        if console.login == "none":
            user = _local_user(request)
        elif console.login == "proxy":
            user = _proxy_user(request, console)
        elif found := logged_in(request, services):
            user = User(name=found[0], role=found[1])
        else:
            wanted = with_query(request) if request.method == "GET" else None
            raise HTTPException(303, "Log in first.", {"Location": url("/login", next=wanted)})
        request.state.user = user
        if not user.may(self.role):
            raise HTTPException(403, f"This needs the {self.role} role; you are {user.role}.")
        with suppress(LedgerUnavailable):  # for the banners on every page
            request.state.is_held = services.stores.ledger.restore.state().waiting
            request.state.is_archive_restored = services.stores.archivers.read().is_archive_restored
        return user


Viewer = Annotated[User, Depends(Requires("viewer"))]
Support = Annotated[User, Depends(Requires("support"))]
Operator = Annotated[User, Depends(Requires("operator"))]


def _local_user(request: Request) -> User:
    """Without a login, a request must come straight from a browser on this machine.

    A web site can point its own name at 127.0.0.1 (DNS rebinding), but that name is then the Host.
    A proxy shows itself by its headers or, like an nginx that adds none, by speaking HTTP/1.0.
    """
    if (
        not LOOPBACK.fullmatch(request.headers.get("host", ""))
        or any(name.startswith(_PROXY_HEADERS) for name in request.headers)
        or request.scope["http_version"] == "1.0"
    ):
        raise HTTPException(
            403,
            "This console has no login, so it works only on localhost and not through a proxy."
            " An operator can set console.login in notify.toml.",
        )
    return User(name="local", role="operator")


def _proxy_user(request: Request, console: ConsoleSettings) -> User:
    """The user whom the proxy names, with the highest role that one of their groups has."""
    if not (console.listen or "").startswith("/"):
        peer = ip_address(request.client.host) if request.client else None
        peer = getattr(peer, "ipv4_mapped", None) or peer
        if peer is None or not any(peer in network for network in console.trusted_proxies):
            raise HTTPException(403, "This request did not come through a trusted proxy.")
    # A header that is there twice may be the browser's own, to which the proxy has added.
    names, groups = (
        [value.encode("latin-1").decode(errors="replace") for value in request.headers.getlist(key)]
        for key in (console.user_header, console.groups_header)
    )
    if len(names) != 1 or len(groups) > 1 or not names[0] or not names[0].isprintable():
        expected = f"{console.user_header} and {console.groups_header}"
        raise HTTPException(403, f"The proxy must send {expected}, each once.")
    given = {console.groups.get(group.strip()) for group in ["*", *"".join(groups).split(",")]}
    roles = [role for role in ROLES if role in given]
    if not roles:
        raise HTTPException(403, "None of your groups has a role here. Ask an operator for one.")
    return User(name=names[0][:_MAX_NAME], role=roles[-1])

"""Sends to a tenant's endpoint, with the URL and the secrets that it has at this attempt."""

import socket
import time
from contextlib import suppress
from dataclasses import dataclass, field

from notify.config.providers import EndpointProvider
from notify.config.types import is_loopback
from notify.core.directory.endpoint_headers import origin_of
from notify.core.directory.endpoints import SIGNED, Credentials, chat_text
from notify.core.notification import Notification
from notify.core.outcomes import Accepted
from notify.providers.http.addresses import AddressForbidden, AddressPolicy
from notify.providers.http_provider import HttpProvider
from notify.providers.rotating import RotatingProvider


@dataclass(frozen=True, slots=True)
class BoundEndpoint:
    """The provider of one attempt."""

    name: str
    http: RotatingProvider
    is_chat: bool
    credentials: Credentials = field(repr=False)
    parks_on_loop = True

    def send(self, notification: Notification, *, deadline: float) -> Accepted:
        outgoing = notification.redirected(self.credentials.url)
        if self.is_chat:
            outgoing = outgoing.evolve(data=None, body=chat_text(notification.data))
        keys = self.credentials.signing_keys(time.time())
        return self.http.send(
            outgoing, deadline=deadline, keys=keys, headers=self.credentials.headers
        )


class EndpointSender:
    """Has one HTTP client for each profile and list of success codes. Thread-safe."""

    def __init__(self, settings: EndpointProvider) -> None:
        self._settings = settings
        self._clients: dict[tuple[str, tuple[int, ...]], RotatingProvider] = {}

    def bind(
        self, profile: str, credentials: Credentials, success_codes: tuple[int, ...] = ()
    ) -> BoundEndpoint:
        if (key := (profile, success_codes)) not in self._clients:
            self._clients[key] = RotatingProvider(self._settings.with_profile(*key), HttpProvider)
        client = self._clients[key]
        return BoundEndpoint(self._settings.name, client, profile != SIGNED, credentials)


def check_address(url: str, settings: EndpointProvider) -> None:
    """Raises ``AddressForbidden`` if an attempt would be refused now. It blocks for a DNS lookup.

    A name that does not resolve yet passes, because each attempt checks it again.
    """
    scheme, host, port = origin_of(url)
    if scheme not in settings.schemes:
        raise AddressForbidden(f"must begin with {' or '.join(settings.schemes)}")
    if settings.sandbox and not is_loopback(host):
        return
    address_policy = AddressPolicy.of(settings)
    if address_policy.leaves_to_proxy(url):
        return
    if settings.proxy and scheme == "http":
        raise AddressForbidden("must begin with https, because webhooks go through a proxy")
    ports = " or ".join(map(str, settings.ports))
    refusal = AddressForbidden(f"webhooks go only to public addresses, on port {ports}")
    if port not in settings.ports and not settings.allow:
        raise refusal
    try:
        with suppress(OSError, UnicodeError):
            for *_, address in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
                address_policy.check(str(address[0]), port)
    except AddressForbidden:
        raise refusal from None

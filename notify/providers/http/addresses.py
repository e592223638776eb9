"""Protects against server-side request forgery: which addresses a webhook may reach. Pure.

We keep our own table of ranges, because ``ipaddress.is_global`` differs between versions of Python.
It follows IANA's registries of special-purpose addresses (RFC 6890) and of IPv6 address space, of
which only 2000::/3 is assigned to the public internet.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final, Self

from notify.config.providers import ProfileProvider
from notify.config.proxy_hosts import HOST_NAME, is_listed

Network = IPv4Network | IPv6Network

# The start of a URL in which libcurl, a proxy and we can only see the same host.
_PLAIN_ORIGIN: Final = re.compile(
    rf"(?P<scheme>https?)://(?:[\w.~%!$&'()*+,;=:-]*@)?(?P<host>{HOST_NAME})\.?"
    r"(?::(?P<port>[0-9]{1,5}))?(?:[/?]|\Z)",
    re.ASCII | re.IGNORECASE,
)
_PUBLIC_V6: Final = IPv6Network("2000::/3")
# Whatever is outside 2000::/3 is refused, among it ::/96 and ::ffff:0:0/96 (IPv4 in IPv6),
# 64:ff9b::/96 and 64:ff9b:1::/48 (NAT64), 100::/64, fc00::/7, fe80::/10, fec0::/10, ff00::/8.
FORBIDDEN: Final[tuple[Network, ...]] = tuple(
    ip_network(text)
    for text in (
        "0.0.0.0/8",  # this network
        "10.0.0.0/8",  # private
        "100.64.0.0/10",  # shared by carriers (CGNAT); 100.100.100.200 is a metadata service
        "127.0.0.0/8",  # loopback
        "168.63.129.16/32",  # public by number, but Azure answers it inside each machine
        "169.254.0.0/16",  # link-local; 169.254.169.254 is the metadata service of most clouds
        "172.16.0.0/12",  # private
        "192.0.0.0/24",  # protocol assignments; 192.0.0.192 is a metadata service
        "192.0.2.0/24",  # documentation
        "192.31.196.0/24",  # AS112
        "192.52.193.0/24",  # AMT relays
        "192.88.99.0/24",  # 6to4 relays
        "192.168.0.0/16",  # private
        "192.175.48.0/24",  # AS112
        "198.18.0.0/15",  # benchmarks
        "198.51.100.0/24",  # documentation
        "203.0.113.0/24",  # documentation
        "224.0.0.0/4",  # multicast
        "240.0.0.0/4",  # reserved, and broadcast
        "2001::/23",  # protocol assignments: Teredo, ORCHID, benchmarks
        "2001:db8::/32",  # documentation
        "2002::/16",  # 6to4: carries an IPv4 address
        "2620:4f:8000::/48",  # AS112
        "3fff::/20",  # documentation
    )
)


class AddressForbidden(Exception):
    """The target is not allowed. The message gives the reason, but neither host nor address."""


@dataclass(frozen=True, kw_only=True, slots=True)
class AddressPolicy:
    """Permits public addresses on ``ports``, and the networks in ``allow`` on any port."""

    allow: tuple[Network, ...] = ()
    ports: tuple[int, ...] = (80, 443)
    schemes: tuple[str, ...] = ("https", "http")
    proxy_hosts: tuple[str, ...] = ()

    @classmethod
    def of(cls, settings: ProfileProvider) -> Self:
        return cls(
            allow=settings.allow,
            ports=settings.ports,
            schemes=settings.schemes,
            proxy_hosts=settings.proxy_hosts if settings.proxy else (),
        )

    def leaves_to_proxy(self, url: str) -> bool:
        """Whether the proxy gets the host by name. Raises ``AddressForbidden`` for its port."""
        origin = _PLAIN_ORIGIN.match(url)
        if origin is None or not is_listed(origin["host"].lower(), self.proxy_hosts):
            return False
        default_port = 443 if origin["scheme"].lower() == "https" else 80
        if int(origin["port"] or default_port) not in self.ports:
            raise AddressForbidden("port not allowed")
        return True

    def check(self, address: str, port: int) -> None:
        """Raises ``AddressForbidden`` unless this address may be connected to."""
        parsed = _parse(address)
        if parsed is not None and _within(parsed, self.allow):
            return
        if parsed is None or not is_public(parsed):
            raise AddressForbidden("address not allowed")
        if port not in self.ports:
            raise AddressForbidden("port not allowed")


def is_public(address: IPv4Address | IPv6Address) -> bool:
    """Whether this is a unicast address on the public internet."""
    if isinstance(address, IPv6Address) and address not in _PUBLIC_V6:
        return False
    return not _within(address, FORBIDDEN)


def _within(address: IPv4Address | IPv6Address, networks: Iterable[Network]) -> bool:
    # An address is never within a network of the other version: an IPv4 address that is
    # written as IPv6 is not allowed by a network of IPv4.
    return any(address in network for network in networks)


def _parse(text: str) -> IPv4Address | IPv6Address | None:
    """Parses an IP address, ignoring its zone; None if the text is not one."""
    try:
        return ip_address(text.partition("%")[0])
    except ValueError:
        return None

"""Hosts that a proxy gets by name, and what its refusals mean."""

import socket

import pytest
from pydantic import SecretStr

from notify.config.callbacks import CallbackSettings
from notify.config.providers import EndpointProvider
from notify.core.directory.endpoints import new_secret
from notify.core.placeholders import callback_host
from notify.providers import build_provider
from notify.providers.http.addresses import AddressForbidden, AddressPolicy
from notify.providers.webhooks.endpoints import check_address
from tests.support.providers.name_lookups import Resolver
from tests.support.providers.peers import OK, Peer, answering
from tests.support.providers.proxies import Proxying
from tests.support.providers.values import failure, hook, hook_settings

LISTED = ("hooks.test", "*.chat.test")


def through(peer, **changes):
    return hook_settings(proxy=f"http://127.0.0.1:{peer.port}", proxy_hosts=LISTED, **changes)


def refusing(status):
    return Proxying(0, refuse=b"HTTP/1.1 %d No\r\nConnection: close\r\n\r\n" % status)


def targets(proxy):
    return [each.split()[1].decode() for each in proxy.heard]


@pytest.mark.parametrize(("scheme", "target"), [("https", "hooks.test:443"), ("http", None)])
def test_a_listed_host_needs_no_address(server_tls, ca_file, scheme, target):
    url = f"{scheme}://hooks.test/x"
    with (
        Peer(answering(OK), target and server_tls) as server,
        Peer(proxy := Proxying(server.port)) as peer,
    ):
        receipt = build_provider(through(peer, ca_file=ca_file)).send(hook(url), deadline=30)
    assert (receipt.code, targets(proxy)) == ("200", [target or url])


def test_other_hosts_keep_the_address_check(monkeypatch):
    Resolver(monkeypatch, ["127.0.0.1"])
    with Peer(proxy := refusing(403)) as peer:
        provider = build_provider(through(peer))
        for host in ("other.test", "a.chat.test", "chat.test"):
            failure(provider, hook(f"https://{host}/"), 30)
        strict = build_provider(through(peer, allow=()))
        for url in ("https://other.test/", "http://other.test/", "https://hooks.test:8443/"):
            assert failure(strict, hook(url), 30).reason == "address_forbidden"
    assert targets(proxy) == ["127.0.0.1:443", "a.chat.test:443", "127.0.0.1:443"]


@pytest.mark.parametrize(
    ("origin", "listed"),
    [
        ("HOOKS.test.", True),
        ("user:p%40ss@hooks.test:443", True),
        ("a.b.chat.test", True),
        ("a.hooks.test", False),
        ("mychat.test", False),
        ("hooks.test.other.test", False),
        ("hooks.test@other.test", False),
        ("hooks.test:443@other.test", False),
        ("other.test\\@hooks.test", False),
        ("other.test%2f.chat.test", False),
        ("other.test?@hooks.test", False),
    ],
)
def test_which_urls_have_a_listed_host(origin, listed):
    assert AddressPolicy(proxy_hosts=LISTED).leaves_to_proxy(f"https://{origin}/x") is listed


@pytest.mark.parametrize("host", ["*", "", "127.0.0.1", "*.1", "::1", "https://a.test", "a.test:1"])
def test_only_names_can_be_listed(host):
    with pytest.raises(ValueError, match="must be a host name"):
        hook_settings(proxy="http://proxy.test", proxy_hosts=[host])


def test_the_list_needs_a_proxy():
    with pytest.raises(ValueError, match="proxy_hosts: needs proxy"):
        hook_settings(proxy_hosts=LISTED)
    switched_off = hook_settings(proxy="", proxy_hosts=LISTED)
    assert not AddressPolicy.of(switched_off).leaves_to_proxy("https://hooks.test/")


@pytest.mark.parametrize(
    ("url", "status", "remedy"),
    [
        ("https://127.0.0.1/", 403, "list this one in proxy_hosts"),
        ("https://hooks.test/", 403, "must allow this host"),
        ("https://hooks.test/", 407, "user and password"),
        ("http://hooks.test/", 407, "user and password"),
    ],
)
def test_a_proxys_refusal_is_not_blamed_on_the_account(url, status, remedy):
    with Peer(refusing(status)) as peer:
        error = failure(build_provider(through(peer)), hook(url), 30)
    assert (error.kind, error.reason) == ("temporary", "connection_failed")
    assert error.code == f"proxy_{status}"
    assert remedy in error.detail


def test_tenants_endpoints_share_the_list(monkeypatch):
    with Peer(proxy := refusing(403)) as peer:
        settings = EndpointProvider.beside([through(peer, allow=())], None)
        failure(build_provider(settings.with_profile("plain")), hook("https://hooks.test/"), 30)
    assert targets(proxy) == ["hooks.test:443"]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [(("127.0.0.1", 443),)])
    check_address("https://hooks.test/", settings)
    with pytest.raises(AddressForbidden):
        check_address("https://other.test/", settings)


def test_a_callback_goes_by_name_without_a_list():
    with Peer(proxy := refusing(403)) as peer:
        secret = SecretStr(new_secret())
        callback = CallbackSettings(url="https://shop.test/", secret_file=secret, proxy=peer.url)
        event = hook(f"https://{callback_host('shop')}/")
        failure(build_provider(callback.provider("shop")), event, 30)
    assert targets(proxy) == ["shop.test:443"]

"""What a client that runs for months must let go of: old connections, and failed requests."""

import gc
import sys
import time
from contextlib import suppress
from functools import partial

import pytest

from notify.core.outcomes import DeliveryFailure
from notify.providers.http import client as http
from notify.providers.http.addresses import AddressPolicy
from tests.support.looping import results
from tests.support.providers.peers import OK, Peer, answering, reading
from tests.support.providers.values import hook_settings
from tests.support.waiting import eventually


@pytest.fixture(params=["thread", "greenlet"])
def run(request, loop):
    gc.disable()
    yield (lambda call: call()) if request.param == "thread" else partial(results, loop)
    gc.enable()


@pytest.mark.parametrize(("max_idle", "lifetime"), [(60, 300), (21_600, 21_600)])
def test_connections_are_replaced_after_their_lifetime_and_closed(
    run, monkeypatch, open_files, max_idle, lifetime
):
    skipped = 0
    monkeypatch.setattr(http, "monotonic", lambda: time.monotonic() + skipped)
    with Peer(answering(OK, OK, OK)) as peer:
        send = partial(http.HttpClient(max_idle=max_idle).send, http.Request(url=peer.url), 30)
        run(send)
        skipped += lifetime - 60
        run(send)
        assert peer.connections == 1
        before = open_files()
        for _ in range(5):
            skipped += lifetime
            run(send)
        assert peer.connections == 6
        eventually(lambda: open_files() <= before, "the old connections are closed")


@pytest.mark.parametrize("serve", [reading, answering(b"HTTP/1.1 403 No\r\n\r\n")])
@pytest.mark.parametrize("allowed", [True, False])
@pytest.mark.parametrize("proxied", [True, False])
def test_nothing_holds_the_body_of_a_failed_request(run, serve, allowed, proxied):
    def send():
        url = peer.url.replace("http:", "https:") if proxied else peer.url
        with suppress(DeliveryFailure):
            client.send(http.Request(url=url, body=body), 0.5)

    body = bytes(1000)
    references = sys.getrefcount(body)
    with Peer(serve) as peer:
        address_policy = AddressPolicy.of(hook_settings()) if allowed else AddressPolicy()
        client = http.HttpClient(address_policy=address_policy, proxy=peer.url if proxied else None)
        run(send)
    remaining = sys.getrefcount(body)
    assert remaining == references

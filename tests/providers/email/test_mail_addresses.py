"""Where a mail server's name leads: to nobody, to several addresses, or on and on."""

import socket
import threading
from collections.abc import Iterator
from time import monotonic
from typing import Any

import pytest

from notify.core.outcomes import Reason, TemporaryFailure
from notify.providers import build_provider
from tests.support.plugins.budgets import check_budget
from tests.support.providers.mail_peers import mail_server
from tests.support.providers.peers import Peer, blackhole
from tests.support.providers.values import failure, kind, mail, mail_settings

pytestmark = pytest.mark.essential

STREAM = socket.AF_INET, socket.SOCK_STREAM, 0, ""


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """What every name leads to."""
    found: list[Any] = []
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    return found


@pytest.fixture
def silent() -> Iterator[Any]:
    with blackhole() as port:
        yield *STREAM, ("127.0.0.1", port)


def test_one_that_does_not_answer_leaves_time_for_the_next(
    resolver: list[Any], silent: Any
) -> None:
    with Peer(mail_server()) as peer:
        resolver += [silent, (*STREAM, ("127.0.0.1", peer.port))]
        provider = build_provider(mail_settings(25, host="two-addresses.example"))
        assert provider.send(mail(), deadline=3).code == "250"


@pytest.mark.budgeted
def test_thousands_of_addresses_end_at_the_deadline_too(resolver: list[Any], silent: Any) -> None:
    resolver += [silent] * 4000
    provider = build_provider(mail_settings(25, host="many.example"))
    started = monotonic()
    error = failure(provider, mail(), deadline=0.5)
    assert kind(error) == (TemporaryFailure, Reason.CONNECTION_FAILED)
    check_budget(monotonic() - started, 3)


@pytest.mark.budgeted
def test_a_lookup_that_hangs_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    release = threading.Event()

    def hang(*_: object, **__: object) -> list[Any]:
        release.wait(60)
        raise socket.gaierror

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    provider = build_provider(mail_settings(25, host="slow.example"))
    started = monotonic()
    error = failure(provider, mail(), deadline=0.5)
    release.set()
    assert kind(error) == (TemporaryFailure, Reason.CONNECTION_FAILED)
    check_budget(monotonic() - started, 3)


@pytest.mark.parametrize("host", ["nonexistent.invalid", "a" * 64 + ".example", "a..b.example"])
def test_a_name_that_leads_nowhere(host: str) -> None:
    error = failure(build_provider(mail_settings(25, host=host)), mail(), deadline=5)
    assert kind(error) == (TemporaryFailure, Reason.CONNECTION_FAILED)

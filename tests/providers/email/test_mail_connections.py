"""Connections to a mail server: TLS, login, reuse and failures."""

import base64
import gc
import hmac
import os
import ssl
import threading
from collections.abc import Callable
from pathlib import Path
from time import monotonic
from typing import Any

import pytest
from pydantic import SecretStr

from notify.core.outcomes import PermanentFailure, Reason, TemporaryFailure, UnknownOutcome
from notify.errors import ConfigError
from notify.providers import Provider, build_provider
from notify.providers.email import smtp
from notify.testing.sandbox import Sandbox
from tests.support.plugins.budgets import check_budget
from tests.support.ports import refused_port
from tests.support.providers.mail_peers import mail_server, say_nothing
from tests.support.providers.peers import Peer
from tests.support.providers.values import ADDRESS, failure, kind, mail, mail_settings
from tests.support.waiting import eventually

AUTH = {"EHLO": b"250-peer\r\n250 AUTH PLAIN LOGIN\r\n"}


def test_a_connection_is_used_again() -> None:
    heard: list[bytes] = []
    with Peer(mail_server(heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(3):
            assert provider.send(mail(), deadline=2).provider_id == "4ABC12"
        assert peer.connections == 1
    assert heard.count(b"rset\r\n") == 2


def test_a_refusal_does_not_cost_the_connection_but_421_does() -> None:
    replies = iter([b"550 no\r\n", b"421 busy\r\n", b"421 busy\r\n", b"250 ok\r\n"])
    with Peer(mail_server({"RCPT": lambda _: next(replies)})) as peer:
        provider = build_provider(mail_settings(peer.port))
        assert failure(provider, mail()).reason is Reason.RECIPIENT_REFUSED
        assert failure(provider, mail()).reason is Reason.PROVIDER_BUSY
        assert peer.connections == 2
        provider.send(mail(), deadline=2)
        assert peer.connections == 3


def test_a_connection_that_rests_is_not_cut_off_by_the_deadline_of_before() -> None:
    """Another thread may be using it by then."""
    with Peer(mail_server()) as peer:
        provider = build_provider(mail_settings(peer.port))
        ends = monotonic() + 1
        provider.send(mail(), deadline=1)
        eventually(lambda: monotonic() > ends + 0.1, "the deadline has passed")
        provider.send(mail(), deadline=1)
        assert peer.connections == 1


@pytest.mark.parametrize("limit", ["providers.email.smtp.MAX_IDLE", "core.time.lifetimes.LIFETIME"])
def test_an_idle_or_old_connection_is_replaced(monkeypatch: pytest.MonkeyPatch, limit: str) -> None:
    monkeypatch.setattr(f"notify.{limit}", 0.0)
    with Peer(mail_server()) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(2):
            provider.send(mail(), deadline=2)
        assert peer.connections == 2


def test_addresses_outside_ascii_need_a_server_that_takes_them(
    mails: Provider, sandbox: Sandbox
) -> None:
    recipient = "jlópez@bücher.example"
    mails.send(mail(recipient=recipient), deadline=2)
    assert sandbox.received()[0].recipient == "jlópez@xn--bcher-kva.example"
    mails.send(mail(), deadline=2)
    with Peer(mail_server()) as peer:
        error = failure(build_provider(mail_settings(peer.port)), mail(recipient=recipient))
    assert kind(error) == (PermanentFailure, Reason.RECIPIENT_REFUSED)


def test_old_servers_know_only_helo() -> None:
    heard: list[bytes] = []
    with Peer(mail_server({"EHLO": b"502 what?\r\n"}, heard=heard)) as peer:
        build_provider(mail_settings(peer.port)).send(mail(), deadline=2)
    assert b"MAIL FROM:<notify@example.org>\r\n" in heard


@pytest.mark.parametrize("security", ["starttls", "tls"])
def test_tls(security: str, server_tls: ssl.SSLContext, certificate: tuple[Path, Path]) -> None:
    replies = {"EHLO": b"250-peer\r\n250 STARTTLS\r\n"}
    implicit = security == "tls"
    serve = mail_server(replies, tls=None if implicit else server_tls)
    with Peer(serve, server_tls if implicit else None) as peer:
        wary = build_provider(mail_settings(peer.port, security=security))
        trusting = build_provider(
            mail_settings(peer.port, security=security, ca_file=str(certificate[0]))
        )
        for _ in range(2):
            assert trusting.send(mail(), deadline=2).provider_id == "4ABC12"
        assert peer.connections == 1
        assert kind(failure(wary, mail())) == (TemporaryFailure, Reason.TLS_UNTRUSTED)


@pytest.mark.budgeted
@pytest.mark.parametrize("security", ["starttls", "tls"])
def test_the_deadline_holds_over_tls(
    security: str, server_tls: ssl.SSLContext, certificate: tuple[Path, Path]
) -> None:
    replies: dict[str, Any] = {"EHLO": b"250-peer\r\n250 STARTTLS\r\n", ".": say_nothing}
    implicit = security == "tls"
    serve = mail_server(replies, tls=None if implicit else server_tls)
    started = monotonic()
    with Peer(serve, server_tls if implicit else None) as peer:
        settings = mail_settings(peer.port, security=security, ca_file=str(certificate[0]))
        error = failure(build_provider(settings), mail(), deadline=0.5)
    assert kind(error) == (UnknownOutcome, Reason.DEADLINE_PASSED)
    check_budget(monotonic() - started, 2)


@pytest.mark.parametrize(
    "replies",
    [
        {},
        {"EHLO": b"250-peer\r\n250 STARTTLS\r\n", "STAR": b"454 4.7.0 later\r\n"},
        {"EHLO": b"250-peer\r\n250 STARTTLS\r\n", "STAR": b"250 fine, go on in the clear\r\n"},
        {"EHLO": b"250-peer\r\n250 STARTTLS\r\n", "STAR": b"220 go\r\nnonsense\r\n"},
        {"EHLO": b"250-peer\r\n250 STARTTLS\r\n", "STAR": b""},
    ],
)
def test_starttls_that_does_not_work(replies: dict[str, bytes]) -> None:
    heard: list[bytes] = []
    with Peer(mail_server(replies, heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port, security="starttls"))
        error = failure(provider, mail(), deadline=0.5)
    assert type(error) is TemporaryFailure
    assert error.reason in (Reason.TLS_FAILED, Reason.CONNECTION_FAILED)
    assert not [line for line in heard if line.startswith(b"MAIL")]


def test_login() -> None:
    heard: list[bytes] = []
    login = {"username": "notify", "password_file": SecretStr("secret")}
    with Peer(mail_server(AUTH, heard=heard)) as peer:
        build_provider(mail_settings(peer.port, **login)).send(mail(), deadline=2)
    assert b"AUTH PLAIN " + base64.b64encode(b"\0notify\0secret") + b"\r\n" in heard


@pytest.mark.parametrize("mechanism", ["PLAIN", "LOGIN", "CRAM-MD5"])
def test_login_in_utf_8(mechanism: str) -> None:
    heard: list[bytes] = []
    user, password = "jürgen", "pässwort p@ss#w%rd$/,x:&{y}?"
    login = {"username": user, "password_file": SecretStr(password)}
    # Each answer to a challenge is a command that the server does not know: it welcomes it.
    challenge = b"334 " + base64.b64encode(b"<1@peer>") + b"\r\n"
    plain = mechanism == "PLAIN"
    replies = {
        "EHLO": f"250-peer\r\n250 AUTH {mechanism}\r\n".encode(),
        "AUTH": b"235 welcome\r\n" if plain else challenge,
    }
    digest = hmac.new(password.encode(), b"<1@peer>", "md5").hexdigest()
    answers = {
        "PLAIN": f"\0{user}\0{password}",
        "LOGIN": password,
        "CRAM-MD5": f"{user} {digest}",
    }
    coded = base64.b64encode(answers[mechanism].encode())
    replies[coded[:4].upper().decode()] = b"235 welcome\r\n"
    with Peer(mail_server(replies, heard=heard)) as peer:
        build_provider(mail_settings(peer.port, **login)).send(mail(), deadline=2)
    assert [line for line in heard if coded in line]


@pytest.mark.parametrize(
    ("replies", "reason"),
    [
        (AUTH | {"AUTH": b"535 5.7.8 notify is wrong\r\n"}, Reason.PROVIDER_DENIED),
        (AUTH | {"AUTH": b"454 4.7.0 later\r\n"}, Reason.PROVIDER_ERROR),
        (AUTH | {"AUTH": b"334 !\r\n"}, Reason.PROVIDER_DENIED),
        (AUTH | {"AUTH": b""}, Reason.CONNECTION_FAILED),
        ({}, Reason.PROVIDER_DENIED),
        ({"EHLO": b"250-peer\r\n250 AUTH XOAUTH2\r\n"}, Reason.PROVIDER_DENIED),
    ],
)
@pytest.mark.parametrize("password", ["secret", "pässword"])
def test_login_refused(replies: dict[str, bytes], reason: Reason, password: str) -> None:
    login = {"username": "notify", "password_file": SecretStr(password)}
    with Peer(mail_server(replies)) as peer:
        error = failure(build_provider(mail_settings(peer.port, **login)), mail(), deadline=0.5)
    assert type(error) is TemporaryFailure
    assert error.reason in (reason, Reason.PROVIDER_DENIED)
    assert "notify is wrong" not in str(error)


@pytest.mark.parametrize("sender", ["jlópez@example.org", "a@☕.example"])
def test_senders_that_cannot_be_used(sender: str) -> None:
    with pytest.raises(ConfigError, match="relay: sender"):
        build_provider(mail_settings(25, sender=sender))


def test_no_descriptor_is_left_behind(open_files: Callable[[], int]) -> None:
    with Peer(mail_server({"RSET": b""})) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=2)
        unreachable = build_provider(mail_settings(refused_port()))
        before = open_files()
        for _ in range(100):
            provider.send(mail(), deadline=2)
            failure(unreachable, mail())
        for thread in [*peer._threads][1:-1]:
            thread.join(5)
        assert open_files() <= before + 2


def test_many_threads_at_once(mails: Provider, sandbox: Sandbox) -> None:
    def send() -> None:
        for _ in range(5):
            mails.send(mail(), deadline=5)

    threads = [threading.Thread(target=send) for _ in range(10)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert len({item.id for item in sandbox.wait_for(50, 5, ADDRESS)}) == 50


def test_threads_one_after_the_other_use_one_connection() -> None:
    with Peer(mail_server()) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(5):
            thread = threading.Thread(target=provider.send, args=(mail(),), kwargs={"deadline": 5})
            thread.start()
            thread.join()
        assert peer.connections == 1


def _send_in_pairs(provider: Provider, count: int) -> None:
    def send() -> None:
        for _ in range(count):
            provider.send(mail(), deadline=10)

    threads = [threading.Thread(target=send) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def test_there_are_no_more_connections_than_mails_under_way() -> None:
    both = threading.Barrier(2)

    def meet(_: object) -> bytes:
        both.wait(5)
        return b"250 ok\r\n"

    with Peer(mail_server({"RCPT": meet})) as peer:
        _send_in_pairs(build_provider(mail_settings(peer.port)), 20)
        assert peer.connections == 2


def test_a_connection_that_rested_too_long_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also while others are in use: the server has to keep it open as long as we do."""
    both = threading.Barrier(2)
    ended = threading.Event()

    def meet(_: object) -> bytes:
        if not both.broken:
            both.wait(5)
        return b"250 ok\r\n"

    def serve(connection: Any) -> None:
        mail_server({"RCPT": meet})(connection)
        ended.set()

    with Peer(serve) as peer:
        provider = build_provider(mail_settings(peer.port))
        _send_in_pairs(provider, 1)
        both.abort()
        monkeypatch.setattr(smtp, "MAX_IDLE", 2.0)

        def one_was_closed() -> bool:
            provider.send(mail(), deadline=5)
            return ended.is_set()

        eventually(one_was_closed, "the other connection is closed")
        assert peer.connections == 2


def test_a_forked_process_speaks_on_no_connection_of_its_parent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with Peer(mail_server()) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=5)
        monkeypatch.setattr(os, "getpid", lambda: -1)
        provider.send(mail(), deadline=5)
        assert peer.connections == 2


def test_a_provider_in_a_garbage_cycle_leaves_no_socket_open(sandbox, recwarn) -> None:
    provider = build_provider(mail_settings(sandbox.smtp_port))
    provider.send(mail(), deadline=20)
    # Surviving one collection puts the socket first in the order of the next.
    survivor, cycle = provider._pool._idle[0].sock, [provider]
    cycle.append(cycle)
    del provider
    gc.collect()
    del survivor, cycle
    gc.collect()
    assert [str(each.message) for each in recwarn if "unclosed <socket" in str(each.message)] == []

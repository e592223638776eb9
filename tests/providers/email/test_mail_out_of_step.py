"""A refusal costs no connection, and no reply is ever taken for that to another command."""

import ssl
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from notify.core.outcomes import (
    DeliveryFailure,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.providers import build_provider
from tests.providers.email.replies import MORE, NO, OK, once
from tests.support.providers.mail_peers import Reply, mail_server, say_nothing
from tests.support.providers.peers import Peer
from tests.support.providers.values import failure, kind, mail, mail_settings


@pytest.mark.parametrize(
    ("word", "reply", "expected"),
    [
        ("MAIL", NO, (TemporaryFailure, Reason.PROVIDER_DENIED)),
        ("MAIL", b"451 later\r\n", (TemporaryFailure, Reason.PROVIDER_ERROR)),
        ("RCPT", NO, (PermanentFailure, Reason.RECIPIENT_REFUSED)),
        ("DATA", b"554 no valid recipients\r\n", (PermanentFailure, Reason.REFUSED)),
        ("DATA", b"451 later\r\n", (TemporaryFailure, Reason.PROVIDER_ERROR)),
    ],
)
def test_a_refusal_does_not_cost_the_connection(
    word: str, reply: bytes, expected: tuple[type[DeliveryFailure], Reason]
) -> None:
    with Peer(mail_server({word: once(reply, then=MORE if word == "DATA" else OK)})) as peer:
        provider = build_provider(mail_settings(peer.port))
        assert kind(failure(provider, mail())) == expected
        assert provider.send(mail(), deadline=2).code == "250"
        assert peer.connections == 1


@pytest.mark.parametrize("word", ["MAIL", "RCPT"])
@pytest.mark.parametrize("reply", [MORE, b"421 closing\r\n", b"", say_nothing])
def test_what_comes_after_a_refusal_changes_nothing_about_it(word: str, reply: Reply) -> None:
    heard: list[bytes] = []
    with Peer(mail_server({word: once(NO, then=OK), "RSET": reply}, heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port))
        error = failure(provider, mail(), deadline=1.0)
        refused = {"MAIL": TemporaryFailure, "RCPT": PermanentFailure}
        assert (type(error), error.code) == (refused[word], "550")
        assert b".\r\n" not in heard
        assert b"Subject: Code\r\n" not in heard
        assert provider.send(mail(), deadline=2).code == "250"
        assert peer.connections == 2
    assert heard.count(b".\r\n") == 1


@pytest.mark.parametrize("reply", [b"", b"421 bye\r\n", b"500 what?\r\n", say_nothing])
def test_a_connection_that_is_no_longer_good_is_replaced(reply: Reply) -> None:
    heard: list[bytes] = []
    with Peer(mail_server({"RSET": reply}, heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(3):
            assert provider.send(mail(), deadline=1.0).code == "250"
        assert peer.connections == 3
    assert heard.count(b".\r\n") == 3


@pytest.mark.parametrize("word", ["MAIL", "RCPT", "DATA"])
def test_what_is_lost_before_the_mail_was_not_taken(word: str) -> None:
    heard: list[bytes] = []
    replies = {word: once(MORE if word == "DATA" else OK, then=b"")}
    with Peer(mail_server(replies, heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=2)
        error = failure(provider, mail())
        assert kind(error) == (TemporaryFailure, Reason.CONNECTION_FAILED)
        assert error.detail.endswith(f" at {word}")
        assert peer.connections == 2  # The used connection is replaced, but only once.
    assert heard.count(b".\r\n") == 1


@pytest.mark.parametrize(
    ("reply", "reason"),
    [(b"", Reason.CONNECTION_LOST), (say_nothing, Reason.DEADLINE_PASSED)],
)
def test_what_is_lost_after_the_dot_is_unknown(reply: Reply, reason: Reason) -> None:
    with Peer(mail_server({".": once(OK, then=b"")})) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=2)
        assert kind(failure(provider, mail())) == (UnknownOutcome, Reason.CONNECTION_LOST)
    with Peer(mail_server({".": once(OK, reply, then=OK)})) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=2)
        assert kind(failure(provider, mail(), deadline=1.0)) == (UnknownOutcome, reason)
        assert peer.connections == 1
        provider.send(mail(), deadline=2)
        assert peer.connections == 2


@pytest.mark.parametrize("word", ["MAIL", "RCPT", "DATA", "."])
def test_a_connection_that_owes_a_reply_is_not_kept(word: str) -> None:
    """The reply may come when the next mail is under way."""
    ended = Event()

    def fall_silent(connection: Any) -> bytes:
        say_nothing(connection)
        ended.set()
        return b""

    with Peer(mail_server({word: fall_silent})) as peer:
        provider = build_provider(mail_settings(peer.port))
        failure(provider, mail(), deadline=0.5)
        assert ended.wait(20)


def test_a_server_that_said_more_than_it_was_asked_is_not_asked_again() -> None:
    heard: list[bytes] = []
    replies: dict[str, Reply] = {".": b"250 ok\r\n421 4.4.2 idle for too long\r\n"}
    with Peer(mail_server(replies, heard=heard)) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(2):
            provider.send(mail(), deadline=2)
        assert peer.connections == 2
    assert b"rset\r\n" not in heard


def test_a_reply_that_comes_before_the_mail_is_none_to_it() -> None:
    heard: list[bytes] = []
    replies: dict[str, Reply] = {"DATA": MORE + b"250 2.0.0 Ok: queued as 1\r\n"}
    with Peer(mail_server(replies, heard=heard)) as peer:
        error = failure(build_provider(mail_settings(peer.port)), mail())
    assert kind(error) == (TemporaryFailure, Reason.CONNECTION_FAILED)
    assert b".\r\n" not in heard


@pytest.mark.parametrize(
    ("word", "replies"), [("RSET", 2), ("MAIL", 0), ("MAIL", 2), ("RCPT", 0), ("RCPT", 2)]
)
def test_replies_that_do_not_match_the_commands(word: str, replies: int) -> None:
    """Nothing is sent to a server that we no longer understand."""
    carriers = []

    def serve(connection: Any) -> None:
        connection.sendall(b"220 peer\r\n")
        with connection.makefile("rb") as stream:
            stream.readline()
            connection.sendall(OK)
            for line in stream:
                response = MORE if line.upper() == b"DATA\r\n" else OK
                odd = line.upper().startswith(word.encode())
                connection.sendall(response * (replies if odd else 1))
                if response == MORE:
                    carriers.append(connection)
                    while stream.readline() not in (b".\r\n", b""):
                        pass
                    connection.sendall(OK)

    with Peer(serve) as peer:
        provider = build_provider(mail_settings(peer.port))
        if word == "RSET":
            for _ in range(2):
                provider.send(mail(), deadline=2)
            assert peer.connections == len(carriers) == len(set(carriers)) == 2
        else:
            assert type(failure(provider, mail(), deadline=2)) is TemporaryFailure
            assert (peer.connections, carriers) == (1, [])


def test_what_was_said_before_tls_is_not_read_after_it(
    server_tls: ssl.SSLContext, certificate: tuple[Path, Path]
) -> None:
    """It may have been said by somebody else (RFC 3207)."""
    heard: list[bytes] = []
    replies: dict[str, Reply] = {
        "EHLO": once(b"250-peer\r\n250 STARTTLS\r\n", then=b"250-peer\r\n250 SIZE\r\n"),
        "STAR": b"220 go\r\n250-peer\r\n250 8BITMIME\r\n",
    }
    with Peer(mail_server(replies, tls=server_tls, heard=heard)) as peer:
        trusting = mail_settings(peer.port, security="starttls", ca_file=str(certificate[0]))
        assert build_provider(trusting).send(mail(body="文"), deadline=5).code == "250"
    assert not any(b"BODY=" in line for line in heard)

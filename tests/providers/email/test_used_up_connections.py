"""A server's limit on one connection fails no attempt, and a limit on the account still does."""

import pytest

from notify.core.outcomes import Reason, TemporaryFailure, UnknownOutcome
from notify.providers import build_provider
from tests.providers.email.replies import OK, once
from tests.support.providers.mail_peers import REPLIES, mail_server
from tests.support.providers.peers import Peer
from tests.support.providers.values import failure, kind, mail, mail_settings


def limited_server(word, reply, accepted, *, allowed=3, greeting=OK):
    """Each connection takes a command so many times, and then gives the reply."""

    def serve(connection):
        replies = REPLIES | {
            "EHLO": greeting,
            ".": lambda _: accepted.append(connection) or OK,
        }
        replies[word] = once(*[replies[word]] * allowed, then=reply)
        mail_server(replies)(connection)

    return serve


@pytest.mark.parametrize("greeting", [OK, b"250-peer\r\n250 PIPELINING\r\n"])
@pytest.mark.parametrize("word", ["MAIL", "RCPT", "DATA", "."])
@pytest.mark.parametrize(
    "reply",
    [
        "452 4.4.5 Maximum number of messages per session exceeded.",
        "421 4.7.0 too many messages in this connection",
        "421 Service not available, closing transmission channel",
        "451 Zu viele Nachrichten",
        "450 Requested action not taken, please reconnect",
        "450 Limite atteinte",
        "452 Requested action not taken",
        "450 4.7.1 Message count exceeded for connection",
        "554 5.7.0 Maximum messages for the connection reached",
        "452 Too many recipients",
        "452 4.5.3 Too many recipients",
        "550 Only 3 mails are allowed in one session",
        "552 5.3.4 Session size limit exceeded",
        "530 5.7.0 Authentication required",
    ],
)
def test_the_email_goes_out_once_on_a_new_connection(greeting, word, reply):
    accepted = []
    with Peer(limited_server(word, f"{reply}\r\n".encode(), accepted, greeting=greeting)) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(7):
            provider.send(mail(), deadline=30)
        assert (len(accepted), peer.connections) == (7, 3)


@pytest.mark.parametrize("word", ["MAIL", "RCPT", "DATA"])
def test_a_server_may_hang_up_instead(word):
    accepted = []
    with Peer(limited_server(word, b"", accepted)) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(4):
            provider.send(mail(), deadline=30)
    assert len(accepted) == 4


@pytest.mark.parametrize("reply", [b"", b"what?\r\n", b"354 go\r\n"])
def test_an_email_that_may_have_been_accepted_is_not_sent_again(reply):
    with Peer(limited_server(".", reply, [], allowed=1)) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=30)
        assert isinstance(failure(provider, mail(), 30), UnknownOutcome)
        assert peer.connections == 1


def test_no_copy_is_left_out_because_of_earlier_emails():
    accepted = []
    with Peer(limited_server("RCPT", b"452 4.5.3 Too many recipients\r\n", accepted)) as peer:
        provider = build_provider(mail_settings(peer.port))
        for _ in range(3):
            assert provider.send(mail(cc=["bo@example.com"]), deadline=30).left_out == ()
    assert len(accepted) == 3


def test_a_limit_on_the_account_still_slows_the_provider():
    replies = {"MAIL": once(OK, then=b"454 4.7.0 Throttling failure: sending rate exceeded\r\n")}
    with Peer(mail_server(replies)) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=30)
        error = failure(provider, mail(), 30)
        assert peer.connections == 2
    assert (*kind(error), error.slow_down) == (TemporaryFailure, Reason.PROVIDER_BUSY, True)


@pytest.mark.parametrize(
    ("word", "reply"),
    [
        ("RCPT", b"550 5.1.1 User unknown\r\n"),
        ("RCPT", b"450 4.2.0 Greylisted\r\n"),
        ("RCPT", b"450 Mailbox busy\r\n"),
        (".", b"452 4.2.2 Mailbox full\r\n"),
        (".", b"550 5.7.1 Spam\r\n"),
    ],
)
def test_a_refusal_of_the_recipient_or_the_content_keeps_the_connection(word, reply):
    with Peer(mail_server({word: once(OK, reply, then=OK)})) as peer:
        provider = build_provider(mail_settings(peer.port))
        provider.send(mail(), deadline=30)
        assert failure(provider, mail(), 30).code == reply[:3].decode()
        provider.send(mail(), deadline=30)
        assert peer.connections == 1

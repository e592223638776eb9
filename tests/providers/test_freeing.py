"""A failed attempt frees its message at once, without the garbage collector."""

import gc
import sys
from contextlib import contextmanager
from itertools import cycle
from unittest.mock import Mock

import pytest
from pydantic import SecretStr

from notify.config import AnyProvider, ChannelSettings
from notify.config.providers import PythonProvider
from notify.core.outcomes import DeliveryFailure, Reason, TemporaryFailure
from notify.delivery.providers import Providers
from notify.delivery.reservation import Reservation
from notify.providers import build_provider
from notify.testing.sandbox import Answer
from notify.testing.sandbox.answers import EVERYONE
from tests.support.looping import results
from tests.support.ports import refused_port
from tests.support.providers.contracts import NAMES, contract, localised, serving
from tests.support.providers.mail_peers import mail_server, say_nothing
from tests.support.providers.peers import Peer, answering, reading
from tests.support.providers.push_values import FCM_TOKEN, apns_settings, fcm_settings, push
from tests.support.providers.values import hook, hook_settings, mail, mail_settings, sms
from tests.support.waiting import eventually


@contextmanager
def freeing(notification):
    """Fails if the block leaves a new reference to the notification."""
    gc.disable()
    try:
        before = sys.getrefcount(notification)
        yield
        eventually(lambda: sys.getrefcount(notification) <= before, "it is freed", 5)
    finally:
        gc.enable()


@pytest.fixture
def fails_and_frees(loop):
    """Sends twice as a worker does, so that a pooled connection is used too."""

    def check(provider, notification, deadline=5.0):
        settings = ChannelSettings.model_construct(
            providers=[AnyProvider(name="one")], send=Mock(deadline=deadline)
        )
        providers = Providers(
            settings, {}, Mock(), Mock(), concurrency=1, pause=Mock(), suppression_key=Mock()
        )
        reservation = Reservation(name="one", provider=provider)
        with freeing(notification):
            for _ in range(2):
                (outcome,) = results(loop, lambda: providers.send(reservation, notification, 1))
                assert isinstance(outcome, DeliveryFailure)

    return check


@pytest.mark.parametrize("word", ["EHLO", "AUTH", "MAIL", "RCPT", "DATA", "."])
@pytest.mark.parametrize(
    "reply", [b"452 4.2.2 full\r\n", b"421 bye\r\n", b"550 no\r\n", b"?\r\n", b"", say_nothing]
)
def test_a_mail_server_that_refuses_hangs_up_or_is_silent(fails_and_frees, word, reply):
    replies = {"EHLO": b"250-peer\r\n250-PIPELINING\r\n250 AUTH PLAIN LOGIN\r\n", word: reply}
    with Peer(mail_server(replies)) as peer:
        settings = mail_settings(peer.port, username="shop", password_file=SecretStr("secret"))
        fails_and_frees(build_provider(settings), mail(), 0.2 if reply is say_nothing else 5)


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "a..b"])
def test_a_mail_server_that_cannot_be_reached(fails_and_frees, host):
    fails_and_frees(build_provider(mail_settings(refused_port(), host=host)), mail())


def test_a_mail_server_whose_token_cannot_be_had(fails_and_frees, tmp_path):
    with Peer(mail_server({"EHLO": b"250-peer\r\n250 AUTH XOAUTH2\r\n"})) as peer:
        settings = mail_settings(peer.port, username="a", oauth2={"token_file": tmp_path / "none"})
        fails_and_frees(build_provider(settings), mail())


def test_a_failure_that_the_attempt_has_overcome():
    """The first way to log in is refused, and then the second email on the connection."""
    logins = cycle([b"535 no\r\n", b"235 welcome\r\n"])
    senders = cycle([b"250 ok\r\n", b"421 bye\r\n"])
    replies = {
        "EHLO": b"250-peer\r\n250 AUTH PLAIN LOGIN\r\n",
        "AUTH": lambda _: next(logins),
        "MAIL": lambda _: next(senders),
    }
    with Peer(mail_server(replies)) as peer, freeing(email := mail()):
        login = {"host": "localhost", "username": "shop", "password_file": SecretStr("secret")}
        provider = build_provider(mail_settings(peer.port, **login))
        for _ in range(2):
            provider.send(email, deadline=30)
        assert peer.connections == 2


def test_an_untrusted_certificate(fails_and_frees, hooks, server_tls):
    with Peer(reading, server_tls) as peer:
        fails_and_frees(build_provider(mail_settings(peer.port, security="tls")), mail())
        fails_and_frees(hooks, hook(peer.url.replace("http", "https")))


@pytest.mark.parametrize("name", NAMES)
def test_each_refusal_of_each_profile(fails_and_frees, name):
    for case in contract(name)["failures"]:
        with serving(name, case) as peer:
            local = localised(name, peer.url)
            fails_and_frees(local.provider, local.notification)
    local = localised(name, f"http://127.0.0.1:{refused_port()}")
    fails_and_frees(local.provider, local.notification)


@pytest.mark.parametrize("serve", [reading, answering(b""), answering(b"nonsense\r\n\r\n")])
def test_an_http_server_without_a_usable_response(fails_and_frees, hooks, serve):
    with Peer(serve) as peer:
        fails_and_frees(hooks, hook(peer.url), 0.2)


def test_a_forbidden_address_and_a_proxy_that_is_down(fails_and_frees):
    url = f"http://127.0.0.1:{refused_port()}"
    for changes in ({"allow": ()}, {"proxy": url}):
        fails_and_frees(build_provider(hook_settings(**changes)), hook(url))


@pytest.mark.parametrize("status", [400, 403, 429, 500])
def test_push_services(fails_and_frees, sandbox, status):
    sandbox.script(EVERYONE, then=Answer(status=status))
    url = f"http://127.0.0.1:{refused_port()}"
    for settings, token in ((fcm_settings(url), FCM_TOKEN), (apns_settings(url), "ab" * 32)):
        for each in (settings, settings.model_copy(update={"sandbox": sandbox.http_url})):
            fails_and_frees(build_provider(each), push(f"{settings.name}:{token}"))


class Careless:
    """Keeps its exceptions in variables, which makes cycles."""

    def __init__(self, name, values, secrets):
        self.name, self.fault = name, values["fault"]

    def send(self, notification, *, deadline):
        try:
            raise OSError
        except OSError as error:
            cause = error
        raised = {
            "failure": TemporaryFailure(Reason.PROVIDER_ERROR),
            "bug": KeyError(),
            "group": ExceptionGroup("", [cause]),
        }[self.fault]
        raise raised from (None if self.fault == "group" else cause)


@pytest.mark.parametrize("fault", ["failure", "bug", "group"])
def test_a_python_provider(fails_and_frees, fault):
    values = {"type": "python", "name": "own", "class": f"{__name__}:Careless"}
    fails_and_frees(build_provider(PythonProvider(**values, values={"fault": fault})), sms())

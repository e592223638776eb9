"""Providers follow their secret files and CA files without a restart."""

import asyncio
import gc
import os
import signal
import sys
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import ClassVar

import jwt
import pytest
import requests
from aiosmtpd.controller import Controller
from aiosmtpd.handlers import Sink
from aiosmtpd.smtp import AuthResult
from cryptography.hazmat.primitives.serialization import load_pem_private_key
from standardwebhooks import Webhook
from twilio.request_validator import RequestValidator

from notify.config import load_settings
from notify.config.callbacks import CallbackSettings
from notify.config.providers import EndpointProvider, ProfileProvider, PythonProvider
from notify.config.receipts import ReceiptScope
from notify.config.secrets import credentials_of
from notify.core.directory.endpoints import SIGNED, Credentials, new_secret
from notify.core.notification import Notification
from notify.core.outcomes import (
    PARTLY_ACCEPTED,
    Accepted,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.core.placeholders import callback_host
from notify.providers.rotating import rotating_provider
from notify.providers.webhooks.endpoints import EndpointSender
from tests.support.deployment import PROVIDERS
from tests.support.mounts import Mount
from tests.support.ports import refused_port
from tests.support.providers.mail_peers import mail_server
from tests.support.providers.peers import Peer, make_certificate, read_request
from tests.support.providers.values import (
    HERE,
    failure,
    hook,
    hook_settings,
    mail,
    mail_settings,
    sms,
    sms_settings,
)
from tests.support.waiting import eventually


class Gateway(Peer):
    """Accepts the requests that contain ``wanted``, and keeps its connections open."""

    def __init__(self, wanted="", *, refusal=401, tls=None):
        super().__init__(self._answer, tls)
        self.wanted, self.refusal = wanted, refusal
        self.accepted, self.refused = [], []

    def _answer(self, connection):
        while request := read_request(connection).decode():
            right = self.wanted in request
            (self.accepted if right else self.refused).append(request)
            body = '{"id": "1", "access_token": "abc"}' if right else "{}"
            head = f"HTTP/1.1 {200 if right else self.refusal} X\r\nContent-Length: {len(body)}"
            connection.sendall(f"{head}\r\n\r\n{body}".encode())


@pytest.fixture
def files(tmp_path):
    return Mount(tmp_path, secret="first-token")


@pytest.fixture
def gateway():
    with Gateway("first-token") as running:
        yield running


@pytest.fixture
def texts(files, gateway):
    return rotating_provider(sms_settings(gateway.url, secrets={"token_file": files["secret"]}))


@pytest.mark.parametrize("status", [400, 401, 403, 404])
def test_the_refused_sms_goes_out_with_the_new_token(texts, files, gateway, status):
    files.write(secret="second-token")
    texts.send(sms(), deadline=5)
    gateway.wanted, gateway.refusal = "second-token", status

    texts.send(sms(), deadline=5)
    texts.send(sms(), deadline=5)

    assert (len(gateway.accepted), len(gateway.refused)) == (3, 1)


@pytest.mark.parametrize("content", [None, b"", b" \n", b"\xff", b"two\nlines", b"wrong-token"])
def test_a_bad_file_never_replaces_the_token(texts, files, gateway, content, caplog):
    path = Path(files["secret"]).resolve()
    path.unlink() if content is None else path.write_bytes(content)
    gateway.wanted = "second-token"

    assert failure(texts, sms()).reason is Reason.PROVIDER_DENIED

    assert ("rotated file is unusable" in caplog.text) == (content != b"wrong-token")
    gateway.wanted = "first-token"
    assert texts.send(sms(), deadline=5)
    files.write(secret="second-token")
    gateway.wanted = "second-token"
    assert texts.send(sms(), deadline=5)


@pytest.mark.parametrize("then", ["second-token", "", "first-token"])
def test_a_reload_keeps_the_accepted_token_in_reserve(texts, files, gateway, then):
    for content in ("seco", "second-token"):
        files.write(secret=content)
        texts.reload()
    files.write(secret=then)

    assert all(texts.send(sms(), deadline=5) for _ in range(3))
    assert (len(gateway.accepted), len(gateway.refused)) == (3, 1)

    files.write(secret="second-token")
    gateway.wanted = "second-token"
    assert texts.send(sms(), deadline=5)
    gateway.wanted = "first-token"
    assert failure(texts, sms()).reason is Reason.PROVIDER_DENIED


def test_nothing_is_repeated_while_the_file_is_unchanged(texts, gateway):
    gateway.wanted = "second-token"

    assert failure(texts, sms()).reason is Reason.PROVIDER_DENIED
    assert len(gateway.refused) == 1


@pytest.mark.parametrize("status", [302, 400, 401, 404, 410])
def test_a_new_ca_does_not_repeat_a_webhook_that_was_answered(
    tmp_path, server_tls, ca_file, status
):
    files = Mount(tmp_path, ca=(trusted := Path(ca_file).read_text()))
    provider = rotating_provider(hook_settings(ca_file=files["ca"]))
    files.write(ca=trusted + make_certificate(tmp_path)[0].read_text())

    with Gateway("something else", refusal=status, tls=server_tls) as receiver:
        failure(provider, hook(receiver.url.replace("http", "https")))

    assert len(receiver.refused) == 1


def test_a_revoked_url_is_replaced(tmp_path):
    with Gateway("/hook/new", refusal=410) as robot:
        files = Mount(tmp_path, url=f"{robot.url}/old")
        values = {"profile": "plain", "match": HERE, "url_file": files["url"]}
        provider = rotating_provider(ProfileProvider(type="profile", name="robot", **values))
        files.write(url="http://[::")
        assert failure(provider, hook(robot.url)).reason is Reason.ENDPOINT_GONE
        files.write(url=f"{robot.url}/new")

        assert provider.send(hook(robot.url), deadline=5)


@pytest.mark.filterwarnings("ignore:Session.login_data")
def test_the_mail_password_and_the_ca_file_change_together(tmp_path, server_tls, ca_file):
    def check(server, session, envelope, mechanism, login):
        return AuthResult(success=login.password == b"second", handled=False)

    files = Mount(tmp_path, password="first", ca=make_certificate(tmp_path)[0].read_text())
    options = {"tls_context": server_tls, "authenticator": check, "auth_required": True}
    server = Controller(Sink(), hostname="127.0.0.1", port=refused_port(), **options)
    login = {"username": "me", "password_file": files["password"], "ca_file": files["ca"]}
    provider = rotating_provider(mail_settings(server.port, security="starttls", **login))
    server.start()
    try:
        files.write(ca="no certificate")
        assert failure(provider, mail()).reason is Reason.TLS_UNTRUSTED
        files.write(ca=Path(ca_file).read_text())
        assert failure(provider, mail()).reason is Reason.PROVIDER_DENIED
        files.write(password="second")
        assert provider.send(mail(), deadline=5)
    finally:
        del provider
        gc.collect()
        eventually(lambda: not asyncio.all_tasks(server.loop), "the end of all sessions")
        server.stop()


def test_the_client_secret_of_oauth_is_followed(files):
    replies = {"EHLO": b"250-peer\r\n250 AUTH XOAUTH2\r\n", "AUTH": b"235 ok\r\n"}
    with Gateway("second-token") as tokens, Peer(mail_server(replies)) as server:
        oauth2 = {"token_url": tokens.url, "client_id": "a", "client_secret_file": files["secret"]}
        provider = rotating_provider(mail_settings(server.port, username="me", oauth2=oauth2))
        files.write(secret="second-token")

        assert provider.send(mail(), deadline=5)


@pytest.mark.parametrize("reloads", [False, True])
def test_a_push_key_is_followed_once_it_is_whole(tmp_path, gateway, reloads):
    first, second = (make_certificate(tmp_path)[1].read_text() for _ in range(2))
    files = Mount(tmp_path, key=first)
    values = {"topic": "a.b", "team_id": "T" * 10, "key_id": "K" * 10, "api": gateway.url}
    settings = ProfileProvider(
        type="profile",
        name="ios",
        profile="apns",
        values=values,
        secrets={"key_file": files["key"]},
    )
    request = settings.profile.request.model_copy(update={"http2": False})
    profile = settings.profile.model_copy(update={"request": request})
    provider = rotating_provider(settings.model_copy(update={"profile": profile}))
    push = Notification(channel="push", recipient=f"ios:{'ab' * 32}", body="Hello")

    for content, signer in ((second[:90], first), (second, second)):
        files.write(key=content)
        gateway.refused.clear()
        if reloads:
            provider.reload()
        failure(provider, push)
        token = gateway.refused[0 if reloads else -1].partition("earer ")[2].split()[0]
        key = load_pem_private_key(signer.encode(), None).public_key()
        assert jwt.decode(token, key, ["ES256"])["iss"] == "T" * 10


def test_a_vapid_key_is_not_followed_because_subscriptions_depend_on_it(tmp_path):
    secrets = {"key_file": str(make_certificate(tmp_path)[1])}
    values = {"profile": "web-push", "values": {"contact": "mailto:ops@example.com"}}

    assert not credentials_of(ProfileProvider(type="profile", name="a", secrets=secrets, **values))


def test_callbacks_and_endpoints_follow_the_ca_but_keep_their_key(tmp_path, server_tls, ca_file):
    key = new_secret()
    files = Mount(tmp_path, key=key, ca=make_certificate(tmp_path)[0].read_text())
    with Gateway(tls=server_tls) as receiver:
        url = receiver.url.replace("http", "https")
        callback = CallbackSettings(url=url, secret_file=files["key"], ca_file=files["ca"])
        callbacks = rotating_provider(callback.provider("shop"))
        sender = EndpointSender(EndpointProvider.beside([hook_settings(ca_file=files["ca"])], None))
        endpoint = sender.bind(SIGNED, Credentials(url=url, secret=key))
        files.write(key=new_secret(), ca=Path(ca_file).read_text())

        callbacks.send(hook(f"https://{callback_host('shop')}/"), deadline=5)
        endpoint.send(hook(url), deadline=5)

    assert len(receiver.accepted) == 2
    for head, _, body in (each.partition("\r\n\r\n") for each in receiver.accepted):
        assert Webhook(key).verify(body, dict(e.split(": ", 1) for e in head.splitlines()[1:]))


class Own:
    """A provider in Python, which fails with the first token."""

    events: ClassVar[list[str]] = []

    def __init__(self, name, values, secrets):
        self.name, self.error, self.token = name, values["error"], secrets["token"]
        self.events.append(f"made {self.token}")

    def send(self, notification, *, deadline):
        if self.token == "first-token" and self.error:
            error = self.error() if callable(self.error) else self.error  # in a cycle
            raise error
        if self.token == "denied":
            raise TemporaryFailure(Reason.PROVIDER_DENIED)
        if self.token == "garbled":
            raise PermissionError
        return Accepted(provider=self.name)

    def close(self):
        self.events.append(f"closed {self.token}")


def rotated_own(files, error):
    Own.events.clear()
    values = {"class": f"{__name__}:Own", "secrets": {"token_file": files["secret"]}}
    settings = PythonProvider(type="python", name="own", values={"error": error}, **values)
    provider = rotating_provider(settings)
    files.write(secret="second-token")
    return provider


def test_concurrent_refusals_make_one_new_provider_and_close_the_old(files):
    provider = rotated_own(files, TemporaryFailure(Reason.PROVIDER_DENIED))

    with ThreadPoolExecutor(8) as pool:
        assert all(pool.map(lambda _: provider.send(sms(), deadline=30), range(40)))

    assert Own.events == ["made first-token", "made second-token", "closed first-token"]


@pytest.mark.parametrize(
    "error",
    [
        UnknownOutcome(Reason.PROVIDER_DENIED),
        PermanentFailure(Reason.REFUSED, code=PARTLY_ACCEPTED),
        TemporaryFailure(Reason.PROVIDER_BUSY),
    ],
)
def test_only_a_certain_refusal_is_repeated(files, error):
    assert failure(rotated_own(files, error), sms()) is error


def test_after_an_exception_of_a_library_the_next_message_gets_the_new_token(files):
    provider = rotated_own(files, PermissionError())

    with pytest.raises(PermissionError):
        provider.send(sms(), deadline=5)
    assert provider.send(sms(), deadline=5)


def test_after_an_exception_with_an_untried_token_the_accepted_one_returns(files):
    provider = rotated_own(files, None)
    files.write(secret="garbled")
    provider.reload()

    with pytest.raises(PermissionError):
        provider.send(sms(), deadline=5)
    assert provider.send(sms(), deadline=5)


def test_a_token_that_is_not_valid_yet_does_not_hide_a_refused_recipient(files):
    provider = rotated_own(files, refusal := PermanentFailure(Reason.RECIPIENT_REFUSED))
    files.write(secret="denied")

    assert failure(provider, sms()) is refusal


def test_a_refusal_that_was_overcome_does_not_hold_the_message(files):
    provider, text = rotated_own(files, lambda: TemporaryFailure(Reason.PROVIDER_DENIED)), sms()
    before = sys.getrefcount(text)
    gc.disable()
    try:
        provider.send(text, deadline=5)
        after = sys.getrefcount(text)
    finally:
        gc.enable()

    assert after == before


@pytest.mark.broker
def test_a_worker_follows_rotations_and_no_other_edits(deploy, files, gateway):
    provider = PROVIDERS["sms"].replace("${NOTIFY_SANDBOX_HTTP}", gateway.url)
    site = deploy(providers={"sms": f'{provider}secrets.token_file = "{files["secret"]}"\n'})
    worker = site.worker()
    channel = site.directory / "config/channels/sms.toml"
    configured = channel.read_text()
    channel.write_text(configured.replace("/sms", "/elsewhere"))

    for number in range(5):
        gateway.wanted = f"rotated-{number}"
        files.write(secret=gateway.wanted)
        site.send(*(some := [sms() for _ in range(4)]))
        assert all(site.until_sent(each.id) for each in some)

    channel.write_text(configured)
    files.write(secret="rotated-4-and-reloaded")
    worker.popen.send_signal(signal.SIGHUP)
    site.until_logged(worker, '"needs_restart":[]')
    site.send(last := sms())
    site.until_sent(last.id)
    assert "and-reloaded" in gateway.accepted[-1]
    assert [each.split()[1] for each in gateway.accepted] == ["/hook/sms"] * 21
    assert "provider_denied" not in worker.text()
    assert "rotated-" not in worker.text()
    eventually(lambda: len(gateway._open) == 1, "only the last provider's connection")


@pytest.mark.broker
def test_the_api_verifies_receipts_with_the_rotated_token(deploy, tmp_path):
    files = Mount(tmp_path, token="1" * 32, receipts=b64encode(os.urandom(24)).decode())
    twilio = f"""[[providers]]\nname = "twilio"\ntype = "profile"\nprofile = "twilio"
        values = {{ account = "AC{"0" * 32}", sender = "Shop", api = "${{NOTIFY_SANDBOX_HTTP}}" }}
        secrets.auth_token_file = "{files["token"]}"\n"""
    site = deploy(providers={"sms": twilio})
    site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
    site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = files["receipts"]
    site.api()
    url = load_settings(environ=site.environ).receipts.address(ReceiptScope("sms", "twilio")).url

    def post(digit):
        form = {"MessageSid": "SM1", "MessageStatus": "delivered"}
        signed = {"X-Twilio-Signature": RequestValidator(digit * 32).compute_signature(url, form)}
        return requests.post(url, form, headers=signed, timeout=10).status_code

    assert [*map(post, "12")] == [200, 403]
    files.write(token="2" * 32)
    assert [*map(post, "31221")] == [403, 200, 200, 200, 403]

"""``aws_role``, against an STS and a container agent on loopback."""

import subprocess
import sys
import threading
import time
from datetime import UTC, datetime, timedelta
from functools import partial
from urllib.parse import parse_qs

import pytest

from notify.config.providers import ProfileProvider
from notify.core.outcomes import Reason, TemporaryFailure
from notify.errors import ConfigError
from notify.providers.http_provider import HttpProvider
from tests.support.looping import results
from tests.support.providers.values import mail, sms
from tests.support.providers.vendor_api import running_vendor
from tests.support.waiting import eventually

REGION, TOKEN = "eu-west-1", "X-Amz-Security-Token"
SNS = {"name": "aws", "type": "profile", "profile": "amazon-sns", "values": {"region": REGION}}


class Account:
    def __init__(self, api, issuer):
        self.api, self.issuer, self.now = api, issuer, time.time()
        api.answers(200, {"MessageId": "m"})
        self.ses = self.provider("ses-api")

    def provider(self, profile):
        values = {"region": REGION, "api": self.api.url, "sender": "shop@example.com"}
        settings = SNS | {"profile": profile, "values": values, "aws_role": True}
        return HttpProvider(ProfileProvider.model_validate(settings), lambda: self.now)

    def issue(self, name, seconds=3600, sts=False):
        fields = {
            "AccessKeyId": f"ASIA{name}",
            "SecretAccessKey": f"secret-{name}",
            "SessionToken" if sts else "Token": f"token-{name}",
            "Expiration": (datetime.now(UTC) + timedelta(seconds=seconds)).isoformat(),
        }
        xml = "".join(f"<{key}>{value}</{key}>" for key, value in fields.items())
        for tag in ("Credentials", "AssumeRoleWithWebIdentityResult", "Response"):
            xml = f"<{tag}>{xml}</{tag}>"
        self.issuer.answers(200, xml if sts else fields)

    def send(self, deadline=120):
        """Returns the session token that SES has received."""
        self.ses.send(mail(), deadline=deadline)
        return self.api.seen[-1].headers[TOKEN]


@pytest.fixture
def account(vendor):
    with running_vendor() as issuer:
        yield Account(vendor, issuer)


@pytest.fixture
def container(account, monkeypatch):
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", account.issuer.url)
    return account


@pytest.fixture
def web_identity(account, monkeypatch, tmp_path):
    (tmp_path / "jwt").write_text("the-pods-jwt")
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", account.issuer.url)
    monkeypatch.setenv("AWS_ROLE_ARN", "arn:aws:iam::123456789012:role/notify")
    monkeypatch.setenv("AWS_WEB_IDENTITY_TOKEN_FILE", str(tmp_path / "jwt"))
    return account


def test_a_web_identity_signs_as_botocore_would(web_identity, vendor):
    from botocore.auth import SigV4Auth
    from botocore.awsrequest import AWSRequest
    from botocore.credentials import Credentials

    web_identity.issue("one", sts=True)
    assert [web_identity.send(), web_identity.send()] == ["token-one"] * 2
    (asked,) = web_identity.issuer.seen
    assert parse_qs(asked.body.decode())["WebIdentityToken"] == ["the-pods-jwt"]

    ours = vendor.seen[0]
    headers = {name: ours.headers[name] for name in ("Content-Type", "X-Amz-Date", TOKEN)}
    theirs = AWSRequest("POST", vendor.url + ours.target, headers, ours.body)
    theirs.context["timestamp"] = headers["X-Amz-Date"]
    auth = SigV4Auth(Credentials("ASIAone", "secret-one", "token-one"), "ses", REGION)
    signature = auth.signature(auth.string_to_sign(theirs, auth.canonical_request(theirs)), theirs)
    assert ours.headers["Authorization"].endswith(f"Signature={signature}")


def test_a_renewal_that_hangs_stops_neither_the_loop_nor_sends(web_identity, loop):
    web_identity.issue("one", seconds=240, sts=True)
    assert results(loop, *[web_identity.send] * 3) == ["token-one"] * 3
    web_identity.issue("two", sts=True)
    respond, release = web_identity.issuer.respond, threading.Event()
    asked = len(web_identity.issuer.seen)
    web_identity.issuer.respond = lambda seen: release.wait(60) and respond(seen)
    try:
        web_identity.now += 10
        assert results(loop, web_identity.send) == ["token-one"]
        eventually(lambda: len(web_identity.issuer.seen) > asked, "the renewal")
        web_identity.now += 600
        with pytest.raises(TemporaryFailure, match="no AWS credentials: timed out"):
            results(loop, partial(web_identity.send, deadline=0.02))
    finally:
        release.set()
    assert results(loop, web_identity.send) == ["token-two"]


@pytest.mark.parametrize("source", ["container", "web_identity"])
def test_credentials_that_expire_early_are_replaced_once_for_all_sends(request, source, loop):
    account, sts = request.getfixturevalue(source), source == "web_identity"
    account.issue("one", sts=sts)
    account.send()
    account.issue("two", sts=sts)
    accept, expired = account.api.respond, (403, {"x-amzn-ErrorType": "ExpiredTokenException"}, "")
    account.api.respond = lambda seen: expired if "one" in seen.headers[TOKEN] else accept(seen)
    results(loop, *[account.send] * 3)
    assert [each.headers[TOKEN] for each in account.api.seen].count("token-two") == 3
    assert len(account.issuer.seen) == 2


def test_a_source_with_only_expired_credentials_is_not_asked_for_every_send(container, vendor):
    container.issue("one")
    vendor.answers(403, {}, x_amzn_ErrorType="ExpiredTokenException")
    for _ in range(3):
        with pytest.raises(TemporaryFailure, match="could not be renewed"):
            container.send()
    assert (len(container.issuer.seen), len(vendor.seen)) == (2, 3)


def test_a_refusal_by_sts_names_only_its_code(web_identity, vendor):
    error = "<Error><Code>AccessDenied</Code><Message>the-pods-jwt</Message></Error>"
    web_identity.issuer.answers(403, f"<ErrorResponse>{error}</ErrorResponse>")
    with pytest.raises(TemporaryFailure) as raised:
        web_identity.send()
    assert raised.value.detail == "no AWS credentials: STS responded with AccessDenied"
    assert (raised.value.reason, vendor.seen) == (Reason.PROVIDER_DENIED, [])


def test_a_role_that_appears_later_is_found(account, monkeypatch):
    with pytest.raises(TemporaryFailure, match="this process has no role"):
        account.send()
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", account.issuer.url)
    account.issue("one")
    account.now += 10
    assert account.send() == "token-one"


def test_neither_a_preview_nor_a_failure_shows_the_token(container, vendor):
    sns = container.provider("amazon-sns")
    assert f"{TOKEN}: ***" in sns.preview(sms())
    assert container.issuer.seen == []
    container.issue("one")
    vendor.answers(
        400, "<R><Error><Code>ExpiredToken</Code><Message>token-one</Message></Error></R>"
    )
    attempt = sns.attempt(sms(), deadline=120)
    assert vendor.seen[0].headers[TOKEN] == "token-one"
    assert attempt.outcome.reason is Reason.PROVIDER_DENIED
    assert "token-one" not in attempt.excerpt


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({}, "key_id: is required"),
        ({"aws_role": True, "values": {"region": REGION, "key_id": "A"}}, "replaces values.key_id"),
        ({"aws_role": True, "profile": "twilio"}, "is not used by the profile twilio"),
    ],
)
def test_a_role_is_never_guessed(changes, problem):
    with pytest.raises(ValueError, match=problem):
        ProfileProvider.model_validate(SNS | changes)


def test_a_missing_extra_is_named(account, monkeypatch):
    monkeypatch.delitem(sys.modules, "notify.providers.http.aws_role")
    monkeypatch.setitem(sys.modules, "botocore.config", None)
    with pytest.raises(ConfigError, match='the extra "aws"'):
        account.provider("ses-api")


def test_an_access_key_needs_no_botocore():
    script = f"""
import sys
from pydantic import SecretStr
from notify.config.providers import ProfileProvider
from notify.providers import build_provider
settings = dict({SNS}, secrets=dict(secret_file=SecretStr("s")))
settings["values"]["key_id"] = "A"
build_provider(ProfileProvider.model_validate(settings))
print("botocore" in sys.modules)
"""
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "False\n"

"""A provider over HTTP as a whole: its request on the wire, and what becomes of the answer."""

import json
from pathlib import Path
from typing import Any

import pytest
from pydantic import SecretStr
from standardwebhooks import Webhook

from notify.config import profiles
from notify.core.outcomes import Accepted, PermanentFailure, Reason, TemporaryFailure
from notify.providers import build_provider
from notify.providers.http_provider import HttpProvider
from notify.testing.sandbox import Answer, Sandbox
from tests.providers.http.profiles import profile
from tests.support.providers.contracts import described, localised, serving
from tests.support.providers.peers import OK, Peer, read_request
from tests.support.providers.values import (
    HERE,
    LOOPBACK,
    PHONE,
    SECRET_TEXT,
    TEXTS,
    TOKEN,
    failure,
    hook,
    hook_settings,
    kind,
    sms,
    sms_settings,
)

pytestmark = pytest.mark.essential

KEY = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
NEW = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD"


@pytest.mark.parametrize("text", TEXTS)
def test_a_text_arrives_as_it_is(sandbox: Sandbox, text: str) -> None:
    provider = build_provider(sms_settings(f"{sandbox.http_url}/sms"))
    receipt = provider.send(sms(body=text, id="order:1"), deadline=2)
    (item,) = sandbox.received(PHONE)
    assert (item.body, item.id) == (text, "order:1")
    assert receipt == Accepted(provider="gateway", provider_id="sms-000001", code="200")
    sent = {name.lower(): value for name, value in item.headers.items()}
    assert sent["authorization"] == f"Bearer {TOKEN}"
    assert sent["idempotency-key"] == "order:1"
    assert sent["accept-encoding"] == "identity"
    assert sent["user-agent"] == "notify/0.1"


def test_the_headers_of_a_profile_prevail_and_may_have_any_text(sandbox: Sandbox) -> None:
    headers = {"user-AGENT": "we/1", "X-Konto": "Köln"}
    body = {"to": "{recipient}", "text": "{text}"}
    ours = profile(request={"url": f"{sandbox.http_url}/sms", "headers": headers, "json": body})
    build_provider(described(ours)).send(sms(), deadline=2)
    (item,) = sandbox.received(PHONE)
    sent = {name.lower(): value for name, value in item.headers.items()}
    assert sent["user-agent"] == "we/1"
    assert sent["x-konto"].encode("latin-1").decode() == "Köln"


@pytest.mark.parametrize("body", ["[" * 60_000, "x" * 100_000, "{", ""])
def test_a_strange_answer_is_still_a_receipt(sandbox: Sandbox, body: str) -> None:
    sandbox.script(PHONE, Answer(body=body))
    provider = build_provider(sms_settings(f"{sandbox.http_url}/sms"))
    assert provider.send(sms(), deadline=2) == Accepted(provider="gateway", code="200")


def posted(provider: Any, path: str = "", **changes: Any) -> tuple[dict[str, str], bytes, str]:
    """What a webhook's receiver gets: headers, body and request line."""
    seen: list[bytes] = []

    def serve(connection: Any) -> None:
        seen.append(read_request(connection))
        connection.sendall(OK)

    with Peer(serve) as peer:
        receipt = provider.send(hook(peer.url + path, **changes), deadline=2)
    assert receipt == Accepted(provider="hooks", code="200")
    head, _, body = seen[0].partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    headers = dict(line.split(": ", 1) for line in lines)
    return {name.lower(): value for name, value in headers.items()}, body, first


def test_a_webhook() -> None:
    provider = HttpProvider(hook_settings(), clock=lambda: 1_700_000_000.9)
    headers, body, first = posted(provider, "?a=b%20c", id="order:1", data={"text": "é 🎉"})
    assert first == "POST /hook?a=b%20c HTTP/1.1"
    assert body == '{"text":"é 🎉"}'.encode()
    assert headers["content-type"] == "application/json"
    assert headers["webhook-id"] == headers["idempotency-key"] == "order:1"
    assert headers["webhook-timestamp"] == "1700000000"
    assert headers.keys() & {"authorization", "webhook-signature"} == set()


@pytest.mark.parametrize("data", [0, False, "", [], {}, [1, None, "x"]])
def test_any_json_value_is_posted_as_it_is(data: Any) -> None:
    assert json.loads(posted(build_provider(hook_settings()), data=data)[1]) == data


def test_without_data_the_texts_are_posted() -> None:
    provider = build_provider(hook_settings())
    assert json.loads(posted(provider, data=None, body="b")[1]) == {"body": "b"}
    both = posted(provider, data=None, subject="s", body="b")[1]
    assert json.loads(both) == {"subject": "s", "body": "b"}


def signing(**changes: Any) -> Any:
    secrets = {"secret_file": SecretStr(NEW), "previous_file": SecretStr(KEY)}
    return hook_settings(profile="standard-webhooks", secrets=secrets, **changes)


def test_each_attempt_is_signed_anew_with_both_secrets_under_the_same_id() -> None:
    """A receiver would refuse the first timestamp when a retry comes hours later."""
    provider = build_provider(signing())
    first, second = (posted(provider, id="order-1", data={"n": 1.0, "ü": TEXTS}) for _ in range(2))
    for headers, body, _ in (first, second):
        assert headers["webhook-id"] == headers["idempotency-key"] == "order-1"
        for secret in (KEY, NEW):
            assert Webhook(secret).verify(body, headers) == {"n": 1.0, "ü": TEXTS}
    times = iter([1_700_000_000.9, 1_700_072_000.0])
    late = HttpProvider(signing(), clock=lambda: next(times))
    stamps = [posted(late)[0]["webhook-timestamp"] for _ in range(2)]
    assert stamps == ["1700000000", "1700072000"]


def test_no_secret_is_kept_of_an_answer(sandbox: Sandbox) -> None:
    quoting = f"expected {KEY} or {NEW.removeprefix('whsec_')}"
    sandbox.script("/hook/1", Answer(status=500, body=quoting))
    settings = signing()
    error = failure(build_provider(settings), hook(f"{sandbox.http_url}/hook/1"))
    assert error.answer == "expected *** or ***"
    assert "whsec" not in repr(settings)


def test_the_recipients_url_is_guarded_and_the_configurations_is_not(sandbox: Sandbox) -> None:
    url = f"{sandbox.http_url}/hook/1"
    error = failure(build_provider(described("wecom", match=HERE)), hook(url))
    assert kind(error) == (PermanentFailure, Reason.ADDRESS_FORBIDDEN)
    sandbox.script("/hook/1", Answer(body='{"errcode": 0}'))
    allowed = build_provider(described("wecom", match=HERE, allow=LOOPBACK))
    assert allowed.send(hook(url), deadline=2).code == "200"
    gateway = described("generic-http", values={"url": f"{sandbox.http_url}/sms"})
    assert build_provider(gateway).send(sms(), deadline=2).provider_id == "sms-000001"


@pytest.mark.parametrize(
    ("url", "recorded"),
    [
        ("https://shop.invalid/orders/7?token=x", "/hook/shop.invalid/orders/7"),
        ("https://shop.invalid", "/hook/shop.invalid"),
        ("http://shop.invalid:8080/a%20b", "/hook/shop.invalid:8080/a b"),
        ("https://shop.invalid/../../sms", "/hook/shop.invalid/../../sms"),
    ],
)
def test_a_sandbox_gets_the_webhooks_for_other_machines(url, recorded, sandbox):
    build_provider(hook_settings(sandbox=sandbox.http_url)).send(hook(url, id="n1"), deadline=10)
    assert [(each.recipient, each.id) for each in sandbox.received()] == [(recorded, "n1")]


def test_a_sandbox_does_not_get_the_webhooks_for_this_machine(sandbox):
    with Sandbox() as receiver:
        provider = build_provider(hook_settings(sandbox=sandbox.http_url))
        provider.send(hook(f"{receiver.http_url}/hook/mine"), deadline=10)
        assert [each.recipient for each in receiver.received()] == ["/hook/mine"]
    assert sandbox.received() == []


def test_a_robot_by_another_name(sandbox: Sandbox) -> None:
    """Whoever publishes knows no token: the URL that has it is in a file of the configuration."""
    settings = described(
        "wecom",
        match=[{"host": "robots.example", "path": "/ops"}],
        url_file=SecretStr(f"{sandbox.http_url}/hook/robot-271828"),
    )
    sandbox.script(
        "/hook/robot-271828", Answer(body='{"errcode": 93000, "errmsg": "robot-271828"}')
    )
    error = failure(build_provider(settings), hook("https://robots.example/ops"))
    assert (error.reason, error.code) == (Reason.ENDPOINT_GONE, "93000")
    assert "271828" not in error.answer
    assert "271828" not in repr(settings)


def test_secrets_do_not_come_back_in_any_form() -> None:
    basic = "QUMwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMDAwMTp0b2tlbi0yNzE4Mjg="
    echo = {"status": 404, "body": f"Accounts knows neither {basic} nor token-271828"}
    with serving("twilio", echo) as peer:
        local = localised("twilio", f"http://127.0.0.1:{peer.port}")
        error = failure(local.provider, local.notification)
    assert "Accounts" in error.answer
    shown = f"{error!r} {error.answer} {local.provider.preview(local.notification)}"
    assert basic not in shown
    assert "token-271828" not in shown


def test_the_parts_of_a_secret_url_are_secret(sandbox: Sandbox) -> None:
    ours = profile(
        request={"url": "{secret.url}", "json": {"text": "{text}"}},
        secrets={"url": {"about": "Where"}},
    )
    secret = f"{sandbox.http_url}/hook/1?key=k3y-value"
    sandbox.script("/hook/1", Answer(status=400, body="no /hook/1?key=k3y-value, no k3y-value"))
    own = HttpProvider(described(ours, secrets={"url_file": SecretStr(secret)}))
    assert failure(own, sms()).answer == "no ***, no ***"
    assert "k3y" not in own.preview(sms())


@pytest.mark.parametrize(
    ("status", "body", "suppress"),
    [
        (410, "", True),
        (410, '{"code": 12}', True),
        (400, '{"code": 410}', False),
        (200, '{"code": 410}', False),
    ],
)
def test_only_the_status_says_that_a_recipient_wants_nothing_more(
    sandbox: Sandbox, status: int, body: str, suppress: bool
) -> None:
    ours = profile(request={"url": "{recipient}"}, answers={"code": "code"})
    url = f"{sandbox.http_url}/hook/1"
    configured: dict[str, Any] = {"url_file": SecretStr(url), "match": HERE}
    for changes, expected in (({"allow": LOOPBACK}, suppress), (configured, False)):
        sandbox.script("/hook/1", Answer(status=status, body=body))
        error = failure(build_provider(described(ours, **changes)), hook(url))
        assert type(error) is PermanentFailure
        assert error.suppress is expected


def test_an_unlisted_code_that_is_somebodys_is_not_kept(sandbox: Sandbox) -> None:
    local = localised("wecom", sandbox.http_url)
    notification = hook(f"{sandbox.http_url}/hook/1", data=None, body=SECRET_TEXT)
    for errcode, code in (("40078", "40078"), ("314159", "200"), ('"x y"', "x y"), ("[1]", "200")):
        sandbox.script("/hook/1", Answer(body=f'{{"errcode": {errcode}, "errmsg": "no"}}'))
        error = failure(local.provider, notification)
        assert kind(error) == (TemporaryFailure, Reason.PROVIDER_REFUSED)
        assert error.code == code
        assert error.detail == "HTTP 200 with an error"


def test_the_answers_of_the_configuration_come_first(sandbox: Sandbox) -> None:
    own = {"codes": [{"code": 93000, "outcome": "temporary", "action": "slow_down"}]}
    robot = build_provider(described("wecom", match=HERE, allow=LOOPBACK, answers=own))
    url = f"{sandbox.http_url}/hook/1"
    sandbox.script("/hook/1", Answer(body='{"errcode": 93000}'), Answer(body='{"errcode": -1}'))
    assert kind(failure(robot, hook(url))) == (TemporaryFailure, Reason.PROVIDER_BUSY)
    assert failure(robot, hook(url)).code == "-1"


def test_what_is_shipped_is_packaged() -> None:
    root = Path(profiles.__file__).parents[1]
    assert (root / "providers" / "profiles" / "sms" / "twilio.toml").is_file()

"""``notify providers``: trying one out, first without sending; and what profiles there are."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from notify.config.profiles import shipped_names
from notify.providers.push.web_push import new_key
from notify.testing.sandbox import Answer, Sandbox
from tests.support.cli.running import Ran
from tests.support.configs import SMS, WEBHOOK, write

PHONE = "+491701234567"
SECRET = "SEC240d7bb4c0bafc62"


@pytest.fixture
def sandbox() -> Iterator[Sandbox]:
    with Sandbox() as running:
        yield running


@pytest.fixture
def hooked(offline: Callable[..., Ran], tmp_path: Path, sandbox: Sandbox) -> Callable[..., Ran]:
    """The same configuration with providers whose servers are there."""
    (tmp_path / "secret").write_text(SECRET)
    robot = (
        '[[providers]]\nname = "robot"\ntype = "profile"\nprofile = "dingtalk"\n'
        f'secrets = {{ secret_file = "{tmp_path}/secret" }}\nallow = "127.0.0.0/8"\n'
        'match = [{ host = "127.0.0.1", scheme = "http" }]\n'
        '[[providers]]\nname = "texts"\ntype = "profile"\nprofile = "plain"\n'
    )
    token = f'secrets.token_file = "{tmp_path}/secret"\n'
    files = {
        "channels/webhook.toml": robot,
        "channels/sms.toml": SMS.replace("http://127.0.0.1:8025", sandbox.http_url) + token,
    }
    write(tmp_path, files)
    return offline


def test_a_dry_run_shows_the_request_and_sends_nothing(
    hooked: Callable[..., Ran], sandbox: Sandbox
) -> None:
    url = f"{sandbox.http_url}/hook/token-271828"
    ran = hooked("providers", "test", "robot", "--to", url, "--body", "Hello")
    assert ran.code == 0
    assert ran.out.startswith(f"POST {sandbox.http_url}/***\n")
    assert '{"msgtype":"text","text":{"content":"Hello"}}' in ran.out
    assert "dry run: nothing was sent" in ran.out
    for private in ("271828", SECRET, "sign="):
        assert private not in ran.out
    assert sandbox.received() == []


def test_a_real_message(hooked: Callable[..., Ran], sandbox: Sandbox) -> None:
    sandbox.script("/hook/1", Answer(body='{"errcode": 0, "errmsg": "ok"}'))
    ran = hooked("providers", "test", "robot", "--to", f"{sandbox.http_url}/hook/1", "--yes")
    assert (ran.code, ran.err) == (0, "")
    assert 'HTTP 200\n{"errcode": 0, "errmsg": "ok"}\n\nsent\n' in ran.out
    (item,) = sandbox.received()
    assert "This is a test of Notify." in item.body


def test_a_failure_is_shown_with_what_it_means(
    hooked: Callable[..., Ran], sandbox: Sandbox
) -> None:
    url = f"{sandbox.http_url}/hook/token-271828"
    body = '{"errcode": 130101, "errmsg": "send too fast, token-271828"}'
    sandbox.script("/hook/token-271828", Answer(body=body))
    ran = hooked("providers", "test", "robot", "--to", url, "--yes")
    assert ran.code == 1
    assert "temporary failure, provider_busy: too many messages: 130101" in ran.out
    assert "it asks for: a pause of 600 s\nit asks for: fewer messages\n" in ran.out
    assert '"errmsg": "send too fast, ***"' in ran.out
    assert "271828" not in ran.out


def test_a_text(hooked: Callable[..., Ran], sandbox: Sandbox) -> None:
    arguments = ("providers", "test", "texts", "--channel", "sms", "--to", PHONE)
    ran = hooked(*arguments)
    assert "Authorization: ***" in ran.out
    assert "Idempotency-Key: " in ran.out
    assert '{"to":"***","text":"This is a test of Notify.","id":' in ran.out
    assert SECRET not in ran.out
    ran = hooked(*arguments, "--yes")
    assert ran.out.endswith("sent, as sms-000001\n")


def test_data(hooked: Callable[..., Ran], sandbox: Sandbox) -> None:
    url = f"{sandbox.http_url}/hook/1"
    ran = hooked("providers", "test", "robot", "--to", url, "--data", '{"msgtype": "x"}')
    assert '{"msgtype":"x"}' in ran.out


@pytest.mark.parametrize(
    ("arguments", "code", "line"),
    [
        (("nobody", "--to", PHONE), 1, "no provider nobody is configured"),
        (("robot", "--to", PHONE, "--channel", "sms"), 1, "no provider robot of sms is"),
        (("texts", "--to", PHONE), 2, "--channel: is needed, sms and webhook have it"),
        (("robot", "--to", PHONE), 2, "recipient: must be a URL"),
        (("robot", "--to", "https://a.b/", "--data", "{"), 2, "--data: is not valid JSON"),
    ],
)
def test_what_cannot_be_tried(
    hooked: Callable[..., Ran], arguments: tuple[str, ...], code: int, line: str
) -> None:
    ran = hooked("providers", "test", *arguments)
    assert ran.code == code
    assert line in ran.err


def test_a_recipient_of_somebody_else(hooked: Callable[..., Ran]) -> None:
    ran = hooked("providers", "test", "robot", "--to", "https://attacker.example/")
    assert ran.code == 1
    assert "permanent failure, address_forbidden: the recipient is not one of this" in ran.out


def test_what_profiles_there_are_and_what_one_needs(offline: Callable[..., Ran]) -> None:
    listed = json.loads(offline("providers", "profiles", "--json").out)
    assert {each["profile"] for each in listed} == shipped_names()
    needs = json.loads(offline("providers", "profiles", "plivo", "--json").out)
    assert {each["key"]: each["needed"] for each in needs} == {
        "values.auth_id": True,
        "values.sender": True,
        "values.api": False,
        "secrets.auth_token_file": True,
    }
    assert "The account's auth token" in offline("providers", "profiles", "twilio").out
    unknown = offline("providers", "profiles", "pigeon")
    assert (unknown.code, unknown.err) == (1, "notify: there is no profile pigeon\n")


def test_a_mail_has_no_request_to_be_shown(hooked: Callable[..., Ran]) -> None:
    ran = hooked("providers", "test", "mails", "--to", "ada@example.com")
    assert ran.code == 0
    assert ran.out == "That was a dry run: nothing was sent. Add --yes to send it.\n"


def aliyun(tmp_path, more=""):
    (tmp_path / "secret").write_text(SECRET)
    return (
        '[[providers]]\nname = "china"\ntype = "profile"\nprofile = "aliyun"\n'
        'values = { key_id = "k", sign_name = "Shop" }\n'
        f'secrets.secret_file = "{tmp_path}/secret"\n{more}\n'
    )


def test_config_check_suggests_countries_for_aliyun(offline, tmp_path):
    write(tmp_path, {"channels/sms.toml": aliyun(tmp_path)})
    checked = offline("config", "check")
    assert checked.code == 0
    assert "warning: provider china: set countries" in checked.out
    write(tmp_path, {"channels/sms.toml": aliyun(tmp_path, 'countries = ["+86"]')})
    assert "countries" not in offline("config", "check").out


@pytest.mark.parametrize("countries", ['["86"]', '["CN"]', "[]", '"+86"'])
def test_countries_must_be_a_list_of_country_codes(offline, tmp_path, countries):
    write(tmp_path, {"channels/sms.toml": aliyun(tmp_path, f"countries = {countries}")})
    assert "providers.0.countries" in offline("config", "check").err


def test_countries_are_for_sms_only(offline, tmp_path):
    write(tmp_path, {"channels/webhook.toml": f'{WEBHOOK}countries = ["+86"]\n'})
    assert "countries: is for channel sms or whatsapp only" in offline("config", "check").err


def test_a_providers_template_can_be_tried(offline, tmp_path):
    write(tmp_path, {"channels/sms.toml": aliyun(tmp_path, 'templates.login = "SMS_7"')})
    test = ("providers", "test", "china", "--to", "+8613900001234")
    ran = offline(*test, "--provider-template", "login", "--provider-var", "code=0552")
    assert "TemplateCode=SMS_7&TemplateParam=%7B%22code%22%3A%220552%22%7D" in ran.out
    assert "unsupported: needs a provider_template" in offline(*test).out


@pytest.mark.parametrize(
    ("contact", "warned"),
    [("mailto:ops@localhost", True), ("https://127.0.0.1:8000/", True), ("mailto:a@b.de", False)],
)
def test_config_check_warns_of_a_contact_that_apple_refuses(offline, tmp_path, contact, warned):
    (tmp_path / "vapid").write_text(new_key())
    provider = (
        '[[providers]]\nname = "web"\ntype = "profile"\nprofile = "web-push"\n'
        f'values.contact = "{contact}"\nsecrets.key_file = "{tmp_path}/vapid"\n'
    )
    write(tmp_path, {"channels/push.toml": provider})
    checked = offline("config", "check")
    assert (checked.code, "warning: provider web: set values.contact" in checked.out) == (0, warned)


def test_config_check_warns_of_a_dkim_key_that_gmail_ignores(offline, tmp_path):
    (tmp_path / "seed").write_text("A" * 43 + "=")
    provider = (
        '[[providers]]\nname = "relay"\ntype = "smtp"\nhost = "mail.example.com"\n'
        'sender = "a@example.com"\n'
        f'dkim = {{ domain = "example.com", selector = "s", key_file = "{tmp_path}/seed" }}\n'
    )
    write(tmp_path, {"channels/email.toml": provider})
    assert "warning: provider relay: use an RSA key" in offline("config", "check").out

"""What only webhooks have in the configuration: signing secrets, and when to give one up."""

from pathlib import Path

import pytest

from notify.config import EndpointSettings, ProfileProvider
from notify.core.notification import Notification
from notify.providers.routing import accepts, candidates
from tests.support.configs import EMAIL, SMS, WEBHOOK, load, problems

HOOKS = "channels/webhook.toml"
KEY = "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"
REPORTED = "[endpoints]\nreport_channel = 'email'\nreport_recipient = 'ops@example.com'\n"


def test_without_a_provider_there_is_one_that_sends_to_public_addresses_only(
    tmp_path: Path,
) -> None:
    (provider,) = load(tmp_path, {HOOKS: "[send]\ndeadline = '5s'"}).channel("webhook").providers
    assert isinstance(provider, ProfileProvider)
    assert (provider.name, provider.profile.name) == ("webhook", "plain")
    assert (provider.allow, provider.takes_idempotency_key) == ((), True)


def signed(path: Path) -> str:
    return f"{WEBHOOK.replace('plain', 'standard-webhooks')}secrets.secret_file = '{path}'\n"


@pytest.mark.parametrize(
    ("secret", "says"),
    [
        (f"whsec_{KEY}!", "must be base64, with or"),
        (KEY.replace("M", "-"), "must be base64, with or"),
        (f"{KEY[:9]} {KEY[9:]}", "must be base64, with or"),
        (f"whsk_{KEY}", "must be base64, with or"),
        ("ключ", "must be base64, with or"),
        (KEY + "A", "must be base64, with or"),
        ("whsec_", "must be a key of 24 to 64 bytes"),
        (KEY[:-2], "must be a key of 24 to 64 bytes"),
        ("A" * 88, "must be a key of 24 to 64 bytes"),
        ("\n", "is empty"),
    ],
)
def test_a_secret_that_a_library_would_read_otherwise(
    tmp_path: Path, secret: str, says: str
) -> None:
    path = tmp_path / "secret"
    path.write_text(secret, encoding="utf-8")
    (found,) = problems(tmp_path, {HOOKS: signed(path)})
    assert found.startswith(f"{HOOKS}: providers.0")
    assert f"secrets.secret_file: {says}" in found
    assert secret.strip("\n") == "" or secret not in found


def test_whom_to_tell(tmp_path: Path) -> None:
    files = {HOOKS: f"{REPORTED}give_up_after = '36h'{WEBHOOK}", "channels/email.toml": EMAIL}
    assert load(tmp_path, files).endpoints == EndpointSettings(
        give_up_after=129_600.0, report_channel="email", report_recipient="ops@example.com"
    )
    (tmp_path / HOOKS).unlink()
    assert load(tmp_path, {}).endpoints == EndpointSettings()
    assert EndpointSettings().give_up_after == 5 * 86400


@pytest.mark.parametrize(
    ("files", "line"),
    [
        ({HOOKS: REPORTED + WEBHOOK}, f"{HOOKS}: endpoints.report_channel: channel email is"),
        ({HOOKS: "[endpoints]\nreport_channel = 'sms'" + WEBHOOK}, f"{HOOKS}: endpoints: report_"),
        ({HOOKS: "[endpoints]\nreport_recipient = 'x'" + WEBHOOK}, f"{HOOKS}: endpoints: report_"),
        (
            {HOOKS: REPORTED.replace("email", "sms") + WEBHOOK},
            f"{HOOKS}: endpoints: report_recipient: must be a phone number",
        ),
        (
            {HOOKS: REPORTED.replace("email", "webhook") + WEBHOOK},
            f"{HOOKS}: endpoints.report_channel: ",
        ),
        ({HOOKS: "[endpoints]\nminimum_failures = 0" + WEBHOOK}, f"{HOOKS}: endpoints.minimum_f"),
        ({HOOKS: "[endpoints]\ngive_up_after = 'soon'" + WEBHOOK}, f"{HOOKS}: endpoints.give_up"),
        ({"channels/sms.toml": "[endpoints]" + SMS}, "channels/sms.toml: endpoints: unknown key"),
    ],
)
def test_what_can_be_wrong(tmp_path: Path, files: dict[str, str], line: str) -> None:
    (found,) = problems(tmp_path, files)
    assert found.startswith(line)
    assert "ops@example.com" not in found


TOKEN = "secrets.token_file = '{}'\n"


def test_who_gets_a_token_is_said(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("k-161803")
    text = WEBHOOK + TOKEN.format(secret)
    (found,) = problems(tmp_path, {HOOKS: text})
    assert found.startswith(f"{HOOKS}: providers.0: match: is required, or a secret would be sent")
    assert problems(tmp_path, {HOOKS: text + "match = [{ host = 'a.example' }]\n"}) == []


@pytest.mark.parametrize(
    ("match", "url", "has_it"),
    [
        ("host = 'a.example'", "https://a.example/hook", True),
        ("host = 'a.example'", "http://a.example/hook", False),
        ("host = 'a.example', scheme = 'http'", "http://a.example/hook", True),
        ("host = 'a.example', scheme = 'http'", "https://a.example/hook", False),
        ("host = 'a.example'", "https://b.example/hook", False),
        ("host = 'a.example'", "https://a.example.evil.example/hook", False),
    ],
)
def test_a_token_goes_only_where_it_is_meant_for(
    tmp_path: Path, match: str, url: str, has_it: bool
) -> None:
    """The others go to the provider without one, and are refused by the one that has it."""
    secret = tmp_path / "secret"
    secret.write_text("k-161803")
    other = WEBHOOK.partition("[[providers]]")[2].replace('name = "', 'name = "other-')
    text = f"{WEBHOOK}{TOKEN.format(secret)}match = [{{ {match} }}]\n[[providers]]{other}"
    own, rest = load(tmp_path, {HOOKS: text}).channel("webhook").providers
    notification = Notification(channel="webhook", recipient=url, body="Hello")
    assert candidates([own, rest], notification) == [own if has_it else rest]
    assert accepts(own, notification) is has_it

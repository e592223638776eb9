"""Secrets by their name: as systemd's credentials in a unit, as files on a command line."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from notify.config import load_settings
from notify.errors import ConfigError
from tests.support.configs import EMAIL, WEBHOOK, load, write

ROOT = Path(__file__).parents[3]

BROKER = """
[broker]
urls = ["amqp://notify-worker@127.0.0.1:5672/notify"]
management_url = "http://notify-monitor@127.0.0.1:15672"
password_file = "broker-password"
"""
URL = "amqp://notify-worker:{}@127.0.0.1:5672/notify"


def secret(folder: Path, name: str, text: str) -> None:
    folder.mkdir(exist_ok=True)
    (folder / name).write_text(text + "\n")


@pytest.mark.parametrize("name", ["broker-password", "notify_broker-password"])
def test_a_unit_reads_its_credential(tmp_path: Path, name: str) -> None:
    secret(tmp_path / "credentials", name, "handed")
    secret(tmp_path / "secrets", "broker-password", "stored")
    handed = str(tmp_path / "credentials")
    settings = load(tmp_path, {"notify.toml": BROKER}, CREDENTIALS_DIRECTORY=handed)
    assert settings.broker.urls == (URL.format("handed"),)


def test_a_command_line_reads_the_stored_one(tmp_path: Path) -> None:
    secret(tmp_path / "secrets", "broker-password", "stored")
    settings = load(tmp_path, {"notify.toml": BROKER})
    assert settings.broker.urls == (URL.format("stored"),)
    assert settings.broker.management_url == "http://notify-monitor:stored@127.0.0.1:15672"


def test_whoever_only_asks_may_have_another_password(tmp_path: Path) -> None:
    secret(tmp_path / "secrets", "broker-password", "one")
    secret(tmp_path / "secrets", "management-password", "other")
    text = BROKER + 'management_password_file = "management-password"\n'
    settings = load(tmp_path, {"notify.toml": text})
    assert settings.broker.urls == (URL.format("one"),)
    assert settings.broker.management_url == "http://notify-monitor:other@127.0.0.1:15672"


def test_somebody_else_for_once_by_the_environment(tmp_path: Path) -> None:
    secret(tmp_path / "secrets", "broker-password", "one")
    secret(tmp_path / "elsewhere", "once", "two")
    settings = load(
        tmp_path,
        {"notify.toml": BROKER},
        NOTIFY_BROKER_URLS="amqp://setup@127.0.0.1:5672/notify",
        NOTIFY_BROKER_PASSWORD_FILE=str(tmp_path / "elsewhere" / "once"),
    )
    assert settings.broker.urls == ("amqp://setup:two@127.0.0.1:5672/notify",)


def test_the_environment_may_give_a_secret_by_its_name(tmp_path: Path) -> None:
    secret(tmp_path / "secrets", "once", "two")
    settings = load(tmp_path, {"notify.toml": BROKER}, NOTIFY_BROKER_PASSWORD_FILE="once")
    assert settings.broker.urls == (URL.format("two"),)


def test_a_secret_that_is_nowhere_is_named_by_its_key(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"broker\.password_file: cannot be read"):
        load(tmp_path, {"notify.toml": BROKER})


def test_a_user_without_a_password_is_refused(tmp_path: Path) -> None:
    text = BROKER.replace('password_file = "broker-password"\n', "")
    with pytest.raises(ConfigError, match="a user without a password: set password_file"):
        load(tmp_path, {"notify.toml": text})


# --- ops/installer/select-secrets ---------------------------------------------------------------

MAIN = """
[redis]
password_file = "redis-password"
[archive]
url = "postgresql://notify@127.0.0.1/notify"
password_file = "archive-password"
[receipts]
secret_file = "receipts-secret"
[links]
url = "https://notify.example.com/p"
secret_file = "links-secret"
previous_secret_files = ["links-of-last-year"]
[encryption]
key_file = "encryption-key"
previous_key_files = ["former-key"]
[alertmanager.oncall]
to = [{ channel = "webhook", recipient_file = "chat-url" }]
"""
TWILIO = """
[[providers]]
name = "twilio"
type = "profile"
profile = "twilio"
values = { account_sid = "AC1", from = "+15005550006" }
secrets = { auth_token_file = "twilio-token" }
"""
PUSH = """
[[providers]]
name = "android"
type = "profile"
profile = "fcm"
values = { project = "shop" }
secrets = { service_account_file = "fcm.json" }
"""
SIGNED = """
secrets.secret_file = "hook-key"
"""
WITH_ACCOUNTS = """
[[providers]]
name = "clinics"
type = "profile"
profile = "whatsapp-cloud"
tenant_values = ["phone_number_id", "language"]
tenant_secrets = ["token"]
"""
MAILS = """
username = "notify"
password_file = "mail-password"
dkim = { domain = "example.com", selector = "a", key_file = "mail-key" }
"""
SECRETS = {
    "redis-password": "one",
    "archive-password": "two",
    "hook-key": "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
    "links-secret": "1" * 32,
    "links-of-last-year": "2" * 32,
    "encryption-key": "3" * 32,
    "former-key": "4" * 32,
    "mail-password": "three",
    "mail-key": "nWGxne/9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A=",
    "publisher-password": "four",
    "receipts-secret": "6" * 32,
    "twilio-token": "seven",
    "fcm.json": '{"private_key": "ten"}',
    "shop-key": "8" * 32,
    "chat-url": "https://chat.example/nine",
}
WORKER = {"redis-password", "receipts-secret"}
LINKS = {"links-secret", "links-of-last-year"}
ENCRYPTION = {"encryption-key", "former-key"}


@pytest.mark.parametrize(
    ("unit", "given"),
    [
        ("webhook-urgent", {*WORKER, *ENCRYPTION, "hook-key", "shop-key"}),
        ("email-normal", {*WORKER, "mail-password", "mail-key"}),
        ("email-normal.2", {*WORKER, "mail-password", "mail-key"}),
        ("sms-urgent", {*WORKER, "twilio-token"}),
        (
            "normal.2",
            {*WORKER, *LINKS, "hook-key", "shop-key", "twilio-token", "mail-password", "mail-key"}
            | {"fcm.json", *ENCRYPTION},
        ),
        ("whatsapp-normal.2", WORKER | ENCRYPTION),
        ("push-urgent", {*WORKER, "fcm.json"}),
        ("person-normal", WORKER | LINKS),
        ("api", {*WORKER, *LINKS, *ENCRYPTION, "archive-password", "twilio-token", "chat-url"}),
        ("archiver", {"redis-password", "archive-password"}),
    ],
)
def test_a_unit_gets_the_secrets_that_it_uses(tmp_path: Path, unit: str, given: set[str]) -> None:
    """The others are there by name, with something that every key takes."""
    stored, handed = tmp_path / "etc/notify", tmp_path / "handed"
    files = {
        "notify.toml": MAIN,
        "channels/webhook.toml": WEBHOOK.replace("plain", "standard-webhooks") + SIGNED,
        "channels/email.toml": EMAIL + MAILS,
        "channels/sms.toml": TWILIO,
        "channels/whatsapp.toml": WITH_ACCOUNTS,
        "channels/push.toml": PUSH,
        "callbacks.toml": '[shop]\nurl = "https://shop.example/"\nsecret_file = "shop-key"',
    }
    stored.mkdir(parents=True)
    write(stored, files)
    for name, text in SECRETS.items():
        secret(stored / "secrets", name, text)
    handed.mkdir()
    secret(handed, "of-yesterday", "five")
    subprocess.run(
        [ROOT / "ops/installer/select-secrets", unit, "--root", str(tmp_path)],
        env={"PATH": os.environ["PATH"], "RUNTIME_DIRECTORY": str(handed)},
        check=True,
    )
    found = {path.name: path.read_text().strip() for path in handed.iterdir()}
    assert found.keys() == SECRETS.keys()
    assert {name for name, text in found.items() if text == SECRETS[name]} == given
    assert "push" in load_settings(stored, {"CREDENTIALS_DIRECTORY": str(handed)}).channels


def test_the_api_gets_the_key_of_each_shipped_profile_whose_receipts_are_signed() -> None:
    (known,) = re.findall(r"local keys='(.*)'", (ROOT / "ops/installer/select-secrets").read_text())
    profiles = "".join(path.read_text() for path in ROOT.glob("notify/providers/profiles/*/*.toml"))
    signing = re.findall(r'(?m)^(?:handshake .*)?secret = "(\w+)"', profiles)
    assert {*signing, "receipts_secret"} == set(known.split("|"))

"""The usual mistakes with a first real provider: each message names the setting and the remedy."""

import json

import pytest

from notify import Notification
from notify.config import load_settings
from notify.stores.loaded_providers import fingerprints
from notify.testing.sandbox import Answer
from tests.support.cli.running import shell_of
from tests.support.configs import EMAIL, SMS, WEBHOOK, write
from tests.support.deployment import sms
from tests.support.waiting import eventually

USER = EMAIL + 'username = "shop"\n'
LOGIN = USER + 'password_file = "env:SMTP_PASSWORD"\n'
SANDBOX = EMAIL.replace("mails", "local") + 'port = 8026\nsecurity = "none"\n'
API = '[[providers]]\nname = "api"\ntype = "profile"\nprofile = "resend-api"\n'
HOST_AND_PORT = EMAIL.replace("127.0.0.1", "mail.test:587")
IN_SECRETS = 'secrets/, a path, or "env:NAME"'


@pytest.fixture
def check(offline, tmp_path, monkeypatch):
    monkeypatch.setenv("SMTP_PASSWORD", "hunter2")

    def run(text, file="channels/email.toml"):
        write(tmp_path, {file: text, "misplaced": "hunter2"})
        ran = offline("config", "check")
        assert not ran.crash and "hunter2" not in ran.out + ran.err
        return ran

    return run


@pytest.mark.parametrize(
    ("text", "key", "remedy"),
    [
        (USER + 'password_file = "hunter2"', "password_file", IN_SECRETS),
        (USER + f'password_file = "{"hunter2" * 99}"', "password_file", IN_SECRETS),
        (USER + 'password_file = "${SMTP_PASSWORD}"', "password_file", IN_SECRETS),
        (USER + 'password_file = "$SMTP_PASSWORD"', "password_file", IN_SECRETS),
        (USER + 'password_file = "misplaced"', "password_file", "move it to"),
        (USER + 'password = "hunter2"', "password", "use password_file"),
        (USER + 'secrets.password_file = "x"', "secrets", "directly in [[providers]]"),
        (USER + 'oauth2.client_secret = "hunter2"', "client_secret", "use client_secret_file"),
        (EMAIL + 'user = "shop"', "user", "use username"),
        (EMAIL + "use_tls = true", "use_tls", "use security"),
        (EMAIL + "verify = false", "verify", "use ca_file"),
        (EMAIL + 'ca_file = "nowhere.pem"', "ca_file", IN_SECRETS),
        (EMAIL + 'security = "ssl"', "security", 'port 465 "tls"'),
        (EMAIL + 'rate = "5/s"', "rate", "use limits.rate"),
        (EMAIL + "[providers.limits]\nport = 587", "port", "above the line [providers.limits]"),
        (EMAIL.replace("notify@example.com", "Shop <a@example.com>"), "sender", "sender_name"),
        (EMAIL.replace("notify@example.com", "Shop<a@example.com>"), "sender", "sender_name"),
        (HOST_AND_PORT, "host", "the port goes into port"),
        (EMAIL.replace("127.0.0.1", "smtp://a:hunter2@mail.test"), "host", "without a scheme"),
        (EMAIL.replace("mails", "My Mail"), "name", "lower-case letters"),
        (EMAIL.replace("smtp", "twilio"), "type", 'type = "profile" and profile = "twilio"'),
        (EMAIL.replace("smtp", "SendGrid"), "type", 'profile = "sendgrid-api"'),
        (EMAIL.replace('type = "smtp"', ""), "type", "is required"),
        (EMAIL.replace("[[providers]]", "[providers]"), "providers", "double brackets"),
        (API + 'secrets.api_key_file = "hunter2"', "api_key_file", IN_SECRETS),
        (API + 'secrets.api_key = "hunter2"', "api_key", "use secrets.api_key_file"),
        (API + 'api_key = "hunter2"', "api_key", "use secrets.api_key_file"),
        (API + 'sender = "a@example.com"', "sender", "use values.sender"),
        (API + 'values.sender = "Shop <a@example.com>"', "sender", "values.sender_name"),
        (API + "values.sender = 7", "sender", "quotation marks"),
    ],
    ids=lambda text: text[-30:],
)
def test_an_error_names_the_key_and_the_remedy(text, key, remedy, check):
    ran = check(text)
    assert ran.code == 3
    assert any(f"{key}: " in line and remedy in line for line in ran.err.splitlines()), ran.err


def test_a_servers_password_gets_the_same_remedy(check):
    assert "use password_file" in check('redis.password = "hunter2"', "notify.toml").err


def test_errors_do_not_hide_each_other(check):
    ran = check(HOST_AND_PORT.replace("notify@", "Shop ") + 'password = "hunter2"')
    keys = {line.partition("providers.0.")[2].partition(":")[0] for line in ran.err.splitlines()}
    assert keys == {"host", "sender", "password"}


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        (EMAIL + "port = 465", 'set security = "tls"'),
        (EMAIL + 'port = 587\nsecurity = "tls"', 'set security = "starttls" or port = 465'),
        (LOGIN + 'security = "none"', 'set security = "starttls"'),
        (LOGIN.replace("127.0.0.1", "SMTP.office365.com"), "oauth2, or use the profile microsoft"),
        (SANDBOX + EMAIL, "local is a sandbox beside mails, and gets every message"),
        (EMAIL + SANDBOX, ""),
        (EMAIL + HOST_AND_PORT.replace("mails", "spare"), "provider spare: host: "),
        (EMAIL.replace("127.0.0.1", "..."), "fill in host"),
        (EMAIL + "port = 993", "set port to 587 or 465"),
        (EMAIL.replace("127.0.0.1", "mail.test\u200b"), "host: has the invisible character U+200B"),
        (EMAIL.replace("127.0.0.1", "mail.test,"), "host: must be a name"),
        (LOGIN.replace("shop", "'shop'"), "username: has quotation marks"),
        (SANDBOX + 'senders = ["*@a.test"]\n' + EMAIL, "every message from its senders"),
        (EMAIL + SANDBOX + 'applications = ["a"]', "every message (only for the application a)"),
        (EMAIL + 'applications = ["a"]\n' + SANDBOX, "every message without a dedicated provider"),
        (SANDBOX, ""),
        (EMAIL.replace("127.0.0.1", "::1"), ""),
        (LOGIN + 'port = 465\nsecurity = "tls"', ""),
    ],
    ids=lambda text: text[-30:],
)
def test_what_may_work_gets_at_most_a_warning(text, warning, check):
    ran = check(text)
    assert (ran.code, warning in ran.out, "warning" in ran.out) == (0, True, bool(warning)), ran


@pytest.mark.parametrize("secret", ["\ufeffhunter2", "hunter2 \n", "hunter2\n\n", "\thunter2"])
def test_invisible_characters_around_a_password_get_a_warning(secret, check, monkeypatch):
    monkeypatch.setenv("SMTP_PASSWORD", secret)
    assert "warning: provider mails: password_file: " in check(LOGIN).out


def test_a_sandbox_gets_its_countries_but_not_what_others_leave(check):
    real = SMS.replace("texts", "real").replace("127.0.0.1:8025", "127.0.0.1:1")
    limited = ("[[providers]]", '[[providers]]\ncountries = ["+1"]')
    assert "every message to +1," in check(SMS.replace(*limited) + real, "channels/sms.toml").out
    assert "warning" not in check(real.replace(*limited) + SMS, "channels/sms.toml").out


@pytest.mark.parametrize(
    ("path", "shown"),
    [
        ("/api/v2/notify-events/", "/api/v2/notify-events/"),
        ("/webHooks/status.php?key=hunter2", "/webHooks/status.php?***"),
        ("/hooks/hunter2/xKqPzLmW/3f2a9c1e-77aa", "/hooks/***/***/***"),
    ],
)
def test_a_callbacks_test_shows_its_path_without_tokens(
    path, shown, check, offline, sandbox, monkeypatch
):
    monkeypatch.setenv("KEY", "a" * 44)
    check(WEBHOOK, "channels/webhook.toml")
    check(f'[shop]\nurl = "{sandbox.http_url}{path}"\nsecret_file = "env:KEY"', "callbacks.toml")
    assert f"POST {sandbox.http_url}{shown}\n" in offline("callback", "test", "shop").out


@pytest.mark.parametrize("url", ["http://[", "https://hunter2]/path"])
def test_a_broken_url_in_a_secret_is_refused(url, check, monkeypatch):
    monkeypatch.setenv("URL", url)
    hook = WEBHOOK + 'match = [{ host = "a.test" }]\nurl_file = "env:URL"'
    assert "url_file: holds a URL" in check(hook, "channels/webhook.toml").err
    api = API + 'values.sender = "a@example.com"\nsecrets.api_key_file = "env:URL"'
    assert "api_key_file: holds a URL" in check(api).err


def test_a_provider_in_an_invalid_file_is_not_called_missing(check, offline):
    check(SMS, "channels/sms.toml")
    check(HOST_AND_PORT)
    assert "in a valid file" in offline("providers", "test", "mails", "--to=a@example.com").err


def test_another_file_login_or_proxy_needs_a_restart_but_a_rotation_does_not(check, tmp_path):
    def loaded(text, **environ):
        assert check(text).code == 0
        return str(fingerprints(load_settings(tmp_path, environ=environ).channels))

    for folder in ("secrets", "copies"):
        (tmp_path / folder).mkdir()
    write(tmp_path, {"secrets/old": "1", "secrets/new": "2", "copies/notify_old": "3"})
    old = USER + 'password_file = "old"\n'
    assert loaded(old) == loaded(old, CREDENTIALS_DIRECTORY=str(tmp_path / "copies"))
    api = API + 'values.sender = "a@example.com"\nsecrets.api_key_file = "old"\n'
    oauth2 = USER + 'oauth2.command = ["true"]'
    texts = [
        old,
        old.replace("old", "new"),
        LOGIN,
        oauth2,
        api,
        api + 'proxy = "http://proxy.test"',
    ]
    assert len({loaded(each, SMTP_PASSWORD="1") for each in texts}) == len(texts)


@pytest.mark.broker
@pytest.mark.redis
def test_the_advice_for_a_renamed_sandbox_and_for_a_login_that_was_given_up(
    deploy, sandbox, monkeypatch, capsys
):
    site = deploy(providers={"sms": SMS.replace("http://127.0.0.1:8025", sandbox.http_url)})
    shell = shell_of(site, monkeypatch, capsys)
    file = site.settings.directory / "channels/sms.toml"
    file.write_text(file.read_text().replace("jitter = 0", "jitter = 0\nmax_retries = 0"))
    site.start("worker", "normal")
    site.start("archiver")
    site.send(sms(id="text"))
    site.until_sent("text")
    monkeypatch.setenv("NOTIFY_SANDBOX_HTTP", sandbox.http_url)
    assert "nothing left this machine" in shell("status", "text").out
    monkeypatch.delenv("NOTIFY_SANDBOX_HTTP")
    assert "nothing left this machine" not in shell("status", "text").out

    sandbox.script("+491701234568", *[Answer(status=401)] * 50)
    site.send(sms(id="denied", recipient="+491701234568"))
    eventually(lambda: "dead replay" in shell("status", "denied").out, "the dead letter")
    assert "check the password or token" in shell("status", "denied").out


@pytest.mark.broker
@pytest.mark.redis
def test_statuses_and_states_follow_the_workers_not_the_files(deploy, sandbox, monkeypatch, capsys):
    texts = SMS.replace("texts", "sandbox-sms").replace("http://127.0.0.1:8025", sandbox.http_url)
    site = deploy(providers={"sms": texts, "webhook": f'{WEBHOOK}sandbox = "{sandbox.http_url}"\n'})
    shell = shell_of(site, monkeypatch, capsys)
    worker = site.start("worker", "normal")
    hook = Notification(id="hook", channel="webhook", recipient="https://shop.invalid/", data={})
    site.send(sms(id="text"), hook)
    site.until_sent("text")
    site.until_sent("hook")

    def state():
        (row,) = (e for e in json.loads(shell("providers", "--json").out) if e["channel"] == "sms")
        return row["state"], row["notes"]

    assert state() == ("in use", "")
    file = site.settings.directory / "channels/sms.toml"
    file.write_text(file.read_text().replace(sandbox.http_url, "http://127.0.0.1:1"))
    eventually(lambda: state()[0] == "needs restart", "the worker's note")
    file.write_text(file.read_text().replace("sandbox-sms", "real"))
    assert state() == ("needs restart", "workers still use sandbox-sms; restart them")
    for id in ("text", "hook"):
        status = shell("status", id).out
        assert "nothing left this machine" in status and "ask the provider" not in status

    sandbox.script("+491701234568", *[Answer(status=401)] * 50)
    site.send(sms(id="denied", recipient="+491701234568"))
    advice = "Command: notify providers test sandbox-sms"
    eventually(lambda: advice in shell("status", "denied").out, "the advice to test the account")
    worker.stop()
    assert state()[0] != "needs restart"

"""Keys and secrets from the environment."""

import json
import ssl
from pathlib import Path

import certifi
import pytest

from notify.cli.main import cli
from notify.config import load_settings
from notify.config.environment import key_variables
from notify.config.reference import reference
from notify.errors import ConfigError
from notify.providers.http.tokens import access_tokens
from tests.support.cli.parsing import options
from tests.support.configs import EMAIL, SMS, load, problems, write

SECRET = "s3cret,with ${NOTHING} and 24 characters"
BROKER = "amqp://app:pw@rabbitmq.example/notify"
TO = '[{ channel = "sms", recipient = "+491701234567" }]'


def test_every_key_of_the_reference_has_its_variable():
    rows = [row for row in reference() if row["of"] == "notify.toml"]
    # The keys within a list of tables are set with that list.
    within = ("archive.keep_less.", "alertmanager.to.")
    rows = [row for row in rows if not row["key"].startswith(within)]
    assert len(rows) > 60
    for row in rows:
        name = "NOTIFY_" + row["key"].replace(".", "_").upper()
        assert name in row["meaning"].replace("_NAME_", "_"), row["key"]


def test_every_default_can_be_written_in_its_variable(tmp_path):
    environ = {}
    for row in reference():
        name = "NOTIFY_" + row["key"].replace(".", "_").upper()
        if row["of"] == "notify.toml" and name in key_variables() and row["default"]:
            environ[name] = row["default"].strip('"')
    assert len(environ) > 25
    assert load(tmp_path, {}, **environ).model_dump() == load(tmp_path, {}).model_dump()


def test_no_variable_also_sets_an_option():
    assert dict(options(cli)).keys() & key_variables().keys() == set()


@pytest.mark.parametrize(
    ("name", "text", "toml"),
    [
        ("BROKER_HEARTBEAT", "20", "[broker]\nheartbeat = 20"),
        ("BROKER_CONFIRM_TIMEOUT", "2.5", "[broker]\nconfirm_timeout = 2.5"),
        ("BROKER_CONFIRM_TIMEOUT", "1m", "[broker]\nconfirm_timeout = 60"),
        ("BROKER_RETRY_DELAYS", "1, 5,30", "[broker]\nretry_delays = [1, 5, 30]"),
        ("BROKER_RETRY_DELAYS", "[1, 5]", "[broker]\nretry_delays = [1, 5]"),
        ("BROKER_MANAGEMENT_URL", "http://a", '[broker]\nmanagement_url = "http://a"'),
        ("MANAGEMENT_URL", "http://a", '[broker]\nmanagement_url = "http://a"'),
        ("REDIS_PREFIX", "007", '[redis]\nprefix = "007"'),
        ("REDIS_REPLICAS", "0", "[redis]\nreplicas = 0"),
        ("METRICS_HEARTBEATS", "false", "[metrics]\nheartbeats = false"),
        ("METRICS_ADDRESS", "::", '[metrics]\naddress = "::"'),
        ("ARCHIVE_KEEP_SENT", "0", "[archive]\nkeep_sent = 0"),
        ("CONSOLE_GROUPS", '{ "*" = "viewer" }', '[console.groups]\n"*" = "viewer"'),
        ("CONSOLE_GROUPS", '{"Ops": "operator"}', '[console.groups]\nOps = "operator"'),
        ("SUPPRESSIONS_STOP_WORDS", "NO,GO AWAY", '[suppressions]\nstop_words = ["NO", "GO AWAY"]'),
        ("LINKS_PAGE_PT_BR_SAVE", "Salvar", '[links.page.pt-BR]\nsave = "Salvar"'),
        ("ALERTMANAGER_OPS_TO", TO, f"[alertmanager.ops]\nto = {TO}"),
        ("ALERTMANAGER", f"{{ ops = {{ to = {TO} }} }}", f"[alertmanager.ops]\nto = {TO}"),
        (
            "ARCHIVE_KEEP_LESS",
            '[{ channel = "email", keep = "30d" }]',
            '[[archive.keep_less]]\nchannel = "email"\nkeep = "30d"',
        ),
    ],
)
def test_a_variable_means_what_the_key_means(tmp_path, name, text, toml):
    given = load(tmp_path, {}, **{f"NOTIFY_{name}": text}).model_dump()
    assert given == load(tmp_path, {"notify.toml": toml}).model_dump()
    assert given != load(tmp_path, {}).model_dump()


def test_a_variable_changes_one_key_of_a_named_table(tmp_path):
    files = {"notify.toml": f"[alertmanager.on-call]\nto = {TO}"}
    settings = load(tmp_path, files, NOTIFY_ALERTMANAGER_ON_CALL_PRIORITY="normal")
    assert {name: each.priority for name, each in settings.alertmanager.items()} == {
        "on-call": "normal"
    }


def test_empty_and_foreign_variables_change_nothing(tmp_path):
    # Kubernetes makes such variables for a service named notify-api.
    environ = {"NOTIFY_API_PORT": "tcp://10.0.0.1:8460", "NOTIFY_REDIS_PREFIX": ""}
    assert load(tmp_path, {}, **environ).model_dump() == load(tmp_path, {}).model_dump()


def test_secrets_of_the_main_file_come_from_variables_as_they_are(tmp_path):
    settings = load(
        tmp_path,
        {"notify.toml": '[receipts]\nsecret_file = "not-mounted"'},
        NOTIFY_RECEIPTS_SECRET=f"{SECRET}\n",
        NOTIFY_LINKS_URL="https://notify.example.com/p",
        NOTIFY_LINKS_SECRET="n" * 24,
        NOTIFY_LINKS_PREVIOUS_SECRETS=json.dumps([SECRET, "o" * 24]),
        NOTIFY_REDIS_URL="redis://default@redis.example/0",
        NOTIFY_REDIS_PASSWORD="a/b@c",
    )
    assert settings.receipts.secret_file.get_secret_value() == SECRET
    previous = settings.links.previous_secret_files
    assert [each.get_secret_value() for each in previous] == [SECRET, "o" * 24]
    assert settings.redis.url == "redis://default:a%2Fb%40c@redis.example/0"
    assert "s3cret" not in repr(settings)


def test_certificates_come_from_a_variable(tmp_path):
    bundle = Path(certifi.where()).read_text()
    first = bundle[: bundle.index("-----END CERTIFICATE-----")] + "-----END CERTIFICATE-----\n"
    found = load(tmp_path, {}, NOTIFY_BROKER_CA=first).broker.ca_file
    assert len(ssl.create_default_context(cadata=found).get_ca_certs()) == 1


def test_secrets_of_providers_come_from_variables(tmp_path):
    oauth2 = 'username = "notify"\noauth2 = { token_file = "env:MAIL_TOKEN" }\n'
    files = {
        "channels/sms.toml": SMS + 'secrets.token_file = "env:SMS_TOKEN"\n',
        "channels/email.toml": EMAIL + oauth2,
    }
    settings = load(tmp_path, files, SMS_TOKEN=SECRET, MAIL_TOKEN="ya29.token")
    (texts,), (mails,) = (settings.channel(name).providers for name in ("sms", "email"))
    assert texts.secrets["token_file"].get_secret_value() == SECRET
    assert access_tokens(mails.oauth2).get(float("inf")).text == "ya29.token"


@pytest.mark.parametrize(
    ("value", "environ", "problem"),
    [
        ("env:SMS_TOKEN", {}, "environment variable SMS_TOKEN is not set"),
        ("env:SMS_TOKEN", {"SMS_TOKEN": " "}, "environment variable SMS_TOKEN is empty"),
        ("env:hunter2", {}, "env: must be followed by a variable's name in capitals"),
    ],
)
def test_a_providers_missing_variable_is_named(tmp_path, value, environ, problem):
    files = {"channels/sms.toml": SMS + f'secrets.token_file = "{value}"\n'}
    assert problems(tmp_path, files, **environ) == [
        f"channels/sms.toml: providers.0.secrets.token_file: {problem}"
    ]


@pytest.mark.parametrize(
    ("environ", "beginning"),
    [
        ({"RECEIPTS_SECRET": "hunter2"}, "NOTIFY_RECEIPTS_SECRET: must have at least 24"),
        ({"RECEIPTS_SECRET": "hunter2\udcff"}, "NOTIFY_RECEIPTS_SECRET: is not UTF-8"),
        ({"RECEIPTS_SECRET_FILE": "hunter2"}, "NOTIFY_RECEIPTS_SECRET_FILE: cannot be read"),
        ({"BROKER_HEARTBEAT": "hunter2"}, "NOTIFY_BROKER_HEARTBEAT: must be a valid integer"),
        ({"BROKER_CA": "hunter2"}, "NOTIFY_BROKER_CA: is not a certificate"),
        ({"BROKER_URLS": "amqp://hunter2@host/"}, "NOTIFY_BROKER_URLS: a user without a password"),
        ({"CONSOLE_GROUPS": "hunter2"}, "NOTIFY_CONSOLE_GROUPS: must be TOML or JSON"),
        ({"CONSOLE_GROUPS": '{a="hunter2"}'}, "NOTIFY_CONSOLE_GROUPS: a: must be 'viewer'"),
        ({"LINKS_SECRET": "hunter2" * 4}, "NOTIFY_LINKS_SECRET: links: url: is required"),
        ({"ARCHIVE_PASSWORD": "hunter2"}, "NOTIFY_ARCHIVE_PASSWORD: archive: password_file is"),
        (
            {"REDIS_PASSWORD": "hunter2", "REDIS_PASSWORD_FILE": __file__},
            "NOTIFY_REDIS_PASSWORD_FILE: NOTIFY_REDIS_PASSWORD is set too",
        ),
    ],
)
def test_an_error_names_the_variable_and_not_its_value(tmp_path, environ, beginning):
    (problem,) = problems(tmp_path, {}, **{f"NOTIFY_{k}": v for k, v in environ.items()})
    assert problem.startswith(beginning)
    assert "hunter2" not in problem


def test_a_variable_that_the_file_uses_keeps_its_meaning(tmp_path):
    main = '[broker]\nurls = ["amqp://app:${NOTIFY_BROKER_PASSWORD}@host/notify"]'
    broker = load(tmp_path, {"notify.toml": main}, NOTIFY_BROKER_PASSWORD="a%2Fb").broker
    assert broker.urls == ("amqp://app:a%2Fb@host/notify",)
    assert broker.management_url == "http://guest:guest@127.0.0.1:15672"


def test_an_application_needs_no_directory(tmp_path):
    environ = {"NOTIFY_BROKER_URLS": BROKER, "NOTIFY_APPLICATION_CHANNELS": "sms,email"}
    settings = load_settings(tmp_path / "none", environ)
    assert (settings.broker.urls, [*settings.channels]) == ((BROKER,), ["sms", "email"])


def test_the_files_of_the_channels_suffice_if_a_variable_names_rabbitmq(tmp_path):
    (write(tmp_path, {}) / "notify.toml").unlink()
    assert [*load_settings(tmp_path, {"NOTIFY_BROKER_URLS": BROKER}).channels] == ["sms"]
    with pytest.raises(ConfigError, match="there is no such file"):
        load_settings(tmp_path, {"NOTIFY_LOG_LEVEL": "DEBUG"})
    (tmp_path / "notify.toml.txt").touch()
    with pytest.raises(ConfigError, match="rename it"):
        load_settings(tmp_path, {"NOTIFY_BROKER_URLS": BROKER})

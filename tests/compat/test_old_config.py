"""A configuration of release 0.1 loads, and its providers make the same requests."""

import json
from base64 import b64decode
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from standardwebhooks import Webhook

from notify import Notification
from notify.config.secrets import secret_files
from notify.core.outcomes import DeliveryFailure
from notify.providers import build_provider
from notify.testing.sandbox import Answer
from tests.compat import old_config
from tests.compat.old_config import SECRETS
from tests.support.configs import SMS, problems
from tests.support.deployment import sms


@pytest.fixture
def settings(tmp_path, sandbox):
    loaded = old_config.load(tmp_path, sandbox.http_url)
    assert loaded.problems == []
    return loaded


def send(settings, notification, name):
    providers = settings.channel(notification.channel).providers
    provider = build_provider(next(each for each in providers if each.name == name))
    return provider.send(notification, deadline=20)


def test_old_keys_keep_their_effect(settings):
    assert settings.broker.retry_delays == (1, 30, 900)
    assert settings.channel("sms").policy("normal").factor == 3


def test_each_old_key_gets_one_line_that_names_the_replacement(settings, tmp_path):
    lines = dict(
        each.removeprefix(f"{tmp_path}/").rsplit(": ", 1) for each in settings.deprecations
    )
    for key, replacement in {
        "notify.toml: broker.rungs": "broker.retry_delays",
        "channels/sms.toml: providers.0.type": "generic-http",
        "channels/sms.toml: providers.1.token_file": "secrets.token_file",
        "channels/sms.toml: providers.1.answers": "[providers.answers]",
        "channels/sms.toml: providers.2.ca_file": "has no effect",
        "channels/webhook.toml: providers.0.type": "standard-webhooks",
        "channels/webhook.toml: providers.0.token_file": "restrict that with match",
    }.items():
        assert replacement in lines[key]
    assert len(lines) == len(settings.deprecations)
    assert SECRETS["token"] not in f"{settings.deprecations} {settings!r}"


def test_http_sms_sends_its_own_body_headers_and_token(settings, sandbox):
    sandbox.script("+491701234567", Answer(body='{"result": {"id": "gw-1"}}'))
    expires_at = datetime.now(UTC) + timedelta(hours=1)
    first = sms("Hi {id}", id="one", priority="bulk", expires_at=expires_at)
    assert send(settings, first, "texts").provider_id == "gw-1"
    send(settings, sms("Hi", id="two"), "texts")
    one, two = sandbox.received()
    body = {"to": "+491701234567", "text": "Hi", "tags": ["normal", "{other}"]}
    assert json.loads(b64decode(one.raw)) == body | {"text": "Hi {id}", "ttl": 600}
    assert json.loads(b64decode(two.raw)) == body
    assert one.headers.items() >= {
        ("authorization", f"Bearer {SECRETS['token']}"),
        ("x-account", "shop-{id}"),
        ("idempotency-key", "one"),
    }


def test_http_sms_can_use_put(tmp_path):
    file = old_config.FILES["channels/sms.toml"].replace('"POST"', '"PUT"')
    settings = old_config.load(tmp_path, files={"channels/sms.toml": file})
    request = build_provider(settings.channel("sms").providers[0]).preview(sms())
    assert request.startswith("PUT https://gateway.invalid/sms")


def test_a_profile_gets_the_old_headers_and_token(settings, sandbox):
    send(settings, sms(), "spare")
    headers = sandbox.received()[0].headers
    assert (headers["authorization"], headers["x-account"]) == ("Bearer s3cret-token", "shop-{id}")


def test_a_webhook_is_signed_with_both_keys(settings, sandbox):
    hook = Notification(channel="webhook", recipient=f"{sandbox.http_url}/hook/a", data={"n": 1})
    send(settings, hook, "hooks")
    (received,) = sandbox.received()
    for key in ("new-key", "old-key"):
        assert Webhook(SECRETS[key]).verify(b64decode(received.raw), received.headers) == {"n": 1}
    assert received.headers["authorization"] == "Bearer s3cret-token"


@pytest.mark.parametrize("name", ["texts", "spare"])
@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (200, '{"error": {"code": 0}}', "sent"),
        (200, "{}", "sent"),
        (200, '{"error": {"code": "7"}}', "temporary provider_busy slow_down"),
        (200, '{"error": {"code": "eight"}}', "temporary provider_busy slow_down"),
        (200, '{"error": {"code": 9}}', "permanent recipient_refused"),
        (200, "<html>", "unknown connection_lost"),
        (201, "<html>", "sent"),
        (409, "<html>", "sent"),
        (404, "{}", "permanent endpoint_gone"),
        (500, '{"error": {"code": 9}}', "temporary provider_error"),
    ],
)
def test_old_answer_rules_decide_first(settings, sandbox, name, status, body, expected):
    sandbox.script("+491701234567", Answer(status=status, body=body))
    try:
        send(settings, sms(), name)
    except DeliveryFailure as failure:
        flags = [flag for flag in ("slow_down", "suppress") if getattr(failure, flag)]
        assert " ".join([failure.kind, failure.reason, *flags]) == expected
    else:
        assert expected == "sent"


def test_a_rule_disables_an_endpoint_and_no_header_is_quoted(settings, sandbox):
    sandbox.script("/hook/a", Answer(status=404, body="no account shop-{id} for s3cret-token"))
    hook = Notification(channel="webhook", recipient=f"{sandbox.http_url}/hook/a", body="Hi")
    with pytest.raises(DeliveryFailure) as raised:
        send(settings, hook, "hooks")
    assert raised.value.suppress
    assert raised.value.answer == "no account *** for ***"


def test_signing_keys_outside_the_folder_count_as_secrets(tmp_path):
    (tmp_path / "webhook.toml").write_text('signing_secret_files = ["/keys/new", "/keys/old"]')
    assert secret_files(tmp_path, {}) == [Path("/keys/new"), Path("/keys/old")]


@pytest.mark.parametrize("line", ["allow = '10.0.0.0/8'", "ports = [8443]", "schemes = ['https']"])
def test_url_rules_on_a_provider_with_a_fixed_url_cause_a_warning(tmp_path, line):
    settings = old_config.load(tmp_path, files={"channels/sms.toml": SMS + line})
    assert settings.problems == []
    warning = f"sms.toml: providers.0.{line.split()[0]}: has no effect, because this provider has a"
    assert [each for each in settings.deprecations if warning in each]


def test_an_own_profile_hides_one_that_was_shipped_later(tmp_path):
    (tmp_path / "providers").mkdir()
    (tmp_path / "providers/vonage.toml").write_text(
        'title = "Ours"\nsource = "https://example.com"\nchannels = ["sms"]\n'
        'values.url.about = "URL"\nrequest.url = "{value.url}"'
    )
    own = {"channels/sms.toml": SMS.replace("generic-http", "vonage")}
    settings = old_config.load(tmp_path, files=own)
    assert settings.channel("sms").providers[0].profile.title == "Ours"
    assert any("vonage.toml: hides the shipped profile" in x for x in settings.deprecations)


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ('type = "http-sms"', "url: is required"),
        ('type = "http-sms"\nurl = "https://a.example"\nmethod = "GET"', "method: "),
        ('type = "http-sms"\nurl = "https://a.example"\ntoken_file = "/no"', "token_file: cannot"),
        ('type = "http-sms"\nurl = "https://a.example"\nurll = 1', "urll: unknown key"),
        ('type = "http-sms"\nurl = "https://a.example"\nanswers = [{outcome = "sent"}]', "answers"),
        ('type = "webhook"\nsigning_secret_files = 1', "signing_secret_files: must be a list"),
    ],
)
def test_an_error_in_an_old_provider_names_its_key(tmp_path, keys, problem):
    (found,) = problems(tmp_path, {"channels/sms.toml": f'[[providers]]\nname = "a"\n{keys}'})
    assert found.startswith(f"channels/sms.toml: providers.0.{problem}")


def test_each_withdrawn_key_gets_one_line_that_says_what_holds_instead(settings, tmp_path):
    lines = dict(each.removeprefix(f"{tmp_path}/").rsplit(": ", 1) for each in settings.withdrawn)
    for key, instead in {
        "notify.toml: care": "notify-replay.timer",
        "notify.toml: schedules": "notify-schedules.timer",
        "notify.toml: archive.batch_size": "500",
        "channels/email.toml: send.lease": "send.deadline",
    }.items():
        assert instead in lines[key]


@pytest.mark.broker
@pytest.mark.redis
def test_only_config_check_mentions_a_withdrawn_key_or_variable(deployment):
    with (deployment.directory / "config/notify.toml").open("a") as file:
        file.write('[care]\nenabled = "${NOT_SET}"\n')
    deployment.environ["NOTIFY_ARCHIVE_BATCH_SIZE"] = "many"
    checked = deployment.cli("config", "check")
    assert checked.returncode == 0, checked.stderr
    care, variable = checked.stderr.splitlines()
    assert "notify.toml: care: is ignored; notify-replay.timer" in care
    assert "NOTIFY_ARCHIVE_BATCH_SIZE: is ignored" in variable
    assert variable.endswith("You can remove it")
    assert deployment.cli("queues").stderr == ""
    assert deployment.cli("config", "reference", "care").returncode == 2


@pytest.mark.broker
@pytest.mark.redis
def test_an_old_key_that_is_still_read_causes_a_warning_in_doctor(deployment):
    with (deployment.directory / "config/channels/sms.toml").open("a") as file:
        file.write('\n[[providers]]\nname = "old"\ntype = "http-sms"\n')
        file.write(f'url = "{deployment.sandbox.http_url}/sms"\n')
    findings = json.loads(deployment.cli("doctor", "--json").stdout)["findings"]
    (finding,) = (each for each in findings if each["check"] == "config-old")
    assert finding["severity"] == "warning"
    assert "generic-http" in finding["what"]

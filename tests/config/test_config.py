"""What a configuration becomes, and what every key of it means."""

import shutil
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import certifi
import pytest

from notify.config import ProfileProvider, Settings, load_settings
from notify.config.reference import reference
from notify.config.types import SentinelUrl, parse_duration, read_sentinel_url
from notify.core.channels import CHANNELS
from notify.core.notification import Notification
from notify.errors import ConfigError
from notify.intake import prepare
from notify.intake.sms import preview_sms
from tests.support.configs import EMAIL, SHIPPED, SMS, WEBHOOK, load, problems


def test_the_shipped_configuration_loads_without_any_environment() -> None:
    settings = load_settings(SHIPPED, {})
    assert settings.queues() == [
        (channel, priority)
        for channel in ("sms", "email", "webhook")
        for priority in ("urgent", "normal", "bulk")
    ]
    horizons = {n: c.retry.give_up_after for n, c in settings.channels.items()}
    assert (horizons["sms"].urgent, horizons["sms"].normal) == (15 * 60, 4 * 3600)
    assert (horizons["email"].normal, horizons["webhook"].normal) == (86400, 4 * 86400)


# Where a shipped file differs from the built-in default. None of them decides whether a result is
# right: they are sizes, the spelling of dashes and quotes, and how long a retry or a run may wait.
MATTERS_OF_TASTE = {
    "*": ("queues",),
    "sms": ("texts.transliterate",),
    "webhook": ("retry.give_up_after.normal",),
    "person": ("retry.give_up_after", "send.retention"),
}


def differences(shipped, built_in, prefix=""):
    for key, value in shipped.items():
        if isinstance(value, dict) and isinstance(built_in[key], dict):
            yield from differences(value, built_in[key], f"{prefix}{key}.")
        elif value != built_in[key]:
            yield prefix + key


def test_the_shipped_files_have_the_built_in_defaults(tmp_path) -> None:
    shutil.copytree(SHIPPED, tmp_path, dirs_exist_ok=True)
    for path in (tmp_path / "channels/optional").glob("*.toml"):
        path.rename(tmp_path / "channels" / path.name)
    shipped = load_settings(tmp_path, {})
    assert set(shipped.channels) == set(CHANNELS)
    common = Settings().model_dump()
    assert shipped.model_copy(update={"channels": {}, "categories": {}}).model_dump() == common
    for name, channel in shipped.channels.items():
        built_in = type(channel)(providers=channel.providers).model_dump()
        allowed = (*MATTERS_OF_TASTE["*"], *MATTERS_OF_TASTE.get(name, ()))
        found = differences(channel.model_dump(), built_in)
        assert [each for each in found if not each.startswith(allowed)] == [], name


def test_the_shipped_files_are_short() -> None:
    for path in (SHIPPED / "notify.toml", *(SHIPPED / "channels").rglob("*.toml")):
        assert len(path.read_text("utf-8").splitlines()) <= 40


@pytest.mark.parametrize("space", "\u00a0\u202f\u2009\u200b\u2060\ufeff")
def test_as_shipped_an_unusual_space_costs_an_sms_no_segment(space) -> None:
    text = Notification(channel="sms", recipient="+491701234567", body=f"{'a' * 140} 5{space}PM")
    assert preview_sms(text, load_settings(SHIPPED, {}))["segments"] == 1


def test_the_reference_has_every_key_with_meaning_and_default() -> None:
    rows = {(row["key"], row["of"]): row for row in reference()}
    everywhere = ", ".join(CHANNELS)
    assert rows["redis.timeout", "notify.toml"]["default"] == '"2s"'
    assert any(
        key == "send.deadline" and "sms" in of and row["default"] == '"10s"'
        for (key, of), row in rows.items()
    )
    assert rows["send.deadline", "email"]["default"] == '"30s"'
    assert rows["retry.give_up_after.urgent", "sms, whatsapp"]["default"] == '"15m"'
    assert rows["throttle.per_recipient.messages", everywhere]["default"] == "required"
    assert rows["texts.default_region", "sms"]["default"] == ""
    assert rows["providers.host", "type smtp"]["default"] == "required"
    assert rows["log.level", "notify.toml"]["meaning"] == (
        "DEBUG, INFO, WARNING or ERROR. Environment: NOTIFY_LOG_LEVEL."
    )
    assert [key for (key, _), row in rows.items() if not row["meaning"]] == []


def test_the_reference_shows_the_defaults_of_a_table_with_its_keys() -> None:
    defaults = {row["key"]: row["default"] for row in reference()}
    assert defaults["providers.answers"] == ""
    assert defaults["providers.answers.format"] == '"json"'


def test_a_mistake_in_one_file_leaves_the_other_channels_alone(tmp_path: Path) -> None:
    """Commands that look go on; whoever needs that channel is told which key is wrong."""
    files = {
        "channels/email.toml": EMAIL,
        "channels/webhook.toml": f"[endpoints]\ncolour = 1{WEBHOOK}",
    }
    settings = load(tmp_path, files)
    problem = f"{tmp_path}/channels/webhook.toml: endpoints.colour: unknown key"
    assert settings.problems == [problem]
    assert list(settings.channels) == ["email", "sms"]
    assert {channel for channel, _ in settings.queues()} == {"sms", "email", "webhook"}
    with pytest.raises(ConfigError, match=r"webhook.toml: endpoints.colour: unknown key"):
        settings.channel("webhook")
    hook = Notification(channel="webhook", recipient="https://example.com", body="Hello")
    with pytest.raises(ConfigError, match=r"webhook.toml: endpoints.colour: unknown key"):
        prepare(hook, settings, datetime.now(UTC))


def test_a_channel_that_a_reload_brought_back_can_be_used(tmp_path: Path) -> None:
    """On SIGHUP beat copies the new channels into the settings that it started with."""
    broken = load(tmp_path, {"channels/webhook.toml": f"colour = 1{WEBHOOK}"})
    mended = load(tmp_path, {"channels/webhook.toml": WEBHOOK})
    reloaded = broken.model_copy(update={"channels": mended.channels})
    assert reloaded.channel("webhook") == mended.channel("webhook")
    hook = Notification(channel="webhook", recipient="https://example.com", body="Hello")
    assert prepare(hook, reloaded, datetime.now(UTC)) is hook


def test_a_profile_with_a_mistake_stops_who_uses_it(tmp_path: Path) -> None:
    (tmp_path / "providers").mkdir()
    using = '[[providers]]\nname = "a"\ntype = "profile"\nprofile = "ours"\n'
    files = {"providers/ours.toml": "colour = 1", "channels/email.toml": using}
    settings = load(tmp_path, files)
    assert list(settings.channels) == ["sms"]
    assert "providers/ours.toml: colour: unknown key" in "".join(settings.problems)
    assert "email.toml: providers.0.profile: the profile ours is not valid" in "".join(
        settings.problems
    )


def test_texts_take_variables_from_the_environment(tmp_path: Path) -> None:
    files = {
        "notify.toml": '[redis]\nurl = "redis://${HOST:-127.0.0.1}:${PORT}/0"\n'
        '[broker]\nurls = ["amqp://${HOST:-a}"]\n[log]\nlevel = "${EMPTY:-}INFO"',
        "channels/sms.toml": SMS.replace("http://127.0.0.1:8025", "${GATEWAY}")
        + 'values.sender = "${KEY:-a b} $HOME ${lower} $${KEY:-x}"',
    }
    settings = load(tmp_path, files, PORT="6390", GATEWAY="https://gateway", HOST="")
    provider = settings.channel("sms").providers[0]
    assert isinstance(provider, ProfileProvider)
    assert settings.redis.url == "redis://127.0.0.1:6390/0"
    sender = "a b $HOME ${lower} $x"
    assert provider.values == {"url": "https://gateway/sms", "sender": sender}


def test_environment_twins_win_over_the_file(tmp_path: Path) -> None:
    text = (
        '[broker]\nurls = ["amqp://file"]\nmanagement_url = "http://file"\n'
        '[redis]\nurl = "redis://file"\n[archive]\nurl = "sqlite:///file"\n'
        '[log]\nlevel = "ERROR"\nformat = "text"'
    )
    settings = load(
        tmp_path,
        {"notify.toml": text},
        NOTIFY_BROKER_URLS="amqp://one/v,amqp://two/v",
        NOTIFY_MANAGEMENT_URL="http://env:15672",
        NOTIFY_REDIS_URL="redis://env",
        NOTIFY_ARCHIVE_URL="postgresql://env/archive",
        NOTIFY_LOG_LEVEL="DEBUG",
        NOTIFY_LOG_FORMAT="json",
    )
    assert settings.broker.urls == ("amqp://one/v", "amqp://two/v")
    assert settings.broker.management_url == "http://env:15672"
    assert settings.redis.url == "redis://env"
    assert settings.archive.url == "postgresql://env/archive"
    assert (settings.log.level, settings.log.format) == ("DEBUG", "json")


def test_an_empty_twin_is_no_twin(tmp_path: Path) -> None:
    assert load(tmp_path, {}, NOTIFY_REDIS_URL="").redis == Settings().redis


def test_passwords_from_files_go_into_urls_quoted(tmp_path: Path) -> None:
    secret = tmp_path / "password"
    secret.write_text("p@ss/w:rd%#?\n", encoding="utf-8")
    text = (
        f'[broker]\npassword_file = "{secret}"\nurls = ["amqp://me@a:1/v", "amqps://me:old@b/v"]\n'
        f'management_url = "http://me@a:2, http://me@b:2"\n[redis]\npassword_file = "{secret}"\n'
        f'url = "redis://127.0.0.1:6379/3"\n[archive]\npassword_file = "{secret}"\n'
        f'url = "postgresql://me@a:5432/dead?sslmode=verify-full"'
    )
    settings = load(tmp_path, {"notify.toml": text})
    quoted = "p%40ss%2Fw%3Ard%25%23%3F"
    assert settings.broker.urls == (f"amqp://me:{quoted}@a:1/v", f"amqps://me:{quoted}@b/v")
    assert settings.broker.management_url == f"http://me:{quoted}@a:2,http://me:{quoted}@b:2"
    assert settings.redis.url == f"redis://:{quoted}@127.0.0.1:6379/3"
    archive = f"postgresql://me:{quoted}@a:5432/dead?sslmode=verify-full"
    assert settings.archive.url == archive


def test_only_the_last_line_break_is_taken_off_a_secret(tmp_path: Path) -> None:
    secret = tmp_path / "token"
    secret.write_bytes(b" with spaces \r\n")
    settings = load(tmp_path, {"channels/sms.toml": SMS + f"secrets.token_file = '{secret}'"})
    token = settings.channel("sms").providers[0].model_dump()["secrets"]["token_file"]
    assert token.get_secret_value() == " with spaces "


def test_networks_come_as_a_list_or_as_one_text(tmp_path: Path) -> None:
    def allowed(text: str, **environ: str) -> list[str]:
        files = {"channels/webhook.toml": f"{WEBHOOK}{text}"}
        (provider,) = load(tmp_path, files, **environ).channel("webhook").providers
        assert isinstance(provider, ProfileProvider)
        assert (provider.ports, provider.schemes) == ((80, 443), ("https", "http"))
        return [str(network) for network in provider.allow]

    assert allowed("") == allowed("allow = []") == allowed("allow = ''") == []
    assert allowed("allow = ['10.20.0.0/16', 'fd00::/8']") == ["10.20.0.0/16", "fd00::/8"]
    variable = "allow = '${NOTIFY_WEBHOOK_ALLOW:-}'"
    assert allowed(variable) == []
    networks = "127.0.0.0/8, ::1/128,"
    assert allowed(variable, NOTIFY_WEBHOOK_ALLOW=networks) == ["127.0.0.0/8", "::1/128"]


def test_no_webhook_goes_inside_unless_it_is_allowed_to() -> None:
    (provider,) = load_settings(SHIPPED, {}).channel("webhook").providers
    assert isinstance(provider, ProfileProvider)
    assert provider.allow == ()


def test_a_proxy_without_a_url_is_no_proxy(tmp_path: Path) -> None:
    text = SMS + "proxy = '${PROXY:-}'"
    for environ, proxy in (
        ({}, None),
        ({"PROXY": "http://u:p@proxy:3128"}, "http://u:p@proxy:3128"),
    ):
        (provider,) = (
            load(tmp_path, {"channels/sms.toml": text}, **environ).channel("sms").providers
        )
        assert isinstance(provider, ProfileProvider)
        assert provider.proxy == proxy


def test_only_the_certificates_of_a_file_are_taken(tmp_path: Path) -> None:
    bundle = Path(certifi.where())
    commented = tmp_path / "ca.pem"
    commented.write_text("# Größe\n" + bundle.read_text("utf-8"), encoding="utf-8")
    text = SMS + f"ca_file = '{commented}'"
    (provider,) = load(tmp_path, {"channels/sms.toml": text}).channel("sms").providers
    assert isinstance(provider, ProfileProvider)
    assert provider.ca_file is not None
    assert provider.ca_file.startswith("-----BEGIN CERTIFICATE-----")
    assert provider.ca_file.count("BEGIN") == bundle.read_text("utf-8").count("BEGIN CERT")


def test_a_file_without_certificates(tmp_path: Path) -> None:
    key = tmp_path / "key.pem"
    for content in ("", "-----BEGIN CERTIFICATE-----\nMIIB\n-----END CERTIFICATE-----\n", "\0\1"):
        key.write_text(content)
        found = problems(tmp_path, {"channels/sms.toml": f"{SMS}ca_file = '{key}'"})
        assert found == ["channels/sms.toml: providers.0.ca_file: is not a certificate file"]


def test_a_ca_file_needs_tls(tmp_path: Path) -> None:
    text = f"{EMAIL}ca_file = '{certifi.where()}'\nsecurity = 'none'"
    (problem,) = problems(tmp_path, {"channels/email.toml": text})
    assert problem == "channels/email.toml: providers.0: ca_file needs security starttls or tls"


def test_secrets_print_as_asterisks(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("hunter2")
    files = {
        "notify.toml": f"[broker]\npassword_file = '{secret}'\nurls = ['amqp://u:hunter2@a']\n"
        f"management_url = 'http://u:hunter2@a'\n[redis]\nurl = 'redis://:hunter2@a'\n"
        f"password_file = '{secret}'\n[archive]\nurl = 'postgresql://u:hunter2@a/b'",
        "channels/sms.toml": SMS
        + f"secrets.token_file = '{secret}'\nproxy = 'http://u:hunter2@proxy'",
        "channels/email.toml": EMAIL + f"username = 'u'\npassword_file = '{secret}'",
    }
    settings = load(tmp_path, files)
    for text in (repr(settings), str(settings), f"{settings.broker!r}", f"{settings.channels}"):
        assert "hunter2" not in text
    assert "**********" in repr(settings)


def test_sentinels_in_the_place_of_a_server(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("s3/cret")
    url = "redis+sentinel://default@[fd12::1]:26380,a:26379,b/main/3?ssl_ca_certs=ca.pem"
    text = f"[redis]\nurl = '{url}'\npassword_file = '{secret}'\n"
    text += f"sentinel_password_file = '{secret}'\n"
    found = read_sentinel_url(load(tmp_path, {"notify.toml": text}).redis.url)
    assert found == SentinelUrl(
        sentinels=(("fd12::1", 26380), ("a", 26379), ("b", 26379)),
        master="main",
        server_url="redis://default:s3%2Fcret@[fd12::1]:26380/3?ssl_ca_certs=ca.pem"
        "&sentinel_password=s3%2Fcret",
    )


def test_a_password_for_sentinels_needs_some(tmp_path: Path) -> None:
    secret = tmp_path / "secret"
    secret.write_text("hunter2")
    text = f"[redis]\nsentinel_password_file = '{secret}'\n"
    (problem,) = problems(tmp_path, {"notify.toml": text})
    assert problem == "notify.toml: redis: sentinel_password_file: url names no sentinels"


@pytest.mark.parametrize(
    "rest", ["", "a:26379", "a:26379/", "a:port/main", "a,,b/main", "a/main/first", "a/main/0/1"]
)
def test_sentinels_without_a_place_or_a_master(rest: str, tmp_path: Path) -> None:
    (problem,) = problems(
        tmp_path, {"notify.toml": f"[redis]\nurl = 'redis+sentinel://u:hunter2@{rest}'"}
    )
    assert problem == (
        "notify.toml: redis.url: must name the sentinels and the master they watch, as in"
        " redis+sentinel://host:26379,host:26379/name/0"
    )


@pytest.mark.parametrize(
    ("value", "seconds"),
    [(5, 5), (0.5, 0.5), ("10s", 10), ("1.5 m", 90), (" 24h ", 86400), ("7d", 604800)],
)
def test_durations(value: Any, seconds: float) -> None:
    assert parse_duration(value) == seconds


@pytest.mark.parametrize("value", ["", "10", "s", "-5s", "1e3s", "5 s m", "٥s", True, None, [5]])
def test_what_is_no_duration(value: Any) -> None:
    with pytest.raises(ValueError, match="must be a duration"):
        parse_duration(value)


def test_a_policy_is_what_its_channel_and_priority_say(tmp_path: Path) -> None:
    text = '[retry.give_up_after]\nurgent = "15m"\n[send]\nunknown = "resend"' + SMS
    text += "takes_idempotency_key = true\n"
    channel = load(tmp_path, {"channels/sms.toml": text}).channel("sms")
    urgent, normal = channel.policy("urgent"), channel.policy("normal")
    assert (urgent.give_up_after, normal.give_up_after) == (900, 4 * 3600)
    assert urgent.resend_unknown


def test_derived_values_follow_a_copy_and_are_no_part_of_the_settings(tmp_path: Path) -> None:
    used, fresh = load(tmp_path, {}), load(tmp_path, {})
    send, (provider,) = used.channel("sms").send, used.channel("sms").providers
    assert (send.lease, used.texts.max_segments) == (20, 6)
    assert not (provider.limits.any or provider.matches or provider.to_recipient)
    assert send.model_copy(update={"deadline": 20.0}).lease == 40
    assert provider.limits.model_copy(update={"daily": 5}).any
    assert used == fresh
    assert used.model_dump() == fresh.model_dump()
    assert used.model_dump_json() == fresh.model_dump_json()


def test_a_setting_for_an_unsafe_result_is_ignored(tmp_path) -> None:
    text = "[people]\none_phone = false\n[smtp]\nadd_one_click = true\n"
    (tmp_path / "notify.toml").write_text(text)
    (tmp_path / "channels").symlink_to(SHIPPED / "channels")
    variables = {"NOTIFY_PEOPLE_ONE_PHONE": "false", "NOTIFY_SMTP_ADD_ONE_CLICK": "true"}
    notes = load_settings(tmp_path, variables).withdrawn
    assert len(notes) == 4 and all("is ignored" in each for each in notes)

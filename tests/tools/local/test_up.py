"""The parts of ``notify up`` that need no servers; ``test_installed`` runs the whole command."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from notify.config import load_settings
from notify.config.api_keys import find_key
from notify.config.environment import nearest_variable
from notify.config.shipped import shipped_config
from notify.errors import ConfigError
from notify.local.application import SampleApplication
from notify.local.changed_files import ChangedFiles
from notify.local.linked_config import follow_channels, link_config, sync_api_keys
from notify.local.processes import environment, find_config
from notify.local.second_terminal import write_instructions
from notify.local.servers import Servers, servers_from_environment
from notify.local.servers.ports import choose, reserve
from notify.local.up import run_up
from notify.operations.api_keys import create_key, revoke_key
from notify.testing.sandbox import Sandbox
from tests.support.deployment import ROOT


def test_its_key_lasts_and_the_configuration_in_use_is_not_touched(
    sandbox: Sandbox, tmp_path: Path
) -> None:
    source, keys = Path("config"), set()
    before = {path: path.stat().st_mtime for path in source.rglob("*")}
    for _ in range(2):
        link_config(source, tmp_path)
        sync_api_keys(source, tmp_path)
        dev = SampleApplication("dev", tmp_path, "127.0.0.1:1", callbacks_to=sandbox, receipts=True)
        settings = load_settings(environ=dev.environ)
        assert settings.problems == []
        assert find_key(settings.api_keys, dev.key)
        keys.add(dev.key)
    assert len(keys) == 1
    assert {path: path.stat().st_mtime for path in source.rglob("*")} == before


def test_it_follows_the_users_keys_and_keeps_its_own_changes(tmp_path):
    source, linked = shutil.copytree(ROOT / "config", tmp_path / "config"), tmp_path / "linked"
    file = source / "api-keys.toml"

    def synced():
        link_config(source, linked)
        sync_api_keys(source, linked)
        return {key.name for key in load_settings(linked, {}).api_keys.values()}

    ids = {name: create_key(source, name=name, scopes=["send"])[0] for name in ("a", "b", "c")}
    file.write_text(f"{file.read_text()}expires = 2040-01-01T00:00:00Z\n")
    assert synced() == {"a", "b", "c"}
    create_key(linked, name="own", scopes=["send"])
    revoke_key(source, ids["a"])
    revoke_key(linked, ids["b"])
    assert synced() == {"c", "own"}
    file.write_text("[broken")
    assert synced() == {"c", "own"}
    file.unlink()
    assert synced() == {"own"}


@pytest.mark.parametrize("file", ["notify.toml", "channels/sms.toml"])
def test_an_invalid_configuration_is_reported_before_anything_starts(file, tmp_path, monkeypatch):
    shutil.copytree(ROOT / "config", tmp_path / "config")
    (tmp_path / "config" / file).write_text("misspelt = 1")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    with pytest.raises(ConfigError, match=f"{file}: misspelt: unknown key"):
        run_up(Path("var/up"), pytest.fail)
    assert not Path("var").exists()


def test_tenants_accounts_need_no_key_of_the_site(tmp_path, monkeypatch):
    shutil.copytree(ROOT / "config", tmp_path / "config")
    guide = (ROOT / "ops/guides/tenant-accounts.md").read_text()
    with (tmp_path / "config/channels/sms.toml").open("a") as file:
        file.write(guide.partition("```text")[2].partition("```")[0])
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    with pytest.raises(SystemExit, match=r"^configuration: config$"):
        run_up(Path("var/up"), sys.exit)


@pytest.mark.parametrize("sms", ["sandbox", "none", "real"])
def test_clicks_need_no_url_of_the_site_unless_a_gateway_is_real(sms, tmp_path, monkeypatch):
    """A real gateway would be given the loopback URL too, and may then refuse the SMS."""
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    (config / "token").write_text("secret" * 8)
    (config / "channels/email.toml").write_text(
        '[[providers]]\nname = "postmark"\ntype = "profile"\nprofile = "postmark-api"\n'
        'report_clicks = true\nvalues.api = "http://127.0.0.1:1"\nvalues.sender = "a@example.com"\n'
        f'secrets.server_token_file = "{config}/token"\n'
    )
    file = config / "channels/sms.toml"
    if sms == "none":
        file.unlink()
    elif sms == "real":
        file.write_text(file.read_text().replace("NOTIFY_SANDBOX_HTTP:-", "GATEWAY:-"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    refused = pytest.raises(ConfigError, match=r"report_clicks: needs receipts\.url")
    with refused if sms == "real" else pytest.raises(SystemExit, match=r"^configuration: config$"):
        run_up(Path("var/up"), sys.exit)


def test_the_cluster_of_a_production_configuration_is_not_used(tmp_path, monkeypatch):
    shutil.copytree(ROOT / "config", tmp_path / "config")
    (tmp_path / "config/notify.toml").write_text('[redis]\ncluster_url = "redis://127.0.0.1:1"')
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    for name in ("NOTIFY_BROKER_URLS", "NOTIFY_REDIS_URL"):
        monkeypatch.delenv(name, raising=False)
    with pytest.raises(ConfigError, match=r"redis\.cluster_url: notify up starts its own Redis"):
        run_up(Path("var/up"), pytest.fail)


def test_the_config_directory_of_another_program_is_not_used(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("config").mkdir()
    Path("config/settings.py").touch()
    assert find_config({}) == shipped_config()


def test_a_reserved_port_is_not_given_out_again_although_nothing_listens(monkeypatch):
    with ExitStack() as held:
        first = reserve(0, 3, held)
        other = reserve(first + 2, 1, held)
        assert other not in range(first, first + 3)
        assert reserve(65_535, 2, held) != 65_535
        monkeypatch.setattr("random.sample", lambda *_: [first + 1])
        assert choose(["other"])["other"] != first + 1


@pytest.mark.parametrize(
    "start",
    [
        "from notify.local.second_terminal import forget_earlier_run as forget; forget()",
        "import tests.conftest",
    ],
    ids=["up", "tests"],
)
def test_a_new_run_forgets_the_variables_of_an_earlier_one(tmp_path, monkeypatch, start):
    monkeypatch.setenv("NOTIFY_LOG_LEVEL", "DEBUG")
    shutil.copy(ROOT / "config/notify.toml", tmp_path)
    dev = SampleApplication("dev", tmp_path, "127.0.0.1:1", callbacks_to=None, receipts=False)
    environ = dev.environ | {"NOTIFY_LOG_LEVEL": "INFO", "NOTIFY_CONSOLE_LISTEN": "127.0.0.1:2"}
    write_instructions(tmp_path, environ, dev)
    program = (
        f"import os; {start};"
        " names = 'CONFIG', 'LOG_LEVEL', 'API_LISTEN', 'API_KEY';"
        " print(*(os.environ.get(f'NOTIFY_{name}') for name in names))"
    )
    script = f'. {tmp_path}/env; NOTIFY_API_LISTEN=mine {sys.executable} -c "{program}"'
    printed = subprocess.check_output(["sh", "-ec", script], text=True, cwd=ROOT)
    assert printed.split() == ["None", "DEBUG", "mine", "None"]


def test_the_env_file_sets_what_the_clients_read(tmp_path):
    shutil.copy(ROOT / "config/notify.toml", tmp_path)
    dev = SampleApplication("dev", tmp_path, "127.0.0.1:1", callbacks_to=None, receipts=False)
    write_instructions(tmp_path, dev.environ | {"NOTIFY_CONSOLE_LISTEN": "127.0.0.1:2"}, dev)
    printed = subprocess.check_output(["sh", "-ec", f". {tmp_path}/env; env"], text=True, env={})
    found = dict(line.split("=", 1) for line in printed.splitlines())
    assert (found["NOTIFY_API_URL"], found["NOTIFY_API_KEY"]) == ("http://127.0.0.1:1", dev.key)
    assert [*filter(nearest_variable, found)] == []


def test_a_sites_key_file_is_read_but_never_written(tmp_path, monkeypatch):
    real, config = tmp_path / "real-keys.toml", tmp_path / "linked"
    monkeypatch.setenv("NOTIFY_API_KEYS_FILE", str(real))
    monkeypatch.setenv("NOTIFY_LINKS_SECRET", "s" * 40)
    source = shutil.copytree(ROOT / "config", tmp_path / "source")
    _, key = create_key(source, name="shop", scopes=["send"])
    before = real.read_text()
    config.mkdir()
    link_config(source, config)
    sync_api_keys(source, config)
    dev = SampleApplication("dev", config, "127.0.0.1:1", callbacks_to=None, receipts=True)
    assert real.read_text() == before
    keys = load_settings(environ=os.environ | dev.environ).api_keys
    assert find_key(keys, key)
    assert find_key(keys, dev.key)


def test_a_sites_passwords_go_only_to_its_own_servers(sandbox, tmp_path, monkeypatch):
    site = {
        "NOTIFY_BROKER_URLS": "amqp://notify@rabbitmq/notify",
        "NOTIFY_BROKER_MANAGEMENT_URL": "http://notify@management:15672",
        "NOTIFY_BROKER_PASSWORD": "theirs",
        "NOTIFY_REDIS_URL": "redis://default@redis/0",
        "NOTIFY_REDIS_PASSWORD": "theirs",
        "NOTIFY_REDIS_DURABILITY": "replicas",
        "NOTIFY_ARCHIVE_PASSWORD": "theirs",
    }
    monkeypatch.delenv("NOTIFY_MANAGEMENT_URL", raising=False)
    for name, value in site.items():
        monkeypatch.setenv(name, value)

    def settings_with(servers):
        environ = os.environ | environment(servers, sandbox, tmp_path, "up")
        return load_settings(ROOT / "config", environ)

    given = settings_with(servers_from_environment())
    assert given.broker.management_url == "http://notify:theirs@management:15672"
    assert (given.redis.url, given.redis.replicas) == ("redis://default:theirs@redis/0", 1)

    ours = Servers(
        broker_urls=("amqp://a:ours@one/",),
        management_url="http://a:ours@one",
        redis_url="redis://:ours@one/0",
    )
    private = settings_with(ours)
    assert private.broker.urls == ("amqp://a:ours@one/up",)
    assert private.broker.management_url == ours.management_url
    assert (private.redis.url, private.redis.durability) == (ours.redis_url, "disk")


def test_only_a_change_that_needs_a_restart_is_reported(tmp_path):
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    changed, file = ChangedFiles(config), config / "channels/sms.toml"
    original = file.read_text()
    file.write_text(f"{original}# a comment")
    (config / "secrets").mkdir(exist_ok=True)
    for name in ("secrets/token", "categories.toml", "templates/code/sms.txt"):
        (config / name).write_text("")
    assert list(changed.warnings()) == []
    for change in (lambda: file.write_text("not TOML"), file.unlink):
        change()
        (warning,) = [*changed.warnings(), *changed.warnings()]
        assert warning.startswith(f"{file} has changed")
    file.write_text(original)
    assert list(changed.warnings()) == []


def test_the_second_terminal_sees_a_channel_that_is_no_longer_optional(tmp_path):
    source, linked = shutil.copytree(ROOT / "config", tmp_path / "config"), tmp_path / "linked"
    link_config(source, linked)
    before = sorted(linked.glob("channels/*"))
    (source / "channels/push.toml").write_text("# real")
    follow_channels(source, linked)
    assert (linked / "channels/push.toml").read_text() == "# real"
    assert sorted(linked.glob("channels/*")) == before

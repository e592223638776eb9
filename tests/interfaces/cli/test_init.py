"""``notify init``, and the errors that point to it."""

import shutil
from pathlib import Path

import pytest

from notify.config import load_settings, shipped
from tests.support.deployment import ROOT

LINKS_SECRET = Path("secrets/links-secret")
RECEIPTS_SECRET = Path("secrets/receipts-secret")
ENCRYPTION_KEY = Path("secrets/encryption-key")


@pytest.fixture
def notify(offline, tmp_path, monkeypatch):
    """Runs a command in an empty directory."""
    (tmp_path / "empty").mkdir()
    monkeypatch.chdir(tmp_path / "empty")
    monkeypatch.delenv("NOTIFY_CONFIG")
    return offline


def files(directory):
    return {x.relative_to(directory): x.read_bytes() for x in directory.rglob("*") if x.is_file()}


def test_it_writes_a_valid_configuration_and_never_overwrites(notify):
    assert notify("init").code == 0
    assert "templates are valid" in notify("config", "check").out
    written = files(Path("config"))
    del written[LINKS_SECRET], written[ENCRYPTION_KEY], written[RECEIPTS_SECRET]
    assert written == {name: (ROOT / "config" / name).read_bytes() for name in written}

    Path("config/notify.toml").write_text("# Mine\n")
    Path("config/channels/sms.toml").unlink()
    Path("config/channels/email.toml").unlink()
    Path("config/channels/email.toml").symlink_to("missing")
    again = notify("init")
    created = [line for line in again.out.splitlines() if line.startswith("created")]
    assert (again.code, created) == (0, ["created config/channels/sms.toml"])
    assert Path("config/notify.toml").read_text() == "# Mine\n"
    assert not Path("config/channels/missing").exists()


def test_it_creates_a_private_random_secret_for_the_commented_links(notify):
    notify("init")
    notify("init", "other")
    path, main = "config" / LINKS_SECRET, Path("config/notify.toml")
    secret = path.read_text()
    assert secret != ("other" / LINKS_SECRET).read_text()
    assert path.stat().st_mode & 0o777 == 0o600
    before, links = main.read_text().split("# [links]")
    main.write_text(before + "[links]" + links.replace("\n# ", "\n", 2))
    notify("init")
    assert load_settings("config", {}).links.secret_file.get_secret_value() == secret.strip()


def test_it_creates_a_private_random_encryption_key_and_keeps_it(notify):
    notify("init")
    notify("init", "other")
    path = "config" / ENCRYPTION_KEY
    key = path.read_text()
    assert key not in {
        ("other" / ENCRYPTION_KEY).read_text(),
        ("config" / LINKS_SECRET).read_text(),
    }
    assert path.stat().st_mode & 0o777 == 0o600
    notify("init")
    assert path.read_text() == key


def test_it_copies_everything_but_keys_users_and_secrets(notify, tmp_path, monkeypatch):
    source = shutil.copytree(ROOT / "config", tmp_path / "checkout")
    private = {Path("api-keys.toml"), Path("console-users.toml"), Path("secrets/token")}
    for name in private:
        (source / name).parent.mkdir(exist_ok=True)
        (source / name).write_text("private")
    monkeypatch.setattr(shipped, "shipped_config", lambda: source)
    notify("init")
    generated = {LINKS_SECRET, RECEIPTS_SECRET, ENCRYPTION_KEY}
    assert files(Path("config")).keys() == files(source).keys() - private | generated


@pytest.mark.parametrize(
    ("command", "written"),
    [("init", "config"), ("init a/b", "a/b"), ("--config other init", "other")],
)
def test_only_the_command_line_chooses_the_directory(command, written, notify, monkeypatch):
    monkeypatch.setenv("NOTIFY_CONFIG", "from-the-environment")
    assert notify(*command.split()).code == 0
    assert list(Path().rglob("notify.toml")) == [Path(written, "notify.toml")]


@pytest.mark.parametrize(
    "command",
    [
        "send sms +491701234567 --body x",
        "status first",
        "config check",
        "doctor",
        "template list",
        "api-key create shop --scope send",
        "api-key revoke Ab12Cd34",
        "console-user set ada --role viewer",
        "worker urgent",
        "api",
    ],
)
def test_an_error_about_a_missing_configuration_names_it(command, notify):
    ran = notify(*command.split())
    assert ran.code != 0
    assert 'run "notify init" to create' in " ".join((ran.out + ran.err).split())
    assert list(Path().iterdir()) == []


def test_the_error_names_the_directory_that_was_asked_for(notify, monkeypatch):
    Path("my config").mkdir()
    monkeypatch.setenv("NOTIFY_CONFIG", "my config")
    assert "run \"notify init 'my config'\"" in notify("queues").err

"""A configuration that is read-only, or that Kubernetes replaces by swapping a link."""

import json
import os
import shutil
import subprocess
import sys
from uuid import uuid4

import pytest
import requests

from notify.config import load_settings
from notify.config.api_keys import find_key
from notify.config.users import read_users
from tests.support.waiting import eventually

CREATE = ("api-key", "create", "shop", "--scope", "read")
SET_USER = ("console-user", "set", "ada@example.com", "--role", "viewer")


def project(mount, source):
    """Shows the files of ``source`` in ``mount``, as the kubelet's AtomicWriter does."""
    version, data = mount / f"..{uuid4().hex}", mount / "..data"
    before = data.resolve() if data.exists() else None
    shutil.copytree(source, version)
    for path in version.rglob("*"):
        path.chmod(0o755 if path.is_dir() else 0o644)
    (mount / "..data_tmp").symlink_to(version.name)
    (mount / "..data_tmp").replace(data)
    for path in version.iterdir():
        if not (mount / path.name).is_symlink():
            (mount / path.name).symlink_to(f"..data/{path.name}")
    if before:
        shutil.rmtree(before)


def secret_of(ran):
    return ran.err.split()[-1] if hasattr(ran, "err") else ran.stderr.split()[-1]


def test_entries_are_printed_without_any_configuration(offline, monkeypatch, tmp_path):
    monkeypatch.setenv("NOTIFY_CONFIG", str(tmp_path / "none"))
    key, user = offline(*CREATE, "--print", "file"), offline(*SET_USER, "--print", "file")
    assert "warning" not in key.err + user.err
    assert secret_of(key) not in key.out
    assert not (tmp_path / "none").exists()

    (tmp_path / "api-keys.toml").write_text(key.out)
    (tmp_path / "console-users.toml").write_text(user.out)
    assert find_key(load_settings(tmp_path).api_keys, secret_of(key)).scopes == ("read",)
    assert read_users(tmp_path)["ada@example.com"].has_password(secret_of(user))


def test_a_variable_holds_entries_besides_those_of_the_file(offline, monkeypatch, tmp_path):
    tokens = [offline(*CREATE).out.strip()]
    for form in ("file", "variable"):
        ran = offline(*CREATE, "--expires", "1d", "--print", form)
        monkeypatch.setenv("NOTIFY_API_KEYS", ran.out)
        tokens.append(secret_of(ran))
    assert len(ran.out.splitlines()) == 1
    assert all(find_key(load_settings().api_keys, token) for token in tokens)
    refused = offline("api-key", "revoke", tokens[-1].split("_")[2])
    assert (refused.code, "NOTIFY_API_KEYS: has" in refused.err) == (3, True)

    user = offline(*SET_USER, "--print", "variable")
    monkeypatch.setenv("NOTIFY_CONSOLE_USERS", user.out)
    assert read_users(tmp_path)["ada@example.com"].has_password(secret_of(user))


@pytest.mark.parametrize("text", ["hunter2", '{"Ab12Cd34": {"sha256": "hunter2"}}', "{hunter2"])
def test_a_wrong_variable_is_named_and_not_shown(offline, monkeypatch, text):
    monkeypatch.setenv("NOTIFY_API_KEYS", text)
    ran = offline("config", "check")
    assert (ran.code, "NOTIFY_API_KEYS: " in ran.err, "hunter2" in ran.err) == (3, True, False)


def test_the_file_of_keys_may_be_elsewhere(offline, monkeypatch, tmp_path_factory):
    path = tmp_path_factory.mktemp("volume") / "keys"
    monkeypatch.setenv("NOTIFY_API_KEYS_FILE", str(path))
    token = offline(*CREATE).out.strip()
    assert path.exists()
    assert find_key(load_settings().api_keys, token)


@pytest.mark.needs_mounts
def test_a_read_only_configuration_points_to_the_option(offline, tmp_path):
    script = 'mount --bind -o ro "$NOTIFY_CONFIG" "$NOTIFY_CONFIG" && exec "$@"'
    command = ["unshare", "--mount", "sh", "-c", script, "-", sys.executable, "-m", "notify"]
    done = subprocess.run([*command, *SET_USER], capture_output=True, text=True, env=os.environ)
    assert done.returncode == 1
    assert "console-users.toml: Read-only file system; if it is a read-only mount, use --print" in (
        done.stderr
    )


@pytest.mark.broker
@pytest.mark.redis
def test_a_swapped_mount_takes_effect_without_a_restart(deployment):
    source, mount = deployment.directory / "config", deployment.directory / "mount"
    mount.mkdir()
    first, second = (deployment.cli(*CREATE, "--print", "file") for _ in range(2))
    (source / "api-keys.toml").write_text(first.stdout)
    (source / "secrets").mkdir()
    (source / "secrets/token").write_text("hunter2")
    project(mount, source)
    deployment.environ["NOTIFY_CONFIG"] = str(mount)
    deployment.api()

    def statuses():
        url = f"{deployment.api_url}/v1/notifications/shop:none"
        headers = ({"Authorization": f"Bearer {secret_of(each)}"} for each in (first, second))
        return [requests.get(url, headers=each, timeout=30).status_code for each in headers]

    assert statuses() == [404, 401]
    (source / "api-keys.toml").write_text(second.stdout)
    project(mount, source)
    eventually(lambda: statuses() == [401, 404], "the keys of the new mount")

    findings = json.loads(deployment.cli("doctor", "--json").stdout)["findings"]
    assert [each["severity"] for each in findings if each["check"] == "secrets-modes"] == ["fine"]

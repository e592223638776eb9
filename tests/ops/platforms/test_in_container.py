"""What differs in a container: PID 1, no /dev/log, and a file system of its own."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from notify.config import load_settings
from notify.config.platform import require_shared_archive
from notify.config.secrets import secret_files
from notify.maintenance.doctor import api, host
from notify.maintenance.doctor.checks import Severity, worst
from tests.support.waiting import eventually

# Holds up the first import after the entry point's own, which is as early as a test can act.
SLOW_IMPORT = """
import pathlib, sys, time
class Finder:
    def find_spec(self, name, *_):
        if name == "notify.cli":
            pathlib.Path(__file__).with_name("importing").touch()
            time.sleep(100)
sys.meta_path.insert(0, Finder())
"""
REMOVE = ("schedule", "remove", "bills", "--yes", "--by", "ada")


@pytest.mark.needs_mounts
@pytest.mark.parametrize(
    "program", [[Path(sys.executable).with_name("notify")], [sys.executable, "-m", "notify"]]
)
def test_sigterm_ends_pid_1_during_its_imports(tmp_path, program):
    (tmp_path / "sitecustomize.py").write_text(SLOW_IMPORT)
    command = ["unshare", "--pid", "--kill-child", *program, "worker", "urgent"]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(tmp_path)}) as parent:
        try:
            eventually((tmp_path / "importing").exists, "the imports")
            children = subprocess.check_output(["pgrep", "--parent", str(parent.pid)])
            os.kill(int(children), signal.SIGTERM)
            assert parent.wait(30) == 128 + signal.SIGTERM
        finally:
            parent.kill()


def test_the_audit_log_goes_to_a_file_or_to_stderr(offline, monkeypatch, tmp_path):
    path = tmp_path / "audit.log"
    (tmp_path / "notify.toml").write_text(f'[log]\naudit = "{path}"\n[redis]\nwrong = 1')
    assert "audit" not in offline(*REMOVE).err.replace(str(tmp_path), "")
    offline(*REMOVE)
    lines = path.read_text().splitlines()
    for destination in ("stderr", str(tmp_path / "missing/audit.log")):
        monkeypatch.setenv("NOTIFY_LOG_AUDIT", destination)
        lines.append(offline(*REMOVE).err.splitlines()[0])
    entries = [(each["event"], each["by"], each["command"]) for each in map(json.loads, lines)]
    assert entries == 4 * [("audit", "ada", "notify schedule remove bills --yes")]


def test_an_archive_that_only_one_container_would_have_is_refused(offline, monkeypatch):
    monkeypatch.setenv("NOTIFY_CONTAINER", "true")
    monkeypatch.setenv("NOTIFY_ARCHIVE_URL", "sqlite:////no-volume/archive.sqlite3")
    for command in ("archiver", "prepare"):
        ran = offline(command)
        assert (ran.code, "a file on a shared volume" in ran.err) == (3, True)


def test_only_the_archives_own_mount_decides_whether_it_lasts(offline, monkeypatch):
    url = "sqlite:////dev/shm/missing/archive.sqlite3"
    monkeypatch.setenv("NOTIFY_CONTAINER", "true")
    monkeypatch.setenv("NOTIFY_ARCHIVE_URL", url)
    monkeypatch.setenv("NOTIFY_EPHEMERAL_MOUNTS", "/tmp:/dev")
    require_shared_archive(url)
    monkeypatch.setenv("NOTIFY_EPHEMERAL_MOUNTS", "/tmp:/dev/shm/")
    ran = offline("prepare")
    assert (ran.code, "would be lost with this container" in ran.err) == (3, True)


def test_a_deadline_longer_than_the_grace_period_is_refused(offline, monkeypatch):
    monkeypatch.setenv("NOTIFY_CONTAINER", "true")
    monkeypatch.setenv("NOTIFY_STOP_TIMEOUT", "10")
    monkeypatch.setenv("NOTIFY_METRICS_FIRST_PORT", "0")
    ran = offline("worker", "urgent")
    assert (ran.code, "NOTIFY_STOP_TIMEOUT is 10" in ran.err) == (3, True)


def test_the_doctor_knows_what_is_usual_in_a_container(offline, monkeypatch, tmp_path):
    offline("api-key", "create", "shop", "--scope", "send")
    monkeypatch.setenv("NOTIFY_API_LISTEN", str(tmp_path / "no-socket"))
    monkeypatch.setenv("NOTIFY_CONSOLE_LISTEN", "0.0.0.0:8461")
    monkeypatch.setenv("NOTIFY_CONSOLE_LOGIN", "users")
    secret = tmp_path / "secrets/token"
    secret.parent.mkdir()
    secret.write_text("hunter2")
    secret.chmod(0o644)

    def findings():
        return [*host.check_secrets(secret_files(tmp_path)), *api.check(load_settings())]

    alarms = {each.check.name for each in findings() if each.severity >= Severity.WARNING}
    assert alarms == {"secrets-modes", "api-answers", "api-exposed"}
    monkeypatch.setenv("NOTIFY_CONTAINER", "true")
    assert worst(findings()) is Severity.NOTE
    secret.chmod(0o646)
    assert worst(findings()) is Severity.CRITICAL

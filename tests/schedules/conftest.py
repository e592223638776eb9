"""Schedules with Redis keys of their own, and no broker: what is tested here publishes nothing to
one."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from uuid import uuid4

import pytest

from notify.config import Settings
from notify.schedules.store import Schedules
from tests.schedules.commands import Shell
from tests.support.cli.running import _runner as runner
from tests.support.configs import EMAIL, WEBHOOK, load


@pytest.fixture
def settings(tmp_path: Path, redis_url: str, monkeypatch: pytest.MonkeyPatch) -> Settings:
    environ = {
        "NOTIFY_ARCHIVE_URL": f"sqlite:///{tmp_path}/archive.sqlite3",
        "NOTIFY_REDIS_URL": redis_url,
        "NOTIFY_REDIS_PREFIX": f"t{uuid4().hex[:8]}",
        "NOTIFY_BROKER_URLS": "amqp://guest:guest@127.0.0.1:1/notify",
    }
    root = tmp_path / "config"
    (root / "schedules").mkdir(parents=True)
    for name, value in (environ | {"NOTIFY_CONFIG": str(root)}).items():
        monkeypatch.setenv(name, value)
    return load(root, {"channels/email.toml": EMAIL, "channels/webhook.toml": WEBHOOK}, **environ)


@pytest.fixture
def schedules(settings: Settings) -> Iterator[Schedules]:
    with Schedules(settings) as opened:
        yield opened


@pytest.fixture
def shell(settings: Settings, capsys: pytest.CaptureFixture[str]) -> Shell:
    """Runs a command, given as one text; what follows are further arguments."""
    run = runner(capsys)
    return lambda line, *more: run(*shlex.split(line), *more)

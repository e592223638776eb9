"""An API key that is pasted in the wrong place reaches no log."""

import io
import logging

import pytest

from notify.operations.api_keys import create_key
from notify.telemetry.logs import event, set_up_logging
from tests.support.cli.running import offline as offline
from tests.support.configs import write


@pytest.fixture
def key(tmp_path):
    return create_key(write(tmp_path, {}), name="shop", scopes=["send"])[1]


@pytest.mark.parametrize(
    "command",
    [
        "cancel --application KEY --yes",
        "cancel --application Bearer%20KEY --yes",
        "cancel --template KEY --yes",
        "cancel --batch KEY --yes",
        "cancel --application NO --by KEY --yes",
        "schedule remove KEY --yes",
    ],
)
def test_a_command_logs_only_the_keys_id(offline, tmp_path, monkeypatch, key, command):
    monkeypatch.setenv("NOTIFY_LOG_AUDIT", str(tmp_path / "audit.log"))
    ran = offline(*command.replace("KEY", key).split())
    logged = (tmp_path / "audit.log").read_text()
    assert f"{key[:21]}***" in logged
    assert key[21:29] not in logged + ran.err


@pytest.mark.parametrize("style", ["json", "text"])
def test_a_process_masks_a_key_in_any_field(key, style, monkeypatch):
    output, root = io.StringIO(), logging.getLogger()
    monkeypatch.setattr(root, "handlers", [])
    set_up_logging(logging.getLevelName(root.level), style, output)
    forms = [key, f"shop:{key}", key[:-5], key[1:], key.upper(), key.replace("live", "test", 1)]
    logging.getLogger("library").error("GET /?key=%s", key, extra=event(id=key, others=forms))
    assert output.getvalue().count("_***") == 8
    assert key[21:29].lower() not in output.getvalue().lower()

"""An API key that is pasted in the wrong place reaches no log."""

import io
import logging

import pytest
from opentelemetry.sdk.trace import TracerProvider

from notify.operations.api_keys import create_key
from notify.runtime.telemetry.logs import event, set_up_logging
from notify.runtime.telemetry.spans import OpenSpan
from tests.support.cli.running import offline as offline
from tests.support.configs import write

pytestmark = pytest.mark.essential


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


@pytest.mark.parametrize("command", ["KEY", "doctor KEY", "send sms 1 --priority KEY"])
def test_a_usage_error_quotes_only_the_keys_id(offline, key, command):
    ran = offline(*command.replace("KEY", key).split())
    assert f"{key[:21]}***" in ran.err
    assert key[21:29] not in ran.err


def test_a_span_masks_a_key_that_is_used_as_an_id(key):
    span = TracerProvider(shutdown_on_exit=False).get_tracer("test").start_span("send")
    OpenSpan(span).end({"notify.id": f"shop:{key}", "attempt": 0, "empty": ""})
    assert dict(span.attributes) == {"notify.id": f"shop:{key[:21]}***", "attempt": 0}

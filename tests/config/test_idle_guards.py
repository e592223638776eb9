"""A guard that is only half written has no effect, and Notify says so."""

import logging

import pytest

from notify.telemetry import reloading
from tests.support.cli.running import offline as offline
from tests.support.configs import SMS, load, write

LISTED = '[allowlist]\nrecipients = ["@example.com"]'
WRONG_NAMES = (
    *("NOTIFY_ALLOWLIST", "NOTIFY_ALLOWLIST_RECIPIENT", "NOTIFY_ALLOWLIST_DOMAINS"),
    *("NOTIFY_ALLOW_LIST", "NOTIFY_ALOWLIST_RECIPIENTS", "NOTIFY_ALLOWLIST__RECIPIENTS"),
    *("NOTIFY_WHITELIST", "ALLOWLIST_RECIPIENTS", "notify_allowlist_recipients"),
)


@pytest.mark.parametrize(
    ("files", "environ"),
    [
        ({"notify.toml": '[allowlist]\n# recipients = ["@example.com"]'}, {}),
        ({"notify.toml": "allowlist = {}"}, {}),
        ({"allowlist.toml": LISTED}, {}),
        ({}, {"NOTIFY_ALLOWLIST_RECIPIENTS": ""}),
        *(({}, {name: "@example.com"}) for name in WRONG_NAMES),
    ],
)
def test_a_half_written_allowlist_gets_a_warning(tmp_path, files, environ):
    (warning,) = load(tmp_path, files, **environ).allowlist_warnings
    assert "no allowlist is in force" in warning and "example.com" not in warning


@pytest.mark.parametrize(
    ("main", "environ"),
    [
        ("", {"NOTIFY_API_LISTEN": "127.0.0.1:1", "NOTIFY_SOCKET": "a", "IP_ALLOWLIST": "b"}),
        (LISTED, {}),
        ("[allowlist]", {"NOTIFY_ALLOWLIST_RECIPIENTS": "[]"}),
        ('allowlist.recipients = ["${NOTIFY_ALLOWLIST}"]', {"NOTIFY_ALLOWLIST": "@example.com"}),
    ],
)
def test_a_whole_allowlist_or_none_gets_no_warning(tmp_path, main, environ):
    assert load(tmp_path, {"notify.toml": main}, **environ).allowlist_warnings == []


@pytest.mark.parametrize(
    ("files", "said"),
    [
        ({}, "no allowlist is in force"),
        ({"notify.toml": LISTED}, "an allowlist is in force; entries: 1"),
        ({"notify.toml": "[allowlist]"}, "warning: notify.toml: [allowlist] lacks"),
        ({"channels/sms.toml": f'throttle.excess = "archive"{SMS}'}, "excess caps nothing"),
    ],
)
def test_config_check_says_what_is_in_force(offline, tmp_path, files, said):
    ran = offline("--config", str(write(tmp_path, files)), "config", "check")
    assert ran.code == 0 and said in ran.out


def test_a_starting_process_warns_too(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(reloading, "set_up_logging", lambda *_: None)
    caplog.set_level(logging.INFO)
    reloading.start_log(load(tmp_path, {"notify.toml": "[allowlist]"}))
    assert [each.levelname for each in caplog.records] == ["WARNING", "INFO"]
    assert caplog.messages[1].startswith("no allowlist is in force")

"""A guard that is only half written does not fail open in silence."""

import pytest

from notify.errors import ConfigError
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
def test_a_half_written_allowlist_is_refused(tmp_path, files, environ):
    with pytest.raises(ConfigError, match=r"notify\.toml: allowlist: ") as raised:
        load(tmp_path, files, **environ)
    assert "example.com" not in str(raised.value)


@pytest.mark.parametrize(
    ("main", "environ"),
    [
        ("", {"NOTIFY_API_LISTEN": "127.0.0.1:1", "NOTIFY_SOCKET": "a", "IP_ALLOWLIST": "b"}),
        (LISTED, {}),
        (LISTED, {"NOTIFY_WHITELIST": "@example.com"}),
        ('application.channels = ["sms"]', {"ALLOWLIST_RECIPIENTS": "@example.com"}),
        ("[allowlist]", {"NOTIFY_ALLOWLIST_RECIPIENTS": "[]"}),
        ('allowlist.recipients = ["${NOTIFY_ALLOWLIST}"]', {"NOTIFY_ALLOWLIST": "@example.com"}),
    ],
)
def test_a_whole_allowlist_or_none_is_loaded(tmp_path, main, environ):
    settings = load(tmp_path, {"notify.toml": main}, **environ)
    assert (settings.allowlist.in_force is not None) == ("allowlist" in main)


@pytest.mark.parametrize(
    ("files", "said"),
    [
        ({}, "no allowlist is in force"),
        ({"notify.toml": LISTED}, "an allowlist is in force; entries: 1"),
        ({"channels/sms.toml": f'throttle.excess = "archive"{SMS}'}, "excess caps nothing"),
    ],
)
def test_config_check_says_what_is_in_force(offline, tmp_path, files, said):
    ran = offline("--config", str(write(tmp_path, files)), "config", "check")
    assert ran.code == 0 and said in ran.out

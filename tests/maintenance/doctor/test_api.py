"""The doctor's checks of the API's addresses and keys."""

from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from notify.config import Settings
from notify.config.api_keys import ApiKey
from notify.config.web import LOGIN_IS_MISSING
from notify.maintenance.doctor.api import check_addresses, check_keys


@pytest.mark.parametrize(
    ("configured", "held", "expected"),
    [
        ({}, {}, ""),
        ({}, {"api": "/run/notify.sock"}, ""),
        ({"console": {"listen": "[::1]:8461", "login": "none"}}, {}, ""),
        ({}, {"console": "/run/c"}, f"the console is closed: console.login {LOGIN_IS_MISSING}"),
        ({"api": {"listen": "0.0.0.0:80"}}, {}, "api: other hosts reach 0.0.0.0:80 without TLS"),
        ({}, {"api": "[::]:80"}, "api: other hosts reach [::]:80 without TLS"),
        ({"api": {"listen": "/run/a"}}, {"api": "127.0.0.1:8460"}, "api.listen: is not used"),
        (
            {"console": {"login": "none"}},
            {"api": "/run/a", "console": "127.0.0.1:8461"},
            'console.login: is "none"',
        ),
    ],
)
def test_addresses(configured: dict[str, Any], held: dict[str, str], expected: str) -> None:
    found = check_addresses(Settings.model_validate(configured), held)
    assert "".join(each.message.partition(";")[0] for each in found) == expected


def test_a_key_is_named_from_two_weeks_before_it_expires() -> None:
    now = datetime(2027, 3, 2, tzinfo=UTC)
    ends = [None, *(now + timedelta(days) for days in (15, 13, -1))]
    keys = {
        str(id): ApiKey(
            name="shop", sha256="0" * 64, scopes=("send",), priorities=("normal",), expires=end
        )
        for id, end in enumerate(ends)
    }
    assert [each.message for each in check_keys(keys, now)] == [
        "key 2 of shop: expires on 2027-03-15",
        "key 3 of shop: expired on 2027-03-01",
    ]

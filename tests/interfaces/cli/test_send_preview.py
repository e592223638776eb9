"""``notify send --preview`` shows how a number is read."""

import json
from collections.abc import Callable
from pathlib import Path

from tests.support.cli.running import Ran
from tests.support.configs import SMS, write


def test_a_local_number_is_read_in_the_configured_region(
    offline: Callable[..., Ran], tmp_path: Path
) -> None:
    command = ("send", "sms", "0664 1234567", "--body", "Hello", "--preview")
    refused = offline(*command)
    assert (refused.code, "no default region is configured" in refused.err) == (2, True)
    write(tmp_path, {"channels/sms.toml": f'[texts]\ndefault_region = "AT"\n{SMS}'})
    shown = json.loads(offline(*command).out)
    assert (shown["region"], shown["kind"], shown["warning"]) == ("AT", "mobile", "")


def test_a_number_that_gets_no_texts_is_warned_of(offline: Callable[..., Ran]) -> None:
    shown = json.loads(offline("send", "sms", "+49 30 1234567", "--body", "x", "--preview").out)
    assert "is not a mobile number (fixed line)" in shown["warning"]


def test_an_email_is_shown_if_the_only_provider_is_an_api(
    offline: Callable[..., Ran], tmp_path: Path
) -> None:
    (tmp_path / "token").write_text("secret")
    provider = (
        '[[providers]]\nname = "api"\ntype = "profile"\nprofile = "postmark-api"\n'
        f'values.sender = "shop@example.org"\nsecrets.server_token_file = "{tmp_path}/token"\n'
    )
    write(tmp_path, {"channels/email.toml": provider})
    shown = offline(
        "send", "email", "ada@example.com", "--subject", "S", "--body", "B", "--preview"
    )
    assert shown.out.splitlines()[:2] == ["From: shop@example.org", "To: ada@example.com"]


def test_a_channel_that_is_not_configured_is_named(offline: Callable[..., Ran]) -> None:
    refused = offline("send", "whatsapp", "+491701234567", "--body", "Hello", "--preview")
    assert (refused.code, "whatsapp is not configured" in refused.err) == (2, True)

"""A machine without Notify."""

import pytest

from tests.systemd.host import UNITS, Host
from tests.systemd.runbook import commands

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.timeout(1800)]


def test_a_dry_run_says_everything_and_changes_nothing(bare: Host) -> None:
    checkout = bare.checkout("first", "0.1.0")
    said = bare.follow(commands("deploy.md", "Install")[:1], checkout)
    assert "would: build /opt/notify/0.1.0-" in said
    assert "would: add the user notify-publisher" in said
    assert f"would: enable {' '.join(f'{unit}.service' for unit in UNITS)}" in said
    assert "nothing was changed" in said
    assert not bare.machine.ask("test", "-e", "/opt/notify")
    assert not bare.machine.ask("id", "notify")

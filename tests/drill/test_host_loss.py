"""The whole drill host-loss. It needs root, and a machine that does little else."""

import json
import subprocess
from pathlib import Path

import pytest

from notify.testing.processes import notify


@pytest.mark.drill
@pytest.mark.promise
@pytest.mark.timeout(1200)
def test_nothing_is_lost_when_one_host_is_killed_and_another_is_cut_off(tmp_path: Path) -> None:
    command = notify("drill", "host-loss", "--json", "--data", str(tmp_path))
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr + done.stdout

    facts = json.loads(done.stdout)
    account, (killed, cut) = facts["account"], facts["hosts"]
    assert account["published"] == facts["count"] > 1000
    assert (account["lost"], facts["wrong ids"]) == (0, {})
    assert account["unknown"] <= account["in flight at the faults"]
    assert (killed["fault"], cut["fault"]) == ("host-kill", "host-cut")
    assert killed["host"] != cut["host"]
    # No failover takes less than the three seconds for which the sentinels wait.
    assert 3 < killed["urgent"] <= 30 < killed["away"]
    assert 3 < cut["urgent"] <= 90 < cut["away"]

"""Drills with the ledger on a cluster. shard-loss needs root."""

import json
import subprocess

import pytest

from notify.local.processes import notify
from notify_drills.stopping import Stop, sent_after_stop
from notify_drills.tally import Arrival
from tests.tools.drills.running import drill, on_own_servers, run


@pytest.mark.parametrize(
    ("claimed", "arrivals", "wrong"),
    [(0, [], False), (0, [9], True), (1, [11], False), (1, [9, 11], True), (None, [14], True)],
)
def test_only_what_was_claimed_may_arrive_after_a_stop(claimed, arrivals, wrong):
    seen = [Arrival(id="a", at=at, accepted=True) for at in arrivals]
    assert sent_after_stop({"a": Stop(at=10, claimed=claimed)}, seen, 3) == ["a"] * wrong


@pytest.mark.drill
@pytest.mark.on_cluster
@on_own_servers
@drill
def test_nothing_is_lost_or_repeated_when_shards_fail_and_slots_move(tmp_path):
    options = "--count", "1200", "--seed", "3", "--json", "--data", str(tmp_path)
    done = subprocess.run(notify("drill", "shard-loss", *options), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr + done.stdout
    facts = json.loads(done.stdout)
    tally = facts["account"]
    assert (tally["published"], tally["records that agree"]) == (1200, 1200)
    assert (tally["lost"], tally["unknown"], facts["wrong ids"]) == (0, 0, {})
    assert min(tally["archived"]["cancelled"], tally["archived"]["suppressed"]) > 0
    assert facts["recovery"].keys() == {"shard-kill", "shard-cut", "slot-move", "archiver-kill"}


@pytest.mark.on_cluster
@on_own_servers
@drill
@pytest.mark.parametrize(
    ("name", "options"),
    [("mixed", ["--count", "300", "--rate", "30"]), ("people", ["--count", "330"])],
)
def test_the_main_drills_pass_on_a_cluster(name, options, tmp_path):
    facts = run(name, tmp_path, "--cluster", *options)
    assert (facts["account"]["lost"], facts["wrong ids"]) == (0, {})
    assert "redis-kill" in facts["recovery"]
    assert [*tmp_path.glob("servers/cluster/*/nodes.conf")]

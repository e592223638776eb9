"""Small drills on real servers, through the command line."""

import json
from pathlib import Path

import pytest

from notify.errors import UsageError
from notify_drills.people_traffic import RunCase
from notify_drills.plan import FaultKind
from tests.tools.drills.command import invoke_drill
from tests.tools.drills.running import drill, on_own_servers, run

COUNT = 300


on_given_servers = pytest.mark.usefixtures("given_servers")


@drill
@on_given_servers
def test_nothing_is_lost_when_workers_are_killed(tmp_path: Path) -> None:
    facts = run("worker-kill", tmp_path, "--count", str(COUNT), "--rate", "40", "--every", "1.5")
    tally = facts["account"]
    assert (tally["published"], tally["lost"]) == (COUNT, 0)
    assert tally["unknown"] <= tally["in flight at the faults"]
    assert tally["records that agree"] == COUNT
    assert facts["recovery"]["worker-kill"]["faults"] >= 3
    saved = tmp_path / "accounts" / f"worker-kill-{facts['run']}.json"
    assert json.loads(saved.read_text()) == facts


@drill
@on_own_servers
@pytest.mark.every_commit
def test_nothing_is_lost_when_everything_happens_at_once(tmp_path: Path) -> None:
    facts = run("mixed", tmp_path, "--count", str(COUNT), "--rate", "30")
    assert (facts["account"]["published"], facts["account"]["lost"]) == (COUNT, 0)
    injected = {fault["kind"] for fault in facts["faults"]}
    assert injected == {
        FaultKind.WORKER_KILL,
        FaultKind.ARCHIVER_KILL,
        FaultKind.API_KILL,
        FaultKind.BROKER_RESTART,
        FaultKind.BROKER_KILL,
        FaultKind.REDIS_KILL,
    }


@drill
@on_given_servers
def test_a_second_provider_delivers_while_the_first_is_away(tmp_path: Path) -> None:
    facts = run("provider-outage", tmp_path, "--count", str(COUNT), "--outage", "14")
    tally, archived = facts["account"], facts["account"]["archived"]
    assert (tally["published"], tally["lost"], tally["unknown"]) == (COUNT, 0, 0)
    assert tally["sent more than once"] == 0
    assert archived.keys() <= {"refused", "recipient_refused", "endpoint_gone"}
    assert tally["sent once"] == COUNT - sum(archived.values())
    assert min(tally[f"sent by the spare, {name}"] for name in ("sms", "email")) > 0
    (fault,) = facts["faults"]
    assert fault["lasted"] >= 14


@drill
@on_given_servers
def test_nothing_is_lost_when_gateways_fail_in_every_way(tmp_path: Path) -> None:
    options = ("--count", str(COUNT), "--rate", "30", "--every", "5")
    facts = run("gateway-outage", tmp_path, *options)
    tally = facts["account"]
    assert (tally["published"], tally["lost"]) == (COUNT, 0)
    assert tally["unknown"] <= tally["in flight at the faults"]
    assert min(tally[f"sent by the spare, {name}"] for name in ("sms", "email")) > 0


@drill
@on_given_servers
def test_receipts_of_every_kind_end_right_while_api_and_archiver_are_killed(tmp_path: Path) -> None:
    facts = run("receipts", tmp_path, "--count", "180", "--rate", "20", "--every", "3")
    tally = facts["account"]
    assert (tally["published"], tally["sent once"], tally["suppressions"]) == (180, 180, 24)
    assert [n for row, n in tally.items() if row.startswith("receipts, ")] == [12] * 15
    reasons = {row: n for row, n in tally.items() if row.startswith("unknown outcomes")}
    assert reasons == {"unknown outcomes: sms, connection_lost": 48}
    assert facts["recovery"].keys() == {FaultKind.API_KILL, FaultKind.ARCHIVER_KILL}


@drill
@on_own_servers
def test_confirmed_notifications_survive_broker_restarts(tmp_path: Path) -> None:
    facts = run("broker-restart", tmp_path, "--count", str(COUNT), "--rate", "30", "--every", "4")
    assert (facts["account"]["published"], facts["account"]["lost"]) == (COUNT, 0)
    assert facts["recovery"].keys() == {FaultKind.BROKER_RESTART, FaultKind.BROKER_KILL}


@drill
@on_own_servers
def test_nothing_known_to_be_sent_is_repeated_when_redis_is_killed(tmp_path: Path) -> None:
    facts = run("redis-restart", tmp_path, "--count", str(COUNT), "--rate", "30", "--every", "4")
    tally = facts["account"]
    assert (tally["published"], tally["lost"], facts["wrong ids"]) == (COUNT + 20, 0, {})
    assert facts["recovery"]["redis-power-loss"]["faults"] == 1
    assert facts["recovery"]["redis-kill"]["faults"] >= 2


@drill
@on_given_servers
def test_each_schedule_fires_once_when_the_leading_beat_is_killed(tmp_path: Path) -> None:
    facts = run("beat-kill", tmp_path, "--count", str(COUNT), "--rate", "15")
    tally = facts["account"]
    assert (tally["published"], tally["lost"], tally["sent more than once"]) == (COUNT, 0, 0)
    assert facts["recovery"]["beat-kill"]["faults"] >= 1


@drill
@on_own_servers
@pytest.mark.every_commit
def test_runs_digests_and_opt_outs_survive_when_everything_is_killed(tmp_path: Path) -> None:
    facts = run("people", tmp_path, "--count", "330")
    tally = facts["account"]
    assert (tally["runs"], tally["lost"], facts["wrong ids"]) == (330, 0, {})
    correct = {case: tally[f"correct: {case}"] for case in RunCase}
    assert (correct.pop(RunCase.ITEM), correct.pop(RunCase.OPTED_OUT_ITEM)) == (132, 33)
    assert set(correct.values()) == {15}
    assert tally["edits of the templates"] > 4
    assert tally["devices moved"] > 0
    assert tally["statuses compared"] > 330 >= tally["families compared"] >= 200
    assert facts["recovery"].keys() == {
        FaultKind.WORKER_KILL,
        FaultKind.ARCHIVER_KILL,
        FaultKind.BROKER_RESTART,
        FaultKind.BROKER_KILL,
        FaultKind.REDIS_KILL,
    }


@drill
@on_own_servers
def test_they_also_survive_failovers_of_a_redis_without_files(tmp_path: Path) -> None:
    facts = run("people-failover", tmp_path, "--count", "330")
    tally = facts["account"]
    assert (tally["runs"], tally["lost"], facts["wrong ids"]) == (330, 0, {})
    assert tally["records lost with Redis"] == 0
    assert facts["recovery"][FaultKind.REDIS_FAILOVER]["faults"] == 2
    assert not [*tmp_path.glob("servers/**/*.aof")]


@drill
@on_own_servers
def test_a_broadcast_reaches_each_person_once_when_everything_is_killed(tmp_path: Path) -> None:
    facts = run("broadcast", tmp_path, "--count", "600")
    tally = facts["account"]
    assert (tally["emails wanted"], tally["emails received"]) == (4 * 540, 4 * 540)
    assert (tally["deliveries wanted"], tally["deliveries received"]) == (400, 400)
    assert (tally["families compared"], tally["untrue statuses"]) == (5 + 40, 0)
    assert (len(facts["recovery"]), facts["wrong ids"]) == (4, {})


def test_an_outage_is_stated_for_one_drill_only(tmp_path: Path) -> None:
    arguments = ["worker-kill", "--outage", "60", "--data", str(tmp_path)]
    done = invoke_drill(arguments)
    assert done.exit_code == 2
    assert "--outage is for provider-outage only" in done.output


@pytest.mark.parametrize("name", ["broker-restart", "redis-restart", "people", "mixed", "disaster"])
def test_servers_that_are_not_ours_are_not_restarted(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_BROKER_URLS", "amqp://guest:guest@127.0.0.1:1/")
    monkeypatch.setenv("NOTIFY_REDIS_URL", "redis://127.0.0.1:1/0")
    with pytest.raises(UsageError, match=f"drill {name} restarts .* unset NOTIFY_BROKER_URLS"):
        invoke_drill([name, "--data", str(tmp_path)], catch_exceptions=False)


def test_an_unknown_drill_is_refused_with_the_known_ones(tmp_path: Path) -> None:
    done = invoke_drill(["everything", "--data", str(tmp_path)])
    assert done.exit_code == 2
    assert "'worker-kill'" in done.output

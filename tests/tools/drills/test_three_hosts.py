"""The parts of the drill host-loss: its settings, its verdict, its network, and what it needs."""

import os
import re
import socket
import tomllib
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from notify.cli import main
from notify.config import load_settings
from notify.local.servers import cluster, programs
from notify.local.servers.network import PrivateNetwork
from notify_drills.plan import Fault, FaultKind
from notify_drills.site import THREE_HOSTS
from notify_drills.tally import Arrival, Evidence, host_recoveries, take_tally
from tests.support.manual import MANUAL, ROOT, text_of

KILL = Fault(kind=FaultKind.HOST_KILL, host="notify-1", at=0, struck=0, returned=40, until=80)


def test_the_drill_runs_the_settings_of_the_guide(tmp_path: Path) -> None:
    chapter = text_of(MANUAL.with_name("scaling.md"), "Three hosts")
    *servers, ours = re.findall(r"^```\w[^\n]*\n(.*?)^```", chapter, flags=re.M | re.S)
    assert servers == [
        cluster.RABBITMQ_SETTINGS,
        cluster.RABBITMQ_ADVANCED_SETTINGS,
        cluster.REDIS_SETTINGS,
        cluster.REPLICA_SETTINGS,
        cluster.SENTINEL_SETTINGS,
    ]
    tuned = {
        section: rest
        for section, keys in tomllib.loads(ours).items()
        if (rest := {key: keys[key] for key in keys if not re.search("url|password", key)})
    }
    assert tuned == THREE_HOSTS

    (tmp_path / "notify.toml").write_text(ours)
    (tmp_path / "channels").symlink_to(ROOT / "config" / "channels")
    (tmp_path / "secrets").mkdir()
    for secret in re.findall(r'_file = "([^"]+)"', ours):
        (tmp_path / "secrets" / secret).write_text("secret")
    assert load_settings(tmp_path, environ={}).problems == []


def evidence(texts: Iterable[int], scheduled: Iterable[int] = range(20, 80)) -> Evidence:
    """Urgent mails arrive every second from the 10th on; the others in the given seconds."""
    flows = {"email-urgent": range(10, 80), "sms-urgent": texts, "sms-normal": scheduled}
    sent = {f"{queue}:{at}": (queue, at) for queue, flow in flows.items() for at in flow}
    return Evidence(
        published=sent,
        queues={id: queue for id, (queue, _) in sent.items()},
        scheduled=[id for id in sent if id.startswith("sms-normal")],
        resending=("email",),
        arrivals=[Arrival(id=id, at=at, accepted=True) for id, (_, at) in sent.items()],
        letters=(),
        faults=(KILL,),
        longest_delay=0.4,
    )


@pytest.mark.parametrize(
    ("seen", "seconds", "problem"),
    [
        (evidence(range(1, 80)), 10, ""),
        (evidence(range(30, 80)), 30, ""),
        (evidence(range(31, 80)), 31, "within 30 s"),
        (evidence([1, 2, 15, 16, *range(33, 80)]), 33, "within 30 s"),
        (evidence([*range(10, 20), *range(41, 80)]), None, "within 30 s"),
        (evidence(range(10, 45)), 10, "at the host's return"),
        (evidence(range(10, 80), scheduled=range(41, 80)), 10, "scheduled"),
    ],
)
def test_recovery_ends_with_the_last_stall_of_the_slowest_channel(
    seen: Evidence, seconds: int | None, problem: str
) -> None:
    (recovery,) = host_recoveries(seen)
    assert recovery.urgent == seconds
    assert [problem in line for line in recovery.problems] == ([True] if problem else [])


@pytest.mark.parametrize(("first", "excused"), [(-2, False), (-0.3, True), (1, False), (41, False)])
def test_only_the_instant_of_the_loss_excuses_a_repeat(first: float, excused: bool) -> None:
    seen, repeat = evidence(()), Arrival(id="email-urgent:50", at=first, accepted=True)
    tally = take_tally(replace(seen, arrivals=[*seen.arrivals, repeat]))
    assert tally.wrongly_repeated == (set() if excused else {repeat.id})


def test_all_that_is_missing_is_named_before_anything_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(programs, "search_path", lambda: str(tmp_path))
    with pytest.raises(SystemExit, match="4"):
        main(["drill", "host-loss", "--data", str(tmp_path)])
    assert re.search(
        r"need root.* apt-get install iproute2 .*redis-server", capsys.readouterr().err
    )
    assert not list(tmp_path.iterdir())


@pytest.mark.drill  # it needs root
def test_a_lost_host_is_silent_and_the_machine_is_left_alone() -> None:
    one, two = "10.0.0.1", "10.0.0.2"
    machine = socket.gethostname(), socket.if_nameindex()

    def answers() -> bool:
        with pytest.raises((ConnectionRefusedError, TimeoutError)) as raised:
            socket.create_connection((one, 1), 1.0)
        return raised.type is ConnectionRefusedError

    with PrivateNetwork([one, two]) as network:
        network.plug_in(one, "one")
        network.plug_in(two, "two")
        network.partition(one, cut=True)
        assert answers()
        with network.on_host(two):
            assert (socket.gethostname(), answers()) == ("two", False)
            network.partition(one, cut=False)
            assert answers()
        network.unplug(one)
        assert not answers()
    assert (socket.gethostname(), socket.if_nameindex()) == machine

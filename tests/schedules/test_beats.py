"""Beats as processes: each planned instant is delivered once, whatever happens to them."""

import json
import os
import re
import signal
import socket
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import redis

from notify.core.message import ID
from notify.local.servers import PrivateServers
from notify.schedules.schedule import read_schedule
from notify.schedules.store import Schedules
from notify.stores.broker.topology import work_queue
from notify.testing.sandbox import EVERYONE, Answer
from tests.schedules.people import table
from tests.support.cli.running import Ran, shell_of
from tests.support.deployment import Deployment, Process
from tests.support.plugins.budgets import check_budget
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.proxy import Proxy
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

QUEUE = work_queue("sms", "normal")
PHONE = "+491701234567"
Shell = Callable[..., Ran]


@pytest.fixture
def shell(
    deployment: Deployment, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Shell:
    return shell_of(deployment, monkeypatch, capsys)


@pytest.fixture
def schedules(deployment: Deployment) -> Iterator[Schedules]:
    with Schedules(deployment.settings) as opened:
        yield opened


def beat(deployment: Deployment, **environ: str) -> Process:
    before = dict(deployment.environ)
    deployment.environ.update(environ)
    process = deployment.start("beat")
    deployment.environ.clear()
    deployment.environ.update(before)
    deployment.until_logged(process, '"event":"ready"')
    return process


def soon(seconds: float) -> datetime:
    """A whole second, at least so far ahead."""
    return (datetime.now(UTC) + timedelta(seconds=seconds + 1)).replace(microsecond=0)


def many(schedules: Schedules, count: int, runs: int, first: datetime, gap: int) -> set[str]:
    """So many, each with so many runs; the ids that must come."""
    end = first + timedelta(seconds=gap * (runs - 1))
    values: dict[str, Any] = {"every": gap, "start": first, "end": end, "channel": "sms"}
    values |= {"recipient": PHONE, "body": "Hello", "misfire": {"policy": "run-all", "cap": 50}}
    made = read_schedule(schedules.settings, schedules.templates, "s", values)
    assert all(schedules.put(made.evolve(name=f"s{n}") for n in range(count)))
    instants = [first + timedelta(seconds=gap * run) for run in range(runs)]
    return {f"schedule:s{n}:{i:%Y%m%dT%H%M%SZ}" for n in range(count) for i in instants}


class Queue:
    """What came into the work queue: how often each id."""

    def __init__(self, deployment: Deployment) -> None:
        self.counts: Counter[str] = Counter()
        self._connection = connect(deployment.vhost_url, connect_timeout=5, read_timeout=30)
        self._channel = self._connection.channel()

    def __enter__(self) -> "Queue":
        return self

    def __exit__(self, *_: object) -> None:
        drop(self._connection)

    def drain(self) -> int:
        """How many different ones there are by now."""
        while message := self._channel.basic_get(QUEUE, no_ack=True):
            self.counts[message.headers[ID]] += 1
        return len(self.counts)


def delivered(deployment: Deployment) -> Counter[str]:
    return Counter(item.id for item in deployment.sandbox.received())


@pytest.mark.essential
def test_each_planned_instant_is_delivered_once(deployment: Deployment, shell: Shell) -> None:
    """With a beat, and by hand beside it."""
    deployment.worker()
    running = beat(deployment)
    at = soon(3)
    add = ("schedule", "add")
    assert shell(*add, "once", "sms", PHONE, "--body", "once", "--at", at.isoformat()).code == 0
    assert shell(*add, "tick", "sms", PHONE, "--body", "tick", "--every", "1s").code == 0
    assert (
        shell("send", "sms", PHONE, "--body", "x", "--at", at.isoformat(), "--id", "A:1").code == 0
    )
    codes = Counter(shell("schedule", "fire", "tick", "--planned", "last").code for _ in range(6))
    # 1: the beat was a planned instant ahead.
    assert codes.keys() <= {0, 1}
    extra = json.loads(shell("schedule", "fire", "tick", "--yes", "--json").out)
    once = f"schedule:once:{at:%Y%m%dT%H%M%SZ}"
    eventually(lambda: delivered(deployment).keys() >= {once, "A:1", extra["id"]}, "all", 30)
    assert running.stop() == 0
    eventually(lambda: deployment.ready() == 0, "an empty queue")
    assert deployment.processes[0].stop() == 0
    assert set(delivered(deployment).values()) == {1}
    first = next(item for item in deployment.sandbox.received() if item.id == once)
    assert first.at >= at.timestamp() - 0.1
    assert [row["name"] for row in json.loads(shell("schedule", "list", "--json").out)] == ["tick"]


@pytest.mark.budgeted
@pytest.mark.slow
@pytest.mark.parametrize("harm", ["kill", "pause", "partition"])
def test_another_beat_takes_over_and_no_occurrence_is_lost(
    deployment: Deployment, schedules: Schedules, harm: str
) -> None:
    """The leader is lost in the middle of two thousand."""
    with Proxy(deployment.settings.redis.url) as proxy, Queue(deployment) as queue:
        first = beat(deployment, NOTIFY_REDIS_URL=proxy.url)
        deployment.until_logged(first, '"leading"')
        other = beat(deployment)
        wanted = many(schedules, 400, 5, soon(4), 4)
        # Draining could take until the leader has fired them all.
        eventually(lambda: deployment.ready() > 500, "some occurrences", 30)
        lost = datetime.now(UTC)
        if harm == "kill":
            first.kill()
        elif harm == "pause":
            first.popen.send_signal(signal.SIGSTOP)
        else:
            proxy.pause()
        deployment.until_logged(other, '"leading"', 30)
        check_budget((datetime.now(UTC) - lost).total_seconds(), 15)
        eventually(lambda: queue.drain() >= len(wanted), "all occurrences", 40)
        if harm == "pause":
            first.popen.send_signal(signal.SIGCONT)
        proxy.flow()
        deployment.until_logged(other, "schedule fired")
        assert other.stop() == 0
        queue.drain()
    assert set(queue.counts) == wanted
    # Twice only what was under way when the leader was lost: the same id, and so sent once.
    assert sum(queue.counts.values()) - len(wanted) <= 1000
    assert schedules.counts()["stored"] == 400


KILL = """
import os, pathlib, signal
from notify.schedules.store import Schedules

write = Schedules.write

def harmful(self, changes, **options):
    changes, flag = list(changes), pathlib.Path({flag!r})
    if any(each.name == "once" for each in changes) and not flag.exists():
        flag.touch()
        os.kill(os.getpid(), signal.SIGKILL)
    return write(self, changes, **options)

Schedules.write = harmful
"""


@pytest.mark.promise
def test_killed_after_it_published_it_is_published_again_and_sent_once(
    deployment: Deployment, shell: Shell, tmp_path: Path
) -> None:
    flag = tmp_path / "killed"
    (tmp_path / "sitecustomize.py").write_text(KILL.format(flag=str(flag)))
    killed = beat(deployment, PYTHONPATH=str(tmp_path))
    at = soon(2)
    assert (
        shell("schedule", "add", "once", "sms", PHONE, "--body", "x", "--at", at.isoformat()).code
        == 0
    )
    eventually(lambda: killed.popen.poll() is not None, "its end", 30)
    assert flag.exists()
    with Schedules(deployment.settings) as schedules:
        # As if it had run out, which would take its seconds.
        schedules.redis.delete(f"{schedules.prefix}:lock")
        second = beat(deployment)
        eventually(lambda: schedules.counts()["stored"] == 0, "its end", 30)
    assert deployment.ready() == 2
    assert second.stop() == 0
    worker = deployment.worker()
    deployment.until_logged(worker, '"outcome":"duplicate"')
    assert worker.stop() == 0
    assert delivered(deployment) == {f"schedule:once:{at:%Y%m%dT%H%M%SZ}": 1}


@pytest.mark.budgeted
def test_a_beat_that_is_stopped_makes_way_at_once(deployment: Deployment, shell: Shell) -> None:
    first = beat(deployment)
    deployment.until_logged(first, '"leading"')
    other = beat(deployment)
    shell("schedule", "add", "tick", "sms", PHONE, "--body", "x", "--every", "1s")
    deployment.until_logged(first, "schedule fired")
    assert "schedule fired" not in other.text()
    began = datetime.now(UTC)
    assert first.stop() == 0
    deployment.until_logged(other, "schedule fired")
    # Far sooner than a lock that was left behind would have run out.
    check_budget((datetime.now(UTC) - began).total_seconds(), 9)
    assert other.stop(5) == 0


@pytest.mark.slow
def test_redis_that_is_frozen_for_ten_seconds_costs_no_occurrence(
    deployment: Deployment, schedules: Schedules, restartable_redis: PrivateServers
) -> None:
    with Queue(deployment) as queue:
        running = beat(deployment)
        wanted = many(schedules, 20, 8, soon(3), 2)
        eventually(queue.drain, "the first occurrences", 20)
        os.kill(restartable_redis.redis_pid, signal.SIGSTOP)
        try:
            deployment.until_logged(running, "schedules wait")
            frozen = datetime.now(UTC)
            eventually(lambda: datetime.now(UTC) - frozen > timedelta(seconds=10), "ten seconds")
        finally:
            os.kill(restartable_redis.redis_pid, signal.SIGCONT)
        eventually(lambda: queue.drain() >= len(wanted), "all occurrences", 30)
        assert running.stop() == 0
    assert set(queue.counts) == wanted


def test_a_broker_that_is_away_at_the_due_moment(deployment: Deployment, shell: Shell) -> None:
    with Proxy(deployment.vhost_url) as proxy, Queue(deployment) as queue:
        running = beat(deployment, NOTIFY_BROKER_URLS=proxy.url)
        proxy.pause()
        proxy.cut()
        due = soon(2)
        shell("schedule", "add", "once", "sms", PHONE, "--body", "x", "--at", due.isoformat())
        deployment.until_logged(running, "schedules wait", 40)
        assert queue.drain() == 0
        proxy.flow()
        eventually(lambda: queue.drain() == 1, "it", 30)
        assert f"schedule:once:{due:%Y%m%dT%H%M%SZ}" in queue.counts
        assert running.stop() == 0


def test_systemd_is_told_who_leads_and_what_is_next(
    deployment: Deployment, shell: Shell, tmp_path: Path
) -> None:
    shell("schedule", "add", "daily", "sms", PHONE, "--body", "x", "--cron", "0 9 * * *")
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as first_socket,
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as other_socket,
    ):
        for listening, name in ((first_socket, "a"), (other_socket, "b")):
            listening.bind(str(tmp_path / name))
            listening.settimeout(0.2)
        first = beat(deployment, NOTIFY_SOCKET=str(tmp_path / "a"))
        messages = until_notified(first_socket, "STATUS=leading, 1 schedules, next in ")
        assert any("READY=1" in each for each in messages)
        assert any("WATCHDOG=1" in each for each in messages)
        other = beat(deployment, NOTIFY_SOCKET=str(tmp_path / "b"))
        waiting = f"STATUS=standing by; beat on host {socket.gethostname()} leads"
        assert any("READY=1" in each for each in until_notified(other_socket, waiting))
        first.popen.send_signal(signal.SIGHUP)
        until_notified(first_socket, "RELOADING=1")
        until_notified(first_socket, "READY=1")
        assert first.stop() == 0
        until_notified(first_socket, "STOPPING=1")
        until_notified(other_socket, "STATUS=leading, 1 schedules")
        assert other.stop() == 0


def until_notified(listening: socket.socket, text: str) -> list[str]:
    messages: list[str] = []

    def received() -> bool:
        try:
            messages.append(listening.recv(1000).decode())
        except TimeoutError:
            return False
        return text in messages[-1]

    eventually(received, f"systemd told {text}")
    return messages


def test_redis_that_would_lose_schedules_or_is_away_is_refused(
    deployment: Deployment, restartable_redis: PrivateServers
) -> None:
    with closing(redis.Redis.from_url(deployment.settings.redis.url)) as raw:
        raw.config_set("maxmemory-policy", "allkeys-lru")
        try:
            ended = deployment.run("beat")
        finally:
            raw.config_set("maxmemory-policy", "noeviction")
    assert ended.returncode == 3
    assert "maxmemory-policy must be noeviction" in ended.stderr
    deployment.environ["NOTIFY_REDIS_URL"] = "redis://:hunter2@127.0.0.1:1/0"
    ended = deployment.run("beat")
    assert ended.returncode == 4
    assert ended.stderr.endswith(
        "notify: Redis: ConnectionError at 127.0.0.1:1: Connection refused\n"
    )
    assert "hunter2" not in ended.stderr


# ---- for many


def named(name: str, at: datetime) -> str:
    return f"schedule-{name}-{at:%Y%m%dT%H%M%SZ}"


def add_many(shell: Shell, name: str, *options: str) -> None:
    added = shell("schedule", "add", name, "sms", "--body", "Hello", *options)
    assert (added.code, added.err) == (0, "")


def shown(shell: Shell, batch: str) -> dict[str, Any]:
    answer = shell("batch", "show", batch, "--json")
    facts: dict[str, Any] = json.loads(answer.out) if answer.code == 0 else {}
    return facts


def until_state(shell: Shell, batch: str, state: str) -> dict[str, Any]:
    def reached() -> dict[str, Any] | None:
        facts = shown(shell, batch)
        return facts if facts.get("state") == state else None

    return eventually(reached, f"{batch} {state}", 60)


@pytest.mark.slow
def test_a_beat_is_killed_in_the_middle_and_each_of_two_thousand_gets_it_once(
    deployment: Deployment, shell: Shell, tmp_path: Path
) -> None:
    deployment.worker()
    first = beat(deployment)
    deployment.until_logged(first, '"leading"')
    beat(deployment)
    path, at = table(tmp_path / "people.csv", 2000), soon(2)
    batch = named("bills", at)
    add_many(shell, "bills", "--file", str(path), "--spread", "10s", "--at", at.isoformat())
    eventually(lambda: shown(shell, batch).get("published", 0) >= 400, "some rows", 40)
    running = shown(shell, batch)["running"]
    # systemd ends what a beat has begun with it.
    os.kill(int(running.rpartition(" ")[2]), signal.SIGKILL)
    first.kill()
    # What was uploaded anew belongs to the next firing.
    table(path, 2000, start=5000)
    facts = until_state(shell, batch, "finished")
    assert (facts["rows"], facts["rejected"], facts["not_published"]) == (2000, 0, 0)
    eventually(lambda: len(delivered(deployment)) == 2000, "all deliveries", 60)
    eventually(lambda: deployment.ready(priority="bulk") == 0, "an empty queue")
    assert delivered(deployment) == {f"{batch}:{row}": 1 for row in range(2, 2002)}


def test_a_batch_that_is_interrupted_paused_and_cancelled(
    deployment: Deployment, shell: Shell, tmp_path: Path
) -> None:
    first = beat(deployment)
    path, at = table(tmp_path / "people.csv", 300, wrong=[2]), soon(2)
    batch = named("bills", at)
    add_many(shell, "bills", "--file", str(path), "--spread", "30s", "--at", at.isoformat())
    eventually(lambda: deployment.ready(priority="bulk") > 10, "some rows", 40)
    # Stopped, it leaves the batch to the next beat, and nothing is published twice.
    assert first.stop() == 0
    left = shown(shell, batch)
    assert (left["state"], left["running"], left["published"]) == (
        "interrupted",
        "",
        deployment.ready(priority="bulk"),
    )
    beat(deployment)
    eventually(lambda: shown(shell, batch)["published"] > left["published"], "it goes on", 40)
    assert shell("batch", "pause", batch).code == 0
    eventually(lambda: not shown(shell, batch)["running"], "it rests", 30)
    outcomes = tmp_path / "outcomes.csv"
    ran = shell("batch", "show", batch, "--outcomes", str(outcomes))
    assert re.search(r"^schedule +bills$", ran.out, re.MULTILINE)
    assert len(outcomes.read_text().splitlines()) == 301
    with Schedules(deployment.settings) as schedules:
        eventually(lambda: schedules.counts()["stored"] == 0, "the end of what fires once", 30)
    process = deployment.start("batch", "resume", batch)
    published = shown(shell, batch)["published"]
    eventually(lambda: shown(shell, batch)["published"] > published, "it goes on here", 30)
    assert shell("cancel", "--batch", batch, "--yes").code == 0
    process.popen.wait(30)
    assert shown(shell, batch)["state"] == "cancelled"
    assert shown(shell, batch)["published"] == deployment.ready(priority="bulk")


def test_without_a_beat_cron_sends_to_an_audience(
    deployment: Deployment, shell: Shell, tmp_path: Path
) -> None:
    path = table(tmp_path / "people.csv", 50, wrong=[1])
    add_many(shell, "bills", "--file", str(path), "--every", "1s", "--grace", "1h")
    fire = ("schedule", "fire", "bills")
    eventually(lambda: shell(*fire, "--planned", "last").code == 5, "an instant that is planned")
    first = json.loads(shell("batch", "list", "--json").out)[0]
    assert (first["published"], first["rejected"], deployment.ready(priority="bulk")) == (49, 1, 49)
    # Once more is the same; beside the plan it is another batch.
    again = shell(*fire, "--planned", first["planned"])
    assert (again.code, deployment.ready(priority="bulk")) == (5, 49)
    table(path, 50)
    extra = shell(*fire, "--yes")
    assert (extra.code, "50 of 50 published" in extra.out) == (0, True)
    path.unlink()
    refused = shell(*fire, "--yes")
    assert (refused.code, "people.csv: cannot be read" in refused.err) == (2, True)


def test_rows_of_a_function_and_their_dead_letters(deployment: Deployment, shell: Shell) -> None:
    deployment.archiver()
    deployment.sandbox.script(EVERYONE, then=Answer(status=400))
    add_many(shell, "people", "--python", "tests.schedules.people:three", "--every", "1h")
    fired = shell("schedule", "fire", "people", "--yes", "--json")
    facts = json.loads(fired.out)
    assert (fired.code, facts["rows"], facts["published"], facts["rejected"]) == (5, 5, 2, 3)
    deployment.worker()

    def found(*options: str) -> int:
        """How many letters there are; each names its batch once, in its id."""
        return shell("dead", "list", *options, "--json").out.count(f'"id": "{facts["batch"]}:')

    eventually(lambda: found("--schedule", "people") == 2, "two dead letters", 40)
    assert found("--batch", facts["batch"]) == 2
    assert found("--schedule", "other") == 0
    for name, code in (("none", 0), ("failing", 2)):
        add_many(shell, name, "--python", f"tests.schedules.people:{name}", "--every", "1h")
        ran = shell("schedule", "fire", name, "--yes")
        assert (ran.code, "OSError" in ran.err, "+49" in ran.err) == (
            code,
            name == "failing",
            False,
        )

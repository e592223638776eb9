"""``notify doctor`` with real servers, healthy and not."""

import os
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from urllib.parse import urlsplit

import pytest
import requests

from notify.config import WORKERS
from notify.lookup.queues import paused_queues
from notify.maintenance.doctor.checks import ALL_CHECKS
from notify.stores.broker.management import Management
from notify.stores.redis.connection import open_redis
from tests.maintenance.doctor.examining import Found, examined
from tests.support.cli.running import Ran, offline, shell, shell_of
from tests.support.deployment import ROOT, Deployment, sms
from tests.support.waiting import eventually

__all__ = ["offline", "shell"]


@pytest.fixture(autouse=True)
def meanwhile(monkeypatch: pytest.MonkeyPatch) -> list[Callable[[], object]]:
    """What happens between the doctor's two looks, in place of its pause."""
    actions: list[Callable[[], object]] = []
    clock = SimpleNamespace(sleep=lambda _: actions and actions.pop()())
    monkeypatch.setattr("notify.maintenance.doctor.time", clock)
    return actions


@pytest.mark.broker
@pytest.mark.redis
def test_a_deployment_with_all_its_processes(
    deploy: Callable[..., Deployment],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    meanwhile: list[Callable[[], object]],
) -> None:
    deployment = deploy(providers={"email": None, "webhook": None})
    shell = shell_of(deployment, monkeypatch, capsys)
    for worker in WORKERS:
        deployment.start("worker", worker)
    deployment.archiver()

    def consumed() -> bool:
        return examined(shell("doctor", "--json"))["rabbitmq-consumers"][0] == "fine"

    eventually(consumed, "a consumer on each queue", 30)
    ran = shell("doctor", "--json")
    found = examined(ran)
    bad = {
        name: finding for name, finding in found.items() if finding[0] in ("warning", "critical")
    }
    # Of the machine that the tests run on nothing is known.
    assert set(bad) <= {"redis-memory", "rabbitmq-room", "disk", "units", "rabbitmq-feature-flags"}
    known = {check.name for check in ALL_CHECKS}
    assert set(found) <= known
    assert found["rabbitmq-topology"][0] == found["redis-eviction"][0] == "fine"

    live = examined(shell("doctor", "--go-live", "--json"))
    assert live["rabbitmq-login"][0] == "fine"
    assert live["providers-real"][0] == "critical"
    assert live["rabbitmq-cluster"][0] == "warning"
    assert set(live) == known - {"ledger-shards"}  # That one needs a cluster.

    # The only provider is switched off, and the worker that gets a text pauses.
    (provider,) = (each.name for each in deployment.settings.channel("sms").providers)
    assert shell("providers", "disable", "sms", provider, "--by", "ada").code == 0

    def pauses() -> dict[str, str]:
        return paused_queues(deployment.settings, deployment.ledger)

    earlier = 0

    def paused_by_a_text() -> bool:
        nonlocal earlier
        earlier += 1
        deployment.send(sms(priority="urgent"))
        return "notify.sms.urgent" in pauses()

    eventually(paused_by_a_text, "the pause", 60)

    def is_reported(count: int) -> bool:
        with closing(Management(deployment.settings.broker)) as api:
            return api.queues()["notify.sms.urgent"].ready >= count

    # A pause is critical only while its queue has a message, which RabbitMQ reports with a delay.
    # No report from before the pause, which one of an empty queue may follow, has this many.
    texts = [sms(priority="urgent") for _ in range(earlier + 1)]
    deployment.send(*texts)
    eventually(lambda: is_reported(len(texts)), "the messages in the paused queue", 60)
    ran = shell("doctor")
    cause = ran.out.index("CRITICAL  providers: sms " + provider + ": disabled by ada")
    assert cause < ran.out.index(f"its workers are paused ({provider}: disabled)")
    assert "may follow from: providers" in ran.out
    assert "no worker consumes it" not in ran.out

    def recover() -> None:
        shell("providers", "enable", "sms", provider)
        eventually(lambda: not pauses(), "the end of the pause", 60)

    meanwhile.append(recover)
    found = examined(shell("doctor", "--json"))
    assert found["workers-paused"] == ("note", ["was critical a moment ago", "no worker is paused"])


@pytest.fixture
def broken_redis(deployment: Deployment) -> Iterator[None]:
    redis = deployment.settings.redis
    with closing(open_redis(redis.url, redis.timeout)) as client:
        client.config_set("maxmemory-policy", "allkeys-lru")
        yield
        client.config_set("maxmemory-policy", "noeviction")


def put(deployment: Deployment, path: str, body: dict[str, Any]) -> None:
    vhost = urlsplit(deployment.vhost_url).path[1:]
    url = f"{deployment.servers.management_url}/api/{path.format(vhost=vhost)}"
    requests.put(url, json=body, timeout=10).raise_for_status()


@pytest.mark.broker
@pytest.mark.redis
def test_what_an_operator_broke(
    deployment: Deployment, broken_redis: None, shell: Callable[..., Ran]
) -> None:
    foreign = {"pattern": "^notify.sms", "definition": {"message-ttl": 60000}, "apply-to": "queues"}
    put(deployment, "operator-policies/{vhost}/foreign", foreign)

    def seen() -> Found | None:
        found = examined(shell("doctor", "--json"))
        return found if found["rabbitmq-policies"][0] == "critical" else None

    found = eventually(seen, "the policy is in force", 30)
    finding = "queue notify.sms.urgent: a policy sets message-ttl=60000"
    assert finding in found["rabbitmq-policies"][1]
    assert found["redis-eviction"] == (
        "critical",
        ["maxmemory-policy is allkeys-lru, must be noeviction"],
    )
    assert found["rabbitmq-consumers"][0] == "critical"
    unmerged = Path(os.environ["NOTIFY_CONFIG"], "channels", "sms.toml.new")
    unmerged.touch()
    ran = shell("doctor")
    assert ran.code == 1
    assert "CRITICAL  redis-eviction: maxmemory-policy is allkeys-lru" in ran.out
    assert f"notify runbook redis-memory  ({ROOT}/ops/runbooks/redis-memory.md)" in ran.out
    assert ran.out.count("no worker consumes it") == 1
    assert "runbook process-down" in ran.out
    assert "no worker consumes it, 9 times:" in ran.out
    assert f"config-new: {unmerged}: left by an upgrade" in ran.out


def test_without_any_server(offline: Callable[..., Ran]) -> None:
    ran = offline("doctor", "--json")
    found = examined(ran)
    assert ran.code == 1
    assert {found[name][0] for name in ("rabbitmq-answers", "redis-answers")} == {"critical"}
    assert found["config-valid"][0] == "fine"
    assert found["beat-leads"][0] == "note"
    assert "hunter2" not in ran.out


def test_a_broken_configuration_is_a_finding(
    offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_REDIS_URL", "nowhere")
    ran = offline("doctor", "--json")
    severity, messages = examined(ran)["config-valid"]
    assert (ran.code, severity) == (1, "critical")
    assert messages == [
        "NOTIFY_REDIS_URL: must be a URL with a host, starting with redis or rediss://"
    ]


def test_a_directory_that_is_not_there(
    offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_CONFIG", "/nonexistent")
    ran = offline("doctor", "--json")
    advice = 'run "notify init /nonexistent" to create a configuration'
    problem = f"/nonexistent: there is no such directory; {advice}"
    assert examined(ran)["config-valid"][1] == [problem]


def test_an_allowlist_is_noted_and_prevents_going_live(offline, monkeypatch):
    monkeypatch.setenv("NOTIFY_ALLOWLIST_RECIPIENTS", "@example.com")
    assert examined(offline("doctor", "--json"))["allowlist"][0] == "note"
    found = examined(offline("doctor", "--go-live", "--json"))
    assert (found["allowlist"][0], found["flood-limit"][0]) == ("critical", "note")

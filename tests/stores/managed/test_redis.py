"""Notify on a Redis that has a replica, but no append-only file and no CONFIG."""

import json
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
import requests

from notify import Schedules, load_settings
from notify.errors import ConfigError, LedgerUnavailable
from notify.local.servers import programs
from notify.stores import Stores
from notify_drills.failover import ManagedRedis
from tests.support.deployment import Deployment, sms
from tests.support.waiting import eventually

pytestmark = pytest.mark.redis
REPLICAS = 'durability = "replicas"'
SCOPES = ("--scope", "send", "--scope", "people", "--scope", "suppress")


@pytest.fixture
def managed(tmp_path):
    with ManagedRedis(tmp_path / "redis") as started:
        yield started


@pytest.fixture
def site(tmp_path, sandbox, vhost, managed):
    servers = replace(vhost.servers, redis_url=managed.url)
    made = Deployment(tmp_path / "site", sandbox, servers, vhost.url, "managed")
    yield made
    made.close()


def choose_replicas(site) -> None:
    main = site.directory / "config/notify.toml"
    main.write_text(main.read_text().replace("[redis]", f"[redis]\n{REPLICAS}"))
    site.settings = load_settings(environ=site.environ)


def settings_with(directory, redis: str, url: str = "redis://127.0.0.1:6379/0"):
    (directory / "channels").mkdir()
    (directory / "channels/sms.toml").write_text(
        '[[providers]]\nname = "texts"\ntype = "profile"\nprofile = "generic-http"\n'
        'values.url = "http://127.0.0.1/sms"\n'
    )
    (directory / "notify.toml").write_text(f'[redis]\nurl = "{url}"\n{redis}\n')
    return load_settings(directory, environ={})


def soon(seconds: float = 3600) -> datetime:
    return datetime.now(UTC) + timedelta(seconds=seconds)


def call(site, key, method, path, **body):
    headers = {"Authorization": f"Bearer {key}"}
    return requests.request(method, site.api_url + path, json=body, headers=headers, timeout=60)


def send(site, key, id, **fields):
    text = {"id": id, "channel": "sms", "recipient": "+491701234567", "body": "Hello"}
    return call(site, key, "POST", "/v1/notifications", **text, **fields)


def findings(site) -> dict[str, tuple[str, str]]:
    found = json.loads(site.cli("doctor", "--json").stdout)["findings"]
    return {each["check"]: (each["severity"], each["what"]) for each in found}


@pytest.mark.parametrize(
    ("written", "replicas"), [("", None), (REPLICAS, 1), (f"{REPLICAS}\nreplicas = 2", 2)]
)
def test_the_setting_asks_for_at_least_one_replica(tmp_path, written, replicas):
    assert settings_with(tmp_path, written).redis.replicas == replicas


@pytest.mark.parametrize(
    ("written", "said"),
    [(f"{REPLICAS}\nreplicas = 0", "at least 1"), ('durability = "none"', "durability")],
)
def test_a_setting_that_would_keep_nothing_is_refused(tmp_path, written, said):
    with pytest.raises(ConfigError, match=said):
        settings_with(tmp_path, written)


@pytest.mark.promise
def test_a_send_at_is_accepted_only_if_it_survives_a_failover(tmp_path, managed):
    with Schedules(settings_with(tmp_path, REPLICAS, managed.url)) as schedules:
        at = soon()
        schedules.send_at(sms(id="kept"), at)
        managed.fail_over()
        with pytest.raises(LedgerUnavailable, match="did not reach the replicas"):
            schedules.wait_for_disk()
        for id in ("kept", "new"):
            with pytest.raises(LedgerUnavailable, match="did not reach the replicas"):
                schedules.send_at(sms(id=id), at)
        managed.add_replica()
        assert schedules.scheduled("kept")["state"] == "scheduled"
        assert schedules.send_at(sms(id="new"), at) == "new"


def test_the_imitation_has_neither_a_file_nor_config(tmp_path, managed):
    with Stores(settings_with(tmp_path, "", managed.url)) as stores:
        assert stores.redis.client.info()["aof_enabled"] == 0
        with pytest.raises(Exception, match="unknown command"):
            stores.redis.client.config_get("appendonly")


@pytest.mark.broker
def test_without_the_setting_each_refusal_names_the_cause(site):
    for command in (("worker", "normal"), ("beat",)):
        ended = site.run(*command)
        assert (ended.returncode, REPLICAS in ended.stderr) == (3, True), ended.stderr
    ran = site.cli("send", "sms", "+491701234567", "--body", "Hello", "--at", soon().isoformat())
    assert (ran.returncode, REPLICAS in ran.stderr) == (4, True)
    level, message = findings(site)["redis-persistence"]
    assert (level, REPLICAS in message) == ("critical", True)

    key = site.api_key("shop")
    api = site.api()
    refused = send(site, key, "later", send_at=soon().isoformat())
    assert refused.status_code == 503
    assert "no append-only file" in refused.json()["detail"]
    assert "not available" not in refused.text
    assert "redis.durability" in api.text()


@pytest.mark.broker
@pytest.mark.promise
@pytest.mark.essential
def test_every_process_works_before_and_after_a_failover(site, managed, sandbox):
    choose_replicas(site)
    key = site.api_key("shop", *SCOPES)
    processes = [site.worker(), site.archiver(), site.api(), site.start("beat")]
    assert send(site, key, "before").status_code == 202
    assert call(site, key, "PUT", "/v1/people/ada", email="ada@example.com").ok
    stop = {"channel": "sms", "recipient": "+491701234568"}
    assert call(site, key, "POST", "/v1/suppressions", **stop).ok
    site.until_sent("shop:before")
    found = findings(site)
    assert [found[name][0] for name in ("redis-persistence", "redis-replicas")] == ["fine", "fine"]
    erased = site.cli("privacy", "erase", "person:ada", "--yes", "--json")
    assert (erased.returncode, json.loads(erased.stdout)["redis_file_problem"]) == (0, None)
    assert send(site, key, "later", send_at=soon(3).isoformat()).status_code == 202

    managed.fail_over()
    site.send(sms(id="shop:before"), sms(id="stopped", recipient=stop["recipient"]))
    assert send(site, key, "between").status_code == 202
    refused = send(site, key, "unsafe", send_at=soon().isoformat())
    assert (refused.status_code, "replicas" in refused.json()["detail"]) == (503, True)
    assert findings(site)["redis-replicas"][0] == "critical"
    for command in (("worker", "normal"), ("beat",)):
        ended = site.run(*command)
        assert (ended.returncode, "0 replicas" in ended.stderr) == (4, True), ended.stderr
    assert "shop:between" not in {each.id for each in sandbox.received()}

    managed.add_replica()
    for id in ("shop:between", "shop:later"):
        site.until_sent(id)
    assert site.until_settled("stopped").step.reason == "suppressed"
    eventually(lambda: not site.ready(), "the queue is empty")
    assert [process.stop() for process in processes] == [0] * 4
    assert sorted(each.id for each in sandbox.received()) == [
        *("shop:before", "shop:between", "shop:later")
    ]


@pytest.mark.broker
def test_the_doctor_names_the_server_and_its_own_version(site):
    with Stores(site.settings) as stores:
        info = stores.redis.client.info()
    is_valkey = programs.find_redis().name == "valkey-server"
    expected = f"Valkey {info['valkey_version']}" if is_valkey else f"Redis {info['redis_version']}"
    assert findings(site)["redis-version"] == ("fine", expected)


@pytest.mark.parametrize(
    ("installed", "found"),
    [
        (["b/valkey-server"], "b/valkey-server"),
        (["a/valkey-server", "b/redis-server"], "a/valkey-server"),
        (["a/valkey-server", "a/redis-server"], "a/redis-server"),
    ],
)
def test_private_servers_use_redis_or_valkey_by_the_order_of_path(
    tmp_path, monkeypatch, installed, found
):
    for name in installed:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/a:{tmp_path}/b")
    assert programs.find_executables(rabbitmq=False, redis=True).redis == tmp_path / found

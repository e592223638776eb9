"""What the doctor makes of facts that no test server can be brought to show."""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from notify.config import ProfileProvider
from notify.config.secrets import secret_files
from notify.maintenance.doctor import archive, host, providers, rabbitmq, redis_server
from notify.maintenance.doctor.checks import (
    ALL_CHECKS,
    Finding,
    Severity,
    causes_first,
    critical,
    warning,
    worst,
)
from notify.stores.broker import topology
from notify.stores.limits import ProviderState

pytestmark = pytest.mark.essential

NODE = {
    "name": "rabbit@one",
    "running": True,
    "disk_free": 50 * 1024**3,
    "disk_free_limit": 50 * 1024**2,
    "mem_used": 10,
    "mem_limit": 100,
    "fd_used": 10,
    "fd_total": 1000,
}
DEAD = {
    "name": "notify.dead",
    "members": ["a", "b", "c"],
    "online": ["a", "b", "c"],
}
RABBIT = rabbitmq.RabbitFacts(
    version=(4, 0, 5),
    differences=[],
    alarms=[],
    nodes=[NODE, NODE, NODE],
    queues=[DEAD],
    topology=topology.build([("sms", "urgent")], [5], 10),
    flags=[],
    permissions={"configure": "", "write": ".*", "read": ".*"},
    user="notify",
    hosts=[],
    longest_hold=60.0,
    skew=0.0,
    consumers={"notify.dead": 1},
    paused={},
)
REDIS = redis_server.RedisFacts(
    version=(7, 0, 15),
    info={
        "maxmemory_policy": "noeviction",
        "aof_enabled": 1,
        "used_memory": 10,
        "maxmemory": 100,
        "role": "master",
    },
    config={"appendfsync": "everysec"},
    wanted_replicas=None,
    at_risk=None,
    backlog=40,
    max_backlog=200_000,
    dropped=0,
    skew=0.0,
    unlocked=False,
    exposed=False,
)


def severe(findings: Iterator[Finding]) -> dict[str, str]:
    """Those that somebody must act on: name and severity."""
    return {
        each.check.name: each.severity.name.lower()
        for each in findings
        if each.severity >= Severity.WARNING
    }


def test_healthy_servers_are_fine_and_every_check_says_so() -> None:
    everything = [
        *rabbitmq.check(RABBIT),
        *rabbitmq.check_go_live(RABBIT),
        *redis_server.check(REDIS),
        *redis_server.check_go_live(REDIS),
    ]
    assert {each.severity for each in everything} == {Severity.FINE}
    named = {each.check.name for each in everything}
    module_checks = {
        check.name
        for check in ALL_CHECKS
        if check.name.startswith(("rabbitmq-", "redis-", "clock-"))
    }
    assert module_checks - named == {"rabbitmq-answers", "redis-answers"}


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"version": (3, 9, 30)}, {"rabbitmq-version": "critical"}),
        ({"version": (4, 2, 6)}, {"rabbitmq-version": "critical"}),
        ({"version": (4, 3, 0)}, {"rabbitmq-version": "critical"}),
        ({"version": (4, 3, 1)}, {}),
        ({"version": (5, 0, 0)}, {"rabbitmq-version": "warning"}),
        ({"differences": ["queue x: is missing"]}, {"rabbitmq-topology": "critical"}),
        ({"alarms": ["rabbit@one: disk alarm"]}, {"rabbitmq-alarms": "critical"}),
        (
            {"queues": [DEAD | {"effective_policy_definition": {"message-ttl": 5000}}]},
            {"rabbitmq-policies": "critical"},
        ),
        (
            {"queues": [DEAD | {"effective_policy_definition": {"consumer-timeout": 30000}}]},
            {"rabbitmq-consumer-timeout": "critical"},
        ),
        ({"nodes": [NODE | {"disk_free": 1024**3}]}, {"rabbitmq-room": "warning"}),
        ({"nodes": [NODE | {"mem_used": 90}]}, {"rabbitmq-room": "warning"}),
        ({"nodes": [NODE | {"fd_used": 900}]}, {"rabbitmq-room": "warning"}),
        (
            {"flags": [{"name": "khepri_db", "stability": "stable", "state": "disabled"}]},
            {"rabbitmq-feature-flags": "warning"},
        ),
        (
            {"flags": [{"name": "new", "stability": "experimental", "state": "disabled"}]},
            {},
        ),
        (
            {"permissions": {"read": "^notify", "write": "", "configure": ""}},
            {"rabbitmq-permissions": "critical"},
        ),
        ({"queues": [DEAD | {"online": ["a", "b"]}]}, {"rabbitmq-members": "warning"}),
        (
            {"queues": [DEAD | {"online": ["a"]}]},
            {"rabbitmq-queues": "critical", "rabbitmq-members": "critical"},
        ),
        ({"queues": [DEAD | {"state": "down"}]}, {"rabbitmq-queues": "critical"}),
        (
            {"queues": [DEAD | {"state": "running", "leader": None}]},
            {"rabbitmq-queues": "critical"},
        ),
        ({"queues": [DEAD | {"state": "flow", "leader": "a"}]}, {}),
        ({"consumers": {"notify.dead": 0}}, {"rabbitmq-consumers": "critical"}),
        ({"consumers": {"q": 0}, "paused": None}, {"rabbitmq-consumers": "critical"}),
        ({"consumers": {"q": 0}, "paused": {"q": "a: disabled"}}, {"workers-paused": "critical"}),
        ({"consumers": {"q": 1}, "paused": {"q": "a: disabled"}}, {"workers-paused": "warning"}),
        ({"skew": -12.0}, {"clock-rabbitmq": "warning"}),
        ({"untrusted": ["the certificate is another's"]}, {"rabbitmq-tls": "critical"}),
    ],
)
def test_rabbitmq(changes: dict[str, Any], expected: dict[str, str]) -> None:
    assert severe(rabbitmq.check(replace(RABBIT, **changes))) == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"user": "guest"}, {"rabbitmq-login": "critical"}),
        ({"hosts": ["mq.example"]}, {"rabbitmq-tls": "warning"}),
        ({"nodes": [NODE]}, {"rabbitmq-cluster": "warning"}),
        ({"nodes": [NODE] * 4}, {"rabbitmq-cluster": "warning"}),
    ],
)
def test_rabbitmq_before_going_live(changes: dict[str, Any], expected: dict[str, str]) -> None:
    assert severe(rabbitmq.check_go_live(replace(RABBIT, **changes))) == expected


def test_what_the_user_may_not_see_is_said_and_nothing_is_guessed() -> None:
    found = list(rabbitmq.check(replace(RABBIT, flags=None, permissions=None, skew=None)))
    noted = {each.check.name for each in found if each.severity is Severity.NOTE}
    assert noted == {"rabbitmq-feature-flags", "rabbitmq-permissions", "clock-rabbitmq"}
    assert severe(iter(found)) == {}


@pytest.mark.parametrize(
    ("info", "expected"),
    [
        ({"maxmemory_policy": "allkeys-lru"}, {"redis-eviction": "critical"}),
        ({"evicted_keys": 3}, {"redis-eviction": "warning"}),
        ({"aof_enabled": 0}, {"redis-persistence": "critical"}),
        ({"aof_last_write_status": "err"}, {"redis-persistence": "critical"}),
        ({"aof_last_bgrewrite_status": "err"}, {"redis-persistence": "warning"}),
        ({"rdb_last_bgsave_status": "err"}, {"redis-persistence": "warning"}),
        ({"maxmemory": 0}, {"redis-memory": "warning"}),
        ({"used_memory": 75}, {"redis-memory": "warning"}),
        ({"used_memory": 95}, {"redis-memory": "critical"}),
        ({"role": "slave"}, {"redis-replicas": "critical"}),
        (
            {"slave0": {"state": "online", "offset": 0}, "master_repl_offset": 10**9},
            {"redis-replicas": "warning"},
        ),
        ({"slave0": {"state": "online", "offset": 10}, "master_repl_offset": 10}, {}),
    ],
)
def test_redis(info: dict[str, Any], expected: dict[str, str]) -> None:
    facts = replace(REDIS, info={**REDIS.info, **info})
    assert severe(redis_server.check(facts)) == expected


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"version": (6, 0, 16)}, {"redis-version": "critical"}),
        ({"config": {"appendfsync": "no"}}, {"redis-persistence": "warning"}),
        ({"config": {"no-appendfsync-on-rewrite": "yes"}}, {"redis-persistence": "warning"}),
        ({"config": None}, {}),
        ({"wanted_replicas": 1}, {"redis-replicas": "critical"}),
        ({"at_risk": 12}, {"redis-keys-lost": "warning"}),
        ({"backlog": 50_000}, {"redis-records": "warning"}),
        ({"skew": 1.5}, {"clock-redis": "warning"}),
        ({"unlocked": True}, {"redis-login": "warning"}),
    ],
)
def test_redis_as_configured(changes: dict[str, Any], expected: dict[str, str]) -> None:
    assert severe(redis_server.check(replace(REDIS, **changes))) == expected


def test_a_master_that_would_go_on_when_its_sentinels_have_chosen_another() -> None:
    replicas = {f"slave{n}": {"state": "online", "offset": 0} for n in range(2)}
    facts = replace(REDIS, info={**REDIS.info, **replicas}, sentinels=True)

    def message(facts: redis_server.RedisFacts) -> str:
        found = redis_server.check(facts)
        return next(each.message for each in found if each.check.name == "redis-replicas")

    assert message(facts).startswith("min-replicas-to-write is 0")
    safe = {**facts.info, "min_slaves_good_slaves": 2}
    assert message(replace(facts, info=safe)) == "2 replicas online"


def test_a_node_that_is_away_is_named() -> None:
    findings = rabbitmq.check(replace(RABBIT, queues=[DEAD | {"online": ["a", "b"]}]))
    assert any("2 of its 3 members are online (not c)" in each.message for each in findings)


def test_a_redis_that_anybody_can_reach() -> None:
    assert severe(redis_server.check_go_live(replace(REDIS, exposed=True))) == {
        "redis-login": "warning"
    }


ARCHIVE = archive.ArchiveFacts(version=6, newest=6, embedded=False, retention=True, waiting=3)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, {}),
        ({"version": None}, {}),
        ({"version": 5}, {"archive-schema": "critical"}),
        ({"version": 7}, {"archive-schema": "critical"}),
        ({"waiting": 50_000}, {"archive-backlog": "warning"}),
        ({"uncompacted": ("sms",)}, {"archive-compaction": "warning"}),
        ({"waiting": None}, {}),
        ({"retention": False}, {"archive-retention": "warning"}),
        ({"embedded": True}, {}),
    ],
)
def test_the_archive(changes: dict[str, Any], expected: dict[str, str]) -> None:
    facts = replace(ARCHIVE, **changes)
    assert severe(archive.check(facts)) | severe(archive.check_go_live(facts)) == expected


@pytest.mark.parametrize(
    ("schedules", "quarantined", "leader", "expected"),
    [
        (0, 0, "", {}),
        (3, 0, "host-a", {}),
        (3, 0, "", {"beat-leads": "critical"}),
        (3, 1, "host-a", {"schedules-quarantined": "critical"}),
    ],
)
def test_schedules(schedules: int, quarantined: int, leader: str, expected: dict[str, str]) -> None:
    facts = redis_server.ScheduleFacts(schedules=schedules, quarantined=quarantined, leader=leader)
    assert severe(redis_server.check_schedules(facts)) == expected


def test_what_is_due_and_nobody_looks_at() -> None:
    facts = redis_server.ScheduleFacts(schedules=3, quarantined=0, leader="host-a", behind=True)
    assert severe(redis_server.check_schedules(facts)) == {"beat-leads": "critical"}
    assert severe(redis_server.check_schedules(replace(facts, behind=False))) == {}


def test_schedules_that_redis_has_lost() -> None:
    facts = redis_server.ScheduleFacts(schedules=3, quarantined=0, leader="host-a", lost=2)
    assert severe(redis_server.check_schedules(facts)) == {"schedules-lost": "critical"}


SHOWN = """Id=notify-worker@sms-urgent.service
LoadState=loaded
ActiveState=active
UnitFileState=enabled
NRestarts=0
NeedDaemonReload=no

Id=notify-beat.service
LoadState=loaded
ActiveState=failed
UnitFileState=disabled
NRestarts=9
NeedDaemonReload=yes

Id=notify-archiver.service
LoadState=not-found
ActiveState=inactive
"""


@pytest.mark.parametrize(
    ("state", "message", "alone"),
    [
        (
            ProviderState(breaker="open", retry_in=8),
            "breaker open, is tried again in 8 s",
            "critical",
        ),
        (ProviderState(mode="draining", by="ada"), "draining by ada", "critical"),
        (ProviderState(daily_used=100), "daily cap reached, 100 of 100 messages", "critical"),
        (
            ProviderState(daily_used=80),
            "daily cap reached, 80 of 100 messages; the rest is kept for urgent ones",
            "critical",
        ),
    ],
)
def test_a_provider_is_critical_only_if_its_channel_has_no_other(
    state: ProviderState, message: str, alone: str
) -> None:
    provider = ProfileProvider.model_validate(
        {"name": "a", "type": "profile", "profile": "plain", "limits": {"daily": 100}}
    )
    assert severe(providers.check_channel("webhook", [(provider, state)])) == {"providers": alone}
    healthy = ProviderState(ok=9, failed=1, daily_used=79)
    found = providers.check_channel("webhook", [(provider, state), (provider, healthy)])
    assert [*found] == [warning("providers", f"webhook a: {message}")]
    # No other provider can reach a push provider's devices.
    found = providers.check_channel("push", [(provider, state), (provider, healthy)])
    assert severe(found) == {"providers": alone}


def test_causes_come_before_their_effects() -> None:
    expected = [
        critical("redis-answers", "no"),
        warning("units", "notify.target: is inactive"),
        critical("rabbitmq-consumers", "queue a: no worker consumes it"),
        warning("disk", "little is free"),
    ]
    assert causes_first(reversed(expected)) == expected
    names = [each.check.name for each in causes_first(critical(c.name, "") for c in ALL_CHECKS)]
    for check in ALL_CHECKS:
        assert all(names.index(cause) < names.index(check.name) for cause in check.causes)


@pytest.mark.parametrize(
    "names",
    [
        "disk archive-writes rabbitmq-consumers",
        "archive-answers units rabbitmq-consumers",
        "restore-hold consent-restored workers-paused",
        "restore-hold schedules-lost",
        "rabbitmq-topology queues-recreated possibly-lost",
        "redis-memory workers-paused",
    ],
)
def test_a_chain_of_findings_begins_with_its_cause(names) -> None:
    chain = [critical(name, "") for name in names.split()]
    assert causes_first(reversed(chain)) == chain


def test_a_loss_of_keys_comes_before_the_schedules_that_it_took() -> None:
    chain = [warning("redis-keys-lost", ""), critical("schedules-lost", "")]
    assert causes_first(reversed(chain)) == chain


def test_units() -> None:
    states = host.read_units(SHOWN)
    wanted = [state.name for state in states]
    found = [(each.severity, each.message) for each in host.check_units(states, wanted)]
    assert found == [
        (
            Severity.CRITICAL,
            "notify-beat.service: has failed; systemctl status says why",
        ),
        (
            Severity.WARNING,
            "notify-beat.service: is not enabled, so it does not start at boot",
        ),
        (
            Severity.WARNING,
            "notify-beat.service: its file has changed: systemctl daemon-reload",
        ),
        (Severity.NOTE, "not installed on this host: notify-archiver.service"),
    ]


def test_units_that_all_run_and_a_machine_without_systemd() -> None:
    states = host.read_units(SHOWN)[:1]
    assert worst([*host.check_units(states, [states[0].name])]) is Severity.FINE
    assert [each.severity for each in host.check_units(None, ["notify.target"])] == [Severity.NOTE]


@pytest.mark.parametrize(
    ("mode", "expected"),
    [(0o600, {}), (0o640, {}), (0o660, {"secrets-modes": "warning"})]
    + [(mode, {"secrets-modes": "critical"}) for mode in (0o644, 0o602)],
)
def test_files_with_secrets(mode: int, expected: dict[str, str], tmp_path: Path) -> None:
    path = tmp_path / "redis-password"
    path.write_text("hunter2")
    path.chmod(mode)
    assert severe(host.check_secrets([path, tmp_path / "gone"])) == expected


def test_which_files_hold_secrets(tmp_path: Path) -> None:
    def make(name: str, text: str) -> Path:
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    own = make("elsewhere/token", "t")
    named = make("secrets/named", "n")
    unnamed = make("secrets/unnamed", "u")
    with_password = make("channels/email.toml", 'proxy = "http://ada:hunter2@proxy.example"')
    make("notify.toml", 'url = "amqp://guest:guest@127.0.0.1/"\n# "redis://:commented@host"\n')
    make(
        "channels/sms.toml",
        f'[[providers]]\ntoken_file = "{own}"\nca_file = "ca.pem"\n'
        '[providers.secrets]\nother_files = ["named"]\n',
    )
    make("channels/webhook.toml", "= not TOML")
    assert secret_files(tmp_path, {}) == sorted([own, named, unnamed, with_password])


@pytest.mark.parametrize("concurrency", [8, 200])
def test_open_files(concurrency: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("resource.getrlimit", lambda _: (256, 4096))
    expected = {} if concurrency == 8 else {"open-files": "critical"}
    assert severe(host.check_open_files(concurrency)) == expected


@pytest.mark.parametrize(
    ("free", "expected"),
    [
        (10 * 1024**3, {}),
        (500 * 1024**2, {"disk": "warning"}),
        (50 * 1024**2, {"disk": "critical"}),
    ],
)
def test_disk(
    free: int, expected: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Free:
        f_bavail, f_frsize = free // 4096, 4096

    monkeypatch.setattr("os.statvfs", lambda _: Free)
    assert severe(host.check_disk(tmp_path)) == expected


def test_a_directory_that_is_not_there(tmp_path: Path) -> None:
    assert severe(host.check_disk(tmp_path / "gone")) == {"disk": "critical"}


def test_every_check_has_a_name_of_its_own_and_says_why() -> None:
    names = [check.name for check in ALL_CHECKS]
    assert len(names) == len(set(names)) > 25
    assert all(check.impact and check.runbook for check in ALL_CHECKS)


def test_nothing_at_all_is_fine() -> None:
    assert worst([]) is Severity.FINE

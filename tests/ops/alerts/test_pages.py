"""One cause, one page: from the beginning of an outage until well after its end.

promtool says which alerts fire in each minute, and a real Alertmanager which of them page. Each
outage lasts from minute 5 to minute 14; ``alert_cases.py`` explains how series are written.
"""

import re
from datetime import UTC, datetime
from pathlib import Path

import pytest

from tests.support.monitoring.alert_cases import (
    API_FAILURES,
    API_UP,
    BULK,
    DEAD,
    HEARTBEAT,
    SMS,
    TARGET,
    WORK,
)
from tests.support.monitoring.alertmanager import running_alertmanager
from tests.support.monitoring.promtool import RULES, condition_of, firing, labels_of, rule_labels

MINUTES = 25
DOWN, RAISED, GONE = "1x4 0x9 1x10", "0x4 1x9 0x10", "1x4 stale _x9 1x10"
UP, LOOKED = f"up{{{TARGET}}}", "notify_exporter_last_look_timestamp_seconds"
HEALTHY = {UP: "1x25", "notify_beat_leading": "1x25", LOOKED: "0+60x25"}
# The backlog goes out, late, within two minutes after the outage.
STALLED = {
    f"{HEARTBEAT}{{{SMS}}}": "0+60x4 240x11 1020+60x8",
    f"notify_queue_oldest_age_seconds{{{WORK}}}": "0x4 60+60x11 0x8",
    f'notify_queue_messages{{{WORK},state="ready"}}': "0x4 10+10x9 60 20 0x8",
    f"notify_delivery_seconds_count{{{SMS}}}": "0x14 40 80 100x8",
    f'notify_delivery_seconds_bucket{{{SMS},le="60.0"}}': "0x25",
}
UNCONSUMED = STALLED | {f"notify_queue_consumers{{{WORK}}}": DOWN}
PAUSED = UNCONSUMED | {
    f"notify_paused{{{SMS}}}": RAISED,
    # An idle queue of the channel is not paused, and silent all the same.
    f"{HEARTBEAT}{{{BULK}}}": "0+60x4 240x11 1020+60x8",
}
HELD = {f"notify_held{{{SMS}}}": RAISED}
UNPUBLISHED = HELD | {
    'notify_publishes_total{outcome="unconfirmed"}': "0x4 9+9x9 90x10",
    API_FAILURES: "0x4 9+9x9 90x10",
}
UNSEEN = {"notify_beat_leading": GONE, LOOKED: "0+60x4 stale _x9 900+60x10"}
UNARCHIVED = {f"notify_queue_consumers{{{DEAD}}}": DOWN}
DISK_FULL = {
    'notify_broker_alarm{node="rabbit@a",kind="disk"}': RAISED,
    "notify_redis_up": "1x25",
    "notify_redis_writes_refused": RAISED,
    "notify_archive_up": DOWN,
}
OUTAGES = {
    "NotifyWorkerPaused": PAUSED,
    "NotifyProviderDown/channel": PAUSED
    | {'notify_channel_down{channel="sms",provider="a"}': RAISED},
    "NotifyRedisDown": PAUSED
    | HELD
    | UNARCHIVED
    | {"notify_redis_up": DOWN, "notify_beat_leading": DOWN},
    "NotifyRedisMemory/full": PAUSED
    | HELD
    | UNARCHIVED
    | {
        "notify_redis_memory_used_bytes": "10x4 100x9 10x10",
        "notify_redis_memory_max_bytes": "100x25",
        "notify_beat_leading": DOWN,
    },
    "NotifyBrokerDown": STALLED | UNPUBLISHED | {"notify_broker_up": DOWN},
    "NotifyBrokerAlarm": STALLED | UNPUBLISHED | DISK_FULL,
    "NotifyBrokerDown/queues": UNCONSUMED
    | UNARCHIVED
    | UNPUBLISHED
    | DISK_FULL
    | {f"notify_queue_down{{{WORK}}}": RAISED, f"notify_queue_down{{{DEAD}}}": RAISED},
    "NotifyQueueMissing/missing": UNCONSUMED
    | UNPUBLISHED
    | {f"notify_queue_missing{{{WORK}}}": RAISED},
    "NotifyProcessDown/worker": UNCONSUMED | {UP: DOWN},
    "NotifyProcessDown/exporter": UNSEEN | {UP: DOWN, API_UP: DOWN},
    "NotifyProcessDown/archiver": UNARCHIVED | {'up{job="notify",process="archiver"}': DOWN},
    "NotifyProcessDown/api": {API_UP: DOWN},
    "NotifyNothingScraped": UNSEEN | {UP: GONE},
}


@pytest.mark.parametrize("cause", OUTAGES)
def test_only_the_cause_pages_and_nothing_after_its_end(cause: str, tmp_path: Path) -> None:
    minutes = firing(HEALTHY | OUTAGES[cause], tmp_path / "test.yml", MINUTES)
    assert min(minutes) <= 8
    with running_alertmanager(tmp_path / "alertmanager", "http://127.0.0.1:1") as manager:
        for minute, alerts in minutes.items():
            manager.add([{"labels": labels} for labels in alerts])
            sent = {cause} if minute < 15 else set()
            muted = {condition_of(each) for each in alerts if each["severity"] == "page"} - sent
            assert muted or minute != 14
            manager.until(sent, muted)
            now = datetime.now(UTC).isoformat()
            manager.add([{"labels": labels, "endsAt": now} for labels in alerts])


def test_a_paused_channel_does_not_mute_another(tmp_path: Path) -> None:
    sms = {"channel": "sms", "priority": "urgent"}
    alerts = [
        sms | {"alertname": "NotifyInhibitor", "cause": "NotifyWorkerPaused"},
        sms | labels_of("NotifySendingLate/age") | {"severity": "page"},
        sms | labels_of("NotifySendingLate/heartbeat") | {"severity": "page", "channel": "email"},
    ]
    with running_alertmanager(tmp_path / "alertmanager", "http://127.0.0.1:1") as manager:
        manager.add([{"labels": labels} for labels in alerts])
        manager.until({"NotifySendingLate/heartbeat"}, {"NotifySendingLate/age"})


def test_a_memory_alarm_does_not_mute_the_other_stores(tmp_path: Path) -> None:
    cause = {"alertname": "NotifyInhibitor", "cause": "NotifyBrokerAlarm", "kind": "memory"}
    others = {"NotifyRedisDown/writes", "NotifyArchiveAway"}
    alerts = [cause, *(labels_of(each) | {"severity": "page"} for each in others)]
    with running_alertmanager(tmp_path / "alertmanager", "http://127.0.0.1:1") as manager:
        manager.add([{"labels": labels} for labels in alerts])
        manager.until(others, set())


def test_records_in_a_stopped_redis_are_not_blamed_on_the_archiver(tmp_path: Path) -> None:
    cause = {"alertname": "NotifyInhibitor", "cause": "NotifyRedisDown"}
    # The rule makes a ticket, but only pages are listed here.
    effect = labels_of("NotifyArchiverLate/records") | {"severity": "page"}
    with running_alertmanager(tmp_path / "alertmanager", "http://127.0.0.1:1") as manager:
        manager.add([{"labels": cause}, {"labels": effect}])
        manager.until(set(), {"NotifyArchiverLate/records"})


def test_alertmanager_names_only_alerts_that_exist() -> None:
    config = RULES.with_name("alertmanager.yml").read_text(encoding="utf-8")
    rules = rule_labels(RULES.read_text(encoding="utf-8"))
    for names, problems in re.findall(r'"Notify\(?([\w|]+)(?:.*problem\W+([\w|]+))?', config):
        alerts = {f"Notify{name}" for name in names.split("|")}
        named = [each for each in rules if each["alertname"] in alerts]
        assert {each["alertname"] for each in named} == alerts
        assert set(problems.split("|")) - {""} <= {each.get("problem") for each in named}

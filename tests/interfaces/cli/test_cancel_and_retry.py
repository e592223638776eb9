"""``notify cancel`` and ``notify retry``, and what ``status`` and ``queues`` say meanwhile."""

import json
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from redis import Redis

from notify.batches import Batch, open_batches
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.stores.archive import DeadLetterFilter
from notify.stores.broker.topology import delay_queue
from notify.stores.ledger import Cancellation
from notify.testing.sandbox import Answer
from tests.support.cli.running import Ran
from tests.support.deployment import PROVIDERS, Deployment, sms
from tests.support.forking import run_python
from tests.support.waiting import eventually

PHONE, FAILING = "+491701234567", "+491701234568"
SPRING = {"campaign": "spring"}
LATER = "2030-03-01T09:00Z"
# Runs the command until RabbitMQ has confirmed a message that is not acknowledged yet.
KILLED_RETRY = """
import os
from notify.stores.broker.connection import Connection
from notify.cli import main
acknowledge = Connection.acknowledge
Connection.acknowledge = lambda self, tag: acknowledge(self, tag) if tag < 5 else os._exit(9)
main(["retry", "--yes"])
"""


def run(deployment: Deployment, line: str, code: int = 0) -> str:
    ran = deployment.cli(*line.split())
    assert ran.returncode == code, ran
    return ran.stdout


def facts(deployment: Deployment, line: str) -> Any:
    return json.loads(run(deployment, f"{line} --json"))


def until_cancelled(deployment: Deployment, *ids: str) -> None:
    wanted = DeadLetterFilter(reason="cancelled", limit=None)
    eventually(
        lambda: {row.letter.id for row in deployment.store.stream(wanted)} == set(ids),
        f"exactly {ids} are archived as cancelled",
    )


@pytest.mark.broker
@pytest.mark.redis
def test_cancel_reaches_queued_retrying_and_scheduled_notifications_and_no_others(
    deploy: Callable[..., Deployment],
) -> None:
    site = deploy(retry_delays=[600], give_up_after="1h")
    site.sandbox.script(FAILING, Answer(status=500))
    site.worker()
    site.archiver()
    site.send(
        sms("gone", id="gone", labels=SPRING), sms("retry", FAILING, id="retry", labels=SPRING)
    )
    site.until_sent("gone")
    site.until_settled("retry")
    assert "attempt 2 is due" in run(site, "status retry")
    for id in ("later", "spared"):
        run(site, f"send sms {PHONE} --body {id} --id {id} --label campaign=spring --at {LATER}")
    run(site, f"schedule add daily sms {PHONE} --body daily --every 24h --label campaign=spring")

    run(site, "providers disable sms texts")
    site.until_logged(site.processes[0], "provider changed")
    site.send(
        sms(id="queued", labels=SPRING),
        sms(id="welcome", template="welcome"),
        sms(id="single"),
        sms("other", id="other", labels={"campaign": "summer"}),
    )
    paused = "notify.sms.normal is paused: texts: disabled"
    eventually(lambda: paused in run(site, "queues"), "the reason of the pause")
    assert "it waits for a provider (texts: disabled)" in run(site, "status queued")
    assert "paused (texts: disabled)" in run(site, "status unseen", 1)

    dry = facts(site, "cancel --label campaign=spring")
    assert dry["counts"] == {"sent": 1, "waiting": 1, "scheduled": 2}
    assert dry["queued_at_most"] >= 5
    assert facts(site, "cancel --list") == []
    assert "with --schedule: daily" in run(site, "cancel --label campaign=spring --by ada --yes")
    run(site, "cancel --template welcome --for 1h --yes")
    run(site, "cancel single --yes")
    assert "Too late for:\n       1  sent at" in run(site, "cancel gone")
    for id in ("retry", "later"):
        assert f"{id}: cancelled" in run(site, f"status {id}")
    listed = {each["cancelled"]: each for each in facts(site, "cancel --list")}
    assert listed["label campaign=spring"]["kept_until"] > datetime.fromisoformat(LATER).timestamp()

    run(site, "schedule fire daily --yes")
    with open_batches(site.settings) as batches:
        for name in ("daily", "weekly"):
            batches.add(Batch(name=f"of-{name}", source={"schedule": name}))
        run(site, "cancel --schedule daily --yes")
        assert batches.get("of-daily").state == "paused"
    assert "notify cancel --batch of-weekly" in run(site, "cancel --template welcome")
    daily = facts(site, "schedule show daily")
    assert daily["state"] == "paused"
    site.send(sms("corrected", id="corrected", labels=SPRING), sms(id="ahead", template="welcome"))
    run(site, f"schedule fire later --planned {LATER} --early", 1)
    run(site, "retry --yes")
    run(site, "providers enable sms texts")
    fired = daily["history"][0]["id"]
    until_cancelled(site, "queued", "retry", "welcome", "ahead", "single", fired)
    assert "label campaign was cancelled by ada" in run(site, "status retry")
    assert facts(site, "cancel --template welcome")["counts"] == {"cancelled": 2}
    assert facts(site, "cancel --schedule daily")["counts"] == {"cancelled": 1}

    run(site, "dead replay queued --yes")
    site.until_sent("queued")
    run(site, "cancel --label campaign=spring --lift --yes")
    run(site, "cancel --label campaign=spring --lift --yes", 1)
    assert "spared: scheduled" in run(site, "status spared")
    run(site, f"schedule fire spared --planned {LATER} --early")
    for id in ("other", "corrected", "spared"):
        site.until_sent(id)
    bodies = sorted(each.body for each in site.sandbox.received())
    assert bodies == ["Hello", "corrected", "gone", "other", "retry", "spared"]

    # Erasing a person removes the labels' hashes, too.
    site.ledger.erase("gone")
    site.ledger.erase("retry")
    assert facts(site, "cancel --label campaign=spring")["counts"] == {
        "scheduled": 1,
        "sent": 3,
        "cancelled": 1,
    }


@pytest.mark.broker
@pytest.mark.redis
def test_one_notification_is_looked_up_without_reading_other_cancellations(deploy, redis_url):
    site = deploy(retry_delays=[600], give_up_after="1h")
    site.sandbox.script(FAILING, Answer(status=500))
    site.worker()
    site.send(sms("retry", FAILING, id="retry", labels=SPRING))
    site.until_settled("retry")
    run(site, "cancel --label campaign=spring --yes")
    with Redis.from_url(redis_url) as redis:
        redis.hset(
            f"{site.prefix}:cancelled", "id another", '{"before": "reading this would fail"}'
        )
    assert facts(site, "status retry")["cancellation"] is not None
    run(site, "cancel retry --yes")


@pytest.mark.broker
@pytest.mark.redis
def test_a_cancelled_backlog_uses_none_of_the_rate_limit(deploy: Callable[..., Deployment]) -> None:
    limited = PROVIDERS["sms"] + 'limits.rate = "6/h"\n'
    site = deploy(providers={"sms": limited}, concurrency=1)
    wrong = [sms(labels=SPRING) for _ in range(5)]
    site.send(wrong[0], sms("right"), *wrong[1:])
    run(site, "cancel --label campaign=spring --yes")
    site.worker()
    assert {site.until_settled(each.id).state for each in wrong} == {"dead"}
    assert [each.body for each in site.sandbox.received()] == ["right"]


@pytest.mark.broker
@pytest.mark.redis
def test_retry_with_the_installed_rights_survives_a_kill_and_uses_up_no_retry(
    deploy: Callable[..., Deployment],
) -> None:
    site, queue = deploy(retry_delays=[80, 640], give_up_after="1h"), delay_queue("normal", 640)
    for path in site.directory.glob("config/channels/*.toml"):
        delays = 'first = "600s"\ncap = "1h"\nmax_retries = 1'
        path.write_text(path.read_text().replace('first = "1s"\ncap = "4s"', delays))
    site.environ["NOTIFY_BROKER_URLS"] = site.worker_url()
    ids = [f"n-{number}" for number in range(12)]
    for id in ids:
        site.publish_raw(Envelope(notification=sms(id, id=id), attempt=3), queue)
    assert facts(site, "retry") == {"done": False, "waiting": {queue: 12}, "moved": {}}
    assert facts(site, "queues")["exact"]

    assert run_python("-c", KILLED_RETRY, environ=site.environ).returncode == 9
    eventually(lambda: site.depth(queue) + site.ready() > 12, "some are in both queues")
    eventually(lambda: run(site, f"retry {queue} --yes") and not site.depth(queue), "all are moved")
    site.until_logged(site.start("worker", "normal"), '"event":"ready"')
    assert {site.until_sent(id).attempt for id in ids} == {3}
    site.until_depth("notify.sms.normal", 0)
    assert sorted(each.body for each in site.sandbox.received()) == sorted(ids)

    # A gateway's fault waits 80 s, a receiver's the whole delay. Both have one retry only.
    site.sandbox.script(FAILING, *[Answer(status=500)] * 3)
    hook = Notification(channel="webhook", recipient="http://127.0.0.1:1/hook", id="hook", body="x")
    site.send(sms(recipient=FAILING, id="text"), hook)

    def waits(id: str, attempt: int, seconds: int) -> None:
        eventually(lambda: site.until_settled(id).attempt == attempt, f"attempt {attempt} of {id}")
        step = site.until_settled(id).step
        assert step is not None
        assert (step.do, step.seconds) == ("delay", seconds)

    for attempt in (1, 2, 3):
        waits("text", attempt, 80)
        waits("hook", attempt, 640)
        run(site, "retry --yes")
    assert site.until_sent("text").attempt == 4


@pytest.mark.parametrize(
    ("kind", "schedule", "keep_scheduled", "covered"),
    [
        ("template", "reminder", False, True),
        ("template", "reminder", True, False),
        ("template", "daily", False, False),
        ("schedule", "daily", False, True),
    ],
)
def test_what_a_beat_publishes_after_the_cancellation(
    kind: str, schedule: str, keep_scheduled: bool, covered: bool
) -> None:
    now, second = datetime.now(UTC), timedelta(seconds=1)
    labels = {"schedule": schedule, "planned": (now - second).isoformat()}
    notification = sms(id="reminder", labels=labels, created_at=now - second)
    cancellation = Cancellation(kind=kind, value="x", before=now, keep_scheduled=keep_scheduled)
    envelope = Envelope(notification=notification, first_queued=now + second)
    assert cancellation.covers(envelope) is covered
    assert not cancellation.covers(envelope.evolve(generation=2))


@pytest.mark.parametrize(
    ("line", "code", "problem"),
    [
        ("cancel --yes", 2, "exactly one of"),
        ("cancel a --template b", 2, "exactly one of"),
        ("cancel --label a=1 --label b=2", 2, "exactly one of"),
        ("cancel --label spring", 2, "label: must be NAME=VALUE"),
        ("cancel --template \udcff", 2, "template: must be a name"),
        (f"cancel {PHONE}", 2, "id: must be"),
        ("cancel a --for 1h", 2, "need --label, --template, --application or --recipient"),
        ("cancel --template a --for 2d", 2, "--for: must be at most 12h"),
        ("cancel --batch none", 1, "there is no batch none"),
        ("cancel a --yes", 4, "Redis"),
        ("retry notify.dead", 2, "is not a delay queue"),
        ("retry --yes", 4, "RabbitMQ"),
    ],
)
def test_what_cannot_be_done_is_one_clear_line(
    offline: Callable[..., Ran], line: str, code: int, problem: str
) -> None:
    ran = offline(*line.split())
    assert (ran.code, ran.out, ran.err.count("\n")) == (code, "", 1)
    assert problem in ran.err


@pytest.mark.broker
@pytest.mark.redis
def test_cancel_works_while_redis_is_full(deployment: Deployment, restartable_redis: Any) -> None:
    site = deployment
    site.send(sms(id="queued", labels=SPRING))
    run(site, f"send sms {PHONE} --body x --id later --label campaign=spring --at {LATER}")
    run(site, f"schedule add daily sms {PHONE} --body daily --every 24h")
    with Redis.from_url(site.settings.redis.url) as raw:
        limit = raw.config_get("maxmemory")["maxmemory"]
        raw.config_set("maxmemory", 1)
        try:
            for selector in ("--label campaign=spring", "later"):
                assert "Redis is full" in run(site, f"cancel {selector} --yes")
            unpaused = site.cli("cancel", "--schedule", "daily", "--yes")
        finally:
            raw.config_set("maxmemory", limit)
    assert (unpaused.returncode, "not paused" in unpaused.stderr) == (4, True)
    in_force = site.ledger.cancellations()
    assert in_force.keys() == {"label campaign=spring", "id later", "schedule daily"}
    assert in_force["id later"].kept_until > datetime.fromisoformat(LATER).timestamp()
    site.worker()
    assert site.until_settled("queued").state == "dead"
    assert not site.sandbox.received()

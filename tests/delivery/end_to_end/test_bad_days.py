"""The pipeline while workers, RabbitMQ or Redis are killed, stopped or in the way."""

import signal
import subprocess
import sys
import time
from collections.abc import Callable
from threading import Event

import pytest
import redis

from notify.core.notification import Notification
from notify.core.outcomes import Reason
from notify.local.servers import PrivateServers
from notify.stores.broker.topology import work_queue
from notify.testing.sandbox import Answer, gateway
from tests.support.deployment import PROVIDERS, Deployment, sms
from tests.support.rabbitmq.node import restart
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.mark.essential
def test_a_worker_killed_in_mid_send_loses_nothing(deploy: Callable[..., Deployment]) -> None:
    """SIGKILL while the gateway has three requests: with ``resend`` all arrive in the end."""
    deployment = deploy(unknown="resend", deadline="3s", concurrency=3)
    numbers = [f"+49170000000{n}" for n in range(5)]
    for number in numbers:
        deployment.sandbox.script(number, Answer(delay=30), then=Answer())
    worker = deployment.worker()
    notifications = [sms(recipient=number) for number in numbers]
    deployment.send(*notifications)
    in_flight = deployment.sandbox.wait_for(3, 20)
    worker.kill()
    deployment.sandbox.script("*", Answer())
    for number in numbers:
        deployment.sandbox.script(number)
    deployment.worker()
    for notification in notifications:
        record = deployment.until_sent(notification.id)
        interrupted = notification.id in {item.id for item in in_flight}
        assert record.attempt == (2 if interrupted else 1)
    assert deployment.ready() == 0


@pytest.mark.promise
@pytest.mark.essential
def test_an_interrupted_send_is_archived_where_nobody_may_guess(
    deploy: Callable[..., Deployment],
) -> None:
    deployment = deploy(unknown="archive", deadline="3s")
    deployment.sandbox.script("+491701234567", Answer(delay=30), then=Answer())
    worker = deployment.worker()
    notification = sms()
    deployment.send(notification)
    deployment.sandbox.wait_for(1, 20)
    worker.kill()
    deployment.worker()
    deployment.archiver()
    row = eventually(lambda: deployment.store.get(notification.id), "a dead letter", 40)[0]
    assert row.letter.reason == Reason.UNKNOWN_OUTCOME
    assert [(a["outcome"], a["reason"]) for a in row.letter.attempts] == [
        ("unknown", "worker_died")
    ]
    assert len(deployment.sandbox.received()) == 1


def test_sigterm_finishes_what_is_in_flight_and_hands_back_the_rest(
    deploy: Callable[..., Deployment],
) -> None:
    """Two sends take longer than two heartbeats to end; three messages were not begun."""
    deployment = deploy(concurrency=2, heartbeat=2, deadline="10s")
    for number in range(5):
        deployment.sandbox.script(f"+49170000000{number}", Answer(delay=6), then=Answer())
    worker = deployment.worker()
    notifications = [sms(recipient=f"+49170000000{number}") for number in range(5)]
    deployment.send(*notifications)
    begun = {item.id for item in deployment.sandbox.wait_for(2, 20)}
    assert worker.stop() == 0
    states = {n.id: deployment.ledger.record(n.id) for n in notifications}
    finished = {id for id, record in states.items() if record and record.state == "sent"}
    assert finished == begun
    assert {id for id, record in states.items() if record is None} == states.keys() - begun
    # Acknowledged, not only delivered: a message in flight whose acknowledgement was lost
    # would be ready again.
    eventually(lambda: deployment.ready() == 3, "three messages handed back")
    assert "connection lost" not in worker.text()


@pytest.mark.promise
def test_a_confirmed_publish_survives_a_killed_broker(
    deployment: Deployment, restartable: PrivateServers
) -> None:
    notification = sms()
    deployment.send(notification)
    restart(restartable)
    eventually(lambda: deployment.ready() == 1, "the message after the restart")
    deployment.worker()
    assert deployment.sandbox.wait_for(1, 20)[0].id == notification.id


def test_a_worker_consumes_again_after_a_broker_restart(
    deploy: Callable[..., Deployment], restartable: PrivateServers, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What was being sent is sent once; that it comes again is nothing to be alarmed by."""
    deployment = deploy(deadline="60s")
    slow, asked, may_answer = sms(recipient="+491700000001"), Event(), Event()
    answer = gateway._GatewayHandler._perform

    def answer_later(*arguments):
        asked.set()
        may_answer.wait(120)
        answer(*arguments)

    monkeypatch.setattr(gateway._GatewayHandler, "_perform", answer_later)
    worker = deployment.worker()
    deployment.send(slow)
    try:
        eventually(asked.is_set, "the request")
        restartable.stop_broker()
        deployment.until_logged(worker, "Connection to broker lost")
        # By then the old connection is closed, so the acknowledgement cannot be written to it.
        deployment.until_logged(worker, "Cannot connect to")
    finally:
        may_answer.set()
    restartable.start_broker()
    notification = sms()
    deployment.send(notification)
    deployment.until_sent(notification.id)
    deployment.until_sent(slow.id)
    deployment.until_logged(worker, "a message will come again")
    received = [item.id for item in deployment.sandbox.received()]
    assert sorted(received) == sorted([slow.id, notification.id])
    assert worker.popen.poll() is None
    assert '"level":"CRITICAL"' not in worker.text()


@pytest.mark.promise
def test_nothing_is_sent_while_redis_is_away_and_all_of_it_after(
    deployment: Deployment, restartable_redis: PrivateServers
) -> None:
    worker = deployment.worker()
    restartable_redis.stop_redis()
    try:
        notifications = [sms() for _ in range(10)]
        deployment.send(*notifications)
        deployment.until_logged(worker, '"event":"paused"')
        eventually(lambda: deployment.ready() == 10, "all messages back in the queue")
        assert deployment.sandbox.received() == []
    finally:
        restartable_redis.start_redis()
    received = deployment.sandbox.wait_for(10, 30)
    assert {item.id for item in received} == {n.id for n in notifications}
    assert worker.popen.poll() is None
    assert worker.text().count('"event":"requeued"') <= 8


@pytest.mark.promise
def test_sms_accepted_while_redis_is_down_arrive_although_it_loses_its_last_writes(
    deploy, restartable_redis
):
    deployment = deploy(unknown="archive")
    worker, earlier = deployment.worker(), sms()
    deployment.send(earlier)
    deployment.until_sent(earlier.id)
    with redis.Redis.from_url(deployment.settings.redis.url) as server:
        # The worker has seen more steps than Redis will have, as after a power loss.
        server.hincrby(deployment.ledger.partitions.of(earlier.id).marker, "n", -2)
    restartable_redis.stop_redis()
    try:
        notifications = [sms() for _ in range(20)]
        # RabbitMQ itself marks a message that is on its way at the moment of the pause.
        worker.popen.send_signal(signal.SIGSTOP)
        deployment.send(*notifications)
        worker.popen.send_signal(signal.SIGCONT)
        deployment.until_logged(worker, '"event":"paused"')
        deployment.until_depth(work_queue("sms", "normal"), 20)
    finally:
        restartable_redis.start_redis()
    assert {deployment.until_sent(each.id).attempt for each in notifications} == {1}
    assert len(deployment.sandbox.received()) == 21
    assert deployment.ledger.health().at_risk >= 20


def test_a_stop_during_a_backlog_marks_no_message(deploy):
    """One slow send keeps the others waiting in the worker, and none is on its way there."""
    providers = {"sms": f"{PROVIDERS['sms']}limits.concurrency = 2\n"}
    deployment = deploy(unknown="archive", deadline="20s", providers=providers)
    deployment.sandbox.script("+491701234567", Answer(delay=3))
    notifications = [sms() for _ in range(12)]
    deployment.send(*notifications)
    worker = deployment.start("worker", "sms", "normal")
    deployment.sandbox.wait_for(1, 30)
    assert worker.stop() == 0
    with redis.Redis.from_url(deployment.settings.redis.url) as server:
        server.delete(deployment.ledger.partitions.home.marker)
    deployment.worker()
    assert {deployment.until_sent(each.id).attempt for each in notifications} == {1}
    assert len(deployment.sandbox.received()) == len(notifications)


STUCK = """
import time
from notify.cli import main
from notify.worker import assembly

class Stuck:
    name = "stuck"
    def send(self, notification, *, deadline):
        print("stuck now", flush=True)
        time.sleep(600)

assembly.rotating_provider = lambda *settings: Stuck()
main(["worker", "sms", "normal"])
"""


def test_a_send_that_ignores_its_deadline_ends_the_worker_and_loses_nothing(
    deploy: Callable[..., Deployment],
) -> None:
    deployment = deploy(deadline="1s", unknown="resend")
    notification = sms()
    deployment.send(notification)
    stuck = subprocess.run(
        [sys.executable, "-c", STUCK],
        env=deployment.environ,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert stuck.returncode == 70
    assert "send is stuck past its deadline" in stuck.stderr
    deployment.worker()
    record = deployment.until_sent(notification.id)
    assert record.attempt == 2


def test_nothing_is_sent_while_redis_refuses_writes(
    deployment: Deployment, restartable_redis: PrivateServers
) -> None:
    """Full: reads still work, so only a write tells when it is over."""
    worker = deployment.worker()
    server = redis.Redis.from_url(deployment.settings.redis.url)
    server.config_set("maxmemory", 1)
    try:
        notification = sms()
        deployment.send(notification)
        deployment.until_logged(worker, '"event":"paused"')
        deployment.until_depth(work_queue("sms", "normal"), 1)
        assert deployment.sandbox.received() == []
        assert "Redis: OutOfMemoryError" in worker.text()
    finally:
        server.config_set("maxmemory", 0)
        server.close()
    assert deployment.sandbox.wait_for(1, 30)[0].id == notification.id
    assert worker.text().count('"event":"paused"') == 1


@pytest.mark.slow
def test_a_redis_that_fills_up_again_and_again_uses_up_no_deliveries(deploy, restartable_redis):
    deployment = deploy(delivery_limit=1)
    server = redis.Redis.from_url(deployment.settings.redis.url)
    notifications = [sms() for _ in range(3)]
    worker = deployment.worker()
    server.setrange("ballast", 30_000_000, "x")
    try:
        server.config_set("maxmemory", 1)
        deployment.send(*notifications)
        for _ in range(2):  # Each new worker takes the messages, and finds Redis full.
            deployment.until_logged(worker, '"event":"paused"')
            assert worker.stop() == 0
            worker = deployment.worker()
        deployment.until_logged(worker, '"event":"paused"')

        # Some keys have expired: a write succeeds, but there is no room to spare.
        memory = server.info("memory")
        used = memory["used_memory"] - memory["mem_not_counted_for_evict"]
        server.config_set("maxmemory", used + 400_000)
        deployment.ledger.probe()
        time.sleep(2.5)
        assert '"event":"resumed"' not in worker.text()
        server.delete("ballast")
        assert [deployment.until_sent(each.id).attempt for each in notifications] == [1, 1, 1]
    finally:
        server.config_set("maxmemory", 0)
        server.close()
    assert len(deployment.sandbox.received()) == 3
    assert deployment.depth("notify.dead") == 0


def test_lost_keys_make_a_redelivered_message_unknown_and_leave_others_alone(
    deploy: Callable[..., Deployment],
) -> None:
    """The worker dies in mid-send, and Redis comes back without its data."""
    deployment = deploy(concurrency=1, unknown="archive", deadline="3s")
    deployment.sandbox.script("+491701234567", Answer(delay=30), then=Answer())
    worker = deployment.worker()
    other = deployment.start("worker", "email", "normal")
    deployment.until_logged(other, '"event":"ready"')
    begun, untouched = sms(), sms(recipient="+491701111111")
    mail = Notification(channel="email", recipient="a@example.com", subject="s", body="b")
    deployment.send(begun, mail)
    deployment.sandbox.wait_for(2, 20)
    deployment.send(untouched)
    worker.kill()
    server = redis.Redis.from_url(deployment.settings.redis.url)
    server.delete(*server.keys(f"{deployment.prefix}:*"))
    server.close()
    # The process that still runs has seen more steps than the ledger now has.
    deployment.send(mail.evolve(id="after-the-loss"))
    deployment.until_sent("after-the-loss")
    deployment.worker()
    deployment.archiver()
    row = eventually(lambda: deployment.store.get(begun.id), "a dead letter", 40)[0]
    assert row.letter.reason == Reason.UNKNOWN_OUTCOME
    assert [attempt["reason"] for attempt in row.letter.attempts] == ["ledger_lost"]
    deployment.until_sent(untouched.id)
    health = deployment.ledger.health()
    assert health.intact_since is not None
    assert health.at_risk >= 1

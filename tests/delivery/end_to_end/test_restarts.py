"""Real workers across a power failure, an orderly reboot, and a restart of Redis alone."""

import signal
from collections import Counter

import pytest

from notify.core.message import Envelope
from notify.testing.sandbox import Answer
from tests.support.deployment import sms
from tests.support.redis.power_failures import last_fsync
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise, pytest.mark.one_redis]


def received(deployment):
    return Counter(each.id for each in deployment.sandbox.received())


@pytest.mark.slow
def test_an_sms_from_the_last_second_before_a_power_failure_is_sent_once(deploy, restartable_redis):
    deployment = deploy(concurrency=1, unknown="archive", deadline="20s")
    deployment.sandbox.script("+491701234567", Answer(delay=30), then=Answer())
    worker, begun, backlog = deployment.worker(), sms(), sms(recipient="+491701111111")
    cut = last_fsync(deployment.settings.redis.url)
    deployment.send(begun, backlog)
    deployment.sandbox.wait_for(1, 20)
    worker.kill()
    restartable_redis.stop_redis(kill=True)
    cut()
    restartable_redis.start_redis()
    assert deployment.ledger.record(begun.id) is None

    deployment.worker()
    deployment.until_sent(backlog.id)
    deployment.until_depth("notify.dead", 1)
    assert deployment.until_settled(begun.id).step.detail == "last: ledger_lost"
    assert received(deployment) == {begun.id: 1, backlog.id: 1}
    assert not deployment.ledger.health().has_unreviewed_loss


@pytest.mark.parametrize("stops_workers", [True, False], ids=["reboot", "only Redis"])
def test_an_orderly_restart_under_load_makes_nothing_unknown(
    deploy, restartable_redis, stops_workers
):
    """Every second message is marked as redelivered, so a restart that counted would show."""
    deployment = deploy(concurrency=8, unknown="archive", deadline="20s")
    deployment.sandbox.script("+491701234567", then=Answer(delay=0.2))
    workers = [deployment.worker() for _ in range(2)]
    notifications = [sms() for _ in range(300)]
    for worker in workers:
        worker.popen.send_signal(signal.SIGSTOP)
    deployment.send(*notifications[:100])
    for number, each in enumerate(notifications[100:]):
        deployment.publish_raw(Envelope(notification=each, redelivered=number % 2 == 0))
    for worker in workers:
        worker.popen.send_signal(signal.SIGCONT)
    deployment.sandbox.wait_for(20, 30)

    if stops_workers:
        for worker in workers:
            worker.popen.send_signal(signal.SIGTERM)
        assert [worker.popen.wait(30) for worker in workers] == [0, 0]
    restartable_redis.stop_redis()
    sent_before = len(received(deployment))
    restartable_redis.start_redis()
    if stops_workers:
        deployment.worker()
    assert sent_before < 200
    eventually(lambda: len(received(deployment)) == 300, "all have arrived", 90)
    assert {deployment.until_sent(each.id).attempt for each in notifications} == {1}
    assert set(received(deployment).values()) == {1}
    assert deployment.depth("notify.dead") == 0

"""A worker of 0.8.0 does not send what a newer worker withholds after a power failure."""

import pytest

from notify.testing.sandbox import Answer
from tests.compat.upgrade.releases import release
from tests.support.deployment import sms
from tests.support.redis.power_failures import last_fsync

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.drill, pytest.mark.upgrade]


def test_an_old_worker_takes_a_withheld_message_for_unknown(deploy, restartable_redis):
    site, old = deploy(unknown="archive", deadline="3s"), release("bf9d42e9")
    site.sandbox.script("+491701234567", Answer(delay=30), then=Answer())
    dying, begun, later = site.worker(), sms(), sms(recipient="+491701111111")
    cut = last_fsync(site.settings.redis.url)
    site.send(begun)
    site.sandbox.wait_for(1, 20)
    dying.kill()
    restartable_redis.stop_redis(kill=True)
    cut()
    restartable_redis.start_redis()
    new = site.worker()
    site.until_logged(new, f'"id":"{begun.id}"')
    assert new.stop() == 0

    old.start(site, "worker", "sms", "normal")
    site.send(later)
    site.until_sent(later.id)
    site.until_depth("notify.dead", 1)
    assert site.ledger.record(begun.id).state == "unknown"
    assert [each.id for each in site.sandbox.received()] == [begun.id, later.id]

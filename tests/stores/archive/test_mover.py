"""Records reach the archive once, whoever dies or is away."""

import signal
from contextlib import closing
from datetime import UTC, datetime, timedelta

import pytest
import redis

from notify.core.message import Envelope
from notify.core.storage.archive_meta import COUNTER
from notify.stores.archive import RecordFilter, RecordStore
from notify.stores.archive.meta import raise_meta
from notify.stores.broker.topology import DEAD
from tests.support import provision
from tests.support.archive.dead_letters import record_sent, sms
from tests.support.deployment import Deployment
from tests.support.forking import run_python
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

DIES_AFTER_ITS_COMMIT = """
import signal
from notify import load_settings
from notify.archiver.process import run_archiver
from notify.stores.ledger.stream import RecordStream

RecordStream.remove = lambda *_, **__: signal.raise_signal(signal.SIGKILL)
run_archiver(load_settings())
"""


@pytest.mark.promise
def test_after_a_kill_two_archivers_without_rabbitmq_leave_each_record_once(
    deployment: Deployment,
) -> None:
    settings, ids = deployment.settings, [f"n-{n}" for n in range(1100)]
    with (
        closing(provision.ledger(settings)) as ledger,
        closing(RecordStore(settings.archive.url)) as records,
        redis.Redis.from_url(settings.redis.url) as server,
    ):
        for id in ids:
            record_sent(ledger, sms(id))
        server.xadd(f"{settings.redis.prefix}:records", {"r": "{"})
        killed = run_python("-c", DIES_AFTER_ITS_COMMIT, environ=deployment.environ)
        assert killed.returncode == -signal.SIGKILL, killed.stderr
        assert records.get("n-0")
        assert ledger.health().backlog == 1101

        deployment.environ["NOTIFY_BROKER_URLS"] = "amqp://guest:guest@127.0.0.1:1/"
        for _ in range(2):
            deployment.start("archiver")
        eventually(lambda: ledger.health().dropped == 1, "the last entry, which is unreadable")
        assert ledger.health().backlog == 0
        changes = records.find(RecordFilter(changed_after="0", limit=2000)).records
        assert [each.id for each in changes] == ids
        now = datetime.now(UTC)
        assert sum(each.count for each in records.activity(now - timedelta(days=1), now)) == 1100


def test_dead_letters_are_archived_without_redis(deployment: Deployment) -> None:
    raise_meta(deployment.store, {COUNTER: 1})  # A new archive would wait for Redis.
    deployment.environ["NOTIFY_REDIS_URL"] = "redis://127.0.0.1:1"
    deployment.until_logged(deployment.archiver(), '"job":"records"')
    deployment.publish_raw(Envelope(notification=sms("lost")), DEAD)
    with closing(RecordStore(deployment.settings.archive.url)) as records:
        assert eventually(lambda: records.get("lost"), "its record")[0].state == "failed"

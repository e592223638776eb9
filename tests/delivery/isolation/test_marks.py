"""A message has the mark of a redelivery exactly if a provider may have been called."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace
from unittest.mock import Mock, patch

import pytest

from notify.core.message import EXCHANGE, Envelope, decode, encode
from notify.delivery.dispatch import QueuePipelines
from notify.delivery.step_publisher import next_attempt
from notify.errors import BrokerBlocked, LedgerUnavailable, QueueFull, ShardUnavailable
from notify.runtime.loop import Flag
from notify.stores.ledger import NextStep
from notify.stores.ledger.claims import AcceptedEarlier, Busy, OnHold
from notify.worker.queue import WorkQueue
from tests.delivery.isolation.site import Gateway, provider
from tests.support.deployment import sms

pytestmark = [pytest.mark.redis, pytest.mark.essential]

DOWN = LedgerUnavailable("Redis is down")


class Worker:
    def __init__(self, site):
        site.start(provider("a"))
        site.publish = self.publish = Mock()
        Gateway.failures, Gateway.calls = {}, []
        self.site, self.stopping, self.ledger = site, Flag(), site.workers["normal"].ledger
        self.queue = WorkQueue(QueuePipelines(site.workers["normal"]), "normal", 2, self.stopping)

    def handle(self, envelope=None, *, redelivered=False, exchange=""):
        message = encode(envelope or Envelope(notification=sms()), now=datetime.now(UTC))
        info = {"exchange": exchange, "redelivered": redelivered}
        parts = {"headers": message.headers, "body": message.body, "properties": {}}
        return self.queue.handle(SimpleNamespace(delivery_info=info, **parts), False)

    @property
    def copy(self):
        message = self.publish.call_args.args[1]
        return decode(message.headers, json.loads(message.body)[1]["notification"])

    def claims(self, result):
        return patch.object(self.ledger, "claim", side_effect=[result])

    def loses_a_reply(self):
        replicate, errors = self.ledger.partitions.replicate, [DOWN]

        def lossy(*arguments):
            result = replicate(*arguments)
            if errors:
                raise errors.pop()
            return result

        return patch.object(self.ledger.partitions, "replicate", lossy)


@pytest.fixture
def worker(site):
    return Worker(site)


OBSTACLES = {
    "failed claim": lambda worker: worker.claims(DOWN),
    "lost reply": Worker.loses_a_reply,
    "shard": lambda worker: worker.claims(ShardUnavailable("one", "down")),
    "hold": lambda worker: worker.claims(OnHold()),
    "busy": lambda worker: worker.claims(Busy(seconds=5)),
    "backdated": lambda worker: worker.claims(AcceptedEarlier(first_queued=datetime.now(UTC))),
    "unverified": lambda _: patch("notify.worker.queue.is_unverified", return_value=True),
}


@pytest.mark.parametrize("mark", ["none", "flag", "header"])
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_copy_neither_gains_nor_loses_the_mark(worker, obstacle, mark):
    envelope = Envelope(notification=sms(), redelivered=mark == "header")
    with OBSTACLES[obstacle](worker):
        assert worker.handle(envelope, redelivered=mark == "flag").action == "ack"
    assert (worker.copy.redelivered, Gateway.calls) == (mark != "none", [])


def test_a_pause_for_providers_marks_nothing(worker):
    worker.site.set_mode("a", "disabled")
    settlement = worker.handle()
    assert settlement.pause and settlement.action == "ack" and not worker.copy.redelivered


def test_an_id_that_resembles_a_schedules_is_not_marked(worker):
    envelope = Envelope(notification=sms(id="schedule-reminder-7"))
    with worker.claims(DOWN), patch.object(worker.ledger, "record", side_effect=DOWN):
        assert worker.handle(envelope, exchange=EXCHANGE).action == "ack"


def test_a_stop_marks_nothing_and_keeps_the_count_of_a_redelivered_message(worker):
    worker.stopping.set()
    assert (worker.handle().action, worker.copy.redelivered) == ("ack", False)
    assert worker.handle(redelivered=True).action == "requeue"
    assert not Gateway.calls


def test_a_send_without_a_record_is_marked(worker):
    with patch.object(worker.ledger, "record_sent", return_value=False):
        assert worker.handle().action == "requeue"


@pytest.mark.parametrize(("code", "action"), [(75, "requeue"), (76, "ack"), (78, "ack")])
def test_the_isolated_process_reports_whether_it_made_an_attempt(worker, code, action):
    with patch("notify.worker.alone._run_child", return_value=code):
        assert worker.handle(Envelope(notification=sms(), alone=True)).action == action
    assert action == "requeue" or (worker.copy.alone and not worker.copy.redelivered)


@pytest.mark.parametrize("refusal", [QueueFull(), BrokerBlocked("alarm")], ids=["full", "alarm"])
def test_if_the_copy_is_refused_the_message_is_sent_once_redis_is_back(worker, refusal):
    worker.publish.side_effect, began = refusal, worker.site.now
    with worker.loses_a_reply(), patch.object(worker.ledger, "probe", side_effect=[DOWN, None]):
        assert worker.handle().text == "sent"
    assert (Gateway.calls, worker.site.now - began, worker.queue.pipelines.held()) == (["a"], 2, 0)


def test_a_refused_copy_does_not_hold_up_a_stop(worker):
    worker.publish.side_effect, worker.site.on_pause = QueueFull(), worker.stopping.set
    with worker.claims(DOWN):
        assert worker.handle().action == "requeue"


@pytest.mark.parametrize(
    ("seconds", "deferred", "kept"),
    [(60, 60, True), (0, 0, True), (60, 0, False)],
    ids=["quiet hours", "new sender", "retry"],
)
def test_only_a_recorded_attempt_ends_the_mark(seconds, deferred, kept):
    step = NextStep(do="delay", seconds=seconds, held=deferred)
    assert next_attempt(Envelope(notification=sms(), redelivered=True), step).redelivered is kept

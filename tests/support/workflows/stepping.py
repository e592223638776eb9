"""A Notify that a test advances one message at a time.

The pipelines, Redis, the archive and the sandbox are real. A list takes the place of RabbitMQ, so
that a test chooses which message comes next, how much time passes, and how late the archiver is.
"""

import json
import re
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

from notify import Client, Schedules
from notify.archiver.changes import ChangeKeeper
from notify.archiver.inbox import InboxArchive
from notify.archiver.mover import move_waiting
from notify.archiver.withdrawals import Withdrawals
from notify.core import deadletter
from notify.core.message import decode
from notify.core.workflows.inbox import decode_item
from notify.delivery.health_reports import HealthReports
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores import Stores
from notify.stores.archive.records.results import update_results
from notify.stores.broker.publisher import PublishResult
from notify.stores.broker.topology import DEAD, INBOX
from notify.worker.assembly import PipelineFactory

CHANNELS = ("person", "sms", "email", "inbox", "webhook")


class Queues:
    """Stands in for a publisher. ``waiting`` has each message with the time when it is due.

    Its clock moves only in whole minutes, and only when told to, so a seed repeats its history.
    Cancellations have the real time, and so get the times that they are compared with.
    """

    def __init__(self):
        self.waiting, self.letters, self.items = [], [], []
        self.time = datetime.now(UTC).replace(second=0, microsecond=0) + timedelta(minutes=10)
        self.on_publish = lambda notification: None

    def now(self):
        return self.time

    def publish(self, exchange, message, timeout=None):
        real = datetime.now(UTC)
        if exchange == DEAD:
            self.letters.append(deadletter.decode(message.body).evolve(dead_at=real))
        elif exchange == INBOX:
            self.items.append(decode_item(message.body))
        else:
            delay = re.fullmatch(r"notify\.delay\.\w+\.(\d+)s", exchange)
            envelope = decode(message.headers, json.loads(message.body)[1]["notification"])
            in_bulk = message.routing_key.endswith(".bulk")
            envelope = envelope.evolve(
                first_queued=min(envelope.first_queued, real),
                moved=in_bulk and envelope.notification.priority == "normal",
            )
            seconds = max(60, int(delay[1])) if delay else 0
            self.waiting.append((self.time + timedelta(seconds=seconds), envelope))
            self.on_publish(envelope.notification)

    def publish_many(self, items, **_):
        for each in items:
            self.publish(each.exchange, each.message)
            yield PublishResult(key=each.key)

    def close(self):
        pass


class SteppedNotify:
    def __init__(self, site, queues, factory, stores, schedules):
        self.site, self.queues, self.stores, self.schedules = site, queues, stores, schedules
        self.metrics = factory.metrics
        self._inbox = InboxArchive(stores, ArchiverMetrics())
        self._keeper = ChangeKeeper(stores.change_sync, stores.database, archiver=True)
        self._pipelines = {name: factory.pipelines(name) for name in CHANNELS}
        self._pipelines["person"].main.router._now = queues.now
        for pipelines in self._pipelines.values():
            for pipeline in pipelines.all:
                pipeline.now = queues.now

    def client(self):
        """A new one, which reads the templates as they are now."""
        return Client(self.site.settings, publisher=self.queues)

    def deliver(self, envelope):
        """Processes a message. Returns the result, and the recipient and text of each arrival."""
        notification, items = envelope.notification, len(self.queues.items)
        result = self._pipelines[notification.channel].of(envelope.kind).deliver(envelope)
        arrived = [(e.recipient, e.body) for e in self.site.accepted(None)]
        self.site.sandbox.clear()
        arrived += [(notification.recipient, e.item.body) for e in self.queues.items[items:]]
        return result, arrived

    def archive(self):
        """Does all the work that waits for the archiver."""
        self._keeper.catch_up()
        move_waiting(self.stores.stream, self.stores.database)
        for store, waiting in (
            (self.stores.dead_letters, self.queues.letters),
            (self._inbox, self.queues.items),
        ):
            if waiting:
                store.add(waiting)
                waiting.clear()
        update_results(self.stores.database, self.stores.settings.archive.keep_sent)
        withdrawals = Withdrawals(self.stores)
        while withdrawals.step():
            pass


@contextmanager
def stepped_notify(site):
    queues = Queues()
    with (
        patch("notify.stores.stores.Publisher", lambda *_: queues),
        patch("notify.workflows.digests.SETTLED", timedelta()),
        patch("notify.workflows.fan_out.PAGE", 2),
        patch("notify.workflows.workflows.READ_AGAIN_AFTER", 0),
        patch("notify.workflows.router.Router.start_keeping_versions"),
        patch.object(HealthReports, "add"),
        closing(PipelineFactory(site.settings, lambda _: False)) as factory,
        Stores(site.settings) as stores,
        Schedules(site.settings) as schedules,
    ):
        yield SteppedNotify(site, queues, factory, stores, schedules)

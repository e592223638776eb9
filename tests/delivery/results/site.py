"""A site with the shipped settings on a simulated clock: real pipelines, limits, archive, metrics.

RabbitMQ is a list for each queue. Each delivery of the urgent and the normal worker is a greenlet.
Time passes only while all of them wait.
"""

import heapq
import itertools
import json
import random
import re
import shutil
import time
from collections import deque
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from types import SimpleNamespace
from uuid import uuid4

from greenlet import getcurrent, greenlet

from notify import Notification, Schedules
from notify.archiver.mover import move_batch
from notify.archiver.streaks import ReceiptResults
from notify.config import load_settings
from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.second_tries import second_envelope
from notify.core.message import Envelope, decode
from notify.core.outcomes import Accepted
from notify.core.time.clock import SITE_CLOCK
from notify.delivery.health import Consuming
from notify.delivery.results import PauseQueue
from notify.lookup.status import look_up
from notify.providers.email.smtp import MailProvider
from notify.providers.receipts.reading import read_receipt
from notify.stores import Stores
from notify.stores.ledger import stream
from notify.stores.ledger.second_tries import SecondTry
from notify.stores.limits import Limits
from notify.worker.assembly import PipelineFactory
from notify.worker.process import register_gauges
from tests.delivery.results.vendors import Vendors
from tests.support.deployment import new_archive
from tests.support.monitoring.promtool import ROOT, RULES, condition_of, firing

_PROVIDERS = {
    "sms": """
[[providers]]
name = "{name}"
type = "profile"
profile = "twilio"
values = {{ account = "AC0123", sender = "+4915112345678", api = "https://{name}.example" }}
secrets = {{ auth_token_file = "secret" }}
""",
    "whatsapp": """
[[providers]]
name = "{name}"
type = "profile"
profile = "twilio-whatsapp"
values = {{ account = "AC0123", sender = "+4915112345678", api = "https://{name}.example" }}
secrets = {{ auth_token_file = "secret" }}
""",
    "email": """
[[providers]]
name = "{name}"
type = "smtp"
host = "{name}.example"
sender = "notify@example.com"
""",
}
_IN_RULES = set(re.findall(r"notify_\w+", RULES.read_text(encoding="utf-8")))
# Workers report each second. While nothing happens, fewer reports say the same.
_IDLE_REPORTS = 10


class _Lock:
    """A lock whose callers wait on the simulated clock."""

    def __init__(self, site):
        self._site, self._is_held, self._waiting = site, False, deque()

    def acquire(self, timeout):
        if self._is_held and timeout:
            caller = getcurrent(), object()
            self._waiting.append(caller)
            self._site.at(timeout, self._give_up, caller)
            return getcurrent().parent.switch()
        was_free, self._is_held = not self._is_held, True
        return was_free

    def _give_up(self, caller):
        if caller in self._waiting:
            self._waiting.remove(caller)
            caller[0].switch(False)

    def release(self):
        self._is_held = bool(self._waiting)
        if self._waiting:
            self._site.at(0, self._waiting.popleft()[0].switch, True)


class Site:
    """``providers`` has further lines for each provider's table, and ``senders`` for that table.

    A worker sends one message at a time, unless it is ``concurrent`` as in the shipped settings.
    The channel has second tries only with ``second_try``. While ``api_is_down``, receipts are lost,
    and while ``archiver_is_down``, they wait.
    """

    def __init__(
        self,
        directory,
        redis_url,
        stack,
        monkeypatch,
        channel,
        providers,
        *,
        senders="",
        concurrent=False,
        second_try=False,
    ):
        self.channel, self.directory = channel, directory
        self._concurrent, self.api_is_down, self.archiver_is_down = concurrent, False, False
        self.elapsed, self._start = 0.0, time.time()
        self._events, self._order, self._busy_until = [], itertools.count(), 0.0
        self.submitted, self.vendors, self._scrapes = {}, Vendors(self), []
        self.submitted_at, self._receipts = {}, []
        self._configure(redis_url, providers, senders, second_try)
        self._patch(monkeypatch)
        self.stores = stack.enter_context(Stores(self.settings))
        self.restart_archiver()
        self._workers = {name: self._worker(name, stack) for name in ("urgent", "normal")}
        self.at(1, self._each_second)
        self.at(0, self._scrape)

    def _configure(self, redis_url, providers, senders, second_try):
        config = self.directory / "config"
        (config / "channels").mkdir(parents=True)
        (config / "secrets").mkdir()
        (config / "secrets/secret").write_text(uuid4().hex)
        shutil.copy(ROOT / "config/notify.toml", config)
        shipped = next((ROOT / "config/channels").rglob(f"{self.channel}.toml")).read_text()
        shipped = shipped.replace("\n[senders]\n", f"\n[senders]\n{senders}\n")
        tables = (_PROVIDERS[self.channel].format(name=n) + more for n, more in providers.items())
        own = shipped.partition("\n[[providers]]")[0] + "\n".join(tables)
        own += "\n[second_try]\npriorities = []\n" * (not second_try and self.channel != "email")
        (config / f"channels/{self.channel}.toml").write_text(own)
        self.environ = {
            "NOTIFY_CONFIG": str(config),
            "NOTIFY_REDIS_URL": redis_url,
            "NOTIFY_REDIS_PREFIX": uuid4().hex,
            "NOTIFY_ARCHIVE_URL": new_archive(self.directory),
            "NOTIFY_RECEIPTS_URL": "https://notify.example.com/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": str(config / "secrets/secret"),
        }
        self.settings = load_settings(environ=self.environ)
        assert not self.settings.problems, self.settings.problems

    def _patch(self, monkeypatch):
        def send_email(provider, notification, send=MailProvider.send, **options):
            provider._pool.lend = lambda *_: self.vendors.send_email(provider.name, notification)
            return send(provider, notification, **options)

        def read_record(entry, fields, read=stream._decode):
            """Redis dates a send by the real clock."""
            record = read(entry, fields)
            if not record.sent_at:
                return record
            sent_at = self._start + self.vendors.last_request.get(record.id, self.elapsed)
            return replace(record, sent_at=datetime.fromtimestamp(sent_at, UTC))

        monkeypatch.setattr(stream, "_decode", read_record)
        monkeypatch.setattr(MailProvider, "send", send_email)
        monkeypatch.setattr(SITE_CLOCK, "now", self.now)
        for target, value in {
            "notify.delivery.pipeline.time": SimpleNamespace(
                monotonic=lambda: time.monotonic() + self.elapsed
            ),
            "notify.delivery.providers.Lock": partial(_Lock, self),
            "notify.providers.http.client.HttpClient.send": staticmethod(self.vendors.send_sms),
            "notify.stores.stores.Publisher": lambda *_: self,
            "notify.stores.stores.Limits": partial(Limits, clock=lambda: self.now().timestamp()),
            "notify.runtime.telemetry.jobs.Jobs.start": lambda *_: None,
            "notify.worker.assembly.start_watching": lambda *_: None,
        }.items():
            monkeypatch.setattr(target, value)

    def _worker(self, priority, stack):
        factory = PipelineFactory(self.settings, self.sleep)
        stack.callback(factory.close)
        shipped = getattr(self.settings.channel(self.channel).queues, priority).concurrency
        pipeline = factory.pipeline(self.channel, shipped if self._concurrent else 2)
        pipeline.draw = pipeline.providers._draw = random.Random(priority).random
        health = pipeline.providers.health
        pipeline.providers._clock = health._clock = lambda: self.elapsed
        health._owner, health._report_soon = priority, lambda: self.at(0, health.report)
        worker = SimpleNamespace(
            channel=self.channel,
            priority=priority,
            pipeline=pipeline,
            pipelines=SimpleNamespace(held=lambda: 0),
            pause=SimpleNamespace(reason=""),
            queue=deque(),
            idle=shipped if self._concurrent else 1,
            sending=0,
        )
        register_gauges(factory.metrics, [worker])
        return worker

    # Time.

    def now(self):
        return datetime.fromtimestamp(self._start + self.elapsed, UTC)

    def at(self, seconds, call, *arguments):
        """Makes a call after so many seconds."""
        event = self.elapsed + seconds, next(self._order), partial(call, *arguments)
        heapq.heappush(self._events, event)

    def sleep(self, seconds):
        if seconds:
            self._busy_until = self.elapsed + seconds + 2
            self.at(seconds, getcurrent().switch)
            getcurrent().parent.switch()
        return False

    def run(self, seconds):
        end = self.elapsed + seconds
        while self._events[0][0] <= end:
            self.elapsed, _, call = heapq.heappop(self._events)
            call()
        self.elapsed = end

    def _each_second(self):
        self.at(1, self._each_second)
        if not self.archiver_is_down:
            self._archive()
        for worker in self._workers.values():
            if worker.pause.reason and worker.queue:
                self._wake(worker)
            if self.elapsed < self._busy_until or round(self.elapsed) % _IDLE_REPORTS == 0:
                worker.pipeline.providers.health.report()

    # The archiver.

    def restart_archiver(self):
        self._results = ReceiptResults(self.stores.database, self.stores.limits)
        self._results.step()

    def _archive(self):
        if self._receipts:
            self.stores.records.add_receipts(self._receipts)
            self._receipts, self._busy_until = [], self.elapsed + 1
        elif self.channel == "email" or round(self.elapsed) % _IDLE_REPORTS:
            return
        while move_batch(self.stores.stream, self.stores.database) or self._results.step():
            pass

    # RabbitMQ and the workers.

    def submit(self, id, recipient, priority="normal", **fields):
        """Queues a notification. An urgent one is a login code, which lives for five minutes."""
        if priority == "urgent":
            fields.setdefault("expires_at", self.now() + timedelta(minutes=5))
        if self.channel == "email":
            fields["subject"] = "Hello"
        self.submitted[id] = Notification(
            id=id, channel=self.channel, recipient=recipient, priority=priority, body="Hi", **fields
        )
        self.submitted_at[id] = self.elapsed
        self._queue(Envelope(notification=self.submitted[id]))

    def submit_second_try(self, notification, provider):
        """Queues a second try, as if ``provider`` had accepted the notification and lost it."""
        self.submitted[notification.id] = notification
        first = Envelope(notification=notification)
        again, ledger = second_envelope(first, provider), self.stores.ledger
        terms = self._workers["normal"].pipeline.terms
        ledger.record_sent(
            notification.id,
            ledger.claim(first, "owner", terms, redelivered=False, provider=provider),
            content_hash=notification.content_hash,
            acceptance=Accepted(provider=provider),
            retention=terms.retention,
            envelope=first,
            second_try=SecondTry(again, self.now() + timedelta(minutes=5), 300),
        )
        self._queue(again)

    def _queue(self, envelope):
        worker = self._workers[envelope.notification.priority]
        worker.queue.append(envelope)
        if not worker.pause.reason:
            self._wake(worker)

    def _wake(self, worker):
        if worker.idle and not (worker.pause.reason and worker.sending):
            worker.idle, worker.sending = worker.idle - 1, worker.sending + 1
            self.at(0, lambda: greenlet(self._consume).switch(worker))

    def _consume(self, worker):
        health, consuming = worker.pipeline.providers.health, Consuming.EVERYTHING
        while worker.queue:
            if worker.pause.reason:
                consuming, _ = health.consuming(urgent=worker.priority == "urgent")
            if consuming is Consuming.NOTHING:
                break
            if consuming is Consuming.EVERYTHING:
                worker.pause.reason = ""
            envelope = worker.queue.popleft()
            if worker.queue and not worker.pause.reason:
                self._wake(worker)
            try:
                worker.pipeline.deliver(envelope, on_trial=bool(worker.pause.reason))
            except PauseQueue as error:
                worker.queue.append(envelope)
                worker.pause.reason = str(error)
                break
        worker.idle, worker.sending = worker.idle + 1, worker.sending - 1

    def publish(self, exchange, message):
        if exchange.startswith("notify.delay."):
            seconds = int(exchange.rpartition(".")[2].removesuffix("s"))
            body = json.loads(message.body)[1]["notification"]
            self.at(seconds, self._queue, decode(message.headers, body))

    def close(self):
        pass

    def post_receipt(self, provider, id, event, generation="1"):
        spec = self.settings.channel(self.channel).providers[0].receipt_spec
        scope = ReceiptScope(self.channel, provider, id, generation)
        if not self.api_is_down:
            self._receipts.append(read_receipt(event, spec, scope, self.now()))

    # What operators see.

    def _scrape(self):
        self.at(60, self._scrape)
        found = {
            'up{job="notify"}': 1,
            "notify_beat_leading": 1,
            "notify_exporter_last_look_timestamp_seconds": self.elapsed,
        }
        for priority, worker in self._workers.items():
            queue = f'channel="{self.channel}",priority="{priority}"'
            found[f'notify_queue_messages{{role="work",{queue}}}'] = len(worker.queue)
            for family in worker.pipeline.metrics.registry.collect():
                for name, labels, value, *_ in family.samples:
                    if name in _IN_RULES:
                        pairs = "".join(f'{key}="{text}",' for key, text in labels.items())
                        found[f'{name}{{{pairs}instance="{priority}"}}'] = value
        self._scrapes.append(found)

    def alerts(self):
        """Evaluates the shipped rules. Returns the minutes of each severity and condition."""
        names = {name for each in self._scrapes for name in each}
        series = {n: " ".join(str(each.get(n, "_")) for each in self._scrapes) for n in names}
        found = {}
        for minute, alerts in firing(
            series, self.directory / "test.yml", len(self._scrapes)
        ).items():
            for each in alerts:
                found.setdefault((each["severity"], condition_of(each)), set()).add(minute)
        return found

    def story(self, id):
        while move_batch(self.stores.stream, self.stores.database):
            pass
        with Schedules(self.settings) as schedules:
            return look_up(id, self.stores, schedules)

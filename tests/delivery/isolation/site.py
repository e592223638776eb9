"""Real pipelines and limits on Redis, with scripted providers, a list for RabbitMQ, and a clock."""

import json
import time
from datetime import UTC, datetime
from typing import ClassVar
from uuid import uuid4

from notify import Schedules
from notify.config import load_settings
from notify.core.message import Envelope, decode
from notify.core.outcomes import Accepted, FaultScope, Reason, TemporaryFailure
from notify.delivery.results import PauseQueue
from notify.lookup.status import look_up
from notify.stores import Stores
from notify.stores.limits import ProviderRef
from notify.worker.assembly import PipelineFactory
from notify.worker.process import adoptable
from tests.support.deployment import new_archive, sms

NO_CREDIT = TemporaryFailure(Reason.PROVIDER_DENIED, code="9")
WRONG_LOGIN = TemporaryFailure(Reason.PROVIDER_DENIED, code="401", fault=FaultScope.OUTAGE)
WRONG_COUNTRY = TemporaryFailure(Reason.PROVIDER_REFUSED, code="15")
CLOSED_PORT = TemporaryFailure(Reason.CONNECTION_FAILED)
SERVER_ERROR = TemporaryFailure(Reason.PROVIDER_ERROR, code="500")
NEWS = {"notify.category": "news"}


class Gateway:
    """A provider that fails as ``failures`` says for its name."""

    failures: ClassVar = {}
    calls: ClassVar = []

    def __init__(self, name, values, secrets):
        self.name = name

    def send(self, notification, *, deadline):
        self.calls.append(self.name)
        if failure := self.failures.get(self.name):
            raise failure
        return Accepted(provider=self.name)


def provider(name, *lines):
    head = f'[[providers]]\nname = "{name}"\ntype = "python"\nclass = "{__name__}:Gateway"'
    return "\n".join([head, *lines, ""])


class Site:
    """Has a worker for urgent SMS and one for the others. Time passes only where somebody waits."""

    def __init__(self, directory, redis_url, stack):
        self._file, self._stack = directory / "channels/sms.toml", stack
        self._file.parent.mkdir()
        (directory / "notify.toml").touch()
        self.environ = {
            "NOTIFY_CONFIG": str(directory),
            "NOTIFY_REDIS_URL": redis_url,
            "NOTIFY_REDIS_PREFIX": uuid4().hex,
            "NOTIFY_ARCHIVE_URL": new_archive(directory),
        }
        self.now = time.time() // 86400 * 86400 + 60
        self.on_pause = lambda: None
        self.delayed, self.workers = [], {}

    def start(self, *tables):
        self._load(tables)
        self.stores = self._stack.enter_context(Stores(self.settings))
        for name in ("urgent", "normal"):
            factory = PipelineFactory(self.settings, self._pause)
            self._stack.callback(factory.close)
            worker = self.workers[name] = factory.pipeline("sms", 2)
            worker.providers._clock = worker.providers.health._clock = lambda: self.now
            worker.providers.health._owner = name

    def reload(self, *tables):
        self._load(tables)
        for worker in self.workers.values():
            worker.adopt(adoptable(worker.settings, self.settings.channel("sms")))

    def _load(self, tables):
        self._file.write_text("".join(tables))
        self.settings = load_settings(environ=self.environ)
        assert not self.settings.problems

    def _pause(self, seconds):
        self.now += seconds
        if seconds:
            self.on_pause()
        return False

    def wait(self, seconds=0):
        """Lets time pass, and the workers exchange their providers' health."""
        self.now += seconds
        for worker in [*self.workers.values()] * 2:
            worker.providers.health.report()

    def send(self, priority="normal", *, fails=None, **fields):
        return self.deliver(Envelope(notification=sms(priority=priority, **fields)), fails)

    def deliver(self, envelope, fails=None, **options):
        """Returns the result, or "paused". ``fails`` is a failure of "a", or some by provider."""
        Gateway.failures = fails if isinstance(fails, dict) else {"a": fails}
        self.calls = Gateway.calls = []
        worker = self.workers.get(envelope.notification.priority, self.workers["normal"])
        try:
            return worker.deliver(envelope, **options)
        except PauseQueue:
            return "paused"
        finally:
            self.wait()

    def retry(self, fails=None):
        """Delivers the message that was delayed last."""
        return self.deliver(self.delayed.pop(), fails)

    def open_breaker(self, fails, **fields):
        assert {self.send(fails=fails, **fields) for _ in range(10)} == {"temporary"}
        assert self.state().breaker == "open"

    def state(self, name="a"):
        return self.stores.limits.states("sms", [name])[name]

    def set_mode(self, name, mode):
        self.stores.limits.set_mode(ProviderRef(channel="sms", provider=name), mode, by="Ada")
        self.wait()

    def consuming(self, priority):
        return self.workers[priority].providers.health.consuming(urgent=priority == "urgent")[0]

    def story(self, id):
        with Schedules(self.settings) as schedules:
            return look_up(id, self.stores, schedules)

    def age_by(self, period):
        for worker in self.workers.values():
            worker.now = lambda: datetime.now(UTC) + period

    # The site stands in for the workers' publisher.

    def publish(self, exchange, message):
        if exchange.startswith("notify.delay."):
            self.last_delay = int(exchange.rpartition(".")[2].removesuffix("s"))
            body = json.loads(message.body)[1]["notification"]
            self.delayed.append(decode(message.headers, body))

    def close(self):
        pass

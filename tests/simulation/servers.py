"""What the simulated processes call: RabbitMQ and the providers as lists, and the real stores."""

import json
import re
from collections import defaultdict
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import count
from types import SimpleNamespace

import redis

from notify.archiver.settling import read_receipt
from notify.core import deadletter
from notify.core.message import Envelope, Message, decode
from notify.core.outcomes import (
    Accepted,
    PermanentFailure,
    Reason,
    TemporaryFailure,
    UnknownOutcome,
)
from notify.core.workflows.inbox import decode_item
from notify.errors import StoreUnavailable, Unconfirmed
from notify.stores.broker.publisher import PublishResult
from notify.stores.broker.topology import DEAD, INBOX, RECEIPTS, RETURN_EXCHANGE
from notify.stores.ledger.worker_notes import RENEW_EVERY

_READERS = {
    DEAD: lambda message: deadletter.decode(message.body),
    INBOX: lambda message: decode_item(message.body),
    RECEIPTS: lambda message: read_receipt(
        None, SimpleNamespace(**message.properties), message.body
    ),
}
SILENCE = 504
"""With this status, a provider accepts a message, but the outcome is unknown."""
_REFUSALS = {
    400: lambda: PermanentFailure(Reason.REFUSED),
    402: lambda: TemporaryFailure(Reason.PROVIDER_DENIED),
    403: lambda: TemporaryFailure(Reason.PROVIDER_REFUSED),
    410: lambda: PermanentFailure(Reason.ENDPOINT_GONE, suppress=True),
    500: lambda: TemporaryFailure(Reason.PROVIDER_ERROR),
}
# After Redis is back, workers need so many seconds to notice it, and to get through a hold.
_RECOVERY = 10
# A new Redis process awaits each worker for so many seconds, and forgets a dead one after so many.
AWAITED_FOR, ABANDONED_AFTER = 15, 60
INFO_KEY = "simulated-info"
_COPY_KEYS = """
redis.call('SELECT', 1) redis.call('FLUSHDB') redis.call('SELECT', 0)
for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('COPY', key, key, 'DB', 1) end
"""


@dataclass(eq=False)
class Queued:
    """A message of a work queue. ``returns`` counts how often it has gone back there."""

    queue: tuple[str, str]
    exchange: str
    message: Message
    envelope: Envelope
    returns: int = 0
    source: object = None
    """The delivery in which a worker has published it."""


class Broker:
    """RabbitMQ, with the interface of a publisher. It never loses what it has received."""

    def __init__(self, world):
        self._world, self.ready, self.has_had_letters = world, [], False
        self.for_archiver = {name: [] for name in _READERS}

    def now(self):
        return datetime.now(UTC)

    def publish(self, exchange, message, timeout=None):
        delivery = self._world.observer.note_sending(INBOX) if exchange == INBOX else None
        try:
            self._world.call("RabbitMQ", lambda: self._route(exchange, message), Unconfirmed)
        except Unconfirmed:
            if delivery:
                delivery.is_unanswered = True
            raise

    def publish_many(self, items, **_):
        for each in items:
            try:
                self.publish(each.exchange, each.message)
                yield PublishResult(key=each.key)
            except Unconfirmed as error:
                yield PublishResult(key=each.key, error=error)

    def close(self):
        pass

    def requeue(self, queued):
        queued.returns += 1
        self.ready.append(queued)

    def _route(self, exchange, message):
        world = self._world
        if exchange in _READERS:
            self.for_archiver[exchange].append(item := _READERS[exchange](message))
            self.has_had_letters |= exchange == DEAD
            world.wake_archiver()
            if exchange == INBOX:
                world.observer.note_inbox_item(item)
            return
        envelope = decode(message.headers, json.loads(message.body)[1]["notification"])
        queued = Queued(tuple(message.routing_key.split(".")[-2:]), exchange, message, envelope)
        world.observer.mark_counted(queued)
        if delay := re.fullmatch(r"notify\.delay\.\w+\.(\d+)s", exchange):
            queued.exchange = RETURN_EXCHANGE
            world.later(int(delay[1]), lambda: self.ready.append(queued))
        else:
            self.ready.append(queued)


class Gateways:
    """The providers and the endpoints. They are scripted like the sandbox."""

    def __init__(self, world, http_url):
        self._world, self._answers = world, {}
        self.http_url, self.down_until = http_url, defaultdict(float)
        self._broken = {}

    def script(self, recipient, *answers):
        self._answers[recipient] = [each.status for each in answers]

    def break_down(self, provider, status, seconds):
        """For so long, it responds to everything with this status.

        For None, it cannot be reached.
        """
        until = self._world.now + seconds
        self._world.observer.note_absence(provider, seconds)
        if status:
            self._broken[provider] = status, until
        else:
            self.down_until[provider] = max(self.down_until[provider], until)

    def send(self, provider, notification, url=None):
        """``url`` is the provider's own, if it does not post to the notification's recipient."""
        world, recipient = self._world, (url or notification.recipient).removeprefix(self.http_url)
        delivery = world.observer.note_sending(provider)
        if world.is_lost(f"before {provider}") or world.now < self.down_until[provider]:
            world.note(f"{provider} cannot be reached for {notification.id}")
            world.observer.remember_failure(provider)
            raise TemporaryFailure(Reason.CONNECTION_FAILED)
        answers = self._answers.get(recipient)
        fault, until = self._broken.get(provider, (None, 0))
        status = (world.now < until and fault) or (answers.pop(0) if answers else 200)
        world.note(f"{provider} responds to {notification.id} with {status}")
        is_silent, status = status == SILENCE, 200 if status == SILENCE else status
        world.observer.note_request(provider, recipient, notification, status)
        if world.is_lost(f"after {provider}") or is_silent:
            delivery.is_unanswered = True
            world.observer.remember_failure(provider)
            raise UnknownOutcome(Reason.CONNECTION_LOST)
        if status in (402, 403, 500):
            world.observer.remember_failure(provider, trips=status != 403)
        if status != 200:
            raise _REFUSALS[status]()
        return Accepted(provider=provider)


class RedisServer:
    """The real Redis, which can be down. Its second database plays its disk before a power loss."""

    def __init__(self, world, client):
        self._world, self._client = world, client
        self.is_up, self.is_failing, self._synced_at = True, False, None
        self._run_ids = count()
        self.empty()

    def empty(self):
        self._client.flushall()
        self._start_process()

    def call(self, request):
        def if_up():
            if not self.is_up:
                self._world.note_trouble("outage")
                raise redis.ConnectionError
            return request()

        return self._world.call("Redis", if_up, redis.TimeoutError)

    def sync(self):
        """Makes all earlier writes durable."""
        if self._synced_at:
            self._client.eval(_COPY_KEYS, 0)
            self._synced_at = self._world.now

    def stop_syncing(self):
        """From now on, Redis takes writes that ``fail`` will lose."""
        self._synced_at = self._world.now
        self.sync()

    def fail(self, down_seconds, *, restarts):
        """Stops Redis for a while. Only a restart can lose writes."""
        world = self._world
        if self._synced_at:
            assert restarts
            self._client.swapdb(0, 1)
            world.observer.note_loss(self._synced_at)
            world.note(f"FAULT: Redis loses the last {world.now - self._synced_at:.3f} s")
        self.is_up, self._synced_at = False, None
        world.note(f"FAULT: Redis {'restarts in' if restarts else 'is down for'} {down_seconds} s")
        if restarts:
            self._start_process()
            world.observer.restarts.append((world.now, world.now + down_seconds))
        world.observer.note_absence("Redis", down_seconds + _RECOVERY)
        world.later(down_seconds, self._come_back)

    def _come_back(self):
        world = self._world
        self.is_up, self.is_failing = True, False
        world.note("Redis is back")
        world.wake_archiver()
        world.renew_notes(seconds=AWAITED_FOR + RENEW_EVERY)

    def _start_process(self):
        self._client.set(INFO_KEY, f"run_id:{next(self._run_ids)} connected_slaves:0")


class SqlServer:
    """The real SQLite. A fault inside a transaction is the same as one before its commit."""

    def __init__(self, world):
        self._world, self.is_locked = world, False

    @contextmanager
    def reading(self, transaction):
        self._may_fail("before SQL")
        with transaction as connection:
            yield connection
        self._may_fail("after SQL")

    @contextmanager
    def writing(self, transaction):
        self._may_fail("before SQL")
        while self.is_locked:
            self._world.scheduler.wait(until=lambda: not self.is_locked)
        self.is_locked = True
        try:
            with transaction as connection:
                yield connection
                self._may_fail("before a commit")
        finally:
            self.is_locked = False
        self._may_fail("after a commit")

    def _may_fail(self, place):
        if self._world.is_lost(place):
            raise StoreUnavailable("the connection was lost")

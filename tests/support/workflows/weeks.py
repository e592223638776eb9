"""A stepped Notify in which weeks pass: its clocks advance, and Redis's keys expire."""

import json
from collections import Counter
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

from notify.core import deadletter
from notify.core.time.clock import SITE_CLOCK
from tests.support.workflows import stepping

WORKFLOWS = {
    "steps": 'always = ["sms"]\n'
    'steps = [{ send = ["inbox"], until = "read", wait = "1h" }, { send = ["email"] }]',
    "both": 'always = ["sms"]\nsteps = [{ send = ["email"] }]',
    "email": 'steps = [{ send = ["email"] }]',
    "digest": 'digest = { wait = "1h" }\nsteps = [{ send = ["sms"] }]',
    "digest-steps": 'digest = { wait = "1h" }\n'
    'steps = [{ send = ["sms"], until = "delivered", wait = "1h" }, { send = ["email"] }]',
}
_AGE_KEYS = """
for _, key in ipairs(redis.call('KEYS', ARGV[1] .. ':*')) do
  local left = redis.call('TTL', key)
  if left >= 0 then redis.call('EXPIRE', key, left - ARGV[2]) end
end
"""


class Weeks:
    """``arrived`` counts what each recipient has got."""

    def __init__(self, notify):
        self.notify, self.site, self.stores = notify, notify.site, notify.stores
        self.queues, self.client = notify.queues, notify.client()
        self.arrived, self.passed = Counter(), timedelta()
        self.queues.time = self.now()

    def now(self, zone=UTC):
        return datetime.now(zone) + self.passed

    def wait(self, **duration):
        """Lets time pass while nothing runs."""
        self.notify.archive()
        time = timedelta(**duration)
        self.passed += time
        self.queues.time = max(self.queues.time, self.now())
        prefix = self.site.settings.redis.prefix
        self.stores.redis.client.eval(_AGE_KEYS, 0, prefix, int(time.total_seconds()))

    def deliver(self, envelope):
        self.queues.time = max(self.queues.time, self.now())
        self.arrived.update(recipient for recipient, _ in self.notify.deliver(envelope)[1])

    def work(self, until=lambda envelope: False):
        """Processes all messages, or takes the first that is wanted from its queue."""
        while waiting := self.queues.waiting:
            waiting.sort(key=lambda each: each[0])
            due, envelope = waiting.pop(0)
            if until(envelope):
                return envelope
            self.queues.time = max(self.queues.time, due)
            self.deliver(envelope)
        self.notify.archive()
        return None

    def take(self, kind):
        return self.work(lambda each: each.kind is kind)

    def put(self, envelope):
        self.queues.waiting.append((self.queues.time, envelope))

    def reject(self, envelope, detail):
        """Makes it a dead letter without a claim, as RabbitMQ does."""
        letter = deadletter.from_envelope(envelope, "internal_error", detail, (), self.now())
        self.queues.letters.append(letter)
        self.notify.archive()

    def command(self, *arguments, codes=(0,)):
        done = self.site.deployment.cli(*arguments)
        assert done.returncode in codes, done.stdout + done.stderr
        return done.stdout

    def status(self, id):
        return json.loads(self.command("status", id, "--json", codes=(0, 1)))

    def replay(self, *arguments):
        return self.command("dead", "replay", *arguments, "--yes", codes=(0, 1, 5))

    def open_letters(self, id):
        return [e.letter.reason for e in self.stores.dead_letters.get(id) if e.state == "open"]


@contextmanager
def weeks_of(site):
    with stepping.stepped_notify(site) as notify:
        weeks = Weeks(notify)
        with (
            patch.object(SITE_CLOCK, "now", weeks.now),
            patch.object(stepping, "datetime", weeks),
            patch("notify.delivery.inbox.datetime", weeks),
        ):
            yield weeks

"""Keeps copies of the webhook retries that wait for a tenant's endpoint, to send them early.

A retry waits in a delay queue, and RabbitMQ cannot take one particular message out of a queue. So
to retry at once, Notify publishes the copy from here. The worker's check for duplicates lets only
the first of the two be sent. A retry that has no copy simply waits out its delay.

The Redis key ``PREFIX:retry-copies:TENANT/ENDPOINT`` is a sorted set of the copies by due time. It
expires when its last retry is due, and is deleted with its endpoint.
"""

import json
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from notify.core.directory.changes import ENDPOINTS
from notify.core.message import Envelope, decode, encode, encode_parts
from notify.core.placeholders import read_address
from notify.core.text.exact_json import readable_json
from notify.core.text.untrusted_json import read_json
from notify.core.time.clock import site_now
from notify.stores.redis.commands import Command, Script
from notify.stores.redis.connection import SharedRedis

MAX_COPIED_BYTES: Final = 4_000_000
"""The limit on one endpoint's copies. Their total is estimated from the size of the newest copy."""

# Adds a copy, and drops the copies that are already due. Returns 0 and adds nothing if the endpoint
# does not exist or the size limit would be exceeded. KEYS: the copies, and the tenant's endpoints.
# ARGV: the current time, the delay in seconds, the copy, the limit, and the endpoint's id.
_ADD: Final = Script("""
local key, now, delay, copy = KEYS[1], ARGV[1], tonumber(ARGV[2]), ARGV[3]
if redis.call('HEXISTS', KEYS[2], ARGV[5]) == 0 then return 0 end
if (redis.call('ZCOUNT', key, now, '+inf') + 1) * #copy > tonumber(ARGV[4]) then return 0 end
redis.call('ZADD', key, now + delay, copy)
redis.call('ZREMRANGEBYSCORE', key, '-inf', now)
if redis.call('TTL', key) <= delay then redis.call('EXPIRE', key, delay) end
return 1
""")


class RetryCopy(NamedTuple):
    """The copy of one waiting retry: the decoded message, its AMQP body, and its text in Redis."""

    envelope: Envelope
    body: bytes
    stored: str


class RetryCopies:
    """The copies of each endpoint's retries. Thread-safe. Methods raise ``LedgerUnavailable``.

    ``address`` is the placeholder URL that names the endpoint; see the module
    ``core.placeholders``.
    """

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix

    def add(self, retry: Envelope, seconds: int) -> None:
        """Stores a copy of a retry that is due in ``seconds``, unless the size limit is reached."""
        now, (headers, _) = site_now(), encode_parts(retry)
        text = f"{json.dumps(headers)}\n{encode(retry, now=now).body.decode()}"
        address = retry.notification.recipient
        tenant, endpoint = read_address(address) or ("", "")
        keys = self._key(address), f"{self._prefix}:{ENDPOINTS}{tenant}"
        arguments = now.timestamp(), seconds, text, MAX_COPIED_BYTES, endpoint
        self._redis.execute(_ADD.command(keys, arguments))

    def waiting(self, address: str) -> list[RetryCopy]:
        """Returns the copies of the endpoint's retries that are not due yet."""
        return self._due_after(address, site_now().timestamp())

    def _due_after(self, address: str, time: float) -> list[RetryCopy]:
        read = Command[list[str]]("ZRANGEBYSCORE", self._key(address), time, "+inf", read_only=True)
        self._redis.execute(read)
        return [*map(_read, read.reply)]

    def remove(self, address: str, copies: Sequence[RetryCopy]) -> None:
        if copies:
            self._redis.execute(Command("ZREM", self._key(address), *(e.stored for e in copies)))

    def remove_all(self, address: str) -> None:
        self._redis.execute(Command("DEL", self._key(address)))

    def remove_matching(self, address: str, matches: Callable[[str], bool]) -> None:
        """Removes each copy for whose notification, as JSON text, ``matches`` returns true."""
        copies = self._due_after(address, 0)
        found = [e for e in copies if matches(readable_json(e.envelope.notification.to_dict()))]
        self.remove(address, found)

    def _key(self, address: str) -> str:
        return f"{self._prefix}:retry-copies:{'/'.join(read_address(address) or ())}"


def _read(stored: str) -> RetryCopy:
    headers, _, body = stored.encode().partition(b"\n")
    # The body has Celery's format: a list of the arguments, the keyword arguments and options.
    _, keywords, _ = read_json(body)
    return RetryCopy(decode(json.loads(headers), keywords["notification"]), body, stored)

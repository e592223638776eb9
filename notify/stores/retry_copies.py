"""``PREFIX:retry-copies:TENANT/ENDPOINT``: copies of the retries that wait for one endpoint.

RabbitMQ cannot hand out one message of a delay queue, so a retry is hastened by publishing its
copy. The ledger lets only the first of the two be sent. Without a copy, a retry waits out its
delay. The key is a sorted set by due time, and expires when its last retry is due.
It is deleted with its endpoint.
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
"""For one endpoint, estimated from the size of the copy that is being added."""

# KEYS: the copies, and the tenant's endpoints.
# ARGV: the time, the delay, the copy, the limit, and the endpoint's id.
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
    """``body`` is that of the waiting message."""

    envelope: Envelope
    body: bytes
    stored: str


class RetryCopies:
    """Thread-safe. Methods raise ``LedgerUnavailable``. ``address`` stands for the endpoint."""

    def __init__(self, redis: SharedRedis, *, prefix: str) -> None:
        self._redis = redis
        self._prefix = prefix

    def add(self, retry: Envelope, seconds: int) -> None:
        now, (headers, _) = site_now(), encode_parts(retry)
        text = f"{json.dumps(headers)}\n{encode(retry, now=now).body.decode()}"
        address = retry.notification.recipient
        tenant, endpoint = read_address(address) or ("", "")
        keys = self._key(address), f"{self._prefix}:{ENDPOINTS}{tenant}"
        arguments = now.timestamp(), seconds, text, MAX_COPIED_BYTES, endpoint
        self._redis.execute(_ADD.command(keys, arguments))

    def waiting(self, address: str) -> list[RetryCopy]:
        """Returns those that are not due yet."""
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
        """``matches`` gets each notification as JSON."""
        copies = self._due_after(address, 0)
        found = [e for e in copies if matches(readable_json(e.envelope.notification.to_dict()))]
        self.remove(address, found)

    def _key(self, address: str) -> str:
        return f"{self._prefix}:retry-copies:{'/'.join(read_address(address) or ())}"


def _read(stored: str) -> RetryCopy:
    headers, _, body = stored.encode().partition(b"\n")
    _, keywords, _ = read_json(body)
    return RetryCopy(decode(json.loads(headers), keywords["notification"]), body, stored)

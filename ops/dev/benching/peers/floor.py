"""The least Python program that does a worker's essential work: a bound, not a design.

It consumes, claims, posts, records, logs and acknowledges, each for a whole batch. It has no
validation, limits, opt-outs, retries, metrics or heartbeats, and ends at the first failure.
"""

import json
import select
import signal
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from typing import Any, Final

import pycurl
import redis

from benching.brokers import connect
from benching.peers import settings

_CLAIM: Final = """
local granted = {}
for n, key in ipairs(KEYS) do
  granted[n] = redis.call('SET', key, 'sending', 'NX', 'EX', ARGV[1]) and 1 or 0
end
return granted
"""
_RECORD: Final = """
for n = 2, #KEYS do
  redis.call('SET', KEYS[n], 'sent', 'EX', ARGV[1])
  redis.call('XADD', KEYS[1], '*', 'key', KEYS[n], 'provider_id', ARGV[n])
end
"""
_to_json: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


class _Gateway:
    """Makes a batch of requests at once, on connections that stay open."""

    def __init__(self, concurrency: int) -> None:
        self._headers = [*(f"{k}: {v}" for k, v in settings.headers().items()), "Expect:"]
        self._multi = pycurl.CurlMulti()
        self._multi.setopt(pycurl.M_MAXCONNECTS, concurrency)
        self._handles = [(pycurl.Curl(), bytearray()) for _ in range(concurrency)]
        for curl, response in self._handles:
            curl.setopt(pycurl.URL, settings.told(settings.URL))
            curl.setopt(pycurl.PROXY, "")
            curl.setopt(pycurl.NOSIGNAL, 1)
            curl.setopt(pycurl.TIMEOUT, round(settings.TIMEOUT))
            curl.setopt(pycurl.WRITEFUNCTION, response.extend)

    def post(self, notifications: Sequence[Mapping[str, Any]]) -> list[str]:
        """Returns the gateway's ids."""
        handles = self._handles[: len(notifications)]
        for each, (curl, response) in zip(notifications, handles, strict=True):
            body = _to_json({"to": each["recipient"], "text": each["body"], "id": each["id"]})
            response.clear()
            curl.setopt(pycurl.POSTFIELDS, body.encode())
            curl.setopt(pycurl.HTTPHEADER, [*self._headers, f"Idempotency-Key: {each['id']}"])
            self._multi.add_handle(curl)
        while self._multi.perform()[1]:
            self._multi.select(0.1)
        for curl, _ in handles:
            if (status := curl.getinfo(pycurl.RESPONSE_CODE)) != 200:
                sys.exit(f"the gateway's status was {status}")
            self._multi.remove_handle(curl)
        return [json.loads(response)["id"] for _, response in handles]


def main(queue: str, concurrency: int) -> None:
    stopping = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    store = redis.Redis.from_url(settings.told(settings.REDIS), single_connection_client=True)
    claim, record = store.register_script(_CLAIM), store.register_script(_RECORD)
    gateway, arrived = _Gateway(concurrency), list[Any]()
    connection = connect(settings.told(settings.BROKER))
    channel = connection.channel()
    channel.basic_qos(0, concurrency, False)
    channel.basic_consume(queue, callback=arrived.append)

    while not stopping.is_set():
        while select.select([connection.sock], [], [], 0 if arrived else 0.1)[0]:
            connection.drain_events()
        if not arrived:
            continue
        batch = [json.loads(each.body)[1]["notification"] for each in arrived]
        granted = claim([f"floor:{each['id']}" for each in batch], [settings.LOCK_SECONDS])
        batch = [each for each, is_ours in zip(batch, granted, strict=True) if is_ours]
        provider_ids = gateway.post(batch)
        keys = ["floor:records", *(f"floor:{each['id']}" for each in batch)]
        record(keys, [settings.KEEP, *provider_ids])
        lines = ({"time": time.time(), "event": "sent", "id": each["id"]} for each in batch)
        sys.stderr.write("".join(f"{_to_json(each)}\n" for each in lines))
        channel.basic_ack(arrived[-1].delivery_tag, multiple=True)
        arrived.clear()
    connection.close()


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]))

"""A deployment with receipts and status callbacks, and the requests that it gets."""

import json
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Final
from urllib.parse import urlsplit

from benching.children import Child
from benching.comparing import each_once
from benching.gateway import Watch
from benching.posting import post_all, request, sms_body
from benching.stage import Stage
from benching.values import Unlike
from benching.waiting import until
from benching.work import ids
from notify import load_settings
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.receipts import ReceiptScope
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.stores.archive import DeadLetterStore

_APPLICATION: Final = "shop"
_SECRET: Final = "c2VjcmV0IG9mIGEgYmVuY2htYXJrLCBub3Qgb2YgYW55Ym9keQ=="
_SECONDS: Final = 120.0
_LOOK: Final = 0.1


class Site:
    """One deployment on SQLite, for which this process plays the application and the provider."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self.port = choose(["api"])["api"]
        self._ours = stage.ours(concurrency=stage.sizes.concurrencies[0])
        config, self._environ = self._ours.config, self._ours.environ
        secret = config / "secret"
        secret.write_text(_SECRET)
        secret.chmod(0o600)
        url = f"{stage.gateway.url()}/callbacks"
        callbacks = f'[{_APPLICATION}]\nurl = "{url}"\nsecret_file = "{secret}"\n'
        (config / CALLBACKS_FILE).write_text(callbacks)
        _, self._key = create_key(config, name=_APPLICATION, scopes=["send"], callback=_APPLICATION)
        self._environ |= {
            "NOTIFY_API_LISTEN": f"127.0.0.1:{self.port}",
            "NOTIFY_RECEIPTS_URL": f"http://127.0.0.1:{self.port}/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": str(secret),
        }
        self._settings = load_settings(environ=self._environ)
        with closing(DeadLetterStore(self._environ["NOTIFY_ARCHIVE_URL"])) as archive:
            archive.create()
        self._ours.declare()
        self._sent = 0

    def start(self, *command: str) -> Child:
        return self._ours.start(*command)

    def send(self, count: int) -> float:
        """Returns the seconds from the first request until the last callback has arrived."""
        own = list(ids(count, first=self._sent))
        self._sent += count
        watch, callbacks_before = self._stage.gateway.begin(), self._count("callbacks")
        requests = [*map(self.sms, own)]
        begun = time.monotonic()
        with ThreadPoolExecutor(1) as pool:
            posting = pool.submit(post_all, self.port, requests, 202)
            delivered = self._post_receipts(watch, count)
            posting.result()
        recorded = "notifications WHERE latest AND state = 'delivered'"
        until(lambda: self._count(recorded) == self._sent, "the receipts", _SECONDS, _LOOK)
        # In earlier commits, the relay deletes the rows of states without a subscription.
        waiting = "callbacks WHERE published_at IS NULL"
        until(lambda: not self._count(waiting), "the relay of callbacks", _SECONDS, _LOOK)
        callbacks = self._count("callbacks") - callbacks_before
        until(lambda: watch.count() >= count + callbacks, "the callbacks", _SECONDS, _LOOK)
        seconds = time.monotonic() - begun
        each_once(delivered, (f"{_APPLICATION}:{id}" for id in own), "at the gateway")
        if callbacks < count or len({hit.id for hit in watch.hits()}) != count + callbacks:
            raise Unlike(f"{watch.count()} requests for {count} SMS and {callbacks} callbacks")
        return seconds

    def _post_receipts(self, watch: Watch, count: int) -> list[str]:
        """Reports each SMS as delivered once the gateway has logged it. Returns their ids."""
        delivered: list[str] = []

        def done() -> bool:
            new = [hit.id for hit in watch.new_hits() if hit.id.startswith(_APPLICATION)]
            post_all(self.port, map(self.receipt, new), 200)
            delivered.extend(new)
            return len(delivered) >= count

        until(done, f"{count} SMS at the gateway", _SECONDS, _LOOK)
        return delivered

    def sms(self, id: str) -> bytes:
        return request("/v1/notifications", sms_body(id), self._key)

    def receipt(self, id: str) -> bytes:
        provider = self._settings.channel("sms").providers[0].name
        address = self._settings.receipts.address(ReceiptScope("sms", provider, id, "1"))
        assert address is not None
        url = urlsplit(address.url or "")
        return request(f"{url.path}?{url.query}", json.dumps({"id": id, "status": "delivered"}))

    def _count(self, rows: str) -> int:
        path = self._environ["NOTIFY_ARCHIVE_URL"].removeprefix("sqlite:///")
        with closing(sqlite3.connect(path)) as database:
            return int(database.execute(f"SELECT count(*) FROM {rows}").fetchone()[0])

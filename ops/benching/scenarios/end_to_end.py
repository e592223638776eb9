"""The whole way of an SMS: HTTP API, delivery, receipt, record and callbacks."""

import json
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from benching.children import Child, ending, python
from benching.comparing import each_once
from benching.gateway import Watch
from benching.meters import cpu_seconds, memory_mb
from benching.ours import READY
from benching.posting import post_all, request, sms_body
from benching.rounds import shown
from benching.saying import say
from benching.stage import Stage
from benching.values import Figure, Findings, Run, Unlike
from benching.waiting import until
from benching.work import ids
from notify import load_settings
from notify.archive import Store
from notify.config.callbacks import CALLBACKS_FILE
from notify.config.receipts import ReceiptScope
from notify.operations.api_keys import create_key
from notify.testing.local.ports import choose

_APPLICATION: Final = "shop"
_SECRET: Final = "c2VjcmV0IG9mIGEgYmVuY2htYXJrLCBub3Qgb2YgYW55Ym9keQ=="
_SECONDS: Final = 120.0
_LOOK: Final = 0.1
_WARM_UP: Final = 32


class Site:
    """One deployment on SQLite, for which this process plays the application and the provider."""

    def __init__(self, stage: Stage) -> None:
        self._stage = stage
        self._port = choose(["api"])["api"]
        environ = stage.ours(concurrency=stage.sizes.concurrencies[0]).environ
        config = Path(environ["NOTIFY_CONFIG"])
        secret = config / "secret"
        secret.write_text(_SECRET)
        secret.chmod(0o600)
        url = f"{stage.gateway.url()}/callbacks"
        callbacks = f'[{_APPLICATION}]\nurl = "{url}"\nsecret_file = "{secret}"\n'
        (config / CALLBACKS_FILE).write_text(callbacks)
        _, self._key = create_key(config, name=_APPLICATION, scopes=["send"], callback=_APPLICATION)
        self._environ = environ | {
            "NOTIFY_API_LISTEN": f"127.0.0.1:{self._port}",
            "NOTIFY_RECEIPTS_URL": f"http://127.0.0.1:{self._port}/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": str(secret),
        }
        self._settings = load_settings(environ=self._environ)
        with closing(Store(self._environ["NOTIFY_ARCHIVE_URL"])) as archive:
            archive.create()
        self._sent = 0

    def start(self, *command: str) -> Child:
        return Child(python("notify", *command), self._environ, self._stage.new_file("log"))

    def send(self, count: int) -> float:
        """Returns the seconds from the first request until the last callback has arrived."""
        own = list(ids(count, first=self._sent))
        self._sent += count
        watch, callbacks_before = self._stage.gateway.begin(), self._count("callbacks")
        requests = [request("/v1/notifications", sms_body(id), self._key) for id in own]
        begun = time.monotonic()
        with ThreadPoolExecutor(1) as pool:
            posting = pool.submit(post_all, self._port, requests, 202)
            delivered = self._post_receipts(watch, count)
            posting.result()
        recorded = "notifications WHERE latest AND state = 'delivered'"
        until(lambda: self._count(recorded) == self._sent, "the receipts", _SECONDS, _LOOK)
        # The relay deletes the rows of the states to which the application does not subscribe.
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
            post_all(self._port, map(self._receipt, new), 200)
            delivered.extend(new)
            return len(delivered) >= count

        until(done, f"{count} SMS at the gateway", _SECONDS, _LOOK)
        return delivered

    def _receipt(self, id: str) -> bytes:
        provider = self._settings.channel("sms").providers[0].name
        address = self._settings.receipts.address(ReceiptScope("sms", provider, id, "1"))
        assert address is not None
        url = urlsplit(address.url or "")
        return request(f"{url.path}?{url.query}", json.dumps({"id": id, "status": "delivered"}))

    def _count(self, rows: str) -> int:
        path = self._environ["NOTIFY_ARCHIVE_URL"].removeprefix("sqlite:///")
        with closing(sqlite3.connect(path)) as database:
            return int(database.execute(f"SELECT count(*) FROM {rows}").fetchone()[0])


def run(stage: Stage) -> Findings:
    site, runs = Site(stage), {}
    commands = {"API": ["api"], "Worker": ["worker", "normal"], "Archiver": ["archiver"]}
    with ending(site.start(*each) for each in commands.values()) as children:
        for child in children[:2]:  # the warm-up waits for the archiver
            child.until_said(READY)
        site.send(_WARM_UP)
        ours = {name: [child.pid] for name, child in zip(commands, children, strict=True)}
        processes = ours | {"RabbitMQ": stage.broker_pids, "Redis": stage.redis_pids}
        for count in (stage.sizes.end_to_end, 10 * stage.sizes.end_to_end):
            before = {name: cpu_seconds(pids) for name, pids in processes.items()}
            seconds = site.send(count)
            used = {name: cpu_seconds(pids) - before[name] for name, pids in processes.items()}
            total = sum(used.values())
            found = Run(
                figures=(
                    Figure(name="Rate", unit="per second", value=count / seconds),
                    Figure(name="CPU of all five", unit="µs each", value=total / count * 1e6),
                    *(
                        Figure(name=k, unit="% of CPU", value=100 * v / total)
                        for k, v in used.items()
                    ),
                    *(
                        Figure(name=f"{k} memory", unit="MB", value=memory_mb(v))
                        for k, v in ours.items()
                    ),
                )
            )
            say(f"  {count:,}: {shown(found)}")
            runs[f"{count:,} SMS"] = (found,)
    return Findings(runs=runs)

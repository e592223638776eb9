"""An application with a recurring schedule for each user, and one with a hundredth as many."""

import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import count
from statistics import median
from typing import Any, Final
from unittest.mock import patch

import requests
from redis import Redis

from benching import schedules as scheduling
from benching.brokers import take_all
from benching.children import ROOT
from benching.meters import cpu_seconds, memory_mb, precise_cpu_seconds
from benching.rounds import Contestant, alternate
from benching.scheduleplace import Place, place
from benching.stage import Stage
from benching.values import Aim, Broken, Figure, Findings, Run
from benching.waiting import until
from benching.work import RECIPIENT
from notify import load_settings
from notify.config.settings import PROCESSES
from notify.core import deadletter
from notify.local.servers.ports import choose
from notify.operations.api_keys import create_key
from notify.schedules.beat.housekeeping import Housekeeping
from notify.schedules.schedule import read_schedule
from notify.schedules.store import Schedules
from notify.stores import provision
from notify.stores.broker.topology import DEAD, work_queue

FEW: Final = "Few schedules"
MANY: Final = "100 times as many"
_POSTED: Final = "The same burst over HTTP"
_DELAYS: Final = {"Another sender's request": "ms", "In the normal queue": "messages"}
_REPEATS: Final = 100
_DUE_SHARE: Final = 20
_AT_ONCE: Final = 2000
_BATCH: Final = 500
# Too few to count as a burst themselves.
_SINGLES: Final = 20
_REWRITE: Final = "auto-aof-rewrite-percentage"
_PATIENCE: Final = 900
_TEXT: Final = {"channel": "sms", "recipient": RECIPIENT, "body": "Your summary is ready."}
_TENANTS_RUN: Final = {
    "channel": "person",
    "recipient": "u1",
    "tenant": "small",
    "template": "newsletter",
    "variables": {"news": "We are open"},
}
_QUEUES: Final = [work_queue("sms", each) for each in ("normal", "bulk")]
# Copies an entry and its index under numbered names, far faster than the API could store them.
# ARGV: the store's prefix, the entry's name, and the first and the last number.
_COPY: Final = """
local prefix, model = ARGV[1], ARGV[2]
local text, meta, hashes = unpack(
  redis.call('HMGET', prefix .. model, 'definition', 'meta', 'recipients'))
local score = redis.call('ZSCORE', prefix .. ':schedule', prefix .. model)
for n = tonumber(ARGV[3]), tonumber(ARGV[4]) do
  local name = model .. '-' .. n
  local definition = string.gsub(text, model, name)
  redis.call('HSET', prefix .. name, 'definition', definition, 'meta', meta,
    'recipients', hashes, 'indexed', redis.sha1hex(definition))
  redis.call('ZADD', prefix .. ':schedule', score, prefix .. name)
  for hash in string.gmatch(hashes, '%x+') do
    redis.call('ZADD', prefix .. ':recipients', 0, hash .. ':' .. name)
  end
end
"""


def run(stage: Stage) -> Findings:
    most, folder = stage.sizes.recurring, stage.new_file("recurring")
    folder.mkdir()
    with place(folder, stage.servers, stage.sizes.ahead) as at, ExitStack() as stack:
        # The fill writes so fast that Redis would rewrite its append-only file all the time.
        stack.callback(at.redis.config_set, _REWRITE, at.redis.config_get(_REWRITE)[_REWRITE])
        at.redis.config_set(_REWRITE, 0)
        shutil.copy(folder / "config/channels/optional/person.toml", folder / "config/channels")
        provision.declare_all(load_settings(environ=at.environ))
        keys = {
            name: create_key(folder / "config", name=name, scopes=["schedules", "send"])[1]
            for name in ("shop", "zoo")
        }
        sites = {
            name: _Site(stage, stack, at, keys, database, size)
            for database, name, size in ((1, FEW, max(2, most // 100)), (2, MANY, most))
        }
        contestants = [Contestant(name=n, run=e.measure, compared=False) for n, e in sites.items()]
        runs = dict(alternate(contestants, stage.sizes.rounds))
        bursts = [
            Contestant(name=f"{name}, a burst", run=each.burst_and_export, compared=False)
            for name, each in sites.items()
        ]
        bursts.append(Contestant(name=_POSTED, run=sites[MANY].posted_burst, compared=False))
        bursts += (
            Contestant(name=f"{name}, an outage", run=each.after_an_outage, compared=False)
            for name, each in sites.items()
        )
        runs |= alternate(bursts, 1)
        stock = scheduling.burst_stock(at, stage.sizes.due, confirm=True)
        at.redis.flushdb()
    rate = Figure(name="Rate", unit="per second", value=stock["per_second"])
    runs["RedBeat, with confirms"] = (Run(figures=(rate,)),)
    names = ("", ": List a page", ": Idle poll")
    aims = tuple(Aim(of=MANY + each, to=FEW + each, most=1.5) for each in names)
    aims += tuple(Aim(of=f"{MANY}, a burst: {e}", to=f"{_POSTED}: {e}", most=1) for e in _DELAYS)
    memory = ", an outage: Beat's memory"
    aims += (Aim(of=MANY + memory, to=FEW + memory, most=1.5),)
    note = (
        f"The larger deployment has {most:,} schedules, of which {most // _DUE_SHARE:,} are due at"
        " once. Requests and polls are given in the CPU time of the process and of Redis."
    )
    return Findings(runs=runs, aims=aims, notes=(note,))


class _Site:
    """An API on a database of Redis of its own."""

    def __init__(
        self,
        stage: Stage,
        stack: ExitStack,
        at: Place,
        keys: dict[str, str],
        database: int,
        size: int,
    ) -> None:
        listen, folder = f"127.0.0.1:{choose(['api'])['api']}", stage.new_file("state")
        folder.mkdir()
        environ = dict(at.environ) | {
            "NOTIFY_REDIS_URL": f"{stage.servers.redis_url.rpartition('/')[0]}/{database}",
            "NOTIFY_ARCHIVE_URL": f"sqlite:///{folder}/archive.sqlite3",
            "NOTIFY_API_LISTEN": listen,
            "NOTIFY_CONSOLE_LISTEN": f"127.0.0.1:{choose(['console'])['console']}",
            "NOTIFY_CONSOLE_LOGIN": "none",
            "NOTIFY_API_MAX_SCHEDULES": str(10**7),
        }
        self._at = replace(at, environ=environ, settings=load_settings(environ=environ))
        self._redis_pid, self._numbers = stage.private.redis_pid, count()
        self._schedules = stack.enter_context(Schedules(self._at.settings))
        url = environ["NOTIFY_REDIS_URL"]
        self._redis = stack.enter_context(Redis.from_url(url, socket_timeout=_PATIENCE))
        stack.callback(self._redis.flushdb, asynchronous=True)
        self._due, self._later = max(1, size // _DUE_SHARE), datetime.now(UTC) + timedelta(hours=12)
        before = at.redis.info("memory")["used_memory"]
        self._fill("shop.idle", size - self._due, self._later)
        self._bytes_each = (at.redis.info("memory")["used_memory"] - before) / (size - self._due)
        self._api = stack.enter_context(scheduling.process(self._at, "-m", "notify", "api"))
        self._url, self._session = f"http://{listen}/v1", stack.enter_context(requests.Session())
        self._session.headers["Authorization"] = f"Bearer {keys['shop']}"
        self._other = stack.enter_context(requests.Session())
        self._other.headers["Authorization"] = f"Bearer {keys['zoo']}"
        until(self._is_ready, "the API", 60, every=0.2)

    def measure(self, _number: int) -> Run:
        stored = self._cost(self._store_one, lambda: precise_cpu_seconds([self._api]))
        listed = self._cost(self._list_page, lambda: precise_cpu_seconds([self._api]))
        # A new beat begins with passes over all schedules, which take a fixed share of each second.
        with (
            scheduling.scheduler(self._at) as beat,
            patch.object(Housekeeping, "sweep", lambda _: None),
        ):
            polled = self._cost(beat.tick, time.thread_time)
        costs = {"Store one": stored, "List a page": listed, "Idle poll": polled}
        return Run(figures=tuple(Figure(name=n, unit="µs each", value=v) for n, v in costs.items()))

    def burst_and_export(self, _number: int) -> Run:
        """Raises ``Broken`` if an occurrence is missed or repeated, or the beat loses its lock."""
        at, redis, lock = self._at, self._redis, f"{self._schedules.prefix}:lock"
        now = datetime.now(UTC)
        self._fill("shop.due", self._due, now)
        self._fill("zoo.single", 1, now)
        # Its name sorts last in its application's burst.
        self._fill("shop.tenants", 1, now, _TENANTS_RUN)
        self._post_single()
        with ExitStack() as stack:
            exporter, metrics = self._start_exporter(stack)
            beat = stack.enter_context(scheduling.process(at, "-m", "notify", "beat"))
            until(lambda: redis.exists(lock), "a leader", 60, every=0.01)
            token, began, cpu = redis.get(lock), datetime.now(UTC), precise_cpu_seconds([beat])
            memory, exporter_memory = [0.0], [0.0]

            def watch() -> None:
                memory.append(memory_mb([beat]))
                exporter_memory.append(memory_mb([exporter]))
                if redis.get(lock) != token:
                    raise Broken("the beat has lost its lock")

            def has_fired() -> bool:
                watch()
                return not redis.zcount(self._schedules.due_key, 0, time.time())

            request_ms = self._post_singles_until(has_fired)
            seconds = (datetime.now(UTC) - began).total_seconds()
            cpu = precise_cpu_seconds([beat]) - cpu
            export_cpu, export_memory = self._export(watch)
            requests.get(metrics, timeout=60).raise_for_status()
            watch()
        delays = self._check_burst(request_ms)
        application, tenant = (
            (self._schedules.get(each).position.history[0].at or began) - began
            for each in ("zoo.single", "shop.tenants")
        )
        figures = (
            ("Rate", "per second", self._due / seconds),
            ("Beat's CPU", "µs each", cpu / self._due * 1e6),
            ("Another application's schedule", "ms", application.total_seconds() * 1000),
            ("Another tenant's schedule", "ms", tenant.total_seconds() * 1000),
            *delays,
            ("Beat's memory", "MB", max(memory)),
            ("Exporter's memory", "MB", max(exporter_memory)),
            ("Export's memory", "MB", export_memory),
            ("Export's CPU", "s", export_cpu),
            ("Redis", "bytes each", self._bytes_each),
        )
        return Run(figures=tuple(Figure(name=n, unit=unit, value=v) for n, unit, v in figures))

    def after_an_outage(self, _number: int) -> Run:
        """Lets a beat find as many missed occurrences as there are schedules.

        Raises ``Broken`` if it loses its lock, or does not give each of their schedules one record.
        """
        redis, prefix, memory = self._redis, self._schedules.prefix, [0.0]
        due = datetime.now(UTC) - timedelta(hours=2)
        self._fill("shop.missed", self._due, due, age=timedelta(days=_DUE_SHARE))
        with scheduling.process(self._at, "-m", "notify", "beat") as beat:
            until(lambda: redis.exists(f"{prefix}:lock"), "a leader", 60, every=0.01)
            token, began = redis.get(f"{prefix}:lock"), time.monotonic()

            def has_recorded() -> bool:
                memory.append(memory_mb([beat]))
                if redis.get(f"{prefix}:lock") != token:
                    raise Broken("the beat has lost its lock")
                waiting = self._schedules.due(datetime.now(UTC), 1)
                return not (waiting.names or waiting.failed)

            until(has_recorded, "the records", _PATIENCE, every=0.1)
            seconds = time.monotonic() - began
        letters = [deadletter.decode(each.body) for each in take_all(self._at.broker_url, DEAD)]
        complete = {each.id for each in letters if f"the last of {_DUE_SHARE} " in each.detail}
        if not len(letters) == len(complete) == self._due:
            raise Broken(f"{len(letters)} records, {len(complete)} complete, for {self._due} due")
        figures = (
            ("Records", "per second", self._due / seconds),
            ("Beat's memory", "MB", max(memory)),
        )
        return Run(figures=tuple(Figure(name=n, unit=unit, value=v) for n, unit, v in figures))

    def posted_burst(self, _number: int) -> Run:
        """Sends as many notifications in batches, over one connection."""

        def post() -> None:
            for done in range(0, self._due, _BATCH):
                batch = {"notifications": [_TEXT] * min(_BATCH, self._due - done)}
                self._session.post(
                    f"{self._url}/notifications/batch", json=batch
                ).raise_for_status()

        self._post_single()
        began = time.monotonic()
        with ThreadPoolExecutor(1) as pool:
            posting = pool.submit(post)
            request_ms = self._post_singles_until(posting.done)
            posting.result()
        rate = "Rate", "per second", self._due / (time.monotonic() - began)
        figures = rate, *self._check_burst(request_ms)
        return Run(figures=tuple(Figure(name=n, unit=unit, value=v) for n, unit, v in figures))

    def _post_single(self) -> float:
        """Returns the milliseconds until another application's notification is queued."""
        response = self._other.post(f"{self._url}/notifications", json=_TEXT)
        response.raise_for_status()
        return response.elapsed.total_seconds() * 1000

    def _post_singles_until(self, has_ended: Callable[[], bool]) -> float:
        """Returns the median of ``_post_single`` during a burst."""
        waits: list[float] = []

        def step() -> bool:
            if len(waits) < _SINGLES:
                waits.append(self._post_single())
            return has_ended()

        until(step, "the burst", _PATIENCE, every=0.05)
        return median(waits)

    def _check_burst(self, request_ms: float) -> list[tuple[str, str, float]]:
        """Empties the queues, and returns the ``_DELAYS``. Raises ``Broken``."""
        queued = (map(scheduling.id_of, take_all(self._at.broker_url, each)) for each in _QUEUES)
        normal, bulk = ([id for id in each if id.startswith("shop:")] for each in queued)
        ids = normal + bulk
        if not len(ids) == len({*ids}) == self._due:
            raise Broken(f"{len(ids)} messages with {len({*ids})} ids, for {self._due} due")
        values = zip(_DELAYS.items(), (request_ms, len(normal)), strict=True)
        return [(name, unit, value) for (name, unit), value in values]

    def _start_exporter(self, stack: ExitStack) -> tuple[int, str]:
        """Returns the process id of a ready ``notify exporter``, and the URL of its metrics."""
        port = choose(["metrics"])["metrics"]
        own = {"NOTIFY_METRICS_FIRST_PORT": str(port - PROCESSES["exporter",])}
        at, url = (
            replace(self._at, environ={**self._at.environ, **own}),
            f"http://127.0.0.1:{port}/metrics",
        )
        pid = stack.enter_context(scheduling.process(at, "-m", "notify", "exporter"))

        def is_ready() -> bool:
            with suppress(requests.ConnectionError):
                return requests.get(url, timeout=60).ok
            return False

        until(is_ready, "the exporter", 60, every=0.2)
        return pid, url

    def _export(self, watch: Callable[[], None]) -> tuple[float, float]:
        """Returns the CPU seconds and the peak memory of ``schedule export``."""
        command, cpu, memory = [sys.executable, "-m", "notify", "schedule", "export"], 0.0, 0.0
        with subprocess.Popen(
            command, env=self._at.environ, cwd=ROOT, stdout=subprocess.PIPE
        ) as ran:
            while ran.poll() is None:
                cpu, memory = cpu_seconds([ran.pid]), max(memory, memory_mb([ran.pid]))
                watch()
                time.sleep(0.1)
            output = ran.communicate()[0].decode()
        if f": {self._schedules.counts()['stored']} schedules" not in output:
            raise Broken(f"the export is incomplete: {output}")
        return cpu, memory

    def _fill(
        self,
        name: str,
        number: int,
        due: datetime,
        content: dict[str, Any] = _TEXT,
        age: timedelta = timedelta(hours=1),
    ) -> None:
        """Stores daily schedules for the minute of ``due``, as if that had been ``age`` ago."""
        schedules, values = self._schedules, _daily(due, content)
        model = read_schedule(schedules.settings, schedules.templates, name, values, origin="api")
        schedules.put([model], datetime.now(UTC) - age)
        for first in range(1, number, _AT_ONCE):
            last = min(first + _AT_ONCE, number) - 1
            self._redis.eval(_COPY, 0, schedules.prefix, name, str(first), str(last))

    def _cost(self, call: Callable[[], object], own_cpu: Callable[[], float]) -> float:
        call()
        before = own_cpu() + precise_cpu_seconds([self._redis_pid])
        for _ in range(_REPEATS):
            call()
        return (own_cpu() + precise_cpu_seconds([self._redis_pid]) - before) / _REPEATS * 1e6

    def _store_one(self) -> None:
        url = f"{self._url}/schedules/new-{next(self._numbers)}"
        self._session.put(url, json=_daily(self._later)).raise_for_status()

    def _list_page(self) -> None:
        self._session.get(f"{self._url}/schedules?cursor=idle-5").raise_for_status()

    def _is_ready(self) -> bool:
        with suppress(requests.ConnectionError):
            self._list_page()
            return True
        return False


def _daily(at: datetime, content: dict[str, Any] = _TEXT) -> dict[str, Any]:
    return content | {"cron": f"{at:%M %H} * * *", "zone": "UTC"}

"""The configuration and the stores that all seeds share, and the seams that lead to a ``World``."""

import logging
import math
import random
import shutil
import socket
import sqlite3
from contextlib import ExitStack, closing, contextmanager
from functools import lru_cache, partial
from types import SimpleNamespace
from unittest.mock import patch

import redis

from notify import load_settings
from notify.config.providers import CallbackProvider
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.runtime.telemetry.metrics import ArchiverMetrics, WorkerMetrics
from notify.stores import Stores
from notify.stores.archive.database import Database
from notify.stores.ledger import scripts
from notify.stores.redis.connection import Script, SharedRedis, _Client
from notify.templates import Template
from notify.templates.folder import read_folder
from tests.simulation.clock import START, Clock
from tests.simulation.servers import INFO_KEY
from tests.simulation.setups import COMMON_FILES, Setup
from tests.simulation.world import World
from tests.support.deployment import new_archive
from tests.support.link_settings import links_environ
from tests.support.workflows.endpoints_site import KEY

_INFO = "redis.pcall('INFO', section)"


class Site(ExitStack):
    """Every address but Redis's is a port that this process holds, and on which nothing listens."""

    world_class = World
    retry_delays = (5, 20, 80, 320, 1280)

    def __init__(self, directory, redis_port):
        super().__init__()
        unused = self.enter_context(socket.socket())
        unused.bind(("127.0.0.1", 0))
        port = unused.getsockname()[1]
        self.http_url, self.config = f"http://127.0.0.1:{port}", directory / "config"
        main = f"[broker]\nretry_delays = {[*self.retry_delays]}\n[redis]\nreplicas = 0\n"
        self._write(COMMON_FILES | {"notify.toml": main})
        links, self._settings = links_environ(directory), {}
        self._environ = links | {
            "NOTIFY_RECEIPTS_URL": f"{self.http_url}/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": links["NOTIFY_LINKS_SECRET_FILE"],
            "NOTIFY_CONFIG": str(self.config),
            "NOTIFY_REDIS_URL": f"redis://127.0.0.1:{redis_port}/0",
            "NOTIFY_REDIS_TIMEOUT": "60s",
            "NOTIFY_BROKER_URLS": f"amqp://none:none@127.0.0.1:{port}/",
            "NOTIFY_MANAGEMENT_URL": self.http_url,
            "NOTIFY_ARCHIVE_URL": new_archive(directory),
            "NOTIFY_ENCRYPTION_KEY": KEY,
            "NOTIFY_SANDBOX_HTTP": self.http_url,
            "NOTIFY_SANDBOX_SMTP_PORT": str(port),
            "NOTIFY_WEBHOOK_ALLOW": "127.0.0.0/8",
        }
        self.settings = self.settings_for(Setup())
        self.clock, self.archiver_metrics = Clock(), ArchiverMetrics()
        self.redis = self.enter_context(redis.Redis("127.0.0.1", redis_port, socket_timeout=60))
        self._database = self.enter_context(Stores(self.settings)).database
        self._database.subscriptions.configured = lambda: self.settings.callbacks
        self._archive = self.enter_context(closing(sqlite3.connect(directory / "archive.sqlite3")))
        self._empty = self.enter_context(closing(sqlite3.connect(":memory:")))
        self._archive.backup(self._empty)
        for target, value in (self._calls() | self._threads() | self._shortcuts()).items():
            self.enter_context(patch(target, value))
        for script in (scripts.CLAIM, scripts.WRITE_WORKER_NOTE):
            self._replace_info(script)

    def settings_for(self, setup):
        if setup not in self._settings:
            self._write(setup.files())
            settings = self._settings[setup] = load_settings(environ=self._environ)
            assert not settings.problems, settings.problems
        return self._settings[setup]

    def open_stores(self):
        stores = Stores(self.world.settings)
        stores.database = self._database
        return stores

    @contextmanager
    def new_world(self, seed):
        """Empties the stores, and resets time and randomness."""
        self.clock.set(START)
        self._empty.backup(self._archive)
        shutil.rmtree(self.config / "templates", ignore_errors=True)
        self.world = self.world_class(self, seed)
        random.seed(seed)
        with closing(self.world):
            yield self.world

    def _write(self, files):
        for name, text in files.items():
            (path := self.config / name).parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text) if text else path.unlink(missing_ok=True)

    def _replace_info(self, script):
        """The real Redis never restarts, so the script reads a key in place of ``INFO``."""
        assert script._text.count(_INFO) == 1, "the script has changed: adapt the simulation"
        changed = Script(script._text.replace(_INFO, f"redis.call('GET', '{INFO_KEY}')"))
        self.enter_context(patch.multiple(script, _text=changed._text, _sha=changed._sha))

    def _calls(self):
        """The seams at which a process calls a server."""
        execute, command = SharedRedis._execute, _Client.execute_command
        pipeline = redis.client.Pipeline.execute
        reading, writing, query = Database.reading, Database.writing, Database.query

        def call_redis(request):
            """Unlike ``translated``, this names no port, which would differ between runs."""
            try:
                self.world.redis.call(request)
            except redis.RedisError as error:
                raise LedgerUnavailable(f"Redis: {type(error).__name__}") from error

        def round_trip(shared, commands, send):
            def request():
                execute(shared, commands, send)
                self.world.observer.note_commands(commands)

            call_redis(request)

        def to_redis(method):
            return lambda *each, **more: self.world.redis.call(partial(method, *each, **more))

        def provider(settings, _):
            name, gateways = settings.name, self.world.gateways
            is_callback = isinstance(settings, CallbackProvider)
            url = settings.url_file.get_secret_value() if is_callback else None
            return SimpleNamespace(name=name, send=lambda each, **_: gateways.send(name, each, url))

        def fsync(*_, **__):
            call_redis(self.world.redis.sync)

        database = "notify.stores.archive.database.Database"
        return {
            "notify.stores.redis.connection.SharedRedis._execute": round_trip,
            "notify.stores.redis.connection._Client.execute_command": to_redis(command),
            "redis.client.Pipeline.execute": to_redis(pipeline),
            "notify.stores.redis.durability.wait_for_fsync": fsync,
            f"{database}.reading": lambda each: self.world.sql.reading(reading(each)),
            f"{database}.writing": lambda each: self.world.sql.writing(writing(each)),
            f"{database}.query": lambda *each: self.world.call(
                "SQL", partial(query, *each), StoreUnavailable
            ),
            "notify.stores.stores.Publisher": lambda *_: self.world.broker,
            "notify.stores.broker.queues.SharedDepths.ready": lambda _, queues: [0] * len(queues),
            "notify.worker.assembly.rotating_provider": provider,
            "notify.providers.webhooks.endpoints.RotatingProvider": provider,
        }

    def _threads(self):
        """The seams at which a process waits, starts a thread or draws random bytes."""

        def wait(wakeup, timeout=None):
            seconds = math.inf if timeout is None else timeout
            self.world.scheduler.wait(seconds, until=lambda: wakeup._woken)
            return wakeup._woken

        return {
            "notify.runtime.loop.greenlets.Wakeup.wait": wait,
            "time.sleep": lambda seconds: self.world.scheduler.wait(seconds),
            "threading.Event.wait": lambda _, seconds: self.world.scheduler.wait(seconds),
            "notify.runtime.telemetry.jobs.Jobs.start": lambda *_: None,
            "notify.worker.assembly.start_watching": lambda *_: None,
            "notify.worker.assembly.following_clock": lambda *_: None,
            "notify.workflows.router.Router.start_keeping_versions": lambda _: None,
            "os.urandom": random.randbytes,
            "random._urandom": random.randbytes,
        }

    def _shortcuts(self):
        """Processes share metrics and compiled templates, and log errors to the history.

        A single message fills a page, and is enough traffic for a probe that may be lost.
        Faults happen outside a round trip, so a connection to Redis needs no check and no renewal.
        """
        metrics = WorkerMetrics()

        @lru_cache(16)
        def compiled(path, _):
            return Template(path)

        def load(templates, name, texts):
            path = templates._directory / name
            if texts is None:
                templates._loaded[name] = compiled(path, tuple(read_folder(path).texts.items()))
            else:
                templates._loaded[name] = Template(path, texts)

        def log(_, record):
            if record.levelno >= logging.ERROR and record.msg != "step not durable yet":
                fields = str(getattr(record, "notify_event", ""))
                self.world.note(f"logs: {record.msg} {fields.replace(str(self.config), 'config')}")

        return {
            "notify.workflows.fan_out.PAGE": 1,
            "notify.delivery.probes._ONE_IN": 1,
            "notify.templates.directory.Templates.replace": load,
            "notify.worker.assembly.WorkerMetrics": lambda: metrics,
            "notify.stores.redis.redis_internals.ServerConnection._is_due": lambda _: False,
            "notify.stores.redis.redis_internals.ServerConnection.can_read": lambda *_, **__: False,
            "logging.Logger.handle": log,
        }

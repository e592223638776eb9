"""Loads a release's stored data (see ``tests/compat/releases``) into a test's servers."""

import hmac
import json
import re
import shutil
import sqlite3
import time
from base64 import urlsafe_b64encode
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, chdir, closing, contextmanager
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from hashlib import blake2b
from pathlib import Path
from typing import Any
from uuid import uuid4

import pika
import psycopg
import pytest
import requests
from cryptography.fernet import Fernet
from pika.adapters.blocking_connection import BlockingChannel
from redis import Redis
from sqlalchemy import text

from notify import Notification, load_settings
from notify.stores import provision
from notify.stores.archive import DeadLetterStore
from notify.stores.broker.topology import RETURN_EXCHANGE, Topology, work_queue
from notify.testing.sandbox import Received
from tests.support.deployment import Deployment, Process
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

PREVIOUS = "bf9b1040"
"""The commit of the latest release. Change it when a release is made."""
RELEASES = Path(__file__).parents[1] / "compat/releases"
DATABASES = ("sqlite", "postgresql")
# Where the samples say that their files are.
_FILES = "/srv/notify"
# The address of the sandbox that received the samples' webhooks. Nothing may be sent there.
_RECEIVER = re.compile(r"http://127\.0\.0\.1:[0-9]+")
# An event's timestamp is content, whose hash is in the ledger. The schedules that start in 2030 or
# 2031 do so on a calendar day, which is stored too.
_FIXED = r'(timestamp[\\": ]+|start[\\": ]+(?=203[01]))'
_ISO_TIME = re.compile(_FIXED + r"?\d{4}-\d\d-\d\d([T ])\d\d:\d\d:\d\d")
# Seconds, milliseconds or microseconds since 1970, for the years 2023 to 2033. In a provider's
# streaks they follow a tab, whose escape in JSON ends with a letter.
_UNIX_TIME = re.compile(r"(?:(?<![\w.+])|(?<=\\t))(1[7-9]\d{8})(?=(?:\d{3}){0,2}\b)")
# The encrypted URL and secrets of an endpoint: a Fernet token.
_SEALED = re.compile(r"\bgAAAAA[\w-]+=*")


@dataclass
class Site:
    """A deployment that has the configuration and the data of a sample, and has run nothing yet."""

    deployment: Deployment
    sample: Path
    redis: Redis
    shift: int = 0
    """The seconds that are added to every time in the sample."""
    _tokens: dict[str, str] = field(default_factory=dict)
    """Each token is encrypted again only once, so that Redis and the archive agree."""

    @property
    def files(self) -> Path:
        return self.deployment.directory / "files"

    def read(self, name: str) -> str:
        """A file of the sample, with the paths and the times of this site."""
        stored = (self.sample / name).read_text(encoding="utf-8")
        moved = shifted(stored, self.shift).replace(_FILES, str(self.files))
        return _SEALED.sub(lambda found: self._resealed(found[0]), moved)

    def _resealed(self, token: str) -> str:
        """Shifts the time until which a rotated secret signs. Other tokens stay as they are.

        It encrypts as the release did. Using today's code would hide a change of the format.
        """
        if token not in self._tokens:
            secret = (self.sample.parent / "config/secrets/encryption-key").read_bytes()
            cipher = Fernet(urlsafe_b64encode(hmac.digest(secret, b"notify endpoints", "sha256")))
            plain = cipher.decrypt(token).decode()
            moved = shifted(plain, self.shift)
            self._tokens[token] = (
                token if moved == plain else cipher.encrypt(moved.encode()).decode()
            )
        return self._tokens[token]

    def acknowledge_link(self, link: str) -> str:
        """A sequence's link, signed again for its shifted start, as the release signed it."""
        sequence, step, _ = link.split("/")[2].split(".")
        step = shifted(step, self.shift)
        secret = (self.sample.parent / "config/secrets/links-secret").read_bytes().strip()
        signed = f"link\nacknowledge\n{sequence}\n{step}".encode()
        return (
            f"/p/{sequence}.{step}.{hmac.digest(secret, signed, 'sha256')[:16].hex()}/acknowledge"
        )

    def acknowledge_code(self, id: str, link: str) -> str:
        """A sequence's code for its shifted start, which its link has, as the release made it."""
        start = int(link.split(".")[1].partition("-")[2]) / 1000 + self.shift
        hashed = blake2b(f"{id} {start:.3f}".encode(), digest_size=8).digest()
        return str(1000 + int.from_bytes(hashed) % 9000)

    def key(self, name: str) -> str:
        return f"{self.deployment.prefix}:{name}"

    def run(self, command: str, code: int = 0) -> str:
        """The output of a command that must end with this exit code."""
        with chdir(self.deployment.directory):
            ran = self.deployment.cli(*command.split())
        assert ran.returncode == code, f"{command}: {ran.stdout}{ran.stderr}"
        return ran.stdout

    def json(self, command: str, code: int = 0) -> Any:
        return json.loads(self.run(f"{command} --json", code))

    def call(self, method: str, path: str, key: str = "", **arguments: Any) -> requests.Response:
        """A request to the API. ``key`` names one of the API keys that the release gave out."""
        keys = given(self.sample.parent.name)["api_keys"]
        headers = {"Authorization": f"Bearer {keys[key]}"} if key else {}
        url = self.deployment.api_url + path
        return requests.request(method, url, headers=headers, timeout=30, **arguments)

    def execute(self, statement: str) -> list[tuple[Any, ...]]:
        """Runs SQL in the archive, without migrating it."""
        url = self.deployment.settings.archive.url
        with closing(DeadLetterStore(url)) as store, store.writing() as connection:
            result = connection.execute(text(statement))
            return [*map(tuple, result)] if result.returns_rows else []

    def compare(self, expected: dict[str, Any]) -> None:
        """Runs commands, whose output must include all that the release printed."""
        found = []
        for command, printed in expected.items():
            with chdir(self.deployment.directory):
                ran = self.deployment.cli(*command.split())
            if ran.returncode not in (0, 1, 5) or (printed is None and ran.returncode):
                found.append(f"{command}: exit code {ran.returncode}: {ran.stderr}")
            elif printed is not None:
                shown = json.loads(ran.stdout or "null")
                found += missing(under_current_keys(command, printed), shown, command)
        assert not found, "\n".join(found)

    def messages(self) -> list[dict[str, Any]]:
        return json.loads(self.read("wire.json"))

    def queue_messages(self) -> None:
        """Publishes the messages that waited, as if that had been a moment ago.

        Their delays are over. Their webhooks, and those of schedules, go to this test's sandbox.
        """
        self._redirect_schedules()
        self.publish(*map(self._redirected, self.messages()))

    def publish(self, *messages: dict[str, Any]) -> None:
        with _channel(self.deployment.vhost_url) as channel:
            channel.confirm_delivery()
            for message in messages:
                self._publish(channel, message)

    def _publish(self, channel: BlockingChannel, message: dict[str, Any]) -> None:
        delayed = message["queue"].startswith("notify.delay.")
        exchange = RETURN_EXCHANGE if delayed else message["exchange"]
        headers, properties = dict(message["headers"]), dict(message["properties"])
        # A shifted sample has recent times already, and a cancellation is compared with them.
        if "timestamp" in properties and not self.shift:
            properties["timestamp"] = int(time.time())
        if "notify-first-queued" in headers and not self.shift:
            headers["notify-first-queued"] = datetime.now(UTC).isoformat()
        channel.basic_publish(
            exchange,
            message["routing_key"],
            message["body"].encode(),
            pika.BasicProperties(headers=headers, **properties),
            mandatory=True,
        )

    def _redirected(self, message: dict[str, Any]) -> dict[str, Any]:
        """Another recipient means another digest, which the ledger has to know too."""
        moved = message | {"body": self._redirect(message["body"])}
        if moved != message and "task" in message["headers"]:
            before, after = notification_in(message), notification_in(moved)
            key = self.key(f"n:{before.id}")
            if self.redis.type(key) == "hash" and self.redis.hget(key, "d") == before.content_hash:
                self.redis.hset(key, "d", after.content_hash)
        return moved

    def _redirect_schedules(self) -> None:
        if "INTO schedules " in self.read("archive.sql").replace("public.", "").replace('"', ""):
            for (spec,) in self.execute("SELECT spec FROM schedules"):
                for old in _RECEIVER.findall(spec):
                    new = self._redirect(old)
                    self.execute(f"UPDATE schedules SET spec = replace(spec, '{old}', '{new}')")
        for key in self.redis.scan_iter(self.key("beat:[^:]*"), count=1000):
            self.redis.hset(key, "definition", self._redirect(self.redis.hget(key, "definition")))

    def _redirect(self, stored: str) -> str:
        return _RECEIVER.sub(self.deployment.sandbox.http_url, stored)

    def start_worker(self, priority: str = "normal") -> Process:
        """A worker for all channels. That for normal takes bulk too."""
        worker = self.deployment.start("worker", priority)
        self.deployment.until_logged(worker, '"event":"ready"')
        return worker

    def received(self) -> Counter[str]:
        """How often the sandbox has accepted each id."""
        return Counter(each.id for each in self.deployment.sandbox.received() if each.accepted)

    def arrived(self, id: str) -> Received:
        """The only request with this id."""
        (only,) = (each for each in self.deployment.sandbox.received() if each.id == id)
        return only

    def until_state(self, id: str, *states: str) -> None:
        def reached() -> bool:
            ran = self.deployment.cli("status", id, "--json")
            return json.loads(ran.stdout or "{}").get("state") in states

        eventually(reached, f"{id} is {' or '.join(states)}", 40)

    def work_off(self, quiet: float = 0.5) -> None:
        """Runs a worker until it has dealt with all in the normal and bulk queues.

        A queue is also empty once the worker has prefetched its messages, which a stop would give
        back. So the worker is stopped only when it has logged nothing for ``quiet`` seconds.
        """
        worker = self.start_worker()
        pairs = self.deployment.settings.queues()
        queues = [work_queue(*pair) for pair in pairs if pair[1] != "urgent"]

        def empty() -> bool:
            with _channel(self.deployment.vhost_url) as channel:
                return not any(_counts(channel, name).message_count for name in queues)

        def finished() -> bool:
            return time.time() - worker.log.stat().st_mtime > quiet and empty()

        eventually(finished, "the queues are empty")
        assert worker.stop() == 0
        # On a busy machine, a worker can be silent although it has not finished.
        if not empty():
            self.work_off(min(2 * quiet, 2))


def given(release: str) -> dict[str, Any]:
    """The keys, passwords, links and secrets that a release gave out, and the sample's times."""
    return json.loads((RELEASES / release / "given.json").read_text())


def shifted(stored: str, seconds: int) -> str:
    """Adds the seconds to every time in a text, and keeps each time's notation."""

    def later(found: re.Match[str]) -> str:
        if found[1]:
            return found[0]
        return (datetime.fromisoformat(found[0]) + timedelta(seconds=seconds)).isoformat(found[2])

    return _ISO_TIME.sub(later, _UNIX_TIME.sub(lambda found: str(int(found[0]) + seconds), stored))


def notification_in(message: dict[str, Any]) -> Notification:
    return Notification.from_dict(json.loads(message["body"])[1]["notification"])


def under_current_keys(command: str, printed: Any) -> Any:
    """Releases up to 0.9.0 printed some values twice. This keeps them under today's keys only.

    The sample of 0.10.0 also has each occurrence's ``outcome``, which that release did not print.
    """
    if isinstance(printed, list):
        return [under_current_keys(command, each) for each in printed]
    if command.startswith("schedule show") and "history" in printed:
        history = [
            {k: v for k, v in each.items() if k not in ("outcome", "count")}
            for each in printed["history"]
        ]
        printed = printed | {"history": history}
    if command.startswith("schedule show") and "definition" in printed:
        today = {k: v for k, v in printed.items() if k not in ("definition", "zone")}
        definition = dict(printed["definition"])
        if definition.get("misfire") == {"policy": "run-latest", "cap": 10}:
            del definition["misfire"]  # A default is not shown.
        return definition | today
    if command.startswith("dead show") and printed.get("replays"):
        renamed = {"seq": "number"}
        replays = [{renamed.get(k, k): v for k, v in e.items()} for e in printed["replays"]]
        return printed | {"replays": replays}
    return printed


def missing(expected: Any, found: Any, where: str) -> Iterator[str]:
    """What ``found`` lacks of ``expected``. It may have further keys, but no further items."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for key, value in expected.items():
            yield from missing(value, found.get(key), f"{where}: {key}")
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for number, pair in enumerate(zip(expected, found, strict=True)):
            yield from missing(*pair, f"{where}: {number}")
    elif expected != found:
        yield f"{where}: {expected!r} has become {found!r}"


@contextmanager
def load(
    request: pytest.FixtureRequest, release: str, database: str, *, now: float | None = None
) -> Iterator[Site]:
    """Loads a sample into a new deployment, whose queues the tests of a file share.

    Declaring and deleting a sample's queues costs more than most of its tests, so each test gets
    them emptied. A test that changes the topology calls ``load_into`` instead.
    """
    queues = _SharedQueues.of(request)
    deployment = _Undeclared(
        directory=request.getfixturevalue("tmp_path") / "deployment",
        sandbox=request.getfixturevalue("sandbox"),
        servers=request.getfixturevalue("servers"),
        vhost_url=queues.url,
        prefix=f"t{uuid4().hex[:8]}",
        cluster_url=request.getfixturevalue("cluster_url"),
    )
    with closing(deployment), load_into(deployment, request, release, database, now=now) as site:
        # Declaring has given RabbitMQ the time to route what the previous test published last.
        queues.empty(provision.wanted(deployment.settings))
        yield site


class _Undeclared(Deployment):
    """A deployment that declares no queues of its own, because it gets a sample's configuration."""

    def declare(self) -> None:
        pass


class _SharedQueues:
    """The virtual host of a test file, and the queues that its samples have declared."""

    _KEY = pytest.StashKey["_SharedQueues"]()

    def __init__(self, url: str) -> None:
        self.url = url
        self._names: dict[str, None] = {}

    @classmethod
    def of(cls, request: pytest.FixtureRequest) -> "_SharedQueues":
        file = request.node.getparent(pytest.Module)
        if cls._KEY not in file.stash:
            stack = ExitStack()
            vhost = stack.enter_context(new_vhost(request.getfixturevalue("servers")))
            file.stash[cls._KEY] = cls(vhost.url)
            stack.callback(file.stash.__delitem__, cls._KEY)
            file.addfinalizer(stack.close)
        return file.stash[cls._KEY]

    def empty(self, declared: Topology) -> None:
        """Purges until a whole round finds no message, and no consumer that could return one."""
        self._names |= dict.fromkeys(queue.name for queue in declared.queues)

        def idle() -> bool:
            found = 0
            # Messages move from the last queues of a topology to the first.
            for name in reversed(self._names):
                counts = _counts(channel, name)
                if counts.message_count:
                    channel.queue_purge(name)
                found += counts.message_count + counts.consumer_count
            return not found

        with _channel(self.url) as channel:
            eventually(idle, "the previous test's messages and consumers are gone")


@contextmanager
def _channel(url: str) -> Iterator[BlockingChannel]:
    with pika.BlockingConnection(pika.URLParameters(url)) as connection:
        yield connection.channel()


def _counts(channel: BlockingChannel, queue: str) -> pika.spec.Queue.DeclareOk:
    return channel.queue_declare(queue, passive=True).method


@contextmanager
def load_into(
    deployment: Deployment,
    request: pytest.FixtureRequest,
    release: str,
    database: str,
    *,
    now: float | None = None,
) -> Iterator[Site]:
    """``database`` names the folder with the stores' dumps. ``now`` is the moment in the sample's
    own time that becomes the present."""
    shift = 0 if now is None else int(time.time()) - int(now)
    directory, url = deployment.directory, deployment.environ["NOTIFY_REDIS_URL"]
    with closing(Redis.from_url(url, decode_responses=True)) as redis:
        site = Site(deployment, RELEASES / release / database, redis, shift)
        shutil.copytree(RELEASES / release / "files", site.files)
        shutil.copytree(RELEASES / release / "config", directory / release)
        if (keys := directory / release / "api-keys.toml").exists():
            keys.write_text(shifted(keys.read_text(), shift))
        with _archive(request, site, database) as archive_url:
            deployment.environ |= {
                "NOTIFY_CONFIG": str(directory / release),
                "NOTIFY_ARCHIVE_URL": archive_url,
                "NOTIFY_REDIS_PREFIX": deployment.prefix,
                "NOTIFY_METRICS_FIRST_PORT": "0",
                "NOTIFY_LOG_FORMAT": "json",
                "SAMPLE_FILES": str(site.files),
                "STATE_DIRECTORY": str(directory),
            }
            if (site.sample.parent / "config/secrets/encryption-key").exists():
                # The URLs of endpoints are encrypted, so they are diverted instead of rewritten.
                deployment.environ["NOTIFY_WEBHOOK_SANDBOX"] = deployment.sandbox.http_url
            deployment.settings = load_settings(environ=deployment.environ)
            site.run("queues declare")
            _fill_redis(site)
            yield site
            for process in deployment.processes:
                if process.popen.poll() is None:
                    process.kill()


@contextmanager
def _archive(request: pytest.FixtureRequest, site: Site, database: str) -> Iterator[str]:
    script = site.read("archive.sql")
    if database != "postgresql":
        path = site.deployment.directory / "sample.sqlite3"
        path.touch(0o640)
        with closing(sqlite3.connect(path)) as connection:
            connection.executescript(script)
        yield f"sqlite:///{path}"
        return
    with request.getfixturevalue("postgres").database(empty=True) as url:
        with psycopg.connect(url) as connection:
            connection.execute(script)
        yield url


def _fill_redis(site: Site) -> None:
    """Each key gets the time to live that it had when the sample was taken."""
    entries = json.loads(site.read("redis.json"))
    prefix = entries[0]["key"].partition(":")[0] + ":"
    with site.redis.pipeline() as pipe:
        for entry in entries:
            key, value = site.key(entry["key"].removeprefix(prefix)), entry["value"]
            pipe.delete(key)
            if entry["type"] == "string":
                pipe.set(key, value)
            elif entry["type"] == "hash":
                pipe.hset(key, mapping=value)
            elif entry["type"] == "set":
                pipe.sadd(key, *value)
            elif entry["type"] == "zset":
                pipe.zadd(key, {name.replace(prefix, site.key("")): value[name] for name in value})
            else:
                for id, fields in value:
                    pipe.xadd(key, fields, id)
            if "ttl_ms" in entry:
                pipe.pexpire(key, entry["ttl_ms"])
        if (binary := site.sample / "redis-binary.json").exists():
            for name, tombstones in json.loads(binary.read_text()).items():
                for hashed_id, value in tombstones.items():
                    moved = _shifted_tombstone(bytes.fromhex(value), site.shift)
                    pipe.hset(site.key(name.removeprefix(prefix)), bytes.fromhex(hashed_id), moved)
        pipe.execute()


def _shifted_tombstone(value: bytes, seconds: int) -> bytes:
    """A tombstone begins with its expiry in seconds, and its time in milliseconds."""
    expiry = int.from_bytes(value[:4]) + seconds
    finished = int.from_bytes(value[4:10]) + seconds * 1000
    return expiry.to_bytes(4) + finished.to_bytes(6) + value[10:]

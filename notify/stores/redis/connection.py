"""The connection to Redis, for everything that Notify keeps there.

``SharedRedis`` lets the threads or greenlets of a process share their round trips, and
``Replication`` waits until replicas have a write. Both build on ``open_redis``, the one place where
a client is made. Errors of redis-py leave this module as ``LedgerUnavailable``. That error is named
after the ledger, which is the state of all notifications, but is raised for any data in Redis.
"""

import os
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

import redis
from redis.backoff import NoBackoff
from redis.connection import SSLConnection, parse_url
from redis.exceptions import NoPermissionError, NoScriptError, OutOfMemoryError
from redis.retry import Retry

from notify.config.certificates import SINCE_PYTHON_313
from notify.config.file_values import composed
from notify.config.types import read_sentinel_url
from notify.errors import LedgerUnavailable
from notify.runtime.loop import Batcher, in_thread, on_loop
from notify.runtime.telemetry.rotation import Rotating
from notify.stores.redis.commands import Command as Command
from notify.stores.redis.commands import Script as Script
from notify.stores.redis.commands import Trip
from notify.stores.redis.redis_internals import (
    EncryptedMasterConnection,
    EncryptedServerConnection,
    MajoritySentinels,
    MasterConnection,
    ServerConnection,
    pipelined,
    write_without_hiredis,
)

_Commands = Sequence[Command[Any]]

# No limit in effect: any number of threads may need a connection at once.
_MAX_CONNECTIONS: Final = 2**31
_COUNT_REPLICAS_EVERY: Final = 5.0
_UNENCODABLE: Final = (UnicodeEncodeError, redis.DataError)
# The ledger's Lua scripts fail with "ledger-is-KEY" if the ledger is being moved, or is on another
# server than the process expects. KEY says where it is: "home" is the main Redis, as opposed to a
# Redis Cluster. The values are the messages for operators; see the module ``ledger.moving``.
_CLOSED: Final = {
    "moving": "the ledger is being moved; if that was interrupted, repeat notify ledger move",
    "cluster": "the ledger is on a cluster: set redis.cluster_url",
    "home": "the ledger is not on the cluster: remove redis.cluster_url, or see notify ledger move",
}


class SharedRedis:
    """A connection to Redis whose round trips are shared by many threads or greenlets.

    Commands that arrive while a round trip is under way are sent together in the next round trip
    (auto-pipelining), and commands with an equal ``Command.group`` are merged into one. For
    greenlets, a thread makes the round trip, so that the event loop is not blocked.

    It is safe after a fork. A call ends within twice ``timeout`` seconds: once for the round trip
    that is under way, and once for its own.
    """

    def __init__(self, url: str, timeout: float = 2.0, *, errors: str = "replace") -> None:
        self.client = open_redis(url, timeout, errors=errors)
        """The client of redis-py, for calls that share no round trip."""
        self.timeout = timeout
        # A forked process must neither wait for its parent's threads nor do their work.
        self._queues: dict[int, _CallQueue] = {}
        self._batches = Batcher[_PendingCall](lambda calls: in_thread(self._send_calls, calls))
        # Calls that wait for replicas are batched apart, so that a slow replica delays no others.
        self._replicated_batches = Batcher[_PendingCall](
            lambda calls: in_thread(self._send_calls, calls, waiting=True)
        )

    def execute(self, *commands: Command[Any]) -> None:
        """Executes the commands in order, in one round trip, and sets their replies.

        Raises ``LedgerUnavailable`` if Redis refuses a command that is not optional, or does not
        answer in time. After a timeout Redis may have executed the commands, or may do so later.
        """
        self._execute(commands, self._send_shared)

    def execute_alone(self, *commands: Command[Any]) -> None:
        """Like ``execute``, but in its own round trip, so that a blocking command delays nobody."""
        in_thread(self._execute, commands, lambda call: self._send_calls([call]))

    def execute_replicated(self, *commands: Command[Any]) -> None:
        """Like ``execute_alone``, for commands that end with ``WAIT``.

        Concurrent greenlets share one round trip with a single ``WAIT``.
        """
        if on_loop():
            self._execute(commands, self._replicated_batches.submit)
        else:
            self.execute_alone(*commands)

    def run(self, script: Script, keys: Sequence[str], args: Sequence[Any] = ()) -> Any:
        """Calls a script and returns its result. Raises what ``execute`` raises."""
        command: Command[Any] = script.command(keys, args)
        self.execute(command)
        return command.reply

    def close(self) -> None:
        self.client.close()

    def _execute(self, commands: _Commands, send: "Callable[[_PendingCall], object]") -> None:
        try:
            send(call := _PendingCall(commands))
            replies = call.replies()
            if NoScriptError in map(type, replies):
                _repeat_forgotten(commands, replies, send)
        except redis.RedisError as error:
            raise _unavailable(self.client, error) from error
        refusal = None
        for command, reply in zip(commands, replies, strict=True):
            if not isinstance(reply, redis.RedisError):
                command.reply = command.parse(reply)
            elif not command.optional:
                refusal = refusal or reply
        if refusal:
            raise _unavailable(self.client, refusal) from refusal

    def _send_shared(self, call: "_PendingCall") -> None:
        if on_loop():
            self._batches.submit(call)
            return
        process = os.getpid()
        queue = self._queues.get(process) or self._queues.setdefault(process, _CallQueue())
        queue.calls.append(call)
        with queue.lock:
            # The thread that held the lock before may have sent this call with its own.
            if call.result is None:
                self._send_calls([queue.calls.popleft() for _ in range(len(queue.calls))])

    def _send_calls(self, calls: "Sequence[_PendingCall]", *, waiting: bool = False) -> None:
        """Sends the calls in one round trip, and gives each call its replies or an error.

        ``waiting`` means that each call ends with ``WAIT``. Only one ``WAIT`` is then sent, at the
        end.
        """
        try:
            self._send_together(calls, waiting)
        except _UNENCODABLE as error:
            # One call cannot be encoded, so nothing was sent. The others must not fail with it.
            if len(calls) == 1:
                calls[0].result = error
            else:
                for each in calls:
                    self._send_calls([each])

    def _send_together(self, calls: "Sequence[_PendingCall]", waiting: bool) -> None:
        """Sends the calls and sets their results. Raises if a call cannot be encoded."""
        try:
            trip = Trip(
                [each.commands[:-1] if waiting else each.commands for each in calls],
                texts=any(each.texts for each in calls),
            )
            # Of the calls' ``WAIT`` commands, send the one that asks for the most replicas.
            wait = [max(each.commands[-1].args for each in calls)] if waiting else []
            replies = pipelined(self.client, [*trip.commands(), *wait])
            waited = [replies.pop()] if waiting else []
            for each, own in zip(calls, trip.distribute(replies), strict=True):
                each.result = own + waited
        except _UNENCODABLE:
            raise
        except redis.RedisError as error:
            for each in calls:
                each.result = error
        except BaseException:
            for each in calls:
                each.result = redis.ConnectionError("interrupted")
            raise


def _repeat_forgotten(
    commands: _Commands, replies: list[Any], send: "Callable[[_PendingCall], object]"
) -> None:
    """Repeats the script calls that failed with NOSCRIPT, this time with the scripts' texts.

    The new replies are written into ``replies``. Later read-only commands are repeated too, because
    they must see what the scripts write.
    """
    forgotten = {n for n, reply in enumerate(replies) if isinstance(reply, NoScriptError)}
    later = range(min(forgotten), len(commands))
    again = [n for n in later if n in forgotten or commands[n].read_only]
    send(call := _PendingCall([commands[n] for n in again], texts=True))
    for n, reply in zip(again, call.replies(), strict=True):
        replies[n] = reply


class _PendingCall:
    """One caller's commands and their result. With ``texts``, scripts are sent in full."""

    __slots__ = ("commands", "result", "texts")

    def __init__(self, commands: _Commands, *, texts: bool = False) -> None:
        self.commands = commands
        self.texts = texts
        self.result: list[Any] | BaseException | None = None

    def replies(self) -> list[Any]:
        if isinstance(self.result, BaseException):
            raise self.result
        assert self.result is not None
        return self.result


class _CallQueue:
    """The calls that wait for the next round trip. The thread that holds ``lock`` sends them."""

    def __init__(self) -> None:
        self.calls: deque[_PendingCall] = deque()
        self.lock = threading.Lock()


class Replication:
    """Executes writes, and waits until replicas have acknowledged them.

    Redis replicates asynchronously. If only the primary has a worker's claim (its exclusive right
    to send a notification), a failover loses the claim, and the notification could be sent twice.
    ``WAIT`` makes that unlikely, but not impossible (https://redis.io/docs/latest/commands/wait/).
    The ledger detects such a loss with a counter; see the module ``ledger.scripts``.

    ``wanted`` is the number of replicas to wait for. None means one if the server has any replica.
    """

    def __init__(
        self, redis: SharedRedis, wanted: int | None, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._redis = redis
        self._wanted = wanted
        self._clock = clock
        self._found: int | None = None
        self._next_count = clock()

    def execute(self, *commands: Command[Any]) -> int:
        """Executes the commands, and returns how many awaited replicas have not acknowledged."""
        awaited = self.awaited()
        if not awaited:
            self._redis.execute(*commands)
            return 0
        # WAIT counts the writes of its own connection. It gets half of the timeout, so that its
        # reply arrives before the socket times out.
        timeout_ms = int(self._redis.timeout * 500)
        wait = Command("WAIT", awaited, timeout_ms, parse=int, read_only=True)
        self._redis.execute_replicated(*commands, wait)
        return max(0, awaited - wait.reply)

    def confirm(self, prefix: str, *commands: Command[Any]) -> None:
        """Executes the commands, and raises ``LedgerUnavailable`` if a failover could undo them.

        A repeated command may find its work done and write nothing. So a key below ``prefix`` is
        written after it: a replica that has this key has all earlier writes.
        """
        marker = [Command[Any]("SET", f"{prefix}:probe", 1, "EX", 60)] if self.awaited() else []
        if self.execute(*commands, *marker):
            raise LedgerUnavailable(
                "the change was made, but did not reach the replicas in time, so a failover"
                " could undo it: repeat it",
                server="Redis",
                not_durable=True,
            )

    def awaited(self) -> int:
        """How many replicas a write waits for now."""
        if self._wanted is not None:
            return self._wanted
        # Until the first count is known, every caller asks: none may skip the wait meanwhile.
        if self._found is None or self._clock() >= self._next_count:
            self._next_count = self._clock() + _COUNT_REPLICAS_EVERY
            self._found = min(1, self.connected())
        return self._found

    def connected(self) -> int:
        """How many replicas can acknowledge a write now."""
        info = Command("INFO", "replication", parse=online_replicas, read_only=True)
        self._redis.execute(info)
        return len(info.reply)


def online_replicas(info: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Returns the entries of ``INFO`` for the replicas that have finished their initial sync.

    ``connected_slaves`` also counts clients that are still waiting for a snapshot, such as a backup
    with ``redis-cli --rdb``. These never acknowledge a write.
    """
    return [
        value
        for key, value in info.items()
        if key.startswith("slave") and isinstance(value, Mapping) and value.get("state") == "online"
    ]


def open_redis(url: str, timeout: float, *, errors: str = "replace") -> redis.Redis:
    """Returns a client that is thread-safe, safe after a fork, and connects on first use.

    Every wait for a server ends after ``timeout`` seconds. The client never retries, because a
    command whose reply was lost may have been executed, and a counter would then count twice. With
    a sentinel URL, each new connection goes to the server that is the master at that time.

    ``errors`` says what happens to bytes that are not UTF-8, as in ``bytes.decode``.
    """
    found = read_sentinel_url(url)
    options = connection_options(url, timeout, errors)
    sentinel_login = {key: options.pop(f"sentinel_{key}", None) for key in ("username", "password")}
    if found is None:
        client = _Client.from_pool(redis.ConnectionPool(**options))
    else:
        encrypted = options.pop("connection_class") is EncryptedServerConnection
        tls = {key: value for key, value in options.items() if encrypted and key.startswith("ssl_")}
        # All sentinels are asked within the time for one answer.
        sentinel_options = _socket_options(timeout / len(found.sentinels)) | sentinel_login | tls
        sentinel_options |= _login_options(url, "sentinel_password", encrypted)
        sentinels = MajoritySentinels(found.sentinels, **sentinel_options)
        for key in ("host", "port"):  # of a sentinel
            options.pop(key, None)
        managed = EncryptedMasterConnection if encrypted else MasterConnection
        master = sentinels.master_for(found.master, _Client, connection_class=managed, **options)
        master.sentinel_clients = sentinels.sentinels
        client = master
    # The C library hiredis can read such bytes as surrogates, but cannot write them back.
    if errors == "surrogateescape":
        write_without_hiredis(client)
    return client


def connection_options(url: str, timeout: float, errors: str = "replace") -> dict[str, Any]:
    """Returns the arguments of a pool of connections to the server at a URL."""
    options: dict[str, Any] = _url_options(url) | _socket_options(timeout)
    if encrypted := options.get("connection_class") is SSLConnection:
        options |= _tls_options(options)
    options |= _login_options(url, "password", encrypted)
    return options | {
        "decode_responses": True,
        "encoding_errors": errors,
        "max_connections": _MAX_CONNECTIONS,
    }


def _url_options(url: str) -> dict[str, Any]:
    found = read_sentinel_url(url)
    return dict(parse_url(found.server_url if found else url))


def _login_options(url: str, key: str, encrypted: bool) -> dict[str, Any]:
    """Returns the options that make connections follow a rotating password.

    ``key`` names the URL's option that has the password.
    """
    password = composed(lambda each: _url_options(each).get(key, ""), url)
    return {
        "connection_class": EncryptedServerConnection if encrypted else ServerConnection,
        "passwords": Rotating(password),
    }


def _socket_options(timeout: float) -> dict[str, Any]:
    return {
        "socket_timeout": timeout,
        "socket_connect_timeout": timeout,
        "retry": Retry(NoBackoff(), 0),
        # With protocol 3 redis-py no longer checks, before it uses a connection again,
        # whether an answer is left on it (``ConnectionPool.get_connection``).
        "protocol": 2,
    }


def _tls_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the URL's TLS options, completed so that every Python trusts the same certificates.

    A URL may still ask for stricter checks.
    """
    wanted = options.get("ssl_include_verify_flags") or []
    unwanted = [flag for flag in SINCE_PYTHON_313 if flag not in wanted]
    unwanted += options.get("ssl_exclude_verify_flags") or []
    found = {key: value for key, value in options.items() if key.startswith("ssl_")}
    return found | {"ssl_exclude_verify_flags": unwanted}


class _Client(redis.Redis):
    """A client whose single commands never block an event loop."""

    sentinel_clients: Sequence[redis.Redis] = ()

    def close(self) -> None:
        """Also disconnects from the sentinels, which redis-py leaves to the garbage collector."""
        super().close()
        for each in self.sentinel_clients:
            each.close()

    def execute_command(self, *args: Any, **options: Any) -> Any:
        return in_thread(super().execute_command, *args, **options)


@contextmanager
def translated(client: redis.Redis) -> Iterator[None]:
    """Turns the errors of redis-py into ``LedgerUnavailable``."""
    try:
        yield
    except redis.RedisError as error:
        raise _unavailable(client, error) from error


def _unavailable(client: redis.Redis, error: redis.RedisError) -> LedgerUnavailable:
    """Converts an error of redis-py to a ``LedgerUnavailable`` that quotes no command's values.

    The message names the kind of error. For a connection error, it also names the server and the
    operating system's reason.

    If the server refuses writes, as a demoted primary does, idle connections to it are closed, so
    that the next command finds the new primary through DNS or the sentinels.
    """
    text = str(error)
    if closed := next((each for each in _CLOSED if f"ledger-is-{each}" in text), None):
        return LedgerUnavailable(_CLOSED[closed], server="Redis")
    # When a script is refused a write, Redis 6 names the reason only in the text.
    if isinstance(error, redis.ReadOnlyError) or "READONLY" in text or "NOREPLICAS" in text:
        client.connection_pool.disconnect(inuse_connections=False)
    if isinstance(error, OutOfMemoryError) or "OOM command not allowed" in text:
        return LedgerUnavailable(OutOfMemoryError.__name__, server="Redis", out_of_memory=True)
    if isinstance(error, redis.ConnectionError) or text.startswith("Timeout connecting"):
        cause = getattr(error.__context__, "strerror", None)
        problem = f"{type(error).__name__} at {_address(client)}"
        unavailable = LedgerUnavailable(f"{problem}: {cause}" if cause else problem, server="Redis")
        # A lasting error is one that waiting will not cure.
        return unavailable.lasting_if(isinstance(error, redis.AuthenticationError))
    # A server's refusal starts with its kind (OOM, NOAUTH); the rest may quote a command with its
    # values.
    word = text.partition(" ")[0]
    is_kind = isinstance(error, redis.ResponseError) and word.isupper()
    unavailable = LedgerUnavailable(word if is_kind else type(error).__name__, server="Redis")
    return unavailable.lasting_if(isinstance(error, NoPermissionError))


def _address(client: redis.Redis) -> str:
    """Where a client connects to, without user and password."""
    if manager := getattr(client.connection_pool, "sentinel_manager", None):
        return f"the master of the sentinels {', '.join(sorted(map(_address, manager.sentinels)))}"
    options = client.get_connection_kwargs()
    host = options.get("host", "localhost")
    return f"{f'[{host}]' if ':' in host else host}:{options.get('port', 6379)}"


def eviction_policy(client: redis.Redis) -> str | None:
    """Returns the server's maxmemory-policy, or None if the server does not reveal it."""
    return _server_setting(client, "memory", "maxmemory_policy", "maxmemory-policy")


def appends(client: redis.Redis) -> bool | None:
    """Returns whether the server has an append-only file, or None if it does not reveal that."""
    found = _server_setting(client, "persistence", "aof_enabled", "appendonly")
    return None if found is None else found in ("1", "yes")


def _server_setting(client: redis.Redis, section: str, field: str, name: str) -> str | None:
    """Reads a setting from INFO, which hosted servers allow too, or else from CONFIG."""
    for read in (
        lambda: client.info(section).get(field),
        lambda: client.config_get(name).get(name),
    ):
        with suppress(redis.ResponseError):  # not allowed, renamed, or not known
            found = read()
            if found is not None:
                return str(found)
    return None

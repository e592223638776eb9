"""Clients of Redis for all that is kept there: one way to open them, and its errors as ours."""

import copy
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final

import redis
from redis.backoff import NoBackoff
from redis.connection import PythonRespSerializer, SSLConnection, parse_url
from redis.retry import Retry
from redis.sentinel import Sentinel, SentinelManagedConnection

from notify.config.certificates import SINCE_PYTHON_313
from notify.config.types import read_sentinel_url
from notify.errors import LedgerUnavailable

# Any number of threads may want one at once.
_CONNECTIONS: Final = 2**31
# Longer values are not copied together, as in redis-py.
_CUTOFF: Final = 6000


def open_redis(url: str, timeout: float, *, errors: str = "replace") -> redis.Redis:
    """A client for any number of threads, safe after a fork. It connects when it is used.

    Every wait for a server ends after ``timeout`` seconds. Nothing is repeated: a claim that was
    repeated unseen would meet itself as another's, and what is counted would be counted twice.
    With the URL of sentinels each new connection goes to whom they call the master then.

    ``errors`` is what happens to bytes that are not UTF-8, as in ``bytes.decode``.
    """
    found = read_sentinel_url(url)
    options = parse_url(found.server_url if found else url) | _bounds(timeout)
    sentinel_login = {key: options.pop(f"sentinel_{key}", None) for key in ("username", "password")}
    encrypted = options.pop("connection_class", None) is SSLConnection
    tls = _tls_options(options) if encrypted else {}
    options |= tls | {
        "decode_responses": True,
        "encoding_errors": errors,
        "max_connections": _CONNECTIONS,
    }
    if found is None:
        kind = SSLConnection if encrypted else redis.Connection
        client = redis.Redis.from_pool(redis.ConnectionPool(connection_class=kind, **options))
    else:
        # All sentinels are asked within the time for one answer.
        asking = _bounds(timeout / len(found.sentinels)) | sentinel_login | tls
        sentinels = _Sentinels(found.sentinels, sentinel_kwargs=asking | {"ssl": encrypted})
        for key in ("host", "port"):  # of a sentinel
            options.pop(key, None)
        managed = _EncryptedMasterConnection if encrypted else _MasterConnection
        client = sentinels.master_for(found.master, connection_class=managed, **options)
    if errors == "surrogateescape":
        # hiredis could read that, and not write it back.
        packer = PythonRespSerializer(_CUTOFF, client.get_encoder().encode)
        client.get_connection_kwargs()["command_packer"] = packer
    return client


def _bounds(timeout: float) -> dict[str, Any]:
    return {
        "socket_timeout": timeout,
        "socket_connect_timeout": timeout,
        "retry": Retry(NoBackoff(), 0),
        # With the third version redis-py no longer looks, before it uses a connection again,
        # whether an answer is left on it (``ConnectionPool.get_connection``).
        "protocol": 2,
    }


def _tls_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Those of the URL; the same certificates are trusted on every Python, unless it asks for
    more."""
    wanted = options.get("ssl_include_verify_flags") or []
    unwanted = [flag for flag in SINCE_PYTHON_313 if flag not in wanted]
    unwanted += options.get("ssl_exclude_verify_flags") or []
    found = {key: value for key, value in options.items() if key.startswith("ssl_")}
    return found | {"ssl_exclude_verify_flags": unwanted}


class _Sentinels(Sentinel):
    """Asked by many threads at once, which redis-py's are not made for: who answered is moved to
    the front of the list, where another thread may be doing the same, and one sentinel is there
    twice and another no more (see https://github.com/redis/redis-py/pull/4331)."""

    def discover_master(self, service_name: str) -> tuple[str, int]:
        search = copy.copy(self)
        search.sentinels = list(self.sentinels)
        address: tuple[str, int] = Sentinel.discover_master(search, service_name)
        self.sentinels = search.sentinels
        return address


class _MasterConnection(SentinelManagedConnection):
    """Ends where an answer was not waited for, as redis-py's others do: the next command would get
    it (https://github.com/redis/redis-py/pull/4292)."""

    def read_response(
        self,
        disable_decoding: Any = False,
        *,
        disconnect_on_error: bool | None = True,
        **options: Any,
    ) -> Any:
        return super().read_response(
            disable_decoding, disconnect_on_error=disconnect_on_error, **options
        )


class _EncryptedMasterConnection(_MasterConnection, SSLConnection):
    """The same over TLS."""


@contextmanager
def translated(client: redis.Redis) -> Iterator[None]:
    """Raises ``LedgerUnavailable`` for whatever Redis raises, without what it quotes."""
    try:
        yield
    except redis.RedisError as error:
        raise refused(client, error) from error


def refused(client: redis.Redis, error: redis.RedisError) -> LedgerUnavailable:
    """The error as ours, which says of what kind it was.

    A server that takes no writes any more is left: where its name leads to another by now, or the
    sentinels know another, the next command finds that one.
    """
    text = str(error)
    # Redis 6 quotes what a script was refused.
    if isinstance(error, redis.ReadOnlyError) or "READONLY" in text or "NOREPLICAS" in text:
        client.connection_pool.disconnect(inuse_connections=False)
    # A server's refusal starts with its kind (OOM, NOAUTH); the rest may quote a command with its
    # values.
    word = text.partition(" ")[0]
    is_kind = isinstance(error, redis.ResponseError) and word.isupper()
    return LedgerUnavailable(f"Redis: {word if is_kind else type(error).__name__}")

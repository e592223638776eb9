"""Fetches a snapshot of Redis with the server's own tools, checks it, and marks it as a copy."""

import ssl
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from notify.config import Settings
from notify.errors import NotifyError
from notify.maintenance.recovery.backup.tools import installed, run_tool
from notify.stores.losses.snapshots import snapshot_mark
from notify.stores.redis.connection import open_redis, translated

REDIS_SNAPSHOT: Final = "redis.rdb"
# The options of redis-cli, by the attributes of redis-py's connections.
_REDIS_OPTIONS: Final = {
    "host": "-h",
    "port": "-p",
    "path": "-s",
    "username": "--user",
    "ca_certs": "--cacert",
    "ca_path": "--cacertdir",
    "certfile": "--cert",
    "keyfile": "--key",
}
# What the checkers of Redis and Valkey say of a format that is newer than they are.
_UNKNOWN_FORMAT: Final = ("Can't handle RDB format version", "Wrong signature")


def copy_redis(settings: Settings, folder: Path) -> None:
    """Fetches a snapshot from the primary, as a replica would. Raises ``NotifyError``."""
    client = open_redis(settings.redis.url, settings.redis.timeout)
    with closing(client), translated(client):
        # This asks the sentinels, and verifies the certificate's name, which redis-cli does not.
        connection: Any = client.connection_pool.get_connection()
        server: Any = client.info("server")
    options = []
    for name, option in _REDIS_OPTIONS.items():
        if value := getattr(connection, name, None):
            options += [option, str(value)]
    if hasattr(connection, "cert_reqs"):
        options += ["--tls", "--sni", connection.host]
        options += ["--insecure"] if connection.cert_reqs == ssl.CERT_NONE else []
    login = {"REDISCLI_AUTH": connection.password} if connection.password else {}
    product = "valkey" if "valkey_version" in server else "redis"
    snapshot = folder / REDIS_SNAPSHOT
    mark = encoded_mark(settings)
    run_tool(_tools(product, "cli")[0], *options, "--rdb", str(snapshot), variables=login)
    _check(snapshot, product, server.get(f"{product}_version", ""))
    with snapshot.open("ab") as file:
        file.write(mark)


def encoded_mark(settings: Settings) -> bytes:
    """The commands to append to a snapshot, so that a Redis that is restored from it says so.

    Redis runs them if it loads the file as ``appendonly.aof``, and ignores them in a ``dump.rdb``.
    """
    with closing(open_redis(settings.redis.url, settings.redis.timeout)) as client:
        unconnected: Any = client.connection_pool.make_connection()
    mark = snapshot_mark(settings.redis.prefix, datetime.now(UTC))
    return b"".join(unconnected.pack_commands([("SELECT", unconnected.db), ("HSET", *mark)]))


def _tools(product: str, job: str) -> list[str]:
    """The installed programs for a job, those of the server's own product first."""
    products = dict.fromkeys((product, "redis", "valkey"))
    if found := [path for each in products for path in installed(f"{each}-{job}")]:
        return found
    raise NotifyError(
        f"{product}-{job} is not installed: install {product}-tools, or see --without"
    )


def _check(snapshot: Path, product: str, version: str) -> None:
    checkers = _tools(product, "check-rdb")
    for checker in checkers:
        try:
            run_tool(checker, str(snapshot))
            return
        except NotifyError as error:
            if not any(each in str(error) for each in _UNKNOWN_FORMAT):
                raise
    raise NotifyError(
        f"{checkers[0]} is too old for a snapshot of {product.title()} {version}: put"
        f" {product}-check-rdb of that version on the PATH, or see --without"
    )

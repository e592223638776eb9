"""Dumps an archive in PostgreSQL, so that a role without privileges can restore it elsewhere."""

import os
import re
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from notify.errors import ConfigError, NotifyError, StoreUnavailable
from notify.maintenance.recovery.backup.tools import installed, run_tool
from notify.stores.archive import migrations
from notify.stores.archive.database import Database
from notify.stores.archive.inventory import attached_objects, table_names

POSTGRESQL_DUMP: Final = "archive.dump"
# Where Debian, Red Hat and Alpine keep the tools of each major version, below /usr.
_FOLDERS: Final = ("lib/postgresql/*/bin", "pgsql-*/bin", "libexec/postgresql*")
_MAJOR: Final = re.compile(r"\(PostgreSQL\) (\d+)")
# Tools from this version on set transaction_timeout, which earlier servers refuse.
_NEW_PARAMETER: Final = 17
# These name roles, or need a superuser.
_LEFT_OUT: Final = ("--no-acl", "--no-comments", "--no-publications", "--no-security-labels")


def dump_postgresql(url: str, folder: Path, warn: Callable[[str], None]) -> None:
    """Dumps Notify's tables as of one instant, while others write. Raises ``NotifyError``."""
    with closing(Database(url)) as archive, archive.reading() as connection:
        if migrations.version(connection) is None:
            raise StoreUnavailable("archive.url: the database has no archive")
        schema = connection.exec_driver_sql("SELECT quote_ident(current_schema())").scalar()
        ours, others = ([f'{schema}."{e}"' for e in sorted(s)] for s in table_names(connection))
        attached = attached_objects(connection, ours)
    if attached:  # pg_dump cannot leave them out.
        warn(
            f"Notify did not create {', '.join(attached)}; to restore, see: notify runbook back-up"
        )
    if schema == "public":
        only = [f"--table={each}" for each in ours]
    else:  # Only this form creates the schema.
        only = [f"--schema={schema}", *(f"--exclude-table={each}" for each in others)]
    # Kept content must not outlive its expiry or an erasure.
    only.append(f'--exclude-table-data={schema}."kept_content"')
    dump = str(folder / POSTGRESQL_DUMP)
    run_on_postgresql("pg_dump", url, "--format=custom", f"--file={dump}", *_LEFT_OUT, *only)
    run_tool(_fitting("pg_restore", url), f"--file={os.devnull}", dump)


def run_on_postgresql(program: str, url: str, *arguments: str) -> None:
    """Runs one of PostgreSQL's tools on the database at an archive's URL."""
    parts = urlsplit(url)
    password, query, hosts = parts.password, [], []
    for pair in parts.query.split("&"):
        # For SQLAlchemy a plus sign is a space, and for libpq it is not.
        name, _, value = pair.replace("+", "%20").partition("=")
        if name == "sslpassword":
            problem = f"sslpassword would be visible in the arguments of {program}"
            raise ConfigError([f"archive.url: {problem}; move it to a service file of libpq"])
        if name == "password":
            password = value
        elif name == "host":
            hosts.append(value)
        elif name:
            query.append(f"{name}={value}")
    query += _host_lists(hosts)
    host = parts.netloc.rpartition("@")[2]
    address = f"postgresql://{parts.username or ''}@{host}{parts.path}?{'&'.join(query)}"
    login = {"PGPASSWORD": unquote(password)} if password else {}
    run_tool(
        _fitting(program, url), "--no-password", f"--dbname={address}", *arguments, variables=login
    )


def _host_lists(values: Sequence[str]) -> list[str]:
    """Converts SQLAlchemy's ``host=a:1&host=b:2`` to libpq's ``host=a,b&port=1,2``."""
    hosts, ports = [], []
    for value in map(unquote, values):
        with_port = re.fullmatch(r"([^:]*):(\d*)", value)
        hosts.append(quote(with_port[1] if with_port else value, safe=""))
        ports.append(with_port[2] if with_port else "")
    lists = {"host": hosts, "port": ports}
    return [f"{name}={','.join(each)}" for name, each in lists.items() if any(each)]


def _fitting(name: str, url: str) -> str:
    """The tool of the server's major version, or else the next one whose dumps it accepts."""
    with closing(Database(url)) as archive, archive.reading() as connection:
        server = int(connection.exec_driver_sql("SHOW server_version_num").scalar_one()) // 10_000
    versions: dict[int, str] = {}
    for path in installed(name, [each for glob in _FOLDERS for each in Path("/usr").glob(glob)]):
        with suppress(NotifyError):
            if major := _MAJOR.search(run_tool(path, "--version")):
                versions.setdefault(int(major[1]), path)
    for version, path in sorted(versions.items()):
        if version >= server and not server < _NEW_PARAMETER <= version:
            return path
    found = f"has only version {', '.join(map(str, versions))}" if versions else "is not installed"
    raise NotifyError(
        f"{name} {found}, and the server has version {server}:"
        f" install postgresql-client-{server}, or see --without"
    )

"""A private PostgreSQL server, started by the first test that asks for it.

It is as it is shipped (fsync and full-page writes on), speaks TCP and TLS on a loopback port,
wants a password, and sorts by the rules of English, not by bytes: whatever relies on another
order is found. A database is a copy of one whose tables were made once.
"""

import hashlib
import hmac
import os
import shutil
import signal
import subprocess
import tempfile
from base64 import b64encode
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from uuid import uuid4

import psycopg

from notify.local.servers import ports
from notify.local.servers.process import TetheredProcess
from notify.stores.archive import DeadLetterStore
from tests.support.waiting import eventually

USER, PASSWORD = "notify", "hunter2 /@:%ß"
QUOTED = "hunter2%20%2F%40%3A%25%C3%9F"
TEMPLATE = "template_notify"
# Who runs the server where the tests are run by root, whom it refuses.
ACCOUNT = "postgres"


def programs() -> Path:
    """The newest PostgreSQL of Debian, or the one in PATH."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"), key=_number)
    on_path = shutil.which("postgres")
    if not found and on_path is None:
        raise AssertionError("PostgreSQL is not installed; run ops/setup")
    return (found[-1] if found else Path(str(on_path))).parent


def _number(program: Path) -> int:
    name = program.parent.parent.name
    return int(name) if name.isdecimal() else 0


def as_account() -> list[str]:
    if os.geteuid() != 0:
        return []
    return ["setpriv", f"--reuid={ACCOUNT}", f"--regid={ACCOUNT}", "--init-groups", "--"]


def _run(command: list[str]) -> None:
    done = subprocess.run(command, capture_output=True, text=True, cwd="/")
    assert done.returncode == 0, done.stderr


def _cheap_verifier(password: str) -> str:
    """A SCRAM verifier with one iteration. The usual 4,096 are a third of a connection's cost."""
    salt = os.urandom(16)
    salted = hashlib.pbkdf2_hmac("sha256", password.encode(), salt, 1)
    stored = hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
    server = hmac.digest(salted, b"Server Key", "sha256")
    parts = (b64encode(each).decode() for each in (salt, stored, server))
    return "SCRAM-SHA-256$1:{}${}:{}".format(*parts)


class PostgresServer:
    """One server in a temporary directory, or in one that is ``kept`` for the next time.

    ``cheap_logins`` is for tests. A benchmark must pay for a connection as a real site does.
    """

    def __init__(self, kept: Path | None = None, *, cheap_logins: bool = False) -> None:
        self._kept = kept
        self.directory = kept or Path(tempfile.mkdtemp(prefix="notify-postgres-"))
        self.directory.mkdir(0o700, exist_ok=True)
        self.port = ports.choose(["postgres"])["postgres"]
        self._made = False
        if not self.data.exists():
            self._initialise()
        self.start()
        if cheap_logins:
            self.execute("postgres", f"ALTER ROLE {USER} PASSWORD '{_cheap_verifier(PASSWORD)}'")

    def _initialise(self) -> None:
        if os.geteuid() == 0:
            shutil.chown(self.directory, ACCOUNT, ACCOUNT)
        secret = self.directory / "password"
        secret.write_text(f"{PASSWORD}\n", encoding="utf-8")
        secret.chmod(0o644)
        options = ["--auth-host=scram-sha-256", f"--username={USER}", f"--pwfile={secret}"]
        options += ["--auth-local=trust"]  # the socket is in a private directory
        options += ["--encoding=UTF8", "--locale=C.UTF-8"]
        options += ["--locale-provider=icu", "--icu-locale=en"]
        command = [*as_account(), str(programs() / "initdb"), *options, "-D", str(self.data)]
        _run(command)
        subject = ["-subj", "/CN=localhost", "-addext", f"subjectAltName=IP:{ports.LOOPBACK}"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        made = ["openssl", "req", "-x509", *key, "-days", "2", *subject]
        _run([*as_account(), *made, "-keyout", str(self.key), "-out", str(self.certificate)])

    @property
    def key(self) -> Path:
        return self.directory / "server.key"

    @property
    def certificate(self) -> Path:
        return self.directory / "server.crt"

    @property
    def data(self) -> Path:
        return self.directory / "data"

    def start(self, *options: str) -> None:
        settings = {"port": self.port, "listen_addresses": ports.LOOPBACK, "max_connections": 60}
        settings |= {"unix_socket_directories": self.directory, "ssl": "on"}
        settings |= {"ssl_cert_file": self.certificate, "ssl_key_file": self.key}
        given = [f"--{name}={value}" for name, value in settings.items()]
        command = [*as_account(), str(programs() / "postgres"), "-D", str(self.data)]
        self._process = TetheredProcess(
            [*command, *given, *options],
            log=Path(f"{self.directory}.log"),
            cwd=Path("/"),
            env=dict(os.environ),
        )
        eventually(self._answers, "PostgreSQL answers", 60)

    def _answers(self) -> bool:
        try:
            self.execute("postgres", "SELECT 1")
        except psycopg.OperationalError:
            return False
        return True

    def stop(self) -> None:
        """At once, whoever is connected."""
        os.kill(self._process.pid, signal.SIGINT)
        self._process.stop()

    def kill(self) -> None:
        """As a crash would: the server's other processes end when they notice."""
        self._process.kill()

    def url(self, database: str, *, password: str = QUOTED) -> str:
        return f"postgresql://{USER}:{password}@{ports.LOOPBACK}:{self.port}/{database}"

    def execute(self, database: str, statement: str) -> list[tuple[object, ...]]:
        """Outside of a transaction; through the socket, which needs neither TLS nor password."""
        with psycopg.connect(
            host=str(self.directory), port=self.port, user=USER, dbname=database, autocommit=True
        ) as connection:
            cursor = connection.execute(statement)
            return list(cursor) if cursor.description else []

    @contextmanager
    def database(self, *, empty: bool = False) -> Iterator[str]:
        """The URL of a new database, with the tables of an archive unless it is to be empty."""
        self._make_template()
        name = f"t{uuid4().hex[:12]}"
        template = "template0" if empty else TEMPLATE
        self.execute("postgres", f"CREATE DATABASE {name} TEMPLATE {template} STRATEGY file_copy")
        try:
            yield self.url(name)
        finally:
            self.execute("postgres", f"DROP DATABASE {name} WITH (FORCE)")

    def _make_template(self) -> None:
        if self._made:
            return
        self.execute("postgres", f"CREATE DATABASE {TEMPLATE} TEMPLATE template0")
        with closing(DeadLetterStore(self.url(TEMPLATE))) as store:
            store.create()
        self._made = True

    def close(self) -> None:
        self.stop()
        if not self._kept:
            shutil.rmtree(self.directory)
        Path(f"{self.directory}.log").unlink()

"""The archive behind a real PgBouncer in transaction mode."""

import os
import shutil
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.parse import urlsplit

import psycopg
import pytest

from notify.batches import Batch
from notify.batches.store import BatchStore
from notify.errors import StoreUnavailable
from notify.local.servers import ports, programs
from notify.local.servers.process import TetheredProcess
from notify.stores.archive import DeadLetterFilter, DeadLetterStore, RecordStore, psycopg_internals
from notify.stores.archive.copying import copy_archive
from notify.stores.archive.database import Database, time_limit
from notify.stores.archive.records import purging
from tests.support.archive.dead_letters import NOW, dead
from tests.support.archive.postgres import ACCOUNT, PASSWORD, USER, as_account
from tests.support.archive.records import DAY, sent
from tests.support.rabbitmq.proxy import Proxy
from tests.support.waiting import eventually

# With one server connection, each client meets whatever another has left in the session.
CONFIG = """\
[databases]
* = host=127.0.0.1 port={postgres}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = scram-sha-256
auth_file = {directory}/users
pool_mode = transaction
default_pool_size = 1
"""


@pytest.fixture(scope="module")
def pgbouncer(postgres):
    """Its port."""
    program = programs.find("pgbouncer")
    assert program, "pgbouncer is not installed: run ops/setup --tests"
    port = ports.choose(["pgbouncer"])["pgbouncer"]
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        config, users, log = directory / "pgbouncer.ini", directory / "users", directory / "log"
        config.write_text(CONFIG.format(postgres=postgres.port, port=port, directory=directory))
        users.write_text(f'"{USER}" "{PASSWORD}"\n', encoding="utf-8")
        if os.geteuid() == 0:
            for path in (directory, config, users):
                shutil.chown(path, ACCOUNT)
        command = [*as_account(), str(program), str(config)]
        process = TetheredProcess(command, log=log, cwd=Path("/"), env=dict(os.environ))
        stack.callback(process.kill)
        eventually(lambda: "process up" in log.read_text(), "PgBouncer", 60)
        yield port


@pytest.fixture
def url(postgres, pgbouncer):
    """An empty database, reached through PgBouncer."""
    with postgres.database(empty=True) as direct:
        yield direct.replace(f":{urlsplit(direct).port}/", f":{pgbouncer}/")


def test_a_divided_purge_needs_one_connection(url, monkeypatch):
    monkeypatch.setattr(purging, "PURGE_BATCH", 3)
    with closing(RecordStore(url)) as records:
        records.create()
        records.add(sent(f"n-{n}") for n in range(20))
        assert records.purge(NOW + DAY, writers=2) == 20


def test_several_processes_migrate_write_and_read(url):
    def work(name):
        with closing(DeadLetterStore(url)) as store, closing(BatchStore(url)) as batches:
            store.create()
            # psycopg would prepare a statement at its sixth use.
            for number in range(8):
                store.add([dead(f"{name}-{number}")])
                batches.add(Batch(name=f"{name}-{number}", rate=1, total=1))
                with time_limit(30):
                    assert len(store.get(f"{name}-{number}")) == 1

    with ThreadPoolExecutor() as pool:
        list(pool.map(work, ["a", "b", "c"]))
    with closing(DeadLetterStore(url)) as store:
        assert len(list(store.find(DeadLetterFilter(limit=None)))) == 24


def test_it_leaves_nothing_in_the_session_for_other_clients(url):
    changed = "SELECT name FROM pg_settings WHERE source = 'session' AND name NOT IN"
    # PgBouncer itself sets these for each client.
    changed += " ('application_name', 'client_encoding', 'DateStyle', 'TimeZone')"
    left = f"""{changed}
        UNION ALL SELECT name FROM pg_prepared_statements
        UNION ALL SELECT name FROM pg_cursors WHERE is_holdable
        UNION ALL SELECT mode FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()
    """
    with closing(DeadLetterStore(url)) as store:
        store.create()
        for number in range(8):
            store.add([dead(f"n-{number}")])
        with time_limit(30):
            store.get("n-1")
        store.vacuum()
    with psycopg.connect(url, autocommit=True) as other:
        assert other.execute(left).fetchall() == []


def test_an_archive_is_copied_in_and_out(url, tmp_path):
    with ExitStack() as stack:
        urls = f"sqlite:///{tmp_path}/first", url, f"sqlite:///{tmp_path}/last"
        first, pooled, last = (stack.enter_context(closing(DeadLetterStore(each))) for each in urls)
        first.create()
        first.add([dead(f"n-{number}") for number in range(600)])
        copied = copy_archive(first, pooled, lambda *_: None)
        assert copy_archive(pooled, last, lambda *_: None) == copied
        assert copied["dead_letters"] == 600


def test_a_long_statement_may_use_the_pools_last_connection(url, monkeypatch):
    with closing(Database(url)) as database, database.reading() as connection:
        monkeypatch.setattr(psycopg_internals, "PATIENCE", 0.3)

        assert connection.exec_driver_sql("SELECT 7 FROM pg_sleep(3)").scalar() == 7


def test_the_wait_for_the_lost_reply_to_a_commit_ends(url, monkeypatch):
    """The question about the server's process is then answered by that very process."""
    with (
        Proxy(url) as proxy,
        closing(Database(proxy.url)) as database,
        pytest.raises(StoreUnavailable, match="did not answer"),
        database.writing(),
    ):
        monkeypatch.setattr(psycopg_internals, "PATIENCE", 0.5)
        proxy.forget(requests=False)

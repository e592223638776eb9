"""The archive's connections over months: passwords, silence, lifetimes, and SQLite's log."""

from contextlib import closing

import pytest

from notify.config import ArchiveSettings, Settings
from notify.config.secrets import with_passwords
from notify.core.time import lifetimes
from notify.errors import StoreUnavailable
from notify.stores.archive import psycopg_internals
from notify.stores.archive.database import Database
from tests.support.archive.postgres import PASSWORD
from tests.support.mounts import Mount
from tests.support.providers.peers import make_certificate
from tests.support.rabbitmq.proxy import Proxy


def ask(database, query="SELECT pg_backend_pid()"):
    with database.reading() as connection:
        return connection.exec_driver_sql(query).scalar()


@pytest.fixture
def proxy(postgres, monkeypatch):
    monkeypatch.setattr(psycopg_internals, "PATIENCE", 1.0)
    with Proxy(postgres.url("postgres") + "?connect_timeout=2") as running:
        yield running


def test_the_password_and_the_ca_file_are_followed(postgres, tmp_path):
    files = Mount(tmp_path, password="outdated", ca=make_certificate(tmp_path)[0].read_text())
    url = f"{postgres.url('postgres')}?sslmode=verify-full&sslrootcert={files['ca']}"
    archive = ArchiveSettings(url=url, password_file=files["password"])
    with closing(Database(with_passwords(Settings(archive=archive)).archive.url)) as database:
        with pytest.raises(StoreUnavailable, match="certificate"):
            ask(database)
        files.write(ca=postgres.certificate.read_text())
        with pytest.raises(StoreUnavailable, match="authentication failed"):
            ask(database)
        files.write(password=PASSWORD)
        assert ask(database)

        for ca in ("", "garbage", postgres.certificate.read_text()[:200]):
            files.write(password="", ca=ca)
            database.close()
            assert ask(database)


def test_a_client_certificate_outlasts_its_files(postgres, tmp_path):
    certificate, key = make_certificate(tmp_path)
    url = f"{postgres.url('postgres')}?sslmode=require&sslcert={certificate}&sslkey={key}"
    with closing(Database(url)) as database:
        for change in (key.touch, lambda: key.write_text("garbage"), key.unlink):
            change()
            database.close()
            assert ask(database)


@pytest.mark.parametrize(("lifetime", "connections"), [(300, 1), (0, 3)])
def test_a_connection_is_used_for_its_lifetime(postgres, monkeypatch, lifetime, connections):
    monkeypatch.setattr(lifetimes, "LIFETIME", lifetime)
    with closing(Database(postgres.url("postgres"))) as database:
        assert len({ask(database) for _ in range(3)}) == connections


def test_a_pooled_connection_that_has_fallen_silent_is_replaced(proxy):
    with closing(Database(proxy.url)) as database:
        before = ask(database)
        proxy.forget()

        assert ask(database) != before


@pytest.mark.parametrize("fault", [Proxy.forget, Proxy.pause])
def test_silence_within_a_transaction_ends_it(proxy, fault):
    with closing(Database(proxy.url)) as database:
        with pytest.raises(StoreUnavailable, match="did not answer") as raised, database.writing():
            fault(proxy)

        assert not raised.value.lasting
        proxy.flow()
        assert ask(database)


def test_silence_ends_although_a_second_connection_is_refused(postgres, monkeypatch):
    monkeypatch.setattr(psycopg_internals, "PATIENCE", 0.5)
    monkeypatch.setattr(psycopg_internals, "MAX_DOUBT", 1.0)
    with (
        postgres.database(empty=True) as url,
        Proxy(url) as proxy,
        closing(Database(proxy.url)) as database,
        pytest.raises(StoreUnavailable, match="did not answer"),
        database.writing(),
    ):
        name = database.url.database
        postgres.execute("postgres", f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
        proxy.forget()


def test_a_statement_may_take_as_long_as_the_server_works_on_it(proxy):
    with closing(Database(proxy.url)) as database:
        assert ask(database, "SELECT 7 FROM pg_sleep(3)") == 7


def test_sqlites_log_shrinks_again(tmp_path):
    with closing(Database(f"sqlite:///{tmp_path}/archive")) as database:
        sizes = []
        for statement in ("big AS SELECT zeroblob(60000000)", "small (a)"):
            with database.writing() as connection:
                connection.exec_driver_sql(f"CREATE TABLE {statement}")
            sizes.append((tmp_path / "archive-wal").stat().st_size)

    assert sizes[0] > 60_000_000 > sizes[1]

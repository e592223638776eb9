"""``ops/backup``, on real servers. The drill ``disaster`` recovers from what it writes."""

import fcntl
import os
import shutil
import subprocess
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from urllib.parse import urlsplit
from uuid import uuid4

import pytest
import redis
from click.testing import CliRunner
from sqlalchemy import inspect

from notify.cli.backup import backup
from notify.config import load_settings
from notify.local.processes import notify
from notify.local.servers import PrivateServers
from notify.maintenance.recovery.backup import postgresql
from notify.maintenance.recovery.backup.postgresql import POSTGRESQL_DUMP, dump_postgresql
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from notify.stores.archive.schema import METADATA
from notify.stores.backups import BackupTime
from notify.stores.losses.snapshots import snapshot_mark
from tests.support.archive.dead_letters import dead
from tests.support.archive.postgres import programs
from tests.support.manual import ROOT, RUNBOOKS, commands
from tests.support.providers.peers import make_certificate
from tests.support.redis.sentinels import Watched

pytestmark = pytest.mark.redis
on_postgresql = pytest.mark.parametrize("archive_url", ["postgresql"], indirect=True)
on_sqlite = pytest.mark.parametrize("archive_url", ["sqlite"], indirect=True)


@pytest.fixture(autouse=True)
def store(archive_url, redis_url, tmp_path, monkeypatch):
    """A site in the current directory, whose folder ``bin`` comes first in PATH."""
    monkeypatch.chdir(tmp_path)
    shutil.copytree(ROOT / "config", "config", ignore=shutil.ignore_patterns("secrets"))
    for folder in ("bin", "config/secrets"):
        Path(folder).mkdir()
    for name, value in {
        "NOTIFY_CONFIG": "config",
        "NOTIFY_ARCHIVE_URL": archive_url,
        "NOTIFY_REDIS_URL": redis_url,
        "NOTIFY_REDIS_PREFIX": uuid4().hex,
        "STATE_DIRECTORY": str(tmp_path),
        "PATH": f"{tmp_path}/bin:{programs()}:{os.environ['PATH']}",
    }.items():
        monkeypatch.setenv(name, value)
    with closing(redis.Redis.from_url(redis_url)) as client:
        client.config_set("repl-diskless-sync-delay", 0)
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.add([dead(f"n-{n}") for n in range(6)])
        yield opened


def back_up(*options, code=0):
    done = CliRunner().invoke(backup, ["backups", *options])
    assert done.exit_code == code, done.output
    return done.output


def after(program, line):
    """Makes a shell run ``line`` after each use of the program."""
    script = Path("bin", program)
    script.write_text(
        f'#!/bin/bash -e\n{shutil.which(program)} "$@"\n[ "$1" = --version ] || {line}\n'
    )
    script.chmod(0o755)


def restore_by_the_runbook(url):
    runbook = commands(RUNBOOKS / "restore-from-backup.md")
    (line,) = (each.line for each in runbook if each.words[0] == "pg_restore")
    line = line.replace("postgresql://notify@db.example/notify", url)
    subprocess.run(line.replace("/var/backups/notify", "backups").split(), check=True)


def contents(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


@on_sqlite
def test_the_script_writes_private_files_while_others_write(store):
    add = "schedule", "add", "rent", "sms", "+491701234567", "--body", "Pay", "--every", "24h"
    subprocess.run(notify(*add), check=True)
    with store.writing() as connection:
        connection.exec_driver_sql("UPDATE dead_letters SET count = 2")
        subprocess.run([ROOT / "ops/backup", "backups", "--keys", "keys"], check=True, umask=0)
    written = [*Path().glob("backups/**/*"), *Path().glob("keys/*"), Path("backups"), Path("keys")]
    assert {each.stat().st_mode & 0o777 for each in written} == {0o600, 0o700}
    checked = subprocess.check_output(["sha256sum", "-c", "SHA256SUMS"], cwd="backups/latest")
    assert checked.count(b": OK") == 4
    assert '"rent"' in Path("backups/latest/schedules.jsonl").read_text()
    with closing(DeadLetterStore("sqlite:///backups/latest/archive.sqlite3")) as copy:
        found = copy.find(DeadLetterFilter(oldest=True))
    assert [(row.letter.id, row.count) for row in found] == [(f"n-{n}", 1) for n in range(6)]


@on_postgresql
def test_postgresql_is_dumped_after_redis_and_restored_by_the_runbook(store, postgres, redis_url):
    for program in ("redis-cli", "pg_dump"):
        after(program, f'echo {program} "$@" >>calls')
    back_up()
    calls = Path("calls").read_text()
    assert [line.split()[0] for line in calls.splitlines()] == ["redis-cli", "pg_dump"]
    assert "hunter2" not in calls
    assert (urlsplit(redis_url).password or "hunter2") not in calls
    with postgres.database(empty=True) as empty:
        restore_by_the_runbook(empty)
        with closing(DeadLetterStore(empty)) as copy:
            copy.check()
            assert copy.find(DeadLetterFilter()) == store.find(DeadLetterFilter())


@on_sqlite
def test_the_snapshot_comes_from_the_sentinels_primary_over_tls(tmp_path, monkeypatch):
    with Watched(tmp_path / "redis", make_certificate(tmp_path, "IP:127.0.0.1", 2)) as watched:
        with closing(watched.client(watched.master())) as primary:
            primary.set("only-here", 1)
        monkeypatch.setenv("NOTIFY_REDIS_URL", watched.url)
        back_up()
    assert b"only-here" in Path("backups/latest/redis.rdb").read_bytes()


@on_sqlite
def test_keys_go_only_to_their_own_directory_wherever_they_are_configured(tmp_path, monkeypatch):
    names = ("current", "outside", "variable", "unit", "retired", "commented")
    keys = {name: uuid4().hex for name in names}
    files = {
        "config/secrets/main": f"{keys['current']}\n",
        "config/notes.txt": f"kept\nthe key is {keys['current']}\n",
        "config/secrets/encryption-key-2": keys["retired"],
        "config/secrets/of-the-api": keys["unit"],
        "config/secrets/other": "kept",
        "outside": keys["outside"],
        "api.env": 'NOTIFY_ENCRYPTION_KEY_FILE="of-the-api"\n'
        f"# NOTIFY_ENCRYPTION_KEY={keys['commented']}\nOTHER=kept\n",
    }
    for name, text in files.items():
        Path(name).write_text(text)
    Path("config/link").symlink_to("../outside")
    monkeypatch.setenv("OLD_KEY", keys["variable"])
    with Path("config/notify.toml").open("a") as main:
        main.write('[encryption]\nkey_file = "main"\n')
        main.write(f'previous_key_files = ["{tmp_path}/outside", "env:OLD_KEY"]\n')

    assert "keys were not backed up" in back_up("--variables", "api.env")
    assert "warning" not in back_up("--variables", "api.env", "--keys", "keys")
    for folder, wanted in (("backups", ()), ("keys", names)):
        written = b"".join(contents(folder).values())
        assert tuple(name for name, key in keys.items() if key.encode() in written) == wanted

    def unpack(file):
        subprocess.run(["tar", "-xf", file, "-C", "bin"], check=True)
        paths = {name: Path(f"bin{tmp_path}", name) for name in files}
        return {name: path.read_text() for name, path in paths.items() if path.exists()}

    assert ["kept" in text for text in unpack("backups/latest/files.tar").values()] == [True] * 3
    assert unpack("keys/latest.tar") == files
    Path("config/secrets/main").write_text(uuid4().hex)
    back_up("--keys", "keys")
    assert len([*Path("keys").glob("keys-*.tar")]) == 2


@on_sqlite
@pytest.mark.parametrize("keys", ["backups", "backups/keys", "config/keys", "."])
def test_the_keys_directory_must_be_separate(keys):
    assert "must be outside the directory of" in back_up("--keys", keys, code=2)
    assert not Path("backups").exists()


def test_a_failed_run_leaves_the_earlier_backup(archive_url, monkeypatch):
    back_up()
    before = contents("backups"), Path("backups/latest").readlink()
    with Path("backups/.lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "another backup is running" in back_up("--keep", "1", code=1)
    if archive_url.startswith("sqlite"):
        monkeypatch.setenv("NOTIFY_ARCHIVE_URL", "sqlite:///mistyped")
        assert "mistyped: cannot be copied" in back_up("--keep", "1", code=4)
    else:
        after("pg_dump", "truncate --size=-100 backups/.unfinished/archive.dump")
        assert "pg_restore failed" in back_up("--keep", "1", code=1)
    after("redis-cli", "truncate --size=-10 backups/.unfinished/redis.rdb")
    assert "redis-check-rdb failed" in back_up("--keep", "1", code=1)
    assert (contents("backups"), Path("backups/latest").readlink()) == before


@on_sqlite
def test_only_its_own_oldest_folders_are_deleted():
    Path("backups/mine").mkdir(parents=True)
    said = [back_up("--keep", "2", "--without", "redis", "--without", "archive") for _ in range(3)]
    names = [Path(each.partition(":")[0]).name for each in said]
    assert sorted(e.name for e in Path("backups").glob("[!.]*")) == [*names[1:], "latest", "mine"]
    assert said[2].endswith(": SHA256SUMS, files.tar, schedules.jsonl\n")


def pretend(program, script):
    Path("bin", program).write_text(f"#!/bin/bash\n{script}\n")
    Path("bin", program).chmod(0o755)


@on_postgresql
@pytest.mark.parametrize("schema", ["public", '"Our own"'])
def test_a_plain_role_restores_it_whatever_else_the_database_has(postgres, monkeypatch, schema):
    owner, reader = (f"r{uuid4().hex}" for _ in range(2))
    postgres.execute("postgres", f"CREATE ROLE {owner} LOGIN PASSWORD 'a'; CREATE ROLE {reader}")
    postgres.execute("postgres", f"ALTER ROLE {owner} SET search_path = {schema}")

    def handed_over(url):
        postgres.execute("postgres", f"ALTER DATABASE {Path(url).name} OWNER TO {owner}")
        return f"postgresql://{owner}:a@{url.rpartition('@')[2]}"

    with postgres.database(empty=True) as url, closing(DeadLetterStore(handed_over(url))) as old:
        postgres.execute(
            Path(url).name, f"CREATE SCHEMA IF NOT EXISTS {schema} AUTHORIZATION {owner}"
        )
        old.create()
        old.add([dead("old")])
        with old.reading() as connection:
            tables = {*inspect(connection).get_table_names()}
        postgres.execute(
            Path(url).name,
            f"""SET search_path = {schema};
            CREATE EXTENSION pg_stat_statements;
            CREATE TABLE unreadable (n int);
            CREATE VIEW report AS SELECT query FROM pg_stat_statements;
            CREATE PUBLICATION changes FOR TABLE dead_letters;
            GRANT SELECT ON ALL TABLES IN SCHEMA {schema} TO {reader}""",
        )
        monkeypatch.setenv("NOTIFY_ARCHIVE_URL", handed_over(url))
        assert "did not create" not in back_up()
    postgres.execute("postgres", f"DROP ROLE {reader}")

    with postgres.database(empty=True) as url, closing(DeadLetterStore(handed_over(url))) as new:
        restore_by_the_runbook(handed_over(url))
        with new.reading() as connection:
            assert {*inspect(connection).get_table_names()} == tables
        new.add([dead("new")])
        assert {each.letter.id for each in new.find(DeadLetterFilter())} == {"old", "new"}


@on_postgresql
def test_it_warns_of_additions_that_it_cannot_leave_out(postgres, archive_url):
    postgres.execute(
        Path(archive_url).name,
        """CREATE EXTENSION pg_trgm; CREATE INDEX fuzzy ON meta USING gin (name gin_trgm_ops);
        CREATE POLICY few ON meta USING (true)""",
    )
    assert "did not create index fuzzy, policy few;" in back_up()


@on_postgresql
def test_postgresqls_tools_are_those_of_the_servers_version(monkeypatch):
    for program in ("pg_dump", "pg_restore"):
        pretend(program, '[ "$1" = --version ] && echo "$0 (PostgreSQL) 99.1"')
    back_up()
    pretend("pg_dump", 'echo "$0 (PostgreSQL) 11.1"')
    monkeypatch.setenv("PATH", "bin")
    monkeypatch.setattr(postgresql, "_FOLDERS", ())
    said = back_up("--without", "redis", code=1)
    assert "has only version 11" in said and "install postgresql-client-" in said


@on_sqlite
def test_a_checker_that_is_too_old_is_passed_over_or_named():
    pretend("redis-check-rdb", 'echo "Can\'t handle RDB format version 13"; exit 1')
    back_up()
    after("redis-cli", "printf REDIS9999 | dd conv=notrunc of=backups/.unfinished/redis.rdb")
    assert "check-rdb is too old for a snapshot of" in back_up(code=1)


@on_sqlite
@pytest.mark.parametrize("database", [0, 3])
def test_only_the_snapshot_is_marked(tmp_path, monkeypatch, database):
    key, field, _ = snapshot_mark(os.environ["NOTIFY_REDIS_PREFIX"], datetime.now(UTC))
    private = PrivateServers(tmp_path / "servers", rabbitmq=False)
    with private as servers:
        url = urlsplit(servers.redis_url)._replace(path=f"/{database}").geturl()
        monkeypatch.setenv("NOTIFY_REDIS_URL", url)
        with closing(redis.Redis.from_url(url)) as client:
            client.config_set("repl-diskless-sync-delay", 0)
            client.set("kept", 1)
            back_up()
            assert not client.hexists(key, field)
        marked = Path("backups/latest/redis.rdb").read_bytes()
        printed = CliRunner().invoke(backup, ["--print-mark"]).stdout_bytes
        for content in (marked, marked.rpartition(b"*2\r\n$6\r\nSELECT")[0] + printed):
            Path("snapshot").write_bytes(content)
            private.replace_redis(Path("snapshot"))
            with closing(redis.Redis.from_url(url)) as client:
                assert client.exists("kept") and client.hexists(key, field)


@pytest.mark.parametrize("loss", ["emptied", "new", "new and in use", "after a backup by 0.5"])
def test_an_archive_that_lost_its_content_displaces_no_backup(store, monkeypatch, loss):
    with store.writing() as connection:
        connection.exec_driver_sql("INSERT INTO meta VALUES ('identity', 7) ON CONFLICT DO NOTHING")
    back_up()
    monkeypatch.setattr(
        "notify.maintenance.recovery.backup.taking.state_directory", lambda _: Path("state")
    )
    assert (check_archive(), check_archive("backups")) == (0, 2)
    if loss == "after a backup by 0.5":
        Path("backups/.archive.json").unlink()
        with Stores(load_settings()) as stores:
            stores.change_sync.store_records_checkpoint(100)
    before = contents("backups")
    if loss == "emptied":
        with store.writing() as connection:
            for table in reversed(METADATA.sorted_tables):
                if table.name != "meta":
                    connection.execute(table.delete())
    else:
        monkeypatch.setenv("NOTIFY_ARCHIVE_URL", "sqlite:///new")
        with closing(DeadLetterStore("sqlite:///new")) as new:
            new.create()
            new.add([dead(f"new-{n}") for n in range(20 if loss == "new and in use" else 0)])
    for _ in range(2):
        assert "the earlier backups stay" in back_up("--keep", "1", code=1)
    assert contents("backups") == before
    back_up("--new-archive")
    back_up()
    assert [check_archive(), check_archive("--new-archive"), check_archive()] == [1, 0, 0]


def check_archive(*options):
    return CliRunner().invoke(backup, ["--check-archive", *options]).exit_code


@on_sqlite
def test_the_age_counts_from_the_last_success_or_the_first_attempt():
    with Stores(load_settings()) as stores:
        prefix = stores.settings.redis.prefix
        last = BackupTime(stores.redis, prefix=prefix)
        assert last.read() == 0
        pretend("redis-cli", "exit 1")
        back_up(code=1)
        assert last.read() > 1
        stores.redis.client.set(f"{prefix}:backed-up", 1)
        back_up(code=1)
        assert last.read() == 1
        back_up("--without", "redis")
        assert last.read() > 1
        back_up("--without", "redis", "--no-alert")
        assert last.read() == 0


@pytest.mark.parametrize("archive_url", ["postgresql"], indirect=True)
@pytest.mark.parametrize(
    "hosts",
    [
        "host={host}:{port}",
        "host={closed}:1&host={host}:{port}",
        "host={host}%3A{port}&host={closed}",
        "host={closed},{host}&port=1,{port}",
    ],
)
def test_postgresql_is_dumped_with_each_form_of_several_hosts(archive_url, tmp_path, hosts):
    url = urlsplit(archive_url)
    query = hosts.format(host=url.hostname, port=url.port, closed=tmp_path.parent)
    login = url.netloc.rpartition("@")[0]
    dump_postgresql(f"postgresql://{login}@{url.path}?{query}&{url.query}", tmp_path, pytest.fail)
    assert (tmp_path / POSTGRESQL_DUMP).read_bytes().startswith(b"PGDMP")

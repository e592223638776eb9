"""Stores that a test backs up and restores, and whose archiver and beat it steps by hand."""

import json
import shlex
import sqlite3
import subprocess
from contextlib import closing
from uuid import uuid4

import pytest

from notify import People
from notify.archiver.changes import ChangeKeeper, Copier, record_checkpoint
from notify.config import load_settings
from notify.config.platform import sqlite_file
from notify.schedules.store import Schedules
from notify.stores import Stores
from notify.stores.archive.schema import ACTIONS, METADATA
from tests.support.archive.postgres import programs
from tests.support.cli.running import _runner as runner


@pytest.fixture
def site(deployment, archive_url, monkeypatch, capsys):
    environ = deployment.environ | {"NOTIFY_ARCHIVE_URL": archive_url}
    for name, value in environ.items():
        monkeypatch.setenv(name, value)
    with BackedUpSite(load_settings(environ["NOTIFY_CONFIG"], environ)) as opened:
        opened.ledger.probe()
        opened.run, opened.shop = runner(capsys), People.on(opened, by="shop")
        opened.prefix = opened.settings.redis.prefix
        yield opened
        opened.restore_redis({})


@pytest.fixture
def schedules(site):
    with Schedules(site.settings) as opened:
        yield opened


class BackedUpSite(Stores):
    def cli(self, line):
        ran = self.run(*shlex.split(line))
        assert ran.code == 0, ran.err
        return ran.out + ran.err

    def archive(self):
        """Does what an archiver does at its start."""
        keeper = ChangeKeeper(self.change_sync, self.database, archiver=True)
        copier = Copier(self.change_sync, self.database)
        keeper.catch_up()
        while copier.step():
            keeper.catch_up()
        record_checkpoint(self.change_sync, self.database)

    def repairs(self, *, apply):
        """Runs the command. The ledger's results have tests of their own."""
        ran = self.run("recover", "--json", *(["--yes"] if apply else []))
        assert ran.code == 0, ran.err
        found = sorted((each["subject"], each["action"]) for each in json.loads(ran.out)["repairs"])
        return [each for each in found if each[1] not in ("will_send", "restore_result")]

    def recover(self):
        """Returns the action for each subject. A dry run predicts it, and a repeat does nothing."""
        before = self._contents()
        predicted = self.repairs(apply=False)
        assert self._contents() == before
        assert self.repairs(apply=True) == predicted
        after = self._contents()
        assert predicted or after == before
        assert self.repairs(apply=True) == []
        assert self._contents() == after
        return dict(predicted)

    def _contents(self):
        """All keys and rows, except the audit log, which notes the command itself."""
        found = {key: value for key, (_, value) in self.snapshot().items()}
        client = self.redis.client  # A large hash is dumped in no fixed order.
        found |= {key: client.hgetall(key) for key in found if client.type(key) == "hash"}
        with self.database.reading() as connection:
            tables = {*METADATA.sorted_tables} - {ACTIONS}
            return found | {each.name: {*connection.execute(each.select())} for each in tables}

    def snapshot(self):
        client = self.redis.client
        keys = client.scan_iter(f"{self.prefix}:*", 10_000)
        return {key: (max(0, client.pttl(key)), client.dump(key)) for key in keys}

    def restore_redis(self, snapshot):
        for key in self.snapshot():
            self.redis.client.delete(key)
        for key, stored in snapshot.items():
            self.redis.client.restore(key, *stored)

    def dump(self):
        if file := sqlite_file(self.settings.archive.url):
            copy = f"{file}.{uuid4().hex}.dump"
            with closing(sqlite3.connect(file)) as live:
                live.execute("VACUUM INTO ?", [copy])
            return copy
        return self._postgresql("pg_dump", "--format=custom")

    def restore_archive(self, dump):
        if file := sqlite_file(self.settings.archive.url):
            with closing(sqlite3.connect(dump)) as copy, closing(sqlite3.connect(file)) as live:
                copy.backup(live)
        else:
            self._postgresql("pg_restore", "--clean", "--single-transaction", input=dump)

    def _postgresql(self, program, *options, input=None):
        command = [programs() / program, *options, "--dbname", self.settings.archive.url]
        return subprocess.run(command, input=input, capture_output=True, check=True).stdout

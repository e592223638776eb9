"""A site with every kind of notification, whose queues and whose keys in Redis a test can lose."""

import json
from contextlib import closing
from datetime import UTC, datetime

import pytest

from notify.core.storage.archive_meta import COUNTED, LAST_CHANGE, LAST_RECORD
from notify.stores import provision
from notify.stores.archive.meta import read_meta
from notify.stores.archive.records.results import has_unjudged
from notify.stores.broker.topology import work_queue
from notify.stores.losses.snapshots import snapshot_mark
from tests.support.rabbitmq.topology import Rabbit
from tests.support.waiting import eventually
from tests.support.workflows.kind_rows import kinds_site


@pytest.fixture(scope="module")
def running_site(tmp_path_factory, servers):
    with kinds_site(tmp_path_factory.mktemp("losses"), servers) as site:
        site.archiver = site.deployment.archiver()
        yield site


@pytest.fixture
def site(running_site):
    """Its API and its archiver run. A test starts its own workers, and finds no earlier backlog."""
    with closing(Losses(running_site)) as running_site.losses:
        yield running_site


def until_counted(stores):
    """Waits until the archiver has judged the results, and its counter covers the archive."""

    def is_counted():
        meta = read_meta(stores.database)
        total = meta[LAST_CHANGE] + meta[LAST_RECORD]
        return not has_unjudged(meta) and meta.get(COUNTED, 0) == total

    eventually(is_counted, "the archiver's counter")


class Losses:
    def __init__(self, site):
        self.site, self.deployment = site, site.deployment
        self.queues = [each.name for each in provision.wanted(site.settings).queues]

    def close(self):
        resumed = [id for id, done in self.lose_and_recover().items() if done == "republish_digest"]
        for id in resumed:
            assert self.deployment.cli("cancel", id, "--yes").returncode == 0
        if resumed:
            self.lose_and_recover()

    def stop_workers(self):
        for each in self.deployment.processes:
            if each.log.name.startswith("worker") and each.popen.poll() is None:
                each.stop()

    def channel(self):
        return Rabbit(self.deployment.vhost_url).channel()

    def recreate(self, *queues):
        """Deletes queues, and returns what declaring them prints as warnings."""
        self.stop_workers()
        with self.channel() as channel:
            for name in queues:
                channel.queue_delete(name)
        declared = self.deployment.cli("queues", "declare")
        assert declared.returncode == 0, declared.stderr
        return declared.stderr

    def purge(self):
        """Loses every message without leaving any evidence."""
        self.stop_workers()
        with self.channel() as channel:
            for name in self.queues * 2:
                channel.queue_purge(name)

    def lose_and_recover(self, *options):
        self.purge()
        return self.recover("--lost-before", "now", "--yes", *options)

    def recover(self, *options):
        """Returns the action for each subject."""
        done = self.deployment.cli("recover", "--json", *options)
        assert done.returncode == 0, done.stderr
        self.report = json.loads(done.stdout)
        return {each["subject"]: each["action"] for each in self.report["repairs"]}

    def drain(self, *channels):
        """Waits until the running workers have dealt with all that is queued, and stops them."""
        for name in channels * 2:
            self.deployment.until_depth(work_queue(name, "normal"), 0)
        self.stop_workers()

    def snapshot(self):
        """Every key that lasts, with its value, on each of the ledger's servers."""
        stores, partitions = self.site.stores, self.site.ledger.partitions
        eventually(lambda: not len(stores.stream) and not len(stores.changes), "the archiver")
        if self.site.archiver.popen.poll() is None:
            until_counted(stores)

        def dump(server):
            keys = server.client.scan_iter(f"{self.deployment.prefix}:*", 1000)
            lasting = (each for each in keys if not 0 <= server.client.ttl(each) <= 600)
            return {each: server.client.dump(each) for each in lasting}

        places = {partitions.home, *(own[0] for own in partitions.by_shard().values())}
        return {each: partitions.on_server(each, dump) for each in places}

    def contents(self):
        """Like ``snapshot``, for comparisons: a large hash is dumped in no fixed order."""
        found = {}
        for place, dumps in self.snapshot().items():
            client = self.site.ledger.partitions.on_server(place, lambda server: server.client)
            found |= dumps | {k: client.hgetall(k) for k in dumps if client.type(k) == "hash"}
        return found

    def restore(self, snapshot, *, marked=True):
        """Unless it is ``marked``, the archiver restores the results."""
        self.stop_workers()
        for place, present in self.snapshot().items():

            def replace(server, place=place, present=present):
                for key in present:
                    server.client.delete(key)
                for key, value in snapshot.get(place, {}).items():
                    server.client.restore(key, 86_400_000, value, replace=True)

            self.site.archiver.kill()
            self.site.ledger.partitions.on_server(place, replace)
        if marked:
            mark = snapshot_mark(self.deployment.prefix, datetime.now(UTC))
            self.site.stores.redis.client.hset(*mark)
        self.site.archiver = self.deployment.archiver()

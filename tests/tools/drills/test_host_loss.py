"""Losing a whole host. These tests need root, and a machine that does little else."""

import json
import subprocess
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from notify.errors import StoreUnavailable
from notify.local.processes import notify
from notify.local.servers.cluster import ARCHIVE_URL, FIRST_HOST, HOSTS, ClusterPrograms
from notify.local.servers.network import PrivateNetwork
from notify.local.servers.private import lock_directory
from notify.local.servers.process import ServerProcess
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.records.writing import lock_records
from tests.support.waiting import eventually


@pytest.mark.drill
@pytest.mark.promise
@pytest.mark.timeout(1200)
def test_nothing_is_lost_when_one_host_is_killed_and_another_is_cut_off(tmp_path: Path) -> None:
    command = notify("drill", "host-loss", "--json", "--data", str(tmp_path))
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr + done.stdout

    facts = json.loads(done.stdout)
    tally, (killed, cut) = facts["account"], facts["hosts"]
    assert tally["published"] == facts["count"] > 1000
    assert (tally["lost"], facts["wrong ids"]) == (0, {})
    assert tally["unknown"] <= tally["in flight at the faults"]
    assert (killed["fault"], cut["fault"]) == ("host-kill", "host-cut")
    assert killed["host"] != cut["host"]
    # No failover takes less than the three seconds for which the sentinels wait.
    assert 3 < killed["urgent"] <= 30 < killed["away"]
    assert 3 < cut["urgent"] <= 90 < cut["away"]


@pytest.mark.drill
def test_a_host_that_dies_with_the_archives_lock_does_not_keep_it(tmp_path):
    address = HOSTS[FIRST_HOST]
    with ExitStack() as stack:
        network = stack.enter_context(PrivateNetwork([address]))
        lock = stack.enter_context(lock_directory(tmp_path))
        postgres = ServerProcess(ClusterPrograms(tmp_path / "hosts").postgres(), lock)
        stack.callback(postgres.stop, kill=True)
        postgres.start()
        postgres.wait_until_ready()
        survivor = stack.enter_context(closing(DeadLetterStore(ARCHIVE_URL)))
        survivor.create()

        network.plug_in(address, FIRST_HOST)
        with network.on_host(address):
            victim = stack.enter_context(closing(DeadLetterStore(ARCHIVE_URL)))
            stack.enter_context(suppress(StoreUnavailable))
            transaction = stack.enter_context(victim.writing())
            stack.callback(transaction.invalidate)
            lock_records(transaction)
        network.unplug(address)

        def can_write():
            with suppress(StoreUnavailable), survivor.writing() as connection:
                lock_records(connection)
                return True
            return False

        assert not can_write()
        eventually(can_write, "the lock")

"""What all of Notify takes of a host while there is nothing to do."""

from collections.abc import Callable

import pytest

from benching.meters import family, proportional_mb
from notify.config import PROCESSES
from tests.support.deployment import Deployment
from tests.support.monitoring.scrapes import samples, until_shown, value
from tests.support.ports import first_of, port_of
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

MOST_PROCESSES, MOST_MB = 6, 350
# The API, with the console, comes on top of that.
MOST_API_MB = 110
READY = '"event":"ready"'
UNITS = {
    "worker urgent": READY,
    "worker normal": READY,
    "archiver": "archiver consuming",
    "beat": READY,
    "exporter": READY,
}
BEATEN = "notify_heartbeat_last_success_timestamp_seconds"


@pytest.mark.drill
@pytest.mark.latency
def test_a_small_host_is_enough(deploy: Callable[..., Deployment]) -> None:
    first = first_of(len(PROCESSES))
    deployment = deploy(metrics=f'{first}\nlook_every = "0.5s"\nheartbeat_every = "2s"')
    deployment.fork = False
    for unit, text in UNITS.items():
        deployment.until_logged(deployment.start(*unit.split()), text, 60)
    api = deployment.api(console=True).popen.pid
    exporter = port_of(first, "exporter")
    until_shown(exporter)

    def beaten() -> bool:
        """Each process has done what it does."""
        found = samples(exporter)
        queues = deployment.settings.queues()
        return all(value(found, BEATEN, channel=c, priority=p) for c, p in queues)

    eventually(beaten, "a heartbeat through every queue", 60)
    processes = family(process.popen.pid for process in deployment.processes)
    assert len(processes) <= MOST_PROCESSES
    taken = [round(proportional_mb([pid])) for pid in processes if pid != api]
    assert sum(taken) <= MOST_MB, taken
    assert proportional_mb([api]) <= MOST_API_MB

"""Starts sending a file, and waits for the result."""

from contextlib import closing

from notify.batches.batch import Batch
from notify.batches.store import BatchStore
from notify.stores.broker.topology import work_queue
from tests.support.deployment import Deployment, Process
from tests.support.waiting import eventually


def stored(deployment: Deployment, name: str) -> Batch | None:
    with closing(BatchStore(deployment.settings.archive.url)) as batches:
        batches.create()
        return batches.find(name)


def sent(deployment: Deployment, name: str) -> int:
    batch = stored(deployment, name)
    return batch.sent if batch else 0


def started(deployment: Deployment, *arguments: str) -> Process:
    log = deployment.directory / f"batch-{len(deployment.processes)}.log"
    process = Process(arguments, deployment.environ, log)
    deployment.processes.append(process)
    return process


BULK = work_queue("sms", "bulk")


def until_sent(
    deployment: Deployment, process: Process, name: str, count: int, seconds: float = 60.0
) -> None:
    def there() -> bool:
        assert process.popen.poll() is None, process.text()
        return sent(deployment, name) >= count

    eventually(there, f"{count} rows of {name}", seconds)

"""A worker whose Redis has sentinels, while the master is lost under load."""

import re
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from threading import Event, Thread

import pytest

from notify.client import Client
from notify.errors import LedgerUnavailable
from notify.local.servers import Servers
from tests.support.deployment import Deployment, sms
from tests.support.plugins.budgets import check_budget
from tests.support.redis.sentinels import Watched
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]

# A worker that sends nothing for longer than this has not gone on by itself.
WITHIN = 30.0


@pytest.fixture
def watched(tmp_path: Path) -> Iterator[Watched]:
    with Watched(tmp_path / "watched") as running:
        yield running


@pytest.fixture
def servers(servers: Servers, watched: Watched) -> Servers:
    """Whatever opens Redis asks the sentinels."""
    return replace(servers, redis_url=watched.url)


class Load:
    """Publishes some notifications a second while entered; ``ids`` are those it published."""

    def __init__(self, deployment: Deployment) -> None:
        self._deployment = deployment
        self._over = Event()
        self._thread = Thread(target=self._publish)
        self.ids: set[str] = set()

    def __enter__(self) -> "Load":
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _publish(self) -> None:
        with Client(self._deployment.settings) as client:
            while not self._over.wait(0.03):
                notification = sms()
                client.send(notification)
                self.ids.add(notification.id)


@pytest.mark.budgeted
@pytest.mark.parametrize("killed", [True, False], ids=["killed", "paused"])
@pytest.mark.essential
def test_workers_go_on_with_the_next_master_and_send_nothing_without_a_claim(
    killed: bool, deploy: Callable[..., Deployment], watched: Watched
) -> None:
    deployment = deploy(unknown="resend", concurrency=16, give_up_after="10m")
    worker, archiver = deployment.worker(), deployment.archiver()
    master = watched.master()
    with ExitStack() as paused:
        with Load(deployment) as load:
            deployment.sandbox.wait_for(50, 60)
            lost = time.monotonic()
            if killed:
                watched.kill(master)
            else:
                paused.enter_context(watched.frozen(master))
            # If all its slots are in mid-send, the worker tries no claim, and so does not pause.
            stopped = re.compile('"event":"(paused|step not durable yet)"')
            eventually(lambda: stopped.search(worker.text()), "the worker stops sending", WITHIN)
            eventually(lambda: watched.master() != master, "a new master", WITHIN)
            before = len(deployment.sandbox.received())
            deployment.sandbox.wait_for(before + 1, 3 * WITHIN)
            check_budget(time.monotonic() - lost, WITHIN)
            # One that was only paused believes for a while that it still is the master.
            paused.close()
            deployment.sandbox.wait_for(before + 100, 60)

        def are_all_sent() -> bool:
            # The sentinels cut the test's own connection too, when they demote the former master.
            with suppress(LedgerUnavailable):
                return all(deployment.until_sent(id) for id in load.ids)
            return False

        eventually(are_all_sent, "every notification is sent", WITHIN)
    assert watched.master() != master
    sent = Counter(item.id for item in deployment.sandbox.received())
    assert sent.keys() == load.ids
    repeats = sum(sent.values()) - len(sent)
    assert repeats <= deployment.ledger.health().at_risk
    assert worker.popen.poll() is None
    assert archiver.popen.poll() is None and "behind the archive" not in archiver.text()
    assert not deployment.ledger.restore.state().is_held

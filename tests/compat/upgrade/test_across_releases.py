"""Two hosts are upgraded, rolled back and upgraded again, while an application keeps sending."""

import re
import time
from collections import Counter
from contextlib import closing, suppress
from urllib.parse import urlsplit

import pytest

from notify.stores.archive import DeadLetterStore
from notify.stores.archive.migrations import NEWEST
from tests.compat.upgrade.releases import TODAY, Release, feed, logged_errors
from tests.compat.upgrade.traffic import Traffic
from tests.support.waiting import eventually
from tests.support.workflows.shop import SCOPES, Shop

pytestmark = [
    pytest.mark.drill,
    pytest.mark.upgrade,
    pytest.mark.promise,
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.timeout(1500),
]

ROUNDS = 2
LINES = (2, 3)
SEND_FILE = """
import sys
from datetime import UTC, datetime, timedelta
from notify import Schedules, load_settings
from notify.cli import main
name, folder = sys.argv[1:]
with Schedules(load_settings()) as schedules:
    values = {"channel": "sms", "file": f"{folder}/to.csv", "body": "Hello"}
    # A time that passes while the schedule is being checked is never fired.
    for number in range(10):
        at = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=3)
        schedules.add(f"{name}-{number}", values | {"at": at.isoformat()})
        if datetime.now(UTC) < at:
            break
main(["send", "--file", f"{folder}/rows.csv", "--name", name, "--yes"])
"""


class Host:
    """A worker, an archiver, a beat and an API, which restart in the order of ops/install."""

    def __init__(self, shop: Shop, url: str) -> None:
        self._deployment, self.url = shop.deployment, url
        # Both are on one machine, where workers need different names.
        self._worker = f"worker normal.{shop.urls.index(url) + 2}"
        self._running = {}

    def switch_to(self, release: Release) -> None:
        deployment = self._deployment
        (checked,) = release.commands(deployment, "config check")
        assert checked.returncode == 0, checked.stdout + checked.stderr
        if release is TODAY:
            (prepared,) = release.commands(deployment, "prepare --no-queues")
            assert prepared.returncode == 0, prepared.stderr
        for command in (self._worker, "archiver", "beat", "api"):
            if process := self._running.get(command):
                assert process.stop(120) == 0, process.text()
            self._running[command] = release.start(
                deployment, *command.split(), NOTIFY_API_LISTEN=urlsplit(self.url).netloc
            )

    def has_sent(self) -> bool:
        return '"outcome":"sent"' in self._running[self._worker].text()


class Drill:
    def __init__(self, shop: Shop, previous: Release) -> None:
        self.shop, self.deployment, self.previous = shop, shop.deployment, previous
        self.hosts = [Host(shop, url) for url in shop.urls]
        self.folder = shop.deployment.directory
        (self.folder / "to.csv").write_text("recipient\n+491709000001\n+491709000002\n")
        (self.folder / "rows.csv").write_text(
            "channel,recipient,body\nsms,+491709000003,Hello\nsms,+491709000004,Hello\n"
        )
        self.batches: list[str] = []
        key, receipts, _ = previous.outputs(
            self.deployment,
            f"api-key create shop {SCOPES}",
            "providers receipts texts",
            "schedule add regular sms +491709000000 --body Hello --every 3s --zone UTC",
        ).values()
        shop.key = key.strip()
        self.traffic = Traffic(shop, re.findall(r"/receipts/texts/\w+", receipts)[0])

    def accepted(self) -> Counter[str]:
        return Counter(each.id for each in self.deployment.sandbox.received() if each.accepted)

    def occurrences(self) -> set[str]:
        return {id.rpartition(":")[0] for id in self.accepted() if id.startswith("schedule-")}

    def work(self) -> None:
        """Returns when both workers and a beat have worked.

        A program of the previous release sends a file, and schedules it.
        """
        rounds, name = self.traffic.rounds, f"batch-{len(self.batches)}"
        self.batches.append(name)
        ran = self.previous.python(self.deployment, "-c", SEND_FILE, name, str(self.folder))
        assert ran.returncode == 0, ran.stderr

        def worked() -> bool:
            assert self.traffic.error is None, self.traffic.error
            busy = all(host.has_sent() for host in self.hosts)
            fired = any(each.startswith(f"schedule-{name}-") for each in self.occurrences())
            return busy and fired and self.traffic.rounds >= rounds + ROUNDS

        eventually(worked, "each part has worked", 60)
        for host in self.hosts:
            assert feed(host.url, self.shop.key)

    def switch_in_turn(self, release: Release) -> None:
        for host in self.hosts:
            host.switch_to(release)
            self.work()

    def unfinished(self) -> dict[str, str | None]:
        states = feed(self.shop.urls[0], self.shop.key)
        wanted = self.traffic.states
        return {id: states.get(id) for id, each in wanted.items() if states.get(id) not in each}

    def unreached(self, runs: list[str]) -> dict[str, str | None]:
        results = feed(self.shop.urls[0], self.shop.key, "result")
        return {id: results[id] for id in runs if results[id] != "reached"}

    def digest_items(self) -> list[int]:
        mails = self.deployment.sandbox.received("reader@example.com")
        return sorted(int(n) for mail in mails for n in re.findall(r"item (\d+);", mail.body))


def test_an_upgrade_a_rollback_and_an_upgrade_refuse_lose_and_double_nothing(shop, previous):
    deployment = shop.deployment
    drill = Drill(shop, previous)
    traffic = drill.traffic
    for host in drill.hosts:
        host.switch_to(previous)
    traffic.start()
    try:
        drill.work()
        for release in (TODAY, previous, TODAY):
            drill.switch_in_turn(release)
    finally:
        traffic.stop()
    assert (traffic.error, shop.refusals) == (None, [])
    assert deployment.cli("schedule", "pause", "regular").returncode == 0

    def rows() -> set[str]:
        return {f"{name}:{n}" for name in (*drill.batches, *drill.occurrences()) for n in LINES}

    deadline = time.monotonic() + 300
    while time.monotonic() < deadline and (
        drill.unfinished()
        or (traffic.once | rows()) - drill.accepted().keys()
        or len(drill.digest_items()) < len(traffic.items)
    ):
        time.sleep(1)

    accepted = drill.accepted()
    assert (traffic.once | rows()) - accepted.keys() == set(), "lost"
    assert [id for id, count in accepted.items() if count > 1] == [], "doubled"
    assert drill.digest_items() == traffic.items
    requested = {each.id for each in deployment.sandbox.received()}
    assert len(traffic.opted_out) == 4
    assert {kind: requested & {*ids} for kind, ids in traffic.opted_out.items()} == {
        kind: set() for kind in traffic.opted_out
    }
    others = accepted.keys() - traffic.once - rows() - traffic.undecided
    assert {
        id for id in others if not id.startswith(("shop:digest-", "schedule:regular:"))
    } == set()
    assert any(id.startswith("schedule:regular:") for id in others)
    assert drill.unfinished() == {}
    # Whichever release has routed a run or archived its records, it has its result.
    runs = [id for id, states in traffic.states.items() if states == ("routed",)]
    with suppress(AssertionError):
        eventually(lambda: not drill.unreached(runs), "the results")
    assert runs and drill.unreached(runs) == {}
    for person, id in traffic.inboxes.items():
        items = shop.call("GET", f"/v1/people/{person}/inbox").json()["items"]
        assert [each["id"] for each in items] == [id]
    with closing(DeadLetterStore(deployment.environ["NOTIFY_ARCHIVE_URL"])) as store:
        assert store.version() == NEWEST
    assert logged_errors(deployment) == []

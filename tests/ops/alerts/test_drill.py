"""The alerts, seen firing for real: processes, servers and gateways are broken on purpose, and a
real Prometheus with the shipped rules (see ``tests.ops.alerts.prometheus``) watches. A real
Alertmanager with the shipped configuration pages the sandbox.

The faults pile up here, to reach every alert that no single trouble of ``troubles.py`` reports.
"""

import json
import os
import signal
import sqlite3
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from uuid import uuid4

import pytest
import redis
import requests

from notify.client import Client
from notify.config import load_settings
from notify.config.receipts import ReceiptScope
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState, encode_receipt
from notify.core.lifecycle.record import State
from notify.core.message import Envelope
from notify.core.notification import Notification
from notify.local.servers import PrivateServers
from notify.stores import Stores
from notify.stores.broker import Publisher
from notify.stores.broker.topology import RECEIPTS
from notify.testing.sandbox import Answer, Sandbox
from tests.ops.alerts.prometheus import Witness, faster, running, shipped_rules
from tests.ops.alerts.troubles import TROUBLES
from tests.support.archive.records import sent
from tests.support.deployment import Deployment, Process, sms
from tests.support.monitoring.alertmanager import Alertmanager, running_alertmanager
from tests.support.monitoring.promtool import RULES, condition_of, conditions_of
from tests.support.monitoring.scrapes import samples, until_shown, value
from tests.support.ports import first_of
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.rabbitmq.node import alarm, stopped_queue
from tests.support.waiting import eventually
from tests.support.workflows.people_site import CATEGORIES, write_workflow

# The rules' windows are shortened to seconds, so this drill needs the machine to itself.
pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.drill,
    pytest.mark.latency,
    pytest.mark.timeout(1200),
]

SMS = (
    '[[providers]]\nname = "texts"\ntype = "profile"\n'
    'profile = "generic-http"\nvalues.url = "${NOTIFY_SANDBOX_HTTP}/sms"\n'
    "takes_idempotency_key = true\nanswers.retry_unlisted = true\n"
    '[providers.breaker]\nwindow = "10s"\nminimum = 5\nopen_for = "60s"\nlongest = "60s"\n'
    '[[caps]]\nto = ["NG"]\nmessages = 0\nper = "1h"\n'
)
PERSON = '[throttle]\nper_recipient = [{ messages = 1, per = "1h" }]\nexcess = "archive"\n'
HOOKS = (
    '[[providers]]\nname = "hooks"\ntype = "profile"\n'
    'profile = "plain"\nallow = "${NOTIFY_WEBHOOK_ALLOW}"\n'
    "[providers.breaker]\nenabled = false\n"
    '[[providers]]\nname = "crm"\ntype = "profile"\nprofile = "plain"\napplications = ["crm"]\n'
)
OFFSETS = {
    "archiver": 2,
    "beat": 3,
    "exporter": 4,
    "worker-sms-urgent": 5,
    "worker-sms-normal": 6,
    "worker-webhook-urgent": 9,
    "worker-webhook-normal": 10,
    "api": 11,
    "worker-person-urgent": 12,
    "worker-person-normal": 13,
}
QUICK = """
look_every = "0.5s"
heartbeat_every = "2s"
[archive]
max_backlog = 1000
"""
# These need a cluster. Their alerts fire here for other problems.
ONLY_IN_CASES = {"NotifyRedisMemory/shard", "NotifyRedisRestore/shard"}
STARTED = "process_start_time_seconds"
# The port of a second beat on this host.
STRANGER = 23
AHEAD = """import time
true = time.time
time.time = lambda: true() + 5
"""
SLOW_GATEWAY = "+491700000200"
BROKEN_GATEWAY = "+491700000500"


class Stage:
    """A whole deployment that is watched."""

    def __init__(
        self,
        deployment: Deployment,
        servers: PrivateServers,
        first: int,
        witness: Witness,
        blind: Witness,
        alertmanager: Alertmanager,
    ) -> None:
        self.deployment = deployment
        self.servers = servers
        self.first = first
        self.witness = witness
        self.blind = blind
        """Of a Prometheus that has no targets."""
        self.alertmanager = alertmanager
        self.over = threading.Event()
        self.processes: dict[str, Process] = {}

    def see(self, *faults: Callable[["Stage"], list[str]], seconds: float = 60.0) -> None:
        """Breaks all of these, and sees the alerts that each of them names."""
        wanted = [name for fault in faults for name in fault(self)]
        self.witness.until(*wanted, seconds=seconds)

    def notified(self, receiver: str) -> set[str]:
        """The names of the alerts that Alertmanager has sent to "page" or "ticket"."""
        posts = self.deployment.sandbox.received(f"/hook/{receiver}")
        return {
            condition_of(alert["labels"])
            for post in posts
            for alert in json.loads(post.body)["alerts"]
        }

    def start(self, name: str) -> None:
        kind, *queue = name.split("-")
        self.processes[name] = self.deployment.start(kind, *queue)

    def kill(self, name: str) -> None:
        self.processes[name].kill()

    def schedule(self, name: str, *what: str) -> None:
        added = self.deployment.run("schedule", "add", name, *what)
        assert added.returncode == 0, added.stderr

    def hook_to(self, path: str) -> tuple[str, ...]:
        """The arguments of a schedule that posts there."""
        return ("webhook", f"{self.deployment.sandbox.http_url}/hook/{path}", "--data", "1")

    def hook(self, path: str, *answers: Answer, count: int, priority: str = "normal") -> None:
        """Webhooks whose receiver answers so, each time."""
        for n in range(count):
            self.deployment.sandbox.script(f"/hook/{path}{n}", then=answers[0])
        url = f"{self.deployment.sandbox.http_url}/hook/{path}"
        self.deployment.send(
            *(
                Notification(channel="webhook", recipient=f"{url}{n}", priority=priority, data=n)
                for n in range(count)
            )
        )


def targets(first: int, second: int) -> dict[str, Any]:
    """What is scraped: the processes by their names, and a beat that does not belong to them."""
    own = [
        {"targets": [f"127.0.0.1:{first + offset}"], "labels": {"process": name}}
        for name, offset in OFFSETS.items()
    ]
    other = [{"targets": [f"127.0.0.1:{second}"], "labels": {"process": "stranger"}}]
    return {
        "scrape_configs": [
            {"job_name": "notify", "static_configs": own},
            {"job_name": "strangers", "static_configs": other},
        ]
    }


@pytest.fixture
def stage(tmp_path: Path) -> Iterator[Stage]:
    rules = tmp_path / "rules.yml"
    rules.write_text(json.dumps(faster(shipped_rules(tmp_path / "reading"))))
    first = first_of(STRANGER + 1)
    own = PrivateServers(tmp_path / "servers", fresh=True)
    with ExitStack() as stack:
        servers = stack.enter_context(own)
        sandbox = stack.enter_context(Sandbox())
        deployment = Deployment(
            directory=tmp_path / "deployment",
            sandbox=sandbox,
            servers=servers,
            vhost_url=urlsplit(servers.broker_urls[0])._replace(path="/drill").geturl(),
            prefix="drill",
            options={
                "metrics": f"{first}{QUICK}",
                "providers": {"sms": SMS, "webhook": HOOKS, "email": None, "person": PERSON},
                "give_up_after": "600s",
            },
        )
        stack.callback(deployment.close)
        config = targets(first, first + STRANGER) | {"rule_files": [str(rules)]}
        manager = stack.enter_context(
            running_alertmanager(tmp_path / "alertmanager", f"{sandbox.http_url}/hook")
        )
        config["alerting"] = {
            "alertmanagers": [{"static_configs": [{"targets": [manager.address]}]}]
        }
        prometheus = stack.enter_context(running(tmp_path / "prometheus", config))
        nothing = running(tmp_path / "blind", {"rule_files": [str(rules)]})
        blind = Witness(stack.enter_context(nothing))
        witness = Witness(prometheus)
        made = Stage(deployment, own, first, witness, blind, manager)
        stack.enter_context(witness.watching())
        stack.callback(made.over.set)
        yield made


def test_each_alert_is_seen_firing(stage: Stage) -> None:
    stage.deployment.environ["NOTIFY_API_LISTEN"] = urlsplit(stage.deployment.api_url).netloc
    replies_url = accept_replies(stage.deployment)
    for name in OFFSETS:
        stage.start(name)
    healthy(stage)
    a_template_breaks(stage)
    a_person_is_flooded(stage)
    an_sms_is_capped(stage)
    one_sender_is_in_trouble(stage)
    a_worker_stalls(stage)
    somebody_opts_out(stage)
    a_reply_has_no_sender(stage, replies_url)
    a_receipt_is_misdirected(stage)
    a_provider_blocks_sms(stage)
    codes_need_a_second_try(stage)
    the_last_receipts_come(stage)
    a_callback_has_no_application(stage)
    stage.see(a_stranger_joins, a_schedule_breaks, gateways_fail, letters_die)
    the_gateway_is_one_page(stage)
    planned = a_beat_is_killed(stage)
    with an_archive_that_is_locked(stage):
        stage.see(records_pile_up, seconds=120)
        stage.see(a_worker_is_killed, the_topology_is_damaged, seconds=60)
        stage.witness.until("NotifyArchiverLate/queues", seconds=60)
    stage.witness.until("NotifyArchiverLate/callbacks", seconds=90)
    stage.processes["archiver"].stop()
    the_beat_comes_back(stage, planned)
    stage.witness.until("NotifySendingLate/growth", "NotifyVersionsDiffer", seconds=150)
    stage.witness.until("NotifyReceiptsMissed/silence", seconds=150)
    stage.see(backups_have_stopped)
    stage.see(an_application_sends)
    redis_is_in_trouble(stage)
    rabbitmq_is_in_trouble(stage)
    stage.witness.until("NotifyApiErrors/errors", "NotifyApiErrors/slow", seconds=60)
    stage.see(no_shard_answers)
    stage.blind.until("NotifyNothingScraped")
    seen = stage.witness.seen | stage.blind.seen
    ordinary = {name for each in TROUBLES.values() for name in (*each.pages, *each.tickets)}
    assert seen.keys() | ordinary | ONLY_IN_CASES == conditions_of(RULES.read_text())
    for name, (_, annotations) in seen.items():
        assert "<error" not in "".join(annotations.values()), name
        assert "<no value>" not in "".join(annotations.values()), name
        assert requests.get(annotations["runbook_url"], timeout=30).text.startswith("# "), name
    assert "NotifyInhibitor" not in stage.notified("page") | stage.notified("ticket")


def healthy(stage: Stage) -> None:
    """All of it runs, and nothing fires."""
    for offset in OFFSETS.values():
        until_shown(stage.first + offset)
    stage.deployment.send(*(sms(priority=p) for p in ("urgent", "normal") for _ in range(10)))
    calm = Calm(stage.witness)
    eventually(lambda: calm.lasts() > 8, "eight seconds of silence while all is well", 120)
    stage.witness.seen.clear()


class Calm:
    """For how long nothing has fired, in seconds."""

    def __init__(self, witness: Witness) -> None:
        self._witness = witness
        self._since = time.monotonic()

    def lasts(self) -> float:
        if self._witness.look():
            self._since = time.monotonic()
        return time.monotonic() - self._since


def a_template_breaks(stage: Stage) -> None:
    """An application has read the workflow before it broke, and goes on sending it."""
    config = stage.deployment.directory / "config"
    (config / "categories.toml").write_text(CATEGORIES)
    write_workflow(config, "code", 'steps = [{ send = ["sms"] }]')
    with Client(load_settings(environ=stage.deployment.environ)) as client:
        run = client.render("code", {"code": "7"}, channel="person", recipient="nobody")
        (config / "templates" / "code" / "sms.txt").write_text("{{")
        client.send(run)
    stage.witness.until("NotifyTemplateUnreadable", seconds=60)


def a_person_is_flooded(stage: Stage) -> None:
    write_workflow(stage.deployment.directory / "config", "flood", 'steps = [{ send = ["sms"] }]')
    with Client(load_settings(environ=stage.deployment.environ)) as client:
        client.send_to("nobody", "flood", {"code": "7"})  # their second run
    stage.witness.until("NotifyCapped/flood", seconds=60)


def an_sms_is_capped(stage: Stage) -> None:
    stage.deployment.send(sms(recipient="+2348031234567"))
    stage.witness.until("NotifyCapped/country", seconds=60)


def one_sender_is_in_trouble(stage: Stage) -> None:
    deployment, number = stage.deployment, "+491700000400"
    deployment.sandbox.script(number, *[Answer(status=400)] * 40)
    texts = [sms(recipient=number) for _ in range(10)]
    deployment.send(*texts)
    deployment.cli("providers", "disable", "webhook", "crm")
    stage.witness.until("NotifyProviderDown/purpose", "NotifyProviderDown/refusals", seconds=60)
    deployment.cli("providers", "enable", "webhook", "crm")
    for each in texts:
        deployment.until_sent(each.id)


def a_worker_stalls(stage: Stage) -> None:
    process = stage.processes["worker-person-normal"].popen
    for _ in range(4):
        process.send_signal(signal.SIGSTOP)
        time.sleep(1.5)
        process.send_signal(signal.SIGCONT)
        time.sleep(1)
    stage.witness.until("NotifyLoopLag", seconds=60)


def somebody_opts_out(stage: Stage) -> None:
    """A suppression that the archive has, and that Redis will lose."""
    added = stage.deployment.run("suppression", "add", "sms", "+491700000999")
    assert added.returncode == 0, added.stderr
    eventually(lambda: stage.deployment.ledger.restore.state().position, "the archived change")


def accept_replies(deployment: Deployment) -> str:
    """Returns the URL for replies. Without ``receipts.url``, no SMS asks for a receipt."""
    config = deployment.directory / "config"
    (config / "secrets").mkdir(exist_ok=True)
    (config / "secrets/receipts").write_text("k" * 44)
    with (config / "notify.toml").open("a") as file:
        file.write('[receipts]\nsecret_file = "receipts"\n')
    receipts = load_settings(environ=deployment.environ).receipts
    token = receipts.address(ReceiptScope("sms", "texts")).token
    return f"{deployment.api_url}/receipts/texts/{token}"


def a_reply_has_no_sender(stage: Stage, url: str) -> None:
    requests.post(url, json={"type": "reply", "text": "STOP"}, timeout=30).raise_for_status()
    stage.witness.until("NotifyReceiptsMissed/reply", seconds=90)


def a_receipt_is_misdirected(stage: Stage) -> None:
    """It is old enough to count as a stray at the archiver's next sweep."""
    stage.deployment.send(text := sms())
    stage.deployment.until_sent(text.id)
    came = datetime.now(UTC) - timedelta(minutes=6)
    state = ReceiptState.PENDING
    receipt = DeliveryReceipt(
        channel="sms", provider="other", state=state, at=came, received_at=came, id=text.id
    )
    with Stores(stage.deployment.settings) as stores:
        eventually(lambda: stores.records.get(text.id), "the record")
        stores.publisher.publish(RECEIPTS, encode_receipt(receipt))
    stage.witness.until("NotifyReceiptsMissed/account", seconds=90)


def a_provider_blocks_sms(stage: Stage) -> None:
    alert = "NotifyCapped/blocked"

    def block(publisher: Publisher) -> bool:
        now = datetime.now(UTC)
        blocked = {"state": ReceiptState.UNDELIVERED, "at": now, "received_at": now}
        for _ in range(4):
            receipt = DeliveryReceipt(
                channel="sms", provider="standby", id=uuid4().hex, unwanted=True, **blocked
            )
            publisher.publish(RECEIPTS, encode_receipt(receipt))
        time.sleep(0.2)
        stage.witness.look()
        return alert in stage.witness.seen

    with closing(Publisher(stage.deployment.settings.broker)) as publisher:
        eventually(partial(block, publisher), alert, 60)


def codes_need_a_second_try(stage: Stage) -> None:
    """The archive gets records of both tries, and the archiver the receipts for the second."""
    alert = "NotifyDeliveryRates/second_tries"

    def rescue(stores: Stores) -> bool:
        now, id = datetime.now(UTC), uuid4().hex
        first = sent(id, priority="urgent", provider="texts", created_at=now, changed_at=now)
        first = replace(first, sent_at=now)
        second = replace(first, generation=2, provider="standby")
        stores.records.add([replace(first, state=State.UNDELIVERED, second_try_until=now), second])
        arrived = {"state": ReceiptState.DELIVERED, "at": now, "received_at": now}
        receipt = DeliveryReceipt(channel="sms", provider="standby", id=id, generation=2, **arrived)
        stores.publisher.publish(RECEIPTS, encode_receipt(receipt))
        stage.deployment.send(sms(priority="urgent"))
        time.sleep(0.2)
        return alert in stage.witness.seen

    with Stores(stage.deployment.settings) as stores:
        eventually(partial(rescue, stores), alert, 60)


def the_last_receipts_come(stage: Stage) -> None:
    """The provider of webhooks reports an unknown status, failures and complaints, and then
    deliveries until Prometheus has seen them, and no more."""
    now = datetime.now(UTC)
    receipt = DeliveryReceipt(
        channel="webhook",
        provider="hooks",
        state=ReceiptState.DELIVERED,
        at=now,
        received_at=now,
        id="reported",
    )
    with closing(Publisher(stage.deployment.settings.broker)) as publisher:
        unknown = replace(receipt, state=ReceiptState.UNLISTED, code="teleported")
        publisher.publish(RECEIPTS, encode_receipt(unknown))
        stage.hook("filtered", Answer(), count=30)
        for state in (ReceiptState.UNDELIVERED, ReceiptState.OPTED_OUT) * 15:
            publisher.publish(RECEIPTS, encode_receipt(replace(receipt, state=state)))
        rates = "NotifyDeliveryRates/undelivered", "NotifyDeliveryRates/complaints"
        stage.witness.until("NotifyReceiptsMissed/status", *rates, seconds=90)

        def counted() -> bool:
            publisher.publish(RECEIPTS, encode_receipt(receipt))
            deliveries = (
                'increase(notify_receipts_total{provider="hooks",state="delivered"}[1m]) > 0'
            )
            return bool(stage.witness.query(deliveries))

        eventually(counted, "receipts in Prometheus", 60)


def a_callback_has_no_application(stage: Stage) -> None:
    stage.deployment.publish_raw(Envelope(notification=sms(callback="gone")))


def records_pile_up(stage: Stage) -> list[str]:
    """More is sent than ``max_backlog`` has room for, while the archiver can move nothing."""
    url = f"{stage.deployment.sandbox.http_url}/hook/many"
    many = (Notification(channel="webhook", recipient=url, data=n) for n in range(1150))
    with Client(stage.deployment.settings) as client:
        assert not [each for each in client.send_many(many) if each.error]
    return ["NotifyArchiverLate/records", "NotifyArchiverLate/dropped"]


def a_stranger_joins(stage: Stage) -> list[str]:
    """A beat with another configuration and another Redis prefix: a lock of its own. Its host's
    clock is wrong."""
    clock = stage.deployment.directory / "clock"
    clock.mkdir()
    # Read by the interpreter before anything else.
    (clock / "sitecustomize.py").write_text(AHEAD)
    environ = stage.deployment.environ | {
        "PYTHONPATH": str(clock),
        "NOTIFY_METRICS_FIRST_PORT": str(stage.first + STRANGER - OFFSETS["beat"]),
        "NOTIFY_REDIS_PREFIX": "stranger",
        "NOTIFY_ARCHIVE_URL": f"sqlite:///{stage.deployment.directory}/stranger.sqlite3",
    }
    process = Process(["beat"], environ, stage.deployment.directory / "stranger.log", fork=False)
    stage.deployment.processes.append(process)
    stage.processes["stranger"] = process
    return ["NotifyTwoLeaders", "NotifyClockSkew"]


def gateways_fail(stage: Stage) -> list[str]:
    """The only provider of texts refuses the login, while more and more is to be sent."""
    late = datetime.now(UTC) - timedelta(minutes=2)
    stage.deployment.sandbox.script(SLOW_GATEWAY, then=Answer(delay=1.0))

    def late_ones_page() -> bool:
        text = sms(recipient=SLOW_GATEWAY, priority="urgent")
        stage.deployment.publish_raw(Envelope(notification=text, first_queued=late))
        time.sleep(0.3)  # No more than the worker delivers.
        return "NotifySendingLate/latency" in stage.notified("page")

    eventually(late_ones_page, "a page about late texts", 90)
    # Nothing pages once they are delivered.
    stage.alertmanager.until(set(), set(), 'channel="sms"')
    stage.deployment.sandbox.script(BROKEN_GATEWAY, then=Answer(status=401))
    texts = [sms(recipient=BROKEN_GATEWAY, priority=p) for p in ("urgent", "normal") * 8]
    stage.deployment.send(*texts)
    threading.Thread(target=flood, args=[stage], daemon=True).start()
    down = ["NotifyProviderDown/channel", "NotifyProviderDown/failing", "NotifyWorkerPaused"]
    return [*down, "NotifySendingLate/heartbeat", "NotifySendingLate/age"]


def the_gateway_is_one_page(stage: Stage) -> None:
    effects = {"NotifyWorkerPaused", "NotifySendingLate/heartbeat", "NotifySendingLate/age"}
    stage.alertmanager.until({"NotifyProviderDown/channel"}, effects, 'channel="sms"')
    eventually(lambda: "NotifyProviderDown/channel" in stage.notified("page"), "the page", 60)
    eventually(lambda: "NotifyProviderDown/failing" in stage.notified("ticket"), "the ticket", 60)


def flood(stage: Stage) -> None:
    """What makes a queue grow, until that is seen; a trial cannot send any of it either."""
    with Client(stage.deployment.settings) as client:
        for _ in client.send_many(sms(recipient=BROKEN_GATEWAY) for _ in range(1100)):
            pass
        while "NotifySendingLate/growth" not in stage.witness.seen and not stage.over.wait(0.5):
            for _ in client.send_many(sms(recipient=BROKEN_GATEWAY) for _ in range(2)):
                pass


def letters_die(stage: Stage) -> list[str]:
    def many_are_reported() -> bool:
        """The shortened window can miss a single burst, if scrapes time out or sends are slow."""
        stage.hook("refused", Answer(status=400), count=30)
        time.sleep(3)
        return "NotifyDeadLetters/many" in stage.witness.seen

    eventually(many_are_reported, "a ticket about dead letters", 60)
    stage.hook("lost", Answer(reset="after"), count=8)
    url = f"{stage.deployment.sandbox.http_url}/hook/one"
    one = Notification(channel="webhook", recipient=url, data=1, id="same")
    stage.deployment.send(one)
    stage.deployment.until_sent("same")
    stage.deployment.send(one.evolve(data=2))
    return ["NotifyUnknownOutcomes", "NotifyDeadLetters/unexpected"]


def a_worker_is_killed(stage: Stage) -> list[str]:
    stage.kill("worker-webhook-urgent")
    return ["NotifyProcessDown/scrape"]


def the_topology_is_damaged(stage: Stage) -> list[str]:
    """The queue of the worker that is gone, and what messages return through."""
    connection = connect(stage.deployment.vhost_url, connect_timeout=5, read_timeout=5)
    try:
        channel = connection.channel()
        channel.exchange_delete("notify.return")
        channel.queue_delete("notify.webhook.urgent")
    finally:
        drop(connection)
    # Declaring would note this, but would also repair the damage.
    with Stores(stage.deployment.settings) as stores:
        stores.queue_losses.mark_lost(["notify.webhook.urgent"])
    stage.hook("busy", Answer(status=503), count=4)
    return [
        "NotifyDelayQueueStuck",
        "NotifyQueueMissing/missing",
        "NotifyQueueMissing/recreated",
    ]


@contextmanager
def an_archive_that_is_locked(stage: Stage) -> Iterator[None]:
    path = stage.deployment.directory / "archive.sqlite3"
    with closing(sqlite3.connect(path, isolation_level=None, timeout=20)) as other:
        other.execute("BEGIN EXCLUSIVE")
        stage.hook("unstored", Answer(status=400), count=1)
        yield
        other.execute("ROLLBACK")


def a_schedule_breaks(stage: Stage) -> list[str]:
    """Somebody writes into Redis; and another one is wanted half a minute late at most."""
    stage.schedule("broken", *stage.hook_to("broken"), "--every", "3s")
    with closing(redis.Redis.from_url(stage.deployment.settings.redis.url)) as server:
        server.hset("drill:beat:broken", "definition", "nonsense")
    stage.schedule("often", *stage.hook_to("often"), "--every", "2s", "--grace", "30s")
    return ["NotifyScheduleMisfired/quarantine"]


def a_beat_is_killed(stage: Stage) -> datetime:
    """When something was planned that it does not fire."""
    stage.kill("beat")
    # A command takes its time on a busy machine, and what is over already is refused.
    planned = datetime.now(UTC) + timedelta(seconds=20)
    stage.schedule("late", *stage.hook_to("late"), "--at", planned.isoformat())
    return planned


def the_beat_comes_back(stage: Stage, planned: datetime) -> None:
    """More than a minute late, and more than once."""
    late = planned + timedelta(seconds=62)
    eventually(lambda: datetime.now(UTC) > late, "a minute and more", 90)
    # This beat counts what is late and missed, so it must live until Prometheus has seen that.
    stage.start("beat")
    stage.witness.until("NotifyScheduleMisfired/late", "NotifyScheduleMisfired/missed")
    for _ in range(3):
        stage.kill("beat")
        stage.start("beat")
        until_shown(stage.first + OFFSETS["beat"])
        started = value(samples(stage.first + OFFSETS["beat"]), STARTED)
        this_beat = f'{STARTED}{{process="beat"}} == {started}'
        eventually(partial(stage.witness.query, this_beat), "a scrape of this beat")
    stage.witness.until("NotifyProcessRestarts")


def redis_is_in_trouble(stage: Stage) -> None:
    with closing(redis.Redis.from_url(stage.deployment.settings.redis.url)) as server:
        used = int(server.info("memory")["used_memory"])
        server.config_set("maxmemory", int(used / 0.8))
        stage.witness.until("NotifyRedisMemory/usage")
        server.config_set("maxmemory-policy", "allkeys-random")
        server.config_set("maxmemory", int(server.info("memory")["used_memory"]) + 500_000)
        for n in range(200):
            server.set(f"filler:{n}", "x" * 10_000)
        stage.witness.until("NotifyRedisMemory/eviction")
        server.config_set("maxmemory", 0)
        server.flushall()
        stage.witness.until("NotifyRedisRestore/hold")
    ended = stage.deployment.run("consent", "end-wait", "--yes")
    assert ended.returncode == 0, ended.stderr
    stage.hook("slow", Answer(delay=4.0), count=1)
    eventually(lambda: stage.deployment.sandbox.received("/hook/slow0"), "the request")
    os.kill(stage.servers.redis_pid, signal.SIGSTOP)
    try:
        stage.witness.until("NotifyRedisDown", "NotifyWritesFail/outcomes")
        stage.alertmanager.until(set(), {"NotifyWritesFail/outcomes"}, 'channel=~".+"', 'queue=""')
    finally:
        os.kill(stage.servers.redis_pid, signal.SIGCONT)


def rabbitmq_is_in_trouble(stage: Stage) -> None:
    # Their retries are to be published while RabbitMQ takes nothing.
    stage.hook("late", Answer(status=503, delay=4.0), count=8)
    # A slow receiver gets only a few at once, and the others never return from their delay queue.
    received = stage.deployment.sandbox.received
    eventually(lambda: any(received(f"/hook/late{n}") for n in range(8)), "a request")
    with alarm(stage.servers):
        stage.witness.until("NotifyBrokerAlarm", "NotifyWritesFail/publishes", seconds=60)
    with stopped_queue(stage.servers, "drill", "notify.sms.bulk"):
        stage.witness.until("NotifyBrokerDown/queues", seconds=60)
    stage.servers.stop_broker(kill=True)
    stage.witness.until("NotifyBrokerDown")


def backups_have_stopped(stage: Stage) -> list[str]:
    settings = stage.deployment.settings.redis
    with closing(redis.Redis.from_url(settings.url)) as client:
        client.set(f"{settings.prefix}:backed-up", int(time.time()) - 3 * 86400)
    return ["NotifyBackupOld"]


def an_application_sends(stage: Stage) -> list[str]:
    """Its key expires tomorrow. It goes on sending while the servers are in trouble."""
    deployment = stage.deployment
    made = deployment.run("api-key", "create", "shop", "--scope", "send", "--expires", "1d")
    stage.processes["api"].popen.send_signal(signal.SIGHUP)
    headers = {"Authorization": f"Bearer {made.stdout.strip()}"}
    text = {"channel": "sms", "recipient": "+491701234567", "body": "Hello"}

    def send() -> None:
        while not stage.over.wait(0.25):
            with suppress(requests.RequestException):
                requests.post(
                    f"{deployment.api_url}/v1/notifications",
                    json=text,
                    headers=headers,
                    timeout=0.1,
                )

    threading.Thread(target=send, daemon=True).start()
    return ["NotifyApiKeyExpires"]


def no_shard_answers(stage: Stage) -> list[str]:
    """The exporter restarts for a deployment whose ledger is on a cluster."""
    stage.kill("exporter")
    stage.deployment.environ["NOTIFY_REDIS_PREFIX"] = "clustered"
    stage.deployment.environ["NOTIFY_REDIS_CLUSTER_URL"] = "redis://127.0.0.1:1"
    stage.start("exporter")
    return ["NotifyLedgerShardDown"]

"""``notify drill demo``: shows the main features, and counts the messages where they arrive.

The demo publishes the notifications of ``demo.csv`` and a batch, and a shop sends SMS through the
HTTP API. One is retried, some are archived, one of those is replayed, and a schedule fires.
Receipts say which SMS arrived, and the shop gets callbacks. ``demo_people`` adds workflows for
three people. At the end every notification must be accounted for.
"""

import json
import shutil
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime, timedelta
from importlib.resources import files
from pathlib import Path
from statistics import median
from typing import Any, Self

from rich.console import Console, Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from notify.batches.publishing import run_batch
from notify.batches.recipient_file import csv_rows
from notify.batches.replay_rules import ReplayRequest
from notify.client import Client
from notify.config import Settings, load_settings
from notify.config.load import WEBHOOK_SANDBOX
from notify.core.lifecycle.record import State
from notify.core.notification import Notification
from notify.errors import NotifyError, Unavailable
from notify.local.application import (
    CALLBACK_PATH,
    SampleApplication,
    callback_events,
    enter_urls,
    free_address,
)
from notify.local.demo_people import PeopleStory, is_for_a_person, write_people_config
from notify.local.linked_config import LINKED_CONFIG, link_config
from notify.local.processes import (
    Supervisor,
    api_with_viewer,
    commands,
    environment,
    find_config,
    notify,
    own_virtual_host,
    wait_until_consumed,
)
from notify.local.second_terminal import forget_earlier_run, write_instructions
from notify.local.servers import PrivateServers, servers_from_environment
from notify.runtime.telemetry.logs import legible
from notify.schedules.failed.replaying import replays_on
from notify.schedules.schedule import notification as notification_of
from notify.schedules.schedule import read_schedule
from notify.schedules.store import Schedules
from notify.stores import Stores, provision
from notify.stores.archive import ArchivedLetter, DeadLetterFilter
from notify.stores.archive.records import RecordFilter
from notify.testing.sandbox import Answer, Received, Sandbox

# The recipients in demo.csv whose gateways fail.
BUSY = "+491709999503"
BOUNCING = "nobody@bounce.example.com"
CLOSED = "/hook/closed"
# The shop's customers, and what becomes of their texts. Most have magic numbers of the sandbox.
MISTYPED = "+491709999400"
_CUSTOMERS = {
    "+491701234567": State.DELIVERED,
    "+491709990002": State.UNDELIVERED,
    "+491709990006": State.DELIVERED,
    MISTYPED: State.FAILED,
}
# The shipped channel, which also knows the code with which the gateway refuses that number.
_TEXTS = """
retry.preset = "quick"

[[providers]]
name = "sandbox-sms"
type = "profile"
profile = "generic-http"
values.url = "${NOTIFY_SANDBOX_HTTP}/sms"
answers.code = "error"

[[providers.answers.codes]]
code = "no_such_number"
means = "this number is not in service"
outcome = "permanent"
reason = "recipient_refused"
"""
_READERS = ("ada", "boris", "chen", "dora", "emil", "fatima", "gao", "hana", "ivan", "julia")

# The virtual host in RabbitMQ, and the prefix of the keys in Redis.
NAMESPACE = "notify-demo"
_SCHEDULE = "demo-reminder"
_SETTLE_SECONDS = 45.0
_NEWEST = 6
# The tables' headings for those keys of the JSON output that are not shown as they are.
_HEADINGS = {
    "answered": "response",
    "after s": "seconds",
    "texts delivered, by receipt": "SMS delivered, by receipt",
    "texts undelivered, by receipt": "SMS undelivered, by receipt",
    "archived": "dead letters",
    "records that say the same": "records with the right status",
    "runs for people, finished": "workflow runs finished",
    "their messages, at the sandbox": "workflow messages received",
    "comments in a digest, each once": "comments in the digest, each once",
}


def run_demo(directory: Path, *, as_json: bool = False, stay: bool = False) -> bool:
    """Plays the demo with its data below ``directory``; returns whether the counts add up.

    With ``stay`` all goes on running afterwards, with the console, until SIGINT or SIGTERM.
    Raises ``Unavailable`` with one line that says what does not start.
    """
    with _DemoScreen(as_json=as_json) as screen, ExitStack() as stack:
        announce = screen.announce
        forget_earlier_run()
        servers = servers_from_environment() or stack.enter_context(
            PrivateServers(directory / "servers", progress=announce, fresh=True)
        )
        directory.mkdir(parents=True, exist_ok=True)
        for path in [*directory.glob("archive.sqlite3*"), *directory.glob("received.jsonl")]:
            path.unlink()
        sandbox = stack.enter_context(Sandbox(directory / "received.jsonl"))

        config = directory / LINKED_CONFIG
        shutil.rmtree(config, ignore_errors=True)
        (config / "channels").mkdir(parents=True)
        (config / "channels" / "sms.toml").write_text(_TEXTS, encoding="utf-8")
        write_people_config(find_config({}), config)
        link_config(find_config({}), config)
        shop = SampleApplication(
            "shop", config, free_address(), callbacks_to=sandbox, receipts=True
        )
        environ = environment(servers, sandbox, directory, NAMESPACE) | {
            "NOTIFY_RETRY_PRESET": "quick",
            "NOTIFY_LOG_FORMAT": "json",
            "NOTIFY_CONSOLE_LISTEN": free_address(),
            "NOTIFY_CONSOLE_LOGIN": "none",
            WEBHOOK_SANDBOX: sandbox.http_url,
            **shop.environ,
        }
        settings = load_settings(environ=environ)
        enter_urls(sandbox, settings)
        stack.enter_context(own_virtual_host(settings))
        announce(f"RabbitMQ: {len(provision.wanted(settings).queues)} quorum queues declared")
        logs, wanted = directory / "log", commands() | {"api": api_with_viewer(sandbox)}
        if stay:
            wanted["exporter"] = notify("exporter")
        stack.enter_context(Supervisor(wanted, logs=logs, environ=environ, announce=announce))
        wait_until_consumed(settings)
        shop.wait_for_api()
        announce(f"processes: {', '.join(wanted)}")

        with closing(_Demo(settings, sandbox, shop, screen)) as story:
            adds_up = story.play()
        if not stay:
            screen.print(
                "\nWith --stay, Notify keeps running, and you can explore the web console."
            )
            return adds_up
        before = signal.signal(signal.SIGTERM, signal.default_int_handler)
        stack.callback(signal.signal, signal.SIGTERM, before)
        with suppress(KeyboardInterrupt):
            screen.print(write_instructions(directory, environ, shop))
            screen.print(
                f"In the console, find out why {MISTYPED} got no SMS,"
                " and send it again to +491709999401."
            )
            while True:
                signal.pause()
        return adds_up


class _Demo:
    """The steps of the demo, on processes that run already."""

    def __init__(
        self, settings: Settings, sandbox: Sandbox, shop: SampleApplication, screen: "_DemoScreen"
    ) -> None:
        self.settings = settings
        self.sandbox = sandbox
        self.shop = shop
        self.screen = screen
        self.published: dict[str, Notification] = {}
        self._narrated = 0
        self.stores = Stores(settings)
        self.ledger = self.stores.ledger
        self.store = self.stores.dead_letters
        self.records = self.stores.records
        self.people = PeopleStory(self.stores, sandbox, screen.announce)

    def close(self) -> None:
        self.stores.close()

    def play(self) -> bool:
        self._script_gateways()
        self.people.send()
        self._plan_occurrence()
        self._publish()
        self._publish_batch()
        self._send_as_shop()
        self._show_until(lambda: bool(self.store.get(self._id_of(CLOSED))))
        self._replay()
        self._show_until(lambda: self._all_settled() and self.people.is_settled())
        tally, times = self._tally(), self._latencies()
        self.screen.announce("finished: every notification has a record")
        self.screen.finish(tally, times, self._attempts())
        return bool(tally["adds up"])

    def _script_gateways(self) -> None:
        self.sandbox.script(BUSY, Answer(status=503), Answer(status=503))
        self.sandbox.script(CLOSED, Answer(status=404))
        refusal = Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 No such user")
        self.sandbox.script(BOUNCING, refusal, then=refusal)
        wrong_number = Answer(status=400, body='{"error": "no_such_number"}')
        self.sandbox.script(MISTYPED, then=wrong_number)
        self.screen.announce(
            "sandbox: will return 503 twice, and refuse a webhook, a mailbox and a phone number"
        )

    def _plan_occurrence(self) -> None:
        at = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=5)
        reminder = {"channel": "sms", "recipient": "+4915155555555", "priority": "urgent"}
        values = {"at": at, "body": "⏰ It is time.", **reminder}
        # This one is for the console to show; it does not fire during the demo.
        report = {
            "cron": "0 9 * * MON",
            "zone": "Europe/Berlin",
            "start": at + timedelta(hours=1),
            "channel": "email",
            "recipient": "team@example.com",
            "subject": "The week in numbers",
            "body": "The report is ready.",
        }
        with Schedules(self.settings) as schedules:
            schedule = read_schedule(self.settings, schedules.templates, _SCHEDULE, values)
            weekly = read_schedule(self.settings, schedules.templates, "weekly-report", report)
            schedules.put([schedule, weekly])
            planned = notification_of(schedule, at, schedules.templates)
        # How late it is counts from the instant for which it is planned.
        self.published[planned.id] = planned.evolve(created_at=at)
        self.screen.announce(f"schedule: one SMS is due at {at:%H:%M:%S} UTC")

    def _publish(self) -> None:
        begun = time.monotonic()
        with Client(self.settings) as client:
            for sent in client.send_many(self._notifications()):
                if sent.error is not None:
                    raise sent.error
        took = (time.monotonic() - begun) * 1000
        count = len(self.published) - 1
        self.screen.announce(f"published: {count} notifications, each confirmed, in {took:.0f} ms")

    def _notifications(self) -> Iterator[Notification]:
        text = (files("notify.local") / "demo.csv").read_text(encoding="utf-8")
        lines = text.replace("{sandbox}", self.sandbox.http_url).splitlines(keepends=True)
        for row in csv_rows(lines, "demo.csv", "demo"):
            if row.notification is None:
                raise row.error("demo.csv")
            self.published[row.notification.id] = row.notification
            yield row.notification

    def _publish_batch(self) -> None:
        mails = [
            Notification(
                id=f"newsletter:{number}",
                channel="email",
                priority="bulk",
                recipient=f"{name}@example.com",
                subject="News from the shop",
                body=f"Dear {name.title()}, we are open on Saturdays now.",
            )
            for number, name in enumerate(_READERS, 1)
        ]
        self.published |= {mail.id: mail for mail in mails}
        batch = run_batch(self.settings, "newsletter", mails)
        self.screen.announce(f"batch: {batch.sent} emails published to the bulk queue")

    def _send_as_shop(self) -> None:
        for order, number in enumerate(_CUSTOMERS, 1):
            text = Notification(
                id=f"shop:order-{order}",
                channel="sms",
                recipient=number,
                body=f"Your order {order} is ready for collection.",
                labels={"order": str(order)},
            )
            self.published[text.id] = text
            if error := self.shop.send(text).error:
                raise error
        self.screen.announce(f"API: a shop sent {len(_CUSTOMERS)} SMS over HTTP")

    def _show_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + _SETTLE_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise Unavailable("not all notifications finished in time; see the logs")
            time.sleep(0.1)
            self._show()
        self._show()

    def _show(self) -> None:
        received = self.sandbox.received()
        for item in received[self._narrated :]:
            self._narrate(item)
        self._narrated = len(received)
        self.screen.show(self.published, self._sends(), len(self._open_letters()))

    def _sends(self) -> list[Received]:
        """The requests to the sandbox, without callbacks and the messages of runs."""
        return [
            item
            for item in self.sandbox.received()
            if item.recipient != CALLBACK_PATH and not is_for_a_person(item.id)
        ]

    def _narrate(self, item: Received) -> None:
        """Announces a callback, a failure, a success after one, and the schedule."""
        if is_for_a_person(item.id):
            self.people.narrate(item)
        elif events := callback_events([item]):
            id, state = events[0]["id"], events[0]["state"]
            if state in (State.DELIVERED, State.UNDELIVERED):
                receipt = self.records.receipts([id])[id][-1].receipt
                meaning = f": {receipt.detail}" if receipt.detail else ""
                if self.store.get(id):
                    meaning += " after all, which closes its dead letter"
                self.screen.announce(f"receipt: {id} is {receipt.state}{meaning}")
            self.screen.announce(f"callback: sent to the shop, with the status {state} for {id}")
        elif item.answered == "reset":
            self.screen.announce(f"sms: the provider disconnected, so {item.id} is unknown")
        elif not item.accepted:
            result = f"attempt {item.attempt_no} failed with {item.answered}"
            self.screen.announce(f"{item.channel}: {result}; {self._next_step(item)}")
        elif item.attempt_no > 1:
            self.screen.announce(f"{item.channel}: attempt {item.attempt_no} was accepted")
        elif item.id.startswith("schedule:"):
            late = (item.at - self.published[item.id].created_at.timestamp()) * 1000
            self.screen.announce(f"schedule: fired and sent {late:.0f} ms after its due time")

    def _next_step(self, item: Received) -> str:
        """The next step as the ledger has it, a moment after the answer."""
        # A mail that is refused before its content does not show its id.
        id = item.id or self._id_of(item.recipient)
        deadline = time.monotonic() + _SETTLE_SECONDS
        while (record := self.ledger.record(id)) is None or record.step is None:
            if time.monotonic() > deadline:
                raise Unavailable("an attempt was not recorded in time; see the logs")
            time.sleep(0.01)
        if record.step.do == "dead":
            return "not retried, so it is a dead letter"
        return f"retrying in {record.step.seconds} s"

    def _all_settled(self) -> bool:
        """Whether each record has its last state, and the shop knows those of its texts."""
        states = self._states()
        told = {(each["id"], each["state"]) for each in callback_events(self.sandbox.received())}
        for id, each in self.published.items():
            if id.startswith("shop:"):
                if (id, _CUSTOMERS[each.recipient]) not in told:
                    return False
            elif each.recipient == BOUNCING:
                if id not in states:
                    return False
            elif states.get(id) != (State.DELIVERED if each.channel == "sms" else State.SENT):
                return False
        return True

    def _states(self) -> dict[str, State]:
        records = self.records.find(RecordFilter(limit=1000)).records
        return {each.id: each.state for each in records if each.id in self.published}

    def _open_letters(self) -> Sequence[ArchivedLetter]:
        rows = self.store.find(DeadLetterFilter(state="open", limit=1000))
        return [row for row in rows if not is_for_a_person(row.letter.id)]

    def _replay(self) -> None:
        row = self.store.get(self._id_of(CLOSED))[0]
        self.screen.announce(
            f"archive: dead letter {row.seq} has the reason {row.letter.reason};"
            " its endpoint works again"
        )
        self.sandbox.script(CLOSED)
        replays = replays_on(self.stores)
        done = replays.run(ReplayRequest(wanted=(row.seq,), actor="demo"))
        (letter,) = replays.batches.letters(done.batch.name)
        if not done.sent:
            raise NotifyError(f"the replay was refused: {letter.note}")
        self.screen.announce(f"replay: sent again as generation {letter.generation}")

    def _id_of(self, recipient: str) -> str:
        return next(n.id for n in self.published.values() if n.recipient.endswith(recipient))

    def _attempts(self) -> list[dict[str, Any]]:
        """The attempts of the gateway that was busy, as the sandbox saw them."""
        seen = self.sandbox.received(BUSY)
        return [
            {
                "attempt": item.attempt_no,
                "answered": item.answered,
                "after s": round(item.at - seen[0].at, 1),
            }
            for item in seen
        ]

    def _tally(self) -> dict[str, Any]:
        """Counts at the sandbox and in the archive, without any of the pipeline's own counters."""
        said = {
            each.id: each.status for each in self.sandbox.receipts() if each.id in self.published
        }
        # The gateway has also taken the text on which it hung up, as its receipt shows.
        sends = Counter(
            item.id for item in self._sends() if item.accepted or item.answered == "reset"
        )
        published, sent = set(self.published), set(sends)
        archived = {row.letter.id for row in self._open_letters() if row.letter.id}
        repeated = sum(1 for times in sends.values() if times > 1)
        expected = {id: said.get(id, "sent") for id in sent} | dict.fromkeys(archived, "failed")
        recorded = sum(1 for id, state in self._states().items() if state == expected.get(id))
        receipts = Counter(said.values())
        complete = published == sent | archived and recorded == len(published)
        people, people_add_up = self.people.tally()
        return {
            "published": len(published),
            "sent": len(sent),
            "texts delivered, by receipt": receipts["delivered"],
            "texts undelivered, by receipt": receipts["undelivered"],
            "archived": len(archived),
            "records that say the same": recorded,
            "sent more than once": repeated,
            "lost": len(published - sent - archived),
            **people,
            "adds up": complete and people_add_up and not (sent & archived or repeated),
        }

    def _latencies(self) -> list[dict[str, Any]]:
        """For each provider and priority: how long from publish to the gateway, in ms.

        First attempts only: a retry is late on purpose.
        """
        groups: dict[tuple[str, str, str], list[float]] = {}
        for item in self.sandbox.received():
            source = self.published.get(item.id)
            if source is not None and item.accepted and item.attempt_no == 1:
                took = (item.at - source.created_at.timestamp()) * 1000
                record = self.ledger.record(item.id)
                provider = record.provider if record else ""
                groups.setdefault((item.channel, provider, source.priority), []).append(took)
        return [
            {
                "channel": channel,
                "provider": provider,
                "priority": priority,
                "sent": len(times),
                "median ms": round(median(times)),
                "slowest ms": round(max(times)),
            }
            for (channel, provider, priority), times in sorted(groups.items())
        ]


class _DemoScreen:
    """Writes to the terminal, or, with ``as_json``, one JSON document at the end."""

    def __init__(self, *, as_json: bool = False) -> None:
        self._as_json = as_json
        self._begun = time.monotonic()
        self._console = Console(quiet=as_json, highlight=False)
        self._live = Live(console=self._console, refresh_per_second=10, transient=True)
        self._events: list[dict[str, Any]] = []

    def __enter__(self) -> Self:
        self._live.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._live.stop()

    def announce(self, text: str) -> None:
        """One line of the story, with the seconds since the start."""
        at = time.monotonic() - self._begun
        self._events.append({"at": round(at, 1), "text": text})
        topic, colon, rest = legible(text).partition(":")
        line = Text.assemble((f"{at:5.1f} s  ", "dim"), (topic + colon, "bold"), rest)
        self._console.print(line, soft_wrap=True)

    def print(self, text: str) -> None:
        """Text as it is, so that it can be pasted."""
        self._console.print(Text(text), soft_wrap=True)

    def show(
        self, published: Mapping[str, Notification], received: Sequence[Received], archived: int
    ) -> None:
        """Refreshes the table below the story."""
        accepted = [item for item in received if item.accepted]
        newest = Table("", "", "", box=None, pad_edge=False, show_header=False)
        for item in accepted[-_NEWEST:]:
            source = published.get(item.id)
            took = (item.at - source.created_at.timestamp()) * 1000 if source else 0
            line = legible(" ".join((item.body or item.subject).split()))
            excerpt = line if len(line) <= 48 else line[:47] + "…"
            newest.add_row(item.channel, excerpt, f"{took:.0f} ms")
        totals = (
            f"published {len(published)}   sent {len(accepted)}   "
            f"failed attempts {len(received) - len(accepted)}   dead letters {archived}"
        )
        self._live.update(Group(newest, Text(totals, style="bold")))

    def finish(
        self,
        tally: dict[str, Any],
        latencies: Sequence[dict[str, Any]],
        backoff: Sequence[dict[str, Any]],
    ) -> None:
        self._live.stop()
        if self._as_json:
            facts = {
                "account": tally,
                "latencies": latencies,
                "backoff": backoff,
                "story": self._events,
                "seconds": round(time.monotonic() - self._begun, 1),
            }
            sys.stdout.write(json.dumps(facts, indent=2) + "\n")
            return
        self._console.print()
        self._console.print(_table("Retries with backoff", backoff))
        self._console.print(_table("From publishing to the provider, first attempts", latencies))
        table = Table(title="Totals", title_justify="left", title_style="bold", show_header=False)
        for key, value in tally.items():
            name = _HEADINGS.get(key, key)
            if isinstance(value, bool):
                table.add_row(name, Text("yes", "green") if value else Text("NO", "red"))
            else:
                table.add_row(name, str(value))
        self._console.print(table)
        self._console.print("published = sent (counted at the sandbox) + open dead letters")


def _table(title: str, rows: Sequence[Mapping[str, Any]]) -> Table:
    table = Table(title=title, title_justify="left", title_style="bold")
    for name in rows[0] if rows else ():
        is_text = name in ("channel", "priority", "provider")
        table.add_column(_HEADINGS.get(name, name), justify="left" if is_text else "right")
    for row in rows:
        table.add_row(*(str(value) for value in row.values()))
    return table

"""Seeded random histories of sends, edits, address changes, opt-outs, cancellations and time.

The pipelines, Redis and the sandbox are real. A list takes the place of RabbitMQ, so that a test
chooses which message comes next and how much time passes.
"""

import json
import random
import re
import shutil
from contextlib import closing
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

import pytest

from notify import Client, Schedules
from notify.broker.topology import DEAD
from notify.core.family import message_ids
from notify.core.message import decode
from notify.core.quiet_hours import quiet_period
from notify.delivery.health import ProviderHealth
from notify.loop import on_loop
from notify.operations.cancel import cancel_one
from notify.templates import Template
from notify.testing.sandbox import Answer
from notify.worker.assembly import PipelineFactory
from tests.support.looping import results
from tests.support.workflows.people_site import Someone, people_site, write_workflow

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.promise]

STEPS = [
    '[{ send = ["sms"], wait = "20m" }, { send = ["email"] }]',
    '[{ send = ["email"], wait = "20m" }, { send = ["sms"] }]',
    '[{ send = ["email"] }]',
    '[{ send = ["sms"] }]',
]
VARIABLES = [("code",), ("code", "who"), ("code", "where")]


class Queues:
    """Stands in for a publisher. ``waiting`` has each message with the time when it is due."""

    def __init__(self):
        self.waiting, self.ahead = [], timedelta()

    def now(self):
        return datetime.now(UTC) + self.ahead

    def publish(self, exchange, message, timeout=None):
        if exchange != DEAD:
            delay = re.fullmatch(r"notify\.delay\.\w+\.(\d+)s", exchange)
            envelope = decode(message.headers, json.loads(message.body)[1]["notification"])
            self.waiting.append(
                (self.now() + timedelta(seconds=int(delay[1] if delay else 0)), envelope)
            )

    def close(self):
        pass


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 3600], "give_up_after": "3d"}
    with people_site(tmp_path_factory.mktemp("mixed"), servers, **options) as site:
        yield site


@pytest.fixture
def history(site, request):
    queues = Queues()
    with (
        patch("notify.stores.stores.Publisher", lambda *_: queues),
        patch("notify.workflows.digests.SETTLED", timedelta()),
        patch("notify.workflows.workflows._READ_AGAIN_AFTER", 0),
        patch("notify.workflows.router.Router.start_keeping_versions"),
        patch.object(ProviderHealth, "start"),
        closing(PipelineFactory(site.settings, lambda _: False)) as factory,
        Schedules(site.settings) as schedules,
    ):
        pipelines = {name: factory.pipeline(name) for name in ("person", "sms", "email")}
        for pipeline in pipelines.values():
            pipeline.now = pipelines["person"].router._now = queues.now
        yield History(site, queues, pipelines, schedules, request.param)


class History:
    """Makes the changes, and checks each message against a model of the people."""

    def __init__(self, site, queues, pipelines, schedules, seed):
        self.site, self.queues, self.pipelines, self.schedules = site, queues, pipelines, schedules
        self.random = random.Random(seed)
        self.people = {}
        for who in (site.someone() for _ in range(3)):
            self.people[who.id] = {"sms": who.sms, "email": who.email, "on": True, "quiet": ()}
        self.runs, self.cancelled, self.arrived = {}, set(), []
        self.workflows = dict.fromkeys((f"plain{seed}", f"digest{seed}"))
        self.seed = seed
        for name in self.workflows:
            self.write(name)

    def write(self, name):
        variables = self.workflows[name] = self.random.choice(VARIABLES)
        declared = "".join(
            f'variables.{each} = {{ type = "line", sample = "1" }}\n' for each in variables
        )
        is_digest = name.startswith("digest")
        text = "{% for i in items %}#{{ i.code }} {% endfor %}" if is_digest else "#{{ code }} "
        text += "".join(f"{{{{ {each} }}}}" for each in variables[1:])
        files = {"template.toml": f'description = "{self.random.random()}"\n{declared}'}
        files |= dict.fromkeys(("sms.txt", "de/sms.txt", "text.txt"), text)
        rule = 'digest = { wait = "30m", max_items = 100 }' if is_digest else ""
        write_workflow(
            self.site.config, name, f"{rule}\nsteps = {self.random.choice(STEPS)}", files=files
        )

    def person(self):
        id = self.random.choice([*self.people])
        return id, self.people[id]

    def send(self):
        (who, _), name = self.person(), self.random.choice([*self.workflows])
        if self.workflows[name]:
            code = f"{self.seed}x{len(self.runs)}"
            values = dict.fromkeys(self.workflows[name], "a") | {"code": code}
            client = Client(self.site.settings, publisher=self.queues)
            self.runs[client.send_to(who, name, values, id=code)] = who

    def edit(self):
        name = self.random.choice([*self.workflows])
        self.write(name)
        damage = self.random.random()
        if damage < 0.3:
            folder, self.workflows[name] = self.site.config / "templates" / name, None
            shutil.rmtree(folder) if damage < 0.15 else (folder / "text.txt").write_text("{{")

    def move(self):
        (id, model), channel = self.person(), self.random.choice(["sms", "email"])
        model[channel] = getattr(Someone(), channel) if self.random.random() < 0.8 else None
        self.site.people.update(id, **{channel: model[channel]})

    def choose(self):
        id, model = self.person()
        model["on"] = self.random.random() < 0.7
        self.site.people.set_preferences(id, {"news": {"*": model["on"]}})

    def sleep(self):
        (id, model), now = self.person(), self.queues.now()
        span = f"{now - timedelta(minutes=5):%H:%M}-{now + timedelta(hours=2):%H:%M}"
        model["quiet"] = () if model["quiet"] else (span,)
        self.site.people.update(id, quiet=model["quiet"] or None)

    def refuse(self):
        _, model = self.person()
        if model["sms"]:
            self.site.sandbox.script(model["sms"], *[Answer(status=500)] * 3)

    def cancel(self):
        known = [id for id in [*self.runs][-6:] if self.site.ledger.record(id)]
        if known:
            id = self.random.choice(known)
            stopped = cancel_one(id, self.site.ledger, self.schedules, by="test", dry_run=False)
            self.cancelled |= {id} if stopped else set()

    def wait(self):
        self.queues.ahead += timedelta(minutes=self.random.choice([1, 1, 10, 45]))

    def work(self):
        """Delivers one of the messages that are due, and checks what arrives."""
        due = [each for each in self.queues.waiting if each[0] <= self.queues.now()]
        if not due:
            return
        self.queues.waiting.remove(entry := self.random.choice(due))
        notification = entry[1].notification
        before = len(self.site.accepted(notification.recipient))
        self.pipelines[notification.channel].deliver(entry[1])
        for received in self.site.accepted(notification.recipient)[before:]:
            for id in re.findall(r"#(\d+x\d+)", received.body):
                model = self.people[self.runs[id]]
                assert notification.recipient == model[notification.channel], id
                assert model["on"], id
                assert quiet_period(model["quiet"], UTC, self.queues.now()) is None, id
                assert id not in self.cancelled
                self.arrived.append(id)

    def finish(self):
        for _ in range(5000):
            if not self.queues.waiting:
                return
            first = min(due for due, _ in self.queues.waiting)
            self.queues.ahead += max(first - self.queues.now(), timedelta())
            self.work()
        pytest.fail("something waits for ever")

    def why_not_sent(self, id):
        """The states other than routed in which the run, its digest and their messages ended."""
        ledger = self.site.ledger
        joined = ledger.digests.membership(id)
        runs = [id, joined.digest.id] if joined and not joined.withdrawn else [id]
        records = ledger.records(runs)
        messages = [
            m for r in runs for m in (*ledger.run_messages(r), *message_ids(records[r].attempts))
        ]
        records |= ledger.records(messages)
        assert not [
            each.step for each in records.values() if each.step and each.step.reason == "invalid"
        ]
        return {each.state for each in records.values()} - {"routed"}


@pytest.mark.parametrize("history", range(8), indirect=True)
def test_everything_is_sent_once_to_whom_it_is_due_or_has_a_status_that_says_why_not(history):
    weights = {"send": 8, "work": 20, "wait": 3, "edit": 3, "move": 2, "cancel": 2}
    weights |= {"choose": 1, "sleep": 1, "refuse": 1}
    for name in history.random.choices([*weights], weights.values(), k=150):
        getattr(history, name)()
    history.finish()

    assert history.arrived
    assert len(set(history.arrived)) == len(history.arrived)
    for id in history.runs.keys() - set(history.arrived):
        states = history.why_not_sent(id)
        assert states and states <= {"skipped", "cancelled", "dead"}, id


@pytest.mark.parametrize("history", [100], indirect=True)
def test_a_worker_counts_a_template_that_it_cannot_read(history):
    name, (who, _) = "plain100", history.person()
    client = Client(history.site.settings, publisher=history.queues)
    history.runs[
        client.send_to(who, name, dict.fromkeys(history.workflows[name], "100x1"), id="100x1")
    ] = who
    (history.site.config / "templates" / name / "text.txt").write_text("{{")
    history.finish()
    registry = history.pipelines["person"].metrics.registry
    assert registry.get_sample_value("notify_unreadable_templates_total", {"template": name}) > 0
    assert history.arrived == ["100x1"]


@pytest.mark.parametrize("history", [101], indirect=True)
def test_a_digest_is_not_rendered_on_the_event_loop(history, loop):
    name, (who, _) = "digest101", history.person()
    client, render, on_the_loop = (
        Client(history.site.settings, publisher=history.queues),
        Template.render,
        [],
    )
    for id in ("101x1", "101x2"):
        history.runs[
            client.send_to(who, name, dict.fromkeys(history.workflows[name], id), id=id)
        ] = who

    def watched(*arguments, **options):
        on_the_loop.append(on_loop())
        return render(*arguments, **options)

    with patch.object(Template, "render", watched):
        results(loop, history.finish)
    assert sorted(history.arrived) == ["101x1", "101x2"]
    assert set(on_the_loop) == {False}

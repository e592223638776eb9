"""A fallback that still waits when an earlier step reaches the person, and what is sent anyway."""

import json
from datetime import UTC, datetime

import pytest

from notify import Inbox
from notify.archiver.settling import ReceiptArchive
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.delivery.fallbacks import needless_fallback
from notify.errors import LedgerUnavailable
from notify.lookup.status import look_up
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores.ledger.runs import Runs
from notify.testing.sandbox import Answer
from tests.support.workflows.families_site import families_site
from tests.support.workflows.stepping import stepped_notify

pytestmark = [pytest.mark.broker, pytest.mark.redis]

EMAIL_FIRST = '{ send = ["email"], until = "delivered", wait = "5m" }'
TWO_STEPS = f'steps = [{EMAIL_FIRST}, {{ send = ["sms"] }}]'
THREE_STEPS = f"""steps = [{EMAIL_FIRST},
  {{ send = ["sms"], until = "sent", wait = "1h" }}, {{ send = ["webhook"] }}]"""
UNTIL_READ = """always = ["inbox"]
steps = [{ send = ["webhook"], until = "read", wait = "5m" }, { send = ["sms"] }]"""
FILES = {"json.json": "{}", "inbox.txt": "Code {{ code }}"}


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    options = {"retry_delays": [1, 60, 600], "give_up_after": "3d"}
    with families_site(tmp_path_factory.mktemp("fallbacks"), servers, **options) as site:
        yield site


class Run:
    """A run whose SMS has failed once with ``status``."""

    def __init__(self, notify, workflow, status=503):
        self.notify, self.site, self.who = notify, notify.site, notify.site.someone()
        self.arrived, self.sms = [], ""
        name = self.site.workflow(workflow, files=FILES)
        notify.client().send_to(self.who.id, name, {"code": "7"}, id=self.who.run)
        while not self.sms.endswith(":sms"):
            self.sms = self.step(Answer(status=status))
        self.id = self.sms.removesuffix(":sms")  # that of its digest, if it has one

    def step(self, answer=None):
        queues = self.notify.queues
        queues.waiting.remove(first := min(queues.waiting, key=lambda each: each[0]))
        queues.time = max(queues.time, first[0])
        self.site.sandbox.script(self.who.sms, then=answer or Answer())
        self.arrived += (recipient for recipient, _ in self.notify.deliver(first[1])[1])
        self.notify.archive()
        return first[1].notification.id

    def report(self, channel, state="delivered"):
        stores, now = self.notify.stores, datetime.now(UTC)
        (sent,) = stores.records.get(f"{self.id}:{channel}")
        about = {"id": sent.id, "channel": channel, "provider": sent.provider}
        archiver = ReceiptArchive(
            stores.records, stores.ledger, stores.suppressions, ArchiverMetrics()
        )
        archiver.add([DeliveryReceipt(**about, state=ReceiptState(state), at=now, received_at=now)])
        archiver.carry_out()

    def read(self):
        with Inbox(self.site.settings) as inbox:
            assert inbox.mark_all_read(self.who.id) == 1

    def gets_sms(self):
        while self.notify.queues.waiting:
            self.step()
        return self.who.sms in self.arrived

    def ending(self):
        story = look_up(self.sms, self.notify.stores, self.notify.schedules)
        return story.state, story.reason

    def status(self, id):
        return json.loads(self.site.deployment.cli("status", id, "--json").stdout)


@pytest.fixture
def notify(site):
    with stepped_notify(site) as notify:
        yield notify


@pytest.mark.promise
@pytest.mark.parametrize("digest", ["", 'digest = { wait = "1m" }\n'])
def test_a_late_receipt_drops_the_fallback(notify, digest):
    run = Run(notify, digest + TWO_STEPS)
    run.report("email")
    assert not run.gets_sms()
    assert run.ending() == ("skipped", "already_delivered")
    assert not notify.stores.dead_letters.get(run.sms)
    assert run.status(run.who.run)["result"] == "reached"
    story = run.site.deployment.cli("status", run.id).stdout
    assert "the email message of an earlier step was delivered" in " ".join(story.split())


@pytest.mark.promise
def test_reading_the_inbox_item_drops_the_fallback(notify):
    run = Run(notify, UNTIL_READ)
    run.read()
    assert not run.gets_sms()
    assert run.ending() == ("skipped", "already_read")
    assert run.status(run.id)["result"] == "reached"
    assert not notify.stores.dead_letters.get(run.sms)


def test_no_further_step_begins(notify):
    run = Run(notify, THREE_STEPS)
    notify.site.people.update(run.who.id, webhook=f"{run.site.sandbox.http_url}/hook/{run.id}")
    run.report("email")
    assert not run.gets_sms()
    assert run.arrived == [run.who.email]
    assert notify.stores.ledger.record(f"{run.id}:webhook") is None
    assert run.status(run.id)["result"] == "reached"


@pytest.mark.parametrize(
    ("workflow", "event"),
    [
        (TWO_STEPS, None),
        (TWO_STEPS, "undelivered"),
        (TWO_STEPS, "pending"),
        ('always = ["inbox"]\n' + TWO_STEPS, "read"),
        (f'always = ["sms"]\nsteps = [{EMAIL_FIRST}, {{ send = ["webhook"] }}]', "delivered"),
        (
            THREE_STEPS.replace('"email"', '"email", "sms"').replace('["sms"]', '["inbox"]'),
            "delivered",
        ),
        ('steps = [{ send = ["email", "sms"] }]', "delivered"),
    ],
    ids=["silence", "bounce", "interim", "not awaited", "always", "same step", "only step"],
)
def test_what_no_earlier_step_has_replaced_is_sent(notify, workflow, event):
    run = Run(notify, workflow)
    while run.who.email not in run.arrived:
        run.step(Answer(status=503))
    if event:
        run.read() if event == "read" else run.report("email", event)
    assert run.gets_sms()


def test_a_replay_is_sent(notify):
    run = Run(notify, TWO_STEPS, status=400)
    run.report("email")
    replayed = run.site.deployment.cli("dead", "replay", run.sms, "--yes")
    assert replayed.returncode == 0, replayed.stderr
    assert run.gets_sms()


@pytest.mark.parametrize(
    ("changes", "is_dropped"),
    [
        ({"generation": 2, "undelivered_by": "first"}, True),
        ({"provider": "first"}, False),
        ({"redelivered": True}, False),
    ],
    ids=["second try", "unknown outcome", "redelivered"],
)
def test_only_what_certainly_has_not_arrived_is_dropped(notify, changes, is_dropped):
    run = Run(notify, TWO_STEPS)
    run.report("email")
    ((_, retry),) = notify.queues.waiting
    assert bool(needless_fallback(retry.evolve(**changes), notify.stores.runs)) is is_dropped


def test_a_fallback_is_sent_if_its_run_cannot_be_read(notify, monkeypatch):
    def unavailable(*_):
        raise LedgerUnavailable("down")

    run = Run(notify, TWO_STEPS)
    run.report("email")
    monkeypatch.setattr(Runs, "get", unavailable)
    assert run.gets_sms()


@pytest.mark.parametrize(
    ("workflow", "kept"), [(TWO_STEPS, [{"ended": "1"}]), ('steps = [{ send = ["sms"] }]', [])]
)
def test_only_a_run_with_a_fallback_leaves_a_note_and_that_has_no_address(notify, workflow, kept):
    run = Run(notify, workflow)
    redis = notify.schedules.redis
    keys = [*redis.scan_iter(f"*:run:{run.id}")]
    assert [*map(redis.hgetall, keys)] == kept
    assert all(0 < redis.ttl(each) <= 86400 for each in keys)

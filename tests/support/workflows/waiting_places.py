"""The places in which a notification can wait: how it gets there, and how it leaves again.

Each cell of the matrix has its own person, workflow and category, and ends with one SMS.
"""

import threading
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from notify import Schedules, Tenants, Topics, run_batch
from notify.batches.engine import Options
from notify.core.directory.person import person_key
from notify.core.family import run_id
from notify.intake.broadcasts import addressed_to
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone, events, write_workflow

SMS_ONLY = 'steps = [{ send = ["sms"] }]'
EMAIL_THEN_SMS = (
    'steps = [{ send = ["email"], until = "delivered", wait = "1h" }, { send = ["sms"] }]'
)
DIGEST = 'digest = { wait = "1h" }'
UNREAD_DIGEST = 'always = ["inbox"]\ndigest = { wait = "1h", unread = true }'


def quiet_now():
    now = datetime.now(UTC)
    return f"{now - timedelta(hours=1):%H:%M}-{now + timedelta(hours=2):%H:%M}"


def if_paid(steps):
    return steps.replace('["sms"]', '["sms"], if = "person.properties.paid"')


class Cell:
    """One notification. ``run`` is the id of the run that sends its SMS.

    ``uses`` may be "tenant" or "topic", which then has the cell's name. With "condition", the SMS
    and the digest depend on a property.
    """

    def __init__(self, site, place, uses=""):
        self.site, self.place, self.uses = site, place, uses
        self.who, self.other = site.someone(), Someone()
        self.id = self.run = self.who.run
        self.name = f"w{self.who.id}"
        self.folder = site.config / "templates" / self.name
        self.write(place.steps)
        self.fields = {"channel": "person", "recipient": self.who.id, "id": self.id}
        if uses == "tenant":
            Tenants.on(site.stores, by="test").put(self.name)
            self.fields["tenant"] = self.name
        elif uses == "condition":
            site.people.update(self.who.id, properties={"paid": True})
        elif uses == "topic":
            Topics.on(site.stores, by="test").change(self.name, add=[self.who.id])
            self.fields |= addressed_to([self.name])
            self.id = self.run = run_id(self.id, person_key(self.who.id))

    def write(self, steps, category=None):
        text = f"{self.place.rule}\n{steps}"
        if self.uses == "condition":
            text = if_paid(text).replace("digest = {", 'digest = { if = "person.properties.paid",')
        files = {"sms.txt": "Old {{ code }}", "de/sms.txt": "Alt {{ code }}"}
        files["sms.txt"] += "{{ tenant.name }}" if self.uses == "tenant" else ""
        files |= {"inbox.txt": "Hello"} if "inbox" in text else {}
        write_workflow(self.site.config, self.name, text, category or self.name, files)

    @property
    def message(self):
        return f"{self.run}:sms"

    def send(self):
        self.site.client.send(self.build())

    def build(self):
        return self.site.client.render(self.name, {"code": "7"}, **self.fields)

    def until_event(self, id, text):
        def noted():
            record = self.site.ledger.record(id)
            return record and any(text in detail for _, detail in events(record))

        eventually(noted, f"{id}: {text}", 60)

    def received(self):
        """The texts that the gateway has accepted, for the former and for the new number."""
        numbers = {"former": self.who.sms, "new": self.other.sms}
        return [
            (k, each.body) for k, number in numbers.items() for each in self.site.accepted(number)
        ]


class ItemCell(Cell):
    """A tenant's plain inbox item, in place of the run."""

    def __init__(self, site, place):
        super().__init__(site, place, "tenant")
        (self.folder / "inbox.txt").write_text("Hello")
        self.fields["channel"] = "inbox"


class Place(NamedTuple):
    """``stage`` says which workers still run when it is entered: see the fixture ``matrix``."""

    enter: callable
    arrive: callable = lambda cell: None
    leave: callable = lambda cell: None
    stage: int = 0
    rendered: bool = False
    steps: str = SMS_ONLY
    rule: str = ""


def _refuse_and_send(status):
    def enter(cell):
        cell.site.sandbox.script(cell.who.sms, then=Answer(status=status))
        cell.send()

    return enter


def _accept(cell):
    cell.site.sandbox.script(cell.who.sms)


def _replay(cell):
    _accept(cell)
    cell.site.deployment.cli("dead", "replay", cell.message, "--yes")


def _until_archived(cell):
    cell.site.until_archived(cell.message, "failed")


def _schedule(cell):
    with Schedules(cell.site.settings) as schedules:
        schedules.send_at(cell.build(), datetime.now(UTC) + timedelta(seconds=1))


def _begin_batch(cell):
    cell.rows, stop = [cell.build()], threading.Event()
    cell.id = cell.run = f"{cell.name}:1"
    stop.set()
    assert run_batch(cell.site.settings, cell.name, cell.rows, options=Options(stop=stop)).sent == 0


def _until_email_is_sent(cell):
    cell.site.until_state(f"{cell.run}:email", "sent")


def _bounce(cell):
    cell.site.stores.runs.remember_receipts([(cell.run, f"{cell.run}:email", False)])


def _sleep_and_send(cell):
    cell.site.people.update(cell.who.id, quiet=quiet_now())
    cell.send()


def wake(cell):
    if cell.site.stores.people.get(cell.who.id).quiet:
        cell.site.people.update(cell.who.id, quiet=None)


def _until_collecting(cell):
    cell.site.until_state(cell.id, "routed")
    cell.run = cell.site.stores.digests.membership(cell.id).digest.id


def make_due(site, digest):
    key = f"{site.settings.redis.prefix}:digest:{digest}"
    if site.stores.redis.client.exists(key):
        site.stores.redis.client.hset(key, "due", 0)


PLACES = {
    "run in a queue": Place(Cell.send, stage=2),
    "message in a queue": Place(
        Cell.send, lambda cell: cell.site.until_state(cell.run, "routed"), stage=1, rendered=True
    ),
    "retry": Place(
        _refuse_and_send(500),
        lambda cell: cell.site.until_state(cell.message, "waiting"),
        _accept,
        rendered=True,
    ),
    "send_at": Place(_schedule),
    "paused batch": Place(
        _begin_batch, leave=lambda cell: run_batch(cell.site.settings, cell.name, cell.rows)
    ),
    "between steps": Place(Cell.send, _until_email_is_sent, _bounce, steps=EMAIL_THEN_SMS),
    "quiet hours": Place(
        _sleep_and_send, lambda cell: cell.until_event(cell.run, "quiet hours"), wake
    ),
    "digest": Place(
        Cell.send, _until_collecting, lambda cell: make_due(cell.site, cell.run), rule=DIGEST
    ),
    "dead letter": Place(_refuse_and_send(400), _until_archived, _replay, rendered=True),
}

"""A deployment with the channel person, receipts and links, and workflows with short waits."""

import re
from contextlib import closing, contextmanager
from itertools import count
from uuid import uuid4

from notify import Client, People, load_settings
from notify.stores import Stores
from notify.stores.redis.connection import Command
from notify.testing.sandbox import Sandbox
from tests.support.deployment import PROVIDERS, Deployment
from tests.support.link_settings import links_environ
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

CATEGORIES = '[account]\ntitle = "Account"\nrequired = true\n[news]\ntitle = "News"\n'
PERSON_CHANNEL = "[queues.normal]\nnice = 0\n"
CONTENT = {
    "template.toml": 'description = "Test"\n[variables.code]\ntype = "line"\nsample = "1"\n',
    "sms.txt": "Code {{ code }}",
    "subject.txt": "Your code",
    "text.txt": "Code {{ code }} {{ preferences_url }}",
    "de/sms.txt": "Ihr Code {{ code }}",
}
_numbers = count(1000)


def write_workflow(config, name, workflow, category="news", files=None):
    """Writes a template with an SMS, an email and the variable ``code``."""
    texts = CONTENT | {"workflow.toml": f'category = "{category}"\n{workflow}\n'} | (files or {})
    for file, text in texts.items():
        path = config / "templates" / name / file
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)


def sms_then_email(until="sent", wait="1h"):
    first = f'{{ send = ["sms"], until = "{until}", wait = "{wait}" }}'
    return f'steps = [{first}, {{ send = ["email"] }}]'


class Someone:
    """A person with addresses that no other test uses, and the id of a run."""

    def __init__(self):
        number = next(_numbers)
        self.id, self.run = f"u{number}", f"run-{number}"
        self.sms, self.email = f"+49170123{number}", f"u{number}@example.com"


class PeopleSite:
    def __init__(self, deployment, channels=None):
        self.deployment, self.sandbox = deployment, deployment.sandbox
        self.config = deployment.directory / "config"
        (self.config / "categories.toml").write_text(CATEGORIES)
        for name, text in {"person": PERSON_CHANNEL, **(channels or {})}.items():
            (self.config / "channels" / f"{name}.toml").write_text(text)
        (deployment.directory / "key").write_text("k" * 44)
        deployment.environ |= links_environ(deployment.directory) | {
            "NOTIFY_RECEIPTS_URL": f"{deployment.api_url}/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": f"{deployment.directory}/key",
        }
        self._open()
        deployment.declare()

    def _open(self):
        self.settings = self.deployment.settings = load_settings(environ=self.deployment.environ)
        assert not self.settings.problems
        self.stores, self.client = Stores(self.settings), Client(self.settings)
        self.ledger, self.people = self.stores.ledger, People.on(self.stores, by="test")

    def reload(self):
        """Reads the configuration and the templates again, as a restarted application does."""
        self.close()
        self._open()

    def close(self):
        self.client.close()
        self.stores.close()

    def retry_after_an_hour(self, *channels):
        for name in channels:
            path = self.config / f"channels/{name}.toml"
            path.write_text(re.sub(r"(?m)^(first|cap) = .*", r'\1 = "1h"', path.read_text()))

    def workflow(self, text, category="news", files=None):
        name = f"w{uuid4().hex[:8]}"
        write_workflow(self.config, name, text, category, files)
        return name

    def someone(self, *addresses, **fields):
        """Stores a new person, by default with a phone number and an email address."""
        who = Someone()
        own = {name: getattr(who, name) for name in addresses or ("sms", "email")}
        self.people.put(who.id, **own, **fields)
        return who

    def send(self, who, workflow, **fields):
        return self.client.send_to(who.id, workflow, {"code": "7"}, id=who.run, **fields)

    def start_worker(self, priority="normal"):
        worker = self.deployment.start("worker", priority)
        self.deployment.until_logged(worker, '"event":"ready"')
        return worker

    def until_state(self, id, *states):
        """Waits until the ledger has one of these states."""

        def reached():
            record = self.ledger.record(id)
            return record if record and record.state in states else None

        return eventually(reached, f"{id} is {' or '.join(states)}", 60)

    def until_archived(self, id, state):
        def reached():
            records = self.stores.records.get(id)
            return records[-1] if records and records[-1].state == state else None

        return eventually(reached, f"{id} archived as {state}", 60)

    def forget(self, *ids):
        """Deletes the ledger's records, as their expiry does."""
        for id in ids:
            partition = self.ledger.partitions.of(id)
            self.ledger.partitions.execute(partition.own(Command("DEL", partition.key(id))))

    def accepted(self, recipient):
        return [each for each in self.sandbox.received(recipient) if each.accepted]


@contextmanager
def people_site(directory, servers, channels=None, **options):
    """Starts no process. ``options`` are those of a deployment."""
    # The failures that one test scripts must not open the breaker for the others.
    providers = {"sms": f"{PROVIDERS['sms']}breaker.enabled = false\n", "webhook": None}
    options = {"providers": providers, "retry_delays": [1, 2]} | options
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)) as made,
        closing(PeopleSite(made, channels)) as site,
    ):
        yield site


def events(record):
    """The kinds and details of a run's history."""
    return [(each["reason"], each["detail"]) for each in record.attempts]

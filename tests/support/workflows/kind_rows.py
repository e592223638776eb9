"""How to get a notification of each kind, through HTTP and commands.

Each family has one *leaf*, which is the member that goes to a provider or an inbox.
"""

import json
import shutil
from contextlib import contextmanager
from itertools import count

from notify.core.directory.person import person_key
from notify.core.family import ancestor_ids, run_id
from notify.core.kinds import Kind
from notify.testing.sandbox import Answer
from tests.support.waiting import eventually
from tests.support.workflows.families_site import families_site
from tests.support.workflows.people_site import Someone, write_workflow
from tests.support.workflows.waiting_places import UNREAD_DIGEST

CALLBACKS = [f"app{number}" for number in range(16)]
# These blame the recipient. After a fault of the provider, a retry would come within seconds.
EMAIL_RESPONSES = {
    "waiting": Answer(smtp_stage="rcpt", smtp_reply="452 4.2.2 Mailbox full"),
    "failed": Answer(smtp_stage="dot", smtp_reply="554 5.6.0 Content refused"),
}
WEBHOOK_RESPONSES = {"waiting": Answer(status=400), "failed": Answer(status=410)}
RULES = {"single": "", "digest": 'digest = { wait = "1s" }'}
APPROVED = '{"provider_template": "code", "provider_variables": [{{ code }}]}'
_numbers = count()


@contextmanager
def kinds_site(directory, servers):
    """Has the rows' workflows and a running API. A retry waits for an hour."""
    options = {"retry_delays": [1, 3600], "give_up_after": "1d"}
    with families_site(directory, servers, CALLBACKS, **options) as site:
        site.retry_after_an_hour("email", "webhook")
        for channel in ("email", "inbox"):
            for name, rule in RULES.items():
                text = f'{rule}\nsteps = [{{ send = ["{channel}"] }}]'
                write_workflow(site.config, f"{name}-{channel}", text, files={"inbox.txt": "Hello"})
        for name, rule in RULES.items():
            text = f'{rule}\nsteps = [{{ send = ["sms"] }}]'
            write_workflow(site.config, f"{name}-sms", text, files={"sms.json": APPROVED})
            shutil.rmtree(site.config / f"templates/{name}-sms/de")
            (site.config / f"templates/{name}-sms/sms.txt").unlink()
        text = f'{UNREAD_DIGEST}\nsteps = [{{ send = ["email"] }}]'.replace("1h", "1s")
        write_workflow(site.config, "unread-email", text, files={"inbox.txt": "Hello"})
        site.unused_callbacks = [*CALLBACKS]
        site.deployment.api()
        yield site


class Family:
    """``id`` is the member under test. The sandbox's responses take the leaf to ``state``."""

    parent = None
    workflow = "single"
    routed_descendants = 0
    is_request = True
    responses = EMAIL_RESPONSES

    def __init__(self, site, state, channel="email", tenant=None):
        self.site, self.state, self.channel = site, state, channel
        self.name, self.who = f"family{next(_numbers)}", Someone()
        self.id = self.leaf = self.request = f"shop:{self.name}"
        self.label, self.recipient = f"case={self.name}", self.who.email
        self.fields = {"tenant": tenant} if tenant else {}
        self.prepare()
        self.respond(state)

    def prepare(self):
        self.call("PUT", f"people/{self.who.id}", {"email": self.who.email, "sms": self.who.sms})

    def send(self):
        raise NotImplementedError

    def find_ids(self):
        """Sets the ids that are not known in advance."""

    def call(self, method, path, body=None):
        response = self.site.shop.call(method, path, body)
        assert response.ok, response.text
        return response.json() if response.content else None

    def post(self, path, **fields):
        body = {"id": self.name, "labels": {"case": self.name}, **self.fields, **fields}
        self.response = self.call("POST", path, body)

    def command(self, *arguments, codes=(0,)):
        done = self.site.deployment.cli(*arguments, "--json")
        assert done.returncode in codes, done.stdout + done.stderr
        return json.loads(done.stdout)

    def printed_status(self, id):
        return self.command("status", id, codes=(0, 1))

    def status(self, id):
        return self.site.shop.get(id).json()

    def cancel_by_id(self):
        self.call("DELETE", f"notifications/{self.id}")

    def cancel_by_label(self):
        self.call("DELETE", f"notifications?label={self.label}")

    def respond(self, state):
        self.site.sandbox.script(self.recipient, then=self.responses.get(state, Answer()))

    def recover(self):
        """Removes the cause of a permanent failure."""
        self.respond("sent")

    def arrivals(self):
        return len(self.site.accepted(self.recipient))

    def inbox(self, query=""):
        page = self.call("GET", f"people/{self.who.id}/inbox?{query}")
        return [each["id"] for each in page["items"]]

    def letter(self, id):
        """Waits for a member's dead letter."""
        return eventually(lambda: self.site.stores.dead_letters.get(id), f"the letter of {id}")[-1]

    def settle(self):
        """Waits until the archive has every member, and nothing more happens by itself."""
        self.find_ids()
        record = self.site.until_archived(self.leaf, self.state)
        step = self.site.deployment.until_settled(self.leaf).step
        assert self.state != "waiting" or step.seconds == 3600
        for id in ancestor_ids(self.leaf, record.labels):
            self.site.until_archived(id, "routed")
        if self.state == "failed":
            self.letter(self.leaf)


class Plain(Family):
    def send(self):
        recipient = self.who.id if self.channel == "inbox" else getattr(self.who, self.channel)
        content = {"subject": "A", "body": "B"}
        if self.channel == "sms":
            content = {"template": "single-sms", "variables": {"code": "7"}}
        self.post("notifications", channel=self.channel, recipient=recipient, **content)


class Run(Family):
    def send(self):
        content = {"template": f"{self.workflow}-{self.channel}", "variables": {"code": "7"}}
        self.post("notifications", channel="person", recipient=self.who.id, **content)
        self.leaf = f"{self.request}:{self.channel}"


class Message(Run):
    is_request = False

    def find_ids(self):
        self.id, self.parent = self.leaf, self.request


class Digest(Run):
    """It has one item, whose label stands for its own."""

    workflow, is_request = "digest", False

    def find_ids(self):
        self.site.until_archived(self.request, "routed")
        self.id = self.status(self.request)["digest"]
        self.leaf = f"{self.id}:{self.channel}"


class Broadcast(Family):
    routed_descendants = 1

    def send(self):
        content = {"template": f"{self.workflow}-{self.channel}", "variables": {"code": "7"}}
        self.post("broadcasts", people=[self.who.id], **content)
        self.leaf = f"{run_id(self.request, person_key(self.who.id))}:{self.channel}"


class Event(Family):
    responses = WEBHOOK_RESPONSES

    def prepare(self):
        self.recipient, self.leaf = f"/hook/{self.name}", f"{self.request}:main"
        endpoint = {"id": "main", "url": self.site.sandbox.http_url + self.recipient}
        self.call("PUT", f"tenants/{self.name}", {})
        self.call("POST", f"tenants/{self.name}/endpoints", endpoint)

    def send(self):
        self.post(f"tenants/{self.name}/events", type="invoice.paid", data={"invoice": 7})

    def recover(self):
        super().recover()
        self.call("PATCH", f"tenants/{self.name}/endpoints/main", {"enabled": True})


class Delivery(Event):
    is_request = False

    def find_ids(self):
        self.id, self.parent = self.leaf, self.request


class Callback(Family):
    """It belongs to no API key, so only commands reach it."""

    is_request = False
    responses = WEBHOOK_RESPONSES

    def prepare(self):
        self.callback = self.site.unused_callbacks.pop()
        self.label, self.recipient = f"callback={self.callback}", f"/hook/{self.callback}"

    def send(self):
        options = "--subject=A", "--body=B", "--id", self.request, "--callback", self.callback
        self.command("send", "email", self.who.email, *options)

    def find_ids(self):
        self.site.until_archived(self.request, "sent")
        self.id = self.leaf = self.status(self.request)["callbacks"][0]["id"]

    def recover(self):
        super().recover()
        url = f"https://{self.callback}.callback.invalid/"
        assert self.site.deployment.cli("suppression", "remove", "webhook", url).returncode == 0

    def status(self, id):
        return self.printed_status(id)

    def cancel_by_id(self):
        self.command("cancel", self.id, "--yes")

    def cancel_by_label(self):
        self.command("cancel", "--label", self.label, "--yes")


ROWS = {
    Kind.PLAIN: Plain,
    Kind.RUN: Run,
    Kind.MESSAGE: Message,
    Kind.DIGEST: Digest,
    Kind.BROADCAST: Broadcast,
    Kind.EVENT: Event,
    Kind.DELIVERY: Delivery,
    Kind.CALLBACK: Callback,
}

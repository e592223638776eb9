"""The soak's traffic: every kind of notification, to recipients that were never seen before."""

import os
from base64 import b64encode
from datetime import UTC, datetime, timedelta

from notify.testing.sandbox import Answer

ATTACHMENTS = [{"filename": "a.bin", "content": b64encode(os.urandom(1_000_000)).decode()}]
HOOK_FAILURES = (Answer(status=400), Answer(status=500), Answer(reset="after"), Answer(status=429))


class Traffic:
    def __init__(self, shop):
        self.shop, self.sandbox = shop, shop.deployment.sandbox
        self.rounds = 0
        self.mailboxes = []
        """The addresses that must get exactly one email."""

    def round(self):
        """Sends about twenty notifications, some of which fail."""
        n = self.rounds = self.rounds + 1
        send = self.shop.send
        send(f"code-{n}", "sms", f"+336123{n:05}", body=f"Code {n}", priority="urgent")
        send(f"text-{n}", "sms", f"+4917012{n:05}", body="Hello", callback="shop")
        send(f"nowhere-{n}", "person", f"nobody-{n}", template="letter", variables={"number": n})
        send(f"push-{n}", "push", f"ios:{n:064x}", body="Hello")
        self.email(f"plain-{n}")
        self.email(f"later-{n}", send_at=(datetime.now(UTC) + timedelta(seconds=5)).isoformat())
        self.email(f"{('full', 'gone', 'drop')[n % 3]}-{n}", arrives=False)
        self.hook(f"ok-{n}", Answer())
        self.hook(f"bad-{n}", HOOK_FAILURES[n % len(HOOK_FAILURES)])
        self._people(n)
        self._tenant(n)

    def _people(self, n):
        shop, workflow = self.shop, ("parcel", "comments", "letter")[n % 3]
        shop.run(f"run-{n}", workflow, shop.store(f"person-{n}"))
        reader = shop.store(f"reader-{n}")
        cast = {"template": "letter", "people": [reader], "variables": {"number": n}}
        shop.call("POST", "/v1/broadcasts", cast | {"id": f"cast-{n}"})
        self.mailboxes += [f"person-{n}@example.com", f"{reader}@example.com"]

    def _tenant(self, n):
        call, path = self.shop.call, f"/v1/tenants/t{n}"
        call("PUT", path, {"name": f"Tenant {n}"})
        call("POST", f"{path}/endpoints", {"url": f"{self.sandbox.http_url}/hook/t{n}"})
        call("POST", f"{path}/events", {"type": "invoice.paid", "data": {"number": n}})

    def large_messages(self, *, refused):
        """Sends a burst that occupies every slot for email."""
        for number in range(12):
            name = f"{'full' if refused else 'slow'}-{self.rounds}-{number}"
            self.email(name, arrives=not refused, attachments=ATTACHMENTS)
            answer = Answer(status=400 if refused else 200, delay=1)
            self.hook(f"hook-{name}", answer, "x" * 200_000)

    def large_dead_letters(self):
        """Sends a burst to an address that has bounced, so that no attempt is made."""
        fields = {"subject": "Hi", "body": "Hello", "attachments": ATTACHMENTS}
        for number in range(12):
            self.shop.send(f"dead-{self.rounds}-{number}", "email", "gone-1@example.com", **fields)

    def email(self, name, *, arrives=True, **fields):
        self.shop.send(name, "email", f"{name}@example.com", subject="Hi", body="Hello", **fields)
        if arrives:
            self.mailboxes.append(f"{name}@example.com")

    def hook(self, name, answer, text="Hello"):
        self.sandbox.script(f"/hook/{name}", answer)
        self.shop.send(name, "webhook", f"{self.sandbox.http_url}/hook/{name}", data={"text": text})

"""A deployment with the encryption key, and a tenant whose endpoints are at the sandbox."""

import json
from contextlib import contextmanager
from uuid import uuid4

from standardwebhooks import Webhook, WebhookVerificationError

from notify import Endpoints, Tenants
from notify.core.directory.endpoints import new_secret
from tests.support.deployment import PROVIDERS
from tests.support.waiting import eventually
from tests.support.workflows.people_site import people_site

KEY = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGH"
CALLBACK_SECRET = new_secret()


@contextmanager
def endpoints_site(directory, servers, webhooks=PROVIDERS["webhook"], **options):
    """Starts no process. The callback ``shop`` is at the sandbox."""
    providers = {"sms": None, "email": PROVIDERS["email"], "webhook": webhooks}
    with people_site(directory, servers, providers=providers, **options) as site:
        (site.config / "channels/person.toml").unlink()
        (directory / "callback-secret").write_text(CALLBACK_SECRET)
        (site.config / "callbacks.toml").write_text(
            f'[shop]\nurl = "{site.sandbox.http_url}/hook/shop"\nevents = ["unknown"]\n'
            f'secret_file = "{directory}/callback-secret"\n'
        )
        site.deployment.environ["NOTIFY_ENCRYPTION_KEY"] = KEY
        site.reload()
        yield site


class Customer:
    """A stored tenant that no other test uses."""

    def __init__(self, site):
        self.site, self.id = site, f"acme-{uuid4().hex[:8]}"
        self.tenants.put(self.id)

    @property
    def tenants(self):
        return Tenants.on(self.site.stores, by="test")

    @property
    def endpoints(self):
        return Endpoints.on(self.site.stores, by="test")

    def path(self, name="main"):
        return f"/hook/private-{self.id[5:][::-1]}/{name}"

    def url(self, name="main"):
        return self.site.sandbox.http_url + self.path(name)

    def add(self, name="main", **fields):
        return self.endpoints.create(self.id, self.url(name), id=name, **fields)

    def send(self, type="invoice.paid", data=None, **fields):
        return self.site.client.send_event(self.id, type, data or {"invoice": 7}, **fields)

    def accepted(self, name="main"):
        return self.site.accepted(self.path(name))

    def requests(self, name="main", count=1):
        """Waits until the endpoint has accepted so many, and returns them."""
        eventually(lambda: len(self.accepted(name)) >= count, f"{count} requests at {name}", 60)
        return self.accepted(name)


def verifies(request, secret):
    try:
        return Webhook(secret).verify(request.body, request.headers) == json.loads(request.body)
    except WebhookVerificationError:
        return False

"""A site with the shipped files for SMS and WhatsApp, and two providers on each channel."""

import json
import signal
from contextlib import closing, contextmanager

import requests

from notify.config.receipts import ReceiptScope
from notify.core.notification import Notification
from tests.delivery.second_tries.vendors import TOKEN, Vendors
from tests.support.deployment import ROOT
from tests.support.waiting import eventually
from tests.support.workflows.people_site import Someone, people_site

RELOADED = "configuration read again"
TWILIO = """
[[providers]]
name = "{name}"
type = "profile"
profile = "{profile}"
values = {{ account = "AC{name[0]:0>32}", sender = "+15005550006", api = "{url}/{name}" }}
secrets.auth_token_file = "{directory}/token"
breaker.enabled = false
"""
META = """
[[providers]]
name = "meta"
type = "profile"
profile = "whatsapp-cloud"
values = {{ phone_number_id = "1", language = "en_US", api = "{url}/meta" }}
secrets.token_file = "{directory}/token"
breaker.enabled = false
templates.login = {{ id = "login_code", variables = ["code"] }}
"""
TEMPLATES = "".join(
    f'templates.{name} = {{ id = "HX{digit * 32}", variables = ["code"] }}\n'
    for name, digit in (("login", "1"), ("only_twilio", "2"))
)
CALLBACK = """
[shop]
url = "{url}/hook/shop"
secret_file = "{directory}/key"
events = ["delivered", "undelivered", "failed", "unknown", "cancelled", "reached", "missed"]
"""


def _shipped(path):
    """The settings of a shipped file, without its sandbox provider."""
    return (ROOT / "config/channels" / path).read_text().partition("\n[[providers]]")[0]


class Site:
    def __init__(self, people, vendors):
        self.people, self.vendors, self.deployment = people, vendors, people.deployment
        self.stores, self.cli = people.stores, people.deployment.cli
        address = people.settings.receipts.address(ReceiptScope("whatsapp", "meta"))
        vendors.meta_receipts_url = address.url
        self.key = self.deployment.api_key("shop")

    def send(self, channel="sms", **fields):
        """Sends a login code to a new number. Returns the id and the provider's request."""
        who = Someone()
        content = {"body": "Your code is 5521"}
        if channel == "whatsapp":
            content = {"provider_template": "login", "provider_variables": {"code": "5521"}}
        given = {"id": f"shop:{who.run}", "priority": "urgent", "callback": "shop"}
        given |= content | fields
        self.people.client.send(Notification(channel=channel, recipient=who.sms, **given))
        return given["id"], self.request(who.sms, 1)

    def request(self, number, count):
        eventually(lambda: len(self.vendors.to(number)) >= count, f"request {count} for {number}")
        return self.vendors.to(number)[count - 1]

    def status(self, id):
        return json.loads(self.cli("status", id, "--json").stdout)

    def until(self, id, state, generation=1):
        """Waits until the archive has this state, and no second try is expected any more."""

        def reached():
            latest = self.stores.records.get(id)[-1:]
            found = [(each.state, each.generation) for each in latest]
            return found == [(state, generation)] and not self.status(id)["second_try"]

        eventually(reached, f"{id} is {state} in generation {generation}")
        return self.status(id)

    def events(self, id, count):
        """Waits for so many callbacks, and returns all of them in their order."""

        def taken():
            hooks = (each for each in self.people.sandbox.received() if each.channel == "webhook")
            found = [data for each in hooks if (data := json.loads(each.body)["data"])["id"] == id]
            return found if len(found) >= count else None

        found = eventually(taken, f"{count} callbacks for {id}")
        return sorted(found, key=lambda data: (data["sequence"], data["at"]))

    def over_http(self, id):
        url = f"{self.deployment.api_url}/v1/notifications/{id}"
        return requests.get(url, headers={"Authorization": f"Bearer {self.key}"}, timeout=10).json()

    def has_copy(self, id):
        return self.stores.ledger.second_tries.get(id) is not None

    def reload_workers(self):
        for worker in self.workers:
            before = worker.text().count(RELOADED)
            worker.popen.send_signal(signal.SIGHUP)
            eventually(lambda w=worker, n=before: w.text().count(RELOADED) > n, "the reload")

    def forget_failures(self):
        """Ends the streaks, so that the next message goes to the first provider."""
        for channel, settings in self.people.settings.channels.items():
            for provider in settings.providers if channel in ("sms", "whatsapp") else ():
                assert self.cli("providers", "enable", channel, provider.name).returncode == 0


@contextmanager
def second_try_site(directory, servers, more="", meta="", console=False, is_minimal=False):
    """Starts the API, but no worker and no archiver.

    ``more`` is added to both channels' settings, and ``meta`` to that provider's. A minimal
    site has only providers in its file for SMS.
    """
    (directory / "token").write_text(TOKEN)
    with closing(Vendors()) as vendors:
        values = {"url": vendors.url, "directory": directory}
        sms = (TWILIO.format(name=each, profile="twilio", **values) for each in ("acme", "backup"))
        twilio = TWILIO.format(name="direct", profile="twilio-whatsapp", **values) + TEMPLATES
        channels = {
            "sms": ("" if is_minimal else _shipped("sms.toml")) + more + "".join(sms),
            "whatsapp": _shipped("optional/whatsapp.toml")
            + more
            + twilio
            + META.format(**values)
            + meta,
        }
        with people_site(directory, servers, channels, providers={}) as people:
            callback = CALLBACK.format(url=people.sandbox.http_url, directory=directory)
            (people.config / "callbacks.toml").write_text(callback)
            people.reload()
            site = Site(people, vendors)
            site.deployment.api(console=console)
            yield site

"""Real pipelines and stores on Redis, with ``Vendors``, a list for RabbitMQ, and a clock."""

import json
import time
from datetime import UTC, datetime
from uuid import uuid4

from notify.config import load_settings
from notify.core.message import Envelope, decode
from notify.delivery.results import PauseQueue
from notify.intake import SendRequest, build
from notify.operations.tenants.accounts import Accounts
from notify.operations.tenants.tenants import Tenants
from notify.stores import Stores
from notify.stores.limits.provider_health import conditions_of
from notify.worker.assembly import PipelineFactory
from tests.support.deployment import new_archive

PLATFORM, PATIENT = "+15005550000", "+14155550123"
OWN = 'tenant_values = ["account", "sender"]\ntenant_secrets = ["auth_token"]'
SHARED_LOGIN = 'values.account = "ACplatform"\nsecrets.auth_token_file = "platform-token"'
ONLY_NUMBER = f'tenant_values = ["sender"]\n{SHARED_LOGIN}'


def provider(name, *lines, profile="twilio"):
    head = f'[[providers]]\nname = "{name}"\ntype = "profile"\nprofile = "{profile}"'
    return "\n".join([head, 'values.api = "${VENDORS}"', *lines, ""])


SHARED = provider("platform", SHARED_LOGIN, f'values.sender = "{PLATFORM}"')
CLINICS = provider("clinics", OWN)


def number_of(tenant, provider="clinics"):
    return f"+1500555{tenant[1:]:0>2}{len(provider):02}"


class Site:
    """Tenants are "c1", "c2" and so on. Time passes only where somebody waits."""

    def __init__(self, directory, redis_url, stack, vendors):
        self.directory, self.vendors, self._stack = directory, vendors, stack
        for folder in ("channels", "secrets"):
            (directory / folder).mkdir()
        (directory / "notify.toml").touch()
        for name in ("key", "other-key", "receipts", "platform-token"):
            (directory / "secrets" / name).write_text(uuid4().hex + uuid4().hex)
        vendors.tokens["ACplatform"] = (directory / "secrets/platform-token").read_text()
        self.environ = {
            "NOTIFY_CONFIG": str(directory),
            "NOTIFY_REDIS_URL": redis_url,
            "NOTIFY_REDIS_PREFIX": uuid4().hex,
            "NOTIFY_ARCHIVE_URL": new_archive(directory),
            "NOTIFY_ENCRYPTION_KEY_FILE": "key",
            "NOTIFY_RECEIPTS_SECRET_FILE": "receipts",
            "NOTIFY_RECEIPTS_URL": "https://notify.example.com/receipts",
            "VENDORS": vendors.url,
        }
        self.ahead = self.paused = 0.0
        self.delayed, self.dead, self.events, self.workers = [], [], [], {}

    def time(self):
        return time.time() + self.ahead

    def now(self):
        return datetime.fromtimestamp(self.time(), UTC)

    def load(self, *tables, channel="sms"):
        (self.directory / f"channels/{channel}.toml").write_text("".join(tables))
        self.settings = load_settings(environ=self.environ)
        return self.settings.problems

    def start(self, *tables, channel="sms"):
        """Starts a worker, or replaces it."""
        assert not self.load(*tables, channel=channel)
        self.stores = self._stack.enter_context(Stores(self.settings))
        self.accounts = Accounts.on(self.stores, by="test")
        self.tenants = Tenants.on(self.stores, by="test")
        self.factory = PipelineFactory(self.settings, self._pause)
        self._stack.callback(self.factory.close)
        self.channel, self.worker = channel, self.factory.pipeline(channel, 2)
        self.worker.now = self.now

    def onboard(self, tenant, provider="clinics", token=None):
        """Stores a tenant with a subaccount, by default with the right token."""
        self.tenants.put(tenant)
        login = f"AC{tenant}{provider}"
        self.vendors.tokens[login] = f"secret-of-{login}"
        values = {"account": login, "sender": number_of(tenant, provider)}
        secrets = {"auth_token": token or self.vendors.tokens[login]}
        return self.accounts.set(tenant, provider, values=values, secrets=secrets)

    def _pause(self, seconds):
        self.ahead += seconds
        self.paused += seconds
        return False

    def queue(self, tenant=None, **fields):
        defaults = {"channel": self.channel, "recipient": PATIENT, "body": "Hi", "id": uuid4().hex}
        request = SendRequest(tenant=tenant, **defaults | fields)
        return Envelope(notification=build(request), first_queued=self.now())

    def send(self, tenant=None, **fields):
        return self.deliver(self.queue(tenant, **fields))

    def deliver(self, envelope):
        """Returns the result, or "paused". ``senders`` then has those of its requests."""
        before = len(self.vendors.calls)
        try:
            return self.worker.deliver(envelope)
        except PauseQueue:
            return "paused"
        finally:
            self.senders = [each.sender for each in self.vendors.calls[before:]]
            self.worker.providers.health.report()

    def retry(self):
        """Delivers the message that was delayed last, after its delay."""
        self.ahead += self.last_delay
        return self.deliver(self.delayed.pop())

    def state(self, tenant, provider="clinics"):
        return self.accounts.get(tenant, provider).state

    def paging(self):
        providers = self.settings.channel(self.channel).providers
        states = self.stores.limits.states(self.channel, [each.name for each in providers])
        found = conditions_of(self.channel, providers, states)
        return [name for name, each in found.items() if each.is_down]

    # The site stands in for the workers' publisher.

    def publish(self, exchange, message):
        if "dead" in exchange:
            self.dead.append(message)
            return
        envelope = decode(message.headers, json.loads(message.body)[1]["notification"])
        if envelope.notification.channel == "webhook":
            self.events.append(envelope.notification)
            return
        is_delayed = exchange.startswith("notify.delay.")
        self.last_delay = int(exchange.rpartition(".")[2].removesuffix("s")) if is_delayed else 0
        self.delayed.append(envelope)

    def close(self):
        pass

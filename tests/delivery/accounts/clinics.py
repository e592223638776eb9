"""The site of the guide to tenants' accounts, with real processes and ``Vendors``."""

import json
import re
from base64 import b64encode
from contextlib import closing, contextmanager
from itertools import count
from uuid import uuid4

import requests
from notify_client import Client

from notify.config.receipts import ReceiptScope
from notify.operations.api_keys import create_key
from tests.delivery.accounts.vendors import Vendors
from tests.support.manual import MANUAL, fenced
from tests.support.waiting import eventually
from tests.support.workflows.people_site import people_site

GUIDE = MANUAL.with_name("tenant-accounts.md")
SECRET = b64encode(b"a secret of the platform, 32 b..").decode()
PLATFORM, PLATFORM_LOGIN = "+12025550100", "AC0123456789abcdef0123456789abcdef"
NUMBERS = f"""
[[providers]]
name = "numbers"
type = "profile"
profile = "twilio"
values.account = "{PLATFORM_LOGIN}"
values.api = "${{VENDORS}}"
secrets.auth_token_file = "twilio-token"
tenant_values = ["sender", "messaging_service"]
replies_callback = "shop"
"""
META = """
[[providers]]
name = "{name}"
type = "profile"
profile = "whatsapp-cloud"
values = {{ api = "${{VENDORS}}", language = "en"{values} }}
secrets = {{ token_file = "twilio-token", app_secret_file = "twilio-token" }}
vendor_account = "app"
replies_callback = "shop"
"""
WHATSAPP = META.format(name="meta", values=', phone_number_id = "100"')
WHATSAPP += META.format(name="meta-clinics", values="") + 'tenant_values = ["phone_number_id"]\n'
_serials = count(200)


def new_patient():
    return f"+14155550{next(_serials)}"


@contextmanager
def clinics_site(directory, servers):
    """Starts no process. ``shop`` is the light client, with a key for everything."""
    files = dict(fenced(GUIDE, "toml"))
    sms = files["config/channels/sms.toml"]
    # The mock stands in for Twilio, so each provider must get its address.
    sms = re.sub(r"values = \{", 'values = { api = "${VENDORS}",', sms)
    sms = sms.replace("tenant_values =", 'values.api = "${VENDORS}"\ntenant_values =')
    assert sms.count("VENDORS") == sms.count("[[providers]]")
    with closing(Vendors()) as vendors, people_site(directory, servers) as site:
        hook = f"{site.sandbox.http_url}/hook/shop"
        callbacks = re.sub(r"https://[^\"]+", hook, files["config/callbacks.toml"])
        (site.config / "callbacks.toml").write_text(callbacks)
        (site.config / "secrets").mkdir()
        for name in ("twilio-token", "callback-shop", "encryption-key"):
            (site.config / "secrets" / name).write_text(SECRET)
        head = "[queues.normal]\nnice = 0\n"
        (site.config / "channels/sms.toml").write_text(head + sms + NUMBERS)
        (site.config / "channels/whatsapp.toml").write_text(head + WHATSAPP)
        (site.config / "channels/webhook.toml").write_text(
            f'{head}[[providers]]\nname = "hooks"\ntype = "profile"\nprofile = "plain"\n'
        )
        site.deployment.environ["VENDORS"] = vendors.url
        site.deployment.environ["NOTIFY_ENCRYPTION_KEY_FILE"] = "encryption-key"
        site.reload()
        site.deployment.declare()
        vendors.tokens |= {PLATFORM_LOGIN: SECRET, "100": SECRET}
        scopes = ["send", "read", "people", "tenants", "accounts", "suppressions"]
        _, site.key = create_key(site.config, name="app", scopes=scopes, callback="shop")
        with Client(site.deployment.api_url, site.key) as site.shop:
            site.vendors = vendors
            yield site


class Clinic:
    """A new tenant with an account at a provider of the site."""

    def __init__(self, site, provider="clinics"):
        self.site, self.provider, serial = site, provider, next(_serials)
        self.id, self.number, self.token = f"c{serial}", f"+12025550{serial}", SECRET
        self.channel, values, secrets = "sms", {"sender": self.number}, None
        if provider == "clinics":
            self.token, values["account"] = uuid4().hex, f"AC{serial:032}"
            site.vendors.tokens[values["account"]], secrets = self.token, {"auth_token": self.token}
        elif provider == "meta-clinics":
            self.channel, self.number = "whatsapp", f"10654{serial}"
            site.vendors.tokens[self.number], values = SECRET, {"phone_number_id": self.number}
        site.shop.tenants.put(self.id)
        account = site.shop.tenants.set_account(self.id, provider, values=values, secrets=secrets)
        self.url = account.receipts_url

    def send(self, patient):
        """Returns the finished status of a message."""
        return finished(self.site, patient, self.channel, tenant=self.id)

    def reply(self, patient, text, **options):
        options = {"token": self.token} | options
        return post_as_twilio(self.url, From=patient, To=self.number, Body=text, **options)


def finished(site, patient, channel="sms", **fields):
    id = site.shop.send(channel, patient, body="Hi", **fields).id

    def status():
        found = site.shop.status(id)
        return found if found.state in ("sent", "delivered", "failed") else None

    return eventually(status, "the message's end")


def url_of(site, provider, channel="sms"):
    return site.settings.receipts.address(ReceiptScope(channel, provider)).url


def post_as_twilio(url, *, token, through=None, **form):
    """Returns the HTTP status. ``through`` is the base URL of another process of the API."""
    from twilio.request_validator import RequestValidator

    url, form = url.partition("#")[0], {"MessageSid": f"SM{uuid4().hex}"} | form
    headers = {"X-Twilio-Signature": RequestValidator(token).compute_signature(url, form)}
    target = re.sub("^http://[^/]+", through, url) if through else url
    return requests.post(target, data=form, headers=headers, timeout=60).status_code


def events(site, type, **wanted):
    """Returns the data of the callbacks with this type and these values."""
    bodies = [json.loads(each.body) for each in site.sandbox.received("/hook/shop")]
    return [e["data"] for e in bodies if e["type"] == type and wanted.items() <= e["data"].items()]

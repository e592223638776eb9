"""One site for each file, with a worker, an archiver, the API and the console."""

import pytest
from notify_client import Client

from notify.operations.api_keys import create_key
from tests.support.deployment import PROVIDERS
from tests.support.web.api_client import Application
from tests.support.workflows.endpoints_site import Customer, endpoints_site

SCOPES = ["send", "read", "tenants", "endpoints"]
KEYS = {
    "shop": {"scopes": SCOPES, "callback": "shop"},
    "vault": {"scopes": ["secrets"]},
    "old": {"scopes": ["send", "read", "tenants", "reveal"]},
    "texts": {"scopes": SCOPES, "channels": ["sms"]},
    "trial": {"scopes": SCOPES, "test": True},
}
DISABLING = '[endpoints]\ngive_up_after = "2s"\nminimum_failures = 3\n'
REPORT = 'report_channel = "email"\nreport_recipient = "ops@example.com"\n'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    """``apps`` has an application for each of ``KEYS``, and ``light`` is the shop's client."""
    directory, webhooks = tmp_path_factory.mktemp("site"), PROVIDERS["webhook"] + DISABLING + REPORT
    with endpoints_site(directory, servers, webhooks, give_up_after="1h") as site:
        deployment = site.deployment
        keys = {name: create_key(site.config, name=name, **each)[1] for name, each in KEYS.items()}
        site.apps = {name: Application(deployment.api_url, key) for name, key in keys.items()}
        site.light = Client(deployment.api_url, keys["shop"])
        api = deployment.api(console=True)
        site.start_worker()
        deployment.archiver()
        yield site
        assert "request failed" not in api.text(), api.text()


@pytest.fixture
def customer(site):
    return Customer(site)

"""A site with people, push and the inbox, a worker, an archiver and the API."""

from base64 import b64decode
from email import message_from_bytes, policy

import pytest
from notify_client import Client

from notify.operations.api_keys import create_key
from tests.support.deployment import PROVIDERS, ROOT
from tests.support.link_settings import links_environ
from tests.support.waiting import eventually
from tests.support.web.api_client import Application
from tests.support.workflows.people_site import CATEGORIES, people_site

EVERYTHING = ["send", "read", "reveal", "people", "tenants", "topics", "broadcast"]
KEYS = {
    "shop": {
        "scopes": EVERYTHING,
        "senders": ["*@example.com"],
        "priorities": ["normal", "urgent"],
    },
    "other": {"scopes": EVERYTHING},
    "old": {"scopes": ["send", "read", "people"]},
    "rated": {"scopes": EVERYTHING, "rate": "10/h", "priorities": ["normal"]},
    "trial": {"scopes": EVERYTHING, "test": True, "isolated": True},
}
MORE_CATEGORIES = """
[offers]
title = { en = "Offers", de = "Angebote" }
description = "What is cheap."
default = false
"""
CHANNELS = {"inbox": "\n", "push": (ROOT / "config/channels/optional/push.toml").read_text()}
SENDERS = '[senders]\nallowed = ["*@example.com"]\n'
EMAIL_ONLY = 'steps = [{ send = ["email"] }]'
SMS_ONLY = 'steps = [{ send = ["sms"] }]'


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    """``apps`` has an application for each of ``KEYS``, and ``light`` is the shop's client."""
    providers = {
        "sms": f"{PROVIDERS['sms']}breaker.enabled = false\n",
        "email": f"{PROVIDERS['email']}breaker.enabled = false\n{SENDERS}",
        "webhook": None,
    }
    directory, options = tmp_path_factory.mktemp("site"), {"give_up_after": "1h"}
    with people_site(directory, servers, CHANNELS, providers=providers, **options) as site:
        deployment = site.deployment
        deployment.environ |= links_environ(directory, f"{deployment.api_url}/p")
        deployment.environ["NOTIFY_LINKS_NAME"] = "Example Cloud"
        (site.config / "categories.toml").write_text(CATEGORIES + MORE_CATEGORIES)
        site.reload()
        keys = {name: create_key(site.config, name=name, **each)[1] for name, each in KEYS.items()}
        site.apps = {name: Application(deployment.api_url, key) for name, key in keys.items()}
        site.light = Client(deployment.api_url, keys["shop"])
        api = deployment.api(console=True)
        site.start_worker()
        deployment.archiver()
        yield site
        assert "request failed" not in api.text(), api.text()


def emails(site, who, count=1):
    """Waits until the person has got so many emails, and returns them parsed."""
    eventually(lambda: len(site.accepted(who.email)) >= count, f"{count} emails to {who.id}")
    return [
        message_from_bytes(b64decode(e.raw), policy=policy.default)
        for e in site.accepted(who.email)
    ]


def cli(site, *arguments):
    ran = site.deployment.cli(*arguments)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout

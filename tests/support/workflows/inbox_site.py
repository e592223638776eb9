"""A site with the channels inbox and person, a worker, an archiver and the API."""

from contextlib import closing
from uuid import uuid4

import pytest

from notify import Inbox, load_settings
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment
from tests.support.link_settings import links_environ
from tests.support.rabbitmq.vhosts import new_vhost

KEYS = {
    "shop": {"scopes": ["send", "read", "people"]},
    "trial": {"name": "shop", "scopes": ["people"], "test": True},
    "isolated": {"name": "shop", "scopes": ["people"], "test": True, "isolated": True},
    "sender": {"scopes": ["send", "read"]},
}


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory, origin):
    """Its ``keys`` has each of ``KEYS``. Its processes have the installed permissions."""
    directory = tmp_path_factory.mktemp("inbox")
    inbox = f'[inbox]\norigins = ["{origin}"]\n'
    channels = {"inbox": inbox, "person": "\n", "webhook": None}
    options = {"providers": channels, "give_up_after": "1h"}
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)) as site,
    ):
        site.environ |= links_environ(directory, f"{site.api_url}/p")
        site.settings = load_settings(environ=site.environ)
        site.environ["NOTIFY_BROKER_URLS"] = site.worker_url()
        site.keys = {
            name: create_key(directory / "config", **{"name": name} | values)[1]
            for name, values in KEYS.items()
        }
        api = site.api(console=True)
        site.worker("inbox")
        site.until_logged(site.archiver(), "consuming inbox items")
        yield site
        assert "request failed" not in api.text(), api.text()


@pytest.fixture
def inbox(site):
    with Inbox(site.settings) as opened:
        yield opened


@pytest.fixture
def person():
    """The id of somebody whose inbox is empty."""
    return f"{uuid4().hex}@example.com"

"""One site with an API, a worker and an archiver for all tests of the light client."""

import os
from base64 import b64encode
from contextlib import closing
from uuid import uuid4

import pytest

from notify.operations.api_keys import create_key
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment
from tests.support.rabbitmq.vhosts import new_vhost

KEYS = {
    "shop": {"scopes": ["send", "read", "suppress"], "senders": ["shop@example.com"]},
    "billing": {"callback": "billing"},
    "slow": {"rate": "2/s"},
}


@pytest.fixture(scope="package")
def site(servers, tmp_path_factory):
    """Its directory has a file for each of ``KEYS``, and the callback's ``secret``."""
    directory = tmp_path_factory.mktemp("light")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        config, secret = directory / "config", directory / "secret"
        secret.write_bytes(b64encode(os.urandom(32)) + b"\n")
        (config / "callbacks.toml").write_text(
            f'[billing]\nurl = "{sandbox.http_url}/hook/billing"\nsecret_file = "{secret}"\n'
            'events = ["sent"]\n'
        )
        with (config / "channels" / "email.toml").open("a") as email:
            email.write('[senders]\nallowed = ["shop@example.com"]\n')
        for name, values in KEYS.items():
            _, key = create_key(config, **{"name": name, "scopes": ["send", "read"]} | values)
            (directory / name).write_text(key)
        site.start("worker", "normal")
        site.api()
        site.archiver()
        yield site


@pytest.fixture
def environment(site, monkeypatch):
    monkeypatch.setenv("NOTIFY_API_URL", site.api_url)
    monkeypatch.setenv("NOTIFY_API_KEY", (site.directory / "shop").read_text())

"""One site with an API, a worker and an archiver for all tests of the light client."""

import os
import shutil
from base64 import b64encode

import pytest

from notify.operations.api_keys import create_key
from tests.support.deployment import ROOT
from tests.support.workflows.families_site import SCOPES, families_site
from tests.support.workflows.people_site import write_workflow
from tests.support.workflows.sequences_site import write_sequence

KEYS = {
    "shop": {
        "scopes": [*SCOPES, "suppress", "suppressions", "schedules", "usage"],
        "senders": ["shop@example.com"],
    },
    "billing": {"callback": "billing"},
    "guide": {"scopes": ["send", "people"], "priorities": ["normal", "urgent"]},
    "sender": {},
    "trial": {"test": True},
    "slow": {"rate": "2/s"},
    "team": {"rate": "10/m"},
}


@pytest.fixture(scope="package")
def site(servers, tmp_path_factory):
    """Its directory has a file for each of ``KEYS``, and the callback's ``secret``."""
    directory = tmp_path_factory.mktemp("light")
    with families_site(directory, servers) as made:
        site = made.deployment
        config, secret = directory / "config", directory / "secret"
        secret.write_bytes(b64encode(os.urandom(32)) + b"\n")
        (config / "callbacks.toml").write_text(
            f'[billing]\nurl = "{site.sandbox.http_url}/hook/billing"\nsecret_file = "{secret}"\n'
            'events = ["sent"]\n'
        )
        with (config / "channels" / "email.toml").open("a") as email:
            email.write('[senders]\nallowed = ["shop@example.com"]\n')
        with (config / "categories.toml").open("a") as file:
            file.write('[orders]\ntitle = "Orders"\n[offers]\ntitle = "Offers"\ndefault = false\n')
        for name in ("news", "offers"):
            write_workflow(config, name, 'steps = [{ send = ["email"] }]', name)
        write_sequence(
            config,
            'tips workflow = "news"; after = "1d"',
            'offer workflow = "offers"; after = "3d"; even_if_acknowledged = true',
            name="series",
        )
        write_sequence(
            config,
            'eve workflow = "news"; before = "1d"; of = "day"; time = "18:00"',
            'desk workflow = "news"; before = "1h"; of = "start"; role = "desk"',
            name="visit",
        )
        for name in ("code", "shipped"):
            shutil.copytree(ROOT / "config/templates" / name, config / "templates" / name)
        # Its quiet hours would make tests depend on the time of day.
        workflow = config / "templates/shipped/workflow.toml"
        workflow.write_text(workflow.read_text().replace("\nquiet =", "\n# quiet ="))
        (config / "api-keys.toml").unlink()
        for name, values in KEYS.items():
            _, key = create_key(config, **{"name": name, "scopes": ["send", "read"]} | values)
            (directory / name).write_text(key)
        site.start("worker", "normal")
        site.api_process = site.api()
        site.archiver()
        yield site


@pytest.fixture
def environment(site, monkeypatch):
    monkeypatch.setenv("NOTIFY_API_URL", site.api_url)
    monkeypatch.setenv("NOTIFY_API_KEY", (site.directory / "shop").read_text())

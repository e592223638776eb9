"""One deployment for each file, with templates, a callback and a folder of attachments."""

import os
import shutil
from base64 import b64encode
from contextlib import closing
from uuid import uuid4

import pytest

from notify import load_settings
from notify.stores import provision
from notify.testing.sandbox import Sandbox
from tests.intake.templates import write_template
from tests.support.deployment import ROOT, Deployment
from tests.support.rabbitmq.vhosts import new_vhost


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    directory = tmp_path_factory.mktemp("intake")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, f"t{uuid4().hex[:8]}")) as site,
    ):
        config, secret, files = directory / "config", directory / "secret", directory / "files"
        secret.write_bytes(b64encode(os.urandom(32)))
        (config / "callbacks.toml").write_text(
            f'[shop]\nurl = "{sandbox.http_url}/hook/events"\nsecret_file = "{secret}"\n'
            'events = ["failed", "cancelled"]\n'
        )
        files.mkdir()
        (files / "7.txt").write_text("Invoice 7")
        with (config / "channels/email.toml").open("a") as file:
            file.write(f'[attachments]\nfolders = {{ invoices = "{files}" }}\n')
            file.write('[senders]\nallowed = ["shop@example.com", "*@brand.example"]\n')
        write_template(site, "order", "{{ name }} has {{ n + 1 }} items", name="line", n="integer")
        (config / "templates/order/de").mkdir()
        (config / "templates/order/de/sms.txt").write_text("{{ name }} hat {{ n + 1 }} Artikel")
        write_template(site, "fixed", "Wake up")
        shutil.copy(ROOT / "config/channels/optional/push.toml", config / "channels")
        (config / "channels/person.toml").touch()
        (config / "categories.toml").write_text('[account]\ntitle = "Account"\nrequired = true\n')
        (config / "templates/order/workflow.toml").write_text(
            'category = "account"\nsteps = [{ send = ["sms"] }]\n'
        )
        site.settings = load_settings(environ=site.environ)
        provision.declare_all(site.settings)
        yield site

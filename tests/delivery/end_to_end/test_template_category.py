"""A plain message uses the provider for its template's category, however it comes in."""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import count
from uuid import uuid4

import pytest
import requests

from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually
from tests.support.workflows.newsletter_site import PROVIDERS, write_files

pytestmark = [pytest.mark.broker, pytest.mark.redis]

_numbers = (f"+4917055{n}" for n in count(10_000))


@pytest.fixture(scope="module")
def site(tmp_path_factory, servers):
    directory, options = tmp_path_factory.mktemp("categories"), {"providers": PROVIDERS}
    with (
        Sandbox() as sandbox,
        new_vhost(servers) as vhost,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)) as site,
    ):
        write_files(site)
        site.key = site.api_key("shop")
        site.start("worker", "normal")
        site.start("beat")
        site.archiver()
        site.api()
        yield site


@pytest.fixture
def number():
    return next(_numbers)


def run(site, *arguments):
    ran = site.cli(*map(str, arguments))
    assert ran.returncode == 0, ran.stdout + ran.stderr


def post(site, number, **fields):
    body = {"channel": "sms", "recipient": number, "template": "letter"} | fields
    url, headers = f"{site.api_url}/v1/notifications", {"Authorization": f"Bearer {site.key}"}
    response = requests.post(url, json=body, headers=headers, timeout=60)
    assert response.ok, response.text


def record(site, number):
    def found():
        return json.loads(site.cli("find", number, "--json").stdout)["notifications"]

    return eventually(found, "its record", 60)[-1]


def rows(site, number):
    (path := site.directory / f"{uuid4().hex}.csv").write_text(f"channel,recipient\nsms,{number}\n")
    return "--file", path, "--template", "letter"


def soon():
    return (datetime.now(UTC) + timedelta(seconds=2)).isoformat()


def schedule(site, *arguments):
    run(site, "schedule", "add", name := f"s{uuid4().hex}", *arguments, "--every", "30d")
    run(site, "schedule", "fire", name, "--yes")


WAYS = {
    "request": post,
    "send_at": lambda site, to: post(site, to, send_at=soon()),
    "command": lambda site, to: run(site, "send", "sms", to, "--template", "letter"),
    "file": lambda site, to: run(site, "send", *rows(site, to), "--yes"),
    "schedule": lambda site, to: schedule(site, "sms", to, "--template", "letter"),
    "scheduled file": lambda site, to: schedule(site, *rows(site, to)),
}


@pytest.mark.parametrize("way", WAYS)
def test_every_way_in_uses_the_provider_for_the_category(site, number, way):
    WAYS[way](site, number)
    sent = record(site, number)
    assert (sent["state"], sent["provider"]) == ("sent", "campaigns")
    assert not [name for name in sent["labels"] if "category" in name]


@pytest.mark.parametrize(
    ("fields", "provider"),
    [
        ({"labels": {"notify.category": "account"}}, "texts"),
        ({"template": "code"}, "texts"),
        ({"labels": {f"l{n}": "x" for n in range(20)}}, "campaigns"),
    ],
    ids=["own category", "no workflow", "the most labels"],
)
def test_a_senders_own_labels_come_first(site, number, fields, provider):
    post(site, number, **fields)
    sent = record(site, number)
    assert (sent["provider"], sent["labels"]) == (provider, fields.get("labels", {}))


def test_a_required_category_of_the_template_does_not_lift_an_unsubscribe(site):
    run(site, "suppression", "add", "email", "ada@example.com", "--scope", "optional")
    post(site, "ada@example.com", channel="email", template="invoice")
    assert record(site, "ada@example.com")["reason"] == "suppressed"


def test_a_status_names_the_provider_that_it_waits_for(deploy, number):
    site = deploy(providers=PROVIDERS)
    write_files(site)
    run(site, "providers", "disable", "sms", "campaigns")
    site.worker()
    run(site, "send", "sms", number, "--template", "letter", "--id", "waits")
    expected = "it waits for a provider (campaigns"
    assert eventually(lambda: expected in site.cli("status", "waits").stdout, "the cause")

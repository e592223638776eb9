"""``/v1/people``, directly and through the light client and its fake."""

import shutil
from contextlib import closing
from uuid import uuid4

import pytest

from notify import People
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Sandbox
from tests.directory.people.values import EMAIL, NUMBER, PHONE, TABLET
from tests.support.deployment import ROOT, Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.web.api_client import Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]

KEYS = {
    "accounts": {"scopes": ["people"]},
    "support": {"scopes": ["people", "reveal"]},
    "trial": {"scopes": ["people"], "test": True},
    "old": {"scopes": ["send", "read", "reveal", "suppress"]},
}
CALLS = [
    ("PUT", "", {"email": "bo@example.com"}),
    ("PATCH", "/preferences", {"news": {"email": False}}),
    ("POST", "/devices", {"address": TABLET}),
    ("DELETE", "/devices", {"address": PHONE}),
    ("DELETE", "", None),
    ("GET", "", None),
]


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    directory = tmp_path_factory.mktemp("people")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        yield site


@pytest.fixture(scope="module")
def apps(site):
    config = site.directory / "config"
    shutil.copy(ROOT / "config" / "categories.toml", config)
    keys = {name: create_key(config, name=name, **values)[1] for name, values in KEYS.items()}
    process = site.api()
    yield {name: Application(site.api_url, key) for name, key in keys.items()}
    secrets = "request failed", EMAIL, NUMBER, PHONE, "auth0"
    assert [each for each in secrets if each in process.text()] == [], process.text()


@pytest.fixture
def id():
    return f"auth0|{uuid4().hex}"


def test_addresses_are_masked_unless_a_key_may_reveal_them(apps, id):
    apps["accounts"].call("PUT", f"people/{id}", {"email": EMAIL, "sms": NUMBER})
    masked = apps["accounts"].call("POST", f"people/{id}/devices", {"address": PHONE})
    assert masked.json()["email"] == "a***@example.com"
    assert [each for each in (EMAIL, NUMBER, PHONE) if each in masked.text] == []

    refused = apps["accounts"].call("GET", f"people/{id}?reveal=true")
    assert problem(refused) == (403, "not-allowed")
    revealed = apps["support"].call("GET", f"people/{id}?reveal=true").json()
    assert (revealed["email"], revealed["devices"][0]["address"]) == (EMAIL, PHONE)


def test_neither_another_scope_nor_a_test_key_changes_or_sees_a_person(apps, site, id):
    with People(site.settings) as people:
        people.put(id, email=EMAIL, language="de")
        before = people.add_device(id, PHONE)

        for method, path, body in CALLS:
            assert problem(apps["old"].call(method, f"people/{id}{path}", body))[0] == 403
        tried = [apps["trial"].call(verb, f"people/{id}{path}", body) for verb, path, body in CALLS]

        assert [each.status_code for each in tried] == [200, 200, 200, 204, 204, 404]
        assert [each.json()["language"] for each in tried[:3]] == [None] * 3
        assert people.get(id) == before


@pytest.mark.parametrize(
    ("method", "path", "body", "named"),
    [
        ("PUT", "a%0Ab", {}, "id"),
        ("PUT", "u1", {"email": "ada"}, "#/email"),
        ("PUT", "u1", {"email": "\ud800@example.com"}, "#/email"),
        ("PUT", "u1", {"sms": 491707654321}, "#/sms"),
        ("PUT", "u1", {"zone": "Mars/Olympus"}, "#/zone"),
        ("PUT", "u1", {"quiet": ["night"]}, "#/quiet"),
        ("PATCH", "u1/preferences", {"news": {"email": "false"}}, "#/news/email"),
        ("PATCH", "u1/preferences", {"news": False}, "#/news"),
        ("PATCH", "u1/preferences", {"gossip": {"email": False}}, "#/gossip"),
        ("PATCH", "u1/preferences", {"account": {"email": False}}, "#/account"),
        ("POST", "u1/devices", {}, "#/address"),
        ("POST", "u1/devices", {"address": "token"}, "#/address"),
        ("DELETE", "u1/devices", {"address": "android:\ud800"}, "#/address"),
    ],
)
def test_invalid_input_names_its_field(apps, method, path, body, named):
    for name in ("accounts", "trial"):
        response = apps[name].call(method, f"people/{path}", body)
        assert problem(response) == (422, "invalid")
        [error] = response.json()["errors"]
        assert error.get("pointer", error.get("parameter")) == named
    assert apps["accounts"].call("GET", "people/u1").status_code == 404

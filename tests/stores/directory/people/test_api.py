"""``/v1/people``, directly and through the light client and its fake."""

import shutil
from contextlib import closing
from datetime import UTC, datetime
from uuid import uuid4

import pytest

from notify import People
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Sandbox
from tests.stores.directory.people.values import CHANGES_OF_PHONE, EMAIL, NUMBER, PHONE, TABLET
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


def changed_at(response):
    assert response.ok, response.text
    return response.headers["Notify-Changed-At"]


@pytest.mark.parametrize(
    ("newer", "changes"),
    [
        (("PATCH", "", {"sms": NUMBER}), True),
        (("PATCH", "", {"email": None}), True),
        (("PATCH", "", {"properties": {"plan": "pro"}}), True),
        (("PATCH", "", {"email": EMAIL}), False),
        (("PATCH", "/preferences", {"news": {"email": False}}), False),
        (("POST", "/devices", {"address": TABLET}), False),
    ],
)
def test_a_late_change_is_refused_after_a_newer_one(apps, id, newer, changes):
    call, (method, below, body) = apps["accounts"].call, newer
    time = changed_at(call("PUT", f"people/{id}", {"email": EMAIL}))
    before = call(method, f"people/{id}{below}", body).json()
    late = {"language": "de", "unchanged_since": time}
    if not changes:
        time = changed_at(call("PATCH", f"people/{id}", late))
        assert call("DELETE", f"people/{id}", params={"before": time}).status_code == 204
        return
    for refused in (
        call("PUT", f"people/{id}", late),
        call("PATCH", f"people/{id}", late),
        call("DELETE", f"people/{id}", params={"before": time}),
    ):
        assert problem(refused) == (409, "changed-since")
    assert call("GET", f"people/{id}").json() == before


@pytest.mark.parametrize("method", ["PUT", "PATCH"])
def test_a_late_change_can_be_repeated_but_not_after_an_erasure(apps, id, method):
    call, time = apps["accounts"].call, datetime.now(UTC).isoformat()
    late = {"email": EMAIL, "sms": None, "name": " Ada", "quiet": "22:00-07:00", "language": "DE"}
    late |= {"properties": {"plan": "pro", "old": None}, "unchanged_since": time}
    for _ in range(2):
        time = changed_at(call(method, f"people/{id}", late))
    for _ in range(2):
        assert call("DELETE", f"people/{id}", params={"before": time}).status_code == 204
    for body in (late, {"unchanged_since": time}):
        assert problem(call(method, f"people/{id}", body)) == (409, "changed-since")
    assert call("GET", f"people/{id}").status_code == 404


def test_only_a_test_keys_response_is_marked(apps, id):
    for method, below, body in CALLS[:-1]:
        for name, mark in (("trial", "true"), ("accounts", None)):
            response = apps[name].call(method, f"people/{id}{below}", body)
            assert response.headers.get("Notify-Test-Key") == mark


def test_another_number_for_sms_removes_the_same_number_for_whatsapp(apps, site, id, tmp_path):
    from notify_client import Client
    from notify_client.testing import FakeClient

    (exported := tmp_path / "site.json").write_text(site.cli("config", "export").stdout)
    with Client(site.api_url, apps["support"].key) as real:
        for client in (real, FakeClient(site=exported)):
            for stored, given, whatsapp in CHANGES_OF_PHONE:
                for change in (client.put_person, client.update_person):
                    client.put_person(id, **stored)
                    changed, read = change(id, **given), client.person(id, reveal=True)
                    is_removed = whatsapp is None and "whatsapp" not in given
                    assert (changed.whatsapp_removed, read.whatsapp) == (is_removed, whatsapp)
                    assert not read.whatsapp_removed

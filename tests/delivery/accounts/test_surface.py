"""Accounts through the API, the light client and its fake, the command and the console."""

import asyncio
from itertools import count
from uuid import uuid4

import pytest
import requests
from notify_client import AsyncClient, Client, InvalidRequest, NotAllowed, NotFound
from notify_client.testing import FakeClient

from notify.operations.api_keys import create_key
from tests.delivery.accounts.clinics import PLATFORM, Clinic, clinics_site, url_of
from tests.support.web.api_client import Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis]

TOKEN = "0pensesame" * 3
KEYS = {
    "tenants": {"scopes": ["tenants", "endpoints", "secrets"]},
    "email": {"scopes": ["accounts"], "channels": ["email"]},
    "trial": {"scopes": ["accounts"], "test": True},
}
_numbers = count(1000)


@pytest.fixture(scope="module")
def clinics(servers, tmp_path_factory):
    with clinics_site(tmp_path_factory.mktemp("surface"), servers) as site:
        site.keys = {e: create_key(site.config, name=e, **values)[1] for e, values in KEYS.items()}
        site.exported = site.config.with_name("site.json")
        site.exported.write_text(site.deployment.cli("config", "export").stdout)
        site.deployment.environ["NOTIFY_CONSOLE_LOGIN"] = "none"
        api = site.deployment.api(console=True)
        yield site
        assert TOKEN not in api.text()


@pytest.fixture(params=["real", "fake"])
def tenants(request, clinics):
    client = clinics.shop if request.param == "real" else FakeClient("app", site=clinics.exported)
    return client.tenants


@pytest.fixture
def id(tenants):
    return tenants.put(uuid4().hex).id


def fields():
    values = {"account": f"AC{uuid4().hex}", "sender": f"+1303555{next(_numbers)}"}
    return {"values": values, "secrets": {"auth_token": TOKEN}}


def test_an_account_is_stored_changed_and_deleted(tenants, id):
    first, second = fields(), fields()
    stored = tenants.set_account(id, "clinics", **first)
    assert (stored.values, stored.state, stored.channel) == (first["values"], "ok", "sms")
    assert stored.receipts_url.endswith(f"?tenant={id}") and TOKEN not in repr(vars(stored))
    changed = tenants.set_account(id, "clinics", values=second["values"])
    assert (changed.secret_names, changed.receipts_url) == (["auth_token"], stored.receipts_url)
    shared = tenants.set_account(id, "numbers", values={"sender": first["values"]["sender"]})
    assert "?" not in shared.receipts_url
    assert (tenants.account(id, "clinics"), tenants.accounts(id)) == (changed, [changed, shared])
    for _ in "12":
        tenants.delete_account(id, "clinics")
    with pytest.raises(NotFound):
        tenants.account(id, "clinics")
    tenants.delete(id)
    tenants.delete_account(id, "numbers")
    assert tenants.accounts(tenants.put(id).id) == []


@pytest.mark.parametrize(
    ("key", "name", "text"),
    [
        ("values", "api", "https://example.com"),
        ("values", "sender", ""),
        ("values", "sender", 7),
        ("values", "sender", "x" * 257),
        ("secrets", "auth_token", f"{TOKEN}\n"),
        ("secrets", "token", TOKEN),
    ],
)
def test_a_bad_account_names_its_value_and_stores_nothing(tenants, id, key, name, text):
    given = fields()
    given[key][name] = text
    with pytest.raises(InvalidRequest, match=f"{key}/{name}") as raised:
        tenants.set_account(id, "clinics", **given)
    assert TOKEN not in str(raised.value)
    assert tenants.accounts(id) == []


def test_a_number_has_one_tenant_and_names_must_be_known(tenants, id):
    tenants.set_account(id, "clinics", **(given := fields()))
    with pytest.raises(InvalidRequest, match="values/sender"):
        tenants.set_account(tenants.put(uuid4().hex).id, "clinics", **given)
    for tenant, provider in ((id, "platform"), ("nobody", "clinics")):
        with pytest.raises(NotFound):
            tenants.set_account(tenant, provider, **fields())


def test_the_async_client(clinics):
    async def use(tenants):
        id = (await tenants.put(uuid4().hex)).id
        stored = await tenants.set_account(id, "clinics", **fields())
        assert [await tenants.account(id, "clinics")] == await tenants.accounts(id) == [stored]
        await tenants.delete_account(id, "clinics")
        assert await tenants.accounts(id) == []

    async def main():
        async with AsyncClient(clinics.deployment.api_url, clinics.key) as client:
            await use(client.tenants)

    asyncio.run(main())


def test_only_a_key_with_the_scope_and_the_channel_reaches_an_account(clinics):
    clinic, url = Clinic(clinics), clinics.deployment.api_url
    before = clinics.shop.tenants.accounts(clinic.id)
    for name in ("tenants", "email"):
        for method in ("GET", "PUT", "DELETE"):
            path, body = (
                f"tenants/{clinic.id}/accounts/clinics",
                fields() if method == "PUT" else None,
            )
            assert problem(Application(url, clinics.keys[name]).call(method, path, body))[0] == 403
    with Client(url, clinics.keys["email"]) as other, Client(url, clinics.keys["trial"]) as trial:
        assert other.tenants.accounts(clinic.id) == []
        assert trial.tenants.set_account(clinic.id, "clinics", **fields()).receipts_url is None
        trial.tenants.delete_account(clinic.id, "clinics")
    with Client(url, clinics.keys["tenants"]) as other, pytest.raises(NotAllowed):
        other.tenants.accounts(clinic.id)
    assert clinics.shop.tenants.accounts(clinic.id) == before


@pytest.mark.parametrize(
    "body", [{"secrets": TOKEN}, {"secrets": {TOKEN.upper(): "x"}}, {"secrets": {"a": [TOKEN]}}]
)
def test_an_error_quotes_no_secret(clinics, body):
    path = f"tenants/{Clinic(clinics).id}/accounts/clinics"
    response = Application(clinics.deployment.api_url, clinics.key).call("PUT", path, body)
    assert (response.status_code, TOKEN in response.text.lower()) == (422, False)


def test_the_command_and_the_console_show_no_secret(clinics, tmp_path):
    said = []

    def run(*arguments, code=0):
        ran = clinics.deployment.cli("tenant", "account", *arguments)
        assert ran.returncode == code, ran.stderr
        said.append(ran.stdout + ran.stderr)
        return said[-1]

    (path := tmp_path / "token").write_text(f"{TOKEN}\n")
    id, values = clinics.shop.tenants.put(uuid4().hex).id, fields()["values"]
    given = [f"--value={name}={text}" for name, text in values.items()]
    assert "does not exist" in run("set", id, "clinics", f"--secret=auth_token={TOKEN}", code=2)
    assert "NAME=" in run("set", id, "clinics", f"--secret={TOKEN}", code=2)
    assert "provider platform" in run("set", id, "numbers", f"--value=sender={PLATFORM}", code=2)
    run("set", id, "clinics", *given, f"--secret=auth_token={path}")
    run("set", id, "clinics", f"--secret=auth_token={path}")
    stored = clinics.shop.tenants.account(id, "clinics")
    assert stored.values == values and stored.receipts_url != url_of(clinics, "clinics")
    assert stored.receipts_url in run("show", id) and values["sender"] in run("show", id, "--json")

    page = requests.get(f"{clinics.deployment.console_url}/tenants/{id}", timeout=60).text
    assert "Account at clinics" in page and values["sender"] in page
    assert stored.receipts_url.split("/")[-1][:32] not in page
    audit = requests.get(f"{clinics.deployment.console_url}/actions", timeout=60).text
    assert "tenant account set" in audit

    assert "repeat with --yes" in run("delete", id, "clinics")
    run("delete", id, "clinics", "--yes")
    assert "has no accounts" in run("show", id)
    run("delete", id, "clinics", "--yes", code=1)
    assert TOKEN not in "".join((*said, page, audit, clinics.exported.read_text()))

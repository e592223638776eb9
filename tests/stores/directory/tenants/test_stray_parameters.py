"""A request never does more than it says: a parameter that would narrow it is not ignored."""

import json
import re

import pytest
import requests

from notify.operations.api_keys import create_key
from tests.support.deployment import ROOT
from tests.support.directory.tenants_site import EVERYTHING, SMS_ONLY
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, TEXT, Application

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("tenants")]

DOCUMENT = json.loads((ROOT / "ops/openapi.json").read_text())
WITHOUT_TENANTS = ("/health", "/v1/templates", "/v1/alertmanager")
SAMPLES = TEXT | {"notifications": [TEXT], "ids": ["n"], "since": LATER, "topics": ["t"]}
SAMPLES |= {"mime": "SGk=", "recipients": ["ada@example.com"], "texts": {}}
SAMPLES |= {"sequences": [{"sequence": "x", "recipient": "u"}]}


@pytest.fixture(scope="module")
def app(site):
    scopes = [*EVERYTHING, "suppress", "suppressions", "endpoints", "secrets", "schedules"]
    scopes += ["content", "accounts", "usage"]
    app = Application(
        site.deployment.api_url, create_key(site.config, name="all", scopes=scopes)[1]
    )
    eventually(lambda: app.call("GET", "tenants").ok, "the new key")
    return app


def refused(response):
    """The name that a 422 is about."""
    assert response.status_code == 422, (response.request.method, response.url, response.text)
    return response.json()["detail"].partition(":")[0]


def valid_body(operation):
    if "requestBody" not in operation:
        return None
    name = re.search(r"schemas/(\w+)", json.dumps(operation["requestBody"]))[1]
    schema = DOCUMENT["components"]["schemas"][name]
    samples = {name: SAMPLES[name] for name in schema.get("properties", ()) if name in SAMPLES}
    return dict.fromkeys(schema.get("required", ()), "x") | samples


def test_no_route_ignores_a_tenant(app):
    for path, operations in DOCUMENT["paths"].items():
        for method, operation in () if path.startswith(WITHOUT_TENANTS) else operations.items():
            url, body = re.sub(r"\{\w+\}", "x", path.removeprefix("/v1/")), valid_body(operation)
            declared = {each["name"] for each in operation.get("parameters", ())}
            for name in {"tenant", "tenant_id"} - declared:
                assert refused(app.call(method, f"{url}?{name}=a", body)) == name, (method, path)
            in_body = (body or {}) | {"tenantId": "a"}
            assert refused(app.call(method, url, in_body)) == "tenantId", (method, path)


def test_other_spellings_and_encodings_erase_nobody(site, app):
    path = f"people/{site.someone().id}"
    for name in ("Tenant", "tenant-id", "tenants[]", "filter[tenant]", "tennant", "org_id"):
        assert refused(app.call("DELETE", path, params={name: "a"}))
    for name in ("tenant_code", "currentTenant", "params[tenant]", "account_id", "fields"):
        assert refused(app.call("DELETE", path, params={name: "a"}))
    for data in ("tenant=a", '{"tenant": "a"}', iter([b'{"tenant": 0}'])):
        assert refused(app.call("DELETE", path, data=data)) == "tenant"
    assert app.call("GET", path).ok


@pytest.mark.parametrize(
    ("method", "path", "body", "said"),
    [
        ("POST", "people/u/links", {"tenant": "a"}, "in the query, as ?tenant="),
        ("POST", "people/u/links", {"params": {"tenant": "a"}}, "in the query, as ?tenant="),
        ("POST", "people/u/links?team=a", None, "in the query, as ?tenant="),
        ("POST", f"notifications?scheduled_at={LATER}", TEXT, 'body, as "send_at"'),
        ("DELETE", "topics/t?member=u", None, "cannot narrow"),
        ("POST", "broadcasts?exclude=u", {"id": "b", "template": "t"}, 'body, as "exclude"'),
        ("POST", "tenants/a/endpoints/e/rotate?end_old=true", {}, 'body, as "end_old"'),
        ("PATCH", "tenants/a/endpoints/e?enabled=false", {}, 'body, as "enabled"'),
        ("POST", f"notifications?sendAt={LATER}", TEXT, 'body, as "send_at"'),
        ("POST", "notifications?dry_run=1", TEXT, "use a test key"),
        ("POST", "notifications?dry_run", TEXT, "use a test key"),
        ("DELETE", "notifications/n", {"withdraw": True}, "as ?withdraw="),
        ("DELETE", "suppressions/email-1?reasons=bounced", None, "as ?reason="),
        ("DELETE", "suppressions/email-1?raeson=bounced", None, "as ?reason="),
        ("DELETE", "suppressions/email-1", {"reason": "bounced"}, "as ?reason="),
        ("DELETE", "suppressions/email-1?scope=optional", None, "cannot narrow"),
        ("DELETE", "topics/t?person=u", None, "cannot narrow"),
        ("DELETE", "topics/t?id=u", None, "cannot narrow"),
        ("DELETE", "topics/t", {"remove": ["u"]}, "cannot narrow"),
        ("DELETE", "topics/t", ["u"], "cannot narrow"),
        ("DELETE", "tenants/a?endpoint=e", None, "cannot narrow"),
        ("DELETE", "people/u?channel=sms", None, "cannot narrow"),
        ("POST", "people/u/inbox/read?category=news", {"all": True}, "cannot narrow"),
    ],
)
def test_a_refusal_names_the_right_form(app, method, path, body, said):
    response = app.call(method, path, body)
    assert refused(response) and said in response.json()["detail"]


def test_a_browser_cannot_narrow_its_link(site):
    url = site.light.links("u", tenant="a").inbox_url
    assert requests.post(f"{url}/read?tenant=a", json={"all": True}, timeout=60).ok
    assert refused(requests.post(f"{url}/read?tenant=b", json={"all": True}, timeout=60))


def test_harmless_and_repeated_parameters_stay_ignored(site, app, tenant):
    run = {"channel": "person", "recipient": site.someone().id, "tenant": tenant}
    run |= {"template": site.workflow(SMS_ONLY), "variables": {"code": "7"}}
    for method, path, body in [
        ("PUT", f"tenants/{tenant}?tenant_id={tenant}&user=admin", {}),
        ("POST", f"notifications?tenant={tenant}&user=admin&dry_run=false&request_id=7", run),
        ("POST", f"notifications/batch?tenant={tenant}", {"notifications": [run]}),
        ("POST", "people/u/links?tenant=a", {"tenant": "a"}),
        ("POST", "people/u/links?channel=email&user=admin", {"tenant": None}),
        ("POST", "notifications?event=signup&status=new&priority=normal&team=shop", TEXT),
        ("POST", "people/u/links?tenant=a&tenant_name=Acme", None),
        ("GET", "templates?tenant=a", None),
        ("GET", "notifications?label.tenant=a", None),
        ("DELETE", "people/u?_=17&api-version=1&reason=gdpr&language=de", {}),
        ("DELETE", "people/u", {"id": "u", "devices": [{"key": "k"}]}),
    ]:
        response = app.call(method, path, body)
        assert response.ok, (path, response.text)


def test_a_harmless_parameter_does_not_keep_a_suppression(app):
    address = {"channel": "email", "recipient": "harmless@example.com"}
    assert app.call("POST", "suppressions", address | {"reason": "bounced"}).ok

    def found():
        return app.call("POST", "suppressions/search", address).json().get("suppressions")

    (entry,) = eventually(found, "the suppression")
    assert app.call("DELETE", f"suppressions/{entry['id']}?_=17&api-version=1").status_code == 204
    assert found() == []

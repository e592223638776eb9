"""Every route of the API against every scope, and against keys that are not valid."""

import re
from contextlib import closing
from typing import get_args
from uuid import uuid4

import pytest

from notify.config.api_keys import KeyScope, new_token
from notify.operations.api_keys import create_key
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.web.api_client import Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.essential]

SCOPES = get_args(KeyScope)
ROUTES = {
    "send": [
        "POST DELETE notifications",
        "POST notifications/batch",
        "POST emails",
        "DELETE notifications/x",
        "POST alertmanager/x",
        "POST sequences",
        "POST sequences/batch",
        "POST sequences/x/acknowledge",
        "DELETE sequences/x",
    ],
    "read": [
        "GET notifications",
        "GET notifications/x",
        "POST notifications/search",
        "GET sequences/x",
        "GET broadcasts/x/missed",
    ],
    "send read": ["GET templates", "POST templates/x/preview"],
    "send read people tenants": ["GET categories"],
    "reveal": ["GET notifications/x?reveal=true", "GET people/x?reveal=true"],
    "content": ["GET notifications/x/content"],
    "usage": ["GET usage"],
    "suppress": ["POST suppressions"],
    "suppressions": ["GET suppressions", "POST suppressions/search", "DELETE suppressions/x"],
    "people": [
        "GET PUT PATCH DELETE people/x",
        "GET PATCH people/x/preferences",
        "POST DELETE people/x/devices",
        "POST people/x/links",
        "GET people/x/inbox",
        *(f"POST people/x/inbox/{each}" for each in ("read", "archive", "unarchive", "delete")),
        "GET broadcasts/x/missed",
    ],
    "tenants": [
        "GET tenants",
        "GET PUT PATCH DELETE tenants/x",
        "GET PUT DELETE tenants/x/texts/x/x",
    ],
    "accounts": ["GET tenants/x/accounts", "GET PUT DELETE tenants/x/accounts/x"],
    "topics": ["GET POST topics/x/subscribers", "DELETE topics/x", "GET people/x/topics"],
    "broadcast": ["POST broadcasts", "DELETE broadcasts/x"],
    "broadcast read": ["GET broadcasts/x"],
    "endpoints": [
        "POST tenants/x/events",
        "GET POST tenants/x/endpoints",
        "GET PATCH DELETE tenants/x/endpoints/x",
        "GET tenants/x/endpoints/x/deliveries",
        *(f"POST tenants/x/endpoints/x/{action}" for action in ("rotate", "test", "resend")),
    ],
    "secrets": ["GET tenants/x/endpoints/x/secret"],
    "schedules": [
        "GET schedules",
        "GET PUT DELETE schedules/x",
        "POST schedules/x/pause",
        "POST schedules/x/resume",
    ],
}
"""The routes that need one of some scopes. A route that is listed twice needs both."""
WITH_A_SECOND_SCOPE = ("/missed", "?reveal=true")


def routes(*groups):
    lines = (line.split() for group in groups for line in ROUTES[group])
    return [(method, path) for *methods, path in lines for method in methods]


@pytest.fixture(scope="module")
def apps(servers, tmp_path_factory):
    keys = {"all": SCOPES} | {scope: [scope] for scope in SCOPES}
    keys |= {f"not {group}": [s for s in SCOPES if s not in group.split()] for group in ROUTES}
    directory = tmp_path_factory.mktemp("scopes")
    with (
        new_vhost(servers) as vhost,
        Sandbox() as sandbox,
        closing(Deployment(directory, sandbox, servers, vhost.url, uuid4().hex)) as site,
    ):
        made = {k: create_key(directory / "config", name="shop", scopes=v) for k, v in keys.items()}
        site.api()
        yield {name: Application(site.api_url, key) for name, (_, key) in made.items()}


def test_the_table_has_every_route_and_every_scope(apps):
    paths = apps["all"].call("GET", "openapi.json").json()["paths"]
    served = {(m.upper(), re.sub(r"\{\w+\}", "x", path)) for path in paths for m in paths[path]}
    assert served - {(m, f"/v1/{path}") for m, path in routes(*ROUTES)} == {("GET", "/health")}
    assert ROUTES.keys() >= {*SCOPES}


@pytest.mark.parametrize("group", ROUTES)
def test_a_route_needs_its_scope_and_no_other(apps, group):
    for route in routes(group):
        assert problem(apps[f"not {group}"].call(*route)) == (403, "not-allowed"), route
        for name in ["all"] if route[1].endswith(WITH_A_SECOND_SCOPE) else group.split():
            assert apps[name].call(*route).status_code not in (401, 403, 500), (name, route)


def test_no_route_accepts_a_key_with_a_wrong_secret(apps):
    url, (with_id, _, _) = apps["all"].url, apps["all"].key.rpartition("_")
    _, unknown = new_token()
    for key in (f"{with_id}_{unknown.rpartition('_')[2]}", f"{with_id}_", unknown, ""):
        for route in routes(*ROUTES):
            assert problem(Application(url, key).call(*route)) == (401, "no-key"), route

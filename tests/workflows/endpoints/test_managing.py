"""Storing and changing endpoints: over HTTP, with the fake client, and from the command line."""

import json
from datetime import UTC, datetime

import pytest

from notify import ConfigError, Endpoints, InvalidNotification, Tenants, errors, load_settings
from notify.config.load import WEBHOOK_SANDBOX
from notify.core.directory.endpoints import MAX_ENDPOINTS, ROTATION, new_secret
from notify.maintenance.doctor import endpoints as doctor
from notify.maintenance.doctor.checks import Severity
from notify.stores.archive.actions import list_actions
from tests.support.waiting import eventually
from tests.support.web.api_client import problem
from tests.support.workflows.endpoints_site import verifies

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def cli(site, *arguments):
    ran = site.deployment.cli(*arguments)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"url": "acme.example/hook"}, "url"),
        ({"url": "ftp://127.0.0.1/hook"}, "url"),
        ({"url": "https://ada:pw@127.0.0.1/hook\r\nX: y"}, "url"),
        ({"events": ["invoice*"]}, "events"),
        ({"events": ["*.paid"]}, "events"),
        ({"secret": "short"}, "secret"),
        ({"secret": new_secret(), "profile": "mattermost"}, "secret"),
        ({"profile": "slack"}, "is not a webhook of slack"),
        ({"profile": "plain"}, "profile"),
        ({"id": "a/b"}, "id"),
    ],
)
def test_a_wrong_endpoint_is_refused(site, customer, fields, named):
    new = {"url": customer.url()} | fields
    response = site.apps["shop"].call("POST", f"tenants/{customer.id}/endpoints", new)
    assert (problem(response)[0], named in response.text) == (422, True)
    assert new["url"] not in response.text
    assert customer.endpoints.list(customer.id) == []


def without(site, *names, **variables):
    environ = {k: v for k, v in site.deployment.environ.items() if k not in names}
    return Endpoints(load_settings(environ=environ | variables))


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost", "[::1]", "[::ffff:127.0.0.1]"])
def test_the_address_guard_applies_when_an_endpoint_is_stored(site, customer, host):
    customer.add()
    with without(site, NOTIFY_WEBHOOK_ALLOW="") as endpoints:
        with pytest.raises(InvalidNotification, match="public addresses"):
            endpoints.create(customer.id, f"https://{host}/hook")
        with pytest.raises(InvalidNotification, match="public addresses"):
            endpoints.update(customer.id, "main", url=f"https://{host}/hook")


def test_an_id_is_not_repeated_with_another_chat_service(site, customer):
    url = "https://hooks.slack.com/services/T/B/x"  # with a sandbox, it is not looked up
    with without(site, **{WEBHOOK_SANDBOX: site.sandbox.http_url}) as endpoints:
        endpoints.create(customer.id, url, id="chat", profile="mattermost")
        with pytest.raises(errors.IdReused):
            endpoints.create(customer.id, url, id="chat", profile="slack")


def test_a_tenant_has_a_limited_number_of_endpoints(customer):
    for number in range(MAX_ENDPOINTS):
        customer.add(f"e{number}")
    with pytest.raises(InvalidNotification, match=f"has {MAX_ENDPOINTS} endpoints"):
        customer.add()
    assert customer.endpoints.update(customer.id, "e0", events=["a"]).events == ("a",)


def test_a_secret_is_read_only_with_its_scope_and_an_audit_entry(site, customer):
    secret, path = customer.add().secret, f"tenants/{customer.id}/endpoints/main"
    for app in ("shop", "old"):
        assert problem(site.apps[app].call("GET", f"{path}/secret"))[0] == 403
    for app in ("vault", "old", "texts"):
        assert problem(site.apps[app].call("GET", path))[0] == 403
    read = site.apps["vault"].call("GET", f"{path}/secret")
    assert (read.json(), read.headers["Cache-Control"]) == ({"secret": secret}, "no-store")
    (entry,), _ = list_actions(site.stores.database, limit=9, subject=customer.id)
    assert (entry.actor, entry.action) == ("api:vault", "endpoint secret")
    assert secret not in str(entry)


def test_a_test_key_changes_nothing(site, customer):
    made, path, trial = customer.add(), f"tenants/{customer.id}/endpoints", site.apps["trial"]
    assert trial.call("POST", path, {"url": customer.url("new")}).status_code == 201
    assert trial.call("DELETE", f"{path}/main").status_code == 204
    assert problem(trial.call("POST", f"{path}/main/rotate", {})) == (404, "not-found")
    assert [each.id for each in customer.endpoints.list(customer.id)] == ["main"]
    assert customer.endpoints.secret(customer.id, "main") == made.secret


def test_the_old_secret_signs_for_a_day(site, customer):
    old, path = customer.add().secret, f"tenants/{customer.id}/endpoints/main/rotate"
    new = site.apps["shop"].call("POST", path, {}).json()["secret"]
    site.apps["shop"].call("POST", path, {"secret": new}).raise_for_status()  # as a retry does
    held = site.settings.encryption.open(customer.endpoints.stored(customer.id, "main").sealed)
    end = (datetime.now(UTC) + ROTATION).timestamp()
    assert [*held.signing_keys(end - 3600).values()] == [new, old]
    assert [*held.signing_keys(end).values()] == [new]


def test_the_encryption_key_can_be_rotated(site, customer, tmp_path):
    """It works on a Redis prefix of its own, so that the other tests keep their key."""
    own = {"NOTIFY_REDIS_PREFIX": customer.id}
    old, new = site.deployment.environ["NOTIFY_ENCRYPTION_KEY"], "n" * 44
    (tmp_path / "old").write_text(old)
    both = {"NOTIFY_ENCRYPTION_PREVIOUS_KEY_FILES": str(tmp_path / "old")}
    settings = load_settings(environ=site.deployment.environ | own)
    with Tenants(settings) as tenants, Endpoints(settings) as before:
        tenants.put("acme")
        secret = before.create("acme", customer.url(), id="main").secret
    own["NOTIFY_ENCRYPTION_KEY"] = new
    with without(site, **own) as after, without(site, **own, **both) as during:
        with pytest.raises(ConfigError, match=r"not listed \(tenant acme, endpoint main"):
            after.list("acme")
        only_new = load_settings(environ=site.deployment.environ | own)
        assert "acme/main" in str(doctor.check(only_new))
        assert during.encrypt_again() == 1
        assert doctor.check(only_new).severity is Severity.FINE
        assert (after.get("acme", "main").url, after.secret("acme", "main")) == (
            customer.url(),
            secret,
        )


def test_without_a_key_the_error_names_it(site, customer):
    with (
        without(site, "NOTIFY_ENCRYPTION_KEY") as endpoints,
        pytest.raises(ConfigError, match=r"encryption\.key_file"),
    ):
        endpoints.create(customer.id, customer.url())


def test_the_commands(site, customer):
    def endpoints(command, *arguments):
        return cli(site, "endpoints", command, customer.id, *arguments)

    made = json.loads(endpoints("add", customer.url("old"), "--event", "a.*", "--json"))
    id = made["id"]
    endpoints("set", id, "--url", customer.url())
    listing = endpoints("list")
    assert (id in listing, "a.*" in listing, customer.path() in listing) == (True, True, False)
    assert endpoints("secret", id).strip() == made["secret"]
    secret = json.loads(endpoints("rotate", id, "--end-old", "--json"))["secret"]

    event = json.loads(endpoints("send", "a.b", "--data", '{"n": 1}', "--json"))["id"]
    (request,) = customer.requests()
    assert (verifies(request, secret), verifies(request, made["secret"])) == (True, False)
    assert json.loads(request.body)["data"] == {"n": 1}
    eventually(lambda: f"{event}:{id}" in endpoints("deliveries", id), "the delivery", 60)
    assert "200" in endpoints("deliveries", id).split()
    assert endpoints("test", id).strip() == customer.requests(count=2)[1].id
    assert endpoints("resend", id, "--since", "2020-01-01T00:00:00Z") == "0 resent\n"

    assert "would be deleted" in endpoints("delete", id)
    endpoints("delete", id, "--yes")
    missing = site.deployment.cli("endpoints", "test", customer.id, id)
    assert (missing.returncode != 0, f"has no endpoint {id}" in missing.stderr) == (True, True)

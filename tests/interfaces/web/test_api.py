"""The HTTP API, on one process. A worker takes normal texts; urgent ones stay in their queue."""

import gzip
import json
import os
import re
import shutil
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from importlib import import_module
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
import requests

from notify.core.lifecycle.callbacks import callback_for
from notify.core.lifecycle.record import State
from notify.local.servers import Servers
from notify.operations.api_keys import create_key
from notify.stores import Stores
from notify.testing.sandbox import Answer, Sandbox
from notify.web.api.callback_schema import CallbackBody
from notify.web.api.problems import PROBLEM_TYPES
from tests.support.deployment import ROOT, Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, NEXT_YEAR, NUMBER, TEXT, Application, problem

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.essential]
Applications = dict[str, Application]

EVERYTHING = {"scopes": ["send", "read", "reveal", "suppress"], "priorities": ["normal", "urgent"]}
KEYS: dict[str, dict[str, Any]] = {
    "shop": EVERYTHING,
    "trial": EVERYTHING | {"name": "shop", "test": True},
    "isolated": EVERYTHING | {"name": "shop", "test": True, "isolated": True},
    "shop-eu": {},
    "lister": {},
    "filters": {},
    "billing": {"callback": "billing"},
    "reader": {"scopes": ["read"]},
    "login": {"scopes": ["send"], "channels": ["sms"], "templates": ["code"]},
    "slow": {"rate": "6/h"},
    "expired": {"expires": "2020-01-01T00:00:00Z"},
}
CODE: dict[str, Any] = {"body": None, "template": "code", "variables": {"code": "552104"}}
JSON = {"Content-Type": "application/json"}


@pytest.fixture(scope="module")
def site(servers: Servers, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Deployment]:
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        directory, prefix = tmp_path_factory.mktemp("api"), f"t{uuid4().hex[:8]}"
        with closing(Deployment(directory, sandbox, servers, vhost.url, prefix)) as deployment:
            yield deployment


@pytest.fixture(scope="module")
def apps(site: Deployment) -> Iterator[Applications]:
    config, secret = site.directory / "config", site.directory / "secret"
    shutil.copytree(ROOT / "config" / "templates", config / "templates")
    # With its short expiry, "code" would be urgent, and stay in the queue.
    declaration = config / "templates/code/template.toml"
    declaration.write_text(declaration.read_text().replace('"5m"', '"1h"'))
    secret.write_bytes(b64encode(os.urandom(32)))
    (config / "callbacks.toml").write_text(
        f'[billing]\nurl = "{site.sandbox.http_url}/hook"\nsecret_file = "{secret}"\n'
    )
    site.environ["NOTIFY_RECEIPTS_URL"] = f"{site.api_url}/receipts"
    site.environ["NOTIFY_RECEIPTS_SECRET_FILE"] = str(secret)
    made = {}
    for name, values in KEYS.items():
        _, key = create_key(config, **{"name": name, "scopes": ["send", "read"]} | values)
        made[name] = Application(site.api_url, key)
    process = site.api()
    site.worker()
    site.archiver()
    yield made
    assert not re.search(f"request failed|notify_live|{NUMBER[3:]}", process.text()), process.text()


@pytest.fixture
def shop(apps: Applications) -> Application:
    return apps["shop"]


def until_state(application: Application, id: str, state: str) -> Any:
    eventually(lambda: application.state(id) == state, f"{id} {state}")
    return application.get(id).json()


def copies(site: Deployment, id: str) -> int:
    return sum(each.id == id for each in site.sandbox.received())


# Sending


def test_a_text_is_found_by_its_recipient_as_delivered(shop: Application, site: Deployment) -> None:
    answer = shop.send("first", recipient="+491701110001", labels={"order": "7"}, **CODE)
    assert answer.status_code == 202
    assert answer.json() == {"id": "shop:first", "state": "queued", "duplicate": False}
    assert answer.headers["Location"] == "/v1/notifications/shop:first"
    status = until_state(shop, "first", "delivered")
    assert (status["template"], status["labels"]) == ("code", {"order": "7"})
    assert [each["outcome"] for each in status["attempts"]] == ["sent"]
    assert status["receipt"]["state"] == "delivered"
    person = {"channel": "sms", "recipient": "+49 170 111 0001"}
    found = shop.call("POST", "notifications/search", person)
    assert [each["id"] for each in found.json()["notifications"]] == ["shop:first"]
    assert "1110001" not in found.text
    assert site.ledger.admission("shop:first") is None


@pytest.mark.parametrize(
    ("header", "prefix"), [("/notify", "/notify"), ("/a/b/", "/a/b"), ("//evil.example", "")]
)
def test_the_apis_own_urls_have_the_proxys_prefix(shop: Application, header, prefix) -> None:
    headers = {"X-Forwarded-Prefix": header}
    answer = shop.call("POST", "notifications", TEXT | {"id": "prefixed"}, headers=headers)
    assert answer.headers["Location"] == f"{prefix}/v1/notifications/shop:prefixed"
    document = shop.call("GET", "openapi.json", headers=headers).json()
    assert [each["url"] for each in document["servers"]] == [prefix or "/"]


def test_it_is_queued_at_once_and_a_repeat_is_told(shop: Application, site: Deployment) -> None:
    before = site.ready("sms", "urgent")
    assert shop.send("17", priority="urgent").status_code == 202
    assert shop.state("17") == shop.state("shop:17") == "queued"
    assert "accepted, and waiting" in site.cli("status", "shop:17").stdout
    again = shop.send("shop:17", priority="urgent", recipient="+49 170 7654321")
    assert (again.status_code, again.json()["duplicate"]) == (200, True)
    assert problem(shop.send("17", priority="urgent", body="Other")) == (422, "id-reused")
    site.until_depth("notify.sms.urgent", before + 2)


def test_a_repeat_is_told_even_after_it_has_expired(shop: Application) -> None:
    end = datetime.now(UTC) + timedelta(seconds=3)
    assert shop.send("brief", expires_at=end.isoformat()).status_code == 202
    eventually(lambda: datetime.now(UTC) > end, "it has expired")
    assert shop.send("brief", expires_at=end.isoformat()).status_code == 200
    assert problem(shop.send("too-late", expires_at=end.isoformat())) == (422, "invalid")
    assert shop.send("too-late", body="Other").status_code == 202


def test_of_requests_at_the_same_time_one_wins(shop: Application, site: Deployment) -> None:
    with ThreadPoolExecutor(12) as pool:
        answers = list(pool.map(lambda n: shop.send("race", body=f"Text {n % 2}"), range(12)))
    assert sorted(each.status_code for each in answers) == [200] * 5 + [202] + [422] * 6
    until_state(shop, "race", "delivered")
    assert {shop.send("race", body=f"Text {n}").status_code for n in range(2)} == {200, 422}
    assert copies(site, "shop:race") == 1


def test_the_idempotency_key_is_the_id(shop: Application) -> None:
    def send(key: str, **fields: str) -> requests.Response:
        return shop.call("POST", "notifications", TEXT | fields, headers={"Idempotency-Key": key})

    assert send("header").json()["id"] == "shop:header"
    assert send('"header"', id="shop:header").status_code == 200
    assert re.fullmatch("shop:k-[0-9a-f]{32}", send("no id.").json()["id"])
    assert send("no id.").status_code == shop.get("no id.").status_code == 200
    assert problem(send("one", id="other")) == problem(send('""')) == (400, "malformed")


def test_a_batch_answers_for_each_and_can_be_repeated(shop: Application) -> None:
    items = TEXT, TEXT | {"recipient": "x"}, 5, TEXT | {"send_at": LATER}, TEXT | {"id": "lot:1"}
    first, again = (shop.batch(*items, headers={"Idempotency-Key": "lot"}) for _ in range(2))
    assert (first.status_code, first.json()["accepted"], first.json()["refused"]) == (207, 3, 2)
    results = first.json()["results"]
    assert results[0] == {"id": "shop:lot:1", "state": "queued", "duplicate": False}
    assert results[1]["problem"]["errors"][0]["pointer"] == "#/recipient"
    assert results[3] == {"id": "shop:lot:4", "state": "scheduled", "duplicate": False}
    assert results[4]["duplicate"]
    assert [e["duplicate"] for e in again.json()["results"]] == [True, False, False, True, True]
    assert (shop.batch(TEXT, TEXT).status_code, shop.batch({}).status_code) == (202, 422)
    assert problem(shop.batch()) == problem(shop.batch(*[TEXT] * 501)) == (422, "invalid")


def test_send_at_stores_it_until_its_time(shop: Application, site: Deployment) -> None:
    local = {"send_at": f"{NEXT_YEAR}-07-01T11:00", "zone": "Europe/Berlin"}
    assert shop.send("later", **local).json()["state"] == shop.state("later") == "scheduled"
    assert shop.get("later").json()["send_at"] == LATER
    assert shop.send("later", send_at=LATER).status_code == 200
    assert problem(shop.send("later")) == (422, "id-reused")
    site.cli("schedule", "remove", "shop:later", "--yes")
    shop.send("erased", recipient="+491701110009", **local)
    site.cli("privacy", "erase", "+491701110009", "--yes")
    assert problem(shop.get("later")) == problem(shop.get("erased")) == (404, "not-found")

    soon = CODE | {"send_at": (datetime.now(UTC) + timedelta(seconds=3)).isoformat()}
    assert shop.batch(*(TEXT | soon | {"id": id} for id in ("soon", "never"))).status_code == 202
    assert shop.cancel("never").status_code == 204
    beat = site.start("beat")
    assert until_state(shop, "soon", "delivered")["template"] == "code"
    assert site.until_settled("shop:never").state == "dead"
    beat.kill()
    assert shop.send("soon", **soon).status_code == 200


def test_cancelling_works_until_a_provider_may_have_it(shop: Application, site: Deployment) -> None:
    mail = {"channel": "email", "recipient": "ada@example.com", "subject": "Oops"}
    shop.send("oops", **mail)
    assert shop.cancel("oops").status_code == 204
    assert shop.state("oops") == shop.send("oops", **mail).json()["state"] == "cancelled"
    worker = site.worker("email")
    site.until_settled("shop:oops")
    worker.kill()
    assert (shop.state("oops"), shop.cancel("oops").status_code) == ("cancelled", 204)
    assert copies(site, "shop:oops") == 0

    site.until_sent(shop.send("gone").json()["id"])
    assert problem(shop.cancel("gone")) == (409, "too-late")
    assert problem(shop.cancel("nothing")) == (404, "not-found")


# Reading


def test_a_failure_is_explained_and_a_reveal_is_on_record(
    shop: Application, apps: Applications, site: Deployment
) -> None:
    site.sandbox.script("+491701110002", Answer(status=400))
    shop.send("refused", recipient="+491701110002")
    eventually(lambda: site.store.get("shop:refused"), "the dead letter")
    status = shop.get("refused").json()
    assert (status["state"], status["attempts"][0]["code"]) == ("failed", "400")
    assert status["reason"] and "*" in status["recipient"]
    assert shop.get("refused?reveal=true").json()["recipient"] == "+491701110002"
    assert "API key shop" in site.cli("dead", "reveals").stdout
    assert problem(apps["reader"].get("refused?reveal=true")) == (403, "not-allowed")


def test_lists_are_filtered_and_paged(apps: Applications) -> None:
    def ids(query: str) -> str:
        return "".join(each["id"][-1] for each in lister.page(query)["notifications"])

    lister = apps["lister"]
    for number in range(3):
        lister.send(f"n{number}", labels={"odd": str(number % 2)})
    eventually(lambda: ids("state=delivered") == "210", "all three")
    assert (ids("label.odd=0"), ids("label=odd=1"), ids("channel=email")) == ("20", "1", "")
    assert (ids(f"since={LATER}"), ids(f"until={LATER}")) == ("", "210")
    assert ids(f"cursor={lister.page('limit=2')['next']}") == "0"
    position = lister.page("changed_after=0")["next"]
    lister.send("n3")
    eventually(lambda: ids(f"changed_after={position}") == "3", "the change alone")
    for query in ("limit=251", "state=queued", "cursor=x", "since=x", f"to={NUMBER}", "label=x"):
        assert problem(lister.call("GET", f"notifications?{query}")) == (422, "invalid"), query


def test_templates_are_listed_and_previewed(shop: Application, apps: Applications) -> None:
    (code,) = apps["login"].call("GET", "templates").json()["templates"]
    assert code["variables"]["minutes"] == {"type": "integer", "required": False, "sample": 10}
    assert len(shop.call("GET", "templates").json()["templates"]) > 1
    values = {"channel": "sms", "variables": {"code": "42"}}
    preview = shop.call("POST", "templates/code/preview", values).json()
    assert (preview["body"][:16], preview["segments"]) == ("Your code is 42.", 1)
    assert problem(shop.call("POST", "templates/code/preview", {"channel": "sms"}))[0] == 422
    assert problem(shop.call("POST", "templates/none/preview", values))[0] == 404
    assert problem(apps["login"].call("POST", "templates/welcome/preview", values))[0] == 403


def test_a_suppressed_recipient_gets_nothing(shop: Application, apps: Applications) -> None:
    person = {"channel": "sms", "recipient": "+49 170 1110003"}
    callers = apps["reader"], apps["trial"], shop, shop
    answers = [each.call("POST", "suppressions", person).status_code for each in callers]
    assert answers == [403, 201, 201, 200]
    nobody = {"channel": "email", "recipient": "\ud800@example.com"}
    assert problem(shop.call("POST", "suppressions", nobody)) == (422, "invalid")
    shop.send("unwanted", **person)
    assert until_state(shop, "unwanted", "failed")["reason"] == "suppressed"


# Keys


def test_no_key_reaches_what_belongs_to_another(apps: Applications, site: Deployment) -> None:
    shop, other = apps["shop"], apps["shop-eu"]
    person = {"channel": "sms", "recipient": "+491701110004"}
    other.send("mine", **person)
    until_state(other, "mine", "delivered")
    for id in ("mine", "shop-eu:mine"):
        assert problem(shop.get(id)) == problem(shop.cancel(id)) == (404, "not-found")
    assert shop.call("POST", "notifications/search", person).json()["notifications"] == []
    assert "shop-eu" not in str(shop.page("changed_after=0&limit=250"))
    assert shop.send("shop-eu:mine").json()["id"] == "shop:shop-eu:mine"
    assert "API key" in site.cli("send", "--file", os.devnull, "--name", "shop").stderr


def test_a_callback_belongs_to_its_application(apps: Applications, site: Deployment) -> None:
    apps["billing"].send("told")
    site.until_depth("notify.webhook.normal", 1)
    shop, hook = (
        apps["shop"],
        {"channel": "webhook", "recipient": "https://billing.Callback.invalid/"},
    )
    assert problem(shop.send(callback="billing")) == (403, "not-allowed")
    assert problem(shop.send(**hook)) == (422, "invalid")
    assert problem(shop.call("POST", "suppressions", hook)) == (422, "invalid")


def test_a_key_may_do_only_what_it_is_allowed(apps: Applications) -> None:
    login = apps["login"]
    refused = {
        "scope send": apps["reader"].send(),
        "scope read": login.get("any"),
        "channel": login.send(channel="email", **CODE),
        "priority": login.send(priority="urgent", **CODE),
        "template": login.send(),
    }
    for named, answer in refused.items():
        assert problem(answer) == (403, "not-allowed")
        assert named in answer.json()["detail"]
    assert apps["reader"].batch(TEXT).status_code == apps["reader"].cancel("x").status_code == 403
    assert login.send(**CODE).status_code == 202


def test_without_a_valid_key_the_body_is_not_looked_at(apps: Applications) -> None:
    shop = apps["shop"]
    wrong = "", "ä", shop.key[:-6] + "000000", apps["trial"].key.replace("_test_", "_live_")
    for key in (*wrong, apps["expired"].key):
        answer = Application(shop.url, key).call("POST", "notifications", data=b"{")
        assert (problem(answer), answer.headers["WWW-Authenticate"]) == ((401, "no-key"), "Bearer")
    assert "expired at 2020" in answer.text


def test_a_rate_counts_notifications(apps: Applications) -> None:
    slow = apps["slow"]
    assert slow.batch(*[TEXT] * 5).status_code == 202
    assert slow.send().status_code == 202
    assert problem(slow.batch(TEXT, TEXT)) == (429, "too-fast")
    answer = slow.send("over")
    assert problem(answer) == (429, "too-fast")
    assert 0 < int(answer.headers["Retry-After"]) <= 600
    assert problem(slow.get("over")) == (404, "not-found")


def test_a_test_key_checks_all_and_changes_nothing(apps: Applications, site: Deployment) -> None:
    trial, shop = apps["trial"], apps["shop"]
    before = site.ready("sms", "urgent")
    assert trial.send("tried", priority="urgent").status_code == 202
    assert trial.send("tried-later", send_at=LATER).status_code == 202
    assert problem(trial.send(send_at="2020-01-01T00:00Z")) == (422, "invalid")
    assert (site.ready("sms", "urgent"), shop.get("tried").status_code) == (before, 404)
    shop.send("tried", priority="urgent")
    assert (trial.cancel("tried").status_code, shop.state("tried")) == (204, "queued")


def test_an_isolated_test_key_sees_no_live_notification(apps: Applications) -> None:
    shop, isolated = apps["shop"], apps["isolated"]
    person = {"channel": "sms", "recipient": "+491701110006"}
    shop.send("live", **person)
    eventually(
        lambda: shop.call("POST", "notifications/search", person).json()["notifications"], "it"
    )
    assert apps["trial"].state("live") in ("sent", "delivered")
    for answer in (isolated.get("live"), isolated.get("live?reveal=true"), isolated.cancel("live")):
        assert problem(answer) == (404, "not-found")
    empty = {"notifications": [], "next": None, "has_unseen": None}
    assert isolated.page() == empty
    searched = isolated.call("POST", "notifications/search", person).json()
    assert searched == empty | {"has_unseen": False}
    assert isolated.page("changed_after=0") == empty | {"next": "0"}
    assert isolated.send("live", body="Other").status_code == 202


def test_a_key_is_rotated_without_a_gap(shop: Application, site: Deployment) -> None:
    old = Application(shop.url, site.api_key("rotating"))
    id = old.key.split("_")[2]
    new = Application(shop.url, site.api_key("rotating", "--like", id))
    eventually(lambda: new.get("both").status_code == 404, "the new key")
    assert (old.send("both").status_code, new.send("both").status_code) == (202, 200)
    site.cli("api-key", "revoke", id)
    eventually(lambda: old.get("both").status_code == 401, "the revocation")
    assert new.get("both").status_code == 200


# What other languages write


@pytest.mark.parametrize("empty", [None, []])
def test_null_and_an_empty_list_are_an_empty_map(shop: Application, empty: Any) -> None:
    fields = {"labels": empty, "variables": empty}
    assert shop.send(**fields).status_code == shop.batch(TEXT | fields).status_code == 202
    preview = shop.call("POST", "templates/code/preview", {"channel": "sms", "variables": empty})
    assert preview.json()["errors"] == [{"pointer": "#/variables/code", "detail": "is required"}]


def test_numbers_are_ids_label_values_and_variables(shop: Application, site: Deployment) -> None:
    numbers = CODE | {"variables": {"code": 552104, "minutes": 5}}
    assert shop.send(4711, labels={"order": 8, "total": 19.5}, **numbers).status_code == 202
    assert until_state(shop, "4711", "delivered")["labels"] == {"order": "8", "total": "19.5"}
    (received,) = (each for each in site.sandbox.received() if each.id == "shop:4711")
    assert "552104" in received.body
    assert shop.send(send_at=LATER, **numbers).status_code == 202
    assert shop.batch(TEXT | numbers).status_code == 202
    values = {"channel": "sms", "variables": numbers["variables"]}
    assert "code is 552104." in shop.call("POST", "templates/code/preview", values).json()["body"]


def test_lists_accept_dates_and_several_states(apps: Applications, site: Deployment) -> None:
    def ids(query: str) -> str:
        return "".join(sorted(each["id"][-1] for each in app.page(query)["notifications"]))

    app = apps["filters"]
    site.sandbox.script("+491701110005", Answer(status=400))
    app.send("d")
    app.send("f", recipient="+491701110005")
    eventually(lambda: (ids("state=delivered"), ids("state=failed")) == ("d", "f"), "both")
    for more in ("", "&changed_after=0", "&state=failed"):
        assert ids(f"state=failed&state=delivered{more}") == "df"
        assert ids(f"state=failed&state=unknown{more}") == "f"
    assert (ids("since=2020-01-01"), ids(f"since={NEXT_YEAR}-07-01")) == ("df", "")
    assert (ids("until=2020-01-01"), ids(f"until={NEXT_YEAR}-07-01")) == ("", "df")
    for query in ("channel=sms&channel=email", "label.a=1&label.a=2", "state=sent&state=queued"):
        assert problem(app.call("GET", f"notifications?{query}")) == (422, "invalid"), query


def test_an_idempotency_key_with_a_slash_is_looked_up_and_cancelled(shop: Application) -> None:
    headers = {"Idempotency-Key": "welcome/user-123"}
    sent = shop.call("POST", "notifications", TEXT | {"send_at": LATER}, headers=headers).json()
    for path in ("welcome%2Fuser-123", "welcome/user-123"):
        assert shop.get(path).json()["id"] == sent["id"]
    assert shop.cancel("welcome%2Fuser-123").status_code == 204


# Bad input

BODY = json.dumps(TEXT).encode()
BAD_BODIES: dict[str, tuple[Any, dict[str, str], int]] = {
    "empty": (b"", JSON, 400),
    "cut off": (BODY[:-2], JSON, 400),
    "too deep": (b"[" * 100_000, JSON, 400),
    "NaN": (b'{"data": NaN}', JSON, 400),
    "endless number": (b"1" * 5000, JSON, 400),
    "Latin-1": (BODY.replace(b"Hello", b"Gr\xfc\xdfe"), JSON, 400),
    "UTF-16": (BODY.decode().encode("utf-16-le"), JSON, 400),
    "too large": (10_000_001, JSON, 413),
    "too large, in chunks": (iter([b" " * 100_000] * 101), JSON, 413),
    "too large for a text": (BODY.replace(b"Hello", b"x" * 20_000), JSON, 413),
    "no type": (BODY, {}, 415),
    "a form": (BODY, {"Content-Type": "application/x-www-form-urlencoded"}, 415),
    "another charset": (BODY, {"Content-Type": "application/json; charset=gbk"}, 415),
    "compressed": (gzip.compress(BODY), JSON | {"Content-Encoding": "gzip"}, 415),
    "a list": (b"[" + BODY + b"]", JSON, 422),
    "null": (b"null", JSON, 422),
}


@pytest.mark.parametrize("case", BAD_BODIES)
def test_a_bad_body_is_refused(shop: Application, case: str) -> None:
    body, headers, status = BAD_BODIES[case]
    data = b" " * body if isinstance(body, int) else body
    answer = shop.call("POST", "notifications", data=data, headers=headers)
    assert problem(answer)[0] == status
    assert "Nothing was done" in answer.json()["detail"]


@pytest.mark.parametrize(
    ("fields", "pointer"),
    [
        ({"channel": NUMBER}, "#/channel"),
        ({"recipient": NUMBER * 2}, "#/recipient"),
        ({"recipient": int(NUMBER)}, "#/recipient"),
        ({"id": ""}, "#/id"),
        ({"id": "x" * 124}, "#/id"),
        ({"body": "\x00"}, "#/body"),
        ({"body": "\ud800"}, "#/body"),
        ({NUMBER: "Hello"}, "#"),
        ({"attachments": [{"folder": "invoices", "file": "7.pdf"}]}, "#/attachments"),
        ({"labels": {"batch": "spring"}}, "#/labels"),
        ({"labels": {NUMBER: 1}}, "#/labels"),
        ({"expires_at": "2020-01-01T00:00:00Z"}, "#/expires_at"),
        ({"expires_at": LATER[:-1]}, "#/expires_at"),
        ({"send_at": "2020-01-01T00:00:00Z"}, "#/send_at"),
        ({"send_at": LATER[:-1]}, "#/send_at"),
        ({"send_at": LATER, "zone": "Mars/Olympus"}, "#/zone"),
        ({"send_at": LATER, "expires_at": LATER}, "#/expires_at"),
        ({"template": "code"}, "#/body"),
        (CODE | {"template": "../code"}, "#/template"),
        (CODE | {"variables": {"code": NUMBER}}, "#/variables/code"),
    ],
)
def test_a_bad_field_is_named(shop: Application, fields: dict[str, Any], pointer: str) -> None:
    answer = shop.send(**fields)
    assert problem(answer) == (422, "invalid")
    assert answer.json()["errors"][0]["pointer"] == pointer


@pytest.mark.parametrize(
    ("path", "body", "detail"),
    [
        ("notifications", [TEXT], "must be a JSON object"),
        ("notifications", TEXT | {"for": "Ada"}, "is not a field of this request"),
        ("notifications", TEXT | {"to": "Ada"}, "must be a JSON object"),
        (
            "notifications",
            TEXT | {"channel": "fax"},
            "must be 'sms', 'email', 'webhook', 'person', 'push', 'inbox' or 'whatsapp'",
        ),
        ("notifications", TEXT | {"id": 1.5}, "must be a string"),
        ("notifications", TEXT | {"labels": ["a"]}, "must be a JSON object"),
        ("notifications", TEXT | {"labels": {"a": True}}, "must be a string"),
        ("notifications", TEXT | CODE | {"variables": {"code": True}}, "must be text"),
        ("notifications/batch", {"notifications": {}}, "must be a JSON array"),
        ("notifications/batch", {"notifications": [{}] * 501}, "must have at most 500 items"),
        ("notifications?limit=many", None, "must be a whole number"),
        ("notifications?limit=251", None, "must be at most 250"),
        ("notifications/any?reveal=maybe", None, "must be true or false"),
    ],
)
def test_errors_use_our_words(shop: Application, path: str, body: Any, detail: str) -> None:
    answer = shop.call("GET" if body is None else "POST", path, body)
    assert [each["detail"] for each in answer.json()["errors"]] == [detail]


@pytest.mark.parametrize(
    ("path", "allowed"),
    [
        ("notifications", "DELETE, GET, HEAD, POST"),
        ("notifications/7", "DELETE, GET, HEAD"),
        ("notifications/batch", "POST"),
        ("openapi.json", "GET, HEAD"),
    ],
)
def test_a_405_lists_all_allowed_methods(shop: Application, path: str, allowed: str) -> None:
    assert shop.call("PUT", path).headers["Allow"] == allowed


def test_head_needs_the_same_key_as_get(shop: Application) -> None:
    answer = shop.call("HEAD", "notifications")
    assert (answer.status_code, answer.content) == (200, b"")
    assert requests.head(answer.url, timeout=30).status_code == 401


def test_a_site_without_the_channel_has_no_inbox(shop: Application) -> None:
    response = requests.get(f"{shop.url}/p/token/inbox", timeout=60)
    assert problem(response) == (404, "not-found")
    assert "The channel inbox is not configured" in response.text


def test_every_problem_has_its_page(shop: Application) -> None:
    assert problem(shop.call("GET", "nothing")) == (404, "not-found")
    assert problem(shop.call("PUT", "notifications")) == (405, "wrong-method")
    for kind, each in PROBLEM_TYPES.items():
        assert each.advice in requests.get(f"{shop.url}/problems/{kind}", timeout=60).text
        assert not each.runbook or (ROOT / f"ops/runbooks/{each.runbook}.md").exists()


# The contract


def test_the_stored_openapi_document_is_the_served_one(shop: Application) -> None:
    served = requests.get(f"{shop.url}/v1/openapi.json", timeout=60).json()
    assert served == openapi(), "run ops/generate"


def openapi() -> Any:
    return json.loads((ROOT / "ops/openapi.json").read_text())


def test_the_documented_lengths_and_patterns_are_the_enforced_ones(apps: Applications) -> None:
    fields = openapi()["components"]["schemas"]["NewNotification"]["properties"]
    labels = fields["labels"]
    mail = {"channel": "email", "recipient": "ada@example.com", "subject": "Hi"}
    url = "https://example.com/"
    cases = [
        (fields["id"]["anyOf"][0], "shop:", lambda text: {"id": text}),
        (fields["recipient"], url, lambda text: {"channel": "webhook", "recipient": text}),
        (fields["unsubscribe"]["anyOf"][0], url, lambda text: mail | {"unsubscribe": text}),
        (labels["propertyNames"], "a", lambda text: {"labels": {text: "a"}}),
        (labels["additionalProperties"], "a", lambda text: {"labels": {"a": text}}),
    ]
    for schema, start, request in cases:
        longest = start.ljust(schema["maxLength"], "a")
        texts = [longest, f"{longest}a"]
        if "pattern" in schema and start != url:
            texts += [f"{start}{character}a" for character in "Z7_-:./ ä\n"]
        for text in texts:
            fits = len(text) <= len(longest) and bool(re.search(schema.get("pattern", ""), text))
            assert apps["trial"].send(**request(text)).status_code == (202 if fits else 422), text


def test_the_documented_callback_is_the_sent_one(shop: Application, site: Deployment) -> None:
    webhook = openapi()["webhooks"]["notification-changed"]
    assert "CallbackBody" in json.dumps(webhook["post"]["requestBody"])
    shop.send("described", labels={"order": "7"})
    until_state(shop, "described", "delivered")
    with Stores(site.settings) as stores:
        (record,) = stores.records.get("shop:described")
    # Only such a record's callback has every field.
    record = replace(record, state=State.UNDELIVERED, second_try_until=record.changed_at)
    sent = callback_for(replace(record, callback="billing")).data
    described = CallbackBody.model_validate(sent).model_dump()
    assert (described.keys(), described["data"].keys()) == (sent.keys(), sent["data"].keys())


def test_every_422_is_documented_as_a_problem() -> None:
    for path, operations in openapi()["paths"].items():
        for operation in operations.values() if path.startswith("/v1") else ():
            assert "application/problem+json" in operation["responses"]["422"]["content"], path


def test_a_generated_client_works(
    shop: Application, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "config.json").write_text(
        '{"post_hooks": [], "package_name_override": "generated"}'
    )
    generate = [sys.executable, "-m", "openapi_python_client", "generate", "--fail-on-warning"]
    options = [f"--path={ROOT}/ops/openapi.json", "--meta=none", "--config=config.json"]
    subprocess.run([*generate, *options], cwd=tmp_path, check=True, timeout=120)
    monkeypatch.syspath_prepend(tmp_path)
    models = import_module("generated.models")

    def call(operation: str, **arguments: Any) -> Any:
        module = import_module(f"generated.api.notifications.{operation}")
        return module.sync_detailed(client=client, **arguments).parsed

    with import_module("generated").AuthenticatedClient(shop.url, token=shop.key) as client:
        text = models.NewNotification.from_dict(TEXT | {"labels": {"by": "client"}})
        assert call("send_notification", body=text, idempotency_key="made").id == "shop:made"
        eventually(lambda: call("get_notification", id="made").state == "delivered", "delivered")
        assert call("list_notifications", label=["by=client"]).notifications[0].id == "shop:made"
        assert call("cancel_notification", id="made").type_ == "/problems/too-late"
        text.recipient = "nobody"
        assert call("send_notification", body=text).errors[0].pointer == "#/recipient"
        assert call("send_batch", body=models.NewBatch([text])).refused == 1


def test_the_requests_of_the_guide_work(shop: Application) -> None:
    guide = (ROOT / "ops/guides/sending.md").read_text(encoding="utf-8")
    script = "".join(re.findall(r"^```sh\n(.*?)^```", guide, flags=re.M | re.S))
    script = script.replace("http://127.0.0.1:8460", shop.url).replace("2030-", f"{NEXT_YEAR}-")
    script = 'curl() { command curl --silent --fail-with-body "$@"; }\n' + script
    subprocess.run(["sh", "-ec", script], env=os.environ | {"KEY": shop.key}, check=True)
    assert shop.state("reminder-7") == "cancelled"
    assert [kind for kind in PROBLEM_TYPES if f"`{kind}`" not in guide] == []


def test_a_preview_shows_as_many_items_as_a_digest_would(shop, site):
    variables = {"post": "a", "author": "b", "comment": "😀" * 1000}
    files = shutil.copytree(
        ROOT / "config/templates/comments", site.directory / "config/templates/long"
    )
    (files / "sms.txt").write_text("{{ count }} {% for _ in items %}{{ comment[:50] }}{% endfor %}")
    request = {"channel": "sms", "variables": variables, "items": [{}] * 50}
    body = shop.call("POST", "templates/long/preview", json=request).json()["body"]
    shutil.rmtree(files)
    assert body == "50 " + "😀" * 150


def test_headers_and_a_subject_from_received_mail_are_accepted(apps):
    mail = {"channel": "email", "recipient": "ada@example.com", "subject": "Re: Hi\r\n"}
    headers = {"References": None, "In-Reply-To": "7@example.org (Ada)"}
    assert apps["trial"].send(**mail, headers=headers).status_code == 202
    assert apps["trial"].send(**mail, headers={"X-Order": None}).status_code == 422


@pytest.mark.parametrize(
    "header", ["Accept: */*", "Transfer-Encoding: chunked", "Expect: 100-continue"]
)
def test_a_request_that_offers_http2_keeps_its_body(apps, header):
    """Java's HTTP client does so by default. curl sends both requests on one connection."""
    url = f"{apps['trial'].url}/v1/notifications"
    options = ["--silent", "--http2", "--oauth2-bearer", apps["trial"].key, "--header", header]
    said = subprocess.check_output(
        ["curl", *options, "--json", json.dumps(TEXT), url, url], timeout=60
    )
    assert said.count(b'"duplicate":false') == 2


@pytest.mark.parametrize(
    ("method", "query", "parameter"),
    [
        ("GET", "label=a", "label"),
        ("GET", "label=a=1&label.a=2", "label"),
        ("GET", "channel=sms&channel=email", "channel"),
        ("GET", "cursor=x", "cursor"),
        ("GET", "cursor=x&state=scheduled", "cursor"),
        ("GET", "cursor=x&changed_after=0", "cursor"),
        ("GET", "changed_after=x", "changed_after"),
        ("GET", "state=queued", "state"),
        ("GET", "state=scheduled&changed_after=0", "state"),
        ("GET", "colour=red", "colour"),
        ("GET", f"{NUMBER[1:]}=1", "query"),
        ("DELETE", "label=a", "label"),
        ("DELETE", "label=a!=1", "label"),
        ("DELETE", "label=notify.run=1", "label"),
    ],
)
def test_an_invalid_parameter_is_named(
    apps: Applications, method: str, query: str, parameter: str
) -> None:
    answer = apps["shop"].call(method, f"notifications?{query}")
    assert problem(answer) == (422, "invalid")
    (error,) = answer.json()["errors"]
    assert (error["parameter"], error.get("pointer")) == (parameter, None)
    assert error["detail"] in answer.json()["detail"]


def test_a_cursor_in_the_body_and_a_header_are_named(apps: Applications) -> None:
    search = {"channel": "sms", "recipient": NUMBER, "cursor": "x"}
    answer = apps["shop"].call("POST", "notifications/search", search)
    assert [each["pointer"] for each in answer.json()["errors"]] == ["#/cursor"]
    for key in ('""', "other"):
        headers = {"Idempotency-Key": key}
        answer = apps["shop"].call("POST", "notifications", TEXT | {"id": "a"}, headers=headers)
        assert [each["parameter"] for each in answer.json()["errors"]] == ["Idempotency-Key"]

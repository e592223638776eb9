"""The same requests through each way in give the same notifications. No worker runs."""

import csv
import json
from dataclasses import dataclass, fields
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify import (
    Attachment,
    Client,
    InvalidNotification,
    Notification,
    Schedules,
    attach,
    run_batch,
)
from notify.batches.default_cells import to_cells
from notify.core.message import decode
from notify.intake import SendRequest
from notify.intake.request import FIELDS
from tests.support.rabbitmq.amqp_client import connect, drop
from tests.support.waiting import eventually
from tests.support.web.api_client import Application

pytestmark = [pytest.mark.broker, pytest.mark.redis]

SEND_AT = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
EXPIRES = SEND_AT + timedelta(hours=1)
PHONE = {"channel": "sms", "recipient": "+49 170 1234567", "priority": "urgent"}
EMAIL = {"channel": "email", "recipient": "ada@example.com", "priority": "urgent"}
HOOK = {"channel": "webhook", "recipient": "https://example.com/hook", "priority": "urgent"}
ORDER = {"template": "order", "variables": {"name": "Ada", "n": 2}}
RENDERED_ORDER = {"subject": "Ada has 3 items", "body": "Ada has 3 items"}
EXTRAS = {
    "unsubscribe": "https://example.com/u/7",
    "labels": {"order": "7"},
    "callback": "shop",
    "expires_at": EXPIRES,
}
ADDRESSED = {
    "recipient_name": "Ada Lovelace",
    "sender": "Shop <shop@example.com>",
    "reply_to": "Zoë <help@example.com>",
    "cc": ['"Babbage, Charles" <charles@example.com>', "mary@example.com"],
    "bcc": ["books@example.com"],
    "headers": {"X-Order": "7"},
}
AT_PROVIDER = {
    "provider_template": "SMS_7",
    "provider_variables": {"code": "0552", "minutes": "5"},
    "provider_language": "zh_CN",
}
PUSH = {"channel": "push", "recipient": f"ios:{'ab' * 32}", "priority": "urgent"}
FOR_APP = {"link": "shop://orders/7", "data": {"order": 7}, "collapse_key": "order-7"}
RUN = {"channel": "person", "recipient": "u42", "priority": "urgent"} | ORDER
INLINE = {"sms": "+49 170 1234567", "zone": "Europe/Berlin", "quiet": ["22:00-07:00"]}
FOR_MESSAGES = {"collapse_key": "order-7"} | {
    name: value for name, value in ADDRESSED.items() if name not in ("cc", "bcc")
}
NUMBER = {"recipient": "+491701234567"}
# Each request, and what is different in its notification.
CASES = [
    (PHONE | {"body": "Hello"}, NUMBER),
    (PHONE | {"template": "fixed"}, NUMBER | {"body": "Wake up"}),
    (PHONE | AT_PROVIDER, NUMBER),
    (PHONE | AT_PROVIDER | ORDER, NUMBER | {"body": "Ada has 3 items"}),
    (HOOK | {"data": {"items": [1, None]}}, {}),
    (EMAIL | {"subject": "Hi", "body": "Hello", "html": "<p>Hello</p>"} | EXTRAS, {}),
    (EMAIL | ORDER | EXTRAS, RENDERED_ORDER),
    (PHONE | ORDER | {"language": "de-AT"}, NUMBER | {"body": "Ada hat 3 Artikel"}),
    (PHONE | {"body": "Hello", "language": "de"}, NUMBER),
    (EMAIL | ORDER | {"attachments": "7.txt"}, RENDERED_ORDER),
    (EMAIL | ORDER | {"attachments": b"%PDF\x00\xff"}, RENDERED_ORDER),
    (EMAIL | ORDER | ADDRESSED, RENDERED_ORDER),
    (PUSH | {"subject": "Shipped", "body": "On its way"} | FOR_APP, {}),
    (RUN, {"data": ORDER["variables"]}),
    (
        RUN | {"to": INLINE, "language": "de"},
        {"data": ORDER["variables"], "to": INLINE | {"sms": "+491701234567", "language": "de"}},
    ),
    (
        RUN | FOR_MESSAGES | {"tenant": "acme", "channels": ["email", "sms"]},
        {"data": ORDER["variables"]},
    ),
]


@pytest.fixture(scope="module")
def shop(site):
    with (site.directory / "config/notify.toml").open("a") as file:
        to = json.dumps(PHONE["recipient"])
        file.write(f'[alertmanager.oncall]\nto = [{{ channel = "sms", recipient = {to} }}]\n')
        file.write('template = "fixed"\n')
    scopes = ("--scope", "send", "--scope", "people")
    key = site.api_key("shop", "--priority", "urgent", "--sender", "shop@example.com", *scopes)
    application = Application(site.api_url, key)
    run(site, "tenant", "set", "acme")
    site.api()
    return application


def as_json(value):
    """Times and attachments in their JSON form."""
    return json.loads(
        json.dumps(
            value, default=lambda v: v.isoformat() if isinstance(v, datetime) else v.to_dict()
        )
    )


def run(site, *arguments):
    ran = site.cli(*arguments)
    assert ran.returncode == 0, ran.stderr
    return ran.stdout.strip()


def fire_early(site, name):
    run(site, "schedule", "fire", name, "--planned", SEND_AT.isoformat(), "--early")


def notification_of(client, request):
    values = dict(request)
    if "template" in values:
        return client.render(values.pop("template"), values.pop("variables", {}), **values)
    values.pop("language", None)  # Finished content has no use for it.
    return Notification(**values)


REPEATED_OPTIONS = {
    "labels": "--label",
    "variables": "--var",
    "headers": "--header",
    "provider_variables": "--provider-var",
}


def options_of(request):
    options = [request["channel"], request["recipient"]]
    for name, value in as_json(request).items():
        if option := REPEATED_OPTIONS.get(name):
            options += [f"{option}={key}={text}" for key, text in value.items()]
        elif name == "to":
            options += [f"--to={column[3:]}={text}" for column, text in to_cells(value).items()]
        elif name in ("cc", "bcc", "channels"):
            options += [f"--{name}={each}" for each in value]
        elif name == "attachments":
            options += [f"--attach={each['folder']}/{each['file']}" for each in value]
        elif name not in ("channel", "recipient"):
            text = json.dumps(value) if name == "data" else value
            options.append(f"--{name.replace('_', '-')}={text}")
    return options


def by_client(site, shop, requests):
    with Client(site.settings) as client:
        for request in requests:
            client.send(notification_of(client, request))


def by_send_at(site, shop, requests):
    with Client(site.settings) as client, Schedules(site.settings) as schedules:
        for request in requests:
            fire_early(site, schedules.send_at(notification_of(client, request), SEND_AT))


def by_run_batch(site, shop, requests):
    assert run_batch(site.settings, "python", requests).rejected == 0


def by_command(site, shop, requests):
    for request in requests:
        run(site, "send", *options_of(request))


def by_command_later(site, shop, requests):
    for request in requests:
        fire_early(site, run(site, "send", *options_of(request), "--at", SEND_AT.isoformat()))


def by_json_lines(site, shop, requests):
    path = site.directory / "rows.jsonl"
    path.write_text("".join(json.dumps(each) + "\n" for each in as_json(requests)))
    run(site, "send", "--file", str(path), "--yes")


def by_csv(site, shop, requests):
    rows = as_json(requests)
    for row in rows:
        row |= {f"label.{name}": value for name, value in row.pop("labels", {}).items()}
        row |= {f"var.{name}": value for name, value in row.pop("variables", {}).items()}
        row |= {f"header.{name}": value for name, value in row.pop("headers", {}).items()}
        row |= to_cells(row.pop("to", {}))
        variables = row.pop("provider_variables", {})
        row |= {f"provider_variable.{name}": value for name, value in variables.items()}
        row |= {name: "; ".join(row[name]) for name in ("cc", "bcc", "channels") if name in row}
        if "data" in row:
            row["data"] = json.dumps(row["data"])
    path = site.directory / "rows.csv"
    with path.open("w", newline="") as file:
        writer = csv.DictWriter(file, sorted({name for row in rows for name in row}))
        writer.writeheader()
        writer.writerows(rows)
    run(site, "send", "--file", str(path), "--yes")


def by_schedule(site, shop, requests):
    with Schedules(site.settings) as schedules:
        for request in as_json(requests):
            name = f"s{uuid4().hex}"
            expiry = {"expires_after": "1h"} if request.pop("expires_at", None) else {}
            schedules.add(name, request | expiry | {"every": "7d", "start": SEND_AT})
            fire_early(site, name)


def by_http(site, shop, requests):
    for request in as_json(requests):
        assert shop.call("POST", "notifications", request).status_code == 202


def by_http_batch(site, shop, requests):
    assert shop.batch(*as_json(requests)).status_code == 202


def by_http_later(site, shop, requests):
    response = shop.batch(*as_json([each | {"send_at": SEND_AT} for each in requests]))
    for result in response.json()["results"]:
        fire_early(site, result["id"])


def by_alertmanager(site, shop, requests):
    """The receiver's configuration has the one request that it can express."""
    assert requests == [PHONE | {"template": "fixed"}]
    alert = {"status": "firing", "labels": {"alertname": "A"}, "startsAt": "2026-01-01T00:00:00Z"}
    group = {"version": "4", "groupKey": "a", "status": "firing", "alerts": [alert]}
    assert shop.call("POST", "alertmanager/oncall", group).status_code == 202


@dataclass
class Way:
    send: object
    lacks: tuple = ()


WAYS = {
    "Client": Way(by_client),
    "Schedules.send_at": Way(by_send_at, ("file",)),
    "run_batch": Way(by_run_batch),
    "send": Way(by_command, ("content",)),
    "send --at": Way(by_command_later, ("file", "content")),
    "JSON Lines": Way(by_json_lines),
    "CSV": Way(by_csv, ("file", "content")),
    "schedule": Way(by_schedule),
    "HTTP": Way(by_http, ("file",)),
    "HTTP batch": Way(by_http_batch, ("file",)),
    "HTTP send_at": Way(by_http_later, ("file",)),
    "Alertmanager": Way(by_alertmanager, ("body", "data", "variables", "provider_template")),
}


def take_queued(site):
    """Empties the urgent queues, and returns their notifications."""
    connection, found = connect(site.vhost_url, connect_timeout=5, read_timeout=30), []
    try:
        channel = connection.channel()
        for name in site.settings.channels:
            while message := channel.basic_get(f"notify.{name}.urgent", no_ack=True):
                values = json.loads(message.body)[1]["notification"]
                found.append(decode(message.headers, values).notification)
    finally:
        drop(connection)
    return found


def comparable(values):
    """Leaves out what differs for each notification, and the labels that a way in adds."""
    values = as_json(values)
    for name in ("v", "id", "created_at", "template_version", "variables", "language"):
        values.pop(name, None)
    added = ("batch", "schedule", "planned", "alertmanager", "notify.tenant")
    labels = {k: v for k, v in values.pop("labels", {}).items() if k not in added}
    return json.dumps(values | {"labels": labels}, sort_keys=True)


@pytest.mark.essential
@pytest.mark.parametrize("name", WAYS)
def test_each_way_in_publishes_the_same_notifications(site, shop, name):
    way, requests, expected = WAYS[name], [], []
    for request, differences in CASES:
        attached = request.get("attachments")
        kind = {str: "file", bytes: "content"}.get(type(attached))
        if {*request, kind}.isdisjoint(way.lacks):
            values = dict(request)
            if kind == "file":
                values["attachments"] = (attach(site.settings, "invoices", attached),)
            elif kind == "content":
                values["attachments"] = (Attachment.from_bytes("7.pdf", attached),)
            requests.append(values)
            wanted = values | differences
            if wanted.get("template") == "order" and wanted["channel"] != "person":
                category = {"notify.template_category": "account"}
                wanted["labels"] = wanted.get("labels", {}) | category
            expected.append(comparable(wanted))
    take_queued(site)

    way.send(site, shop, requests)

    published = take_queued(site)
    assert sorted(comparable(each.to_dict()) for each in published) == sorted(expected)
    for each in published:
        assert bool(each.template) == bool(each.template_version) == bool(each.request_hash)


def test_the_cases_use_every_field_of_a_request():
    """A new field fails this until a case has it, and then shows the ways that lack it."""
    elsewhere = {"id", "created_at", "template_version", "send_at", "zone", "local_time"}
    elsewhere.add("broadcast")  # it has its own ways in: see tests/workflows/topics
    assert {name for request, _ in CASES for name in request} | elsewhere == set(FIELDS)
    public = {each.name for each in fields(Notification) if each.init}
    assert public - {"via", "conditional", "late"} <= {each.name for each in fields(SendRequest)}


def test_a_client_may_set_what_an_api_key_may_not(site, shop):
    labels = {"batch": "spring", "planned": "x"}
    by_client(site, shop, [PHONE | {"body": "Hello", "labels": labels, "id": "other:1"}])
    assert [(each.id, each.labels) for each in take_queued(site)] == [("other:1", labels)]
    assert shop.send(labels=labels).status_code == 422


def test_a_client_does_not_ignore_send_at(site):
    with Client(site.settings) as client, pytest.raises(InvalidNotification, match=r"^send_at: "):
        client.send_template("fixed", {}, **PHONE, send_at=SEND_AT)


def test_options_and_schedules_give_a_file_its_provider_template(site):
    path = site.directory / "codes.csv"
    path.write_text("channel,priority,recipient,provider_variable.2\nsms,urgent,+491701234567,05\n")
    options = ("--file", str(path), "--provider-template", "77", "--provider-var", "1=Ada")
    take_queued(site)
    run(site, "send", *options, "--yes")
    run(site, "schedule", "add", "codes", *options, "--every", "7d", "--start", SEND_AT.isoformat())
    fire_early(site, "codes")
    assert [(each.provider_template, each.provider_variables) for each in take_queued(site)] == [
        ("77", {"1": "Ada", "2": "05"})
    ] * 2
    assert "Ada" not in run(site, "schedule", "show", "codes")


def test_a_key_that_is_limited_to_templates_cannot_name_a_providers_template(site, shop):
    limited = Application(site.api_url, site.api_key("limited", "--template", "fixed"))
    request = {"channel": "sms", "recipient": PHONE["recipient"], "template": "fixed"} | AT_PROVIDER
    eventually(lambda: limited.call("POST", "notifications", request).status_code != 401, "the key")
    response = limited.call("POST", "notifications", request)
    assert response.status_code == 403
    assert "provider_template" in response.text

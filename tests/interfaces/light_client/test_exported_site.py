"""With the file of ``notify config export``, the fake refuses the same names as the API."""

import json
import shutil
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone
from uuid import uuid4

import pytest
from notify_client import Client, InvalidRequest, NotAllowed, NotifyError
from notify_client.testing import FakeClient

from notify.config import load_settings
from notify.errors import ConfigError
from notify.operations.site_export import export_site
from notify.templates import Templates
from tests.support.deployment import ROOT
from tests.support.web.api_client import LATER
from tests.support.workflows.people_site import write_workflow
from tests.support.workflows.sequences_site import write_sequence

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("light-client")]

NUMBER, WHO, CODE = "+491701239876", "exported", {"code": "7"}
STEPS = 'steps = [{ send = ["email"] }]'
DECLARATION = """description = "An order"
[variables]
code = { type = "line", sample = "private-sample" }
note = { type = "line", default = "private-default", sample = "n" }
lines = { type = "list", required = false, fields = { title = "line" }, sample = [{ title = "a" }] }
"""
TEXT = "{{ code }} {{ note }} {% for each in lines %}{{ each.title }}{% endfor %}"


@pytest.fixture(scope="module")
def exported(site):
    config, files = site.directory / "config", {"template.toml": DECLARATION, "sms.txt": TEXT}
    dated = {
        "template.toml": DECLARATION + 'occurrence_date = { type = "date", sample = 2020-01-01 }',
        "sms.txt": TEXT + "{{ occurrence_date }}",
    }
    write_workflow(config, "parcel", STEPS, files=files)
    write_workflow(config, "dated", STEPS, files=dated)
    write_workflow(config, "branded", f"requires_tenant = true\n{STEPS}")
    write_workflow(config, "bare", STEPS, files={"text.txt": "{{ code }}"})
    (config / "templates/bare/workflow.toml").unlink()
    coded = {
        "template.toml": DECLARATION + 'acknowledge_code = { type = "line", sample = "1234" }',
        "sms.txt": TEXT + "{{ acknowledge_code }}",
    }
    write_workflow(config, "coded", STEPS, files=coded)
    write_sequence(config, 'dated after = "1d"', 'coded after = "2d"', name="supplied")
    write_sequence(config, 'branded after = "1d"', name="branded")
    write_sequence(config, 'news after = "1d"; topic = "private-topic"', name="all")
    news = 'workflow = "news"'
    write_sequence(
        config,
        f'eve {news}; before = "1d"; of = "day"; time = "02:30"',
        f'hour {news}; before = "1h"; of = "start"; role = "desk"',
        f'late {news}; before = "300d"; of = "start"',
        f'thanks {news}; after = "2h"; of = "start"',
        f'again {news}; after = "1d"; of = "day"; time = "10:00"',
        'other workflow = "offers"; after = "2d"; of = "start"; even_if_acknowledged = true',
        *(f'all{n} {news}; after = "{n}h"; of = "start"; topic = "t{n % 2}"' for n in (1, 2, 3)),
        name="timed",
    )
    ran = site.cli("config", "export")
    assert ran.returncode == 0, ran.stderr
    (path := site.directory / "notify-site.json").write_text(ran.stdout)
    return path


@pytest.fixture(scope="module")
def clients(site, exported):
    with Client(site.api_url, (site.directory / "shop").read_text()) as real:
        both = real, FakeClient("shop", site=exported)
        for each in both:
            each.put_person(WHO, email="exported@example.com")
            each.tenants.put(WHO)
        yield both
        real.erase_person(WHO)
        real.tenants.delete(WHO)


def run(client, **fields):
    client.send_to(WHO, fields.pop("template"), fields.pop("variables"), **fields)


def sms(client, **fields):
    client.send("sms", NUMBER, **fields)


def batch(client, **fields):
    good = {"channel": "sms", "recipient": NUMBER, "body": "Hi"}
    result, other = client.send_many([{"channel": "person", "recipient": WHO} | fields, good])
    assert not isinstance(other, NotifyError)
    if isinstance(result, NotifyError):
        raise result


def broadcast(client, **fields):
    client.broadcast(fields.pop("template"), fields.pop("variables"), topics=[WHO], **fields)


def schedule(client, **fields):
    client.schedules.put(WHO, **{"channel": "person", "recipient": WHO, "every": "24h"} | fields)
    client.schedules.delete(WHO)


def check(clients, call, expected):
    """``expected`` is the invalid field, an exception's class, or None."""
    outcomes = []
    for client in clients:
        try:
            call(client)
            outcomes.append(None)
        except NotifyError as error:
            outcomes.append((type(error), error.type, [*error.fields]))
    if expected is NotAllowed:
        expected = NotAllowed, "not-allowed", []
    elif expected:
        expected = InvalidRequest, "invalid", [expected]
    assert outcomes == [expected, expected]


ALL = (run, sms, batch, broadcast, schedule)
RUNS = (run, batch, broadcast, schedule)
SENDS = [
    (ALL, {}, None),
    (ALL, {"template": "parcle"}, "template"),
    (ALL, {"template": "Parcel"}, "template"),
    (ALL, {"variables": {"cod": "7"}}, "variables/code"),
    (ALL, {"variables": {}}, "variables/code"),
    (ALL, {"variables": {"code": None}}, "variables/code"),
    (ALL, {"variables": CODE | {"not": "x"}}, "variables/not"),
    (ALL, {"variables": CODE | {"not": None, "lines": [{"title": "a"}]}}, None),
    (ALL, {"variables": CODE | {"lines": [{"titel": "a"}]}}, "variables/lines/0/title"),
    (ALL, {"variables": CODE | {"lines": [{"title": "a", "b": 1}]}}, "variables/lines/0/b"),
    (ALL, {"variables": CODE | {"lines": "a"}}, "variables/lines"),
    (ALL, {"callback": "biling"}, NotAllowed),
    (ALL, {"priority": "urgnet"}, "priority"),
    (ALL, {"lables": {}}, "lables"),
    (RUNS, {"template": "bare"}, "template"),
    ([sms], {"template": "bare"}, None),
    (RUNS, {"template": "branded"}, "tenant"),
    (RUNS, {"template": "branded", "tenant": "exportde"}, "tenant"),
    (RUNS, {"template": "branded", "tenant": WHO}, None),
    (RUNS, {"channels": ["email", "smss"]}, "channels/1"),
    (RUNS, {"channels": ["email", "push"]}, None),
    ([run, batch], {"to": {"emial": "exported@example.com"}}, "to/emial"),
    ([run, batch], {"to": {"email": "exported@example.com"}}, None),
    ([batch, schedule], {"channel": "smss"}, "channel"),
    ([batch, schedule], {"channel": "inbox"}, "template"),
    ([run, sms, batch, broadcast], {"template": "dated"}, "variables/occurrence_date"),
    ([run, batch], {"template": "dated", "send_at": LATER}, None),
    ([schedule], {"template": "dated"}, None),
]


@pytest.mark.parametrize(
    ("way", "fields", "expected"), [(way, *case) for ways, *case in SENDS for way in ways]
)
def test_sending(clients, way, fields, expected):
    fields = {"template": "parcel", "variables": CODE} | fields
    check(clients, lambda client: way(client, **fields), expected)


SOON = datetime.now(UTC) + timedelta(days=5)
VISIT = CODE | {"day": SOON.date(), "start": SOON}
PLAIN = {"variables": CODE, "roles": {}}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, None),
        ({"sequence": "vizit"}, "sequence"),
        ({"roles": {}}, "roles/desk"),
        ({"roles": {"dsek": 7}}, "roles/dsek"),
        ({"variables": VISIT | {"code": None}}, "variables/code"),
        ({"variables": VISIT | {"note": "x"}}, "variables/note"),
        ({"variables": VISIT | {"note": None}}, "variables/note"),
        ({"variables": CODE}, "variables/day"),
        ({"variables": VISIT | {"day": SOON}}, None),
        ({"variables": VISIT | {"start": SOON.date()}}, "variables/start"),
        ({"variables": VISIT | {"start": SOON.replace(tzinfo=None)}}, "variables/start"),
        ({"variables": VISIT | {"start": "soon"}}, "variables/start"),
        ({"variables": VISIT | {"start": 7}}, "variables/start"),
        ({"variables": VISIT | {"day": "9999-12-31"}}, "variables/day"),
        ({"to": {"zone": "Europe/Munich"}}, "to/zone"),
        ({"to": {"zone": "Europe/Berlin"}}, None),
        ({"callback": "biling"}, NotAllowed),
        ({"to": {"emial": "exported@example.com"}}, "to/emial"),
        ({"id": "shop:visit".ljust(105, "x")}, None),
        ({"id": "shop:visit".ljust(106, "x")}, "id"),
        (PLAIN | {"sequence": "all", "id": "shop:all".ljust(75, "x")}, None),
        (PLAIN | {"sequence": "all", "id": "shop:all".ljust(76, "x")}, "id"),
        (PLAIN | {"sequence": "supplied"}, None),
        (
            PLAIN | {"sequence": "supplied", "variables": CODE | {"lines": [{"titel": "a"}]}},
            "variables/lines/0/title",
        ),
        (PLAIN | {"sequence": "branded"}, "tenant"),
        (PLAIN | {"sequence": "branded", "tenant": WHO}, None),
    ],
)
def test_starting_a_sequence(clients, fields, expected):
    fields = {"sequence": "visit", "person": WHO, "variables": VISIT, "roles": {"desk": 7}} | fields
    recorded = len(clients[1].sequences)
    check(clients, lambda client: client.start_sequence(**fields), expected)
    assert len(clients[1].sequences) - recorded == (expected is None)


@pytest.mark.parametrize("days", [30, 120, 210])
@pytest.mark.parametrize("zone", [None, "Europe/Berlin", "Pacific/Apia"])
def test_the_fake_plans_the_steps_as_the_api_does(clients, zone, days):
    start = datetime.now(timezone(timedelta(hours=-5))) + timedelta(days=days)
    variables, id, found = CODE | {"start": start, "day": start.date()}, uuid4().hex, []
    for client in clients:
        client.put_person(id, email="timed@example.com", zone=zone)
        started = client.start_sequence("timed", id, variables, id=id, roles={"desk": 7})
        for steps in (started.steps, client.acknowledge(id).steps):
            found.append([(e.id, e.at.isoformat(), e.expires_at, e.state, e.reason) for e in steps])
        client.erase_person(id)
    assert found[:2] == found[2:]


def test_a_file_without_sequences_asks_for_a_new_export():
    fake = FakeClient(site=ROOT / "tests/compat/releases/bf9d42e9/application/notify-site.json")
    with pytest.raises(InvalidRequest, match="notify config export"):
        fake.start_sequence("series", WHO)


@pytest.mark.parametrize(
    ("choices", "expected"),
    [
        ({"news": {"email": True, "*": False}}, None),
        ({"newz": {"email": False}}, "preferences"),
        ({"newz": {"email": None}}, None),
        ({"news": {"emial": False}}, "preferences"),
        ({"account": {"email": False}}, "preferences"),
        ({"account": {"email": True}}, None),
    ],
)
def test_preferences(clients, choices, expected):
    (category,) = choices
    check(clients, lambda client: client.set_preferences(WHO, choices), expected and category)
    check(clients, lambda client: client.tenants.put(WHO, preferences=choices), expected)
    check(clients, lambda client: client.tenants.update(WHO, preferences=choices), expected)


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        (lambda client: client.send("smss", NUMBER, body="Hi"), "channel"),
        (lambda client: client.put_person(WHO, addresses={"smss": NUMBER}), "smss"),
        (lambda client: client.update_person(WHO, addresses={"smss": NUMBER}), "smss"),
        (lambda client: client.update_person(WHO, addresses={"sms": None}), None),
        (lambda client: client.suppress("smss", NUMBER, reason="asked"), "channel"),
        (lambda client: [*client.notifications(channel="smss")], "channel"),
        (lambda client: [*client.search("smss", NUMBER)], "channel"),
        (lambda client: client.send_event(WHO, "paid", {}, lables={}), "lables"),
    ],
)
def test_other_names(clients, call, expected):
    check(clients, call, expected)


def test_the_fake_has_the_sites_categories(clients):
    real, fake = clients
    assert fake.categories() == real.categories()


def test_a_refused_call_is_not_recorded(exported):
    fake = FakeClient(site=exported)
    for way in ALL:
        with suppress(InvalidRequest):
            way(fake, template="parcle", variables=CODE)
    assert ([each.get("template") for each in fake.sent], fake.broadcasts) == ([None], [])


def test_the_file_has_no_secrets_addresses_or_content(site, exported):
    secret = (site.directory / "secret").read_text().strip()
    private = (secret, "private-", "@", "://", "{{", str(site.directory))
    assert [each for each in private if each in exported.read_text()] == []


@pytest.mark.parametrize(
    ("file", "text"),
    [
        ("channels/sms.toml", "["),
        ("templates/news/template.toml", "["),
        ("sequences/series.toml", "["),
        ("sequences/series.toml", '[[steps]]\nname = "a"\nworkflow = "missing"'),
    ],
)
def test_an_invalid_configuration_is_not_exported(site, tmp_path, file, text):
    config = shutil.copytree(site.directory / "config", tmp_path / "config")
    (config / file).write_text(text)
    settings = load_settings(config, site.environ)
    with pytest.raises(ConfigError, match=file):
        export_site(settings, Templates(config / "templates"))


WITHOUT_TITLE = json.dumps(
    {"notify_site": 1, "categories": [{"name": "a"}], "address_channels": []}
)


@pytest.mark.parametrize("text", ["", "[]", "{}", WITHOUT_TITLE, json.dumps({"notify_site": 2})])
def test_another_file_is_refused(tmp_path, text):
    (path := tmp_path / "site.json").write_text(text)
    with pytest.raises(ValueError, match="newer" if "2" in text else "notify config export"):
        FakeClient(site=path)


def test_the_export_has_the_optional_channels_that_workflows_need(tmp_path):
    config = shutil.copytree(ROOT / "config", tmp_path / "config")
    write_workflow(config, "ask", STEPS, "account")
    write_sequence(config, 'ask after = "1d"', name="own")
    settings = load_settings(config, environ={})
    assert "person" not in settings.channels
    (path := tmp_path / "site.json").write_text(
        json.dumps(export_site(settings, Templates(config / "templates")))
    )
    fake = FakeClient(site=path)
    fake.put_person(WHO, email="exported@example.com")
    assert fake.start_sequence("own", WHO, CODE).id
    with pytest.raises(InvalidRequest, match="channel"):
        fake.send("whatsapp", NUMBER, body="Hi")

"""The contract of ``FakeClient``: each test runs against it, and against the real API."""

import json
import re
from datetime import UTC, datetime, timedelta
from itertools import product
from uuid import uuid4

import pytest
from notify_client import (
    Accepted,
    Category,
    Client,
    IdReused,
    InvalidRequest,
    NotAllowed,
    NotFound,
    TooLate,
    UsageRow,
    verify_callback,
)
from notify_client.testing import FakeClient

from notify.core.labels import LabelRule, labels_with
from tests.support.waiting import eventually
from tests.support.web.api_client import LATER, Application
from tests.support.workflows.light_calls import fill_inbox, listed
from tests.support.workflows.people_site import Someone

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("light-client")]

NUMBER, EMAIL = "+491701234567", "contract@example.com"
PHONE, TABLET = "android:phone-0123456789abcdef", "android:tablet-0123456789abcdef"
BRAND = {"name": "Acme", "logo_url": "https://cdn.example.com/a.png", "color": "#ffdd00"}
CODE, LOGIN = {"code": "7"}, {"Authorization": "Bearer opensesame"}
LONG_AGO = datetime(2020, 1, 1, tzinfo=UTC)
NAIVE = datetime.fromisoformat(LATER).replace(tzinfo=None)
CATEGORIES = [
    Category(name=name, title=name, required=False, channels={"email": name == "news"})
    for name in ("news", "offers")
]


@pytest.fixture(params=["real", "fake"])
def client(request, site):
    key, is_real = (site.directory / "shop").read_text(), request.param == "real"
    with (
        Client(site.api_url, key) if is_real else FakeClient("shop", categories=CATEGORIES) as made
    ):
        yield made


@pytest.fixture
def id():
    return f"auth0|{uuid4().hex}"


@pytest.fixture
def tenant():
    return uuid4().hex


@pytest.fixture
def hook(site, tenant):
    return f"{site.sandbox.http_url}/hook/{tenant}"


def names(count):
    return {f"n{number}": "x" for number in range(count)}


WRONG_HEADERS = [
    *({name: "opensesame"} for name in ("Webhook-Id", "webhook_id", "HOST", "a b", "")),
    *({name: "opensesame"} for name in ("Content-Length", "Idempotency-Key", "User-Agent")),
    *({"X-Key": value} for value in ("opensesame\r\nA: b", "", "ö", "opensesame" * 1000)),
    {"X-Key": "a", "x-key": "b"},
    names(11),
]
WRONG_LABELS = [
    {"a b": "x"},
    {"a": "x\ny"},
    {"a": "x" * 257},
    {"a": ["x"]},
    *({name: "x"} for name in labels_with(LabelRule.NOT_FROM_KEYS)),
]
SENDS = {"sms": (128, 20), "run": (110, 16), "broadcast": (80, 16), "event": (80, 16)}
# The operation, its field, accepted values, and refused values.
INPUT = [
    *(
        row
        for kind, (length, labels) in SENDS.items()
        for row in (
            (
                kind,
                "id",
                [f"shop:{kind}".ljust(length, "x"), f"_{kind}:-"],
                ["a.b", "a b", "ö", "", "shop:".ljust(length + 1, "x")],
            ),
            (
                kind,
                "labels",
                [names(labels), {"a.b": 7, "c": "", "d": 1.5, "e": uuid4()}],
                [names(labels + 1), {"a": None}, {"a": True}, {"a": "\ud83c"}, *WRONG_LABELS],
            ),
            (kind, "priority", ["normal"], ["high"]),
            (kind, "colour", [], ["red"]),
        )
    ),
    *(
        (kind, name, [LATER], [NAIVE, "soon"])
        for kind in ("sms", "broadcast")
        for name in ("send_at", "expires_at")
    ),
    ("sms", "body", [], [None, ""]),
    ("sms", "variables", [{}], [CODE]),
    *((kind, "tenant", [None], ["unknown"]) for kind in ("sms", "run", "broadcast", "inbox")),
    ("inbox", "body", [], [None]),
    ("run", "body", [], ["x"]),
    ("email", "subject", [], [None]),
    ("email", "headers", [{"X-Order": "7", "Importance": "high"}], [{"From": "a"}, {"X A": "b"}]),
    ("broadcast", "topics", [["doc:7"]], [[], ["a b"], [*names(101)]]),
    ("broadcast", "exclude", [[7], [uuid4()], uuid4(), None], [[*names(1001)], 1.5]),
    (
        "sequence",
        "id",
        ["shop:sequence".ljust(104, "x"), uuid4()],
        ["a.b", "", "shop:".ljust(109, "x")],
    ),
    ("sequence", "labels", [names(11), {"a": 7}], [names(12), *WRONG_LABELS]),
    ("sequence", "sequence", [], ["", "Series", "../series", None]),
    ("sequence", "person", [7, uuid4()], ["", " a", 1.5, None]),
    ("sequence", "variables", [], [CODE | {"acknowledge_url": "x"}, ["x"]]),
    ("sequence", "roles", [{}, None], [{"Desk": "a"}, {"desk": None}, names(21), "desk"]),
    ("sequence", "tenant", [None], ["unknown"]),
    ("sequence", "priority", ["normal"], ["high"]),
    *(("sequence", name, [], [LATER]) for name in ("send_at", "expires_at", "colour")),
    ("event", "type", ["_a.b-c", "x" * 128], ["", ".a", "x" * 129]),
    ("event", "data", [{"a": "x" * 100_000}], [[1], {"a": "x" * 131_072}]),
    ("topic", "topic", ["a_.:@=+~-", "x" * 128], ["a b", "a/b", "-a", "ö", "x" * 129]),
    ("tenant", "id", [7, uuid4(), "a_.-", "x" * 64], ["a:b", "-a", "x" * 65]),
    ("tenant", "color", ["#d33", ""], ["red", "#dd33"]),
    ("tenant", "logo_url", [""], ["http://example.com/a.png", "https://example.com/a b"]),
    ("links", "tenant", ["unknown"], ["a:b"]),
    *(
        row
        for kind in ("tenant", "person")
        for row in (
            (kind, "name", ["ö" * 128, ""], ["x" * 129, "a\nb"]),
            (
                kind,
                "properties",
                [names(20), {"a": 1.5, "b": True, "c": None}],
                [names(21), {"A": 1}, {"a": [1]}, {"a": "x" * 257}],
            ),
        )
    ),
    ("endpoint", "id", ["x" * 40], ["a.b", "_once", "x" * 41]),
    ("endpoint", "url", [], ["", "/hook", "ftp://127.0.0.1/"]),
    ("endpoint", "events", [["*", "a.*"]], [["a*"], [*names(101)]]),
    ("endpoint", "profile", [], ["irc"]),
    ("endpoint", "secret", ["A" * 32, f"whsec_{'A' * 86}=="], ["opensesame", "A" * 88, "!" * 32]),
    ("endpoint", "headers", [LOGIN, names(10)], WRONG_HEADERS),
]


@pytest.mark.parametrize(
    ("operation", "field", "accepted", "refused"), INPUT, ids=[f"{e[0]}-{e[1]}" for e in INPUT]
)
def test_input_is_accepted_or_refused_with_its_field(
    client, tenant, hook, operation, field, accepted, refused
):
    client.tenants.put(tenant)
    who = Someone()
    call = {
        "sms": lambda body="x", **rest: client.send("sms", who.sms, body=body, **rest),
        "email": lambda subject="x", **rest: client.send(
            "email", who.email, subject=subject, body="x", **rest
        ),
        "inbox": lambda body="x", **rest: client.send(
            "inbox", who.id, subject="x", body=body, **rest
        ),
        "run": lambda **rest: client.send_to(who.id, "news", CODE, **rest),
        "broadcast": lambda topics="t", **rest: client.broadcast(
            "news", CODE, topics=topics, **rest
        ),
        "sequence": lambda sequence="series", person=who.id, variables=CODE, **rest: (
            client.start_sequence(sequence, person, variables, **rest)
        ),
        "event": lambda type="a", data=None, **rest: client.send_event(tenant, type, data, **rest),
        "topic": lambda topic: client.topics.add(topic, [who.id]),
        "tenant": lambda id=tenant, **rest: client.tenants.put(id, **rest),
        "person": lambda **rest: client.put_person(who.id, **rest),
        "links": lambda **rest: client.links(who.id, **rest),
        "endpoint": lambda url=hook, **rest: client.endpoints.create(tenant, url, **rest),
    }[operation]
    for value in accepted:
        call(**{field: value})
    for value in refused:
        with pytest.raises(InvalidRequest) as raised:
            call(**{field: value})
        assert {each.partition("/")[0] for each in raised.value.fields} == {field}, raised.value
        assert "opensesame" not in str(raised.value)
        assert not re.search(r"\]\{\d|\]\+|\w\|\w", str(raised.value)), "a pattern explains nothing"


def test_a_uuid_is_an_id(client):
    person, tenant, id, topic = uuid4(), uuid4(), uuid4(), uuid4().hex
    assert client.tenants.put(tenant).id == client.tenants.get(tenant).id == str(tenant)
    assert client.put_person(person, language="de").id == client.person(person).id == str(person)
    assert client.topics.add(topic, person) == 1
    assert [*client.topics.of_person(person)] == [topic]
    assert client.inbox.unread_count(person, tenant=tenant) == 0
    client.send_to(person, "news", CODE, id=id, tenant=tenant, send_at=LATER)
    client.cancel(id)
    assert client.status(id).state == "cancelled"
    client.erase_person(person)
    with pytest.raises(NotFound):
        client.person(person)
    with pytest.raises(InvalidRequest, match="not float"):
        client.person(1.5)


def test_recurring_schedules(client, id):
    schedules = client.schedules
    fields = {"channel": "person", "recipient": id, "template": "news", "variables": CODE}
    schedules.put("b", every=timedelta(hours=6), start=datetime.now(UTC), **fields)
    stored = schedules.put("a:1", topic="all", cron="@daily", template="news", variables=CODE)
    assert (stored.state, stored.channel, stored.topic) == ("active", "person", "all")
    assert [each.name for each in schedules.list(page_size=1)] == ["a:1", "b"]
    assert schedules.pause("b").state == "paused"
    assert [each.name for each in schedules.list(state="paused")] == ["b"]
    assert schedules.put("b", cron="0 9 * * *", zone="person", **fields).state == "paused"
    assert [schedules.resume("b").state for _ in range(2)] == ["active"] * 2
    for wrong in ({"every": "1h"}, {"topic": "all"}, {"send_at": LATER}, {"tenant": "unknown"}):
        with pytest.raises(InvalidRequest):
            schedules.put("b", cron="@daily", **fields, **wrong)
    for cron in (
        "*/90 * * * *",
        "0 1,2-23/36 * * *",
        "0 0 */32 * *",
        "0 0 1 */13 *",
        "0 0 * * */8",
    ):
        with pytest.raises(InvalidRequest, match="use every"):
            schedules.put("b", cron=cron, **fields)
    assert schedules.put("b", cron="*/60 */24 */31 */12 */7", **fields).begun_occurrences == []
    for name in ("", "..", "a b", "b/pause", "x" * 129):
        with pytest.raises(InvalidRequest):
            schedules.delete(name)
    for _ in range(2):
        schedules.delete("a:1")
    client.erase_person(id)
    for call, name in product((schedules.get, schedules.pause, schedules.resume), ("a:1", "b")):
        with pytest.raises(NotFound):
            call(name)


def test_a_sequence_starts_once_and_its_id_stays_used(client, id):
    start = {"id": uuid4().hex, "sequence": "series", "person": id, "variables": CODE}
    first = client.start_sequence(**start)
    assert (first.id, first.state, first.duplicate) == (f"shop:{start['id']}", "running", False)
    for same in ({}, {"id": first.id}, {"labels": {"a": "b"}, "roles": {}, "language": None}):
        again = client.start_sequence(**start | same)
        assert (again.duplicate, again.started_at) == (True, first.started_at)
    for other in ({"person": 7}, {"variables": {"code": "8"}}, {"language": "de"}):
        with pytest.raises(IdReused) as raised:
            client.start_sequence(**start | other)
        assert raised.value.id == start["id"]
    client.cancel_sequence(first.id)
    assert client.start_sequence(**start).state == "cancelled"
    if isinstance(client, FakeClient):
        assert (client.sequences, client.sent) == ([start], [])


def test_many_sequences_get_a_result_each(client, id):
    start = {"id": uuid4().hex, "sequence": "series", "person": id, "variables": CODE}
    others = [start | {"id": uuid4()} for _ in range(60)]
    wrong = start | {"person": "other"}, start | {"person": None}, start | {"colour": "red"}
    first, again, *refused, last = client.start_sequences([start, start, *wrong, *others])[:6]
    assert (first.duplicate, again.duplicate, again.id) == (False, True, first.id)
    assert [type(each) for each in refused] == [IdReused, InvalidRequest, InvalidRequest]
    assert (last.id, last.state) == (f"shop:{others[0]['id']}", "running")
    assert all(each.duplicate for each in client.start_sequences(others))
    client.erase_person(id)


def test_a_sequence_is_acknowledged_once_and_can_then_be_cancelled(client, id):
    own, other = (client.start_sequence("series", id, CODE).id for _ in "12")
    assert client.sequence(own).acknowledged is None
    first = client.acknowledge(own)
    ending = first.acknowledged
    assert (first.state, ending.how, ending.by) == ("acknowledged", "api", "API key shop")
    assert client.acknowledge(own, missing_ok=True).acknowledged == ending
    for _ in range(2):
        client.cancel_sequence(own)
    assert (client.sequence(own).state, client.sequence(own).acknowledged) == ("cancelled", ending)
    with pytest.raises(TooLate) as raised:
        client.acknowledge(own)
    assert raised.value.type == "sequence-cancelled"
    assert client.acknowledge(own, missing_ok=True) is None
    assert client.sequence(other).state == "running"


def test_an_unknown_sequence_is_an_error_unless_it_may_be_missing(client, id):
    own = uuid4()
    for call in (client.sequence, client.acknowledge, client.cancel_sequence):
        with pytest.raises(NotFound):
            call(own)
    for call in (client.acknowledge, client.cancel_sequence):
        assert call(own, missing_ok=True) is None
        with pytest.raises(InvalidRequest):
            call("", missing_ok=True)
    assert client.start_sequence("series", id, CODE, id=own).state == "running"


def test_a_label_or_an_erasure_cancels_a_sequence(client, id):
    visit = uuid4().hex
    ids = [
        client.start_sequence("series", person, CODE, labels=labels).id
        for person, labels in ((f"{id}-a", {"visit": visit}), (id, {}), (f"{id}-b", {}))
    ]
    client.cancel_labelled("visit", visit)
    client.erase_person(id)
    assert [client.sequence(each).state for each in ids] == ["cancelled", "cancelled", "running"]
    by_label = client.acknowledge(ids[0])  # which can be lifted
    assert (by_label.state, by_label.acknowledged.how) == ("cancelled", "api")
    assert client.acknowledge(ids[1], missing_ok=True) is None


def test_a_slash_in_a_tenants_id_reaches_no_other_route(client, tenant, hook):
    client.tenants.put(tenant)
    client.endpoints.create(tenant, hook, id="main")
    with pytest.raises(InvalidRequest, match="id"):
        client.tenants.delete(f"{tenant}/endpoints/main")
    assert len(client.endpoints.list(tenant)) == 1


def test_a_tenant_has_at_most_fifty_endpoints(client, tenant, hook):
    client.tenants.put(tenant)
    for _ in range(50):
        client.endpoints.create(tenant, hook)
    with pytest.raises(InvalidRequest, match="has 50 endpoints"):
        client.endpoints.create(tenant, hook)


def until_sent(client, id):
    if isinstance(client, FakeClient):
        client.set_state(id, "sent")
    eventually(lambda: client.status(id).state == "sent", f"{id} sent")


def test_a_repeat_is_a_duplicate_and_other_content_is_refused(client):
    first = client.send("sms", NUMBER, body="Ready", id="order-1")
    assert first == Accepted(id="shop:order-1", state="queued")
    assert client.send("sms", NUMBER, body="Ready", id=first.id).duplicate
    with pytest.raises(IdReused) as raised:
        client.send("sms", NUMBER, body="Other", id="order-1")
    assert (raised.value.id, raised.value.retryable) == ("order-1", False)


def test_usage_counts_a_tenants_sent_messages(client, tenant):
    client.tenants.put(tenant)
    for id in [client.send("sms", NUMBER, body="Hi", tenant=tenant).id for _ in range(2)]:
        if isinstance(client, FakeClient):
            client.set_state(id, "sent")

    def counted():
        rows = client.usage(per=["tenant", "day"]).rows
        return [each for each in rows if each.tenant == tenant and each.messages == 2]

    now = datetime.now(UTC)
    own = {"day": now.date(), "tenant": tenant, "channel": "sms", "messages": 2, "segments": 2}
    assert eventually(counted, "the usage", 60) == [UsageRow(**own)]
    assert "shop" in {each.application for each in client.usage(f"{now:%Y-%m}").rows}
    assert (client.usage().month, client.usage("last").rows) == (f"{now:%Y-%m}", [])
    assert len([*client.notifications(tenant=tenant, clicked=False)]) == 2
    assert [*client.notifications(tenant=tenant, clicked=True)] == []
    for name, value in [("per", "colour"), *(("month", e) for e in ("May", "2020-01", "2999-01"))]:
        with pytest.raises(InvalidRequest) as raised:
            client.usage(**{name: value})
        assert [*raised.value.fields] == [name]


def test_usage_over_http_is_what_the_command_prints(site):
    url, key = site.api_url, (site.directory / "shop").read_text()

    def are_equal():
        printed = json.loads(site.cli("usage", "--per", "tenant", "--json").stdout)
        return printed["rows"] and Application(url, key).call("GET", path).json() == printed

    path = f"usage?month={datetime.now(UTC):%Y-%m}&per=tenant"
    Application(url, key).send()
    eventually(are_equal, "the same usage", 60)


def test_the_fake_reports_a_click_as_notify_does():
    client, secret = FakeClient("shop"), "c2VjcmV0"
    id = client.send("email", EMAIL, subject="Hi", body="Hi", labels={"team": "a"}).id
    event = verify_callback(*client.click_callback(id, secret), secret)
    assert (event.id, event.state, event.sequence, event.labels) == (
        id,
        "clicked",
        0,
        {"team": "a"},
    )
    (status,) = client.notifications(clicked=True)
    assert (status.state, status.clicked_at) == ("queued", event.at)


def test_an_archived_item_comes_back_as_a_read_one(client, id):
    item, inbox = client.send("inbox", id, body="Hello").id, client.inbox
    eventually(lambda: inbox.unread_count(id), "the item")
    assert (inbox.unarchive(id, [item]), inbox.archive(id, [item])) == (0, 1)
    assert [inbox.unarchive(each, [item]) for each in ("other", id, id)] == [0, 1, 0]
    assert ([each.id for each in inbox.list(id).items], inbox.unread_count(id)) == ([item], 0)


def test_scheduled_notifications_are_listed_soonest_first(client):
    labels, tomorrow = {"run": uuid4().hex}, datetime.now(UTC) + timedelta(days=1)
    times = [tomorrow.replace(microsecond=0) + timedelta(hours=hours) for hours in (2, 0, 1)]
    ids = [client.send("sms", NUMBER, body="Later", send_at=at, labels=labels).id for at in times]
    client.cancel(ids[2])
    listed = client.notifications(state="scheduled", labels=labels, page_size=1)
    assert [(each.id, each.send_at) for each in listed] == [(ids[n], times[n]) for n in (1, 0)]
    assert [each for each in client.notifications(labels=labels) if each.id != ids[2]] == []


def test_only_what_has_not_left_can_be_cancelled(client):
    later = client.send("sms", NUMBER, body="Later", send_at=datetime.now(UTC) + timedelta(days=1))
    assert later.state == "scheduled"
    client.cancel(later.id)
    assert client.status(later.id).state == "cancelled"

    now = client.send("sms", NUMBER, body="Now")
    until_sent(client, now.id)
    with pytest.raises(TooLate):
        client.cancel(now.id)
    with pytest.raises(NotFound):
        client.status("never/sent?x")


def test_a_batch_has_a_result_for_each_notification(client):
    good = {"channel": "sms", "recipient": NUMBER, "body": "Hello"}
    results = client.send_many([good, good | {"colour": "red"}, good | {"data": {1j}}, good])
    assert [type(each) for each in results] == [Accepted, InvalidRequest, InvalidRequest, Accepted]
    assert len({each.id for each in results}) == 4
    assert [type(each) for each in client.send_many([good | {"colour": "red"}])] == [InvalidRequest]
    assert client.send_many([]) == []


def test_lists_have_every_page(client):
    labels, number = {"run": uuid4().hex}, "+491701234599"
    ids = [client.send("sms", number, body=f"{n}", labels=labels).id for n in range(5)]
    for id in ids:
        until_sent(client, id)

    def listed(**filters):
        return sorted(e.id for e in client.notifications(labels=labels, page_size=2, **filters))

    eventually(lambda: listed(state="sent") == sorted(ids), "five records")
    assert listed(state=["failed", "unknown"]) == listed(channel="email") == []
    assert listed(since=datetime.now(UTC) + timedelta(hours=1)) == []
    found = list(client.search("sms", number, page_size=2))
    assert sorted(each.id for each in found) == sorted(ids)
    assert found[0].created_at <= datetime.now(UTC)
    changed, after = client.changes()
    while (page := client.changes(after))[0]:
        changed, after = changed + page[0], page[1]
    assert {each.id for each in changed} >= set(ids)
    assert not {each.id for each in client.changes(after)[0]} & set(ids)


def test_an_application_reads_and_removes_suppressions_but_no_complaint(client):
    addresses = [f"{uuid4().hex}@example.com" for _ in range(3)]
    client.suppress("email", addresses[0], reason="unsubscribed", scope="optional")
    client.suppress("email", addresses[1])
    client.suppress("email", addresses[2], reason="complaint")
    listed = [*client.suppressions("email", page_size=2)][:3]
    assert [(each.reason, each.scope, each.removable) for each in listed] == [
        ("complaint", "all", False),
        ("requested", "all", True),
        ("unsubscribed", "optional", True),
    ]
    assert client.suppression("email", addresses[1]) == listed[1]
    assert [client.unsuppress("email", addresses[n]) for n in (0, 1, 1)] == [True, True, False]
    with pytest.raises(NotAllowed, match="STOP or a complaint"):
        client.unsuppress("email", addresses[2])
    assert client.suppression("email", addresses[2])


def test_an_application_lifts_one_cause_and_the_others_stay(client):
    address = f"{uuid4().hex}@example.com"
    client.suppress("email", address, reason="unsubscribed", scope="optional")
    for reason in ("bounced", "complaint"):
        client.suppress("email", address, reason=reason)
    assert client.suppression("email", address).reasons == ("bounced", "complaint", "unsubscribed")
    assert [client.unsuppress("email", address, reason="bounced") for _ in "12"] == [True, False]
    for reason in (None, "complaint"):
        with pytest.raises(NotAllowed):
            client.unsuppress("email", address, reason=reason)
    assert client.suppression("email", address).reasons == ("complaint", "unsubscribed")


def test_lifting_a_bounce_keeps_an_unsubscribe(client):
    address = f"{uuid4().hex}@example.com"
    client.suppress("email", address, reason="unsubscribed", scope="optional")
    client.suppress("email", address, reason="bounced")
    assert client.unsuppress("email", address)
    assert client.suppression("email", address).reasons == ("unsubscribed",)
    assert client.unsuppress("email", address)
    assert client.suppression("email", address) is None


def test_a_person_is_stored_changed_and_erased(client, id):
    with pytest.raises(NotFound):
        client.person(id)
    client.put_person(id, email=EMAIL, language="de", quiet="22:00-07:00")
    client.set_preferences(id, {"news": {"email": False, "sms": True}, "orders": {"sms": False}})
    client.set_preferences(id, {"orders": {"*": None}})
    client.add_device(id, PHONE)

    person = client.put_person(id, sms=NUMBER, quiet=["23:00-06:00"])

    assert person == client.person(id)
    assert (person.id, person.email, person.language) == (id, None, None)
    assert (person.quiet, len(person.devices)) == (("23:00-06:00",), 1)
    assert [
        (each.category, each.channel, each.enabled, each.by) for each in person.preferences
    ] == [
        ("news", "email", False, "api:shop"),
        ("news", "sms", True, "api:shop"),
    ]

    client.erase_person(id)
    client.erase_person(id)
    with pytest.raises(NotFound):
        client.person(id)
    again = client.put_person(id)
    assert (again.sms, again.devices) == (None, ())
    assert [(each.channel, each.enabled) for each in again.preferences] == [("email", False)]


def test_a_device_has_one_owner_and_is_removed_by_address_or_key(client, id):
    client.add_device(f"{id}-before", PHONE)
    [phone] = client.add_device(id, PHONE).devices
    assert client.person(f"{id}-before").devices == ()
    assert len(client.add_device(id, TABLET).devices) == 2

    client.remove_device(id, phone.key)
    client.remove_device(id, TABLET)
    client.remove_device(id, TABLET)
    assert client.person(id).devices == ()


def test_an_unknown_field_is_named(client, id):
    with pytest.raises(InvalidRequest) as caught:
        client.put_person(id, phone=NUMBER)
    assert [*caught.value.fields] == ["phone"]
    with pytest.raises(InvalidRequest):
        client.person("..")


def test_off_wins_then_on_then_the_tenants_default(client, tenant):
    for category, default in product(("news", "offers"), (None, True, False)):
        defaults = {} if default is None else {category: {"email": default}}
        client.tenants.put(tenant, preferences=defaults)
        who = Someone()
        for general, own in product((None, True, False), repeat=2):
            client.set_preferences(who.id, {category: {"*": general}})
            client.set_preferences(who.id, {category: {"email": own}}, tenant=tenant)
            expected = False not in (general, own) and (
                True in (general, own) or (category == "news" and default is not False)
            )
            found = {each.name: each for each in client.preferences(who.id, tenant=tenant)}
            assert found[category].channels["email"].enabled is expected, (default, general, own)
    assert [each.tenant for each in client.person(who.id).tenant_preferences] == [tenant]


def test_a_tenant_is_stored_listed_and_deleted(client, tenant):
    stored = client.tenants.put(tenant, name="Acme", properties={"seats": 3})
    assert client.tenants.get(tenant) == stored
    assert stored in [*client.tenants.list(page_size=1)]
    for _ in range(2):
        client.tenants.delete(tenant)
    with pytest.raises(NotFound):
        client.tenants.get(tenant)


def test_an_update_changes_only_what_it_names(client, tenant):
    with pytest.raises(NotFound):
        client.tenants.update(tenant, name="Acme")
    off = {"news": {"sms": False, "email": False}, "offers": {"*": False}}
    client.tenants.put(tenant, **BRAND, properties={"a": 0, "b": 2}, preferences=off)
    new = client.tenants.update(
        tenant, name="B", logo_url=None, properties={"b": None}, preferences={"news": {"sms": None}}
    )
    assert (new.name, new.logo_url, new.color, new.properties) == ("B", None, "#ffdd00", {"a": 0})
    assert new.preferences == off | {"news": {"email": False}}
    assert client.tenants.get(tenant) == new
    assert client.tenants.update(tenant, preferences=None).preferences == {}


def test_a_plain_item_has_a_tenant_whose_inbox_can_include_general_items(client, tenant):
    person, inbox, both = Someone().id, client.inbox, {"tenant": tenant, "with_general": True}
    with pytest.raises(InvalidRequest, match="there is no tenant"):
        client.send("inbox", person, body="x", tenant=tenant)
    fill_inbox(client, person, tenant)
    assert [(e.body, e.tenant) for e in inbox.list(person, tenant=tenant).items] == [
        ("own", tenant)
    ]
    first = inbox.list(person, limit=1, **both)
    rest = inbox.list(person, cursor=first.next, **both)
    assert sorted(each.body for each in (*first.items, *rest.items)) == ["general", "own"]
    assert inbox.unread_count(person, **both) == inbox.mark_all_read(person, **both) == 2
    assert [each.body for each in inbox.list(person, unread=True).items] == ["foreign"]
    assert len(eventually(lambda: [*client.notifications(tenant=tenant)], "its record")) == 1


def test_the_life_of_an_endpoint(client, tenant, hook):
    endpoints = client.endpoints
    with pytest.raises(NotFound):
        endpoints.create(tenant, hook)
    client.tenants.put(tenant)
    made = endpoints.create(tenant, hook, events=["invoice.*"])
    assert made.secret.startswith("whsec_")
    (stored,) = endpoints.list(tenant)
    assert stored == endpoints.get(tenant, made.id)
    assert (stored.url, [*stored.events], stored.secret) == (hook, ["invoice.*"], None)
    assert made.secret not in repr(made)
    with pytest.raises(IdReused):
        endpoints.create(tenant, f"{hook}/other", id=made.id)

    for wrong in ("a b", "invoice.*"):
        with pytest.raises(InvalidRequest, match="type"):
            client.send_event(tenant, wrong)
    with pytest.raises(InvalidRequest, match="events"):
        endpoints.update(tenant, made.id, events=["invoice*"])
    unwanted = client.send_event(tenant, "other").id
    eventually(lambda: client.status(unwanted).state == "skipped", "it is skipped", 60)
    assert client.status(unwanted).reason == "no_endpoint"
    event = client.send_event(tenant, "invoice.paid", {"invoice": 7})
    (delivery,) = eventually(lambda: [*endpoints.deliveries(tenant, made.id)], "the delivery", 60)
    assert (delivery.event, delivery.state, delivery.code) == (event.id, "sent", 200)
    assert client.status(delivery.id).state == "sent"
    eventually(lambda: client.status(event.id).state == "routed", "it is routed", 60)

    assert endpoints.rotate(tenant, made.id).secret not in (None, made.secret)
    changed = endpoints.update(tenant, made.id, events=[], enabled=False)
    assert (changed.url, [*changed.events], changed.enabled) == (made.url, [], False)
    assert (changed.disabled_reason, changed.secret) == ("disabled", None)
    assert changed.disabled_at >= made.created_at
    for _ in range(2):
        endpoints.delete(tenant, made.id)
    with pytest.raises(NotFound):
        endpoints.get(tenant, made.id)

    assert endpoints.create(tenant, hook, id=made.id).enabled
    assert [*endpoints.deliveries(tenant, made.id)] == []
    client.tenants.delete(tenant)
    client.tenants.put(tenant)
    assert endpoints.list(tenant) == []


def test_missed_events_are_listed_and_resent_unless_cancelled(client, tenant, hook):
    endpoints = client.endpoints
    client.tenants.put(tenant)
    endpoints.create(tenant, hook, id="main")
    endpoints.update(tenant, "main", enabled=False)
    ids = [client.send_event(tenant, "a", labels={name: tenant}).id for name in "abcd"]
    for id in ids:
        assert listed(client, tenant, f"{id}:main", "failed", 0).reason == "endpoint_disabled"
        eventually(lambda id=id: client.status(id).reason == "no_endpoint", "the event ends", 60)
    status = client.status(ids[0])
    assert (status.descendants, status.needs_attention) == ({"failed": 1}, False)
    client.cancel(ids[2])
    client.cancel_labelled("d", tenant)
    listed(client, tenant, endpoints.test(tenant, "main").id, "sent", 1)
    with pytest.raises(InvalidRequest, match="enable it first"):
        endpoints.resend(tenant, "main", since=LONG_AGO)

    endpoints.update(tenant, "main", enabled=True)
    singly = [endpoints.resend(tenant, "main", delivery=f"{ids[n]}:main") for n in (0, 0, 2)]
    assert singly == [1, 0, 0]
    assert endpoints.resend(tenant, "main", since=LONG_AGO) == 1
    for id in ids[:2]:
        assert listed(client, tenant, f"{id}:main", "sent", 1).reason is None
    endpoints.create(tenant, f"{hook}/other", id="other")
    with pytest.raises(NotFound):
        endpoints.resend(tenant, "other", delivery=f"{ids[2]}:main")
    for wrong in ({}, {"since": LONG_AGO, "delivery": "x"}):
        with pytest.raises(InvalidRequest, match="either"):
            endpoints.resend(tenant, "main", **wrong)


def test_headers_stay_with_their_origin(client, tenant, hook):
    endpoints, url = client.endpoints, hook
    client.tenants.put(tenant)

    def names(**changes):
        return [*endpoints.update(tenant, "main", **changes).header_names]

    endpoints.create(tenant, url, id="main", headers=LOGIN)
    endpoints.rotate(tenant, "main", end_old=True)
    assert names(url=f"{hook}/new") == [*LOGIN]
    for old, new in (("http:", "https:"), ("127.0.0.1", "localhost"), (url, "http://127.0.0.1/a")):
        assert names(url=url.replace(old, new)) == []
        assert names(url=url, headers=LOGIN) == [*LOGIN]
    assert names(headers={}) == []


def test_a_broadcast_reaches_a_topics_subscribers(client):
    topic, workflow, ada, bo = uuid4().hex, "news", Someone().id, Someone().id
    assert (client.topics.add(topic, [ada, bo, 7]), client.topics.remove(topic, [7, 8])) == (3, 1)
    assert sorted(client.topics.subscribers(topic)) == sorted([ada, bo])
    sent = client.broadcast(workflow, CODE, id=topic, topics=[topic], exclude=[bo])
    eventually(lambda: client.broadcast_status(topic).state == "routed", "the broadcast ends")
    status = client.broadcast_status(topic)
    assert (sent.id, status.published, status.excluded) == (f"shop:{topic}", 1, 1)
    assert client.broadcast(workflow, CODE, id=topic, topics=[topic], exclude=[bo]).duplicate
    with pytest.raises(InvalidRequest):
        client.broadcast(workflow, CODE)
    with pytest.raises(NotFound):
        client.broadcast_status("unknown")
    later = {"send_at": datetime.fromisoformat(LATER), "labels": {"doc": topic}}
    reminder = client.send_to(ada, workflow, CODE, **later)
    client.cancel_labelled("doc", topic)
    assert client.status(reminder.id).state == "cancelled"
    client.topics.delete(topic)
    assert [*client.topics.of_person(ada)] == []
    if isinstance(client, FakeClient):
        assert [each["recipient"] for each in client.sent] == [ada, ada]


def test_a_broadcast_says_whom_it_has_missed(client):
    people, labels = [Someone().id, Someone().id], {"case": uuid4().hex}
    for each in people:
        client.put_person(each, language="en")
    id = client.broadcast("news", CODE, people=people, labels=labels).id
    if isinstance(client, FakeClient):
        for run in client.notifications(result="pending"):
            client.set_result(run.id, "missed", cause="no_address")
            event = verify_callback(*client.callback(run.id, "c2VjcmV0", result=True), "c2VjcmV0")
            assert (event.state, event.sequence, event.result_sequence > 0) == ("missed", 0, True)
    eventually(lambda: len([*client.notifications(result="missed", labels=labels)]) == 2, "results")
    assert not [*client.notifications(result="reached", labels=labels)]
    results = client.broadcast_status(id).results
    assert (results["missed"], results["reached"]) == (2, 0)
    missed = [*client.missed_runs(id, page_size=1)]
    assert sorted(each.person for each in missed) == sorted(people)
    status = client.status(missed[0].id)
    assert (status.result, status.result_cause) == ("missed", "no_address")
    assert status.needs_attention


def test_a_finished_email_has_an_id_for_each_recipient_and_is_accepted_once(client):
    message, id = b"Subject: Hi\r\nDate: %b\r\n\r\n%b\r\n", uuid4().hex
    recipients = [EMAIL, EMAIL.upper(), f"second-{EMAIL}"]
    fields = {"id": id, "labels": names(19) | {"notify.required": "true"}}
    for date, is_duplicate in ((b"Monday", False), (b"Tuesday", True)):
        accepted = client.send_email(message % (date, b"Hello"), recipients, **fields)
        assert (accepted.ids, accepted.duplicate) == ([f"shop:{id}", f"shop:{id}:2"], is_duplicate)
    with pytest.raises(IdReused):
        client.send_email(message % (b"Monday", b"Other"), recipients, **fields)

"""Sequences through the client and the outbox. The contract suite has the rules of the API."""

from datetime import UTC, datetime, timedelta, timezone
from uuid import uuid4

import pytest
from notify_client import Client, InvalidRequest, NotFound, Unavailable
from notify_client.testing import FakeClient

from tests.interfaces.light_client.scripted import SMS, Scripted, write
from tests.support.outbox_applications import on, shop, shops

__all__ = ["shop", "shops"]
pytestmark = pytest.mark.xdist_group("light-client")

on_both = on("session-sqlite", "django-postgresql")
CODE, HOUR = {"code": "7"}, 3600


@pytest.fixture
def real(environment):
    with Client() as made:
        yield made


@pytest.fixture
def client():
    return Scripted()


def states(status):
    return [(each.state, each.reason) for each in status.steps]


@pytest.mark.broker
@pytest.mark.redis
def test_steps_count_from_dates_and_times_and_a_lost_response_starts_them_once(real):
    zone, request, replies = timezone(timedelta(hours=2)), real._transport.request, []
    start = datetime.now(zone).replace(microsecond=0) + timedelta(days=5)

    def lose_the_first_response(*arguments, **options):
        replies.append(request(*arguments, **options))
        if len(replies) == 1:
            raise Unavailable("Notify did not respond")
        return replies[-1]

    real._transport.request = lose_the_first_response
    variables = CODE | {"day": start.date(), "start": start}
    started = real.start_sequence("visit", uuid4(), variables, roles={"desk": uuid4()})
    assert (started.id, started.duplicate) == (replies[0].json["id"], True)
    eve, desk = real.sequence(started.id).steps
    assert eve.at == datetime(start.year, start.month, start.day, 18, tzinfo=UTC) - timedelta(1)
    assert (desk.at, desk.expires_at) == (start - timedelta(hours=1), start)
    assert (desk.name, desk.workflow, real.status(desk.id).state) == ("desk", "news", "scheduled")


@pytest.mark.parametrize("method", ["acknowledge", "cancel_sequence"])
@pytest.mark.parametrize("error", [Unavailable("down"), NotFound("a proxy's", foreign=True)])
def test_missing_ok_hides_no_other_failure(method, error):
    fake = FakeClient()
    fake.fail_next(error)
    with pytest.raises(type(error)):
        getattr(fake, method)("a", missing_ok=True)


@pytest.mark.broker
@pytest.mark.redis
@on("django-sqlite", "async-postgresql")
def test_endings_that_are_written_with_the_start_take_effect(shop, real):
    with shop.transaction() as outbox:
        ids = [outbox.start_sequence("series", uuid4(), CODE) for _ in range(3)]
        outbox.acknowledge(ids[0])
        outbox.cancel_sequence(ids[1])
        outbox.acknowledge(ids[1], missing_ok=True)
        outbox.acknowledge("never-started")
        outbox.cancel_sequence("never-started")
    written = datetime.now(UTC) - timedelta(milliseconds=1)
    assert (shop.drain(real).done, shop.reasons()) == (8, {})
    bought, cancelled, running = map(real.sequence, ids)
    assert states(bought) == [("cancelled", "acknowledged"), ("scheduled", None)]
    assert states(cancelled) == [("cancelled", "cancelled")] * 2
    assert (running.state, running.started_at >= written) == ("running", True)


def test_a_malformed_start_writes_nothing(shop):
    for wrong in ({"id": "a b"}, {"send_at": "soon"}, {"roles": {"desk": None}}):
        with shop.transaction() as outbox, pytest.raises(InvalidRequest):
            outbox.start_sequence("series", 7, **wrong)
    assert shop.pending() == []


def test_only_a_new_relay_reads_the_rows(shop):
    with shop.transaction() as outbox:
        outbox.start_sequence("series", 7, id="a")
        outbox.acknowledge("a")
        outbox.cancel_sequence("a")
        outbox.cancel("a")
    assert shop.sql("SELECT version FROM notify_outbox ORDER BY id") == [(3,), (3,), (3,), (1,)]


@on_both
@pytest.mark.parametrize(
    ("ending", "state"), [("acknowledge", "acknowledged"), ("cancel_sequence", "cancelled")]
)
def test_an_ending_waits_for_a_start_that_is_retried(shop, client, ending, state):
    client.problems["a"] = "misconfigured"
    with shop.transaction() as outbox:
        outbox.start_sequence("series", 7, id="a")
        getattr(outbox, ending)("a")
        outbox.send_to(8, "news", id="other")
    shop.drain(client)
    assert client.requests == ["a", "other"]
    client.problems.clear()
    shop.drain(client, after=6)
    assert (client.sequence("a").state, shop.pending(), shop.reasons()) == (state, [], {})


@on_both
@pytest.mark.parametrize("acknowledged", ["a", "shop:a"])
def test_an_acknowledgement_outlasts_a_start_that_is_set_aside(shop, client, acknowledged):
    client.problems = dict.fromkeys("ab", "not-allowed")
    with shop.transaction() as outbox:
        outbox.acknowledge("b")  # precedes the start, and so does not end it
        for id in "ab":
            outbox.start_sequence("series", 7, id=id)
        outbox.acknowledge(acknowledged)
        outbox.cancel("a")  # concerns a notification
    expected = {"a": "refused", "b": "refused", "acknowledgement": "not_started"}
    for _ in range(2):
        shop.drain(client)
        assert shop.reasons() == expected
        assert len(shop.aside.retry_all()) == 3
    shop.drain(client)
    client.problems.clear()
    for row in [*shop.aside.list()][:2]:
        shop.aside.retry(row.key)
    shop.drain(client)
    assert [client.sequence(id).state for id in "ab"] == ["acknowledged", "running"]
    assert (shop.pending(), shop.reasons()) == ([], {})


def test_a_start_that_is_retried_during_its_acknowledgement_is_acknowledged(shop, client):
    def retry_once():
        if client.requests == ["a", "POST"]:
            client.problems.clear()
            shop.aside.retry_all()

    client.problems["a"], client.during = "not-allowed", retry_once
    with shop.transaction() as outbox:
        outbox.start_sequence("series", 7, id="a")
        outbox.acknowledge("a")
    shop.drain(client)
    assert (client.sequence("a").state, shop.reasons()) == ("acknowledged", {})


@pytest.mark.parametrize(
    "cancel", [lambda box: box.cancel_sequence("a"), lambda box: box.cancel_labelled("visit", 7)]
)
def test_a_cancelled_start_that_was_set_aside_is_never_sent(shop, client, cancel):
    client.problems["a"] = "not-allowed"
    with shop.transaction() as outbox:
        outbox.start_sequence("series", 7, id="a", labels={"visit": "7"})
        cancel(outbox)
        outbox.acknowledge("a")
    shop.drain(client)
    assert (shop.reasons(), shop.aside.retry_all()) == ({"a": "refused"}, [])


def test_a_start_waits_for_changes_to_its_people_and_an_erasure_deletes_it(shop, client):
    client.problems["PUT"] = "internal"
    with shop.transaction() as outbox:
        outbox.start_sequence("series", 9, id="erased")
        outbox.erase_person(9)
        outbox.put_person(7)
        outbox.start_sequence("series", 7, id="own")
        outbox.start_sequence("visit", 8, id="role", roles={"desk": 7})
        outbox.start_sequence("series", 8, id="other")
    shop.drain(client)
    client.problems.clear()
    shop.drain(client, after=6)
    assert client.requests == ["DELETE", "PUT", "other", "PUT", "own", "role"]


def test_an_urgent_row_passes_starts_but_takes_none_past_a_change_to_its_role(shop, client):
    write(shop, "backlog")
    with shop.transaction() as outbox:
        outbox.put_person(7)
        outbox.start_sequence("visit", 8, id="role", roles={"desk": 7})
        outbox.update_person(8, language="de")
        outbox.send_to(8, "code", id="held", priority="urgent")
        outbox.send(**SMS, id="code", priority="urgent")
    shop.drain(client)
    assert client.requests == ["code", "backlog", "PUT", "role", "PATCH", "held"]

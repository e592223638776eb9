"""The outbox's rules, with real databases, a clock and scripted responses."""

import inspect
import threading
from datetime import datetime, timedelta
from io import BytesIO
from pathlib import Path

import pytest
import requests
import sqlalchemy as sa
from django.utils.functional import lazystr
from notify_client import Client, InvalidRequest, NotFound, NotifyError, Unavailable
from notify_client.errors import from_problem
from notify_client.outbox.verdicts import judge
from notify_client.outbox.writing import OutboxWriter
from notify_client.testing import FakeClient
from notify_client.transport import Reply, _read
from sqlalchemy.orm import scoped_session, sessionmaker

from notify.web.api.problems import PROBLEM_TYPES
from tests.interfaces.light_client.scripted import SMS, Scripted, problem, write
from tests.support.outbox_applications import METADATA, OUTBOX, on, shop, shops
from tests.support.waiting import eventually

__all__ = ["shop", "shops"]
pytestmark = pytest.mark.xdist_group("light-client")

on_both = on("session-sqlite", "django-postgresql")
HOUR, DAY = 3600, 86400


@pytest.fixture
def client():
    return Scripted()


def raising(error):
    def fail():
        raise error

    return fail


def test_the_outbox_has_the_clients_methods_except_for_consent_and_devices():
    names = {name for name in dir(OutboxWriter) if not name.startswith("_")}
    sending = {name for name in dir(Client) if name.startswith(("send", "cancel"))}
    sending |= {"start_sequence", "acknowledge"}
    assert names == sending | {"broadcast", "put_person", "update_person", "erase_person"}
    for name in names:
        ours, theirs = (inspect.signature(getattr(each, name)) for each in (OutboxWriter, Client))
        assert ours.parameters == theirs.parameters


@pytest.mark.parametrize(
    "call",
    [
        lambda outbox: outbox.send("sms", "+491701234567"),
        lambda outbox: outbox.send(**SMS | {"channel": ["sms"]}),
        lambda outbox: outbox.send(**SMS, bdy="Hello"),
        lambda outbox: outbox.send(**SMS, id="x" * 129),
        lambda outbox: outbox.send(**SMS, send_at=datetime.fromisoformat("2999-01-01")),
        lambda outbox: outbox.send(**SMS | {"body": "x" * 10_000_000}),
        lambda outbox: outbox.send_many([SMS, {"channel": "sms"}]),
        lambda outbox: outbox.send_to(None, "shipped"),
        lambda outbox: outbox.send_to("a\0", "shipped"),
        lambda outbox: outbox.send_to(7, "shipped", {"order": object()}),
        lambda outbox: outbox.broadcast("news"),
        lambda outbox: outbox.send_event("a b", "order.paid"),
        lambda outbox: outbox.send_email(b"Subject: A\r\n\r\nB", ["nobody"]),
        lambda outbox: outbox.send_email(b"X-Notify-Other: A\r\n\r\nB", ["a@example.com"]),
        lambda outbox: outbox.cancel(""),
        lambda outbox: outbox.cancel("\ud83c"),
        lambda outbox: outbox.cancel_labelled("list", "Party \ud83c"),
        lambda outbox: outbox.cancel_labelled("batch", 1),
        lambda outbox: outbox.put_person(7, mail="a@example.com"),
        lambda outbox: outbox.update_person(7, properties={"A": 1}),
        lambda outbox: outbox.erase_person(""),
    ],
)
def test_malformed_input_is_refused_at_once(shop, call):
    with shop.transaction() as outbox, pytest.raises(InvalidRequest):
        call(outbox)
    assert shop.pending() == []


def test_each_problem_of_the_api_has_its_verdict():
    def with_verdict(verdict, kind="notification"):
        return {e for e in PROBLEM_TYPES if judge(kind, from_problem(problem(e))).name == verdict}

    assert with_verdict("WAIT") == {
        *("no-key", "too-fast", "too-many-streams", "unconfirmed"),
        *("broker-unavailable", "ledger-unavailable"),
    }
    assert with_verdict("POSTPONE") == {"archive-unavailable"}
    assert with_verdict("RETRY") == {"internal", "misconfigured", "not-declared", "queue-full"}
    assert with_verdict("DONE") == set()
    assert with_verdict("DONE", "cancellation") == {"not-found", "too-late"}
    assert with_verdict("DONE", "acknowledgement") == {"not-found", "sequence-cancelled"}


@pytest.mark.parametrize(
    "response",
    [
        lambda: Reply({"ok": True}, 0),
        lambda: Reply({"results": [{}, {}]}, 0),
        lambda: Reply({"results": []}, 0),
        raising(NotifyError("A proxy's page", foreign=True)),
        raising(from_problem(problem("not-found") | {"type": "https://example.com/not-found"})),
    ],
)
def test_another_servers_response_decides_nothing(shop, client, response):
    for call in (
        lambda outbox: outbox.send(**SMS),
        lambda outbox: outbox.send_many([SMS, SMS]),
        lambda outbox: outbox.cancel("a"),
        lambda outbox: outbox.put_person(7),
    ):
        with shop.transaction() as outbox:
            call(outbox)
        before, client.during = shop.pending(), response
        assert shop.drain(client).waiting_for.foreign
        assert shop.pending() == before
        assert shop.drain(FakeClient()).done == len(before)


def test_consecutive_sends_share_a_request_within_its_limits(shop, client):
    write(shop, *map(str, range(502)))
    with shop.transaction() as outbox:
        outbox.put_person(7)
    write(shop, *"abc", body="x" * 400_000)
    shop.drain(client)
    assert client.requests == [" ".join(map(str, range(500))), "500 501", "PUT", "a b", "c"]


@pytest.mark.parametrize("name", ["malformed", "internal"])
def test_a_row_that_spoils_its_batch_fails_alone(shop, client, name):
    write(shop, *"abcdefg")
    client.during = lambda: "c" in client.requests[-1] and raising(from_problem(problem(name)))()
    shop.drain(client)
    assert (client.ids, [*shop.reasons(), *shop.pending()]) == ([*"abdefg"], ["c"])


@on_both
def test_only_independent_sends_pass_a_row_that_is_retried_for_an_hour(shop, client):
    client.problems["stuck"] = "misconfigured"
    write(shop, "stuck", channel="inbox", recipient=7)
    write(shop, "passes")
    with shop.transaction() as outbox:
        outbox.put_person(7)
        outbox.cancel_labelled("trial", 7)
        outbox.send_to(7, "news", id="changed")
        outbox.send(**SMS, id="labelled", labels={"trial": "7"})
        outbox.broadcast("news", topics=["all"], id="broadcast")
        outbox.send(**SMS, id="plain")
        outbox.erase_person(9)
        outbox.send(**SMS, id="goodbye")
        outbox.send_to(8, "news", id="other")
    for seconds in (0, 1, HOUR - 2):
        shop.drain(client, after=seconds)
    assert (client.requests, shop.reasons()) == (["stuck passes", "plain other", "stuck"], {})
    shop.drain(client, after=2)
    assert shop.reasons() == {"stuck": "retries_exhausted"}
    rest = ["PUT", "DELETE", "changed labelled", "broadcast", "DELETE", "goodbye"]
    assert client.requests[4:] == rest


@on_both
def test_a_broken_template_holds_up_only_its_own_people(shop, client):
    broken = [f"broken{person}" for person in range(12)]
    client.problems = dict.fromkeys(broken, "misconfigured")
    for person, id in [*enumerate(broken), (5, "same"), (20, "other")]:
        with shop.transaction() as outbox:
            outbox.put_person(person)
            outbox.send_to(person, "news", id=id)
    shop.drain(client)
    assert (client.ids, client.requests.count("PUT")) == (["other"], 13)
    shop.drain(client, after=HOUR)
    assert shop.reasons() == dict.fromkeys(broken, "retries_exhausted")
    assert (client.requests[-2:], shop.pending()) == (["PUT", "same"], [])


@on_both
def test_no_change_passes_a_broadcast(shop, client):
    client.problems = dict.fromkeys(["first", "all"], "misconfigured")
    write(shop, "first")
    with shop.transaction() as outbox:
        outbox.broadcast("news", topics=["all"], id="all")
        outbox.put_person(7)
    shop.drain(client)
    client.problems.clear()
    shop.drain(client, after=6)
    assert client.requests == ["first", "all", "first", "all", "PUT"]


def test_sends_pass_a_row_that_needs_the_archive_however_long_that_is_down(shop, client):
    client.problems["DELETE"] = "archive-unavailable"
    with shop.transaction() as outbox:
        outbox.cancel_labelled("trial", 7)
    write(shop, "a")
    for seconds in (0, DAY):
        shop.drain(client, after=seconds)
    assert (client.ids, shop.pending()) == (["a"], ["cancellation"])
    client.problems["DELETE"] = "not-allowed"
    shop.drain(client, after=6)
    assert "trial=7" in next(shop.aside.list()).target


def test_a_row_that_is_too_large_for_a_proxy_fails_alone(shop, client):
    response = requests.Response()
    response.status_code, response.raw = 413, BytesIO(b"<h1>Too large</h1>")
    write(shop, *"abc")
    client.during = lambda: "b" in client.requests[-1] and _read(response)
    shop.drain(client)
    assert (client.ids, shop.reasons()) == (["a", "c"], {"b": "refused"})


def test_a_lazy_text_is_stored_as_text(shop, client):
    write(shop, "a", body=lazystr("Hallo"))
    shop.drain(client)
    assert client.sent[0]["body"] == "Hallo"


def test_a_change_that_is_retried_holds_up_the_persons_sends(shop, client):
    client.problems["PUT"] = "internal"
    with shop.transaction() as outbox:
        outbox.put_person(7)
        outbox.send_to(7, "news", id="own")
        outbox.send_to(8, "news", id="other")
    shop.drain(client)
    client.problems.clear()
    shop.drain(client, after=6)
    assert client.requests == ["PUT", "other", "PUT", "own"]


@on_both
def test_a_refused_change_sets_sends_aside_until_a_newer_one_succeeds(shop, client):
    client.problems["PUT"] = "invalid"
    with shop.transaction() as outbox:
        outbox.put_person(7, email="wrong")
        outbox.send_to("7", "news", id="held")
        outbox.send_to(8, "news", id="other")
    assert shop.drain(client).set_aside == 2
    change, held = shop.aside.list()
    assert (change.person, change.error, held.reason) == ("7", "invalid", "person_not_changed")
    with pytest.raises(InvalidRequest, match="successful change"):
        shop.aside.retry(held.key)
    with shop.transaction() as outbox:
        outbox.update_person(7, email="a@example.com")
        outbox.send_to(7, "news", id="later")
    shop.drain(client)
    shop.aside.retry(held.key)
    with pytest.raises(InvalidRequest, match="superseded"):
        shop.aside.retry(change.key)
    shop.aside.delete(change.key)
    shop.drain(client)
    assert (client.ids, shop.reasons()) == (["other", "later", "held"], {})
    for action in (shop.aside.retry, shop.aside.delete):
        with pytest.raises(NotFound):
            action(held.key)


@on_both
@pytest.mark.parametrize(
    ("id", "cancel"),
    [
        ("a", lambda outbox: outbox.cancel("a")),
        ("a", lambda outbox: outbox.cancel("shop:a")),
        ("shop:a", lambda outbox: outbox.cancel("a")),
        ("8", lambda outbox: outbox.cancel(8)),
        ("order:7", lambda outbox: outbox.cancel("order:7")),
        ("a", lambda outbox: outbox.cancel_labelled("trial", 7)),
    ],
)
def test_a_cancelled_send_cannot_be_retried(shop, client, id, cancel):
    client.problems = dict.fromkeys([id, "invoice:7"], "not-allowed")
    write(shop, id, labels={"trial": "7"})
    write(shop, "invoice:7", labels={"trial": "77"})
    shop.drain(client)
    cancelled, other = shop.aside.list()
    with shop.transaction() as outbox:
        cancel(outbox)
    for _ in ("before the cancellation is sent", "afterwards"):
        with pytest.raises(InvalidRequest, match="cancelled by a later row"):
            shop.aside.retry(cancelled.key)
        shop.aside.retry(other.key)
        shop.drain(client)


@on_both
def test_an_erasure_deletes_the_persons_other_rows(shop, client):
    client.problems["refused"] = "invalid"
    write(shop, "refused", channel="inbox", recipient=7)
    shop.drain(client)
    with shop.transaction() as outbox:
        outbox.put_person(7, email="a@example.com")
        outbox.send_to(" 7", "news")
        outbox.send_to(8, "news", id="other")
        outbox.erase_person("7")
    assert (shop.pending(), shop.reasons()) == (["other", "erasure"], {})


@on("session-sqlite", "django-sqlite", "session-postgresql")
def test_a_request_holds_no_lock_and_its_result_hits_no_newer_row(shop, client):
    def erase():
        client.during = lambda: None
        with shop.engine.begin() as connection:
            OUTBOX.using(connection).erase_person(7)

    write(shop, "a", channel="inbox", recipient=7)
    client.during = erase
    shop.drain(client)
    assert client.requests == ["a", "DELETE"]


@on("session-postgresql")
def test_a_commit_may_overtake_a_key(shop, client):
    with shop.transaction() as slow:
        slow.send(**SMS, id="slow")
        write(shop, "fast")
        (relay := shop.relay(client)).run(once=True)
    relay.run(once=True)
    assert client.ids == ["fast", "slow"]


@on_both
@pytest.mark.parametrize("first", [Unavailable("A timeout"), SystemExit()])
def test_an_unconfirmed_attempt_is_not_repeated_beyond_the_memory_of_ids(shop, client, first):
    write(shop, "a")
    client.during = raising(first)
    try:
        shop.drain(client)
    except SystemExit:
        assert shop.drain(client).done == 0  # Its lease still runs.
    write(shop, "b")
    client.during = raising(from_problem(problem("no-key")))
    shop.drain(client, after=6 * DAY - 1)
    shop.drain(client, after=2, id_memory=timedelta(days=7))
    assert shop.reasons() == {}
    shop.drain(client)
    assert shop.reasons() == {"a": "unconfirmed"}
    client.during = lambda: None
    shop.drain(client, after=30 * DAY)
    shop.aside.retry(next(shop.aside.list()).key)
    shop.drain(client)
    assert client.ids == ["b", "a"]


@on_both
def test_a_relay_that_has_lost_its_lease_stores_no_result(shop, client):
    other = Scripted()
    other.problems["a"], client.problems["a"] = "queue-full", "invalid"

    def freeze():
        shop.drain(other, after=59)
        assert other.requests == []
        shop.drain(other, after=2)

    write(shop, "a")
    client.during = freeze
    shop.drain(client)
    assert (other.requests, shop.pending()) == (["a"], ["a"])


@on("django-postgresql", "async-postgresql")
def test_the_relay_reconnects_to_its_database(shop, client, caplog):
    def cut_connections():
        client.during = lambda: None
        shop.sql(
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity"
            " WHERE datname = current_database() AND pid <> pg_backend_pid()"
        )

    write(shop, "a")
    relay, stop = shop.relay(client), threading.Event()
    relay._database.disconnect()
    client.during = cut_connections
    (thread := threading.Thread(target=relay.run, kwargs={"stop": stop})).start()
    try:
        eventually(lambda: client.requests == ["a", "a"], "the repeated request")
    finally:
        stop.set()
        thread.join()
        shop.engine.dispose()
    assert (client.ids, shop.pending()) == (["a"], [])
    assert "waits for the database" in caplog.text


def test_a_scoped_session_can_write(shop):
    session = scoped_session(sessionmaker(shop.engine))
    OUTBOX.using(session).send(**SMS, id="a")
    session.commit()
    assert shop.pending() == ["a"]


@on("async-sqlite")
def test_the_relay_refuses_to_block_its_event_loop(shop, client):
    async def run():
        OUTBOX.relay(shop.async_engine, client).run(once=True)

    with pytest.raises(RuntimeError, match="to_thread"):
        shop.wait(run())


def test_the_relay_stops_at_a_row_of_a_newer_format(shop, client):
    write(shop, *"abc")
    shop.sql("UPDATE notify_outbox SET version = 4, kind = 'new' WHERE send_id = 'b'")
    assert "newer release" in str(shop.drain(client).waiting_for)
    assert shop.pending() == ["b", "c"]


@pytest.mark.postgres
def test_both_libraries_create_the_same_tables_on_postgresql(shops):
    def tables(name):
        found = sa.inspect(shops(name).engine)
        return [
            [(e["name"], str(e["type"]), e["nullable"]) for e in found.get_columns(table)]
            + [(e["name"], e["column_names"]) for e in found.get_indexes(table)]
            for table in METADATA.tables
        ]

    assert tables("django-postgresql") == tables("session-postgresql")


def test_tables_and_rows_of_the_first_format_still_work(client):
    engine = sa.create_engine("sqlite://")
    with engine.begin() as connection:
        sample = Path(__file__).with_name("outbox-1.sql").read_text()
        connection.connection.driver_connection.executescript(sample)
        OUTBOX.using(connection).cancel("shop:by-id")
        OUTBOX.using(connection).cancel_labelled("trial", 7)
    client.tenants.put("acme", name="Acme")
    OUTBOX.relay(engine, client).run(once=True)
    assert client.requests[1:] == ["PUT", "plain run", "broadcast", "event", *["DELETE"] * 5]
    rows = [*OUTBOX.set_aside(engine).list()]
    assert [row.id for row in rows] == ["by-id", "by-label"]
    for row in rows:
        with pytest.raises(InvalidRequest, match="cancelled"):
            OUTBOX.set_aside(engine).retry(row.key)
    engine.dispose()

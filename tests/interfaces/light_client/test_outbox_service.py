"""The outbox in service: urgent rows, finished emails, monitoring, and unusual databases."""

import io
import json
import logging
import threading
from contextlib import ExitStack
from datetime import timedelta
from uuid import uuid4

import django
import pytest
import sqlalchemy as sa
from django.core import checks
from django.core.management import CommandError, call_command
from django.db import connections
from django.test import override_settings
from notify_client import InvalidRequest
from notify_client.errors import from_problem
from notify_client.outbox import store
from notify_client.outbox.sqlalchemy import SQLAlchemyOutbox
from sqlalchemy.dialects import mysql
from sqlalchemy.orm import DeclarativeBase, Session, declarative_base

from tests.interfaces.light_client.scripted import SMS, Scripted, problem, write
from tests.support.deployment import ROOT
from tests.support.outbox_applications import ALL, METADATA, OUTBOX, Shop, on, shop, shops

__all__ = ["shop", "shops"]
pytestmark = pytest.mark.xdist_group("light-client")

on_both = on("session-sqlite", "django-postgresql")
URGENT = {"priority": "urgent"}
EMAIL = b"Subject: Hello\r\n\r\nText\r\n"
HOUR = 3600


@pytest.fixture
def client():
    return Scripted()


def refusing(client, *fields, when=lambda body: True):
    """Makes the client refuse these fields of a person. Returns the bodies that it gets."""
    bodies, request = [], client._transport.request

    def respond(method, path, *, body=None, **options):
        if path.startswith("/people/"):
            bodies.append(given := json.loads(body or "{}"))
            if when(given):
                errors = [{"pointer": f"#/{each}", "detail": "is wrong"} for each in fields]
                raise from_problem(problem("invalid") | {"errors": errors})
        return request(method, path, body=body, **options)

    client._transport.request = respond
    return bodies


@on_both
def test_an_urgent_row_passes_all_that_cannot_affect_it(shop, client):
    write(shop, "a", "b")
    with shop.transaction() as outbox:
        outbox.put_person(8)
        outbox.send_to(7, "news", id="own")
        outbox.update_person(7, email="ada@example.com")
        outbox.send_to(7, "news", id="between")
        outbox.cancel_labelled("trial", 7)
        outbox.send(**SMS, id="labelled", labels={"trial": "7"}, **URGENT)
        outbox.broadcast("news", topics=["all"], id="broadcast", **URGENT)
        outbox.send_to(7, "code", id="code", **URGENT)
        outbox.send_email(EMAIL, "ada@example.com", id="email", **URGENT)
        outbox.erase_person(9)
        outbox.send(**SMS, id="address", **URGENT)
        outbox.send_to(9, "code", id="erased", **URGENT)
    shop.drain(client)
    assert client.requests[:6] == ["own", "PATCH", "code", "email", "a b", "PUT"]
    rest = " ".join(client.requests[6:])
    assert rest == "between DELETE labelled broadcast DELETE address erased"


def test_an_urgent_row_is_found_behind_a_long_backlog_that_is_being_sent(shop, client):
    def write_urgent():
        if len(client.requests) == 1:
            write(shop, "code", **URGENT)

    write(shop, *map(str, range(6000)))
    client.during, client._result = write_urgent, lambda item: item | {"state": "queued"}
    assert shop.drain(client).done == 6001
    assert client.requests[1] == "code"


def test_an_urgent_row_waits_for_its_persons_change(shop, client):
    client.problems["PUT"] = "internal"
    write(shop, "a")
    with shop.transaction() as outbox:
        outbox.put_person(7)
        outbox.send_to(7, "code", id="code", **URGENT)
    shop.drain(client)
    client.problems.clear()
    shop.drain(client, after=6)
    assert client.requests == ["PUT", "a", "PUT", "code"]


@on_both
def test_a_finished_email_is_one_row_that_only_a_new_relay_reads(shop, client):
    large = EMAIL + b"x" * 76 * 110_000
    with shop.transaction() as outbox:
        outbox.send(**SMS, id="plain", **URGENT)
        assert outbox.send_email(EMAIL, ["a@example.com", "b@example.com"], id="two") == "two"
        outbox.send_email(large, "a@example.com", id="large")
        outbox.put_person(7)
    stored = shop.sql("SELECT kind, version FROM notify_outbox ORDER BY id")
    assert stored == [("notification", 1), ("email", 2), ("email", 2), ("change", 1)]
    assert shop.drain(client).done == 4
    assert client.ids == ["plain", "two", "two:2", "large"]


def test_a_finished_email_is_retried_for_an_hour_and_lets_others_pass(shop, client):
    client.problems = dict.fromkeys(["soon", "later"], "queue-full")
    with shop.transaction() as outbox:
        for id in client.problems:
            outbox.send_email(EMAIL, "a@example.com", id=id)
        outbox.cancel("other")
    write(shop, "plain")
    shop.drain(client)
    assert (client.ids, shop.reasons()) == (["plain"], {})
    del client.problems["soon"]
    shop.drain(client, after=HOUR)
    assert (shop.pending(), shop.reasons()) == ([], {"later": "retries_exhausted"})
    client.problems.clear()
    shop.aside.retry_all()
    shop.drain(client)
    assert client.ids == ["plain", "soon", "later"]


def test_a_broadcast_follows_the_removal_of_a_refused_address(shop, client):
    bodies = refusing(client, "sms", "quiet/0", when=lambda body: body["sms"])
    with shop.transaction() as outbox:
        outbox.update_person(7, sms="wrong", quiet=["never"], language="de")
        outbox.broadcast("news", people=[7], id="all")
    shop.drain(client)
    assert (bodies[1:], client.requests) == ([{"sms": None, "language": "de"}], ["PATCH", "all"])


@pytest.mark.parametrize(
    ("fields", "requests"), [((), 1), (("",), 1), (("other",), 1), (("sms", ""), 1), (("sms",), 3)]
)
def test_a_refusal_that_no_omission_ends_blocks_the_person(shop, client, fields, requests):
    bodies = refusing(client, *fields)
    with shop.transaction() as outbox:
        outbox.update_person(7, sms="wrong")
        outbox.send_to(7, "news", id="held")
    shop.drain(client)
    assert shop.reasons() == {"change": "refused", "held": "person_not_changed"}
    assert len(bodies) == requests


def test_a_retried_change_is_never_sent_without_its_time(shop, client):
    client.problems["PUT"] = "not-allowed"
    with shop.transaction() as outbox:
        outbox.put_person(7)
    shop.drain(client)
    client.problems.clear()
    shop.aside.retry_all()
    assert shop.sql("SELECT version FROM notify_outbox") == [(2,)]
    bodies = refusing(client, "unchanged_since")
    shop.drain(client)
    assert [[*each] for each in bodies] == [["unchanged_since"]]
    assert next(shop.aside.list()).reason == "refused"


def test_a_retried_change_supersedes_no_later_one(shop, client):
    client.problems = {"PUT": "not-allowed", "PATCH": "not-allowed", "DELETE": "not-allowed"}
    with shop.transaction() as outbox:
        outbox.put_person(7)
        outbox.update_person(7, email="new@example.com")
        outbox.cancel("other")
    shop.drain(client)
    client.problems.clear()
    first, second, cancellation = shop.aside.list()
    with pytest.raises(InvalidRequest, match="write it again"):
        shop.aside.retry(cancellation.key)
    shop.aside.retry(first.key)
    write(shop, "held", channel="inbox", recipient=7)
    shop.drain(client)
    assert shop.reasons()["held"] == "person_not_changed"
    assert shop.aside.retry_all()[0] == second.key
    shop.drain(client)
    assert (client.ids, client.person(7).email) == (["held"], "new@example.com")


def test_retrying_all_rows_sends_nothing_twice(shop):
    write(shop, "a", "b")
    shop.sql("UPDATE notify_outbox SET aside = TRUE, reason = 'refused'")
    shop.sql("UPDATE notify_outbox SET reason = 'unconfirmed' WHERE send_id = 'a'")
    shop.aside.retry_all()
    assert shop.pending() == ["b"]


def test_a_stored_row_that_fits_no_url_stops_no_other(shop, client):
    with shop.transaction() as outbox:
        outbox.cancel_labelled("list", "Party")
    shop.sql("""UPDATE notify_outbox SET query = '{"label": "list=\\ud83c"}'""")
    write(shop, "a")
    shop.drain(client)
    assert (client.requests, shop.reasons()) == (["a"], {"cancellation": "refused"})


@pytest.mark.parametrize(
    ("call", "words"),
    [
        (lambda o: o.put_person(7, name="x" * 140), "name: must have at most 128 characters"),
        (lambda o: o.put_person(7, properties={"Plan": 1}), "'Plan' must be 1 to 40 lower-case"),
        (lambda o: o.put_person(b"7"), "must be text, an integer or a UUID, not bytes"),
        (lambda o: o.send(**SMS, headers={"Message-ID": "a"}), "'Message-ID' must be X- followed"),
        (lambda o: o.send(**SMS, labels={"note": "a\nb"}), "note must not contain control"),
        (lambda o: o.send(**SMS, priority="high"), "must be urgent, normal or bulk"),
    ],
)
def test_a_refusal_names_the_item_and_its_rule(shop, call, words):
    with shop.transaction() as outbox, pytest.raises(InvalidRequest, match=words):
        call(outbox)


def test_the_log_names_the_problem_even_after_alembic_has_disabled_it(shop, client, caplog):
    logging.getLogger("notify_client.outbox.relay").disabled = True
    write(shop, "a", channel="inbox", recipient=7, tenant="unknown")
    shop.drain(client)
    assert "is set aside: refused (invalid: tenant)" in caplog.text


@on(*ALL)
def test_the_status_fails_for_old_and_set_aside_rows(shop, client):
    assert (shop.status().ok, shop.status().oldest) == (True, None)
    write(shop, "a", "b")
    assert (shop.status().ok, shop.status().waiting) == (True, 2)
    shop.sql(f"UPDATE notify_outbox SET created_at = created_at - {HOUR}")
    assert "Is the relay running?" in shop.status().problems[0]
    assert shop.status(max_age=timedelta(hours=2)).ok
    client.problems = {"a": "queue-full", "b": "invalid"}
    shop.drain(client)
    old, aside = shop.status().problems
    assert (old.endswith("failed: queue-full"), aside) == (True, "Rows are set aside: 1 refused")
    shop.sql("UPDATE notify_outbox SET aside = TRUE, reason = 'field_refused'")
    status = shop.status()
    assert (status.ok, status.waiting, status.set_aside, len(status.warnings)) == (True, 0, 2, 1)


@on("django-sqlite")
def test_the_command_reports_and_retries(shop, client):
    def relay(*arguments, database=shop.alias):
        call_command("notify_relay", *arguments, database=database, stdout=(out := io.StringIO()))
        return out.getvalue()

    client.problems["a"] = "not-allowed"
    write(shop, "a")
    with override_settings(NOTIFY_API_KEY="notify_test_key"):
        assert relay("--status").startswith(
            "1 waiting, 0 set aside\nWarning: The API key is a test"
        )
    shop.drain(client)
    for arguments, words in [
        (["--status"], "1 refused"),
        (["--status", "--max-age", "nan"], "positive number"),
        (["--retry", "all", "1"], "either keys or 'all'"),
        (["--retry", "some"], "neither a row's key"),
    ]:
        with pytest.raises(CommandError, match=words):
            relay(*arguments)
    assert relay("--retry", "all") == "1 will be retried, 0 stay set aside\n"
    with pytest.raises(CommandError, match="DATABASES has no 'typo'"):
        relay("--list", database="typo")


@on("django-sqlite")
def test_the_system_checks_warn_of_each_risky_setup(shop, monkeypatch):
    class Router:
        def db_for_write(self, model, **hints):
            return shop.alias

    def warnings(databases=None, **settings):
        with override_settings(DATABASE_ROUTERS=[Router()], **settings):
            found = checks.run_checks(None, ["notify_outbox"], True, databases)
        assert all(each.level == checks.WARNING for each in found)
        return [each.id.removeprefix("notify_outbox.") for each in found]

    connection = connections[shop.alias]
    assert warnings() == ["W002"]
    monkeypatch.setitem(connection.settings_dict["OPTIONS"], "transaction_mode", "immediate")
    assert warnings([shop.alias], NOTIFY_API_KEY="notify_live_key") == []
    assert warnings(NOTIFY_API_KEY="notify_test_key") == ["W004"]
    write(shop, "a")
    shop.sql("UPDATE notify_outbox SET created_at = 1")
    assert (warnings(), warnings([shop.alias])) == ([], ["W005"])
    leftover = {"MAILERS": {}, "NOTIFY_EMAIL_OUTBOX": True}
    for version, expected in (((5, 2), []), ((6, 1), ["W001"])):
        monkeypatch.setattr(django, "VERSION", version)
        assert (warnings(**leftover), warnings(NOTIFY_EMAIL_OUTBOX=True)) == (expected, [])
    monkeypatch.setattr(connection, "vendor", "mysql")
    assert warnings() == ["W003"]
    assert "not on mysql" in shop.status().warnings[0]


@on("session-postgresql", "django-postgresql")
def test_a_standby_takes_over_from_a_relay_that_froze_in_a_transaction(shop, client, monkeypatch):
    frozen, thaw, take_lease = threading.Event(), threading.Event(), store.OutboxStore.take_lease

    def freezing(*arguments):
        taken = take_lease(*arguments)
        if threading.current_thread() is thread:
            frozen.set()
            thaw.wait(60)
        return taken

    write(shop, "a")
    monkeypatch.setattr(store.OutboxStore, "take_lease", freezing)
    thread = threading.Thread(target=shop.relay(client).run, kwargs={"stop": thaw})
    try:
        with monkeypatch.context() as patch:
            patch.setitem(
                store._POSTGRESQL_SETTINGS, "idle_in_transaction_session_timeout", "500ms"
            )
            thread.start()
            assert frozen.wait(60)
        assert shop.drain(client).done == 1
    finally:
        thaw.set()
        thread.join(60)
    assert client.ids == ["a"]
    assert shop.sql("SHOW lock_timeout") == [("0",)]


def test_ids_are_compared_exactly_whatever_the_collation(tmp_path, client):
    with ExitStack() as stack:
        shop = Shop(sa.make_url(f"sqlite:///{tmp_path}/shop.db"), stack)
        [(table,)] = shop.sql("SELECT sql FROM sqlite_master WHERE name = 'notify_outbox'")
        shop.sql("DROP TABLE notify_outbox")
        shop.sql(table.replace("VARCHAR(128)", "VARCHAR(128) COLLATE NOCASE"))
        client.problems = {"PUT": "invalid", "refused": "invalid"}
        with shop.transaction() as outbox:
            outbox.put_person("aB3")
            outbox.send_to("ab3", "news", id="refused")
            outbox.send_to("AB3", "news", id="sent")
        shop.drain(client)
        client.problems.clear()
        shop.aside.retry([*shop.aside.list()][1].key)
        with shop.transaction() as outbox:
            outbox.erase_person("Ab3")
            outbox.update_person("Ab3", language="de")
            outbox.send_to("aB3", "news", id="held")
        shop.drain(client)
        assert client.ids == ["sent", "refused"]
        assert shop.reasons() == {"change": "refused", "held": "person_not_changed"}


def test_mysql_gets_a_column_for_large_bodies():
    statement = sa.schema.CreateTable(METADATA.tables["notify_outbox"])
    assert "body LONGTEXT" in str(statement.compile(dialect=mysql.dialect()))


@pytest.mark.parametrize("base", [declarative_base, lambda: type("Base", (DeclarativeBase,), {})])
def test_a_session_may_bind_its_engine_to_the_declarative_base(shop, base):
    ours, other, wrong = base(), base(), sa.create_engine("sqlite://")
    outbox = SQLAlchemyOutbox(ours.metadata)
    table = ours.metadata.tables["notify_outbox"]
    for options in (
        {"binds": {other: wrong, ours: shop.engine}},
        {"binds": {ours: shop.engine}, "bind": wrong},
        {"binds": {ours: wrong, table: shop.engine}},
        {"binds": {other: wrong}, "bind": shop.engine},
    ):
        with Session(**options) as session, session.begin():
            outbox.using(session).send(**SMS)
    assert len(shop.pending()) == 4


def test_a_session_that_reads_from_a_replica_writes_to_the_primary(shop):
    class Routing(Session):
        def get_bind(self, mapper=None, clause=None, **_):
            is_write = self._flushing or isinstance(clause, sa.Update | sa.Delete)
            return shop.engine if is_write else sa.create_engine("sqlite://")

    with Routing() as session, session.begin():
        OUTBOX.using(session).send(**SMS, id="a")
    assert shop.pending() == ["a"]


@on("session-postgresql")
def test_a_schema_translate_map_applies(shop, client):
    schema = f"Tenant {uuid4().hex}"
    shop.sql(f'CREATE SCHEMA "{schema}"')
    engine = shop.engine.execution_options(schema_translate_map={None: schema})
    METADATA.create_all(engine)
    with Session(engine) as session, session.begin():
        OUTBOX.using(session).send(**SMS, id="a")
    assert (shop.pending(), OUTBOX.status(engine).waiting) == ([], 1)
    assert OUTBOX.relay(engine, client).run(once=True).done == 1


def test_the_sample_unit_is_confined_like_notifys_own():
    def sandbox(name):
        lines = (ROOT / "systemd" / name).read_text().partition("# --- Sandbox")[2].splitlines()
        return {each for each in lines if "=" in each and not each.startswith(("#", "WantedBy"))}

    own = sandbox("notify-exporter.service") - {"InaccessiblePaths=-/etc/notify/secrets"}
    assert own and own <= sandbox("samples/outbox-relay.service")

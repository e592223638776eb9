"""Lists of records with several filters, their query plans, and the sums behind the charts."""

import random
import re
from datetime import timedelta
from itertools import product

import pytest
from sqlalchemy import event

from notify.core.lifecycle.record import State
from notify.stores.archive import RecordFilter
from notify.stores.archive.records.sums import Periods, quarters
from tests.support.archive.dead_letters import NOW
from tests.support.archive.records import DAY, SECOND, sent

HOUR = timedelta(hours=1)


def mixed(count):
    """Records whose values depend on each other, with many ties in time."""
    chance = random.Random(7)
    for n in range(count):
        at = NOW + n // 7 * SECOND
        state = chance.choice([State.SENT, State.SENT, State.FAILED])
        values = {"created_at": at, "changed_at": at, "state": state}
        if n % 3 == 0:
            hook = {"channel": "webhook", "provider": "callback-shop"}
            yield sent(f"status:{n}", **hook, **values, labels={"callback": "shop"})
        elif n % 50 == 1:
            yield sent(f"crm:{n}", channel="webhook", provider="hooks", **values)
        else:
            name = chance.choice(["shop", "crm"])
            template = "receipt" if name == "shop" or n == 2 else "invoice"
            yield sent(f"{name}:{n}", template=template, labels={"team": str(n % 2)}, **values)


def pages(records, **wanted):
    found = [records.find(RecordFilter(**wanted))]
    while cursor := found[-1].next:
        found.append(records.find(RecordFilter(**wanted, cursor=cursor)))
    return found


@pytest.mark.parametrize("bounded", [False, True])
def test_pages_have_every_match_once_however_little_each_examines(records, monkeypatch, bounded):
    monkeypatch.setattr("notify.stores.archive.records.listing.EXAMINED", 15)
    stored = [*mixed(150)]
    records.add(stored)
    for application, template, team in product([None, "crm"], [None, "receipt"], [None, "0"]):
        wanted = {"application": application, "template": template, "hide_internal": True}
        found = pages(records, **wanted, labels={"team": team} if team else {}, bounded=bounded)
        assert [each.id for page in found for each in page.records] == [
            each.id
            for each in reversed(stored)
            if not each.id.startswith("status:")
            and each.id.startswith(application or "")
            and template in (None, each.template)
            and team in (None, each.labels.get("team"))
        ], wanted
        assert bounded or all(len(page.records) == 50 for page in found[:-1])
    first = records.find(RecordFilter(application="shop", template="invoice", bounded=bounded))
    assert (first.records, bool(first.next), bool(first.searched_to)) == ([], bounded, bounded)


def test_other_webhooks_are_found_without_reading_past_callbacks(records, monkeypatch):
    monkeypatch.setattr("notify.stores.archive.records.listing.EXAMINED", 5)
    hook = {"channel": "webhook", "provider": "callback-shop"}
    records.add([sent("own", channel="webhook", provider="callback-of-mine")])
    records.add(sent(f"status:{n}", day=1, **hook) for n in range(30))
    (page,) = pages(records, channel="webhook", hide_internal=True, bounded=True)
    assert [each.id for each in page.records] == ["own"]
    assert len(records.find(RecordFilter(channel="webhook")).records) == 31


def test_lists_and_sums_read_only_ranges_of_indexes(records):
    records.add(mixed(60))
    queries = []

    def note(connection, cursor, statement, parameters, *_):
        if statement.startswith("SELECT"):
            queries.append((statement, parameters))

    with records.reading() as connection:
        engine = connection.engine
    event.listen(engine, "before_cursor_execute", note)
    for wanted in (
        {},
        {"channel": "webhook", "since": NOW, "until": NOW + DAY},
        {"application": "shop", "state": State.FAILED, "cursor": f"{2**59}_5"},
        {"application": "crm", "template": "receipt", "provider": "acme"},
        {"labels": {"team": "0"}, "template": "invoice"},
        {"application": "shop", "clicked": True},
    ):
        records.find(RecordFilter(**wanted, hide_internal=True, bounded=True))
    week = quarters(NOW - 7 * DAY, NOW)
    records.activity_by_period(week)
    records.application_activity(week, ["shop"], [State.SENT])
    records.provider_errors(week)
    event.remove(engine, "before_cursor_execute", note)

    tables = "notifications|notification_labels|activity|application_activity|provider_errors"
    explain, whole = "EXPLAIN QUERY PLAN", rf"SCAN ({tables})\b"
    assert len(queries) > 20
    with records.reading() as connection:
        if records.dialect == "postgresql":
            # With so few rows it would rightly scan them, but it must have a choice.
            connection.exec_driver_sql("SET LOCAL enable_seqscan = off")
            explain, whole = "EXPLAIN", "Seq Scan"
        for statement, parameters in queries:
            rows = connection.exec_driver_sql(f"{explain} {statement}", parameters)
            plan = "\n".join(str(row[-1]) for row in rows)
            assert not re.search(whole, plan), (statement, plan)
            if records.dialect == "sqlite" and "OFFSET" in statement and "UNION" not in statement:
                assert "TEMP B-TREE" not in plan, (statement, plan)


def test_a_list_of_clicks_reads_no_other_records(records):
    records.add(sent(f"n-{number}") for number in range(1000))
    queries = []
    with records.reading() as connection:
        event.listen(connection.engine, "before_cursor_execute", lambda *e: queries.append(e[2:4]))
    records.find(RecordFilter(clicked=True, channel="sms"))
    statement, parameters = [each for each in queries if "clicked_at IS NOT" in each[0]][-1]
    with records.writing() as connection:
        explain = "EXPLAIN QUERY PLAN" if records.dialect == "sqlite" else "EXPLAIN"
        if records.dialect == "postgresql":
            connection.exec_driver_sql("ANALYZE notifications")
        plan = connection.exec_driver_sql(f"{explain} {statement}", parameters).all()
    assert "notifications_clicked" in str(plan)


def test_sums_by_application_count_each_state_once(records):
    late = {"changed_at": NOW + 2 * HOUR, "state": State.UNDELIVERED}
    for _ in range(2):
        records.add(map(sent, ["shop:1", "shop:2", "crm:1", "plain", "status:1", "A.b:1"]))
        records.add([sent("shop:2", **late), sent("order-7:sms", labels={"notify.run": "order-7"})])
    periods = Periods(start=quarters(NOW, NOW).start, length=HOUR, number=3)
    counts = records.application_activity(periods, ["shop"], [State.SENT, State.UNDELIVERED])
    assert sorted((each.at, each.state, each.count) for each in counts) == [
        (periods.starts[0], "sent", 2),
        (periods.starts[2], "undelivered", 1),
    ]
    assert records.recent_prefixes() == {"shop": 3, "crm": 1}
    records.purge(NOW + 9 * DAY)
    assert records.recent_prefixes() == {}


def test_each_failed_attempt_counts_once_for_its_own_provider(records):
    def attempt(number, provider, outcome="temporary"):
        at = NOW.isoformat()
        return {"attempt": number, "provider": provider, "outcome": outcome, "at": at}

    first = (attempt(1, "acme"), attempt(1, "spare"))
    odd = ({"outcome": "unknown", "provider": 7}, {"outcome": []}, attempt(3, "router", "event"))
    waiting = sent(state=State.WAITING, sent_at=None, attempts=first)
    done = sent(provider="spare", attempts=(*first, attempt(2, "acme", "unknown"), *odd))
    for each in (waiting, waiting, done, waiting, done):
        records.add([each])
    errors = records.provider_errors(quarters(NOW, NOW + HOUR))
    assert errors == {("sms", "acme"): 2, ("sms", "spare"): 1}

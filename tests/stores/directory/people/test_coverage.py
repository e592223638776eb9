"""An id, each address and the privacy export lead to the same messages, replies and schedules."""

import json
from dataclasses import replace
from datetime import datetime

import pytest

from notify.core.directory.person import person_key
from notify.core.kinds import CALLBACK_PREFIX
from notify.core.labels import PERSON_LABEL, RUN_LABEL
from notify.core.lifecycle.record import State
from notify.lookup import agenda, find
from notify.schedules.schedule import Schedule
from notify.schedules.storage import entry_store
from notify.schedules.storage.recipient_index import recipient_keys
from notify.schedules.store import Schedules
from tests.support.directory.customer import (
    EMAIL,
    HERS,
    NUMBER,
    SMS,
    due,
    once,
    reply,
    store_customer,
)
from tests.support.directory.erasing import record

pytestmark = pytest.mark.redis

DUE = {name: due(day) for day, name in enumerate(HERS, 1)}


def found(run, *words):
    return json.loads(run("find", *words, "--json").out)


def due_times(facts):
    times = {each["id"]: each["send_at"] for each in facts["unrecorded"]}
    times |= {each["name"]: each["due_at"] for each in facts["schedules"]}
    return {name: datetime.fromisoformat(at) for name, at in times.items()}


def ids(facts):
    records = [*facts["notifications"], *facts["other_messages"]]
    return [each["id"] for each in sorted(records, key=lambda e: e["created_at"], reverse=True)]


def test_her_id_and_each_address_find_the_same(run, stores):
    store_customer(stores)
    for text in "person:ada", NUMBER, "0049 170 1234568", EMAIL.upper():
        facts = found(run, text)
        assert due_times(facts) == DUE
        assert ids(facts) == ["welcome", "receipt", "question"]
        assert [each["in_reply_to"] for each in facts["replies"]] == ["question"]
        assert [each.partition(",")[0] for each in facts["gaps"]] == ["Replies are not recorded"]
    shown = run("find", "person:ada").out
    assert "reply received, passed to shop; it answers question" in shown
    assert f"morning sends to them through the topic club: active, next at {due(6):%F %T}" in shown


def test_the_export_has_them_too_except_at_a_shared_address(run, stores, people):
    def export():
        return json.loads(run("privacy", "show", "person:ada", "--reveal").out)

    store_customer(stores)
    whole = export()
    assert {e["name"]: datetime.fromisoformat(e["due_at"]) for e in whole["scheduled"]} == DUE
    assert whole["scheduled"][0]["definition"]["body"] == "A secret"
    assert "bo@" not in str(whole) and "'bo'" not in str(whole)
    assert [each["in_reply_to"] for each in whole["replies"]] == ["question"]

    people.put("twin", sms=NUMBER)
    rest = export()
    assert DUE.keys() - {each["name"] for each in rest["scheduled"]} == {"visit", "pills", "guest"}
    assert rest["replies"] == []
    assert ids(found(run, NUMBER)) == ["welcome", "question"]


def test_a_cut_list_says_so_and_begins_with_the_soonest(run, stores, monkeypatch):
    store_customer(stores)
    stores.records.add(reply(f"more{n}", "") for n in range(2))
    facts = found(run, NUMBER, "--limit", "2")
    assert [*due_times(facts)] == ["visit", "pills"]
    assert facts["gaps"][:2] == [
        "Only the first 2 of 12 schedules are shown.",
        "Only the latest 2 replies are shown.",
    ]
    monkeypatch.setattr(agenda, "MAX_READ", 3)
    monkeypatch.setattr(agenda, "MAX_TOPICS", 1)
    shown = run("find", NUMBER, "--limit", "1").out
    assert "Only 3 schedules were read" in shown and "topics were searched" in shown


@pytest.mark.parametrize("passed_over", [1, 500])
def test_pages_have_each_plain_message_once(run, stores, people, monkeypatch, passed_over):
    monkeypatch.setattr(find, "_MAX_PASSED_OVER", passed_over)
    people.put("ada", sms=NUMBER)
    records = []
    for n in range(3):
        labels = {RUN_LABEL: f"run{n}", PERSON_LABEL: person_key("ada")}
        records += [record(f"plain{n}", "sms", NUMBER), record(f"run{n}", "person", "ada")]
        records += [record(f"run{n}:{m}", "sms", NUMBER, labels) for m in range(3)]
    stores.records.add(records)
    with Schedules(stores.settings) as schedules:
        pages = [find.search("person:ada", stores, schedules, limit=2).page]
        while cursor := pages[-1].next:
            pages.append(find.search("person:ada", stores, schedules, limit=2, cursor=cursor).page)
    assert sorted(e.id for page in pages for e in page.records) == sorted(e.id for e in records)
    facts = found(run, "person:ada", "--limit", "1")
    assert {each["id"].partition(":")[0] for each in facts["notifications"]} == {"run2"}
    assert "other_messages has only the latest" in facts["gaps"][-1]


def test_a_sweep_indexes_the_topics_of_an_earlier_release(run, stores, monkeypatch):
    monkeypatch.setattr(entry_store, "index_keys", recipient_keys)
    store_customer(stores)
    with Schedules(stores.settings) as schedules:
        redis, prefix = schedules.redis, schedules.prefix
        redis.zrem(f"{prefix}:recipients", "filled+")
        for key in (prefix + name for name in HERS):
            redis.hset(key, "recipients", redis.hget(key, "recipients").rstrip("+"))
        before = found(run, NUMBER)
        assert DUE.keys() - due_times(before).keys() == {"letter", "morning", "sale", "guest"}
        assert "topics may be missing" in str(before["gaps"])
        schedules.by_recipient.repair_all()
    after = found(run, NUMBER)
    assert due_times(after) == DUE and "topics" not in str(after["gaps"])


def test_a_number_without_a_person_has_schedules_and_replies(run, stores):
    stores.records.add([reply("hello", "")])
    assert run("find", NUMBER).code == 0
    with Schedules(stores.settings) as schedules:
        schedules.put(
            [Schedule(name="pills", **HERS["pills"]), Schedule(name="v", **SMS, **once(1))]
        )
    assert due_times(found(run, NUMBER)) == {"v": due(1), "pills": due(2)}


@pytest.mark.parametrize(
    "forms", [("+525512345678", "+5215512345678"), ("+5491123456789", "+541123456789")]
)
def test_both_forms_of_a_number_find_the_same(run, stores, people, forms):
    people.put("ana", sms=forms[0])
    stores.records.add([record("sent", "sms", forms[0]), reply("hola", "", forms[1])])
    for facts in (found(run, each) for each in forms):
        assert (ids(facts), len(facts["people"]), len(facts["replies"])) == (["sent"], 1, 1)


def test_a_timeline_has_the_replies_to_its_own_sms(run, stores):
    earlier = [reply("to-an-earlier-use", "question"), reply("old-and-earlier", None)]
    store_customer(stores)
    later = [
        reply("waits", "question", state=State.WAITING),
        reply("failed", "question", state=State.FAILED),
        reply("old", None),
        reply("to-another", "reminder"),
        reply("to-none", ""),
        replace(reply("", "question"), id="no-callback"),
    ]
    stores.records.add([*earlier, *later])
    events = json.loads(run("status", "question", "--json").out)["timeline"]
    assert [
        (each["callback"].removeprefix(CALLBACK_PREFIX), each["title"], *each["details"])
        for each in events
        if each["callback"]
    ] == [
        ("yes", "reply received, passed to shop"),
        ("waits", "reply received, not yet passed to shop"),
        ("failed", "reply received, not passed to shop"),
        ("old", "reply received, passed to shop", "it may answer a later SMS to this number"),
    ]

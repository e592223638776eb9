"""``privacy`` for stored people, and for people who were notified by id."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from notify import Notification
from notify.core.directory.person import person_key
from notify.core.workflows.inbox import InboxItem, NewItem
from notify.errors import LedgerUnavailable, NotFound
from notify.formats.recipients import hash_recipient
from notify.operations.change_log import erase_history, history
from notify.operations.privacy.subject import parse_person
from notify.operations.restore import restore
from notify.stores.ledger.runs import FixedStep, RunState
from tests.support.archive.databases import postgresql_in_release
from tests.support.archive.dead_letters import dead
from tests.support.directory.erasing import (
    DEVICE,
    EMAIL,
    NUMBER,
    OTHER,
    erase,
    people,
    record,
    stores,
)
from tests.support.directory.store_contents import everything

__all__ = ["people", "stores"]


pytestmark = pytest.mark.redis

FORMER, INLINE = "lovelace@example.org", "countess@example.net"
SECRETS = [NUMBER, EMAIL, DEVICE, FORMER, INLINE, "ada-42", "Europe/London", "secret"]


def notify_by_id(stores, id, run, email, word):
    """Leaves what a run that wrote to ``email`` leaves, with ``word`` in all content."""
    key, now = person_key(id), datetime.now(UTC)
    labels = {"notify.run": run, "notify.person": key}
    item = Notification(
        channel="person",
        recipient=id,
        template="comments",
        data={"text": word},
        to={"email": email},
    )
    stores.records.add(
        [record(f"{run}-0", "person", id), record(f"{run}:email", "email", email, labels)]
    )
    message = {"channel": "email", "recipient": email}
    stores.dead_letters.add(
        [
            dead(f"{run}-1", channel="person", recipient=id, notification=item.to_dict()),
            dead(f"{run}-2:email", **message, labels=labels, notification=message | {"body": word}),
        ]
    )
    step = FixedStep(number=0, messages={f"{run}:email": ("email", email)}, started_at=0)
    stores.runs.fix(run, RunState(), step=step, keep=600)
    due = now + timedelta(hours=1)
    stores.digests.join(item, run, new_id=f"digest-{run}", due=due, max_items=5, retention=600)
    inbox_item = InboxItem(id=f"{run}:inbox", at=now, body=word)
    stores.inbox.add([NewItem(person_key=key, created_at=now, item=inbox_item)])


@pytest.fixture
def filled(stores, people):
    """Ada has something in every place, and so has Bo."""
    people.put("ada-42", email=FORMER)
    people.put("ada-42", email=EMAIL, sms=NUMBER, zone="Europe/London")
    people.add_device("ada-42", DEVICE)
    choices = {"news": {"email": False, "sms": True}}
    stores.people.set_preferences(person_key("ada-42"), choices, by="secret page")
    notify_by_id(stores, "ada-42", "order-1", INLINE, "secret")
    stores.records.add([record("plain", "sms", NUMBER)])
    for channel, address in (("sms", NUMBER), ("email", INLINE)):
        stores.suppressions.add(channel, address, reason="requested", source="operator")
    erase_history(stores)
    people.update("ada-42", language="en")

    people.put("42", sms=OTHER)
    notify_by_id(stores, "42", "order-2", "bo@example.com", "harmless")


def counts(data, recipient):
    names = "people", "notifications", "letters", "steps", "digests", "inbox"
    facts = data.find(parse_person(recipient)).json_report
    return [facts[name] for name in names]


@pytest.mark.usefixtures("filled")
@pytest.mark.parametrize("recipient", ["person:ada-42", "Ada@Example.com"])
def test_the_export_has_all_of_a_person_and_nothing_of_others(data, recipient):
    report = data.find(parse_person(recipient))
    exported = data.export(report)

    assert [each for each in SECRETS if each in json.dumps(report.json_report)] == []
    text = json.dumps(exported, default=str)
    assert [each for each in SECRETS if each not in text] == []
    assert [each for each in (OTHER, "bo@", "harmless") if each in text] == []
    assert exported["stored_people"][0]["devices"][0]["address"] == DEVICE
    assert exported["digest_items"][0]["variables"] == {"text": "secret"}
    assert exported["inbox_items"][0]["body"] == "secret"
    assert exported["run_messages"][0]["recipient"] == INLINE
    assert {"plain", "order-1-0", "order-1:email"} <= {each["id"] for each in exported["records"]}


@pytest.mark.promise
@pytest.mark.usefixtures("filled")
@pytest.mark.parametrize("recipient", ["person:ada-42", NUMBER, None])
def test_erasing_leaves_nothing_but_opt_outs_even_after_a_restore(data, stores, people, recipient):
    before, others = everything(stores), counts(data, "person:42")
    assert [each for each in SECRETS if each not in before] == []

    if recipient:
        assert erase(data, recipient).left == []
    else:
        people.erase("ada-42")

    after = everything(stores)
    assert [each for each in SECRETS if each in after] == []
    assert counts(data, "person:ada-42") == [0] * 6
    assert counts(data, "person:42") == others
    assert 0 not in others
    for each in ("person:ada-42", EMAIL, NUMBER):
        assert data.archive.erasures(person=parse_person(each).key)

    redis = stores.redis.client
    redis.delete(*redis.scan_iter(f"{stores.settings.redis.prefix}:*", count=10_000))
    restore(stores)
    assert [each for each in SECRETS if each in everything(stores)] == []
    with pytest.raises(NotFound):
        people.get("ada-42")
    assert [(p.channel, p.enabled) for p in people.put("ada-42").preferences] == [("email", False)]
    assert stores.suppressions.get("sms", NUMBER)
    assert stores.suppressions.get("email", INLINE)
    assert people.get("42").addresses == {"sms": OTHER}


@pytest.mark.promise
@pytest.mark.usefixtures("filled")
def test_an_interrupted_erasure_has_marked_the_person_and_can_be_repeated(
    data, stores, monkeypatch
):
    def fail(*_):
        raise LedgerUnavailable

    with monkeypatch.context() as broken:
        broken.setattr(data.archive, "erase_copies", fail)
        with pytest.raises(LedgerUnavailable):
            erase(data, EMAIL)
    person = stores.people.get("ada-42")
    assert (person.erased_at is not None, person.addresses["email"]) == (True, EMAIL)

    erase(data, EMAIL)
    assert [each for each in SECRETS if each in everything(stores)] == []


def test_an_inline_address_leads_to_a_person_who_is_not_stored(data, stores):
    notify_by_id(stores, "ada-42", "order-1", INLINE, "secret")
    assert erase(data, INLINE).left == []
    assert [each for each in SECRETS if each in everything(stores)] == []
    assert stores.people.get("ada-42").erased_at


@pytest.mark.usefixtures("filled")
@postgresql_in_release
def test_an_address_that_a_stored_person_does_not_have_leaves_that_person(data, stores, people):
    before = people.get("ada-42")
    assert erase(data, INLINE).left == []
    erase(data, FORMER)

    assert [each for each in (INLINE, FORMER) if each in everything(stores)] == []
    assert people.get("ada-42") == before
    assert stores.inbox.all_items(before.key)


@pytest.mark.parametrize(
    ("ids", "channel", "address"),
    [(["u1", "u2"], "email", EMAIL), (["u1"], "webhook", "https://example.com/team")],
)
@postgresql_in_release
def test_people_who_share_an_address_lose_only_that(data, stores, people, ids, channel, address):
    for id in ids:
        people.put(id, sms=OTHER, **{channel: address})
    assert data.find(parse_person(address)).json_report["sharing"] == len(ids)

    erase(data, address)

    assert address not in everything(stores)
    restore(stores)
    for person in map(people.get, ids):
        assert (person.addresses, person.erased_at) == ({"sms": OTHER}, None)
        assert history(stores, f"person:{person.key}")[0].by == "shop"


@pytest.mark.parametrize("recipient", ["person:u1", NUMBER])
@postgresql_in_release
def test_erasing_a_person_leaves_an_address_that_another_has_too(data, stores, people, recipient):
    people.put("u1", sms=NUMBER, email=EMAIL)
    people.put("u2", email=EMAIL)
    stores.records.add([record("to-both", "email", EMAIL)])

    erase(data, recipient)

    redis = stores.redis.client
    redis.delete(*redis.scan_iter(f"{stores.settings.redis.prefix}:*", count=10_000))
    restore(stores)
    assert [(each.id, each.addresses) for each in people] == [("u2", {"email": EMAIL})]
    assert stores.records.get("to-both")


def test_an_address_leads_to_the_person_whose_id_it_is(data, stores, people):
    people.put(EMAIL, sms=NUMBER)
    erase(data, EMAIL)
    assert [each for each in SECRETS if each in everything(stores)] == []


def test_an_id_is_not_searched_for_in_texts(data, stores, people):
    people.put("42", sms=OTHER)
    stores.records.add([record("order-42", "sms", NUMBER, {"order": "42"})])
    stores.dead_letters.add([dead("parcel-42", notification={"body": "Parcel 42"})])

    assert erase(data, "person:42").left == []

    assert stores.dead_letters.get("parcel-42")[0].letter.notification == {"body": "Parcel 42"}
    assert "order-42" in [each.id for each in data.archive.records([hash_recipient("sms", NUMBER)])]


def test_nothing_is_erased_while_redis_lacks_the_people(data, stores, people):
    people.put("ada-42", email=EMAIL)
    erase_history(stores)
    redis = stores.redis.client
    redis.delete(*redis.scan_iter(f"{stores.settings.redis.prefix}:*", count=10_000))

    with pytest.raises(LedgerUnavailable, match="has lost people"):
        erase(data, "person:ada-42")
    assert data.archive.erasures() == []

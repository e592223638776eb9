"""An address leads to the stored people who have it, and a recipient to their schedules."""

import json
from datetime import UTC, datetime, timedelta

import pytest

from notify import Notification
from notify.formats.recipients import hash_recipient
from notify.operations.change_log import erase_history
from notify.operations.restore import restore
from notify.schedules.store import Schedules
from notify.stores.redis.sweeps import Sweeper
from tests.stores.directory.people.values import EMAIL, NUMBER, PHONE
from tests.support.directory.erasing import record
from tests.support.directory.unindexed_people import write_as_earlier_release

pytestmark = pytest.mark.redis

URL, OTHER = "https://example.com/team", "bo@example.com"


def found(run, text, *options):
    return json.loads(run("find", text, "--json", *options).out)


def owners(run, text):
    return sorted(each["id"] for each in found(run, text)["people"])


@pytest.mark.parametrize("text", ["Ada@Example.com", "0049 151 12345678", PHONE, URL])
def test_each_address_leads_to_the_person_and_their_runs(run, people, stores, text):
    people.put("ada", email=EMAIL, sms=NUMBER, webhook=URL)
    people.add_device("ada", PHONE)
    people.put("bo", email=OTHER)
    ran = run("find", text)
    assert (ran.code, "notify person show ada" in ran.out) == (0, True)

    stores.records.add([record("hers", "person", "ada"), record("his", "person", "bo")])
    assert [each["id"] for each in found(run, text)["notifications"]] == ["hers"]


def test_runs_and_messages_are_paged_together(run, people, stores):
    people.put("ada", email=EMAIL)
    people.put("twin", email=EMAIL)
    kinds = [("person", "ada"), ("email", EMAIL), ("person", "twin")] * 2
    stores.records.add([record(f"n{n}", *kind) for n, kind in enumerate(kinds)])

    first = found(run, EMAIL, "--limit", "4")
    rest = found(run, EMAIL, "--cursor", first["next"])
    ids = [each["id"] for page in (first, rest) for each in page["notifications"]]
    assert ids == [f"n{n}" for n in range(5, -1, -1)]


def test_the_index_follows_changes_erasures_and_a_restore(run, people, stores):
    redis, prefix = stores.redis.client, stores.settings.redis.prefix
    assert owners(run, EMAIL) == []
    for id in ("ada", "bo", "cy", "di"):
        people.put(id, email=EMAIL)
    people.update("bo", email=OTHER)
    people.update("cy", email=None)
    people.erase("di")
    assert (owners(run, EMAIL), owners(run, OTHER)) == (["ada"], ["bo"])
    listed = redis.zrange(f"{prefix}:addresses", 0, -1)
    assert len(listed) == 3, "two addresses, and the mark that the index is filled"

    redis.delete(*redis.scan_iter(f"{prefix}:*", count=10_000))
    assert owners(run, EMAIL) == []
    restore(stores)
    assert redis.zrange(f"{prefix}:addresses", 0, -1) == listed


@pytest.mark.parametrize("repair", ["change log", "sweep"])
def test_what_an_earlier_release_writes_is_indexed(run, stores, repair):
    write_as_earlier_release(stores, "ada", email=EMAIL)
    assert owners(run, EMAIL) == ["ada"]

    write_as_earlier_release(stores, "ada", email=OTHER)
    assert owners(run, EMAIL) == []
    if repair == "sweep":
        sweeper = Sweeper(stores.people.index.sweep, 3600)
        while sweeper.step():
            pass
    else:
        erase_history(stores)
    assert owners(run, OTHER) == ["ada"]
    assert [*stores.people.index.candidates("email", hash_recipient("email", EMAIL))] == []


def test_schedules_are_found_by_recipient_whichever_release_wrote_them(run, stores):
    def names(address):
        return [e.name for e in schedules.by_recipient.entries(hash_recipient("email", address))]

    at = datetime.now(UTC) + timedelta(days=1)
    with Schedules(stores.settings) as schedules:
        redis, index = schedules.redis, f"{schedules.prefix}:recipients"
        for id in ("a", "b", "c"):
            email = Notification(id=id, channel="email", recipient=EMAIL, subject="x", body="x")
            schedules.send_at(email, at)
            redis.hdel(schedules.prefix + id, "recipients", "indexed")
        redis.delete(index)
        assert [each["id"] for each in found(run, EMAIL)["unrecorded"]] == ["a", "b", "c"]

        schedules.edit("a", {"recipient": OTHER, "cc": ["Cy <cy@example.com>"]})
        assert [*map(names, (EMAIL, OTHER, "cy@example.com"))] == [["b", "c"], ["a"], ["a"]]
        schedules.remove("a")

        # An earlier release edits one, and removes the other.
        b, c = schedules.prefix + "b", schedules.prefix + "c"
        redis.hset(b, "definition", redis.hget(b, "definition").replace(EMAIL, OTHER))
        redis.delete(c)
        redis.zrem(schedules.due_key, c)
        schedules.by_recipient.repair_all()
        assert redis.zcard(index) == 3, "one schedule, and the marks that the index is filled"
        assert (names(EMAIL), names(OTHER)) == ([], ["b"])

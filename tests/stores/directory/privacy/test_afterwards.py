"""What an erasure spares, what it finds later, and what it leaves in Redis's files."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from notify import Notification
from notify.archiver.erasures import LateLetters
from notify.core.deadletter import from_envelope
from notify.core.directory.changes import DEVICES
from notify.core.directory.person import person_key
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.formats.recipients import hash_recipient
from notify.operations.change_log import erase_history, history
from notify.schedules.store import Schedules
from notify.stores.archive import DeadLetterFilter
from notify.stores.archive.subject_purge import purge_expired_subjects
from tests.support.archive.databases import postgresql_in_release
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
from tests.support.directory.unindexed_people import write_as_earlier_release

__all__ = ["people", "stores"]
pytestmark = pytest.mark.redis

URL = "https://example.com/team"


@pytest.fixture(params=["command", "http"])
def erase_id(request, data, people):
    return people.erase if request.param == "http" else lambda id: erase(data, f"person:{id}")


@pytest.fixture
def schedules(settings):
    with Schedules(settings) as opened:
        yield opened


def sms(id, recipient=NUMBER, body="secret", **fields):
    return Notification(id=id, channel="sms", recipient=recipient, body=body, **fields)


def letter(notification):
    now = datetime.now(UTC)
    envelope = Envelope(notification=notification, first_queued=now)
    return from_envelope(envelope, Reason.DELIVERY_LIMIT, "", [], now)


def schedule(schedules, notification):
    schedules.send_at(notification, datetime.now(UTC) + timedelta(days=1))


def is_dropped(stores, notification):
    standing = stores.suppressions.status_command(notification.recipient, notification)
    stores.redis.execute(standing)
    return standing.reply.erased


@postgresql_in_release
def test_a_shared_address_and_a_webhook_are_spared(stores, people, schedules, erase_id):
    people.put("a", sms=NUMBER, webhook=URL)
    people.put("b", sms=NUMBER)
    people.add_device("a", DEVICE)
    waiting = [
        sms("waits"),
        Notification(channel="webhook", recipient=URL, data={}),
        Notification(channel="push", recipient=DEVICE, body="secret"),
    ]
    schedule(schedules, sms("for-b"))
    own = {"notify.person": person_key("a")}
    for channel, address in (("sms", NUMBER), ("webhook", URL)):
        stores.records.add([record(channel, channel, address)])
        stores.records.add([record(f"run:{channel}", channel, address, own)])
        stores.suppressions.add(channel, address, reason="requested", source="operator")

    erase_id("a")

    assert [is_dropped(stores, each) for each in waiting] == [False, False, True]
    assert schedules.scheduled("for-b")
    for channel, address in (("sms", NUMBER), ("webhook", URL)):
        assert (bool(stores.records.get(channel)), stores.records.get(f"run:{channel}")) == (
            True,
            [],
        )
        assert stores.suppressions.get(channel, address).recipient == address

    erase_id("b")
    assert (is_dropped(stores, waiting[0]), schedules.scheduled("for-b")) == (True, None)


@postgresql_in_release
def test_a_person_whom_an_earlier_release_has_just_stored_is_spared(stores, people, erase_id):
    people.put("a", sms=NUMBER)
    stores.people.index.repair_all()
    write_as_earlier_release(stores, "b", sms=NUMBER)
    waiting = sms("waits")
    erase_id("a")
    assert not is_dropped(stores, waiting)


@postgresql_in_release
def test_the_stores_keep_the_hash_of_an_erased_address_only_for_a_time(stores, people):
    people.put("a", sms=NUMBER)
    people.erase("a")
    redis, prefix = stores.redis.client, stores.settings.redis.prefix
    keys = [*redis.scan_iter(f"{prefix}:eras*", count=10_000), f"{prefix}:consent:forgotten"]
    assert {round(redis.ttl(key) / 86400) for key in keys} == {90}
    redis.delete(*keys)
    for days, is_purged in ((89, False), (91, True)):
        later = datetime.now(UTC) + timedelta(days=days)
        assert bool(purge_expired_subjects(stores.database, later, lambda: False)) == is_purged
    assert hash_recipient("sms", NUMBER) not in everything(stores)


@postgresql_in_release
def test_a_schedule_that_the_index_lacked_is_removed_by_its_repair(people, schedules):
    def schedule_as_earlier_release(id):
        schedule(schedules, sms(id))
        schedules.redis.hdel(schedules.prefix + id, "recipients", "indexed")

    people.put("a", sms=NUMBER)
    schedule_as_earlier_release("earlier")
    people.erase("a")
    schedule_as_earlier_release("later")
    assert schedules.names() == ["earlier", "later"]
    schedules.by_recipient.repair_all()
    assert schedules.names() == ["later"]


@pytest.mark.promise
@pytest.mark.parametrize("finder", ["archiver", "second erasure"])
def test_a_dead_letter_that_arrives_later_loses_its_content(stores, people, data, finder):
    people.put("a", sms=NUMBER)
    plain = sms("plain")
    inline = sms("run:sms", OTHER, labels={"notify.person": person_key("a")})
    run = Notification(
        id="run", channel="person", recipient="a", template="t", data={"x": "secret"}
    )
    people.erase("a")
    later = sms("later", body="harmless")
    stores.dead_letters.add([*map(letter, (plain, inline, run, later))])
    assert "secret" in everything(stores)

    if finder == "archiver":
        while LateLetters(stores).step():
            pass
    else:
        assert erase(data, "person:a").counts["letters"] == 3

    assert "secret" not in everything(stores)
    assert stores.dead_letters.count(DeadLetterFilter(state="erased")) == 3
    assert stores.dead_letters.get("later")[0].letter.notification["body"] == "harmless"


def test_a_later_dead_letter_loses_an_erased_copy(stores, people):
    people.put("a", email=EMAIL)
    email = Notification(
        id="e", channel="email", recipient="bo@example.com", cc=[EMAIL], subject="x", body="x"
    )
    people.erase("a")
    stores.dead_letters.add([letter(email)])
    assert LateLetters(stores).step()
    assert EMAIL not in everything(stores)
    assert stores.dead_letters.get("e")[0].letter.recipient == "bo@example.com"


@postgresql_in_release
def test_letters_are_not_passed_while_redis_lacks_an_erasure(stores, people):
    people.put("a", sms=NUMBER)
    earlier = sms("run:sms", labels={"notify.person": person_key("a")})
    people.erase("a")
    redis = stores.redis.client
    redis.delete(*redis.scan_iter(f"{stores.settings.redis.prefix}:*", count=10_000))
    stores.dead_letters.add([letter(earlier)])
    assert not LateLetters(stores).step()
    erase_history(stores)
    assert LateLetters(stores).step()
    assert "secret" not in everything(stores)


@postgresql_in_release
def test_erasing_over_http_reads_only_the_persons_schedules(people, schedules, monkeypatch):
    people.put("a", sms=NUMBER)
    values = {"channel": "sms", "body": "x", "cron": "0 9 * * *", "zone": "UTC"}
    for name, recipient in (("hers", NUMBER), *((f"other-{n}", OTHER) for n in range(20))):
        schedules.add(name, values | {"recipient": recipient})
    read, original = set(), Schedules.read
    monkeypatch.setattr(
        Schedules, "read", lambda self, names: read.update(names) or original(self, names)
    )
    people.erase("a")
    assert read == {"hers"}
    assert len(schedules.names()) == 20


@pytest.fixture
def own_redis(restartable_redis, stores):
    """A Redis whose files can be searched."""
    redis = stores.redis.client
    redis.config_set("rdbcompression", "no")
    yield redis
    redis.execute_command("ACL", "SETUSER", "default", "+@all")
    redis.config_set("rdbcompression", "yes")


@postgresql_in_release
def test_the_command_rewrites_the_append_only_file_or_says_why_not(
    own_redis, people, data, settings
):
    def in_files():
        files = Path(own_redis.config_get("dir")["dir"]).rglob("*.aof*")
        return any(address.encode() in each.read_bytes() for each in files if each.is_file())

    address = f"{settings.redis.prefix}@example.com"
    people.put("a", email=address)
    own_redis.execute_command("ACL", "SETUSER", "default", "-bgrewriteaof")
    assert "refuses" in erase(data, "person:a").redis_file
    assert in_files()

    own_redis.execute_command("ACL", "SETUSER", "default", "+@all")
    assert erase(data, "person:a").redis_file is None
    assert not in_files()


def test_the_history_of_former_devices_is_deleted_and_their_next_owner_keeps_them(
    stores, people, erase_id
):
    sold = "android:sold-0123456789abcdef"
    for device in (DEVICE, sold):
        people.add_device("ada", device)
    people.remove_device("ada", DEVICE)
    people.add_device("bo", sold)

    erase_id("ada")

    assert history(stores, DEVICES + hash_recipient("push", DEVICE)) == []
    key = hash_recipient("push", sold)
    assert [each.set for each in history(stores, DEVICES + key)] == [{"owner": person_key("bo")}]
    assert [each.id for each in stores.people.having("push", key)] == ["bo"]

"""Stored people in Redis: fields, preferences, devices and erasure."""

import time
from contextlib import closing
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify.core.directory.changes import fold
from notify.core.directory.person import (
    MAX_DEVICES,
    Person,
    Preference,
    RegisteredDevice,
    person_key,
)
from notify.formats.recipients import hash_recipient
from notify.stores.directory.changes import ChangeLog
from notify.stores.directory.people import PersonStore, PersonUpdate
from notify.stores.redis.connection import SharedRedis

pytestmark = pytest.mark.redis

DAY = 86400
ADA = person_key("ada")
PHONE, TABLET = "android:phone-token", "android:tablet-token"


class Clock:
    def __init__(self):
        # The start of a period in which a device's renewals are logged once.
        self.seconds = int(time.time()) // (30 * DAY) * 30 * DAY

    def __call__(self):
        return self.seconds

    @property
    def now(self):
        return datetime.fromtimestamp(self.seconds, UTC)


@pytest.fixture
def clock():
    return Clock()


@pytest.fixture
def prefix():
    return f"t{uuid4().hex[:8]}"


@pytest.fixture
def store(redis_url, prefix, clock):
    with closing(SharedRedis(redis_url, 30.0)) as redis:
        yield PersonStore(redis, prefix=prefix, clock=clock)
        assert_the_log_adds_up_to_the_hashes(redis, prefix)


def assert_the_log_adds_up_to_the_hashes(redis, prefix):
    """After every test: what the archive would restore is what Redis has."""
    changes = [*ChangeLog(redis, prefix=prefix)]
    for subject in {*(each.subject for each in changes), f"person:{ADA}"}:
        restored = fold(each for each in changes if each.subject == subject)
        assert restored == redis.client.hgetall(f"{prefix}:{subject}")


def update(store, id="ada", by="shop", **change):
    return store.update(PersonUpdate(key=person_key(id), id=id, **change), by=by)


def test_a_persons_key_is_the_digest_of_the_recipient_of_their_runs():
    assert hash_recipient("person", "ada") == ADA


def test_an_unknown_person_is_empty(store):
    assert store.get("ada") == Person(key=ADA, id="ada")
    assert not store.get("ada").exists


def test_fields_are_stored_changed_and_removed(store):
    quiet = ("22:00-07:00", "SAT,SUN 00:00-24:00")
    update(store, fields={"email": "jürgen@example.com", "zone": "Asia/Tokyo", "quiet": quiet})
    update(store, fields={"sms": "+491701234567", "zone": None})

    person = store.get_by_key(ADA)
    assert (person.id, person.zone, person.quiet, person.exists) == ("ada", None, quiet, True)
    assert person.addresses == {"email": "jürgen@example.com", "sms": "+491701234567"}
    assert [*store.scan()] == [person]


def test_a_repeated_preference_keeps_its_time_and_author(store, clock):
    first = clock.now
    store.set_preferences(ADA, {"news": {"email": False}}, by="the page")
    clock.seconds += 60
    person = store.set_preferences(ADA, {"news": {"email": False, "sms": True}}, by="shop")

    assert person.preferences == (
        Preference(category="news", channel="email", enabled=False, at=first, by="the page"),
        Preference(category="news", channel="sms", enabled=True, at=clock.now, by="shop"),
    )
    assert (person.id, person.exists) == (None, True)
    person = store.set_preferences(ADA, {"news": {"email": None}}, by="shop")
    assert person.preference("news", "email") is None


def test_a_choice_for_a_whole_category_replaces_those_for_its_channels(store, clock):
    [old] = store.set_preferences(ADA, {"news": {"email": True}}, by="shop").preferences
    clock.seconds += 1
    store.set_preferences(ADA, {"news": {"sms": True, "*": False}}, by="the page")

    person = update(store, known_preferences=[old])

    found = [person.preference("news", channel).enabled for channel in ("email", "sms", "push")]
    assert found == [False, True, False]


def test_an_exported_opt_out_of_a_category_replaces_older_choices(store, clock):
    store.set_preferences(ADA, {"news": {"email": True}}, by="shop")
    clock.seconds += 1
    opt_out = Preference(category="news", channel="*", enabled=False, at=clock.now, by="the page")
    assert update(store, known_preferences=[opt_out]).preferences == (opt_out,)


def test_an_exported_preference_does_not_replace_a_newer_one(store, clock):
    yesterday = clock.now - timedelta(days=1)
    old = [
        Preference(category="news", channel=channel, enabled=True, at=yesterday, by="signup")
        for channel in ("email", "sms")
    ]
    store.set_preferences(ADA, {"news": {"email": False}}, by="the page")

    person = update(store, known_preferences=old)

    assert not person.preference("news", "email").enabled
    assert person.preference("news", "sms") == old[1]


def test_registering_a_device_takes_it_from_its_previous_owner(store):
    update(store, register=[PHONE, TABLET])
    update(store, "bo", register=[PHONE])
    assert store.get("ada").recipients("push") == (TABLET,)

    update(store, unregister=[PHONE])
    assert store.get("bo").recipients("push") == (PHONE,)
    update(store, register=[PHONE])
    assert store.get("bo").devices == ()


def test_an_exported_device_stays_with_a_later_owner(store, clock):
    update(store, "bo", register=[PHONE])
    old = RegisteredDevice(address=PHONE, renewed_at=clock.now - timedelta(days=1))

    assert update(store, known_devices=[old]).devices == ()
    assert store.get("bo").recipients("push") == (PHONE,)


def test_a_device_is_dropped_270_days_after_its_last_renewal(store, clock, raw, prefix):
    update(store, register=[PHONE, TABLET])
    clock.seconds += 269 * DAY
    assert len(update(store, register=[PHONE]).devices) == 2

    clock.seconds += DAY
    assert store.get("ada").recipients("push") == (PHONE,)
    update(store)
    assert TABLET not in str(raw.hgetall(f"{prefix}:person:{ADA}"))


def test_daily_renewals_are_logged_once_in_30_days(store, clock, raw, prefix):
    for _ in range(61):
        assert update(store, register=[PHONE]).devices[0].renewed_at == clock.now
        clock.seconds += DAY
    logged = [fields["s"] for _, fields in raw.xrange(f"{prefix}:consent:log")]
    assert logged.count(f"person:{ADA}") == 3


def test_one_device_too_many_drops_the_oldest(store, clock):
    devices = [f"android:token-{number}" for number in range(MAX_DEVICES + 1)]
    for device in devices:
        clock.seconds += 1
        person = update(store, register=[device])
    assert set(person.recipients("push")) == set(devices[1:])


def test_erasing_leaves_only_its_time_and_the_opt_outs(store, clock, raw, prefix):
    choices = {"news": {"email": False, "sms": True}}
    update(store, fields={"email": "ada@example.com"}, register=[PHONE], choices=choices)
    before = clock.now
    clock.seconds += 1

    marked = store.mark_erased(ADA, by="operator")
    assert marked.erased_since(before)
    assert marked.addresses == {"email": "ada@example.com"}
    store.erase(ADA, by="operator")

    opt_out = Preference(category="news", channel="email", enabled=False, at=before, by="")
    assert store.get_by_key(ADA) == Person(key=ADA, preferences=(opt_out,), erased_at=clock.now)
    assert not store.get("ada").exists
    assert not raw.exists(f"{prefix}:device:{hash_recipient('push', PHONE)}")

    clock.seconds += 1
    again = update(store, fields={"email": "ada@example.com"})
    assert (again.exists, again.preferences) == (True, (opt_out,))
    assert again.erased_since(before)
    assert not again.erased_since(clock.now)

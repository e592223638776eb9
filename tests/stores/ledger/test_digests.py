"""Joining, closing and erasing digests in Redis."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify.core.directory.person import person_key
from notify.core.notification import Notification
from notify.stores.directory.people import PersonStore
from notify.stores.ledger.digests import DigestStore
from notify.stores.redis.connection import SharedRedis

pytestmark = [pytest.mark.redis, pytest.mark.essential]

START = datetime.now(UTC) - timedelta(minutes=1)
DAY = 86400


@pytest.fixture
def redis(redis_url):
    redis = SharedRedis(redis_url, 30.0)
    yield redis
    redis.close()


@pytest.fixture
def store(redis, driver):
    return DigestStore(redis, prefix=driver.prefix)


def join(store, number, person="ada", *, created=None, **options):
    item = Notification(
        id=f"item:{number}",
        channel="person",
        recipient=person,
        template="comments",
        data={"number": number, "text": "Grüße, a b"},
        created_at=created or START + timedelta(microseconds=number),
    )
    due = datetime.now(UTC) + timedelta(hours=1)
    defaults = {"new_id": uuid4().hex, "due": due, "max_items": 1000, "retention": DAY}
    return store.join(item, f"group-{person}", **defaults | options)


def numbers(store, id):
    return [each["number"] for each in store.items(id)]


def test_the_first_item_opens_a_digest_and_sets_its_time(store):
    first, second, other = join(store, 1), join(store, 2), join(store, 3, "bo")
    assert first.digest.id == second.digest.id != other.digest.id
    assert (second.digest.due, second.digest.count) == (first.digest.due, 2)
    assert store.items(other.digest.id) == [{"number": 3, "text": "Grüße, a b"}]
    assert store.open_digest("group-ada").id == first.digest.id


def test_an_item_joins_once_even_after_its_digest_has_closed(store):
    first = join(store, 1)
    closed = store.close(first.digest.id, retention=DAY)
    for again in (join(store, 1), store.membership("item:1")):
        assert (again.digest.id, again.joined_at) == (first.digest.id, first.joined_at)
    assert store.get(closed.id).count == 1
    assert store.open_digest("group-ada") is None


def test_closing_again_keeps_the_time_and_leaves_the_next_digest_open(store):
    closed = store.close(join(store, 1).digest.id, retention=DAY)
    following = join(store, 2).digest
    assert store.close(closed.id, retention=DAY).closed_at == closed.closed_at
    assert store.open_digest("group-ada").id == following.id


def test_the_newest_items_are_listed_in_order_and_all_are_counted(store):
    for number in (3, 5, 1, 4, 2, 1):
        digest = join(store, number, max_items=3).digest
    assert (numbers(store, digest.id), digest.count) == ([3, 4, 5], 5)
    assert [each["number"] for each in store.spare_items(digest.id)] == [1, 2]


def test_an_item_can_avoid_the_open_digest(store):
    old = join(store, 1).digest.id
    new = join(store, 2, avoid=old).digest.id
    assert join(store, 3, avoid=old).digest.id == new
    assert (numbers(store, old), numbers(store, new)) == ([1], [2, 3])


@pytest.mark.promise
def test_an_item_that_races_with_the_close_is_in_that_digest_or_a_later_one(store):
    at_close = {}

    def join_and_sometimes_close(number):
        id = join(store, number).digest.id
        if number % 7 == 0:
            store.close(id, retention=DAY)
            at_close.setdefault(id, numbers(store, id))
        return id

    with ThreadPoolExecutor(16) as pool:
        ids = list(pool.map(join_and_sometimes_close, range(400)))
    final = {id: numbers(store, id) for id in set(ids)}
    assert sorted(number for each in final.values() for number in each) == list(range(400))
    assert all(number in final[id] for number, id in enumerate(ids))
    assert at_close == {id: final[id] for id in at_close}


def test_every_key_expires_but_not_before_the_digest_is_due(store, driver):
    id = join(store, 1).digest.id
    store.mark_published(id)
    store.mark_published("missing")
    assert store.close("missing", retention=DAY) is None
    assert store.get(id).published
    lifetimes = [driver.raw.ttl(key) for key in driver.raw.keys(f"{driver.prefix}:digest*")]
    assert len(lifetimes) == 6
    assert all(DAY < each <= DAY + 3601 for each in lifetimes)


def test_erasing_removes_open_and_closed_digests_of_one_person(store, driver):
    store.close(join(store, 1).digest.id, retention=DAY)
    join(store, 2)
    kept = join(store, 3, "bo").digest.id
    assert [each.count for each in store.of_person(person_key("ada"))] == [1, 1]
    assert store.erase(person_key("ada")) == 2
    assert store.of_person(person_key("ada")) == []
    assert store.membership("item:2") is None
    assert driver.raw.keys(f"{driver.prefix}:digest-items:*") == [
        f"{driver.prefix}:digest-items:{kept}"
    ]


def test_only_items_created_after_an_erasure_can_join(store, redis, driver):
    PersonStore(redis, prefix=driver.prefix).mark_erased(person_key("ada"), by="test")
    assert join(store, 1) is None
    later = datetime.now(UTC) + timedelta(seconds=1)
    assert join(store, 2, created=later).digest.count == 1

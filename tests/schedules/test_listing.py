"""Lists of scheduled notifications, alone and together with records."""

from contextlib import closing
from datetime import UTC, datetime, timedelta
from uuid import uuid4

import pytest

from notify.config import RedisSettings, load_settings
from notify.core.lifecycle.record import State
from notify.errors import InvalidInput
from notify.lookup.listing import list_notifications
from notify.schedules.store import Schedules
from notify.stores.archive import RecordFilter, RecordStore
from tests.support.archive.records import ADA, sent
from tests.support.deployment import new_archive

pytestmark = pytest.mark.redis

LATER = datetime.now(UTC).replace(microsecond=0) + timedelta(days=3)
SHOP = [f"shop:{n:02}" for n in range(12)]


@pytest.fixture
def schedules(redis_url):
    """Most are due in the same second, between those of another application."""
    own = RedisSettings(url=redis_url, prefix=f"t{uuid4().hex[:8]}")
    with Schedules(load_settings("config", {}).model_copy(update={"redis": own})) as opened:
        text = {"channel": "sms", "recipient": ADA, "body": "Hi"}
        first = opened.add_once("shop:last", text | {"at": LATER + timedelta(hours=1)})
        for name in ("crm", "shop", "shopping"):
            opened.put(
                first.evolve(name=f"{name}:{n:02}", at=LATER, labels={"odd": str(n % 2)})
                for n in range(12)
            )
        opened.add("shop-daily", text | {"cron": "0 9 * * *", "zone": "UTC"})
        yield opened
        opened.redis.delete(opened.due_key, *(opened.prefix + each for each in opened.names()))


@pytest.fixture
def page(schedules, tmp_path):
    with closing(RecordStore(new_archive(tmp_path))) as records:
        records.add([sent("shop:waiting", state=State.WAITING), sent("shop:sent")])
        yield lambda **wanted: list_notifications(RecordFilter(**wanted), records, schedules)


def ids(page, **wanted):
    found, cursor = [], None
    while True:
        one = page(**{"state": State.SCHEDULED, **wanted}, cursor=cursor)
        found += [each.record.id for each in one.scheduled] + [each.id for each in one.records]
        assert len(one.scheduled) + len(one.records) <= wanted.get("limit", 50)
        if (cursor := one.next) is None:
            return found


@pytest.mark.parametrize("limit", [1, 5, 13, 50])
@pytest.mark.parametrize("names", [4, 10_000])
def test_pages_have_each_match_once(page, monkeypatch, limit, names):
    monkeypatch.setattr("notify.schedules.storage.upcoming._MAX_NAMES", names)
    monkeypatch.setattr("notify.schedules.storage.upcoming._READ_AT_ONCE", 3)
    monkeypatch.setattr("notify.schedules.storage.upcoming._MAX_READ", 6)
    shop = {"application": "shop", "limit": limit}
    assert ids(page, **shop) == [*SHOP, "shop:last"]
    assert ids(page, **shop, labels={"odd": "1"}) == SHOP[1::2]
    both = ids(page, **shop, state=[State.WAITING, State.SCHEDULED])
    assert both == [*SHOP, "shop:last", "shop:waiting"]
    assert len(ids(page, limit=limit)) == 37


def test_recurring_schedules_make_no_empty_pages(page, schedules, monkeypatch):
    def first_page():
        one = page(state=State.SCHEDULED, application="shop")
        return [each.record.id for each in one.scheduled], one.next

    monkeypatch.setattr("notify.schedules.storage.upcoming._MAX_NAMES", 40)
    daily = schedules.get("shop-daily").schedule
    schedules.put(daily.evolve(name=f"shop.{n}", origin="api") for n in range(100))
    schedules.pause("shop:last")
    for name in ("shop:00", "shop.0"):
        schedules.remove(name)
    assert first_page() == (["shop:last", *SHOP[1:]], None)
    assert {each.name for each in schedules.selected("application shop")} > {*SHOP[1:]}

    # An earlier release stores one, and then removes another.
    schedules.redis.zrem(f"{schedules.prefix}:mirror", schedules.prefix + "shop:05")
    assert ids(page, application="shop") == ["shop:last", *SHOP[1:]]
    schedules.redis.zrem(schedules.due_key, schedules.prefix + "shop:last")
    schedules.by_recipient.repair_all()
    assert first_page() == (SHOP[1:], None)


def test_each_filter_applies(page):
    past = LATER - timedelta(days=9)
    for wanted in ({"channel": "email"}, {"template": "a"}, {"provider": "a"}, {"until": past}):
        assert ids(page, **wanted) == [], wanted
    (first,) = page(state=State.SCHEDULED, channel="sms", since=past, limit=1).scheduled
    assert (first.send_at, first.record.recipient) == (LATER, "+49***78")


def test_a_page_continues_after_entries_that_are_gone(page, schedules):
    schedules.pause("shop:11")
    wanted = {"state": State.SCHEDULED, "application": "shop", "limit": 3}
    first = page(**wanted)
    assert [each.record.id for each in first.scheduled] == ["shop:11", *SHOP[:2]]
    for name in ("crm:00", *SHOP[:3]):
        schedules.remove(name)
    assert [each.record.id for each in page(**wanted, cursor=first.next).scheduled] == SHOP[3:6]


def test_what_cannot_be_listed_is_refused(page):
    for wanted in ({"cursor": "1_2"}, {"cursor": "snan_x"}, {"changed_after": "0"}):
        with pytest.raises(InvalidInput):
            page(state=State.SCHEDULED, **wanted)
    with pytest.raises(InvalidInput, match="look them up by id"):
        page(state=[State.SCHEDULED, State.QUEUED])

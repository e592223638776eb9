"""Erasure marks and providers' modes survive the loss of Redis."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.formats.recipients import hash_recipient
from notify.stores.archive.subject_purge import purge_expired_subjects
from notify.stores.limits import ProviderRef
from tests.maintenance.recovery.backed_up_site import site
from tests.support.archive.databases import on_sqlite
from tests.support.directory.erasing import NUMBER
from tests.support.directory.store_contents import everything

__all__ = ["site"]
pytestmark = pytest.mark.broker
KEY = hash_recipient("sms", NUMBER)


def set_mode(site, name, mode, seconds=None):
    account = ProviderRef(channel="sms", provider=name)
    site.limits.set_mode(account, mode, by="ada", until_seconds=seconds)


def modes(site):
    states = site.limits.states("sms", ["held", "timed", "released"])
    return {name: (each.mode, each.by, each.until) for name, each in states.items()}


@pytest.mark.promise
@pytest.mark.parametrize(
    ("archive_url", "emptied"), [("sqlite", False), ("postgresql", True)], indirect=["archive_url"]
)
def test_marks_and_modes_are_restored(site, emptied):
    site.shop.put("lovelace", sms=NUMBER)
    site.topics.change([("news", "lovelace", True)], by="shop")
    set_mode(site, "released", "disabled")
    site.archive()
    snapshot = {} if emptied else site.snapshot()
    site.shop.erase("lovelace")
    set_mode(site, "held", "disabled")
    set_mode(site, "timed", "draining", 600)
    set_mode(site, "released", "enabled")
    assert site.recover() == {}
    site.archive()
    before = modes(site), site.erasures.times([KEY])[KEY]
    site.restore_redis(snapshot)

    assert site.recover()["provider-mode:sms:held"] == "restore_fact"

    assert (modes(site), site.erasures.times([KEY])[KEY]) == before
    assert not site.ledger.restore.state().waiting
    assert round(site.redis.client.ttl(f"{site.prefix}:erased:{KEY}") / 86400) == 90
    assert "lovelace" not in everything(site)


@on_sqlite
def test_the_archiver_adopts_and_restores_what_an_earlier_release_has_written(site):
    set_mode(site, "released", "disabled")
    site.archive()
    client, at = site.redis.client, datetime.now(UTC).replace(microsecond=0)
    client.delete(f"{site.prefix}:a:sms:released:mode")
    client.hset(f"{site.prefix}:a:sms:held:mode", mapping={"mode": "disabled", "by": "bo"})
    client.set(f"{site.prefix}:erased:{KEY}", int(at.timestamp()) * 10**6, ex=600)
    before = modes(site)
    site.archive()
    site.restore_redis({})
    site.archive()
    assert (modes(site), site.erasures.times([KEY])) == (before, {KEY: at})


@on_sqlite
def test_only_a_mode_that_has_ended_is_purged(site):
    set_mode(site, "held", "disabled")
    set_mode(site, "timed", "disabled", 10 * 86400)
    set_mode(site, "released", "enabled")
    site.archive()
    times = (datetime.now(UTC) + timedelta(days=days) for days in (89, 91, 101, 9999))
    assert [purge_expired_subjects(site.database, at, lambda: False) for at in times] == [
        0,
        1,
        1,
        0,
    ]

"""Usage counts each message once, including those that an archiver of 0.7.0 has stored."""

import json

import pytest

from notify.stores import Stores
from tests.compat.upgrade.releases import logged_errors, release
from tests.support.deployment import sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.drill, pytest.mark.upgrade]


def test_what_an_old_archiver_stores_is_counted_once(deployment):
    site, old = deployment, release("5bfd6457")
    site.worker()

    def archive(*ids):
        site.send(*(sms(id=id, body="x" * 161) for id in ids))
        with Stores(site.settings) as stores:
            eventually(lambda: all(stores.records.get_many(ids).values()), "the records")

    def usage(messages):
        def counted():
            found = json.loads(site.run("usage", "--json").stdout)
            return sum(each["messages"] for each in found["rows"]) >= messages and found

        found = eventually(counted, "the sums")
        (row,) = found["rows"]
        return row["messages"], row["segments"], [each["cause"] for each in found["notes"]]

    archiver = old.start(site, "archiver")
    archive("old-1", "old-2")
    assert archiver.stop() == 0
    site.archiver()
    archive("new")
    assert usage(3)[:2] == (3, 4)
    assert "estimated" in usage(3)[2]
    assert logged_errors(site) == []

"""A recovery writes its ending only if no worker has changed the record since it was read."""

import pytest

from notify.core.lifecycle.record import State
from notify.stores.ledger.recovery import FinalState
from tests.support.archive.records import sent
from tests.support.redis.ledger_driver import ID, RETENTION

pytestmark = [pytest.mark.redis, pytest.mark.promise]


def as_lost(driver):
    record = sent(ID, state=State.FAILED, reason="lost")
    return FinalState(record=record, seen=driver.ledger.record(ID), kept=RETENTION)


@pytest.mark.parametrize("seen", ["absent", "waiting"])
def test_an_unchanged_record_is_ended(driver, seen):
    driver.arrange(seen, 1, 1)
    assert driver.ledger.end_recovered([as_lost(driver)]) == {ID}
    assert driver.ledger.record(ID).is_lost


@pytest.mark.parametrize("seen", ["absent", "waiting"])
@pytest.mark.parametrize("meanwhile", ["sending", "sent", "waiting", "dead"])
def test_a_workers_later_change_is_kept(driver, seen, meanwhile):
    driver.arrange(seen, 1, 1)
    ending = as_lost(driver)
    driver.arrange(meanwhile, 1, 2)
    written = driver.dump()
    assert driver.ledger.end_recovered([ending]) == set()
    assert driver.dump() == written

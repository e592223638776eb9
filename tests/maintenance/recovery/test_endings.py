"""The final state of a notification whose message is gone, as a table. No server is needed."""

from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from notify.core.lifecycle.record import State
from notify.core.time.times import EPOCH
from notify.maintenance.recovery.endings import _ended
from notify.maintenance.recovery.stranded import Stranded
from notify.stores.ledger.records import LedgerEntry, NextStep
from tests.support.archive.records import sent

pytestmark = pytest.mark.unit

NOW = datetime(2027, 3, 1, tzinfo=UTC)
LOST, UNKNOWN = ("failed", "lost"), ("unknown", "unknown_outcome")
UNANSWERED = {"generation": 1, "attempt": 1, "outcome": "unknown", "reason": "connection_lost"}


def entry(state, **more):
    return LedgerEntry(
        id="n-1", state=state, generation=1, attempt=3, content_hash="", changed_at=NOW, **more
    )


def dead(reason):
    return entry("dead", step=NextStep(do="dead", reason=reason))


def ended(entry=None, may_be_sent=False, intact=True, erased=False, wanted=True, **fields):
    record = sent(state=State.QUEUED, **fields)
    evidence = SimpleNamespace(now=NOW, knows_all_since=lambda id, since: intact)
    stranded = Stranded(record=record, entry=entry, may_be_sent=may_be_sent)
    return _ended(stranded, evidence, erased=erased, wanted=wanted)


CLAIMED = entry("sending", lease_until=NOW)
CASES = {
    "never claimed": ({}, LOST),
    "waiting for a retry": ({"entry": entry("waiting")}, LOST),
    "a claim that was given back": ({"entry": entry("sending", lease_until=EPOCH)}, LOST),
    "a run during its evaluation": ({"entry": CLAIMED, "channel": "person"}, LOST),
    "during a send": ({"entry": CLAIMED}, UNKNOWN),
    "an item whose digest may be sent": ({"may_be_sent": True, "channel": "person"}, UNKNOWN),
    "Redis has lost data": ({"intact": False}, UNKNOWN),
    "after an unanswered attempt": ({"attempts": (UNANSWERED,)}, UNKNOWN),
    "cancelled": ({"wanted": False}, ("cancelled", "cancelled")),
    "cancelled during a send": ({"entry": CLAIMED, "wanted": False}, UNKNOWN),
    "only the dead letter is lost": ({"entry": dead("expired")}, ("failed", "expired")),
    "lost before": ({"entry": dead("lost")}, LOST),
    "lost before, and Redis was restored": ({"entry": dead("lost"), "intact": False}, UNKNOWN),
}


@pytest.mark.parametrize(("given", "expected"), CASES.values(), ids=CASES)
@pytest.mark.essential
def test_only_a_notification_that_was_certainly_not_sent_is_lost(given, expected):
    record = ended(**given)
    assert (record.state, record.reason) == expected


def test_an_erased_persons_record_keeps_no_labels_and_no_attempts():
    record = ended(CLAIMED, erased=True, labels={"name": "Ada"}, attempts=(UNANSWERED,))
    assert (record.state, record.labels) == ("skipped", {})
    assert [each["reason"] for each in record.attempts] == ["erased"]


@pytest.mark.parametrize(("seen", "attempt"), [(None, 1), (CLAIMED, 3), (entry("waiting"), 4)])
def test_the_history_names_the_attempt_that_was_lost(seen, attempt):
    assert ended(seen).attempts[-1]["attempt"] == attempt

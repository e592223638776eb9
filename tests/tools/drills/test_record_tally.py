"""The accounts of records and receipts as tables: each kind of mistake fails a drill."""

from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

import pytest

from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import State
from notify.testing.sandbox import PostedReceipt
from notify_drills.plan import FaultKind
from notify_drills.receipts import take_receipt_tally
from notify_drills.tally import take_record_tally
from notify_drills.traffic import ReceiptCase
from tests.tools.drills.evidence import GOOD, fault

ALL_BUT_MAIL = [*((id, State.SENT) for id in ("text", "other", "hook")), ("gone", State.FAILED)]


@pytest.mark.parametrize(
    ("more", "wrong"),
    [
        ([("mail", State.SENT)], {}),
        ([], {"without a record": ["mail"]}),
        ([("mail", State.SENT)] * 2, {"with several records": ["mail"]}),
        ([("mail", State.WAITING)], {"with a wrong state": ["mail"]}),
        ([("mail", State.UNKNOWN)], {"with a wrong state": ["mail"]}),
        ([("mail", State.SENT), ("stranger", State.SENT)], {"with a wrong state": ["stranger"]}),
    ],
)
def test_each_notification_has_one_record_that_agrees(
    more: list[tuple[str, State]], wrong: dict[str, list[str]]
) -> None:
    assert take_record_tally(GOOD, ALL_BUT_MAIL + more).wrong == wrong


@pytest.mark.parametrize(
    ("kind", "at", "excused"),
    [
        (FaultKind.REDIS_KILL, 101.0, 1),
        (FaultKind.REDIS_KILL, 99.0, 0),
        (FaultKind.REDIS_KILL, 104.0, 0),
        (FaultKind.HOST_KILL, 100.0, 0),
        (FaultKind.ARCHIVER_KILL, 100.0, 0),
    ],
)
def test_only_the_last_moments_of_a_killed_redis_may_cost_a_record(
    kind: FaultKind, at: float, excused: int
) -> None:
    found = take_record_tally(replace(GOOD, faults=[fault(kind, at=at)]), ALL_BUT_MAIL)
    assert found.counts.get("records lost with Redis", 0) == excused
    assert bool(found.wrong) != excused


NOW = datetime(2027, 3, 1, tzinfo=UTC)
POSTED = PostedReceipt(
    id="n", recipient="+49170", status="delivered", code="", forged=False, at=1.0, answered=200
)
STORED = DeliveryReceipt(
    channel="sms", provider="texts", state=ReceiptState.DELIVERED, at=NOW, received_at=NOW
)
EVENT = {"id": "n", "state": "delivered", "sequence": 15}
SETTLED: dict[str, Any] = {
    "posted": [replace(POSTED, answered=None), replace(POSTED, answered=503), POSTED],
    "stored": {"n": [STORED]},
    "states": {"n": State.DELIVERED},
    "callbacks": [EVENT],
    "suppressed": (),
    "open_letters": (),
}


@pytest.mark.parametrize(
    ("changes", "wrong"),
    [
        ({}, ""),
        ({"callbacks": [EVENT, EVENT | {"state": "unknown", "sequence": 13}]}, ""),
        ({"callbacks": [EVENT, EVENT | {"state": "unknown", "sequence": 16}]}, "callbacks"),
        ({"callbacks": [EVENT, EVENT]}, "callbacks"),
        ({"callbacks": []}, "callbacks"),
        ({"posted": [replace(POSTED, answered=403)]}, "receipt"),
        ({"stored": {}}, "receipts"),
        ({"stored": {"n": [STORED, STORED]}}, "receipts"),
        ({"states": {"n": State.UNKNOWN}}, "state"),
        ({"suppressed": ["n"]}, "suppression"),
        ({"open_letters": ["n"]}, "letter"),
    ],
)
def test_an_unknown_text_is_settled_in_every_respect(changes: dict[str, Any], wrong: str) -> None:
    cases = {"n": ReceiptCase("delivered", State.DELIVERED, cut=True)}
    found = take_receipt_tally(cases, **SETTLED | changes)
    assert [what.split()[-1] for what in found.wrong] == wrong.split()

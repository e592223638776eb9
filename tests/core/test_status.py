"""The state of a notification, and whether it may have arrived, for each kind of evidence."""

from datetime import UTC, datetime, timedelta

import pytest

from notify.core.lifecycle.receipts import AppliedReceipt, DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import State
from notify.core.lifecycle.status import (
    Ending,
    Progress,
    StatusEvidence,
    derive_state,
    may_have_arrived,
)
from notify.stores.archive.ids import RecordState

NOW = datetime(2027, 3, 1, tzinfo=UTC)
EARLIER = NOW - timedelta(days=30)


def attempt(outcome, generation=1, provider="a"):
    return {"generation": generation, "outcome": outcome, "provider": provider}


def ledger(state, reason="", attempts=(), generation=1):
    return Progress(
        state=State(state),
        generation=generation,
        first_queued=NOW,
        reason=reason,
        attempts=attempts,
    )


def record(state, generation=1, at=NOW):
    return RecordState(generation, State(state), at, at)


def letter(reason, attempts=(), generation=1):
    return Ending(generation=generation, reason=reason, attempts=attempts)


def receipts(state, generation=1, provider="a"):
    receipt = DeliveryReceipt(
        channel="sms", provider=provider, id="x", state=ReceiptState(state), at=NOW, received_at=NOW
    )
    return [AppliedReceipt(receipt=receipt, generation=generation, conflict=False)]


NO_RESPONSE = [attempt("unknown"), attempt("temporary")]
TWO_PROVIDERS = [attempt("unknown"), attempt("unknown", provider="b")]
REPLAYED = [attempt("unknown"), attempt("permanent", generation=2)]

CASES = {
    "nothing is known": ({}, None, False),
    "only a cancellation is known": ({"cancelled": True}, None, False),
    "scheduled": ({"scheduled": "paused"}, "scheduled", False),
    "scheduled and missed": ({"scheduled": "missed"}, "failed", False),
    "scheduled and cancelled": ({"scheduled": "scheduled", "cancelled": True}, "cancelled", False),
    "accepted": ({"accepted": True}, "queued", False),
    "a cancellation is too late for a send": (
        {"ledger": ledger("sending"), "cancelled": True},
        "sending",
        True,
    ),
    "waiting": ({"ledger": ledger("waiting"), "record": record("waiting")}, "waiting", False),
    "cancelled after an attempt without a response": (
        {"ledger": ledger("waiting", attempts=NO_RESPONSE), "cancelled": True},
        "cancelled",
        True,
    ),
    "sent, while the archive lags": (
        {"ledger": ledger("sent"), "record": record("waiting")},
        "sent",
        True,
    ),
    "sent, and a copy was dead-lettered": (
        {"ledger": ledger("sent"), "record": record("failed")},
        "sent",
        True,
    ),
    "delivered": ({"ledger": ledger("sent"), "record": record("delivered")}, "delivered", True),
    "bounced": ({"ledger": ledger("sent"), "record": record("undelivered")}, "undelivered", False),
    "the ledger has forgotten it": ({"record": record("sent")}, "sent", True),
    "refused": ({"ledger": ledger("failed", "refused", [attempt("permanent")])}, "failed", False),
    "cancelled": ({"ledger": ledger("failed", "cancelled")}, "cancelled", False),
    "retries ran out after no response, in the ledger": (
        {"ledger": ledger("failed", "retries_exhausted", NO_RESPONSE)},
        "unknown",
        True,
    ),
    "retries ran out after no response, in the letter": (
        {"letter": letter("retries_exhausted", NO_RESPONSE)},
        "unknown",
        True,
    ),
    "expired after no response": ({"letter": letter("expired", NO_RESPONSE)}, "unknown", True),
    "only the record knows of the attempt": (
        {"record": record("unknown"), "letter": letter("delivery_limit")},
        "unknown",
        True,
    ),
    "RabbitMQ dead-lettered its retry": (
        {"ledger": ledger("waiting"), "record": record("failed"), "letter": letter("unroutable")},
        "failed",
        False,
    ),
    "RabbitMQ dead-lettered its retry after no response": (
        {"ledger": ledger("waiting", attempts=NO_RESPONSE), "record": record("failed")},
        "unknown",
        True,
    ),
    "its worker never came back": (
        {"ledger": ledger("sending"), "record": record("failed")},
        "unknown",
        True,
    ),
    "poison": ({"record": record("failed"), "letter": letter("poison")}, "unknown", True),
    "a receipt denies the attempt": (
        {
            "ledger": ledger("failed", "unknown_outcome", NO_RESPONSE),
            "record": record("undelivered"),
            "receipts": receipts("undelivered"),
        },
        "undelivered",
        False,
    ),
    "only one of two providers denies it": (
        {
            "letter": letter("retries_exhausted", TWO_PROVIDERS),
            "record": record("undelivered"),
            "receipts": receipts("undelivered", provider="b"),
        },
        "undelivered",
        True,
    ),
    "replayed": (
        {"ledger": ledger("queued", generation=2), "record": record("failed")},
        "queued",
        False,
    ),
    "a replay accepted the earlier risk": (
        {"ledger": ledger("failed", "refused", REPLAYED, generation=2)},
        "failed",
        False,
    ),
    "a cancellation does not": (
        {"ledger": ledger("failed", "cancelled", REPLAYED, generation=2)},
        "cancelled",
        True,
    ),
    "an earlier generation arrived after all": (
        {"record": record("failed", generation=2), "receipts": receipts("delivered")},
        "failed",
        True,
    ),
    "a replay opened the next generation and stopped": (
        {"ledger": ledger("queued", generation=2), "letter": letter("expired", NO_RESPONSE)},
        "queued",
        True,
    ),
    "the id was used before": (
        {"ledger": ledger("waiting"), "record": record("failed", at=EARLIER)},
        "waiting",
        False,
    ),
    "malformed attempts": (
        {"letter": letter("invalid", [{}, {"outcome": [], "generation": {}}])},
        "failed",
        False,
    ),
}


@pytest.mark.parametrize(("known", "state", "arrived"), CASES.values(), ids=CASES)
def test_state_and_risk_of_a_second_copy(known, state, arrived):
    evidence = StatusEvidence(**known)
    assert (derive_state(evidence), may_have_arrived(evidence)) == (state, arrived)

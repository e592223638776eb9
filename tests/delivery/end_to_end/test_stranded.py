"""Messages that reached the archive while the ledger still waited for them."""

from datetime import UTC, datetime

import pytest

from notify.core.deadletter import from_envelope
from notify.core.message import Envelope
from notify.core.outcomes import Reason
from notify.stores.ledger import Claimed, ClaimTerms, HistoryEntry, NextStep
from tests.support.deployment import Deployment, sms
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def envelope() -> Envelope:
    return Envelope(notification=sms(), first_queued=datetime.now(UTC))


def claim(deployment: Deployment, one: Envelope, lease: float) -> Claimed:
    claimed = deployment.ledger.claim(
        one, "gone", ClaimTerms(lease=lease, retention=1000), provider="texts"
    )
    assert isinstance(claimed, Claimed)
    return claimed


def replay_delivers(deployment: Deployment, one: Envelope, reason: Reason) -> None:
    id = one.notification.id
    deployment.store.add([from_envelope(one, reason, "", (), datetime.now(UTC))])
    replayed = deployment.cli("dead", "replay", id, "--unknown", "--yes")
    assert replayed.returncode == 0, replayed.stdout + replayed.stderr
    deployment.worker()
    record = deployment.until_sent(id)
    assert (record.generation, record.attempt) == (2, 1)


def test_a_retry_whose_queue_was_gone_is_replayed(deployment: Deployment) -> None:
    one = envelope()
    claimed = claim(deployment, one, 30)
    failed = HistoryEntry(
        generation=1, attempt=1, at=one.first_queued.isoformat(), provider="texts", outcome="t"
    )
    deployment.ledger.record_next_step(
        one.notification.id,
        claimed,
        attempt=failed,
        step=NextStep(do="delay", seconds=1),
        retention=1000,
    )
    deployment.ledger.mark_published(one.notification.id, 1, 1)
    replay_delivers(deployment, one.evolve(attempt=2), Reason.UNROUTABLE)


def test_what_killed_its_process_in_mid_send_is_replayed(deployment: Deployment) -> None:
    one = envelope()
    claim(deployment, one, 1)

    def over() -> bool:
        record = deployment.ledger.record(one.notification.id)
        assert record is not None
        assert record.lease_until
        return record.lease_until < deployment.ledger.now()

    eventually(over, "the end of the lease")
    replay_delivers(deployment, one, Reason.POISON)

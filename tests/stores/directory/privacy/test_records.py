"""Erasing reaches what was sent, wherever its record is at that moment."""

from contextlib import closing
from datetime import UTC, datetime

import pytest

from notify.archiver.mover import move_batch
from notify.config import Settings
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.operations.privacy.personal_data import PersonalData
from notify.operations.privacy.subject import parse_person
from notify.stores import Stores
from notify.stores.archive import DeadLetterStore, RecordFilter, RecordStore
from notify.stores.archive.copying import count_rows
from notify.stores.ledger import Ledger
from notify.stores.ledger.stream import RecordStream
from tests.stores.directory.privacy.values import NUMBER
from tests.support.archive.dead_letters import dead, record_sent, sms

pytestmark = pytest.mark.redis

OTHER = "+4917099999999"


def test_records_are_shown_and_erased(
    settings: Settings, store: DeadLetterStore, ledger: Ledger, data: PersonalData
) -> None:
    with (
        closing(Stores(settings).redis) as redis,
        closing(RecordStore(settings.archive.url)) as records,
    ):
        stream = RecordStream(redis, prefix=settings.redis.prefix)
        store.add([dead("dead")])
        record_sent(ledger, sms("moved"))
        record_sent(ledger, sms(f"about-{NUMBER[1:]}", recipient=OTHER))
        move_batch(stream, store)
        record_sent(ledger, sms("waits"))
        record_sent(ledger, sms("other", recipient=OTHER, labels={"about": NUMBER, "team": "a"}))
        now = datetime.now(UTC)
        records.add_receipts(
            DeliveryReceipt(
                id=id,
                channel="sms",
                provider="texts",
                state=ReceiptState.DELIVERED,
                at=now,
                received_at=now,
            )
            for id in ("moved", "waits")
        )

        report = data.find(parse_person(NUMBER))
        assert [each["id"] for each in data.export(report)["receipts"]] == ["moved"]
        assert [each["id"] for each in data.export(report)["records"]] == ["dead", "moved", "waits"]
        assert data.erase(report, actor="ann").counts["notifications"] == 3
        move_batch(stream, store)
        store.add([dead("dead")])

        assert count_rows(store)["receipts"] == 0
        (left,) = records.find(RecordFilter()).records
        assert (left.id, left.labels) == ("other", {"about": "[erased]", "team": "a"})
        assert records.find(RecordFilter(labels={"team": "a"})).records == [left]
        assert records.find(RecordFilter(labels={"about": NUMBER})).records == []
        known = filter(None, map(ledger.record, ("moved", "waits", "other")))
        assert [each.provider_id for each in known] == ["", "", "SM1"]

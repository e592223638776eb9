"""Receipts and callbacks in SQLite and PostgreSQL: any order, several writers, servers away."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import timedelta
from functools import partial
from itertools import permutations
from pathlib import Path
from unittest.mock import patch
from uuid import uuid4

import pytest

from notify.archiver.settling import ReceiptArchive
from notify.core.directory.replies import Reply
from notify.errors import LedgerUnavailable, StoreUnavailable
from notify.runtime.telemetry.metrics import ArchiverMetrics
from notify.stores.archive import DeadLetterStore, RecordStore
from notify.stores.archive.copying import copy_archive, count_rows
from notify.stores.directory.suppressions import SuppressionList
from notify.stores.ledger import Ledger
from notify.stores.redis.connection import SharedRedis
from tests.providers.receipts.records import records
from tests.support.archive.dead_letters import NOW
from tests.support.archive.records import ADA, DAY, sent
from tests.support.providers.receipt_values import receipt, unknown

pytestmark = pytest.mark.essential

__all__ = ["records"]


def without_redis(records: RecordStore, metrics: ArchiverMetrics) -> ReceiptArchive:
    away = SharedRedis("redis://127.0.0.1:1", 1)
    return ReceiptArchive(records, Ledger(away), SuppressionList(away), metrics)


def states(records: RecordStore, id: str = "n-1") -> list[str]:
    return [each.state for each in records.get(id)]


def test_early_late_and_doubled_receipts_end_alike(records: RecordStore) -> None:
    for number, order in enumerate(permutations(range(3))):
        id = f"n-{number}"
        steps: list[Callable[[], int]] = [
            partial(records.add, [sent(id, callback="shop")]),
            partial(records.add_receipts, [receipt("pending", 5, id=id)] * 2),
            partial(records.add_receipts, [receipt(id=None, provider_id=f"p-{id}")]),
        ]
        assert [steps[n]() for n in order * 2] == [1, 1, 1, 0, 0, 0]
        records.add_receipts([receipt("undelivered", 20, id=id, code="\0\ud800" * 300)])
        assert states(records, id) == ["delivered"]
        shown = [(each.receipt.state.value, each.conflict) for each in records.receipts([id])[id]]
        assert shown == [("pending", False), ("delivered", False), ("undelivered", True)]
        assert [each.state.value for each in records.callbacks(id)] == ["sent", "delivered"]
    records.purge(NOW + DAY)
    assert (count_rows(records)["receipts"], count_rows(records)["callbacks"]) == (0, 0)


def test_the_parts_of_an_sms_are_counted_across_transactions(records: RecordStore) -> None:
    records.add([sent(id, parts=2, callback="shop") for id in ("whole", "half")])
    for id, second in (("whole", "delivered"), ("half", "undelivered")):
        records.add_receipts([receipt(id=id, part="a")])
        assert states(records, id) == ["sent"]
        records.add_receipts([receipt(second, 20, id=id, part="b")])
        assert [each.state.value for each in records.callbacks(id)] == ["sent", second]
        assert [each.conflict for each in records.receipts([id])[id]] == [False, False]


def test_receipts_about_different_addresses_are_no_duplicates(records: RecordStore) -> None:
    records.add([sent()])
    assert records.add_receipts([receipt("pending", recipient_key=key) for key in "aba"]) == 2
    assert {each.receipt.recipient_key for each in records.receipts(["n-1"])["n-1"]} == {"a", "b"}


def test_an_unknown_status_is_stored_and_logged(
    records: RecordStore, caplog: pytest.LogCaptureFixture
) -> None:
    records.add([sent()])
    without_redis(records, ArchiverMetrics()).add([receipt("unlisted", code="teleported")])
    assert "receipt has an unknown status" in caplog.text
    (stored,) = records.receipts(["n-1"])["n-1"]
    assert (stored.receipt.state, stored.receipt.code) == ("unlisted", "teleported")
    assert states(records) == ["sent"]


def test_a_dead_letter_is_closed_whichever_archiver_is_first(
    records: RecordStore, archive_url: str
) -> None:
    ids = [f"n-{number}" for number in range(12)]
    with closing(DeadLetterStore(archive_url)) as store, ThreadPoolExecutor(3) as pool:
        records.add_receipts([receipt(id=ids[0])])
        store.add([unknown(ids[1])])
        for id in ids:
            work = [pool.submit(store.add, [unknown(id)])]
            work += [pool.submit(records.add_receipts, [receipt(id=id)]) for _ in range(2)]
            for each in work:
                each.result()
            assert states(records, id) == [row.state for row in store.get(id)] == ["delivered"]
            assert [each.state.value for each in records.callbacks(id)] == ["unknown", "delivered"]


def test_the_receipt_of_an_older_generation_leaves_the_newer_alone(records: RecordStore) -> None:
    records.add([sent(callback="shop"), sent(callback="shop", generation=2)])
    reported = records.callbacks("n-1")
    records.add_receipts([receipt("undelivered", generation=1)])
    assert states(records) == ["undelivered", "sent"]
    assert records.callbacks("n-1") == reported


def test_a_copy_of_the_archive_has_what_waits(records: RecordStore, tmp_path: Path) -> None:
    with closing(RecordStore(f"sqlite:///{tmp_path}/source")) as source:
        source.create()
        source.add([sent("other", callback="shop")])
        source.add_receipts([receipt()])
        copy_archive(source, records, lambda *_: None)
    records.add([sent(callback="shop")])
    assert states(records) == ["delivered"]
    assert count_rows(records)["callbacks"] == 3


def test_an_id_that_is_used_again_gets_its_own_receipts(records: RecordStore) -> None:
    records.add([sent()])
    records.add_receipts([receipt("undelivered"), receipt("delivered", 9 * 86400 + 5)])
    records.add([sent(day=9)])
    assert states(records) == ["delivered"]
    assert len(records.receipts(["n-1"])["n-1"]) == 1


def test_strays_are_counted_once_and_deleted_unless_their_record_comes(
    records: RecordStore,
) -> None:
    metrics = ArchiverMetrics()
    archive = without_redis(records, metrics)
    records.add([sent()])
    archive.add([receipt(provider="other"), receipt(id=None), receipt(id="slow"), None])
    counted = partial(metrics.registry.get_sample_value, "notify_receipts_unused_total")
    for minutes, strays in ((1, 0), (6, 3), (7, 3)):
        archive.sweep(NOW + timedelta(minutes=minutes))
        assert counted({"reason": "stray"}) == strays
    assert counted({"reason": "unreadable"}) == 1
    records.add([sent("slow")])
    archive.sweep(NOW + 8 * DAY)
    assert (states(records), states(records, "slow")) == (["sent"], ["delivered"])
    assert count_rows(records)["receipts"] == 1


def test_a_suppression_waits_for_redis_and_stays_lifted(
    records: RecordStore, redis_url: str
) -> None:
    opt_out, metrics = receipt("opted_out"), ArchiverMetrics()
    records.add([sent()])
    without_redis(records, metrics).add([opt_out])
    with pytest.raises(LedgerUnavailable):
        without_redis(records, metrics).carry_out()

    with closing(SharedRedis(redis_url, 10)) as redis:
        suppressions = SuppressionList(redis, prefix=uuid4().hex)
        archive = ReceiptArchive(records, Ledger(redis), suppressions, metrics)
        # It ends between the change in Redis and the note that this was made.
        crash = patch.object(records, "writing", side_effect=StoreUnavailable)
        with crash, pytest.raises(StoreUnavailable):
            archive.carry_out()
        found = suppressions.get("sms", ADA)
        assert found and (found.reason, found.source) == ("opted_out", "acme")
        assert suppressions.remove("sms", ADA)
        archive.add([opt_out, receipt("opted_out", code="again")])
        archive.carry_out()
        assert suppressions.get("sms", ADA) is None
    assert not without_redis(records, metrics).carry_out()


@pytest.mark.parametrize("is_reply", [True, False], ids=["reply", "receipt"])
def test_other_jobs_are_woken_after_an_opt_out_and_its_callback_are_stored(
    records: RecordStore, redis_url: str, is_reply: bool
) -> None:
    records.add([sent(callback="shop")])
    at, seen = NOW + DAY, []
    stop = Reply(
        channel="sms", provider="acme", sender=ADA, keyword="STOP", stop=True, at=at, identity="1"
    )
    with closing(SharedRedis(redis_url, 10)) as redis:
        suppressions = SuppressionList(redis, prefix=uuid4().hex)

        def look() -> None:
            seen.append((bool(suppressions.get("sms", ADA)), count_rows(records)["callbacks"]))

        metrics = ArchiverMetrics()
        archive = ReceiptArchive(records, Ledger(redis), suppressions, metrics, wake_jobs=look)
        archive.add([stop if is_reply else receipt("opted_out")])
        archive.carry_out()
    assert seen[-1] == (True, 2)  # the callbacks "sent" and "opted_out"


def test_a_shared_url_settles_the_provider_that_sent_in_any_order(records: RecordStore) -> None:
    records.sharing = lambda each: ["second"] if each.provider == "first" else []
    refused = {"provider": "first", "outcome": "temporary", "generation": 1}
    for number, order in enumerate(permutations(range(2))):
        id = f"n-{number}"
        event = receipt("undelivered", id=None, provider="first", provider_id=f"p-{id}")
        steps: list[Callable[[], int]] = [
            partial(records.add, [sent(id, provider="second", attempts=(refused,))]),
            partial(records.add_receipts, [event]),
        ]
        assert [steps[n]() for n in order * 2] == [1, 1, 0, 0]
        assert states(records, id) == ["undelivered"]
        assert [each.receipt.provider for each in records.receipts([id])[id]] == ["second"]


def test_receipts_that_name_another_providers_message_are_reported(
    records: RecordStore, caplog: pytest.LogCaptureFixture
) -> None:
    metrics = ArchiverMetrics()
    archive = without_redis(records, metrics)
    records.add([sent(provider="second")])
    named = [{"id": "n-1"}, {"id": None, "provider_id": "p-n-1"}, {"id": "unrelated"}]
    archive.add([receipt(provider="first", **each) for each in named])
    archive.sweep(NOW + timedelta(minutes=6))
    labels = {"channel": "sms", "provider": "first"}
    assert metrics.registry.get_sample_value("notify_misdirected_receipts_total", labels) == 2
    assert "receipts name another provider's messages" in caplog.text
    assert states(records) == ["sent"]

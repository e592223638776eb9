"""Usage counts each sent generation once, whoever writes or deletes its record, and when."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from itertools import permutations

import pytest
from sqlalchemy import event

from notify.archiver.retention import purge
from notify.config import ArchiveSettings
from notify.core.fields.segments import count, number_of_segments
from notify.core.labels import TENANT_LABEL
from notify.core.lifecycle.receipts import DeliveryReceipt, ReceiptState
from notify.core.lifecycle.record import State
from notify.core.storage.archive_meta import CHECKPOINT, LAST_RECORD
from notify.core.storage.partitions import partition_of
from notify.core.time.months import Month
from notify.core.time.times import EPOCH, instant
from notify.stores.archive import DeadLetterStore, PrivacyStore, RecordStore
from notify.stores.archive.meta import raise_meta, read_meta
from notify.stores.archive.records import usage
from notify.stores.archive.records.turns import write_in_turns
from notify.stores.archive.records.usage_gaps import Gap, read_gaps, record_gaps, record_restore
from notify.stores.archive.records.writing import save_records
from tests.support.archive.dead_letters import NOW, dead
from tests.support.archive.records import DAY, sent

WEEK, TODAY = 7 * 86400, NOW.replace(hour=0, minute=0, second=0, microsecond=0)


@pytest.fixture
def records(archive_url):
    with closing(RecordStore(archive_url)) as store:
        yield store


def catch_up(records, names=("shop",)):
    while usage.count_usage(records, names, read_meta(records)[LAST_RECORD]):
        pass


def sums(records, *columns):
    catch_up(records)
    with records.reading() as connection:
        found = usage.read_usage(connection, EPOCH, NOW + 999 * DAY, columns or ["channel"])
    return {"/".join(map(str, each.key)): each[1:] for each in found}


def receipt(id, state, provider="acme"):
    times = {"at": NOW + 2 * DAY, "received_at": NOW + 2 * DAY}
    return DeliveryReceipt(
        id=id, channel="sms", provider=provider, state=ReceiptState(state), **times
    )


def unsent(id, state=State.WAITING, **changes):
    return sent(id, state=state, sent_at=None, **changes)


def gaps(records):
    with records.reading() as connection:
        found = read_gaps(connection, EPOCH, NOW + 999 * DAY)
    return {cause: tuple((day - TODAY).days for day in span) for cause, span in found.items()}


def test_only_sent_messages_count_and_only_keys_are_applications(records):
    catch_up(records, ["revoked"])
    records.add(
        [
            sent("shop:1", segments=3, country="+49", labels={TENANT_LABEL: "acme"}),
            sent("shop:2", segments=1, parts=2, country="+49", labels={TENANT_LABEL: "acme"}),
            sent("revoked:1", channel="email", labels={"note": TENANT_LABEL}),
            sent("ann:1"),
            sent("status:1", channel="webhook"),
            unsent("shop:run", State.ROUTED, channel="person"),
            *(unsent(f"shop:{e}", e) for e in (State.WAITING, State.UNKNOWN, State.SKIPPED)),
        ]
    )
    assert sums(records, "application", "tenant", "channel", "provider", "country") == {
        "shop/acme/sms/acme/+49": (2, 5, 0),
        "revoked//email/acme/": (1, 0, 0),
        "//sms/acme/": (1, 1, 1),
    }


def test_order_repeats_and_the_moment_of_counting_make_no_difference(records):
    steps = {
        "waits": lambda id: records.add([unsent(id)]),
        "sent": lambda id: records.add([sent(id, segments=2)]),
        "receipt": lambda id: records.add_receipts([receipt(id, "delivered")], writers=2),
        "counted": lambda id: catch_up(records),
    }
    for number, order in enumerate(permutations(steps), 1):
        for name in order * 2:
            steps[name](f"n{number}")
        assert sums(records) == {"sms": (number, 2 * number, 0)}, order
    with records.reading() as connection:
        assert connection.exec_driver_sql("SELECT count(*) FROM usage_unsent").scalar() == 0


def test_a_whatsapp_message_counts_once_also_after_a_late_delivery(records):
    records.add([sent("n", channel="whatsapp")])
    for state in ("undelivered", "delivered"):
        records.add_receipts([replace(receipt("n", state), channel="whatsapp")])
        catch_up(records)
        assert (records.get("n")[0].state, sums(records)) == (state, {"whatsapp": (1, 0, 0)})


def test_a_replay_and_a_later_use_of_the_id_count_on_their_own_days(records):
    records.add([sent("n", state=State.UNDELIVERED)])
    catch_up(records)
    records.add([sent("n", day=1, generation=2)])
    catch_up(records)
    records.add([sent("n", day=20), sent("n", day=1, generation=2)])
    days = {(instant(at) - TODAY).days: each[0] for at, each in sums(records, "at").items()}
    assert days == {0: 1, 1: 1, 20: 1}


def test_a_dead_letter_that_arrived_after_all_counts_with_its_segments(records):
    attempt = {"generation": 1, "attempt": 1, "provider": "acme", "outcome": "unknown"}
    letter = dead("n", reason="unknown_outcome", attempts=(attempt,))
    content = {**letter.notification, "body": "я" * 71}
    DeadLetterStore(records).add([dead("n", attempts=(attempt,), notification=content)])
    assert sums(records) == {}
    records.add_receipts([receipt("n", "delivered")])
    assert sums(records, "country") == {"+49": (1, 2, 0)}


@pytest.mark.parametrize("counted", ["never", "while waiting", "when sent"])
def test_what_is_erased_or_purged_counts_once(records, counted):
    records.add([unsent("shop:erased"), unsent("shop:old"), unsent("shop:unsent")])
    usage.count_usage(records, ["shop"], 0)
    if counted == "while waiting":
        catch_up(records)
    records.add([erased := sent("shop:erased"), sent("shop:old")])
    if counted == "when sent":
        catch_up(records)
    assert PrivacyStore(records).erase_records([erased.recipient_key], [erased.id]) == 1
    assert records.purge(NOW + DAY, writers=2) == 2
    assert sums(records, "application") == {"shop": (2, 2, 2)}


def test_a_crash_counts_nothing_and_rivals_count_once(records, monkeypatch):
    monkeypatch.setattr(usage, "_PAGE", 7)
    records.add(unsent(f"n{n}") for n in range(30))
    catch_up(records)
    raise_meta(records, {LAST_RECORD: 10**15})  # as after a restore
    records.add(sent(f"n{n}", segments=1) for n in range(100))

    def crash(connection):
        raise SystemExit

    event.listen(records._engine, "commit", crash)
    with pytest.raises(SystemExit):
        catch_up(records)
    event.remove(records._engine, "commit", crash)
    with ThreadPoolExecutor() as pool:
        work = [pool.submit(catch_up, records) for _ in range(3)]
        work.append(pool.submit(records.purge, NOW + DAY))
    assert [each.result() for each in work][-1] == 100
    assert sums(records) == {"sms": (100, 100, 0)}


def test_divided_writers_commit_nothing_behind_the_cursor(records):
    if records.dialect != "postgresql":
        pytest.skip("only PostgreSQL divides its writers")

    def add_in_turns(new):
        def save(connection, partitions):
            own = [each for each in new if partition_of(each.id) in partitions]
            return save_records(connection, own, records.subscriptions)

        list(write_in_turns(records, {partition_of(each.id) for each in new}, 3, save))

    def write(name):
        for page in range(2):
            ids = [f"{name}-{page}-{n}" for n in range(20)]
            add_in_turns([unsent(id) for id in ids[:10]])
            add_in_turns([sent(id, segments=2) for id in ids])
            records.add_receipts([receipt(id, "delivered") for id in ids], writers=3)

    def follow():
        while not all(each.done() for each in writers):
            catch_up(records)
            time.sleep(0.01)

    with ThreadPoolExecutor(5) as pool:
        writers = [pool.submit(write, name) for name in "abc"]
        for each in (*writers, pool.submit(follow), pool.submit(follow)):
            each.result()
    assert sums(records) == {"sms": (120, 240, 0)}


def test_a_change_after_a_restore_does_not_hide_the_recovered_messages(records):
    records.add([sent("kept"), unsent("waited", day=1)])
    raise_meta(records, {CHECKPOINT: read_meta(records)[LAST_RECORD]})
    record_restore(records, NOW + 4 * DAY)
    waited = sent("waited", day=3, created_at=NOW + DAY)
    records.add([waited, sent("later", day=2, channel="", recipient_key="")])
    record_restore(records, NOW + 4 * DAY)
    assert sums(records) == {"sms": (2, 2, 2), "": (1, 0, 0)}


def test_after_a_restore_the_ledger_adds_only_what_followed_the_backup(records):
    records.add([sent("erased"), sent("kept", day=1)])
    raise_meta(records, {CHECKPOINT: read_meta(records)[LAST_RECORD]})
    PrivacyStore(records).erase_records([sent().recipient_key], ["erased"])
    record_restore(records, NOW + 3 * DAY)
    bare = {"channel": "", "recipient_key": ""}
    records.add([sent("erased", **bare), sent("later", day=2, **bare)])
    assert sums(records) == {"sms": (2, 2, 2), "": (1, 0, 0)}
    assert gaps(records) == {Gap.RESTORED: (1, 3)}


def test_gaps_have_their_days(records):
    records.add([sent()])
    for day in 0, 6:
        record_gaps(records, NOW + day * DAY, WEEK, 0)
    assert gaps(records) == {}
    record_gaps(records, NOW + 8 * DAY, WEEK, 5)
    for day, dropped in (9, None), (10, 5), (11, 0):  # A shard is down, and then Redis is new.
        record_gaps(records, NOW + day * DAY, WEEK, dropped)
    record_gaps(records, NOW + 12 * DAY, 0, 0)
    record_gaps(records, NOW + 30 * DAY, WEEK, 0)
    catch_up(records)
    record_gaps(records, NOW + 60 * DAY, WEEK, 0)
    assert gaps(records) == {Gap.DROPPED: (6, 8), Gap.NOT_KEPT: (11, 12), Gap.EXPIRED: (12, 23)}


def test_an_upgrade_counts_the_records_that_are_left_and_says_so(records):
    records.add([sent()])
    with records.writing() as connection:
        connection.exec_driver_sql("ALTER TABLE notifications DROP COLUMN segments")
    records.create()
    record_gaps(records, NOW, WEEK, 9)
    assert sums(records) == {"sms": (1, 1, 1)}
    assert gaps(records) == {Gap.EXPIRED: (-441, -7)}


def test_thirteen_whole_months_are_kept(records):
    records.add([sent()])
    ends = Month.of(NOW).plus(14).start
    for now, kept in (ends - timedelta(seconds=1), {"sms": (1, 1, 1)}), (ends, {}):
        purge(DeadLetterStore(records), ArchiveSettings(), now, lambda: False)
        assert sums(records) == kept


@pytest.mark.parametrize("character", ["a", "{", "`", "é", "я", "😀"])
def test_the_quick_count_of_segments_is_right(character):
    for text in (character * length for length in (0, 1, 35, 36, 70, 71, 81, 160, 161)):
        assert number_of_segments(text) == count(text).segments

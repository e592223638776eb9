"""The results that the archiver stores on the records of runs."""

from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.deadletter import DeadLetter
from notify.core.lifecycle.record import NotificationRecord, Result, State
from notify.stores.archive import DeadLetterStore, RecordFilter, RecordStore
from notify.stores.archive.migrations import additions
from notify.stores.archive.records import results
from notify.stores.archive.records.broadcast_results import (
    count_causes,
    count_results,
    runs_with_result,
)
from notify.stores.archive.records.descendants import open_concerns
from notify.stores.archive.records.writing import delete_records

pytestmark = pytest.mark.essential

NOW, DAY = datetime.now(UTC), 86400
OF_NEWS = {"notify.broadcast": "news"}


@pytest.fixture
def records(archive_url, monkeypatch):
    monkeypatch.setattr(results, "_PAGE", 2)
    with closing(RecordStore(archive_url)) as store:
        store.create()
        yield store


def run(id, *events, state="routed", at=NOW, labels=OF_NEWS, **more):
    """By default, a run that has sent an SMS."""
    same = {"outcome": "event", "at": at.isoformat()}
    return NotificationRecord(
        **{"channel": "person", "generation": 1, **more},
        id=id,
        state=State(state),
        priority="normal",
        recipient="a***",
        recipient_key="a",
        created_at=at,
        changed_at=at,
        labels=labels,
        attempts=tuple(same | each for each in events or [sent(id)]),
    )


def sent(id, channel="sms"):
    return {"reason": "message", "code": f"{id}:{channel}", "channel": channel, "step": 0}


def message(id, state, channel="sms", **more):
    labels = OF_NEWS | {"notify.run": id}
    return replace(
        run(f"{id}:{channel}", state=state, channel=channel, labels=labels, **more), attempts=()
    )


def judged(records, *written):
    """Adds the records, lets the archiver catch up, and returns the result of each run."""
    records.add(written)
    while results.update_results(records, DAY):
        pass
    return {e.id: e.result for e in records.find(RecordFilter(channel="person")).records}


def changes(records, after="0"):
    return records.find(RecordFilter(changed_after=after))


def test_a_result_follows_its_messages_and_is_a_change_itself(records):
    assert judged(records, run("a")) == {"a": "pending"}
    assert judged(records, message("a", "failed", reason="refused")) == {"a": "missed"}
    assert count_causes(records, "news", Result.MISSED) == {"refused": 1}
    assert (
        runs_with_result(records, "news", Result.MISSED, cause="refused", limit=1)[0][0].id == "a"
    )
    judged(records)
    assert [each.id for each in open_concerns(records, "news", DAY, limit=9)[0]] == ["a:sms"]

    records.add([message("a", "sent", generation=2)])
    cursor = changes(records).next
    assert open_concerns(records, "news", DAY, limit=9)[0] == []
    assert judged(records) == {"a": "reached"}
    page = changes(records, cursor)
    assert [(each.id, each.result) for each in page.records] == [("a", "reached")]
    judged(records)
    assert changes(records, page.next).records == []
    assert count_results(records, "news") == {"reached": 1}


def test_each_ending_of_a_message_has_its_result(records):
    endings = {
        ("waiting", None, None): "pending",
        ("unknown", "unknown_outcome", None): "unknown",
        ("cancelled", "cancelled", None): "not_wanted",
        ("skipped", "erased", None): "not_wanted",
        ("skipped", "not_on_allowlist", None): "not_wanted",
        ("skipped", "left_topic", None): "not_wanted",
        ("skipped", "tenant_deleted", None): "not_wanted",
        ("failed", "suppressed", "opted_out"): "not_wanted",
        ("failed", "suppressed", None): "missed",
        ("failed", "capped", "flood"): "missed",
        ("skipped", "expired", None): "missed",
        ("skipped", "already_read", None): "reached",
    }
    for n, (state, reason, code) in enumerate(endings):
        records.add([message(f"r{n}", state, reason=reason, code=code), run(f"r{n}")])
    assert judged(records) == {f"r{n}": each for n, each in enumerate(endings.values())}


def test_an_item_is_judged_by_the_messages_that_carried_it(records):
    items = [run(id, {"reason": "digest", "code": "d"}) for id in ("kept", "read", "cancelled")]
    assert {*judged(records, *items).values()} == {"pending"}
    left_out = (
        {"reason": "note", "cause": "items_read", "code": "read"},
        {"reason": "note", "cause": "items_unwanted", "code": "cancelled"},
    )
    digest = run("d", sent("d"), *left_out, sent("d", "email"), labels={"notify.digest": "true"})
    others = {"d": None, "read": "reached", "cancelled": "not_wanted"}
    assert judged(records, digest, message("d", "undelivered")) == others | {"kept": "pending"}
    assert judged(records, message("d", "sent", "email")) == others | {"kept": "reached"}
    assert judged(records, message("d", "undelivered", "email")) == others | {"kept": "missed"}


def test_a_missing_record_never_makes_a_run_missed(records):
    old = NOW - timedelta(days=2)
    runs = [run(id, sent(id), sent(id, "email"), at=old) for id in "ab"]
    assert judged(records, *runs, message("a", "sent", "email")) == {"a": "reached", "b": None}
    with records.writing() as connection:
        delete_records(connection, ["a:email"])
    assert judged(records, *(message(id, "undelivered") for id in "ab")) == {
        "a": "reached",
        "b": None,
    }


def test_an_unrelated_notification_with_the_id_of_a_message_reaches_nobody(records):
    assert judged(records, replace(message("a", "sent"), labels={}), run("a")) == {"a": "pending"}
    conflict = DeadLetter(id="a:sms", reason="conflict", dead_at=NOW, labels={"notify.run": "a"})
    DeadLetterStore(records).add([conflict])
    assert judged(records) == {"a": "missed"}


def test_records_from_before_the_upgrade_get_results_without_a_change(records):
    records.add(each for id in "abc" for each in (run(id), message(id, "sent")))
    with records.writing() as connection:
        connection.exec_driver_sql("DROP INDEX notifications_result")
        connection.exec_driver_sql("DROP INDEX notifications_result_broadcast")
        connection.exec_driver_sql("ALTER TABLE notifications DROP COLUMN result")
        additions.add_missing(connection)
    cursor = changes(records).next
    assert judged(records) == dict.fromkeys("abc", "reached")
    assert changes(records, cursor).records == []

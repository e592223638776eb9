"""The outbox of the callbacks about results, on both databases."""

import json
from contextlib import closing
from datetime import UTC, datetime, timedelta

from sqlalchemy import update

from notify.core.lifecycle.record import State
from notify.maintenance.upgrade.leftovers import delete_orphans
from notify.stores.archive.callbacks import (
    finish_callbacks,
    oldest_waiting_callbacks,
    published_callbacks,
    requeue_callbacks,
    waiting_callbacks,
)
from notify.stores.archive.records import RecordStore
from notify.stores.archive.records.counter import advance_counter
from notify.stores.archive.records.results import update_results
from notify.stores.archive.schema import NOTIFICATIONS, RESULT_CALLBACKS
from tests.support.archive.records import sent


def test_a_result_is_reported_once_and_its_event_is_kept_as_long_as_its_record(archive_url):
    now = datetime.now(UTC) - timedelta(minutes=1)
    times = {"created_at": now, "changed_at": now}
    made = {"outcome": "event", "reason": "message", "detail": "sms", "code": "run:sms"}
    run = sent(
        "run", state=State.ROUTED, channel="person", callback="shop", attempts=(made,), **times
    )
    with closing(RecordStore(archive_url)) as records:
        records.create()
        records.add([run, sent("run:sms", labels={"notify.run": "run"}, **times)])
        update_results(records, 3600)
        with records.writing() as connection:  # as when an earlier release writes the record again
            connection.execute(update(NOTIFICATIONS).values(result=None))
        records.add([sent("run:sms", labels={"notify.run": "run"}, generation=2, **times)])
        update_results(records, 3600)
        assert records.get("run")[0].result == "reached"
        delete_orphans(records)
        (row,) = waiting_callbacks(records, ["shop"], 10, RESULT_CALLBACKS)
        assert [each.state for each in waiting_callbacks(records, ["shop"], 10)] == ["routed"]

        finish_callbacks(records, published=[row.seq], dropped=[], now=now, outbox=RESULT_CALLBACKS)
        assert not oldest_waiting_callbacks(records, RESULT_CALLBACKS)
        (page,) = published_callbacks(records, RESULT_CALLBACKS)
        requeue_callbacks(records, RESULT_CALLBACKS, [seq for seq, *_ in page.values()])
        assert [*oldest_waiting_callbacks(records, RESULT_CALLBACKS)] == ["shop"]

        list(advance_counter(records, 0, None))  # as after a restore
        bounced = {"state": State.UNDELIVERED, "generation": 2, **times}
        records.add([sent("run:sms", labels={"notify.run": "run"}, **bounced)])
        update_results(records, 3600)
        rows = waiting_callbacks(records, ["shop"], 10, RESULT_CALLBACKS)
        reached, missed = (json.loads(each.webhook)["data"]["data"] for each in rows)
        assert reached["result_sequence"] < missed["result_sequence"] < 2**53

        records.purge(now + timedelta(days=1))
        assert records.callbacks("run") == []

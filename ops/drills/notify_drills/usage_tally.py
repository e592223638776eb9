"""Compares the sums of usage with the records, from which they were counted during the faults."""

from collections import Counter
from datetime import UTC, datetime, timedelta

from notify.core.channels import has_segments
from notify.core.kinds import Kind
from notify.core.lifecycle.status import SENT_STATES
from notify.core.storage.archive_meta import LAST_RECORD
from notify.core.time.times import EPOCH
from notify.stores.archive import RecordStore
from notify.stores.archive.meta import read_meta
from notify.stores.archive.records.usage import count_usage, read_usage
from notify_drills.settling import changed_records
from notify_drills.tally import RecordTally


def take_usage_tally(store: RecordStore) -> RecordTally:
    """First counts the last seconds, which the stopped archivers have left."""
    while count_usage(store, (), read_meta(store)[LAST_RECORD]):
        pass
    recorded: Counter[str] = Counter()
    counted: Counter[str] = Counter()
    ids = {each.id for each in changed_records(store, None, "0")[0]}
    for generations in store.get_many(ids).values():
        for each in generations:
            if each.state in SENT_STATES and each.kind is not Kind.CALLBACK:
                name = f"{each.channel} {each.provider or ''}"
                recorded[f"{name} messages"] += 1
                if has_segments(each.channel):
                    recorded[f"{name} segments"] += each.parts or each.segments or 1
    with store.reading() as connection:
        until = datetime.now(UTC) + timedelta(days=1)
        sums = read_usage(connection, EPOCH, until, ["channel", "provider"])
    for row in sums:
        name = " ".join(row.key)
        counted.update({f"{name} messages": row.messages, f"{name} segments": row.segments})
    differing = [
        f"{name}: {counted[name]} instead of {recorded[name]}"
        for name in {*recorded, *counted}
        if counted[name] != recorded[name]
    ]
    return RecordTally(
        counts={"counted as usage": sum(row.messages for row in sums)},
        wrong={"sums of usage that differ from the records": differing} if differing else {},
    )

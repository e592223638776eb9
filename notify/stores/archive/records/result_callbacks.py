"""Fills the outbox of the callbacks that report whether a run has reached its person."""

from collections.abc import Collection
from contextlib import suppress
from typing import Final

from sqlalchemy import Connection, select

from notify.core.lifecycle.callbacks import RESULT_EVENTS, is_reported, result_callback_for
from notify.core.time.clock import site_now
from notify.core.time.times import instant, micros
from notify.errors import InvalidNotification
from notify.stores.archive.callbacks import outbox_row
from notify.stores.archive.database import among, insert_rows
from notify.stores.archive.records.rows import record_from_row
from notify.stores.archive.schema import NOTIFICATIONS, RESULT_CALLBACKS
from notify.stores.archive.subscriptions import Subscriptions

_OUTBOX: Final = RESULT_CALLBACKS.c
_RECORDS: Final = NOTIFICATIONS.c


def insert_result_callbacks(
    connection: Connection, seqs: Collection[int], subscriptions: Subscriptions
) -> None:
    """Stores the webhooks for these records, whose results this transaction has just changed."""
    if not seqs:
        return
    own = among(connection, _RECORDS.seq, seqs), _RECORDS.callback.is_not(None)
    runs = {
        row.change: run
        for row in connection.execute(select(NOTIFICATIONS).where(*own))
        if row.result in RESULT_EVENTS
        and is_reported(run := record_from_row(row))
        and subscriptions.include(run, run.result)
    }
    if not runs:
        return
    # A record has lost its result if 0.5 or earlier has stored it again.
    query = select(*_OUTBOX["id", "generation", "state", "at"]).order_by(_OUTBOX.seq)
    query = query.where(among(connection, _OUTBOX.id, [each.id for each in runs.values()]))
    reported = {(row.id, row.generation): row for row in connection.execute(query)}
    previous = {row.id: row.at for row in sorted(reported.values(), key=lambda row: row.at)}
    rows, now = [], site_now()
    for change, run in runs.items():
        last = reported.get((run.id, run.generation))
        if last is None or last.state != run.result or last.at < micros(run.created_at):
            # The sequence is a time. After a restore, the numbers of the changes first repeat, and
            # then exceed the integers that JavaScript can tell apart.
            sequence = max(micros(now), previous.get(run.id, 0) + 1)
            at = instant(sequence)
            with suppress(InvalidNotification):  # an invalid run may hold what no webhook can
                webhook = result_callback_for(run, sequence, at)
                rows.append(outbox_row(run, str(run.result), at, webhook) | {"seq": change})
    insert_rows(connection, RESULT_CALLBACKS, rows)

"""Stores the callbacks that tell an application whether a workflow has reached its person.

A *run* is one workflow sent to one person, and its *result* is a value such as reached or missed.
When the module ``results`` stores a new result on a run's record, the same transaction adds the
webhook to an outbox table here. The archiver process publishes it later.
"""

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
    """Stores the webhooks for the records with these ``seq``s, whose results have just changed.

    A result is not reported if the latest webhook for its run has reported the same result.

    ``seq`` is a row's number, and ``subscriptions`` knows which events each callback has asked for.
    """
    if not seqs:
        return
    own = among(connection, _RECORDS.seq, seqs), _RECORDS.callback.is_not(None)
    # Select the runs that are reached or missed (``RESULT_EVENTS``), that have a valid callback and
    # an outcome (``is_reported``), and whose callback wants that result. The key is the number of
    # the record's latest change, which becomes the ``seq`` of its row in the outbox.
    runs = {
        row.change: run
        for row in connection.execute(select(NOTIFICATIONS).where(*own))
        if row.result in RESULT_EVENTS
        and is_reported(run := record_from_row(row))
        and subscriptions.include(run, run.result)
    }
    if not runs:
        return
    # Look in the outbox for what was reported before. The record's previous result would not be
    # reliable, because it is lost if release 0.5 or earlier writes the record again.
    query = select(*_OUTBOX["id", "generation", "state", "at"]).order_by(_OUTBOX.seq)
    query = query.where(among(connection, _OUTBOX.id, [each.id for each in runs.values()]))
    # The latest report for each generation (a send under the id), and the latest time for each id.
    reported = {(row.id, row.generation): row for row in connection.execute(query)}
    previous = {row.id: row.at for row in sorted(reported.values(), key=lambda row: row.at)}
    rows, now = [], site_now()
    for change, run in runs.items():
        last = reported.get((run.id, run.generation))
        # A report from before the run was created belongs to an earlier use of the same id.
        if last is None or last.state != run.result or last.at < micros(run.created_at):
            # The webhook's ``result_sequence``, which orders a run's results, is a time. The number
            # of the record's change would not do: after a restore, those numbers first repeat, and
            # then jump beyond the integers that JavaScript can represent exactly.
            sequence = max(micros(now), previous.get(run.id, 0) + 1)
            at = instant(sequence)
            with suppress(InvalidNotification):  # an invalid run may give an invalid webhook
                webhook = result_callback_for(run, sequence, at)
                rows.append(outbox_row(run, str(run.result), at, webhook) | {"seq": change})
    insert_rows(connection, RESULT_CALLBACKS, rows)

"""Which changes of a plan store the callback ``acknowledged``, on both databases."""

from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from notify.core.directory.changes import SEQUENCES, Change, ChangeMode
from notify.core.workflows.sequences import PlannedStep, SequenceEnding, SequencePlan, sequence_key
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.acknowledgements import insert_acknowledgements, purge_acknowledgements
from notify.stores.archive.callbacks import finish_callbacks, published_callbacks, waiting_callbacks
from notify.stores.archive.changes import last_change, save_changes
from notify.stores.archive.schema import CALLBACKS

NOW = datetime(2027, 3, 1, 9, tzinfo=UTC)


def history(id, callback="desk"):
    """The changes that start and acknowledge a sequence, and the copy of the result."""
    steps = (PlannedStep(name="ask", workflow="ask", at=NOW),)
    values = {"sequence": "s", "started_at": NOW, "request_hash": "1", "person": "2"}
    plan = {"plan": SequencePlan(id=id, steps=steps, callback=callback, **values).to_json()}
    ending = {"acknowledged": SequenceEnding(at=NOW, how="api").to_json()}
    common = {"subject": SEQUENCES + sequence_key(id), "at": NOW, "by": "notify"}
    return (
        Change(entry="1-0", action="started", mode=ChangeMode.REPLACE, set=plan, **common),
        Change(entry="2-0", action="acknowledged", set=ending, **common),
        Change(entry="3-0", action="copied", mode=ChangeMode.REPLACE, set=plan | ending, **common),
    )


@pytest.fixture
def archive(archive_url):
    with closing(DeadLetterStore(archive_url)) as store:
        store.create()
        yield store


def added_by(archive, *pages):
    before = len(waiting_callbacks(archive, ["desk"], 100))
    for changes in pages:
        with archive.writing() as connection:
            insert_acknowledgements(connection, changes, archive.subscriptions)
            save_changes(connection, changes, last_change(connection, lock=True))
    return len(waiting_callbacks(archive, ["desk"], 100)) - before


def test_a_sequence_gets_one_row_however_its_changes_reach_the_archive(archive):
    start, ending, copy = history("repeated after a crash")
    assert added_by(archive, [start]) == 0
    assert added_by(archive, [ending], [ending], [copy], [replace(ending, entry="4-0")]) == 1
    assert added_by(archive, history("in one page"), history("in one page")) == 1
    assert added_by(archive, history("without a callback", None)) == 0
    _, ending, copy = history("after a restore of the archive")
    assert added_by(archive, [ending], [copy]) == 1
    old = replace(history("reported long ago")[2], at=NOW + timedelta(days=30))
    assert added_by(archive, [old]) == 0

    published, *waiting = waiting_callbacks(archive, ["desk"], 100)
    finish_callbacks(archive, published=[published.seq], dropped=[], now=NOW)
    for days, kept in ((-1, 1), (1, 0)):
        purge_acknowledgements(archive, NOW + timedelta(days=days), lambda: False)
        assert sum(map(len, published_callbacks(archive, CALLBACKS))) == kept
    assert waiting_callbacks(archive, ["desk"], 100) == waiting

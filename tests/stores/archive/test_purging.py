"""What is deleted, and what stays."""

from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest

from notify.batches import Batch
from notify.batches.store import BatchStore, ReplayLetter
from notify.core.outcomes import Reason
from notify.stores.archive import DeadLetterFilter, DeadLetterStore, Purge
from tests.support.archive.databases import on_sqlite
from tests.support.archive.dead_letters import NOW, dead, replayed

pytestmark = pytest.mark.essential

DAY = timedelta(days=1)


@pytest.fixture
def filled(store: DeadLetterStore) -> DeadLetterStore:
    """Six letters, one a day; the first three are replayed."""
    reasons = (Reason.REFUSED, Reason.CONFLICT)
    store.add(
        [dead(f"n-{n}", dead_at=NOW + n * DAY, reason=reasons[n % 2]) for n in range(6)],
    )
    for seq in (1, 2, 3):
        replayed(store, seq)
    return store


def purge(**changes: object) -> Purge:
    return Purge(**{"filter": DeadLetterFilter(), "open_before": None} | changes)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("plan", "left"),
    [
        (purge(before=NOW + 2 * DAY), [2, 3, 4, 5]),
        (purge(before=NOW), [0, 1, 2, 3, 4, 5]),
        (purge(keep=2), [4, 5]),
        (purge(keep=0), []),
        (purge(keep=6), [0, 1, 2, 3, 4, 5]),
        (purge(keep=9), [0, 1, 2, 3, 4, 5]),
        (purge(before=NOW + 5 * DAY, keep=3), [3, 4, 5]),
        (purge(before=NOW + 1 * DAY, keep=3), [1, 2, 3, 4, 5]),
        (purge(keep=1, filter=DeadLetterFilter(reason="refused")), [1, 3, 4, 5]),
        (
            purge(keep=0, filter=DeadLetterFilter(labels=(("team", "ops"),), state="replayed")),
            [3, 4, 5],
        ),
        (purge(keep=0, open_before=NOW), [3, 4, 5]),
        (purge(keep=0, open_before=NOW + 4 * DAY), [4, 5]),
        (purge(before=NOW + 9 * DAY, open_before=NOW + 4 * DAY), [4, 5]),
    ],
)
def test_what_is_left(filled: DeadLetterStore, plan: Purge, left: list[int]) -> None:
    purgeable = filled.count_purgeable(plan)
    assert sum(purgeable.values()) == 6 - len(left)
    assert filled.count(DeadLetterFilter()) == 6
    assert filled.purge(plan) == 6 - len(left)
    assert [row.letter.id for row in filled.find(DeadLetterFilter(oldest=True))] == [
        f"n-{n}" for n in left
    ]
    assert sum(filled.counts_by("label.team", DeadLetterFilter()).values()) == len(left)
    assert filled.purge(plan) == 0


def test_what_waits_in_a_replay_stays(filled: DeadLetterStore, archive_url: str) -> None:
    with closing(BatchStore(archive_url)) as batches:
        batches.begin(Batch(name="r"), (5,))
        assert filled.purge(purge(keep=0)) == 5
        batches.record_results([ReplayLetter(batch="r", number=1, dead_seq=5, result="cancelled")])
    assert filled.purge(purge(keep=0)) == 1


def test_many_go_some_at_a_time(store: DeadLetterStore) -> None:
    store.add([dead(f"n-{n}", dead_at=NOW + n * DAY) for n in range(1700)])
    assert store.purge(purge(keep=100)) == 1600
    assert store.count(DeadLetterFilter()) == 100
    assert store.find(DeadLetterFilter(limit=1))[0].letter.id == "n-1699"


def test_a_number_is_not_used_again(filled: DeadLetterStore) -> None:
    filled.purge(purge(keep=0))
    filled.add([dead("new")])
    assert filled.find(DeadLetterFilter())[0].seq == 7


@on_sqlite
def test_nothing_of_it_is_left_in_the_file(filled: DeadLetterStore, tmp_path: Path) -> None:
    assert filled.purge(purge(keep=0)) == 6
    filled.close()
    assert b"15112345678" not in (tmp_path / "archive.sqlite3").read_bytes()

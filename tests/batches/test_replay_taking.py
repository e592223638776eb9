"""A letter becomes a generation of its id once, whoever replays it."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import pytest

from notify.batches import Batch
from notify.batches.store import SENT, BatchStore, ReplayLetter, TakeResult
from notify.errors import NotFound
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from notify.stores.archive.letters.dismissing import count_in_replays, dismiss
from tests.support.archive.dead_letters import NOW, dead

pytestmark = pytest.mark.essential


@pytest.fixture
def batches(archive_url: str) -> Iterator[BatchStore]:
    with closing(DeadLetterStore(archive_url)) as store, closing(BatchStore(archive_url)) as opened:
        store.create()
        store.add([dead(f"n-{number}", dead_at=NOW) for number in range(40)])
        for name in "abcd":
            opened.begin(Batch(name=name), DeadLetterFilter())
        yield opened


def wish(batch: str, number: int, generation: int = 2) -> ReplayLetter:
    id = f"n-{number - 1}"
    return ReplayLetter(batch=batch, number=number, dead_seq=number, id=id, generation=generation)


def test_the_first_who_asks_has_it(batches: BatchStore) -> None:
    mine = TakeResult(generation=2)
    assert batches.take_letters([wish("a", 1), wish("a", 2)]) == {1: mine, 2: mine}
    assert batches.take_letters([wish("a", 1)]) == {1: replace(mine, before=True)}
    assert batches.take_letters([wish("b", 1), wish("b", 3)]) == {1: TakeResult(other="a"), 3: mine}
    batches.record_results([replace(wish("a", 1), result=SENT)])
    assert batches.take_letters([wish("b", 1)]) == {1: TakeResult(other="a")}
    # It has died again, and that letter is another one.
    assert batches.take_letters([wish("b", 1, 3)]) == {1: TakeResult(generation=3)}


def test_the_channels_of_a_replay_s_letters(batches: BatchStore) -> None:
    assert batches.letter_channels("a", only_urgent=False) == {"sms"}
    assert batches.letter_channels("a", only_urgent=True) == set()


def test_what_is_given_back_can_be_taken(batches: BatchStore) -> None:
    batches.take_letters([wish("a", 1)])
    batches.record_results([replace(wish("a", 1), generation=None, result="cancelled")])
    assert batches.take_letters([wish("b", 1)]) == {1: TakeResult(generation=2)}


def test_what_was_sent_stays_so(batches: BatchStore) -> None:
    """Whatever a process notes that lost its replay while it was stopped."""
    batches.take_letters([wish("a", 1)])
    batches.record_results([replace(wish("a", 1), result=SENT)])
    batches.record_results([replace(wish("a", 1), generation=None, result="purged")])
    (first, *_) = batches.letters("a")
    assert (first.result, first.generation) == (SENT, 2)


def test_again_only_when_the_other_replay_is_over(batches: BatchStore) -> None:
    batches.take_letters([wish("a", 1)])
    assert batches.take_letters([wish("b", 1)], again=[1]) == {1: TakeResult(other="a")}
    batches.record_results([replace(wish("a", 1), result=SENT)])
    assert batches.take_letters([wish("b", 1)], again=[1]) == {1: TakeResult(generation=3)}


def test_one_id_once_in_a_replay(batches: BatchStore) -> None:
    twin = replace(wish("a", 2, 3), id="n-0")
    assert batches.take_letters([wish("a", 1), twin]) == {
        1: TakeResult(generation=2),
        2: TakeResult(other="a"),
    }


def test_many_at_once(batches: BatchStore, archive_url: str) -> None:
    def take_all(name: str) -> int:
        mine = 0
        with closing(BatchStore(archive_url)) as own:
            for start in range(1, 41, 5):
                answers = own.take_letters([wish(name, n) for n in range(start, start + 5)])
                mine += sum(not each.other for each in answers.values())
        return mine

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(take_all, "abcd")) == 40


def test_a_replay_without_letters_is_not_begun(batches: BatchStore) -> None:
    with pytest.raises(NotFound):
        batches.begin(Batch(name="none"), DeadLetterFilter(reason="poison"))
    assert batches.find("none") is None
    batches.begin(Batch(name="some"), (3, 7, 99))
    assert [each.dead_seq for each in batches.letters("some")] == [3, 7]
    assert batches.get("some").total == 2


def test_a_dismissal_takes_a_letter_from_every_replay_unless_one_has_it(
    batches: BatchStore,
) -> None:
    batches.take_letters([wish("a", 1)])
    assert count_in_replays(batches, [1, 2]) == (1, 1)
    assert dismiss(batches, [1, 2]) == 1
    for name in "ab":
        assert batches.take_letters([wish(name, 2)]) == {2: TakeResult(is_dismissed=True)}
    assert batches.take_letters([wish("a", 1)])[1].before

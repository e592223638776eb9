"""Finding and counting dead letters."""

from datetime import timedelta
from typing import Any

import pytest

from notify.core.outcomes import Reason
from notify.errors import NotFound
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from tests.support.archive.dead_letters import ATTEMPT, NOW, dead, raw, sms

pytestmark = pytest.mark.essential


def letter(id: str, hours: int = 0, **changes: Any) -> Any:
    return dead(id, **{"dead_at": NOW + timedelta(hours=hours)} | changes)


@pytest.fixture
def filled(store: DeadLetterStore) -> DeadLetterStore:
    mail = {"channel": "email", "recipient": "Ada@Example.com", "labels": {"team": "shop"}}
    rendered = sms("t", template="welcome", subject=None).to_dict()
    store.add(
        [
            letter("file-2f:17", 0),
            letter("file-2f:18", 1, reason=Reason.REFUSED),
            letter("schedule:stand-up:20270301T090000Z", 2, **mail),
            letter("coded", 3, attempts=(ATTEMPT, ATTEMPT | {"code": "451", "provider": "two"})),
            letter("labelled", 4, labels={"team": "shop", "batch": "spring", "odd": "a\x00\ud800"}),
            letter("templated", 5, notification=rendered),
            letter("nobody", 6, channel=None, recipient="not a number"),
            letter("worded", 7, notification={"subject": "100 % GRÜN_", "data": {"order": 4711}}),
            raw(b"junk").evolve(dead_at=NOW + timedelta(hours=8)),
        ]
    )
    return store


@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        (DeadLetterFilter(batch="file-2f"), ["file-2f:18", "file-2f:17"]),
        (DeadLetterFilter(batch="file-2f", reason="refused", channel="sms"), ["file-2f:18"]),
        (DeadLetterFilter(batch="spring"), ["labelled"]),
        (DeadLetterFilter(schedule="stand-up"), ["schedule:stand-up:20270301T090000Z"]),
        (DeadLetterFilter(schedule="stand"), []),
        (DeadLetterFilter(code="451"), ["coded"]),
        (DeadLetterFilter(provider="two", code="451"), ["coded"]),
        (DeadLetterFilter(template="welcome"), ["templated"]),
        (DeadLetterFilter(recipient="ada@EXAMPLE.com"), ["schedule:stand-up:20270301T090000Z"]),
        (DeadLetterFilter(recipient="not a number"), ["nobody"]),
        (
            DeadLetterFilter(labels=(("team", "shop"),)),
            ["labelled", "schedule:stand-up:20270301T090000Z"],
        ),
        (DeadLetterFilter(labels=(("team", "shop"),), channel="sms"), ["labelled"]),
        (DeadLetterFilter(labels=(("team", "shop"),), id="labelled"), ["labelled"]),
        (
            DeadLetterFilter(labels=(("team", "shop"),), until=NOW + timedelta(hours=3), limit=9),
            ["schedule"],
        ),
        (DeadLetterFilter(labels=(("odd", "a\x00\ud800"),)), ["labelled"]),
        (DeadLetterFilter(labels=(("team", "shop"),), oldest=True), ["schedule", "labelled"]),
        (DeadLetterFilter(text="grün_"), ["worded"]),
        (DeadLetterFilter(text="100 % g"), ["worded"]),
        (DeadLetterFilter(text="100 _ g"), []),
        (DeadLetterFilter(text="4711"), ["worded"]),
        (DeadLetterFilter(text="ПРИВЕТ", reason="refused"), ["file-2f:18"]),
        (DeadLetterFilter(text="no such user", limit=1), ["worded"]),
        (DeadLetterFilter(oldest=True, limit=2), ["file-2f:17", "file-2f:18"]),
        (
            DeadLetterFilter(id="coded", channel="sms", reason="recipient_refused", since=NOW),
            ["coded"],
        ),
        (DeadLetterFilter(id="coded", channel="email"), []),
        (DeadLetterFilter(provider=""), ["None"]),
        (DeadLetterFilter(channel="", reason="recipient_refused"), ["nobody"]),
        (DeadLetterFilter(id=""), ["None"]),
        (DeadLetterFilter(after=3), ["file-2f:18", "file-2f:17"]),
        (DeadLetterFilter(after=2, oldest=True, limit=2), ["schedule", "coded"]),
        (DeadLetterFilter(after=5, labels=(("team", "shop"),)), ["schedule"]),
    ],
)
def test_what_is_found(filled: DeadLetterStore, wanted: DeadLetterFilter, found: list[str]) -> None:
    ids = [str(row.letter.id) for row in filled.find(wanted)]
    assert [id.partition(":")[0] for id in ids] == [id.partition(":")[0] for id in found]
    if wanted.limit == 50 and wanted.after is None:
        assert filled.count(wanted) == filled.count(wanted, 1000) == len(found)


def test_pages_hold_each_letter_once(filled: DeadLetterStore) -> None:
    """Although many died at the same moment."""
    filled.add([letter(f"same-{n}", 3) for n in range(7)])
    for oldest in (False, True):
        seqs: list[int] = []
        while page := filled.find(
            DeadLetterFilter(limit=3, after=seqs[-1] if seqs else None, oldest=oldest)
        ):
            seqs += [row.seq for row in page]
        assert len(seqs) == len(set(seqs)) == 16
        assert [row.seq for row in filled.find(DeadLetterFilter(limit=None, oldest=oldest))] == seqs


def test_a_page_after_what_is_not_there(store: DeadLetterStore) -> None:
    with pytest.raises(NotFound, match="no dead letter 5"):
        store.find(DeadLetterFilter(after=5))


def test_a_stream_holds_all_of_it(store: DeadLetterStore) -> None:
    store.add([letter(f"n-{n}", n % 7) for n in range(1203)])
    streamed = [row.seq for row in store.stream(DeadLetterFilter())]
    assert streamed == [row.seq for row in store.find(DeadLetterFilter(limit=None))]
    assert len(streamed) == 1203


@pytest.mark.parametrize(
    ("field", "counts"),
    [
        ("batch", {"": 6, "file-2f": 2, "spring": 1}),
        ("schedule", {"": 8, "stand-up": 1}),
        ("code", {"550": 7, "": 1, "451": 1}),
        ("template", {"": 8, "welcome": 1}),
        ("provider", {"acme": 7, "": 1, "two": 1}),
        ("label.team", {"ops": 6, "shop": 2, "": 1}),
        ("label.none", {"": 9}),
        ("day", {"2026-03-01": 9}),
    ],
)
def test_counts(filled: DeadLetterStore, field: str, counts: dict[str, int]) -> None:
    assert filled.counts_by(field, DeadLetterFilter()) == counts


def test_counts_by_hour_and_of_some(filled: DeadLetterStore) -> None:
    by_hour = filled.counts_by("hour", DeadLetterFilter(batch="file-2f"))
    assert list(by_hour.items()) == [("2026-03-01 12:00", 1), ("2026-03-01 13:00", 1)]
    assert filled.counts_by("label.team", DeadLetterFilter(labels=(("team", "shop"),))) == {
        "shop": 2
    }
    assert filled.count(DeadLetterFilter(), at_most=4) == 4
    with pytest.raises(NotFound, match=r"label\.NAME"):
        filled.counts_by("recipient", DeadLetterFilter())


def test_a_finished_emails_recipients_are_no_rows_of_a_batch(store: DeadLetterStore) -> None:
    labels = {"notify.first_id": "shop:news", "batch": "spring"}
    store.add([letter(id, labels=labels) for id in ("shop:news", "shop:news:2")])
    assert store.counts_by("batch", DeadLetterFilter()) == {"spring": 2}


def test_a_repeated_letter_has_its_labels_once(store: DeadLetterStore) -> None:
    for _ in range(2):
        store.add([letter("a"), letter("a")])
    assert store.counts_by("label.team", DeadLetterFilter()) == {"ops": 1}


def test_who_looked_is_noted(store: DeadLetterStore) -> None:
    store.store_reveal("ann", "dead show 1", 1)
    store.store_reveal("bob", "dead list", 50)
    assert [(each.actor, each.letters) for each in store.reveals(10)] == [("bob", 50), ("ann", 1)]
    assert len(store.reveals(1)) == 1

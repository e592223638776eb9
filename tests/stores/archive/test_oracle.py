"""Whatever is asked of the archive, it answers as who looks at every letter one by one."""

import random
from collections import Counter
from collections.abc import Callable
from datetime import timedelta
from typing import Any, Final

import pytest

from notify.core.deadletter import DeadLetter
from notify.formats.recipients import canonical
from notify.stores.archive import ArchivedLetter, DeadLetterFilter, DeadLetterStore
from notify.stores.archive.letters.browsing import browse, freeze
from notify.stores.archive.letters.search import COUNTABLE, INDEXES, LABEL, SPANS
from tests.support.archive.dead_letters import ATTEMPT, NOW, dead, replayed

_LETTERS: Final = 150
_SEARCHES: Final = 60
_VALUES: Final[dict[str, tuple[Any, ...]]] = {
    "channel": ("sms", "email", "webhook", None),
    "reason": ("refused", "expired", "conflict"),
    "priority": ("urgent", "normal", None),
    "recipient": ("+4915112345678", "Ada@Example.com", "ada@example.com", "nobody at all", None),
    "detail": ("550 No Such User", "", "100 % _x"),
    "code": ("550", "421", ""),
    "provider": ("one", "two", ""),
    "template": ("welcome", "Welcome", None),
    "id": ("plain", "file-a", "schedule:tick:20270301T090000Z"),
    "label": ("spring", "SPRING", "", None),
}
_WANTED: Final[dict[str, tuple[Any, ...]]] = {
    **{name: _VALUES[name] for name in ("channel", "reason", "provider", "code")},
    "recipient": ("+4915112345678", "ADA@example.COM", "nobody at all", ""),
    "template": ("welcome", "missing", ""),
    "batch": ("file-a", "spring", ""),
    "schedule": ("tick", "tock", ""),
    "state": ("open", "replayed", "erased"),
    "text": ("no such", "% _x", "hello 1", "ö"),
    "labels": ((("batch", "spring"),), (("batch", "SPRING"), ("n", "1")), (("n", "2"),)),
    "since": (NOW + timedelta(hours=20),),
    "until": (NOW + timedelta(hours=60),),
}


def _letter(number: int, rng: random.Random) -> DeadLetter:
    has = {name: rng.choice(values) for name, values in _VALUES.items()}
    id = f"file-a:{number}" if has["id"] == "file-a" else f"{has['id']}-{number}"
    labels = {"n": str(number % 3)} | ({} if has["label"] is None else {"batch": has["label"]})
    content = {"body": f"Hello {number % 5} Ö", "template": has["template"]}
    names = ("channel", "reason", "priority", "recipient", "detail")
    return dead(
        id,
        **{name: has[name] for name in names},
        notification=content,
        labels=labels,
        attempts=(ATTEMPT | {"code": has["code"], "provider": has["provider"]},),
        dead_at=NOW + timedelta(hours=rng.randrange(80), microseconds=rng.randrange(3)),
    )


def _same_person(row: ArchivedLetter, recipient: str) -> bool:
    channel, own = row.letter.channel or "", row.letter.recipient or ""
    return canonical(channel, own) == canonical(channel, recipient)


def _fits(row: ArchivedLetter, wanted: DeadLetterFilter) -> bool:
    letter = row.letter
    content = letter.notification or {}
    words = f"{content.get('body')}\n{letter.detail}".casefold()
    own = {name: getattr(letter, name) for name in ("channel", "reason", "provider")}
    own |= {name: getattr(row, name) for name in ("code", "template", "batch", "schedule", "state")}
    return (
        all(getattr(wanted, name) in (None, value or "") for name, value in own.items())
        and (wanted.recipient is None or _same_person(row, wanted.recipient))
        and all(letter.labels.get(name) == value for name, value in wanted.labels)
        and (wanted.text is None or wanted.text.casefold() in words)
        and (wanted.since is None or letter.dead_at >= wanted.since)
        and (wanted.until is None or letter.dead_at < wanted.until)
    )


def _criteria(rng: random.Random) -> dict[str, Any]:
    names = rng.sample(list(_WANTED), rng.randrange(5))
    return {name: rng.choice([v for v in _WANTED[name] if v is not None]) for name in names}


def _value(field: str) -> Callable[[ArchivedLetter], str]:
    def of(row: ArchivedLetter) -> str:
        if field.startswith(LABEL):
            return row.letter.labels.get(field.removeprefix(LABEL), "")
        if field in SPANS:
            return f"{row.letter.dead_at:%Y-%m-%d}" if field == "day" else _hour(row)
        own = row if field in ("code", "template", "batch", "schedule", "state") else row.letter
        return getattr(own, field) or ""

    return of


def _hour(row: ArchivedLetter) -> str:
    return f"{row.letter.dead_at:%Y-%m-%d %H:00}"


@pytest.mark.parametrize("seed", range(2))
def test_as_who_looks_at_every_letter(
    store: DeadLetterStore, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    if seed:  # Most values count as common, as in a large archive.
        monkeypatch.setattr("notify.stores.archive.letters.search._MAX_COUNTED", 10)
    rng = random.Random(seed)
    store.add([_letter(number, rng) for number in range(_LETTERS)])
    for seq in rng.sample(range(1, _LETTERS + 1), 30):
        replayed(store, seq)
    everything = sorted(
        store.stream(DeadLetterFilter()), key=lambda row: (row.letter.dead_at, row.seq)
    )
    assert len(everything) == _LETTERS
    for _ in range(_SEARCHES):
        criteria, oldest = _criteria(rng), rng.random() < 0.5
        wanted = DeadLetterFilter(**criteria, oldest=oldest)
        fitting = [row for row in everything if _fits(row, wanted)]
        expected = [row.seq for row in (fitting if oldest else reversed(fitting))]
        assert [row.seq for row in store.stream(wanted)] == expected, criteria
        # Without one of the criteria, another one's index may drive the search.
        indexed = [name for fields in INDEXES.values() for name in fields if criteria.get(name)]
        for left_out in indexed if len(indexed) > 1 else ():
            wider = DeadLetterFilter(
                **{k: v for k, v in criteria.items() if k != left_out}, oldest=True
            )
            found = [row.seq for row in store.stream(wider)]
            assert found == [row.seq for row in everything if _fits(row, wider)], wider
        assert store.count(wanted) == len(expected), criteria
        _check_pages(store, criteria, oldest, expected)
        page = browse(store, wanted, count=_LETTERS)
        assert [each.seq for each in page.letters] == expected[:50], criteria
        assert page.counts == {name: Counter(map(_value(name), fitting)) for name in page.counts}
        frozen, number = freeze(store, wanted, _LETTERS)
        assert store.count(frozen) == number == len(expected), criteria
        field = rng.choice([*COUNTABLE, *SPANS, f"{LABEL}batch", f"{LABEL}n"])
        counted = Counter(map(_value(field), fitting))
        assert store.counts_by(field, wanted) == counted, (criteria, field)


def _check_pages(
    store: DeadLetterStore, criteria: dict[str, Any], oldest: bool, expected: list[int]
) -> None:
    """A page after the last letter of the one before; a page by its number."""
    found: list[int] = []
    while page := store.find(
        DeadLetterFilter(**criteria, oldest=oldest, limit=7, after=found[-1] if found else None)
    ):
        found += [row.seq for row in page]
    assert found == expected, criteria
    second = store.find(DeadLetterFilter(**criteria, oldest=oldest, limit=7, offset=7))
    assert [row.seq for row in second] == expected[7:14], criteria

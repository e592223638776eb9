"""The archive on each of the databases."""

import random
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings

from notify.core.deadletter import DeadLetter, read
from notify.core.outcomes import Reason
from notify.errors import NotFound, StoreUnavailable
from notify.stores.archive import SCHEMA, DeadLetterFilter, DeadLetterStore
from tests.stores.archive.strangers import bodies, headers
from tests.support.archive.databases import on_sqlite
from tests.support.archive.dead_letters import NOW, dead, raw
from tests.support.archive.older_schemas import rebuild_as
from tests.support.forking import Fork

ALL = DeadLetterFilter()
# Random text, which cannot be compressed, in the widest characters.
WIDE = "".join(map(chr, random.Random(1).choices(range(0x10000, 0x20000), k=5000)))


def execute(store: DeadLetterStore, statement: str) -> list[Any]:
    with store.writing() as connection:
        found = connection.exec_driver_sql(statement)
        return list(found) if found.returns_rows else []


def writer(what: str, url: str) -> Fork:
    return Fork(["-m", "tests.stores.archive.writers", what, url])


@pytest.mark.parametrize("letter", [dead(), raw(), dead(first_queued=None, notification=None)])
def test_a_letter_comes_back_as_it_was(store: DeadLetterStore, letter: DeadLetter) -> None:
    assert store.add([letter]) == 1
    (row,) = store.find(ALL)
    assert row.letter == letter
    assert (row.seq, row.count, row.state) == (1, 1, "open")
    assert row.archived_at.utcoffset() == timedelta(0)
    assert store.get(1) == [row]


def test_a_repeated_letter_is_one_row(store: DeadLetterStore) -> None:
    assert store.add([dead(), dead(), dead("n-2")]) == 2
    assert store.add([dead(detail="another"), dead("n-2"), dead("n-3")]) == 1
    assert [row.count for row in store.find(ALL)] == [1, 1, 1]
    assert store.get("n-1")[0].letter.detail == "550 no such user"


def test_only_what_has_no_id_is_counted(store: DeadLetterStore) -> None:
    assert store.add([raw(), raw()]) == 1
    assert store.add([raw(), raw(b"other")]) == 1
    assert sorted(row.count for row in store.find(ALL)) == [1, 3]


def test_generation_reason_and_content_make_another_letter(store: DeadLetterStore) -> None:
    others = [dead(generation=2), dead(reason=Reason.CONFLICT), dead(content_hash="d")]
    assert store.add([dead(), *others]) == 4
    assert len(store.get("n-1")) == 4


def test_nothing_to_add(store: DeadLetterStore) -> None:
    assert store.add([]) == 0


@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        (DeadLetterFilter(channel="email"), ["mail"]),
        (DeadLetterFilter(reason="conflict"), ["conflict"]),
        (DeadLetterFilter(provider="other"), ["other"]),
        (DeadLetterFilter(id="mail"), ["mail"]),
        (DeadLetterFilter(recipient="a@example.org"), ["mail"]),
        (DeadLetterFilter(state="replayed"), []),
        (DeadLetterFilter(labels=(("team", "Ops"),)), ["label"]),
        (DeadLetterFilter(labels=(("team", 'a"b'),)), ["quote"]),
        (DeadLetterFilter(labels=(("tea", "Ops"),)), []),
        (DeadLetterFilter(since=NOW + timedelta(hours=1)), ["late"]),
        (DeadLetterFilter(until=NOW), ["early"]),
        (
            DeadLetterFilter(since=NOW, until=NOW + timedelta(microseconds=1), channel="email"),
            ["mail"],
        ),
        (DeadLetterFilter(limit=1), ["late"]),
        (DeadLetterFilter(limit=2, offset=1), ["quote", "label"]),
        (
            DeadLetterFilter(limit=None, channel="sms"),
            ["late", "quote", "label", "other", "conflict", "early"],
        ),
    ],
)
def test_filters(store: DeadLetterStore, wanted: DeadLetterFilter, found: list[str]) -> None:
    store.add(
        [
            dead("early", dead_at=NOW - timedelta(days=1)),
            dead("mail", channel="email", recipient="a@example.org"),
            dead("conflict", reason=Reason.CONFLICT),
            dead("other", attempts=({"provider": "acme"}, {"provider": "other"})),
            dead("label", labels={"team": "Ops", "x": "y"}),
            dead("quote", labels={"team": 'a"b'}),
            dead("late", dead_at=NOW + timedelta(hours=1)),
        ]
    )
    assert [row.letter.id for row in store.find(wanted)] == found
    if wanted.limit == 50:
        assert store.count(wanted) == len(found)


def test_counts(store: DeadLetterStore) -> None:
    store.add([dead("a"), dead("b"), dead("c", reason=Reason.CONFLICT), raw()])
    by_reason = {"recipient_refused": 2, "conflict": 1, "unparseable": 1}
    assert store.counts_by("reason", ALL) == by_reason
    assert store.counts_by("channel", ALL) == {"sms": 3, "": 1}
    assert store.counts_by("reason", DeadLetterFilter(channel="sms")) == {
        "recipient_refused": 2,
        "conflict": 1,
    }
    with pytest.raises(NotFound, match="must be one of"):
        store.counts_by("recipient", ALL)


@settings(max_examples=150, deadline=None, suppress_health_check=list(HealthCheck))
@given(body=bodies, headers=headers)
def test_whatever_was_read_can_be_stored(
    store: DeadLetterStore, body: bytes, headers: dict[str, Any]
) -> None:
    headers |= {"task": "notify.deliver"}
    letter = read(body=body, headers=headers, content_type=None, routing_key="\x00\ud800", now=NOW)
    store.add([letter])
    store.add([letter.evolve(id=f"{letter.id}\x00", recipient="\ud800", channel="\x00")])
    store.find(ALL)


@on_sqlite
def test_the_file_survives_a_power_cut_by_its_settings(store: DeadLetterStore) -> None:
    with store.writing() as connection:
        pragmas = ("journal_mode", "synchronous", "busy_timeout", "foreign_keys")
        values = [connection.exec_driver_sql(f"PRAGMA {name}").scalar() for name in pragmas]
    assert values == ["wal", 2, 10000, 1]


@pytest.mark.parametrize("text", ["\x00", "a\x00b", "\ud800", "x" * 100_000, "%_\\'\"", "é"])
def test_whatever_is_searched_for_is_an_answer(store: DeadLetterStore, text: str) -> None:
    """Nothing is found, and nothing fails."""
    store.add([dead()])
    names = ("channel", "reason", "provider", "id", "recipient", "state", "code", "schedule")
    for name in (*names, "batch", "template", "text"):
        wanted = DeadLetterFilter(**{name: text})  # type: ignore[arg-type]
        assert store.find(wanted) == []
        assert store.counts_by("reason", wanted) == {}
    assert store.count(DeadLetterFilter(labels=((text, text), ("team", text)))) == 0
    assert store.counts_by(f"label.{text}", ALL) == {"": 1}
    assert store.get(text) == []


@pytest.mark.parametrize("number", [0, -1, 2**31, 2**63 - 1, 2**63, 10**40])
def test_numbers_that_no_letter_has(store: DeadLetterStore, number: int) -> None:
    store.add([dead()])
    assert store.get(number) == []
    assert store.find(DeadLetterFilter(offset=abs(number) + 1)) == []
    with pytest.raises(NotFound, match="there is no dead letter"):
        store.find(DeadLetterFilter(after=number))


def test_what_an_index_does_not_take_is_cut(store: DeadLetterStore) -> None:
    attempts, labels = ({"provider": WIDE, "code": WIDE},), {WIDE: WIDE, "batch": WIDE}
    letter = dead(attempts=attempts, channel=WIDE, labels=labels)
    store.add([replace(letter, reason=WIDE, notification={"template": WIDE})])
    (row,) = store.find(ALL)
    assert (row.letter.attempts, row.letter.labels) == (attempts, labels)
    assert {row.letter.channel, row.code, row.template, row.batch} == {WIDE[:64]}
    assert store.count(DeadLetterFilter(labels=((WIDE, WIDE),), provider=WIDE)) == 1


def test_wide_values_of_the_first_schema_do_not_stop_the_migration(store: DeadLetterStore) -> None:
    store.add([dead()])
    rebuild_as(store, 1)
    for column in ("channel", "provider", "code", "template"):
        execute(store, f"UPDATE dead_letters SET {column} = '{WIDE[:256]}'")
    store.create()
    assert store.count(DeadLetterFilter(provider=WIDE, code=WIDE)) == 1


def test_creating_twice_changes_nothing(store: DeadLetterStore) -> None:
    store.add([dead()])
    store.create()
    store.check()
    assert store.count(ALL) == 1


def test_many_processes_may_create_at_once(empty_url: str) -> None:
    processes = [writer("create", empty_url) for _ in range(6)]
    assert [process.wait(30) for process in processes] == [0] * 6
    with closing(DeadLetterStore(empty_url)) as store:
        assert store.count(ALL) == 6


def test_threads_share_a_store(store: DeadLetterStore) -> None:
    with ThreadPoolExecutor(8) as pool:
        added = pool.map(lambda n: store.add([dead(f"n-{n}"), dead("shared")]), range(40))
    assert sum(added) == store.count(DeadLetterFilter(limit=None)) == 41


def test_a_writer_killed_before_its_commit_leaves_all_or_nothing(
    store: DeadLetterStore, archive_url: str
) -> None:
    assert writer("die", archive_url).wait(30) == -signal.SIGKILL
    assert [row.letter.id for row in store.find(ALL)] == ["n-committed"]
    assert store.add([dead(f"n-{number}") for number in range(1000)]) == 1000
    if archive_url.startswith("sqlite"):
        assert execute(store, "PRAGMA integrity_check") == [("ok",)]


@on_sqlite
def test_a_full_disk_says_so_and_loses_nothing(store: DeadLetterStore) -> None:
    store.add([dead("before")])
    with store.writing() as connection:
        pages = connection.exec_driver_sql("PRAGMA page_count").scalar_one()
        connection.exec_driver_sql(f"PRAGMA max_page_count={pages + 4}")
    many = [dead(f"n-{number}") for number in range(500)]
    with pytest.raises(StoreUnavailable, match="database or disk is full") as caught:
        store.add(many)
    assert "4915112345678" not in f"{caught.value} {caught.value.__cause__}"
    assert [row.letter.id for row in store.find(ALL)] == ["before"]
    with store.writing() as connection:
        connection.exec_driver_sql("PRAGMA max_page_count=1000000")
    assert store.add(many) == 500


def test_a_newer_schema_is_not_touched(store: DeadLetterStore) -> None:
    execute(store, "UPDATE alembic_version SET version_num = '99'")
    for operation in (store.create, store.check):
        with pytest.raises(StoreUnavailable, match=f"schema 99, .* knows only {SCHEMA}"):
            operation()
    assert execute(store, "SELECT version_num FROM alembic_version") == [("99",)]


def test_without_tables(empty_url: str) -> None:
    message = 'no such table|relation "dead_letters" does not exist'
    with (
        closing(DeadLetterStore(empty_url)) as store,
        pytest.raises(StoreUnavailable, match=message),
    ):
        store.find(ALL)


def test_a_file_that_is_no_database(tmp_path: Path) -> None:
    path = tmp_path / "text"
    path.write_text("this is not a database, but long enough to look like one " * 100)
    store = DeadLetterStore(f"sqlite:///{path}")
    with pytest.raises(StoreUnavailable, match="not a database"):
        store.create()
    store.close()


@pytest.mark.parametrize(
    ("url", "problem"),
    [
        ("nonsense", "ArgumentError"),
        ("sqlite:////proc/no/archive", "cannot be used"),
        ("mysql+pymysql://u:secret@h/d", "."),
        ("postgresql+nothing://u:secret@h/d", "NoSuchModuleError"),
    ],
)
def test_urls_that_cannot_be_used(url: str, problem: str) -> None:
    with pytest.raises(StoreUnavailable, match=problem) as caught:
        DeadLetterStore(url)
    assert "secret" not in str(caught.value)

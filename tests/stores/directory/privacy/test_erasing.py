"""A person is erased from the archive, in every place, once, and provably."""

import json
import threading
from collections.abc import Callable
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from notify.batches import Batch
from notify.batches.store import BatchStore
from notify.config import Settings
from notify.core.deadletter import DeadLetter
from notify.core.outcomes import Reason
from notify.operations.privacy.personal_data import ErasureResult, PersonalData
from notify.operations.privacy.subject import parse_person
from notify.schedules.schedule import read_schedule
from notify.schedules.storage.entry import QUARANTINED
from notify.schedules.store import Schedules
from notify.stores.archive import DeadLetterFilter, DeadLetterStore, PrivacyStore
from notify.stores.archive.subject_purge import purge_expired_subjects
from notify.stores.ledger import Ledger
from tests.stores.directory.privacy.values import NUMBER, claim
from tests.support.archive.databases import on_postgresql, postgresql_in_release
from tests.support.archive.dead_letters import ATTEMPT, NOW, dead, raw, sms
from tests.support.archive.postgres import PostgresServer
from tests.support.waiting import eventually

pytestmark = [pytest.mark.redis, pytest.mark.essential]

OTHER = "+4917099999999"
PATHS = ("hook/2", "hook?x=1", "Hook", "hook.json", "hooks")
ANSWERED = ATTEMPT | {"answer": "no such user +49 151 12345678", "detail": "550 no such user"}
Erase = Callable[..., ErasureResult]


def theirs(id: str = "a", **changes: Any) -> DeadLetter:
    return dead(id, attempts=(ANSWERED,), headers={"x": NUMBER}, trace="00-ab", **changes)


def other(id: str = "b", body: str = "Hello", **changes: Any) -> DeadLetter:
    notification = sms(id, recipient=OTHER, body=body).to_dict()
    return dead(id, recipient=OTHER, notification=notification, **changes)


@pytest.fixture
def run(data: PersonalData) -> Erase:
    def act(mentions: bool = False) -> ErasureResult:
        return data.erase(data.find(parse_person(NUMBER)), actor="ann", mentions=mentions)

    return act


def everything_in(store: DeadLetterStore) -> str:
    """All that the database holds, as text."""
    lines = []
    with store.reading() as connection:
        for table in (
            "dead_letters",
            "dead_labels",
            "reveals",
            "batch_rows",
            "replay_letters",
            "erasures",
            "erasure_keys",
            "batches",
        ):
            rows = connection.exec_driver_sql(f"SELECT * FROM {table}").all()
            lines += [
                f"{table}: {[bytes(v) if isinstance(v, memoryview) else v for v in row]}"
                for row in rows
            ]
    return "\n".join(lines)


def test_a_stub_stays_for_statistics(store: DeadLetterStore, run: Erase) -> None:
    store.add([theirs("a"), theirs("file-2f:17", reason=Reason.REFUSED), other()])
    assert run().counts["letters"] == 2
    (row,) = store.get(1)
    letter = row.letter
    assert (row.state, letter.channel, letter.reason) == ("erased", "sms", "recipient_refused")
    assert letter.dead_at == NOW
    assert (letter.id, letter.recipient, letter.notification, letter.labels) == (
        None,
        None,
        None,
        {},
    )
    assert letter.attempts[0]["provider"] == "acme"
    assert letter.attempts[0]["code"] == "550"
    assert "answer" not in letter.attempts[0]
    assert store.counts_by("reason", DeadLetterFilter()) == {"recipient_refused": 2, "refused": 1}
    assert store.count(DeadLetterFilter(batch="file-2f")) == 1
    assert store.count(DeadLetterFilter(recipient=NUMBER)) == 0
    assert store.get("b")[0].letter.recipient == OTHER
    for trace in ("15112345678", "151 12345678", "Привет", "user +49", "00-ab", "file-2f:17"):
        assert trace not in everything_in(store)


@postgresql_in_release
def test_once_more_changes_nothing(store: DeadLetterStore, run: Erase, data: PersonalData) -> None:
    store.add([theirs()])
    assert run().counts["letters"] == 1
    before = everything_in(store)
    assert run().counts["letters"] == 0
    assert everything_in(store) == before
    assert len(data.archive.erasures(person=parse_person(NUMBER).key)) == 1


@postgresql_in_release
def test_a_copy_of_an_erased_letter_does_not_bring_it_back(
    store: DeadLetterStore, run: Erase
) -> None:
    store.add([theirs()])
    run()
    assert store.add([theirs()]) == 0
    assert "15112345678" not in everything_in(store)
    assert store.add([theirs("new")]) == 1, "what is new is there again"
    assert run().counts["letters"] == 1


def test_letters_that_come_meanwhile_go_as_well(
    store: DeadLetterStore, data: PersonalData, ledger: Ledger
) -> None:
    store.add([theirs()])
    found = data.find(parse_person(NUMBER))
    claim(ledger, "later")
    store.add([theirs("later")])
    done = data.erase(found, actor="ann")
    assert (done.counts["letters"], done.counts["records"]) == (2, 1)


def test_letters_arrive_while_others_are_erased(
    archive_url: str, store: DeadLetterStore, run: Erase
) -> None:
    store.add([theirs(f"n-{n}") for n in range(150)])

    def arrive() -> None:
        with closing(DeadLetterStore(archive_url)) as own:
            for n in range(10):
                own.add([other(f"o-{n}")])

    thread = threading.Thread(target=arrive)
    thread.start()
    try:
        assert run().counts["letters"] == 150
    finally:
        thread.join()
    assert store.count(DeadLetterFilter(state="open")) == 10


@on_postgresql
def test_a_replay_that_is_noted_meanwhile(
    archive_url: str, postgres: PostgresServer, store: DeadLetterStore, run: Erase
) -> None:
    """Each waits for the other's rows, unless both take them in the same order."""
    store.add([theirs()])
    with closing(BatchStore(archive_url)) as batches:
        batches.begin(Batch(name="r"), [1])
    erased: list[ErasureResult] = []
    thread = threading.Thread(target=lambda: erased.append(run()))
    name = archive_url.rpartition("/")[2]
    waits = f"SELECT 1 FROM pg_stat_activity WHERE datname = '{name}' AND wait_event_type = 'Lock'"
    with store.writing() as connection:
        connection.exec_driver_sql("UPDATE replay_letters SET result = 'sent'")
        thread.start()
        eventually(lambda: postgres.execute("postgres", waits), "the erasure waits")
        connection.exec_driver_sql("UPDATE dead_letters SET state = 'replayed'")
    thread.join()
    assert [each.counts["letters"] for each in erased] == [1]


def test_messages_that_nobody_could_read(
    store: DeadLetterStore, run: Erase, data: PersonalData
) -> None:
    store.add(
        [
            raw(b"\xff to: 0049 151 12345678"),
            raw(json.dumps({"to": NUMBER, "é": "\u00e9"}).encode()),
            raw(b"junk"),
            dead("bare", channel="sms", recipient="0151 12345678", notification=None),
            dead("odd", channel="sms", recipient="0151-12345678", notification={"x": NUMBER}),
        ]
    )
    assert len(data.find(parse_person(NUMBER)).json_report["unreadable_messages"]) == 4
    assert run().counts["messages"] == 4
    assert store.count(DeadLetterFilter(state="erased")) == 4


@postgresql_in_release
def test_letters_to_others_are_left_unless_told(store: DeadLetterStore, run: Erase) -> None:
    store.add([other("b", "call 0151 12345678, please"), other("c")])
    done = run()
    assert (done.counts["mentions"], done.counts["letters"]) == (0, 0)
    assert done.left == ["1 letters to others name them (1): --mentions erases them"]
    assert run(mentions=True).counts["mentions"] == 1
    assert [row.letter.id for row in store.find(DeadLetterFilter(state="open"))] == ["c"]


@pytest.mark.parametrize(
    ("channel", "recipient", "others"),
    [
        ("email", "brien@example.com", ["o'brien@example.com", "x=brien@example.com"]),
        ("email", "ada@example.com", ["ada@example.com.au", "not-ada@example.com"]),
        ("webhook", "https://example.com/hook", [f"https://example.com/{p}" for p in PATHS]),
        ("sms", "+12015550123", ["+492015550123", "+120155501234"]),
    ],
)
def test_whoever_has_a_part_of_their_name_is_somebody_else(
    store: DeadLetterStore,
    data: PersonalData,
    channel: str,
    recipient: str,
    others: list[str],
) -> None:
    store.add(
        [
            dead(f"n-{n}", channel=channel, recipient=each, notification={"recipient": each})
            for n, each in enumerate([recipient, recipient.upper(), f"<{recipient}>", *others])
            if each == recipient or channel == "email" or n > 1
        ]
    )
    data.erase(data.find(parse_person(recipient, "US")), actor="ann")
    left = [row.letter.recipient for row in store.find(DeadLetterFilter(state="open", oldest=True))]
    assert left == others


def test_a_number_that_is_a_number(store: DeadLetterStore, run: Erase) -> None:
    store.add([other()])
    digits = NUMBER.removeprefix("+")
    for what in (digits, f'{{"to": [{digits}], "n": 1, "x": true}}'):
        store.store_reveal("ann", what, 1)
    assert run().counts["texts: reveals"] == 2
    assert [each.what for each in store.reveals(9)] == [
        '{"to":["[erased]"],"n":1,"x":true}',
        '"[erased]"',
    ]


def test_texts_beside_the_letters(
    archive_url: str, store: DeadLetterStore, run: Erase, data: PersonalData
) -> None:
    store.add([theirs(), other()])
    store.store_reveal("ann", f"dead list --recipient {NUMBER}", 1)
    source = {"replay": {"wanted": {"text": "é 0151 12345678"}}}
    with closing(BatchStore(archive_url)) as batches:
        batches.add(Batch(name="r", source=source, corrections={"recipient": NUMBER}))
    assert data.find(parse_person(NUMBER)).json_report["texts"] == {"reveals": 1, "batches": 1}
    done = run()
    assert (done.counts["texts: reveals"], done.counts["texts: batches"]) == (1, 1)
    (reveal,) = store.reveals(9)
    assert reveal.what == "dead list --recipient [erased]"
    with closing(BatchStore(archive_url)) as batches:
        kept = batches.get("r")
    assert kept.source == {"replay": {"wanted": {"text": "é [erased]"}}}
    assert kept.corrections == {"recipient": "[erased]"}
    assert "12345678" not in everything_in(store)


@postgresql_in_release
def test_the_ledger_forgets_with_the_archive(
    store: DeadLetterStore, run: Erase, ledger: Ledger
) -> None:
    store.add([theirs("a"), theirs("z")])
    claim(ledger, "a")
    assert run().counts["records"] == 1


@postgresql_in_release
def test_whether_somebody_was_erased(
    store: DeadLetterStore, run: Erase, data: PersonalData
) -> None:
    who = parse_person(NUMBER)
    assert data.archive.erasures(person=who.key) == []
    store.add([theirs()])
    run()
    (erasure,) = data.archive.erasures(person=who.key)
    assert (erasure.actor, erasure.letters) == ("ann", 1)
    assert data.archive.erasures(person=parse_person(OTHER).key) == []
    assert data.archive.erasures(9) == [erasure]
    assert who.key not in everything_in(store)


@pytest.mark.promise
def test_nothing_of_them_is_left_in_the_files(
    tmp_path: Path, settings_for: Callable[[str], Settings]
) -> None:
    url, who = f"sqlite:///{tmp_path}/files.sqlite3", parse_person(NUMBER)
    with closing(DeadLetterStore(url)) as store, PersonalData(settings_for(url)) as data:
        store.create()
        for start in range(0, 1000, 100):
            some = range(start, start + 100)
            times = {n: NOW + timedelta(days=n * 7919 % 1000) for n in some}
            # Rows are moved from page to page while some come between others.
            store.add([(other if n % 3 else theirs)(f"n-{n}", dead_at=times[n]) for n in some])
        assert data.erase(data.find(who), actor="ann").shredded
        files = list(tmp_path.glob("files.sqlite3*"))
        assert files
        assert not [file for file in files if b"15112345678" in file.read_bytes()]
        # Only the mark has the hash: in its row and its index, and until it expires.
        stored = b"".join(file.read_bytes() for file in files)
        assert stored.count(who.key.encode()) == stored.count(f"erasure-mark:{who.key}".encode())
        purged = purge_expired_subjects(
            store, datetime.now(UTC) + timedelta(days=91), lambda: False
        )
        assert purged == 2, "a mark for SMS, and one for WhatsApp"
        assert data.archive.vacuum()
        assert not [file for file in files if who.key.encode() in file.read_bytes()]


def test_the_files_cannot_be_written_anew(tmp_path: Path) -> None:
    """Somebody writes, or reads for long: that is said, and is no error."""
    url = f"sqlite:///{tmp_path}/files.sqlite3"
    with closing(DeadLetterStore(url)) as store, closing(PrivacyStore(url)) as privacy:
        store.create()
        with privacy.reading() as pooled:
            pooled.exec_driver_sql("PRAGMA busy_timeout=100")
        with store.writing():
            assert not privacy.vacuum()
        with store.reading() as connection:
            connection.exec_driver_sql("SELECT * FROM meta").fetchone()
            assert not privacy.vacuum()
        assert privacy.vacuum()


@postgresql_in_release
def test_what_is_known_is_shown_and_exported(
    store: DeadLetterStore, data: PersonalData, ledger: Ledger
) -> None:
    store.add([theirs(), other("b", f"ask {NUMBER}")])
    claim(ledger, "a")
    found = data.find(parse_person(NUMBER))
    shown = found.json_report
    assert (shown["letters"], shown["mentions"], shown["ledger"]) == (1, [2], 1)
    assert shown["letters_by_reason"] == {"recipient_refused": 1}
    assert NUMBER not in json.dumps(shown)
    assert shown["queues"] is None
    exported = data.export(found)
    assert exported["recipient"] == NUMBER
    assert exported["dead_letters"][0]["notification"]["recipient"] == NUMBER
    assert exported["ledger_records"][0]["id"] == "a"


SCHEDULES = {
    "theirs": {"recipient": "+49 151 12345678", "body": "Hi", "every": "1h"},
    "other": {"recipient": OTHER, "body": f"ask {NUMBER}", "every": "1h"},
    "nobody": {"recipient": OTHER, "body": "Hi", "every": "1h"},
}


@postgresql_in_release
def test_schedules(settings: Settings, data: PersonalData, run: Erase) -> None:
    """Those to nobody else go; what a file or a text has is for a person to change."""
    with Schedules(settings) as schedules:
        for name, values in SCHEDULES.items():
            schedules.add(name, {"channel": "sms", **values})
        schedules.send_at(sms("once"), datetime.now(UTC) + timedelta(days=1))
        filed = {"channel": "sms", **SCHEDULES["theirs"]}
        schedules.put([read_schedule(settings, schedules.templates, "filed", filed, origin="file")])
        schedules.pause("theirs")
        assert sorted(data.find(parse_person(NUMBER)).json_report["schedules"]) == [
            *("filed", "once", "other", "theirs"),
        ]
        done = run()
        assert done.counts["schedules"] == 2
        assert schedules.names() == ["filed", "nobody", "other"]
    assert sorted(done.left) == [
        "schedule filed names them in config/schedules: edit it there, then notify schedule apply"
        " --yes",
        "schedule other names them: notify schedule edit other, or remove it",
    ]
    assert run().counts["schedules"] == 0


def test_a_schedule_names_them_at_the_start_of_a_line(
    settings: Settings, data: PersonalData
) -> None:
    recipient, body = "ada@example.com", "Write to\nada@example.com"
    with Schedules(settings) as schedules:
        schedules.add("other", {"channel": "sms", **SCHEDULES["other"], "body": body})
    assert data.find(parse_person(recipient)).json_report["schedules"] == ["other"]


def test_schedules_that_cannot_be_read_are_searched_or_named(
    settings: Settings, run: Erase
) -> None:
    with Schedules(settings) as schedules:
        for name, values in SCHEDULES.items():
            schedules.add(name, {"channel": "sms", **values})
            damaged = schedules.get(name).definition.encode()[:-5] + b"\xff"
            schedules.redis.hset(schedules.prefix + name, "definition", damaged)
        schedules.redis.set(schedules.prefix + "other", f"no hash, {NUMBER}")
        assert all(schedules.write(replace(e, score=QUARANTINED) for e in schedules.entries()))
        assert sorted(run().left) == [
            "schedule other cannot be read, and was not searched: notify schedule remove other"
            " --yes",
            "schedule theirs cannot be read, and names them: notify schedule remove theirs --yes",
        ]
        schedules.remove("other")
        schedules.remove("theirs")
        assert run().left == []


def test_what_strangers_put_into_names_goes_too(store: DeadLetterStore, run: Erase) -> None:
    strange = {"provider": "ada@example.com", "code": f"no {NUMBER}", "at": NUMBER, "ms": NUMBER}
    store.add([dead("a", attempts=(ANSWERED | strange,), priority="+4917011111111")])
    assert run().counts["letters"] == 1
    (row,) = store.get(1)
    assert (row.letter.priority, row.letter.provider, row.code) == (None, None, None)
    assert row.letter.attempts[0] == {
        "generation": 1,
        "attempt": 1,
        "outcome": "permanent",
        "reason": "recipient_refused",
        "detail": "",
        "code": "",
    }
    assert "example.com" not in everything_in(store)

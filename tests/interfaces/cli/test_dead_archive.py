"""``notify dead`` on an archive that is filled: no server is needed."""

import csv
import json
from collections.abc import Callable, Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from notify.core.outcomes import Reason
from notify.stores.archive import DeadLetterFilter, DeadLetterStore
from tests.support.archive.databases import on_sqlite, postgresql_in_release
from tests.support.archive.dead_letters import ATTEMPT, dead, raw, replayed, sms
from tests.support.archive.postgres import PASSWORD, QUOTED, PostgresServer
from tests.support.cli.running import Ran

pytestmark = pytest.mark.essential

PHONE = "+4915112345678"
SECRET = "Code 271828"
Shell = Callable[..., Ran]
ANSWER = {"code": "421", "answer": "try later", "provider": "mails", "outcome": "temporary"}
MAIL: dict[str, Any] = {
    "channel": "email",
    "recipient": "ada@example.com",
    "attempts": (ATTEMPT, ATTEMPT | ANSWER | {"attempt": 2, "reason": "provider_busy"}),
    "notification": {"subject": "=1+1", "body": SECRET, "template": "welcome"},
    "labels": {"team": "shop"},
    "headers": {"x-death": [{"queue": "notify.email.normal", "reason": "rejected", "count": 2}]},
}


@pytest.fixture
def offline(offline: Shell, archive_url: str, monkeypatch: pytest.MonkeyPatch) -> Shell:
    """On each of the databases."""
    monkeypatch.setenv("NOTIFY_ARCHIVE_URL", archive_url)
    return offline


@pytest.fixture
def store(archive_url: str) -> Iterator[DeadLetterStore]:
    """Two letters of this minute, and two of long ago."""
    with closing(DeadLetterStore(archive_url)) as opened:
        opened.create()
        recent = datetime.now(UTC)
        old = recent - timedelta(days=200)
        opened.add(
            [
                dead("file-2f:17", dead_at=old, notification=sms("x", body=SECRET).to_dict()),
                dead("mail", dead_at=old + timedelta(days=1), **MAIL),
                dead("new", dead_at=recent, reason=Reason.RETRIES_EXHAUSTED),
                raw().evolve(dead_at=recent + timedelta(seconds=1)),
            ]
        )
        replayed(opened, 1)
        yield opened


def ids(ran: Ran) -> list[str | None]:
    return [letter["id"] for letter in json.loads(ran.out)["dead_letters"]]


@pytest.mark.parametrize(
    ("options", "found"),
    [
        ((), [None, "new", "mail", "file-2f:17"]),
        (("--sort", "oldest", "--limit", "2"), ["file-2f:17", "mail"]),
        (("--limit", "1", "--page", "2"), ["new"]),
        (("--after", "3"), ["mail", "file-2f:17"]),
        (("--id", "mail"), ["mail"]),
        (("--channel", "email", "--provider", "mails", "--code", "421"), ["mail"]),
        (("--label", "team=shop"), ["mail"]),
        (("--label", "team=shop", "--label", "team=ops"), []),
        (("--label", "team=shop", "--label", "team=shop"), ["mail"]),
        (("--batch", "file-2f"), ["file-2f:17"]),
        (("--template", "welcome"), ["mail"]),
        (("--recipient", "Ada@example.COM"), ["mail"]),
        (("--recipient", "+49 (0)151 1234-5678"), ["new", "file-2f:17"]),
        (("--text", "CODE 2718"), ["mail", "file-2f:17"]),
        (("--schedule", "none"), []),
        (("--state", "replayed"), ["file-2f:17"]),
        (("--since", "1d"), [None, "new"]),
        (("--until", "1d", "--since", "2020-01-01T00:00+02:00"), ["mail", "file-2f:17"]),
        (("--reason", "retries_exhausted"), ["new"]),
    ],
)
def test_list(
    store: DeadLetterStore, offline: Shell, options: tuple[str, ...], found: list[Any]
) -> None:
    assert ids(offline("dead", "list", *options, "--json")) == found


@postgresql_in_release
def test_a_table_is_masked_and_says_how_to_go_on(store: DeadLetterStore, offline: Shell) -> None:
    ran = offline("dead", "list", "--limit", "2")
    assert ran.out.endswith("2 of 4\nmore: --after 3\n")
    for last in (("--limit", "2", "--after", "3"), ("--limit", "2", "--page", "2")):
        assert offline("dead", "list", *last).out.endswith("\n2 of 4\n")
    assert "+49***78" in ran.out
    assert PHONE not in offline("dead", "list").out
    assert store.reveals(9) == []
    revealed = offline("dead", "list", "--reveal")
    assert PHONE in revealed.out
    assert [each.what for each in store.reveals(9)] == ["dead list 4, 3, 2, 1"]


@pytest.mark.parametrize("command", ["list", "count", "purge", "replay"])
def test_no_text_is_not_every_text(store: DeadLetterStore, offline: Shell, command: str) -> None:
    options = ["--keep", "0"] if command == "purge" else []
    ran = offline("dead", command, "--text", "", *options)
    assert (ran.code, ran.err) == (2, "notify: --text: must not be empty\n")


def test_counts(store: DeadLetterStore, offline: Shell) -> None:
    ran = json.loads(offline("dead", "count", "--by", "channel", "--json").out)
    assert ran == {"by": "channel", "total": 4, "counts": {"sms": 2, "": 1, "email": 1}}
    table = offline("dead", "count", "--by", "label.team", "--channel", "email")
    assert "shop" in table.out
    assert table.out.endswith("1 in all\n")
    assert "(none)" in offline("dead", "count", "--by", "code").out


@postgresql_in_release
def test_a_story_for_people(store: DeadLetterStore, offline: Shell) -> None:
    history = offline("dead", "show", "mail").out
    for part in (
        "Dead letter 2, open: email to a***@example.com, id mail",
        "template welcome",
        "labels team=shop",
        "priority normal",
        "attempt 1 through acme was refused after 12 ms",
        "code 550 means: the mailbox does not exist",
        "attempt 2 through mails failed temporarily",
        "code 421 means: the mail server is shutting down or too busy",
        "response: try later",
        "the provider was overloaded, or we exceeded its rate limit (provider_busy)",
        "given up (recipient_refused)\n      the provider says that",
        "550 no such user",
        "RabbitMQ dead-lettered it from notify.email.normal 2 times (rejected)",
        "What to do: correct the recipient",
    ):
        assert part in history
    assert SECRET not in history
    assert "=1+1" not in history
    assert SECRET in offline("dead", "show", "2", "--reveal").out
    assert [each.what for each in store.reveals(9)] == ["dead show 2"]


@postgresql_in_release
def test_a_story_with_replays(store: DeadLetterStore, offline: Shell) -> None:
    history = offline("dead", "show", "1").out
    assert "sent again by ann" in history
    assert "What to do: nothing: it was sent again\nCommand: notify status file-2f:17" in history
    (facts,) = json.loads(offline("dead", "show", "1", "--json").out)
    assert (facts["batch"], facts["replays"][0]["new_generation"]) == ("file-2f", 2)
    assert facts["attempts"][0]["means"]
    assert "notification" not in facts


def test_a_story_of_what_could_not_be_read(store: DeadLetterStore, offline: Shell) -> None:
    history = offline("dead", "show", "4").out
    assert "no attempt is known" in history
    assert "to nobody known, id unknown" in history
    assert "junk" not in history
    assert "junk" in offline("dead", "show", "4", "--reveal").out


def test_attempts_of_strangers_are_told_as_far_as_they_go(
    store: DeadLetterStore, offline: Shell
) -> None:
    odd: dict[str, Any] = {"attempt": "x", "outcome": 7, "reason": None, "ms": None, "at": []}
    odd |= {"provider": "[/b]\ud800", "code": "[/b]"}
    odder: dict[str, Any] = {"code": 5, "outcome": {"x": []}}
    headers = {"x-death": ["?", {}, {"count": "many"}]}
    content = {"body": "\x1b[31m\u202e\ud800\nWhat to do: send money", "subject": 7}
    store.add(
        [
            dead(
                "odd",
                attempts=(odder, odd),
                headers=headers,
                notification=content,
            )
        ],
    )
    for options in ((), ("--json",), ("--reveal",), ("--reveal", "--json")):
        ran = offline("dead", "show", "odd", *options)
        assert (ran.code, ran.err) == (0, "")
        assert "\x1b" not in ran.out
        assert "\nWhat to do: send money" not in ran.out
    assert "[/b]" in offline("dead", "list").out


def test_an_export_of_lines(store: DeadLetterStore, offline: Shell, tmp_path: Path) -> None:
    target = tmp_path / "out.jsonl"
    ran = offline("dead", "export", "--output", str(target))
    assert ran.out == f"4 dead letters in {target}\n"
    lines = [json.loads(line) for line in target.read_text().splitlines()]
    assert [line["id"] for line in lines] == [None, "new", "mail", "file-2f:17"]
    assert len(lines[2]["attempts"]) == 2
    assert PHONE not in target.read_text()
    assert SECRET not in target.read_text()
    assert target.stat().st_mode & 0o777 == 0o600
    again = offline("dead", "export", "--output", str(target), "--channel", "sms", "--reveal")
    assert again.code == 0
    assert json.loads(target.read_text().splitlines()[1])["notification"]["body"] == SECRET
    assert [(each.what, each.letters) for each in store.reveals(1)] == [
        ("dead export --format jsonl", 2)
    ]


def test_an_export_for_spreadsheets(store: DeadLetterStore, offline: Shell, tmp_path: Path) -> None:
    target = tmp_path / "out.csv"
    offline("dead", "export", "--format", "csv", "--output", str(target), "--reveal")
    with target.open(newline="", encoding="utf-8") as file:
        rows = {row["id"]: row for row in csv.DictReader(file)}
    assert (rows["mail"]["subject"], rows["mail"]["attempts"]) == ("'=1+1", "2")
    assert rows["file-2f:17"]["recipient"] == PHONE
    assert rows["mail"]["answer"] == "try later"


RUN = "=+-@\uff1d\uff0b\uff0d\uff20"
HOSTILE = [
    "+1+cmd|' /C calc'!A0",
    "+1;2",
    "\n=1",
    "-1",
    "@SUM(1)",
    "no such hook;=cmd|'/C calc'!A0;",
    'x";"=1',
    "x\t =1",
    "x|-1",
    "x\r\n=1\r=2",
    "\uff1d1+1",
    "x; \uff0b1",
]


@pytest.mark.parametrize("text", HOSTILE)
def test_no_cell_is_a_formula_whatever_separates(
    store: DeadLetterStore, offline: Shell, tmp_path: Path, text: str
) -> None:
    store.add([dead("odd", recipient=text, attempts=(ATTEMPT | {"answer": text},))])
    target = tmp_path / "out.csv"
    offline("dead", "export", "--format", "csv", "--output", str(target), "--reveal", "--id", "odd")
    for separator in ",;\t|":
        with target.open(newline="", encoding="utf-8") as file:
            cells = [cell for row in csv.reader(file, delimiter=separator) for cell in row]
        assert [each for each in cells if each.lstrip(' "\t\r\n')[:1] in set(RUN)] == []


def test_an_export_that_cannot_be_written(
    store: DeadLetterStore, offline: Shell, tmp_path: Path
) -> None:
    ran = offline("dead", "export", "--output", str(tmp_path / "no" / "out.csv"))
    assert (ran.code, ran.out) == (2, "")
    assert "cannot be written: No such file or directory" in ran.err


def test_a_purge_shows_before_it_does(store: DeadLetterStore, offline: Shell) -> None:
    ran = offline("dead", "purge", "--older-than", "90d")
    assert "2 would be deleted; repeat with --yes" in ran.out
    assert len(ids(offline("dead", "list", "--json"))) == 4
    done = json.loads(offline("dead", "purge", "--older-than", "90d", "--yes", "--json").out)
    assert done == {"done": True, "letters": 2, "by_reason": {"recipient_refused": 2}}
    assert ids(offline("dead", "list", "--json")) == [None, "new"]


def test_open_letters_that_are_new_stay(store: DeadLetterStore, offline: Shell) -> None:
    assert "2 would be deleted" in offline("dead", "purge", "--keep", "0").out
    assert "4 would be deleted" in offline("dead", "purge", "--keep", "0", "--open").out
    assert "1 would be deleted" in offline("dead", "purge", "--keep", "3", "--open").out


@pytest.mark.parametrize("options", [("--json",), ()])
@on_sqlite
def test_an_archive_moves_to_postgresql(
    store: DeadLetterStore,
    offline: Shell,
    postgres: PostgresServer,
    options: tuple[str, ...],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    secret = tmp_path / "secret"
    secret.write_text(f"{PASSWORD}\n", encoding="utf-8")
    with postgres.database(empty=True) as target:
        bare = target.replace(f":{QUOTED}", "")
        command = ("dead", "copy", "--to", bare, "--password-file", str(secret), *options)
        dry = offline(*command)
        assert (dry.code, dry.out.count("hunter2")) == (0, 0)
        assert ("nothing was changed" in dry.out) or json.loads(dry.out)["done"] is False
        done = offline(*command, "--yes")
        assert done.code == 0, done.err
        assert "rows were copied" in done.out or json.loads(done.out)["rows"]["dead_letters"] == 4
        again = offline(*command, "--yes")
        assert (again.code, "is not empty" in again.err) == (2, True)
        monkeypatch.setenv("NOTIFY_ARCHIVE_URL", bare)
        monkeypatch.setenv("NOTIFY_ARCHIVE_PASSWORD_FILE", str(secret))
        assert len(ids(offline("dead", "list", "--json"))) == 4
    assert store.count(DeadLetterFilter()) == 4


def test_a_dry_run_of_a_copy_makes_nothing(
    store: DeadLetterStore, offline: Shell, tmp_path: Path
) -> None:
    target = tmp_path / "new.sqlite3"
    dry = offline("dead", "copy", "--to", f"sqlite:///{target}")
    assert f"rows would be copied to sqlite:///{target}" in dry.out
    assert not target.exists()
    assert offline("dead", "copy", "--to", f"sqlite:///{target}", "--yes").code == 0
    with closing(DeadLetterStore(f"sqlite:///{target}")) as copied:
        assert copied.find(DeadLetterFilter()) == store.find(DeadLetterFilter())


def test_who_had_it_shown_is_noted(store: DeadLetterStore, offline: Shell) -> None:
    offline("dead", "show", "mail", "--reveal")
    (seen,) = json.loads(offline("dead", "reveals", "--json").out)
    assert (seen["command"], seen["letters"]) == ("dead show 2", 1)
    assert "dead show 2" in offline("dead", "reveals").out


@pytest.mark.parametrize(
    ("arguments", "problem"),
    [
        (("dead", "list", "--label", "team"), "--label: must be NAME=VALUE"),
        (("dead", "list", "--since", "soon"), "must be like 2027-03-01"),
        (("dead", "list", "--since", "99999999999d"), "must be like 2027-03-01"),
        (("dead", "count", "--by", "recipient"), "--by: must be one of reason"),
        (("dead", "purge"), "say which: --older-than, --keep or both"),
        (("dead", "purge", "--older-than", "old"), "--older-than: must be a time"),
        (("dead", "export"), "Missing option '--output'"),
        (("dead", "copy"), "Missing option '--to'"),
        (("dead", "copy", "--to", "mysql://h/d"), "must be sqlite:///FILE or postgresql://"),
        (
            ("dead", "copy", "--to", "postgresql://h/d", "--password-file", "/x"),
            "cannot be read",
        ),
    ],
)
def test_wrong_input(offline: Shell, arguments: tuple[str, ...], problem: str) -> None:
    ran = offline(*arguments)
    assert ran.code == 2
    assert problem in ran.err

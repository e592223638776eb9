"""What strangers write never reaches a terminal as a command, and is still to be seen."""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path

import pytest

from notify.runtime.telemetry.logs import legible
from notify.stores.archive import DeadLetterStore
from tests.support.archive.dead_letters import ATTEMPT, dead
from tests.support.cli.running import Ran

ROOT = Path(__file__).parents[3]
# Clears the screen, sets the title, turns the direction; the second is one character for ESC [.
HOSTILE = "\x1b[2J\x9b31m\x1b]0;owned\x07\u202etxt.exe\u2066\r"
HIDDEN = re.compile("[\x00-\x09\x0b-\x1f\x7f-\x9f\u200e\u200f\u202a-\u202e\u2066-\u2069]")


@pytest.fixture
def letter(offline: Callable[..., Ran], tmp_path: Path) -> Iterator[None]:
    """A dead letter that a stranger wrote."""
    attempt = ATTEMPT | {"provider": HOSTILE, "code": HOSTILE, "answer": HOSTILE}
    with closing(DeadLetterStore(f"sqlite:///{tmp_path}/archive.sqlite3")) as store:
        store.create()
        store.add(
            [
                dead(
                    "odd",
                    recipient=HOSTILE,
                    detail=HOSTILE,
                    labels={"team": HOSTILE},
                    attempts=(attempt,),
                )
            ]
        )
        store.store_reveal(HOSTILE, HOSTILE, 1)
        yield


@pytest.mark.parametrize(
    "command",
    [
        ("dead", "list", "--reveal"),
        ("dead", "count", "--by", "provider"),
        ("dead", "count", "--by", "label.team"),
        ("dead", "show", "odd", "--reveal"),
        ("dead", "reveals"),
    ],
)
def test_what_the_archive_shows(
    letter: None, offline: Callable[..., Ran], command: tuple[str, ...]
) -> None:
    ran = offline(*command)
    assert ran.code == 0, ran.err
    assert HIDDEN.findall(ran.out) == []
    assert "\\u001b[2J" in ran.out
    facts = offline(*command, "--json")
    assert HIDDEN.findall(facts.out) == []
    assert HOSTILE in _texts(json.loads(facts.out)), "JSON says exactly what it was"


def _texts(value: object) -> Iterator[str]:
    if isinstance(value, dict):
        yield from value
        for each in value.values():
            yield from _texts(each)
    elif isinstance(value, list):
        for each in value:
            yield from _texts(each)
    elif isinstance(value, str):
        yield value


@pytest.mark.parametrize(
    "command",
    [
        (HOSTILE,),
        ("dead", HOSTILE),
        ("dead", "show", HOSTILE),
        ("dead", "list", f"--{HOSTILE}"),
        ("dead", "list", "--reason", HOSTILE),
        ("send", "--file", HOSTILE),
        ("send", "sms", HOSTILE, "--body", "a"),
        ("--config", HOSTILE, "config", "check"),
    ],
)
def test_what_an_error_quotes(offline: Callable[..., Ran], command: tuple[str, ...]) -> None:
    ran = offline(*command)
    assert ran.code != 0
    assert HIDDEN.findall(ran.out + ran.err) == []


def test_texts_that_need_nothing_stay() -> None:
    for text in ("Grüße 😎\n\tשלום", "família 👩‍👩‍👧", ""):
        assert legible(text) == text


def test_nothing_else_writes_to_the_terminal() -> None:
    """A command prints with ``echo``, ``print_json`` and ``print_table`` only."""
    writes = re.compile(r"(?<![.\w])print\(|click\.s?echo\(|sys\.std(out|err)\.write\(")
    found = {
        path.name
        for path in (ROOT / "notify/cli").glob("*.py")
        if writes.search(path.read_text(encoding="utf-8"))
    }
    assert found == {"context.py"}

"""Texts through standard input: what stands on a command line is seen by every account."""

import io
import json
import sys
from collections.abc import Callable

import pytest

from tests.support.cli.running import Ran

PHONE = "+491701234567"
SMS = ("send", "sms", PHONE, "--preview")


@pytest.fixture
def piped(
    offline: Callable[..., Ran], monkeypatch: pytest.MonkeyPatch
) -> Callable[[bytes, tuple[str, ...]], Ran]:
    def run(given: bytes, arguments: tuple[str, ...]) -> Ran:
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(given)))
        return offline(*arguments)

    return run


HOOK = ("send", "webhook", "https://example.com/hook", "--preview")


@pytest.mark.parametrize(
    ("given", "posted"),
    [
        (b"Your code is 5521\n", "Your code is 5521"),
        (b"Your code is 5521\r\n", "Your code is 5521"),
        ("Grüße".encode(), "Grüße"),
        (b"two\nlines\n\n", "two\nlines\n"),
    ],
)
def test_a_body(piped: Callable[[bytes, tuple[str, ...]], Ran], given: bytes, posted: str) -> None:
    ran = piped(given, (*HOOK, "--body", "-"))
    assert (ran.code, json.loads(ran.out)) == (0, {"body": posted})


def test_data(piped: Callable[[bytes, tuple[str, ...]], Ran]) -> None:
    assert json.loads(piped(b'{"code": 5521}\n', (*HOOK, "--data", "-")).out) == {"code": 5521}


@pytest.mark.parametrize(
    ("given", "arguments", "problem"),
    [
        (b"", (*HOOK, "--body", "-"), "'--body': standard input is empty"),
        (b"\n", (*HOOK, "--body", "-"), "'--body': standard input is empty"),
        (b"\xff", (*HOOK, "--body", "-"), "'--body': standard input is not UTF-8 text"),
        (
            b"a",
            (*HOOK, "--body", "-", "--data", "-"),
            "'--data': another option has standard input already",
        ),
        (
            b"a",
            ("send", "--file", "-", "--var", "code=-"),
            "--file -: no other option can also read standard input",
        ),
        (
            b"a",
            ("send", "--file", "-", "--body", "-"),
            "--file -: no other option can also read standard input",
        ),
    ],
)
def test_what_cannot_be(
    piped: Callable[[bytes, tuple[str, ...]], Ran],
    given: bytes,
    arguments: tuple[str, ...],
    problem: str,
) -> None:
    ran = piped(given, arguments)
    assert ran.code == 2
    assert problem in ran.err

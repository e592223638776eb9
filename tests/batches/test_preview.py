"""What a batch would send and how long that takes; on a terminal somebody is asked."""

import os
import pty
import subprocess
import sys
from pathlib import Path

import pytest

from notify.batches import Row
from notify.batches.preview import ChannelLoad, preview
from notify.batches.recipient_file import csv_rows
from notify.config import ChannelSettings
from tests.support.cli.running import NOWHERE
from tests.support.configs import EMAIL, SMS, load, write
from tests.support.deployment import ROOT, sms

LIMITS = '[providers.limits]\nrate = "20/m"\nunit = "segments"\n'
SMALL = "[queues.urgent]\nconcurrency = 1\n[queues.normal]\nconcurrency = 1\n"
RATE = '[providers.limits]\nrate = "10/s"\n'
SEGMENTS = RATE + 'unit = "segments"\n'


def channel(tmp_path: Path, *providers: str) -> ChannelSettings:
    texts = "".join(
        SMS.replace('"texts"', f'"texts-{number}"') + each for number, each in enumerate(providers)
    )
    return load(tmp_path, {"channels/sms.toml": SMALL + texts}).channel("sms")


@pytest.mark.parametrize(
    ("providers", "expected"),
    [
        (("",), None),
        ((RATE,), 100.0),
        ((SEGMENTS,), 300.0),
        ((RATE, SEGMENTS), 100.0),
        (("weight = 1\n" + RATE, "weight = 3\n" + SEGMENTS), 225.0),
        (("weight = 0\n" + RATE, "weight = 3\n" + SEGMENTS), 300.0),
        (("weight = 1\n" + RATE, "weight = 1\n"), 50.0),
        (("[providers.limits]\ndaily = 400\nurgent_share = 0\n",), 2 * 86400.0),
        ((RATE + "daily = 400\nurgent_share = 0\n",), 2 * 86400.0 + 20),
        ((RATE + "daily = 1000\nurgent_share = 0\n",), 100.0),
        ((RATE + "daily = 1000\nurgent_share = 0.2\n",), 86400.0 + 20),
    ],
)
def test_the_slowest_share_decides(
    tmp_path: Path, providers: tuple[str, ...], expected: float | None
) -> None:
    given = channel(tmp_path, *providers)
    large = ChannelLoad(messages=1000, segments=3000, bytes=500_000)
    assert large.seconds(given) == pytest.approx(expected)
    assert not ChannelLoad().seconds(given)


@pytest.mark.parametrize(("category", "expected"), [("news", 60), ("account", 2)])
def test_rows_count_at_the_providers_for_their_purpose(tmp_path, category, expected):
    dedicated = SMS.replace('"texts"', '"news"') + 'categories = ["news"]\n' + LIMITS
    settings = load(tmp_path, {"channels/sms.toml": SMALL + SMS + RATE + dedicated})
    rows = ChannelLoad()
    for _ in range(20):
        rows.add(sms(labels={"notify.category": category}), settings)
    assert rows.seconds(settings.channel("sms")) == pytest.approx(expected)


def test_what_a_source_has_is_counted(tmp_path: Path) -> None:
    text = "id,channel,recipient,subject,body\n"
    text += ",sms,+491701234567,," + "x" * 161 + "\n"
    text += ",sms,+491701234567,,a\n,email,ada@example.com,Hi,b\n"
    text += "x,email,ada@example.com,Hi,b\nx,email,bob@example.com,Hi,b\n,sms,1,,b\n"
    rejected: list[Row] = []
    rows = csv_rows(text.splitlines(keepends=True), "people.csv", "b")
    settings = load(tmp_path, {"channels/email.toml": EMAIL})
    found = preview(rows, settings, rejected=rejected.append)
    assert (found.rows, found.rejected, found.repeated, found.same_id) == (6, 1, 2, 1)
    assert (found.loads["sms"].messages, found.loads["sms"].segments) == (2, 3)
    assert found.loads["email"].messages == 3
    assert rejected == [found.first_rejected]


def on_a_terminal(directory: Path, answer: str, *arguments: str) -> tuple[int, str]:
    ours, theirs = pty.openpty()
    archive = {"NOTIFY_ARCHIVE_URL": f"sqlite:///{directory}/archive.sqlite3", "TERM": "dumb"}
    environ = dict(os.environ) | NOWHERE | archive | {"NOTIFY_CONFIG": str(directory)}
    process = subprocess.Popen(
        [sys.executable, "-m", "notify", *arguments],
        env=environ,
        cwd=ROOT,
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
    )
    os.close(theirs)
    os.write(ours, f"{answer}\n".encode())
    output = b""
    try:
        while chunk := os.read(ours, 4096):
            output += chunk
    except OSError:  # the other end is closed
        pass
    os.close(ours)
    return process.wait(30), output.decode().replace("\r", "")


@pytest.mark.needs_terminal
def test_numbers_are_shown_as_they_are_read_the_most_changed_first(tmp_path: Path) -> None:
    texts = '[texts]\ndefault_region = "DE"\n'
    write(tmp_path, {"channels/sms.toml": texts + SMALL + SMS})
    path = tmp_path / "people.csv"
    numbers = ["+491701234501"] * 9 + ["0170 1234502"] * 9 + ["+49 170 1234503"] * 9
    numbers += ["1701234504.0", "\u202a+49 (0)170 1234505\u202c"]
    path.write_text("channel,recipient,body\n" + "".join(f"sms,{n},x\n" for n in numbers))
    exited, output = on_a_terminal(tmp_path, "n", "send", "--file", str(path))
    assert exited == 1
    _, _, shown = output.partition("20 phone numbers reformatted, most changed first:\n")
    assert shown.splitlines()[:5] == [
        "  line 29: 1701234504.0 is +491701234504",
        "  line 30: +49 (0)170 1234505 is +491701234505",
        "  line 11: 0170 1234502 is +491701234502",
        "  line 12: 0170 1234502 is +491701234502",
        "  line 13: 0170 1234502 is +491701234502",
    ]


@pytest.mark.parametrize(("answer", "code"), [("n", 1), ("", 1), ("y", 4)])
@pytest.mark.needs_terminal
def test_what_would_be_sent_is_shown_and_confirmed(tmp_path: Path, answer: str, code: int) -> None:
    main = '[broker]\nconfirm_timeout = "0.5s"\n'
    write(tmp_path, {"channels/sms.toml": SMALL + SMS + LIMITS, "notify.toml": main})
    path = tmp_path / "people.csv"
    row = f"sms,+491701234567,{'x' * 200}\n"
    path.write_text("channel,recipient,body\n" + row * 30)
    command = ("send", "--file", str(path), "--rate", "2/s")
    exited, output = on_a_terminal(tmp_path, answer, *command)
    assert f"line 2: sms to +49***67, 2 segments\n  | {'x' * 200}\n" in output
    assert "sms: 30 notifications, 60 segments; about 3 min\n" in output
    assert "29 rows with the recipient of an earlier row: each is sent\n" in output
    assert "publishing at 2 rows a second: about 15 s\n" in output
    assert "Publish? [y/N]" in output
    assert ("nothing was published" in output) == (answer != "y")
    assert exited == code

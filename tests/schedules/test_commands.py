"""``notify schedule`` and ``notify send --at`` for whoever works with them."""

import json
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import redis

from notify.cli import main
from notify.cli.caller import Caller, FileOpener
from notify.core.notification import Notification
from notify.schedules import files
from notify.schedules.store import Schedules
from tests.schedules.commands import Shell, ok, read
from tests.schedules.people import table

pytestmark = pytest.mark.redis

PHONE = "+491701234567"
STANDUP = (
    "schedule add standup email team@example.com --subject Stand-up --body Soon"
    " --cron '0 9 * * 1-5' --zone Europe/Berlin"
)
FILE = f"""
[a]
cron = "0 9 * * *"
zone = "Europe/Berlin"
channel = "sms"
recipient = "{PHONE}"
body = "x"
[b]
every = "1h"
channel = "sms"
recipient = "{PHONE}"
body = "x"
"""


def names(shell: Shell, options: str = "") -> list[str]:
    return [row["name"] for row in read(shell, f"schedule list {options}")]


def test_every_option_arrives_and_nobody_is_named_without_reveal(shell: Shell) -> None:
    ok(
        shell,
        "schedule add all email team@example.com --subject Hi --body Text --html '<p>Text</p>'"
        " --cron '0 9 * * 1-5' --zone Europe/Berlin --start 2026-01-01 --end 2999-12-31"
        " --exclude 2027-12-24 --exclude 2027-12-31 --quiet '22:00-07:00' --quiet-policy skip"
        " --misfire run-all --grace 2h --cap 3 --jitter 30s --priority urgent"
        " --label team=ops --expires-after 1h --unsubscribe https://example.com/u --note why"
        " --paused",
    )
    facts = read(shell, "schedule show all --reveal")
    expected = {
        "misfire": {"policy": "run-all", "grace": 7200.0, "cap": 3},
        "jitter": 30.0,
        "paused": True,
        "note": "why",
        "cron": "0 9 * * 1-5",
        "start": "2025-12-31T23:00:00Z",
        "end": "2999-12-31T22:59:59Z",
        "exclude": ["2027-12-24", "2027-12-31"],
        "quiet": ["22:00-07:00"],
        "quiet_policy": "skip",
        "recipient": "team@example.com",
        "priority": "urgent",
        "body": "Text",
        "html": "<p>Text</p>",
        "unsubscribe": "https://example.com/u",
        "labels": {"team": "ops"},
        "expires_after": 3600.0,
        "state": "paused",
    }
    assert {key: facts[key] for key in expected} == expected
    assert "schedule show all" in ok(shell, "dead reveals").out
    for line in ("schedule list", "schedule show all", "schedule show all --json"):
        shown = ok(shell, line).out
        assert "team@example.com" not in shown
        assert "Text" not in shown


def test_adding_listing_editing_and_removing(shell: Shell) -> None:
    added = ok(shell, STANDUP).out
    assert "at 09:00 on Monday through Friday, in Europe/Berlin" in added
    ok(shell, f"schedule add hourly sms {PHONE} --body x --every 1h")
    assert names(shell) == ["hourly", "standup"]
    assert names(shell, "--prefix st --state active --origin command") == ["standup"]
    assert names(shell, "--state paused") == []
    again = shell(STANDUP)
    assert (again.code, "there is a schedule 'standup'; remove it first" in again.err) == (2, True)
    changed = read(shell, "schedule edit standup --body Later --zone Europe/London --grace 2h")
    assert {row["key"]: row["new"] for row in changed} == {
        "body": "5 characters",
        "zone": "Europe/London",
        "misfire": {"grace": 7200.0},
    }
    ok(shell, "schedule edit standup --every 1h --clear zone")
    facts = read(shell, "schedule show standup")
    assert (facts["every"], "cron" in facts, "zone" in facts) == (3600, False, False)
    assert shell("schedule edit standup --clear nothing").code == 2
    ok(shell, "schedule pause standup hourly")
    assert names(shell, "--state paused") == ["standup", "hourly"][::-1]
    ok(shell, "schedule resume hourly")
    assert "nothing was removed; repeat with --yes" in ok(shell, "schedule remove hourly").out
    assert ok(shell, "schedule remove hourly --yes").out == "hourly: removed\n"
    gone = shell("schedule remove hourly --yes")
    assert (gone.code, gone.err) == (1, "notify: there is no schedule 'hourly'\n")


def test_who_cannot_be_sent_to_is_refused(shell: Shell, tmp_path: Path) -> None:
    add = "schedule add bills sms --body x --every 1h"
    people = table(tmp_path / "people.csv", 3)
    wrong = table(tmp_path / "wrong.csv", 3, wrong=[1, 2, 3])
    for option, problem in (
        (f"--file {tmp_path}/none.csv", "none.csv: cannot be read"),
        (f"--file {wrong}", "wrong.csv:2: column recipient: "),
        ("--python notify.nothing:people", "python: notify.nothing:people: cannot be imported"),
        ("--python notify.core.notification:CHANNELS", "is no function"),
    ):
        ran = shell(f"{add} {option}")
        assert (ran.code, problem in ran.err) == (2, True), ran.err
    ok(shell, f"{add} --file {people} --spread 30m")
    assert read(shell, "schedule list")[0]["to"] == f"file {people}"


def test_preview_of_options_and_of_a_schedule(shell: Shell) -> None:
    line = "schedule preview --cron '30 2 * * *' --zone Europe/Berlin -n 3"
    assert "clock went forward" in ok(shell, f"{line} --from 2027-03-27T00:00:00Z").out
    ok(shell, f"{STANDUP} --quiet '08:00-10:00' --exclude 2027-03-30")
    found = read(shell, "schedule preview standup --from 2027-03-29T00:00:00Z -n 2")
    assert [each["note"] for each in found] == [
        "quiet hours: at 2027-03-29 10:00:00+02:00",
        "skipped: excluded",
    ]


def test_apply_makes_what_came_from_files_what_they_say(
    shell: Shell, tmp_path: Path, schedules: Schedules
) -> None:
    path = tmp_path / "config" / "schedules" / "team.toml"
    path.write_text(FILE)
    ok(shell, f"schedule add mine sms {PHONE} --body x --every 1h")
    assert "nothing was changed; repeat with --yes" in shell("schedule apply").err
    assert names(shell) == ["mine"]
    ok(shell, "schedule apply --yes")
    assert sorted(names(shell)) == ["a", "b", "mine"]
    assert read(shell, "schedule apply --yes") == []
    schedules.pause("a")
    path.write_text(FILE.replace('body = "x"', 'body = "y"', 1))
    (row,) = read(shell, "schedule apply --yes")
    assert (row["action"], row["name"], row["key"]) == ("change", "a", "body")
    # What does not say whether it is paused stays so.
    assert schedules.get("a").state == "paused"
    path.write_text(FILE.replace("[b]", "paused = false\n[b]"))
    ok(shell, "schedule apply --yes")
    assert schedules.get("a").state == "active"
    # What a command has stored is left alone, also under a name that a file has.
    path.write_text(FILE.partition("[b]")[0] + FILE.partition("[b]")[2].join(["[mine]", ""]))
    ran = shell("schedule apply --yes")
    assert "mine: is left alone" in ran.err
    assert sorted(names(shell)) == ["a", "mine"]
    path.unlink()
    refused = shell("schedule apply --yes")
    assert (refused.code, "would all 1 from there be removed?" in refused.err) == (2, True)


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("x = 1", "x: schedule: must be a table"),
        ("[a", "is not valid TOML: "),
        (
            '[a]\nevery = "1h"',
            "a: recipient, topic, file, python: exactly one of them must be given",
        ),
        (FILE.replace("Berlin", "Berlim"), "a: zone: is not a known time zone"),
        (FILE.replace("[a]", "[A]"), "A: name: must be 1 to 64 lower-case letters"),
        (FILE.replace("body", "boddy"), "a: boddy: unknown key"),
    ],
)
def test_mistakes_in_files_are_named(shell: Shell, tmp_path: Path, text: str, problem: str) -> None:
    (tmp_path / "config" / "schedules" / "wrong.toml").write_text(text)
    for command in ("schedule apply --yes", "config check"):
        ran = shell(command)
        assert ran.code == 3
        assert f"wrong.toml: {problem}" in ran.err, ran.err
    assert names(shell) == []


def test_what_redis_has_lost_is_said_and_brought_back(
    shell: Shell, tmp_path: Path, schedules: Schedules
) -> None:
    ok(shell, STANDUP)
    at = (datetime.now(UTC) + timedelta(hours=1)).isoformat()
    assert shell(f"send sms {PHONE} --body later --id Order:7 --at {at}").code == 0
    copy = tmp_path / "schedules.jsonl"
    assert ok(shell, "schedule export").out == f"{copy}: 2 schedules\n"
    assert copy.stat().st_mode & 0o777 == 0o600
    before = {each.name: each.meta for each in schedules.entries()}
    ok(shell, "schedule remove standup --yes")
    # What somebody has removed is not lost.
    assert files.count_lost(schedules) == 0
    for key in schedules.redis.scan_iter(f"{schedules.settings.redis.prefix}:*"):
        schedules.redis.delete(key)
    assert files.count_lost(schedules) == 2
    doctor = shell("doctor --all")
    assert "schedules; run: notify recover --yes" in doctor.out
    refused = shell("schedule export")
    assert (refused.code, "has 2 schedules that Redis has lost" in refused.err) == (2, True)
    assert len(read(shell, "schedule apply --copy")) == 2
    assert names(shell) == []
    ok(shell, "schedule apply --copy --yes")
    assert {each.name: each.meta for each in schedules.entries()} == before
    assert files.count_lost(schedules) == 0
    ok(shell, "schedule export")
    copy.write_text("nonsense\n")
    assert (
        "line 1: is not a line from notify schedule export"
        in shell(f"schedule apply --copy {copy}").err
    )


@pytest.mark.parametrize(
    ("forged", "problem"),
    [
        ({"name": "mine", "python": "code:interact"}, "is not allowed behind sudo"),
        ({"name": "a/../../b", "file": "/etc/passwd"}, "is not a readable schedule"),
    ],
)
def test_a_forged_copy_neither_runs_code_nor_leaves_the_folder(
    shell: Shell,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    forged: dict[str, str],
    problem: str,
) -> None:
    ok(shell, STANDUP)
    copy = tmp_path / "mine.jsonl"
    ok(shell, f"schedule export {copy}")
    line = json.loads(copy.read_text().splitlines()[1])
    del line["schedule"]["recipient"]
    line["schedule"] |= forged
    copy.write_text(json.dumps(line))
    with pytest.raises(SystemExit, match="2"):
        main(
            ["schedule", "apply", f"--copy={copy}", "--yes"], Caller(FileOpener(), restricted=True)
        )
    assert problem in capsys.readouterr().err
    assert names(shell) == ["standup"]


def test_a_notification_at_an_instant(shell: Shell, schedules: Schedules) -> None:
    send = f"send sms {PHONE} --body later --at 2030-03-01T09:00 --zone Europe/Berlin"
    assert shell(f"{send} --id Order:7").out == "Order:7\n"
    # The same again is the same answer; another one under that id is refused.
    assert shell(f"{send} --id Order:7").out == "Order:7\n"
    other = shell(f"send sms {PHONE} --body other --at 2030-03-01T09:00Z --id Order:7")
    assert (other.code, "id: is in use" in other.err) == (2, True)
    status = ok(shell, "status Order:7").out
    assert "scheduled, and not sent yet" in status
    assert "2030-03-01 08:00:00 UTC" in status
    ok(shell, "schedule pause Order:7")
    assert "paused" in ok(shell, "status Order:7").out
    ok(shell, "schedule remove Order:7 --yes")
    assert shell("status Order:7").code == 1
    for wrong, problem in (
        ("--at 2020-01-01T09:00Z", "at: is in the past"),
        ("--at 2030-01-01T09:00Z --id schedule:x", "id: must not begin with schedule:"),
        ("--at 2030-01-01T09:00Z --expires-at 2029-01-01T09:00:00Z", "expires_at: must be after"),
        ("--at 2030-01-01T09:00Z --attach a/b", "--at: cannot be combined with --attach"),
    ):
        ran = shell(f"send sms {PHONE} --body x {wrong}")
        assert (ran.code, problem in ran.err) == (2, True), ran.err


def test_whoever_is_erased_is_told_which_schedules_name_them(shell: Shell) -> None:
    ok(shell, STANDUP)
    ok(shell, f"schedule add other sms {PHONE} --body x --every 1h")
    found = read(shell, "privacy show team@example.com")
    assert found["schedules"] == ["standup"]


def test_from_python(schedules: Schedules) -> None:
    at = datetime.now(UTC) + timedelta(hours=1)
    expires_at = at + timedelta(minutes=5)
    wanted = Notification(channel="sms", recipient=PHONE, body="x", expires_at=expires_at)
    assert schedules.send_at(wanted, at) == wanted.id == schedules.send_at(wanted, at)
    found = schedules.get(wanted.id).schedule
    assert found is not None
    assert (found.at, found.expires_after) == (at, 300)
    schedules.cancel(wanted.id)
    schedules.add("tick", {"every": "1h", "channel": "sms", "recipient": PHONE, "body": "x"})
    assert schedules.names() == ["tick"]


@pytest.mark.promise
def test_send_at_returns_only_when_redis_has_it_on_disk(
    shell: Shell, schedules: Schedules, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A slow disk is scripted: no test server has one, and WAITAOF needs Redis 7.2."""
    answers = [[0, 0], [0, 0], [1, 0]]
    execute: Any = redis.Redis.execute_command

    def with_slow_disk(client: redis.Redis, *command: Any, **options: Any) -> Any:
        if command[0] != "WAITAOF":
            return execute(client, *command, **options)
        assert schedules.names() == ["later"]
        return answers.pop(0)

    monkeypatch.setattr(redis.Redis, "execute_command", with_slow_disk)
    assert shell(f"send sms {PHONE} --id later --body x --at 2030-03-01T09:00Z").code == 0
    assert answers == []


def test_without_a_file_of_its_own_redis_keeps_nothing(
    shell: Shell, schedules: Schedules, redis_url: str
) -> None:
    """``send --at`` returns when it is on disk, and is refused where it never would be."""
    with redis.Redis.from_url(redis_url) as raw:
        raw.config_set("appendonly", "no")
        try:
            ran = shell(f"send sms {PHONE} --body x --at 2030-03-01T09:00Z")
        finally:
            raw.config_set("appendonly", "yes")
    assert (ran.code, "Redis has no append-only file" in ran.err) == (4, True)
    assert schedules.names() == []


def test_redis_forgets_the_oldest_of_many_exports_but_not_the_hosts_own_copy(
    shell: Shell, tmp_path: Path, schedules: Schedules, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(files, "_MOST_STAMPS", 2)
    ok(shell, STANDUP)
    ok(shell, "schedule export")
    for day in range(4):
        ok(shell, f"schedule export {tmp_path}/day-{day}.jsonl")

    stamped = schedules.redis.hkeys(f"{schedules.prefix}:copies")
    assert {Path(each).name for each in stamped} == {
        "schedules.jsonl",
        "day-2.jsonl",
        "day-3.jsonl",
    }


def test_redis_also_forgets_exports_to_dated_folders(shell, tmp_path, schedules, monkeypatch):
    monkeypatch.setattr(files, "_MOST_STAMPS", 2)
    ok(shell, STANDUP)
    for day in "123":
        (tmp_path / day).mkdir()
        ok(shell, f"schedule export {tmp_path}/{day}/schedules.jsonl")

    stamped = schedules.redis.hkeys(f"{schedules.prefix}:copies")
    assert {Path(each).parent.name for each in stamped} == {"2", "3"}

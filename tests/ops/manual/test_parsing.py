"""Every command in runbooks and guides exists, with its options, as the programs read them."""

import re
import shutil
import subprocess
from collections import defaultdict
from pathlib import Path

import click
import pytest

from tests.ops.manual.programs import NOT_RUN
from tests.support.cli.parsing import parse
from tests.support.manual import (
    PAGES,
    ROOT,
    VENDORS,
    WITHOUT_COMMANDS,
    Command,
    commands,
    mentioned,
)

RABBITMQ = sorted(name for name in NOT_RUN if name.startswith("rabbitmq"))
pages = pytest.mark.parametrize(
    "page", [*PAGES, *VENDORS], ids=lambda path: f"{path.parent.name}-{path.stem}"
)


def problem(command: Command, *, whole: bool = True) -> str:
    """What is wrong with it; files that are not here are no problem.

    Neither is what is missing, where it is not ``whole``.
    """
    # Nothing comes through a pipe here.
    words = [re.sub(r"(^|=)-$", r"\1piped", word) for word in command.words[1:]]
    try:
        parse(words)
    except click.exceptions.Exit:  # a group shows its help
        return ""
    except click.UsageError as error:
        lacking = isinstance(error, click.MissingParameter) or "requires an argument" in str(error)
        if "does not exist" in error.message or (lacking and not whole):
            return ""
        return f"{command.line}: {error.message}"
    return ""


@pages
def test_each_command_of_ours_exists_with_its_options(page: Path) -> None:
    ours = [each for each in commands(page) if each.words[0] == "notify"]
    assert bool(ours) == (page not in WITHOUT_COMMANDS)
    assert [found for each in ours if (found := problem(each))] == []


@pages
def test_each_command_between_words_exists_with_its_options(page: Path) -> None:
    found = [problem(each, whole=False) for each in mentioned(page)]
    assert [each for each in found if each] == []


@pytest.mark.parametrize("wrong", ["notify dead lost", "notify queues --jsn", "notify lost"])
@pytest.mark.parametrize("whole", [True, False])
def test_what_does_not_exist_is_found(wrong: str, whole: bool) -> None:
    assert problem(Command(runbook="none", line=wrong), whole=whole)


def test_what_is_missing_is_found_in_blocks_only() -> None:
    short = Command(runbook="none", line="notify status")
    assert problem(short)
    assert not problem(short, whole=False)


def others() -> dict[str, list[Command]]:
    """Commands of other programs, by program."""
    found: dict[str, list[Command]] = defaultdict(list)
    for each in (each for page in PAGES for each in commands(page)):
        if each.words[0] not in ("notify", "redis-cli"):
            found[each.words[0]].append(each)
    return found


def test_each_other_program_is_run_or_it_is_said_why_not() -> None:
    assert others().keys() == NOT_RUN.keys()
    assert all(NOT_RUN.values())


def test_each_script_of_ours_exists_with_its_options() -> None:
    scripts = {name: each for name, each in others().items() if "ops/" in name}
    assert scripts
    for name, used in scripts.items():
        script = ROOT / "ops" / name.rpartition("ops/")[2]
        options = {word for each in used for word in each.words if word.startswith("--")}
        assert options <= {word.rstrip(")") for word in script.read_text().split()}, name


@pytest.mark.parametrize("program", RABBITMQ)
def test_each_subcommand_of_rabbitmq_exists(program: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """In the version that is installed; the help needs no node."""
    # Erlang would start its port mapper, which stays and listens on all addresses.
    # RabbitMQ 4 overwrites ERL_FLAGS.
    monkeypatch.setenv("ERL_AFLAGS", "-start_epmd false -dist_listen false")
    found = shutil.which(program, path="/usr/sbin:/usr/bin:/usr/local/sbin:/usr/local/bin")
    assert found, f"{program} is not installed: run ops/setup"
    said = subprocess.run([found, "help"], capture_output=True, text=True, timeout=30, check=False)
    known = {line.split()[0] for line in said.stdout.splitlines() if line.startswith("   ")}
    used = {
        next(word for word in each.words[1:] if not word.startswith("-"))
        for each in others()[program]
    }
    assert used <= known

"""How stages are chosen, ordered and reported."""

import re
from pathlib import Path

import pytest

REST = "(postgres or not essential) and not (drill or repeats_sql)"
# "first" can end only while "second" runs, and "third" passes only after "first" has ended.
TIER = """#!/usr/bin/env bash
source "$(dirname "$0")/stages"
beside first sh -c 'until [ -e second ]; do sleep 0.05; done; echo words; touch first; exit $FIRST'
stage second sh -c 'touch second; exit $SECOND'
alone third test -e first
run_stages "$@"
"""


def results(done) -> dict[str, str]:
    summary = done.stdout.partition(": summary ===\n")[2]
    return {name: result for result, name in re.findall(r"(\w+) +\d+ s  (\S+)\n", summary)}


@pytest.mark.parametrize("failing", [None, "first", "second"])
def test_every_stage_runs_and_any_failure_fails_the_tier(scripts, failing: str | None) -> None:
    scripts.write(".ci/tier", TIER)
    done = scripts.run(".ci/tier", **({failing.upper(): "3"} if failing else {}))
    names = "set-up", "first", "second", "third"
    assert results(done) == {name: "FAILED" if name == failing else "passed" for name in names}
    assert done.returncode == (1 if failing else 0)
    assert "words" in done.stdout


def test_only_the_named_stages_run(scripts) -> None:
    done = scripts.run(".ci/release", "highest", "lowest")
    assert results(done) == dict.fromkeys(["set-up", "lowest", "highest"], "passed")
    ends = [call.environ["NOTIFY_TEST_VENV"].split("/")[-2] for call in scripts.calls()]
    assert ends == ["lowest", "highest", "highest"]


def test_all_of_highest_runs_on_valkey(scripts) -> None:
    scripts.run(".ci/release", "highest", NOTIFY_REDIS_URL="redis://127.0.0.1:1")
    first = [call.environ["PATH"].split(":")[0] for call in scripts.calls()]
    assert first == [str(scripts.root / "valkey")] * 2
    assert not any("NOTIFY_REDIS_URL" in call.environ for call in scripts.calls())


@pytest.mark.parametrize(
    ("stage", "program", "failing"),
    [
        ("highest", ".venv/bin/pytest", "--ignore"),
        ("highest", ".venv/bin/pytest", "tests/stores/ledger"),
        ("highest", "ops/dev/valkey", ""),
        ("debian", "ops/dev/in-debian", "--unit"),
        ("debian", "ops/dev/in-debian", "ops/demo"),
    ],
)
def test_a_stage_fails_if_any_of_its_parts_fails(scripts, stage, program, failing) -> None:
    scripts.write(program, f'#!/bin/bash\n[[ $* != *"{failing}"* ]]\n')
    assert results(scripts.run(".ci/release", stage))[stage] == "FAILED"


@pytest.mark.parametrize("failing", [None, "ops/dev/try-up", "ops/demo", ".venv/bin/pytest"])
def test_debian_runs_the_commands_of_the_readme_and_skips_no_test(scripts, failing) -> None:
    in_place = 'while [ "$1" != 13 ]; do place="$place $1"; shift; done; shift; PLACE=$place "$@"'
    scripts.write("ops/dev/in-debian", f"#!/bin/sh\n{in_place}\n")
    if failing:
        scripts.write(failing, f"{(scripts.root / failing).read_text()}sys.exit(1)\n")
    result = results(scripts.run(".ci/release", "debian"))["debian"]
    assert result == ("FAILED" if failing else "passed")
    calls = scripts.calls()
    assert [(e.environ["PLACE"], Path(e.program).name, e.arguments[-1:]) for e in calls] == [
        (" --clean --user", "pytest", ["--unit"]),
        (" --clean", "try-up", []),
        (" --clean", "demo", []),
        (" --clean", "pytest", ["--essential"]),
        (" --clean", "pytest", [REST]),
    ]
    assert {each.environ["CI"] for each in calls} == {"true"}


def test_every_commit_runs_plain_ops_test_and_then_the_rest(scripts) -> None:
    scripts.run(".ci/run")
    assert [each.arguments[-1] for each in scripts.calls()[-2:]] == ["--essential", REST]


@pytest.mark.parametrize("name", ["debain", "", "*", "@", "lowest highest", "--help"])
def test_an_unknown_name_is_refused_before_anything_runs(scripts, name: str) -> None:
    done = scripts.run(".ci/release", "lowest", name)
    assert (done.returncode, done.stdout, scripts.calls()) == (2, "", [])
    assert f"there is no stage '{name}'" in done.stderr
    assert " debian " in done.stderr


def test_a_variable_names_the_virtual_environment(scripts) -> None:
    (scripts.root / ".venv").rename(scripts.root / "other")
    assert scripts.run("ops/test", NOTIFY_TEST_VENV="other").returncode == 0
    (call,) = scripts.calls()
    assert call.program.endswith("other/bin/pytest")
    done = scripts.run("ops/test", NOTIFY_TEST_VENV="missing")
    assert done.returncode == 2
    assert "NOTIFY_TEST_VENV" in done.stderr

"""What ops/test installs, and how many processes it starts."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
STAND_INS = {
    "ops/setup": 'echo setup "$@" >>calls; [ "$1" != --has-programs ] || [ -n "$HAS_PROGRAMS" ]',
    ".venv/bin/pytest": 'echo pytest $* >>calls; echo "$PYTEST_SAYS"',
    "bin/nproc": 'echo "${OMP_NUM_THREADS:-$CORES}"',
    "bin/getconf": '[ "$1" = PAGE_SIZE ] && echo 1073741824 || echo "$GIGABYTES"',
    "bin/cat": 'case $1 in */cpu.max) echo "$CPU_MAX";; */memory.max) echo "$MEMORY_MAX";; esac',
}


@pytest.fixture
def calls_of(tmp_path):
    """Runs a copy of ops/test, and returns its calls of ops/setup and of pytest."""
    for name, line in STAND_INS.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"#!/bin/sh\n{line}\n")
        (tmp_path / name).chmod(0o755)
    shutil.copy(ROOT / "ops/test", tmp_path / "ops")
    (tmp_path / "tests").symlink_to(ROOT / "tests")

    def run(*arguments, **variables):
        environ = {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}", "CORES": 2, "GIGABYTES": 16}
        environ = {name: str(value) for name, value in (environ | variables).items()}
        (tmp_path / "calls").write_text("")
        subprocess.run([tmp_path / "ops/test", *arguments], env=environ, check=True)
        return (tmp_path / "calls").read_text().splitlines()

    return run


@pytest.mark.parametrize(
    ("machine", "tests", "drills", "unit"),
    [
        ({"CORES": 1}, 2, 1, 1),
        ({"CORES": 2}, 4, 2, 2),
        ({"CORES": 2, "GIGABYTES": 3}, 4, 2, 2),
        ({"CORES": 4}, 8, 4, 4),
        ({"CORES": 4, "OMP_NUM_THREADS": 1}, 8, 4, 4),
        ({"CORES": 64, "GIGABYTES": 256, "CPU_MAX": "max 100000", "MEMORY_MAX": "max"}, 16, 4, 8),
        ({"CORES": 64, "GIGABYTES": 12}, 6, 3, 6),
        ({"CORES": 64, "GIGABYTES": 256, "CPU_MAX": "150000 100000"}, 4, 2, 2),
        ({"CORES": 64, "GIGABYTES": 256, "MEMORY_MAX": 4 * 1024**3}, 4, 2, 4),
    ],
)
def test_the_number_of_processes_follows_cores_and_memory(calls_of, machine, tests, drills, unit):
    expected = {"-q": tests, "--all": tests, "--drills": drills, "--unit": unit}
    for option, processes in expected.items():
        assert calls_of(option, **machine)[-1].startswith(f"pytest -n {processes} "), option


@pytest.mark.parametrize("line", ["", "-x -n 2", "--costs=tests/costs.jsonl", "--durations 5"])
def test_by_default_it_runs_the_essential_tests_and_installs_only_their_servers(calls_of, line):
    setup, run = calls_of(*line.split())
    assert setup == "setup"
    assert run.endswith(f"--essential {line}".strip())


@pytest.mark.parametrize(
    "line",
    [
        *("--all", "-x --all", "--cluster", "-m promise", "-k same_id", "-xk same_id"),
        *("tests", "./tests/worker/", "/checkout/tests/core/test_policy.py::test_one"),
    ],
)
def test_a_selection_is_made_from_the_whole_suite(calls_of, line):
    *setups, run = calls_of(*line.split(), HAS_PROGRAMS="yes")
    assert setups[-2:] == ["setup --tests", "setup --node"]
    assert "-m not (drill or repeats_sql)" in run
    assert {"--essential", "--all"}.isdisjoint(run.split())


def test_one_file_of_unit_tests_needs_no_other_process(calls_of):
    file = "tests/core/test_policy.py"
    assert calls_of("--unit", file) == ["setup --python", f"pytest -n 0 --unit {file}"]


@pytest.mark.parametrize(
    ("arguments", "variables", "installs"),
    [
        (["--unit"], {}, False),
        (["tests/core"], {}, False),
        (["tests/core"], {"PYTEST_SAYS": "ERROR: test_a is not a unit test"}, True),
        (["--all"], {}, True),
        ([], {}, False),
    ],
)
def test_unit_tests_install_no_system_package(calls_of, arguments, variables, installs):
    calls = calls_of(*arguments, **variables)
    assert any(each.startswith("setup --tests") for each in calls) == installs


def test_a_machine_that_has_the_programs_collects_only_once(calls_of):
    calls = calls_of("tests/core", HAS_PROGRAMS="yes")
    assert sum(each.startswith("pytest") for each in calls) == 1

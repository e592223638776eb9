"""``ops/test --unit`` selects by a rule, and a unit test can start nothing but Python."""

import os
import re
from pathlib import Path

import pytest

from tests.support.forking import run_python
from tests.support.plugins.selecting import markers_around
from tests.support.source_code import ROOT

UNIT = "pytestmark = pytest.mark.unit"
FIXTURES = """
@pytest.fixture(scope="session")
def redis_url(): ...
@pytest.fixture
def driver(redis_url): ...
"""
SELECTION = {
    "conftest.py": FIXTURES,
    "pure/__init__.py": UNIT,
    "pure/test_mixed.py": """
from hypothesis import given, strategies
def test_in_folder(): ...
def test_fixture(driver): ...
@pytest.mark.broker
def test_broker(): ...
@pytest.mark.needs_program
def test_program(): ...
@pytest.mark.heavy
def test_heavy(): ...
@given(strategies.none())
def test_generated(value): ...
@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
def test_archive(kind): ...
""",
    "pure/test_not_imported.py": "pytestmark = pytest.mark.redis\nraise ImportError",
    "other/test_single.py": "def test_other(): ...\n@pytest.mark.unit\ndef test_marked(): ...",
    "other/test_not_imported.py": "raise ImportError",
    "servers/conftest.py": "raise ImportError",
    "servers/test_server.py": "def test_server(): ...",
}
GUARDED = """
import contextlib, os, subprocess, sys

pytestmark = pytest.mark.unit
START = "import subprocess; subprocess.run('true')"

@pytest.fixture(scope="module")
def server(): subprocess.run("true")

@pytest.mark.redis
def test_allowed_server(redis_url): ...
def test_refused_running_server(request): request.getfixturevalue("redis_url")
def test_refused_program(): subprocess.run("true")
def test_refused_missing_program(): subprocess.run("/no/such/program")
def test_refused_shell(): os.system("true")
def test_refused_in_fixture(server): ...
def test_refused_in_interpreter(): subprocess.run([sys.executable, "-c", START])
def test_refused_although_caught():
    with contextlib.suppress(Exception): subprocess.run("true")
def test_allowed_python(): subprocess.run([sys.executable, "-c", ""], check=True)
@pytest.mark.needs_program
def test_allowed_program(): subprocess.run([sys.executable, "-c", START], check=True)
"""


def run_pytest(folder: Path, files: dict[str, str], *options: str) -> str:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(f"import pytest\n{text}\n")
    plugins = (
        "tests.support.plugins.selecting",
        "tests.support.plugins.unit",
        "_hypothesis_pytestplugin",
    )
    arguments = "--disable-plugin-autoload", *(f"-p{name}" for name in plugins), *options
    done = run_python("-m", "pytest", *arguments, f"--rootdir={folder}", str(folder))
    return done.stdout + done.stderr


@pytest.mark.heavy
def test_markers_and_fixtures_decide(tmp_path):
    output = run_pytest(tmp_path, SELECTION, "--unit", "--collect-only", "-q")
    assert "ImportError" not in output
    selected = re.findall(r"(?m)::test_(\S*)$", output)
    assert sorted(selected) == ["archive[sqlite]", "in_folder", "marked"], output


@pytest.mark.heavy
@pytest.mark.parametrize(("name", "is_refused"), [("heavy", False), ("fixture", True)])
def test_it_can_be_asked_whether_all_tests_are_unit_tests(tmp_path, name, is_refused):
    files = {file: text for file, text in SELECTION.items() if "ImportError" not in text}
    output = run_pytest(tmp_path, files, "--require-unit", "--collect-only", "-k", f"test_{name}")
    assert ("is not a unit test" in output) == is_refused, output


@pytest.mark.needs_program
def test_a_unit_test_that_needs_more_than_python_fails_in_any_run(tmp_path):
    files = {"conftest.py": FIXTURES, "test_guarded.py": GUARDED}
    output = run_pytest(tmp_path, files, "-rfE", "-vv", "--tb=no")
    failures = dict(re.findall(r"(?m)^(?:FAILED|ERROR) \S*::(\w+) - (.*)", output))
    assert sorted(failures) == sorted(re.findall(r"test_refused\w+", GUARDED)), output
    assert all("A unit test may need only Python" in each for each in failures.values()), output
    assert "the program true" in failures["test_refused_in_interpreter"]


@pytest.mark.heavy
def test_the_guard_reaches_the_forks_of_this_suite(tmp_path):
    environ = {**os.environ, "UNIT_TEST_REFUSALS": str(tmp_path / "refusals")}
    done = run_python("-c", "import subprocess; subprocess.run('true')", environ=environ)
    assert "a unit test may not start true" in done.stderr


@pytest.mark.parametrize(
    "name",
    [
        "codebase/test_architecture.py",
        "codebase/test_dependencies.py",
        "codebase/test_generated.py",
        "codebase/test_maps.py",
        "codebase/test_reference.py",
    ],
)
def test_the_rules_of_the_repository_are_checked_in_both_short_runs(name):
    assert (ROOT / "tests" / name).exists()
    markers = markers_around(ROOT / "tests" / name, ROOT)
    assert markers == {"unit"}

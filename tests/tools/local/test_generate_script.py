"""ops/generate runs every generator that can run, and installs no system package."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
PYTHON_GENERATORS = [
    "python ops/dev/reference/openapi_document.py",
    "python ops/dev/reference/build.py",
    "python ops/dev/dashboards.py",
]
TYPES = ".venv/client-js/node_modules/.bin/openapi-typescript"


def add_stand_in(path: Path) -> None:
    """The program notes its call, and fails if its first argument is in ``$FAILING``."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f'#!/bin/sh\necho {path.name} "$1" >>calls\n[ "$1" != "$FAILING" ]\n')
    path.chmod(0o755)


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name in ("ops/setup", ".venv/bin/python", TYPES):
        add_stand_in(tmp_path / name)
    for name in ("ops/client-js", "bin"):
        (tmp_path / name).mkdir()
    for name in ("ops/generate", "ops/client-js/generate-types"):
        shutil.copy(ROOT / name, tmp_path / name)
    for name in ("bash", "dirname", "readlink"):
        (tmp_path / "bin" / name).symlink_to(shutil.which(name))
    return tmp_path


def generate(checkout: Path, **variables: str) -> tuple[int, str, list[str]]:
    environ = {"PATH": str(checkout / "bin"), **variables}
    done = subprocess.run(checkout / "ops/generate", env=environ, capture_output=True, text=True)
    return done.returncode, done.stderr, (checkout / "calls").read_text().splitlines()


def test_without_npm_the_others_run_and_nothing_is_installed(checkout: Path) -> None:
    code, errors, calls = generate(checkout)
    assert (code, calls) == (1, ["setup --python", *PYTHON_GENERATORS])
    assert "npm is missing" in errors


@pytest.mark.parametrize("failing", ["", "ops/dev/reference/build.py"])
def test_a_failing_generator_stops_no_other(checkout: Path, failing: str) -> None:
    add_stand_in(checkout / "bin/npm")
    code, errors, calls = generate(checkout, FAILING=failing)
    assert (code, errors) == ((1, "NOT renewed: ops/reference/\n") if failing else (0, ""))
    assert calls[:-1] == ["setup --python", *PYTHON_GENERATORS, "setup --node"]
    assert calls[-1].startswith("openapi-typescript")

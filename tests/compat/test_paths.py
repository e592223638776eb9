"""The paths that the manual, a unit, an alert or an installed release uses stay where they are."""

import re

import pytest

from tests.compat.surface import FOLDER
from tests.support.deployment import ROOT

# The scripts of an installed release look at these files of the release that they switch to.
READ_BY_INSTALLERS = [
    "notify/archive/migrations/__init__.py",
    "notify/cli/installed.py",
    "notify/core/tenant.py",
    "notify/ledger/tombstones.py",
    "notify/operations/install.py",
]
# The guides have the reader create these.
CREATED = re.compile(r"ops/container/(\.env|notify\.env|config)|.*\.tgz")


@pytest.mark.promise
def test_the_paths_of_earlier_releases_exist():
    paths = [*(FOLDER / "paths.txt").read_text().split(), *READ_BY_INSTALLERS]
    assert [path for path in paths if not (ROOT / path).exists()] == []


@pytest.mark.parametrize(
    "files", ["README.md", "ops/**/*.md", "ops/*", "ops/dev/*", "systemd/**/*", "notify/**/*.py"]
)
def test_every_path_in_ops_that_is_named_exists(files):
    texts = [path.read_text(encoding="utf-8") for path in ROOT.glob(files) if path.is_file()]
    named = {path for text in texts for path in re.findall(r"\bops/[a-z0-9_./-]*[a-z0-9]", text)}
    assert named
    assert [path for path in named if not ((ROOT / path).exists() or CREATED.match(path))] == []


def test_the_index_of_ops_names_every_entry():
    named = re.findall(r"`([\w.-]+)/?`", (ROOT / "ops/README.md").read_text(encoding="utf-8"))
    files = (each for each in ROOT.glob("ops/**/*") if each.is_file() and each.suffix != ".pyc")
    entries = {each.relative_to(ROOT).parts[1] for each in files} - {"README.md"}
    assert entries - set(named) == set()

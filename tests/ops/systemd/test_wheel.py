"""What the wheel brings besides the code."""

import re
import subprocess
import zipfile
from pathlib import Path

import pytest
from hatchling.builders.wheel import WheelBuilder

from notify.stores.archive.migrations import NEWEST

ROOT = Path(__file__).parents[3]


@pytest.fixture(scope="module")
def package(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder ``notify`` of the unpacked wheel."""
    folder = tmp_path_factory.mktemp("wheel")
    (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(folder), versions=["standard"])
    with zipfile.ZipFile(wheel) as archive:
        for each in archive.infolist():
            Path(archive.extract(each, folder)).chmod(each.external_attr >> 16 & 0o777)
    return folder / "notify"


@pytest.mark.parametrize(
    ("source", "installed"),
    [
        ("notify/providers/profiles", "providers/profiles"),
        ("config", "share/config"),
        ("systemd", "share/systemd"),
        ("ops/runbooks", "share/ops/runbooks"),
        ("ops/prometheus", "share/ops/prometheus"),
        ("ops/client-js/browser", "share/ops/client-js/browser"),
    ],
)
def test_the_wheel_has_every_file_of(package: Path, source: str, installed: str) -> None:
    def files(folder: Path) -> set[Path]:
        return {x.relative_to(folder) for x in folder.rglob("*") if "__pycache__" not in x.parts}

    assert files(package / installed) == files(ROOT / source)


@pytest.mark.parametrize("name", ["apply-secrets", "notify-command", "select-secrets"])
def test_a_script_is_where_installed_units_and_earlier_releases_expect_it(package, name) -> None:
    installed = package / "share/ops" / name
    assert installed.read_bytes() == (ROOT / "ops/installer" / name).read_bytes()
    assert installed.stat().st_mode & 0o111


@pytest.mark.parametrize("name", ["install", "rollback", "uninstall", "apply-secrets"])
def test_an_installed_script_finds_its_shared_functions(package: Path, name: str) -> None:
    usage = subprocess.check_output([package / "share/ops" / name, "--help"], text=True)
    assert "Notify" in usage


def test_the_installer_of_0_10_reads_the_archives_schema(package: Path) -> None:
    """This is its command. It takes a missing file for schema 0, and then undoes no rollback."""
    command = "sed", "-n", "s/^NEWEST.* = //p", package / "archive/migrations/__init__.py"
    assert subprocess.check_output(command, text=True) == f"{NEWEST}\n"


@pytest.mark.parametrize(
    "module", ["cli/backup.py", "cli/installed.py", "operations/clock.py", "operations/install.py"]
)
def test_a_module_is_where_the_units_and_scripts_of_0_10_run_it(package: Path, module) -> None:
    assert '__name__ == "__main__"' in (package / module).read_text()


def test_every_link_of_an_installed_page_holds(package: Path) -> None:
    links = [
        page.parent / target
        for page in package.rglob("*.md")
        for target in re.findall(r"\]\(([^):#]+)[)#]", page.read_text(encoding="utf-8"))
    ]
    assert len(links) > 100
    assert [link for link in links if not link.exists()] == []

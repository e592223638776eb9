"""The maps for contributors show every room and every folder of tests."""

import re
from pathlib import Path

from tests.support.source_code import ROOMS, ROOT


def first_column(page: Path, section: str) -> list[str]:
    """The names in the first column of the table in that section."""
    text = page.read_text(encoding="utf-8").partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    cells = re.findall(r"^\|([^|]+)\|", text, flags=re.MULTILINE)
    return [name for cell in cells for name in re.findall(r"`([^`]+)`", cell)]


def test_the_rooms_are_those_that_there_are_in_their_order() -> None:
    rooms = [room for room in ROOMS if room != "__main__"]
    assert first_column(ROOT / "notify" / "README.md", "Packages") == rooms


def test_every_folder_of_tests_is_explained() -> None:
    folders = {
        str(path.parent.relative_to(ROOT / "tests")) for path in ROOT.glob("tests/**/test_*.py")
    }
    assert set(first_column(ROOT / "tests" / "README.md", "Folders")) == folders


def test_every_file_that_a_map_names_exists() -> None:
    for page in (ROOT / "notify" / "README.md", ROOT / "tests" / "README.md"):
        named = re.findall(r"`([\w./-]+/[\w./-]*)`", page.read_text(encoding="utf-8"))
        assert len(named) > 10
        lost = [n for n in named if not (page.parent / n).exists() and not (ROOT / n).exists()]
        assert lost == [], page

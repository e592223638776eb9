"""The pages for contributors show every package and folder of tests, and name nothing else."""

import ast
import re
from pathlib import Path

import pytest

from tests.support.source_code import PACKAGE, ROOMS, ROOT, tree

MAP = PACKAGE / "README.md"
TESTS = ROOT / "tests"
PAGES = [MAP.with_name("libraries.md"), *PACKAGE.glob("**/README.md"), *TESTS.glob("**/README.md")]
PAGES = sorted(page for page in PAGES if "releases" not in page.relative_to(ROOT).parts)
pages = pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))


def read(page: Path) -> str:
    return page.read_text(encoding="utf-8")


def without_stored_names(page: Path) -> str:
    """The tables of stored state begin each row with a name that exists only on a site."""
    is_inventory = page == PACKAGE / "stores/README.md"
    return re.sub(r"(?m)^\|[^|]+", "", read(page)) if is_inventory else read(page)


def first_column(page: Path, section: str) -> list[str]:
    """The names in the first column of the tables in that section."""
    text = read(page).partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    cells = re.findall(r"^\|([^|]+)\|", text, flags=re.MULTILINE)
    return [name for cell in cells for name in re.findall(r"`([^`]+)`", cell)]


def test_the_map_lists_the_packages_in_their_order() -> None:
    packages = dict.fromkeys(room.partition(".")[0] for room in ROOMS if room != "__main__")
    parts = [room for room in ROOMS if "." in room]
    listed = first_column(MAP, "Packages")
    assert [name for name in listed if "." not in name] == [*packages]
    assert [name for name in listed if "." in name] == parts


def test_the_map_links_to_the_page_of_each_package() -> None:
    linked = set(re.findall(r"\]\(([\w/]+)/README\.md\)", read(MAP)))
    pages = *PACKAGE.glob("*/README.md"), *PACKAGE.glob("*/*/README.md")
    assert linked == {str(page.parent.relative_to(PACKAGE)) for page in pages}


def test_each_invariant_names_a_test_of_a_guarantee() -> None:
    named = re.findall(r"`(tests/[\w/]+\.py)::(\w+)`", read(MAP))
    assert len(named) == 5
    assert [name for file, name in named if f"\ndef {name}(" not in read(ROOT / file)] == []


@pytest.mark.parametrize(
    "index", sorted(PACKAGE.glob("core/**/__init__.py")), ids=lambda path: path.parent.name
)
def test_each_index_of_core_lists_its_modules(index) -> None:
    package = ".".join(index.parent.relative_to(ROOT).parts)
    names = {path.stem for path in index.parent.iterdir() if path.suffix in ("", ".py")}
    listed = set(re.findall(r"``(\w+)``", ast.get_docstring(tree(package))))
    assert listed == names - {"__init__", "__pycache__"}


def test_every_folder_of_tests_is_explained() -> None:
    folders = {str(path.parent.relative_to(TESTS)) for path in TESTS.glob("**/test_*.py")}
    assert set(first_column(TESTS / "README.md", "Folders")) == folders


@pages
def test_every_file_that_a_page_names_exists(page) -> None:
    named = re.findall(r"`([\w./-]+/[\w./-]*)`", without_stored_names(page))
    starts = page.parent, PACKAGE if PACKAGE in page.parents else TESTS, ROOT
    assert [name for name in named if not any((each / name).exists() for each in starts)] == []


@pages
def test_every_name_that_a_page_places_in_a_file_is_there(page) -> None:
    placed = re.findall(r"`(\w+)`\s+in\s+`([\w/]+\.py)`", read(page))
    starts = page.parent, PACKAGE, TESTS, ROOT
    for name, file in placed:
        found = next(each / file for each in starts if (each / file).exists())
        assert re.search(rf"\b{name}\b", read(found)), (name, file)

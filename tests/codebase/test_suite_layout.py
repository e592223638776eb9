"""What the modules in ``tests`` may import from each other."""

import ast
from importlib.util import resolve_name
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SUPPORT = Path("tests/support")
MODULES = {
    ".".join(path.relative_to(ROOT).with_suffix("").parts): path.relative_to(ROOT)
    for path in sorted(ROOT.glob("tests/**/*.py"))
}


def imported_names(path):
    """Includes relative imports, and those inside functions."""
    for node in ast.walk(ast.parse((ROOT / path).read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            name = "." * node.level + (node.module or "")
            module = resolve_name(name, ".".join(path.parent.parts))
            yield module
            yield from (f"{module}.{alias.name}" for alias in node.names)


@pytest.fixture(scope="module")
def imports():
    """Pairs of the importing and the imported file."""
    found = [
        (path, MODULES[name])
        for path in MODULES.values()
        for name in imported_names(path)
        if name in MODULES
    ]
    assert found
    return found


def test_no_module_imports_a_test_file_or_a_conftest(imports):
    wrong = [
        f"{path} imports {target}"
        for path, target in imports
        if target.match("test_*.py") or target.name == "conftest.py"
    ]
    assert wrong == []


def test_helpers_that_several_folders_use_are_in_support(imports):
    wrong = [
        f"{path} imports {target}"
        for path, target in imports
        if not target.is_relative_to(SUPPORT) and not target.is_relative_to(path.parent)
    ]
    assert wrong == []

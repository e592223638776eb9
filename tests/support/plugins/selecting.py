"""Selects the tests of ``ops/test --unit`` and of plain ``ops/test``.

``--unit`` selects the unit tests that take little time. ``--essential``, which plain ``ops/test``
passes, adds the tests that are marked ``essential``, except their cases on PostgreSQL. The fast
unit tests get that marker too, so that ``-m`` can select the rest.

Both options skip the files that cannot have a selected test. Each of xdist's processes would
otherwise import them all, which takes longer than the unit tests.
"""

import re
from functools import cache
from pathlib import Path

import pytest
from hypothesis import is_hypothesis_test

_MARKERS = (
    "essential: runs in plain ops/test, so it may need RabbitMQ and Redis, but no other server",
    "heavy: is a unit test that takes too much CPU time for ops/test --unit",
    "needs_program: starts a program other than Python, although its folder or file is marked unit",
    "postgres: needs PostgreSQL; a fixture or a parameter that says so adds this marker",
    "unit: needs only Python, unless another marker or a fixture says so; see ops/test --unit",
)
_NEEDS_MORE = frozenset({"broker", "redis", "postgres", "needs_program", "needs_mounts"})
_TAKES_LONG = frozenset({"slow", "drill", "heavy"})
SERVER_FIXTURES = frozenset(
    {"redis_url", "redis_cluster", "restartable_redis", "postgres", "vhost", "deploy"}
)
"""Every other fixture with a server uses one of these."""
_PYTESTMARK = re.compile(r"^pytestmark = (\[[^\]]*\]|[\w.]+)$", re.MULTILINE)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--unit", action="store_true", help="select the fast unit tests")
    parser.addoption("--essential", action="store_true", help="select those of plain ops/test")


def pytest_configure(config: pytest.Config) -> None:
    for line in _MARKERS:
        config.addinivalue_line("markers", line)


# Files


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    unit, essential = config.getoption("unit"), config.getoption("essential")
    if (unit or essential) and (collection_path.is_dir() or collection_path.match("test_*.py")):
        return None if _may_have_tests(collection_path, config.rootpath, essential) else True
    return None


@cache
def _may_have_tests(path: Path, root: Path, essential: bool) -> bool:
    """Whether a file or a folder may have a fast unit test or, if asked, an essential one."""
    if path.is_dir():
        return any(_may_have_tests(file, root, essential) for file in path.rglob("test_*.py"))
    markers, text = markers_around(path, root), path.read_bytes()
    if essential and ("essential" in markers or b"mark.essential" in text):
        return True
    is_unit = "unit" in markers or b"mark.unit" in text
    return is_unit and markers.isdisjoint(_NEEDS_MORE | _TAKES_LONG)


def markers_around(file: Path, root: Path) -> frozenset[str]:
    """The markers that all tests of a file get from its ``pytestmark`` and from its folders'."""
    folders = (each for each in file.parents if each.is_relative_to(root))
    return _markers_in(file).union(*(_markers_in(each / "__init__.py") for each in folders))


@cache
def _markers_in(file: Path) -> frozenset[str]:
    """The markers without arguments in a file's ``pytestmark``, read without importing it."""
    found = file.exists() and _PYTESTMARK.search(file.read_text(encoding="utf-8"))
    return frozenset(re.findall(r"\bmark\.(\w+)\b(?!\()", found[1]) if found else ())


# Tests


def pytest_collectstart(collector: pytest.Collector) -> None:
    """Applies a folder's ``pytestmark`` to its tests; pytest itself ignores ``__init__.py``."""
    if isinstance(collector, pytest.Package):
        for name in _markers_in(collector.path / "__init__.py"):
            collector.add_marker(name)


def pytest_itemcollected(item: pytest.Item) -> None:
    if _uses_postgres(item):
        item.add_marker("postgres")
    if _is_fast_unit_test(item):
        item.add_marker("essential")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for option, is_selected in (("unit", _is_fast_unit_test), ("essential", _is_essential)):
        if config.getoption(option):
            selected = set(filter(is_selected, items))
            config.hook.pytest_deselected(items=[each for each in items if each not in selected])
            items[:] = [each for each in items if each in selected]


def pytest_terminal_summary(terminalreporter, exitstatus: int, config: pytest.Config) -> None:
    if config.getoption("essential"):
        terminalreporter.write_line("These are the essential tests. ops/test --all runs them all.")
    elif config.getoption("unit") and exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        terminalreporter.write_line(
            "None of these is a fast unit test. Run them without --unit, or see tests/README.md."
        )
    elif config.getoption("unit"):
        terminalreporter.write_line(
            "Tests that need a server or take long were left out. Run yours without --unit."
        )


def is_unit_test(item: pytest.Item) -> bool:
    """Whether it has the marker ``unit``, and no marker or fixture for a server or a program."""
    markers = _markers_of(item)
    return (
        "unit" in markers
        and markers.isdisjoint(_NEEDS_MORE)
        and SERVER_FIXTURES.isdisjoint(item.fixturenames)
    )


def _is_fast_unit_test(item: pytest.Item) -> bool:
    return (
        is_unit_test(item)
        and _markers_of(item).isdisjoint(_TAKES_LONG)
        and not is_hypothesis_test(item.obj)
    )


def _is_essential(item: pytest.Item) -> bool:
    markers = _markers_of(item)
    return "essential" in markers and "postgres" not in markers


def _uses_postgres(item: pytest.Item) -> bool:
    """Whether it has the fixture ``postgres``, or a parameter for which a fixture requests it."""
    values = item.callspec.params.values() if hasattr(item, "callspec") else ()
    names = (each for each in values if isinstance(each, str))
    return "postgres" in item.fixturenames or any(x.split("-")[-1] == "postgresql" for x in names)


def _markers_of(item: pytest.Item) -> set[str]:
    return {each.name for each in item.iter_markers()}

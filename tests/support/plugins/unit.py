"""Keeps the unit tests free of servers and outside programs.

In any run, a unit test fails if it starts one, so that it also passes on a machine that has only
Python. ``selecting`` says which tests are unit tests.
"""

import os
import tempfile
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from tests.support.plugins.selecting import SERVER_FIXTURES, is_unit_test

_GUARD = "tests.support.plugins.guard.sitecustomize"
_REFUSALS = pytest.StashKey[Path]()
_ENVIRONMENT = pytest.StashKey[pytest.MonkeyPatch]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--require-unit",
        action="store_true",
        help="refuse to run unless each selected test is a unit test",
    )


def pytest_collection_finish(session: pytest.Session) -> None:
    if session.config.getoption("require_unit"):
        for item in session.items:
            if not is_unit_test(item):
                raise pytest.UsageError(f"{item.nodeid} is not a unit test")


def _refusals_file(config: pytest.Config) -> Path:
    if _REFUSALS not in config.stash:
        directory = tempfile.TemporaryDirectory(prefix="refusals-")
        config.add_cleanup(directory.cleanup)
        config.stash[_REFUSALS] = Path(directory.name, "refusals")
    return config.stash[_REFUSALS]


def _failing_on_refusals(item: pytest.Item) -> Iterator[None]:
    """Fails also if the test, or a process of it, has caught the guard's exception."""
    if not is_unit_test(item):
        return (yield)
    # Importing it installs a hook that cannot be removed, so a run without unit tests does not.
    variable, file = import_module(_GUARD).REFUSALS, _refusals_file(item.config)
    os.environ[variable] = str(file)
    try:
        return (yield)
    finally:
        os.environ.pop(variable, None)
        if file.exists():
            refused = file.read_text().splitlines()[0]
            file.unlink()
            pytest.fail(
                f"A unit test may need only Python, but this one asked for {refused}. Do without"
                " it, or mark the test needs_program, redis, broker or postgres.",
                pytrace=False,
            )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Iterator[None]:
    if is_unit_test(item):
        folder = str(Path(import_module(_GUARD).__file__).parent)
        item.stash[_ENVIRONMENT] = pytest.MonkeyPatch()
        item.stash[_ENVIRONMENT].setenv("PYTHONPATH", folder, prepend=os.pathsep)
    return (yield from _failing_on_refusals(item))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    return (yield from _failing_on_refusals(item))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Iterator[None]:
    """The guard is off here, because the last test also stops the servers of earlier ones."""
    try:
        return (yield)
    finally:
        if environment := item.stash.get(_ENVIRONMENT, None):
            environment.undo()


@pytest.fixture(autouse=True)
def _no_server_on_request(request: pytest.FixtureRequest) -> Iterator[None]:
    """``getfixturevalue`` can provide a server that is running already, and so starts nothing."""
    is_guarded = is_unit_test(request.node)
    yield
    if is_guarded and (used := SERVER_FIXTURES.intersection(request.fixturenames)):
        pytest.fail(
            f"A unit test may need only Python, but this one asked for the fixture {min(used)}."
            " Mark the test redis, broker or postgres.",
            pytrace=False,
        )

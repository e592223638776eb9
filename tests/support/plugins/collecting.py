"""Makes collecting cheaper. Each of xdist's processes collects all tests."""

import gc
import importlib
from contextlib import suppress

import pytest


def pytest_collection(session: pytest.Session) -> None:
    gc.disable()
    if session.config.args == ["tests"] and hasattr(session.config, "workerinput"):
        _import_share(session.config)


def pytest_collection_finish() -> None:
    """Thousands of collected tests stay to the end: the garbage collector need not search them."""
    gc.freeze()
    gc.enable()


def _import_share(config: pytest.Config) -> None:
    """Imports a share of the test files, so that the other processes find their bytecode.

    In a new checkout, all processes would otherwise rewrite each file's assertions at once.
    """
    number = int(config.workerinput["workerid"].removeprefix("gw"))
    files = [
        file
        for file in sorted(config.rootpath.glob("tests/**/test_*.py"))
        if not config.hook.pytest_ignore_collect(collection_path=file, config=config)
    ]
    for file in files[number :: config.workerinput["workercount"]]:
        name = ".".join(file.relative_to(config.rootpath).with_suffix("").parts)
        with suppress(Exception, pytest.skip.Exception):  # Collecting the file reports it.
            importlib.import_module(name)

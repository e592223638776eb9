"""A plugin for ``pytest --collect-only``, which saves the tests that would run, and the others."""

import json
import os
from pathlib import Path

import pytest

_found: list[pytest.Item] = []


def pytest_itemcollected(item: pytest.Item) -> None:
    _found.append(item)


def pytest_collection_finish(session: pytest.Session) -> None:
    result = {
        "found": [item.nodeid for item in _found],
        "selected": [item.nodeid for item in session.items if not _is_skipped(item)],
    }
    Path(os.environ["SELECTION_FILE"]).write_text(json.dumps(result))


def _is_skipped(item: pytest.Item) -> bool:
    conditions = (mark.args or [mark.kwargs["condition"]] for mark in item.iter_markers("skipif"))
    return item.get_closest_marker("skip") is not None or any(map(any, conditions))

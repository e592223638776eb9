"""Upper limits on elapsed time and memory, which only an idle machine can judge.

A test marked ``budgeted`` runs twice: ``ops/test --all`` checks its behavior, and
``ops/test --latency`` also enforces its budgets.
"""

import os

import pytest

ENFORCED = bool(os.environ.get("NOTIFY_TEST_BUDGETS"))
_running: list[pytest.Item] = []


def check_budget(used: float, limit: float) -> None:
    """Asserts that a measured time or amount of memory is below its limit, if budgets apply."""
    assert _running[0].get_closest_marker("budgeted"), "the test needs the marker budgeted"
    if ENFORCED:
        assert used < limit


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "budgeted: calls check_budget; see ops/test --latency")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    _running[:] = [item]

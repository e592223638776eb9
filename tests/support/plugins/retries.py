"""The only tests that are retried after a failure. The summary prints every retry.

A test that fails now and then is waiting for the wrong thing, or has found a race: fix it. List it
here only if the cause is known and lies outside Notify. Tests marked ``promise`` cannot be listed,
because a retry could hide a lost notification.
"""

import pytest

RETRIED: dict[str, str] = {}
"""The known cause, by ``tests/FILE.py::FUNCTION``."""


def pytest_configure(config: pytest.Config) -> None:
    if config.getoption("reruns") or config.getini("reruns") or config.getoption("force_reruns"):
        raise pytest.UsageError(
            "tests are not retried in bulk; see tests/support/plugins/retries.py"
        )


def pytest_itemcollected(item: pytest.Item) -> None:
    name = item.nodeid.partition("[")[0]
    if item.get_closest_marker("flaky"):
        raise pytest.UsageError(
            f"{name} is marked flaky; list it in tests/support/plugins/retries.py instead"
        )
    if name not in RETRIED:
        return
    if item.get_closest_marker("promise"):
        raise pytest.UsageError(f"{name} is marked promise, and must not be retried")
    item.add_marker(pytest.mark.flaky(reruns=1))

"""The order of the tests, and their distribution among pytest's processes.

A file's tests run in one process, so that they can share fixtures. There are two exceptions:

* Tests marked ``slow`` or ``drill`` are distributed one by one, or by their ``xdist_group``.
* Tests that need a private RabbitMQ node run in one process, so that only one such node is started.
"""

from collections import Counter

import pytest
from xdist.scheduler import LoadGroupScheduling


class ByFileOrGroup(LoadGroupScheduling):
    def _split_scope(self, nodeid: str) -> str:
        group = super()._split_scope(nodeid)
        return nodeid.partition("::")[0] if group == nodeid else group


def pytest_xdist_make_scheduler(config: pytest.Config, log) -> ByFileOrGroup | None:
    return ByFileOrGroup(config, log) if config.getoption("dist") == "loadgroup" else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Long groups start first, so that no run ends by waiting for one of them."""
    for number, item in enumerate(items):
        if "restartable" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group("private-broker"))
        elif _is_slow(item) and not _group(item):
            item.add_marker(pytest.mark.xdist_group(f"slow-{number}"))
    sizes = Counter(filter(None, map(_group, items)))
    items.sort(key=lambda item: -sizes[_group(item)])


def _is_slow(item: pytest.Item) -> bool:
    return any(item.get_closest_marker(name) for name in ("slow", "drill"))


def _group(item: pytest.Item) -> str:
    marker = item.get_closest_marker("xdist_group")
    return marker.args[0] if marker else ""

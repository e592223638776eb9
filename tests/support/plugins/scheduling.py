"""The order of the tests, and their distribution among pytest's processes.

A file's tests run in one process, so that they can share fixtures. There are three exceptions:

* Files with the same ``xdist_group`` run in one process.
* Tests that need a private RabbitMQ node run in one process, so that only one such node is started.
* Drills are distributed one by one.

xdist passes groups to its scheduler by changing the tests' ids, which has no effect in pytest 9.2.
So the first process writes them to a file.
"""

import json
import tempfile
from functools import cached_property
from pathlib import Path

import pytest
from xdist.scheduler import LoadScopeScheduling

_GROUPS_FILE = pytest.StashKey[Path]()


class ByFileOrGroup(LoadScopeScheduling):
    @cached_property
    def _groups(self) -> dict[str, str]:
        return json.loads(self.config.stash[_GROUPS_FILE].read_text())

    def _split_scope(self, nodeid: str) -> str:
        return self._groups[nodeid]


def pytest_xdist_make_scheduler(config: pytest.Config, log) -> ByFileOrGroup | None:
    return ByFileOrGroup(config, log) if config.getoption("dist") == "loadgroup" else None


def pytest_configure_node(node) -> None:
    if _GROUPS_FILE not in node.config.stash:
        directory = tempfile.TemporaryDirectory(prefix="groups-")
        node.config.add_cleanup(directory.cleanup)
        node.config.stash[_GROUPS_FILE] = Path(directory.name, "groups.json")
        node.workerinput["groups_file"] = str(node.config.stash[_GROUPS_FILE])


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Groups with many slow tests start first, so that no run ends by waiting for one of them."""
    groups: dict[str, list[pytest.Item]] = {}
    for item in items:
        groups.setdefault(_group(item), []).append(item)
    ordered = sorted(groups.values(), key=lambda group: -sum(map(_is_slow, group)))
    items[:] = [item for group in ordered for item in group]
    if file := getattr(config, "workerinput", {}).get("groups_file"):
        names = {item.nodeid: name for name, group in groups.items() for item in group}
        Path(file).write_text(json.dumps(names))


def needs_private_broker(item: pytest.Item | None) -> bool:
    return item is not None and "restartable" in item.fixturenames


def _is_slow(item: pytest.Item) -> bool:
    return needs_private_broker(item) or item.get_closest_marker("slow") is not None


def _group(item: pytest.Item) -> str:
    if needs_private_broker(item):
        return "private broker"
    if marker := item.get_closest_marker("xdist_group"):
        return marker.args[0]
    return item.nodeid if item.get_closest_marker("drill") else item.nodeid.partition("::")[0]

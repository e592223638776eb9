"""Links to the runbooks of every release still work. ``runbooks.txt`` has their names."""

from pathlib import Path

import pytest

from notify.operations.runbooks import MOVED, find_runbook
from tests.support.manual import RUNBOOKS, links, merged_alerts

pytestmark = pytest.mark.promise
RELEASED = Path(__file__).with_name("runbooks.txt").read_text(encoding="utf-8").split()


def test_each_name_is_a_runbook_or_a_file_that_links_to_its_successor():
    for name in {*RELEASED, *(path.stem for path in RUNBOOKS.glob("*.md"))}:
        file, found = RUNBOOKS / f"{name}.md", find_runbook(name)
        assert not found.read_text(encoding="utf-8").startswith(MOVED), name
        assert found == file or links(file) == {found.name}, name


def test_a_former_alert_opens_the_runbook_of_its_successor():
    for former, successor in merged_alerts().items():
        assert find_runbook(former) == find_runbook(successor.partition("/")[0]), former

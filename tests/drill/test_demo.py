"""The demo, which is the first thing that README asks a newcomer to run."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from notify.cli.drill import drill


@pytest.mark.slow
@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.usefixtures("given_servers")
def test_the_demo_tells_the_whole_story_and_adds_up(tmp_path: Path) -> None:
    done = CliRunner().invoke(drill, ["demo", "--data", str(tmp_path)], catch_exceptions=False)
    assert done.exit_code == 0, done.output
    for event in ("sms: attempt 3 was accepted", "replay: sent again", "schedule: fired"):
        assert event in done.output
    for row in (r"archived\W+1 ", r"lost\W+0 ", r"adds up\W+yes"):
        assert re.search(row, done.output), done.output

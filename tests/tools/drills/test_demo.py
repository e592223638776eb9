"""The demo, which is the first thing that README asks a newcomer to run."""

import re
import signal
from pathlib import Path

import pytest
import requests

from tests.tools.drills.command import invoke_drill

SCREENS = {
    "/notifications/shop:order-2": "nobody has this number",
    "/notifications/shop:order-4": "this number is not in service",
    "/dead": "shop:order-4",
    "/overview": "sms",
    "/providers": "sandbox-sms",
    "/batches": "newsletter",
    "/schedules": "weekly-report",
    "/sequences/people:trial": "Acknowledged by demo",
    "/suppressions": "sandbox-sms",
    "/actions": "demo",
    "/sandbox?kind=email": "News from the shop",
}


@pytest.mark.slow
@pytest.mark.broker
@pytest.mark.redis
@pytest.mark.usefixtures("given_servers")
def test_the_demo_tells_the_whole_story_adds_up_and_leaves_something_to_see(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pages = {}

    def look_around() -> None:
        (address,) = re.findall("NOTIFY_CONSOLE_LISTEN=(.*)", (tmp_path / "env").read_text())
        for path in SCREENS:
            pages[path] = requests.get(f"http://{address}{path}", timeout=60).text
        raise KeyboardInterrupt

    monkeypatch.setattr(signal, "pause", look_around)
    arguments = ["demo", "--stay", "--data", str(tmp_path)]
    done = invoke_drill(arguments, env={"COLUMNS": "80"}, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    for event in (
        "sms: attempt 3 was accepted",
        "email: attempt 1 failed with 550 5.1.1 No such user; not retried, so it is a dead letter",
        "replay: sent again",
        "schedule: fired",
        "receipt: shop:order-2 is undelivered",
        "receipt: shop:order-3 is delivered after all",
        "callback: sent to the shop, with the status delivered for shop:order-1",
        "fallback: Bo's SMS was not delivered, so the code went by email",
        "digest: Ada got one email",
        "push: sent to Chen's phone",
        "push: dead token removed; Chen has 1 device left",
        "inbox: Chen has 1 unread item, so an email was sent",
        "sequence: Gao has bought a plan, which cancels 2 emails",
        "The console: http://127.0.0.1:",
    ):
        assert event in done.output
    for row in (r"dead letters\W+2 ", r"lost\W+0 ", r"each once\W+5 ", r"adds up\W+yes"):
        assert re.search(row, done.output), done.output
    assert [path for path, text in SCREENS.items() if text not in pages[path]] == []

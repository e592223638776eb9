"""What needs attention, and dismissing dead letters, in a browser."""

from dataclasses import replace

import pytest
from playwright.sync_api import expect

from notify.batches.replay_rules import ReplayRequest
from notify.schedules.failed.replaying import replays_on
from notify.stores import Stores
from notify.stores.archive import DeadLetterFilter
from tests.interfaces.console.operating import actions, archive, click, get, says
from tests.support.waiting import eventually
from tests.support.web.page_checks import HOSTILE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]


def dismissed(site):
    return sorted(row.letter.id for row in site.store.find(DeadLetterFilter(state="dismissed")))


def test_an_operator_dismisses_what_needs_attention(site, plain_page):
    page = plain_page
    archive(site, "outage", range(4))
    archive(site, "unwanted", [1], reason="cancelled")
    archive(site, "opted-out", [1], reason="suppressed")
    eventually(lambda: "open dead letters" in get(site, "/overview").text, "the archive's counts")
    page.goto("/overview")
    assert "4 dead letters" in click(page, "4 open dead letters")

    assert "Select some dead letters" in click(page, "Dismiss selected")
    page.go_back()
    page.get_by_label("Select outage:0").check()
    assert "1 open dead letter will be closed" in click(page, "Dismiss selected")
    page.get_by_label("Reason").fill(HOSTILE)
    assert dismissed(site) == []
    assert "3 dead letters" in click(page, "Yes, dismiss")
    number = str(site.store.get("outage:0")[0].seq)
    assert actions(site, number) == [("dead dismiss", f"1 selected: {HOSTILE}")]

    click(page, "outage:1")
    click(page, "Dismiss")
    click(page, "Yes, dismiss")
    assert dismissed(site) == ["outage:0", "outage:1"]

    assert "2 open dead letters will be closed" in click(page, "Dismiss all matching")
    archive(site, "meanwhile", [1])
    click(page, "Yes, dismiss")
    expect(page.get_by_role("status")).to_have_text("2 dead letters were dismissed.")
    assert dismissed(site) == [f"outage:{row}" for row in range(4)]

    page.goto("/notifications/outage:0")
    shown = page.inner_text("main")
    assert "Dismissed by an operator" in shown and "Send again" in shown and "Dismiss…" not in shown


def test_the_question_is_accessible(site, page):
    archive(site, "question", [1])
    page.goto(f"/dead/{site.store.get('question:1')[0].seq}")
    click(page, "Dismiss")
    check_page(page, "dismiss")
    site.cli("dead", "dismiss", "question:1", "--yes")
    assert "None of these dead letters is open any more" in click(page, "Yes, dismiss")
    page.goto("/actions?subject=question:1")
    expect(page.locator("tbody tr")).to_contain_text(["command line"])


def test_dismissing_stops_what_a_replay_has_not_put_on_its_way(site, page):
    archive(site, "running", range(3))
    with Stores(site.settings) as stores:
        replays = replays_on(stores)
        name = replays.begin(ReplayRequest(wanted=DeadLetterFilter(batch="running"), actor="ann"))
        first, second, _ = (replace(e, generation=2) for e in replays.batches.letters(name))
        replays.batches.take_letters([first])
        page.goto("/dismiss?batch=running")
        says(
            page, "2 open dead letters will be", "has yet to send 2", "put 1 dead letter on the way"
        )
        check_page(page, "dismiss-replay")
        assert "2 dead letters were dismissed" in click(page, "Yes, dismiss")
        # The replay may have read a letter just before its dismissal.
        assert replays.batches.take_letters([second])[second.number].is_dismissed
        assert replays.resume(name).results == {"sent": 1, "dismissed": 2}
        assert "dismissed before its turn" in get(site, f"/batches/{name}").text

        again = DeadLetterFilter(batch="running", state="dismissed")
        assert replays.run(ReplayRequest(wanted=again, actor="ann")).sent == 2

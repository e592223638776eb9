"""The operators' screens, in a browser."""

import csv
import re
from copy import copy
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

import pytest
import requests
from playwright.sync_api import Page, expect

from notify.batches import Batch, open_batches
from notify.batches.store import StoredRow
from notify.core.deadletter import DeadLetter
from notify.core.notification import Notification
from notify.local.servers.ports import choose
from notify.schedules.store import Schedules
from notify.stores.archive import DeadLetterFilter
from tests.interfaces.console.operating import NUMBER, actions, archive, click, get
from tests.support.deployment import Deployment, sms
from tests.support.waiting import eventually
from tests.support.web.page_checks import HOSTILE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]

LATER = datetime.now(UTC) + timedelta(days=3)


@pytest.fixture(scope="module", autouse=True)
def working(site: Deployment) -> None:
    site.worker()
    site.archiver()


def post(site: Deployment, path: str, form: Any = None) -> requests.Response:
    return requests.post(
        site.console_url + path, form, headers={"Origin": site.console_url}, timeout=60
    )


def stored(site: Deployment, name: str) -> Batch:
    with open_batches(site.settings) as batches:
        return batches.get(name)


def test_counts_narrow_the_list_and_its_address_holds_the_filters(
    site: Deployment, page: Page
) -> None:
    archive(site, "list", range(52))
    archive(site, "list", [60], reason="refused", attempts=({"provider": HOSTILE, "code": "21"},))
    page.goto("/dead?batch=list")
    assert "53 dead letters" in page.inner_text("main")
    assert page.locator("tbody tr").count() == 50
    assert NUMBER not in page.content() and "A secret" not in page.content()
    click(page, "Next page")
    assert page.locator("tbody th a").all_inner_texts() == ["list:2", "list:1", "list:0"]
    click(page, "First page")
    assert "notify dead list --reason refused --batch list" in click(page, "Message rejected")
    assert page.url.endswith("/dead?batch=list&reason=refused")
    page.click("summary")
    check_page(page, "dead")


def test_a_recipient_is_filtered_by_and_stands_in_no_address(
    site: Deployment, plain_page: Page
) -> None:
    archive(site, "hers", [1, 2], recipient="+491707654321")
    plain_page.goto("/dead")
    plain_page.click("summary")
    plain_page.fill("#recipient", "+49 170 7654320")
    assert "no dead letter to this recipient" in click(plain_page, "Filter")
    plain_page.fill("#recipient", "+49 170 7654321")
    assert "2 dead letters" in click(plain_page, "Filter")
    assert plain_page.url.endswith(f"/dead?recipient_of={site.store.get('hers:2')[0].seq}")


def test_a_letter_without_an_id_is_shown_and_revealed_on_record(
    site: Deployment, page: Page
) -> None:
    raw = f"not JSON {HOSTILE}".encode()
    site.store.add([DeadLetter(reason="invalid", dead_at=datetime.now(UTC), raw=raw)])
    page.goto("/dead?id=(none)")
    assert "not JSON" not in click(page, "without an id")
    check_page(page, "letter")
    assert "not JSON" in click(page, "Reveal")
    assert site.store.reveals(1)[0].what.startswith("console: dead show")


def test_the_export_is_that_of_the_command(site: Deployment, tmp_path: Path) -> None:
    archive(site, "export", range(503), detail="=1+1")
    site.cli("dead", "export", "--batch=export", "--format=csv", f"--output={tmp_path}/dead.csv")
    answer = get(site, "/dead/export.csv?batch=export")
    assert answer.content == (tmp_path / "dead.csv").read_bytes()
    rows = csv.DictReader(answer.text.splitlines())
    assert [(r["recipient"], r["detail"], r["body"]) for r in rows] == [
        ("+49***67", "'=1+1", "")
    ] * 503


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        ("/dead?since=soon", 400, "must be like 2027-03-01"),
        ("/dead?text=secret", 400, "is needed to search for a text"),
        ("/dead?text=nowhere&since=1d&label=a=b&code=%00", 200, "No dead letter matches"),
        ("/dead?since=0001-01-01T00:00%2B10:00&until=9999-12-31", 200, "Dead letters"),
        ("/dead?label=plain", 400, "must be NAME=VALUE"),
        ("/dead?recipient_of=999999", 400, "type it again"),
        ("/dead?after=999999", 404, "no dead letter 999999"),
        (f"/dead/{2**70}", 400, "number"),
        ("/dead/export.csv?until=never", 400, "must be like"),
        ("/replay", 400, "Select some dead letters"),
        ("/replay?all=true&rate=nan", 400, "rate"),
        ("/replay?all=true&at_most=0", 400, "at_most"),
        ("/replay?all=true&with_provider=other", 400, "known: hooks, mails, texts"),
        ("/replay?batch=nothing", 200, "No open dead letter matches"),
        ("/replay/question?letter=999999", 200, "nothing to send"),
        ("/providers/sms/other/pause", 404, "No provider other"),
        ("/batches/other", 404, "no batch other"),
        ("/batches?before=2020-01-01T00:00Z", 200, "No batches"),
        ("/schedules?name=other", 404, "no schedule"),
        ("/schedules/:schedule", 404, "no schedule"),
        ("/schedules?start=4000", 200, "First page"),
    ],
)
def test_an_odd_address_gets_a_plain_answer(
    site: Deployment, path: str, status: int, text: str
) -> None:
    answer = get(site, path)
    assert (answer.status_code, text in answer.text) == (status, True), answer.text


def test_a_replay_sends_what_was_shown_and_only_once(site: Deployment, page: Page) -> None:
    archive(site, "shown", [1, 2])
    archive(site, "shown", [3], reason="unknown_outcome")
    page.goto("/dead?batch=shown")
    said = click(page, "Replay all matching")
    assert "2 of 3 dead letters" in said and "1 skipped: it may have arrived" in said
    check_page(page, "replay")
    archive(site, "shown", [4])
    assert "2 of 3 dead letters" in click(page, "Continue")
    archive(site, "shown", [0])  # It died before the others, and is archived after them.
    assert "Enter a reason" in click(page, "Start the replay")
    check_page(page, "replay-question")
    page.fill("#why", "the gateway is back")
    with page.expect_request("**/replay") as sent:
        click(page, "Start the replay")
    assert post(site, "/replay", parse_qsl(sent.value.post_data or "")).url == page.url

    expect(page.locator("main .badge")).to_have_text("finished")
    check_page(page, "batch")
    received = [each.id for each in site.sandbox.received() if str(each.id).startswith("shown")]
    assert sorted(map(str, received)) == ["shown:1", "shown:2"]
    name = page.inner_text("h1")
    assert actions(site, name) == [("dead replay", "3 selected: the gateway is back")]
    page.goto("/batches")
    check_page(page, "batches")


def test_selected_letters_that_may_arrive_twice_need_consent(
    site: Deployment, plain_page: Page
) -> None:
    archive(site, "some", [1, 2], reason="unknown_outcome")
    plain_page.goto("/dead?batch=some")
    plain_page.get_by_label("Select some:2").check()
    assert "0 of 1 dead letter " in click(plain_page, "Replay selected")
    plain_page.check("#unknown")
    assert "may get a second copy" in click(plain_page, "Continue")
    plain_page.fill("#why", "she asked")
    click(plain_page, "Start the replay")
    site.until_sent("some:2")
    assert site.ledger.record("some:1") is None


def test_a_large_replay_asks_for_its_number_and_can_be_paused_and_cancelled(
    site: Deployment, plain_page: Page
) -> None:
    page = plain_page
    archive(site, "large", range(1010))
    page.goto("/replay?batch=large")
    page.fill("#rate", "1")
    page.fill("#at_most", "1001")
    said = click(page, "Continue")
    assert "Of the oldest 100," in said and "about 17 minutes" in said
    page.fill("#why", "an outage")
    page.fill("#number", "1000")
    assert "Type the number of dead letters" in click(page, "Start the replay")
    page.fill("#number", "1001")
    assert "of 1,001" in click(page, "Start the replay")
    name = page.inner_text("h1")
    assert "is still running" in post(site, f"/batches/{name}/resume").text

    assert "Paused." in click(page, "Pause")
    eventually(lambda: not stored(site, name).running, "the replay has stopped")
    before = stored(site, name).sent
    page.reload()
    click(page, "Resume")
    eventually(lambda: stored(site, name).sent > before, "the replay goes on")
    click(page, "Cancel")
    assert "Cancelled." in click(page, "Cancel the batch")
    assert "cancelled before its turn" in click(page, "Count the results")
    done = [action for action, _ in actions(site, name)]
    assert done == ["dead replay", "batch pause", "batch resume", "cancel"]
    assert post(site, f"/batches/{name}/resume").status_code == 400


def test_a_file_is_resumed_or_the_page_says_why_not(
    site: Deployment, page: Page, tmp_path: Path
) -> None:
    file = tmp_path / "rows.csv"
    file.write_text(f"channel,recipient,body\nsms,{NUMBER},Hello\n")
    assert site.cli("send", "--file", str(file), "--name", "first").returncode == 0
    with open_batches(site.settings) as batches:
        batch = batches.add(replace(batches.get("first"), name="spring", failed=1, published={}))
        batches.save(batch, [StoredRow(number=2, id="spring:2", error="the queue was full")])
    moved = file.rename(tmp_path / "moved.csv")
    page.goto("/batches/spring/cancel")
    check_page(page, "batch-cancel")
    assert "the queue was full" in click(page, "Go back")
    click(page, "Resume")
    expect(page.locator("main")).to_contain_text("cannot be read")
    moved.rename(file)
    click(page, "Resume")
    eventually(lambda: stored(site, "spring").sent == 1, "the row is published")


def test_a_provider_is_paused_for_a_time_with_a_reason(
    site: Deployment, page: Page, plain_page: Page
) -> None:
    path = "/providers/email/mails/pause"
    assert post(site, path, {"command": "drain", "span": "2h", "why": " "}).status_code == 400
    page.goto(path)
    assert "has no other provider" in page.inner_text("main")
    check_page(page, "provider-pause")
    page.select_option("#command", "drain")
    page.select_option("#span", "2h")
    page.fill("#why", "maintenance")
    assert "(maintenance) until" in click(page, "Pause the provider")
    check_page(page, "providers")
    assert "draining" in site.cli("providers").stdout
    plain_page.goto("/providers")
    click(plain_page, "Enable")
    assert "draining" not in site.cli("providers").stdout
    assert actions(site, "email mails") == [
        ("providers drain", "for 2h: maintenance"),
        ("providers enable", ""),
    ]


def test_a_schedule_shows_its_instants_and_is_paused_and_cancelled(
    site: Deployment, page: Page, plain_page: Page
) -> None:
    when = ("--cron", "0 9 * * *", "--zone", "Asia/Tokyo")
    site.cli("schedule", "add", "daily", "sms", NUMBER, "--body", "Hello", *when)
    site.cli("schedule", "fire", "daily", "--yes")
    page.goto("/schedules")
    check_page(page, "schedules")
    said = click(page, "daily")
    assert said.count("09:00:00 JST") == 5 and "schedule:daily:" in said and NUMBER not in said
    check_page(page, "schedule")

    plain_page.goto(page.url)
    assert "Nothing is planned" in click(plain_page, "Pause")
    assert "09:00:00 JST" in click(plain_page, "Resume")
    click(plain_page, "Cancel")
    click(plain_page, "Cancel it")
    assert "schedule daily" in site.cli("cancel", "--list").stdout
    done = [action for action, _ in actions(site, "daily")]
    assert done == ["schedule fire", "schedule pause", "schedule resume", "cancel"]


def test_single_notifications_for_later_come_in_pages(site: Deployment, plain_page: Page) -> None:
    with Schedules(site.settings) as schedules:
        first = schedules.add_once(
            "later-00", {"channel": "sms", "recipient": NUMBER, "body": "Hi", "at": LATER}
        )
        schedules.put(first.evolve(name=f"later-{n:02}") for n in range(1, 53))
        schedules.pause("later-00")
    plain_page.goto("/schedules")
    assert plain_page.locator("tbody tr").count() == 50
    assert "later-00" not in plain_page.content()
    assert "Next page" not in click(plain_page, "Next page")
    click(plain_page, "later-52")
    click(plain_page, "Cancel")
    assert "Its content was deleted" in click(plain_page, "Cancel it")
    assert "later-52" not in site.cli("schedule", "list", "--limit", "100").stdout
    site.cli("cancel", "--label", "schedule=later-51", "--yes")
    plain_page.goto("/schedules")
    assert "later-51" in click(plain_page, "1 cancelled")


def test_the_overview_shows_the_last_day_and_what_waits(site: Deployment, page: Page) -> None:
    archive(site, "overview", [1], reason="unknown_outcome")
    site.send(
        sms(), Notification(channel="email", recipient="a@example.com", subject="A", body="B")
    )
    get(site, "/overview")
    main, keys = site.directory / "config/notify.toml", 'look_every = "1s"\nheartbeats = false\n'
    main.write_text(main.read_text().replace("[metrics]\n", f"[metrics]\n{keys}"))
    exporter = site.start("exporter")
    page.goto("/overview")
    expect(page.locator("section", has_text="In queues now")).to_contain_text("peak")
    chart = page.locator("section", has=page.get_by_role("link", name="SMS", exact=True))
    expect(chart).to_contain_text(re.compile(r"[1-9][\d,]* sent ·\s+[1-9][\d,]* failed"))
    exporter.stop()
    expect(page.locator("section", has_text="Doctor")).to_contain_text("critical")
    expect(page.locator("tr", has_text="email.normal").locator("td").first).to_have_text("1")
    page.click("#refresh button")
    check_page(page, "overview")
    assert "overview:1" in click(page, "with an unknown outcome")


def test_a_replay_outlives_the_web_process(deployment: Deployment) -> None:
    archive(deployment, "long", range(500))
    process = deployment.api(console=True)
    started = post(deployment, "/replay", {"all": "true", "at_most": 500, "rate": 5, "why": "a"})
    name = started.url.rpartition("/")[2]
    eventually(lambda: stored(deployment, name).sent, "the replay runs")
    process.kill()
    before = stored(deployment, name).sent
    process = deployment.api(console=True)
    assert "interrupted" in get(deployment, f"/batches/{name}").text
    post(deployment, f"/batches/{name}/resume")
    eventually(lambda: stored(deployment, name).sent > before, "the replay goes on")
    assert process.stop() == 0
    batch = stored(deployment, name)
    assert (batch.status, batch.owner) == ("interrupted", None)
    assert deployment.store.count(DeadLetterFilter(state="replayed")) == batch.sent


@pytest.mark.parametrize(
    ("variable", "address", "lost"),
    [
        ("NOTIFY_REDIS_URL", "redis://127.0.0.1:{}", "in use"),
        ("NOTIFY_MANAGEMENT_URL", "http://127.0.0.1:{}", "idle queue"),
        ("NOTIFY_ARCHIVE_URL", "postgresql://notify@127.0.0.1:{}/notify", "confirmed delivered"),
    ],
)
def test_a_server_that_is_away_costs_the_overview_only_its_part(
    site: Deployment, variable: str, address: str, lost: str
) -> None:
    other = copy(site)
    ports = choose(["api", "console", "nobody"])
    other.api_url, other.console_url = (f"http://127.0.0.1:{ports[n]}" for n in ("api", "console"))
    other.environ = site.environ | {variable: address.format(ports["nobody"])}
    process = other.api(console=True)
    parts = {"in use", "idle queue", "confirmed delivered", "notice bad"}

    def shown() -> bool:
        text = get(other, "/overview").text
        return {each for each in parts if each in text} == parts - {lost}

    eventually(shown, "the other parts, and what is wrong")
    process.kill()

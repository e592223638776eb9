"""What an operator does in the console."""

from collections.abc import Iterable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import requests
from playwright.sync_api import Page

from notify.core.deadletter import DeadLetter
from tests.support.deployment import Deployment, sms

NUMBER = "+491701234567"


def archive(site: Deployment, batch: str, rows: Iterable[int], **changes: Any) -> None:
    """Archives texts with the ids BATCH:ROW, which died a second apart."""
    letters = [
        DeadLetter(
            id=text.id,
            channel="sms",
            priority="normal",
            recipient=text.recipient,
            reason="retries_exhausted",
            notification=text.to_dict(),
            dead_at=datetime.now(UTC) - timedelta(seconds=3600 - row),
        )
        for row in rows
        for text in [sms("A secret", NUMBER, id=f"{batch}:{row}")]
    ]
    site.store.add([replace(each, **changes) for each in letters])


def click(page: Page, text: str) -> str:
    """Follows a link or presses a button, and returns what the next page says."""
    with page.expect_navigation():
        page.locator("#content").locator("a, button").filter(has_text=text).first.click()
    return page.inner_text("main")


def get(site: Deployment, path: str) -> requests.Response:
    return requests.get(site.console_url + path, timeout=60)


def actions(site: Deployment, subject: str) -> list[tuple[str, str]]:
    query = "SELECT action, detail FROM actions WHERE subject = ? AND actor != '' ORDER BY seq"
    with site.store.reading() as connection:
        return [(row.action, row.detail) for row in connection.exec_driver_sql(query, (subject,))]


def press(page: Page, name: str) -> None:
    with page.expect_navigation():
        page.locator("main :is(a, button)", has_text=name).first.click()


def says(page: Page, *texts: str) -> None:
    shown = " ".join(page.inner_text("main").split())
    assert [text for text in texts if text not in shown] == [], shown

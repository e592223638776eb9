"""Runs a site with the sandbox, and photographs two pages of its console in Chromium.

The notifications, queues and findings are real. The day before them, in the charts, is made up.
"""

import io
import math
import random
import secrets
import shutil
import tempfile
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from pathlib import Path

from PIL import Image
from playwright.sync_api import Page, sync_playwright
from sqlalchemy import insert

from notify import Client, Notification, load_settings
from notify.archive.columns import micros
from notify.archive.schema import ACTIVITY
from notify.config import Settings
from notify.config.folders import private_file
from notify.stores import Stores, provision
from notify.testing.local import PrivateServers
from notify.testing.local.ports import choose
from notify.testing.processes import Supervisor, commands, environment, notify, wait_until_consumed
from notify.testing.sandbox import Answer, Sandbox

HERE = Path(__file__).parent
WRONG, RIGHT = "+491701234576", "+491701234567"


def main() -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        servers = stack.enter_context(PrivateServers(folder / "servers", fresh=True))
        sandbox = stack.enter_context(Sandbox())
        api, console = (f"127.0.0.1:{port}" for port in choose(["api", "console"]).values())
        with private_file(folder / "secret") as file:
            file.write(secrets.token_hex().encode())
        environ = environment(servers, sandbox, folder, "pictures") | {
            "NOTIFY_CONFIG": str(HERE.parents[1] / "config"),
            "NOTIFY_METRICS_FIRST_PORT": "0",
            "NOTIFY_API_LISTEN": api,
            "NOTIFY_CONSOLE_LISTEN": console,
            "NOTIFY_RECEIPTS_URL": f"http://{api}/receipts",
            "NOTIFY_RECEIPTS_SECRET_FILE": str(folder / "secret"),
        }
        settings = load_settings(environ=environ)
        provision.declare_all(settings)
        with Stores(settings) as stores:
            stores.redis.client.config_set("maxmemory", "1gb")
        make_up_a_day(settings)
        programs = {"api": notify("api"), **commands()}
        stack.enter_context(Supervisor(programs, logs=folder, environ=environ, announce=print))
        wait_until_consumed(settings)

        sandbox.script(WRONG, Answer(status=400, body="no such subscriber"))
        sandbox.script(RIGHT, Answer(status=503, body="try again later"), Answer())
        with Client(settings) as client:
            for order, number in (("4710", WRONG), ("4711", RIGHT)):
                text = Notification(channel="sms", recipient=number, body="It is on its way.")
                client.send(text.evolve(id=f"shop:order-{order}", labels={"order": order}))

        chromium = stack.enter_context(sync_playwright()).chromium
        browser = chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(base_url=f"http://{console}")
        photograph(page, "/notifications/shop:order-4711", ".answer .badge.good", "notification")
        photograph(page, "/overview", "h2 time", "overview")


def make_up_a_day(settings: Settings) -> None:
    """Writes the sums of a day with a quiet night, and an outage of an hour."""
    now, chance = datetime.now(UTC), random.Random(1)
    now = now.replace(minute=now.minute // 15 * 15, second=0, microsecond=0)
    with Stores(settings) as stores, stores.database.writing() as connection:
        for ago in range(1, 96):
            at, outage = now - timedelta(minutes=15 * ago), max(0, 3 - abs(ago - 22))
            usual = (560 + 480 * math.cos((ago - 20) * math.pi / 48)) * chance.uniform(0.85, 1.15)
            sent = round(usual / (1 + outage / 2))
            failed = round(usual * (chance.uniform(0, 0.006) + outage / 150))
            seconds = chance.uniform(0.2, 0.35) + outage / 2
            for state, count in (
                ("sent", sent),
                ("delivered", sent - failed),
                ("undelivered", failed),
            ):
                row = (micros(at), "sms", "sandbox-sms", state, count, count * seconds)
                connection.execute(insert(ACTIVITY).values(row))
            stores.ledger.note_backlog(round(usual * (chance.random() + 2 * outage) / 60), at)


def photograph(page: Page, path: str, awaited: str, name: str) -> None:
    """Saves a page once it has the element ``awaited``, with a palette to keep the file small."""
    for _ in range(60):
        page.goto(path)
        if page.locator(awaited).count():
            picture = Image.open(io.BytesIO(page.screenshot(full_page=True, caret="initial")))
            picture.convert("RGB").quantize().save(HERE / f"console-{name}.png", optimize=True)
            return
        page.wait_for_timeout(3000)
    raise SystemExit(f"{path} never showed {awaited}")


if __name__ == "__main__":
    main()

"""Runs a site with the sandbox, and photographs five pages of its console in Chromium.

The notifications, queues and findings are real. The time before them, in the charts, is made up.
"""

import io
import math
import random
import secrets
import shutil
import tempfile
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path

from PIL import Image
from playwright.sync_api import Page, sync_playwright
from sqlalchemy import insert

from notify import Client, Notification, People, Tenants, load_settings
from notify.config import Settings
from notify.config.folders import private_file
from notify.core.time.times import micros
from notify.local.processes import Supervisor, commands, environment, notify, wait_until_consumed
from notify.local.servers import PrivateServers
from notify.local.servers.ports import choose
from notify.stores import Stores, provision
from notify.stores.archive.schema import (
    ACTIVITY,
    APPLICATION_ACTIVITY,
    DELIVERY_SUMS,
    PROVIDER_ERRORS,
)
from notify.templates import Templates
from notify.testing.sandbox import Answer, Sandbox

PICTURES = Path(__file__).parents[2] / "pictures"
WRONG, RIGHT = "+491701234576", "+491701234567"
# A channel, its application, and the notifications of its busiest quarter hour.
TRAFFIC = (("sms", "shop", 1000), ("email", "accounts", 420), ("webhook", "billing", 150))


def main() -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        servers = stack.enter_context(PrivateServers(folder / "servers", fresh=True))
        sandbox = stack.enter_context(Sandbox())
        api, console = (f"127.0.0.1:{port}" for port in choose(["api", "console"]).values())
        for name in ("secret", "links-secret"):
            with private_file(folder / name) as file:
                file.write(secrets.token_hex().encode())
        config = shutil.copytree(PICTURES.parents[1] / "config", folder / "config")
        shutil.copy(config / "channels/optional/person.toml", config / "channels")
        environ = environment(servers, sandbox, folder, "pictures") | {
            "NOTIFY_CONFIG": str(config),
            "NOTIFY_METRICS_FIRST_PORT": "0",
            "NOTIFY_API_LISTEN": api,
            "NOTIFY_CONSOLE_LISTEN": console,
            "NOTIFY_CONSOLE_LOGIN": "none",
            "NOTIFY_LINKS_URL": "https://notify.example.com/p",
            "NOTIFY_LINKS_SECRET_FILE": str(folder / "links-secret"),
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
            send_some_more(client, sandbox)
            send_a_newsletter(client, settings)

        chromium = stack.enter_context(sync_playwright()).chromium
        browser = chromium.launch(executable_path=shutil.which("chromium-headless-shell"))
        page = browser.new_page(base_url=f"http://{console}")
        photograph(page, "/notifications/shop:order-4711", ".answer .badge.good", "notification")
        photograph(page, "/notifications/news:march", "h2:text('Reached 2 of 4')", "broadcast")
        photograph(page, "/activity", "tbody tr:nth-child(9)", "activity")
        photograph(page, "/overview", "h2 time", "overview")
        make_up_receipts(settings)
        photograph(page, "/delivery", "#problems", "delivery")


def make_up_a_day(settings: Settings) -> None:
    """Writes the sums of a day with a quiet night, and an SMS outage of an hour."""
    now, chance = datetime.now(UTC), random.Random(1)
    now = now.replace(minute=now.minute // 15 * 15, second=0, microsecond=0)
    with Stores(settings) as stores, stores.database.writing() as connection:
        for ago, (channel, application, peak) in product(range(1, 100), TRAFFIC):
            at = micros(now - timedelta(minutes=15 * ago))
            outage = max(0, 3 - abs(ago - 22)) if channel == "sms" else 0
            usual = peak * (0.55 + 0.45 * math.cos((ago - 20) * math.pi / 48))
            failed = round(usual * (chance.uniform(0, 0.004) + outage / 8))
            sent = round(usual * chance.uniform(0.85, 1.15)) - failed
            delivered = 0 if channel == "webhook" else round(sent * 0.98)
            provider = settings.channel(channel).providers[0].name
            seconds = chance.uniform(0.2, 0.35) + outage / 2
            for state, count in (("sent", sent), ("delivered", delivered), ("failed", failed)):
                row = (at, channel, provider, state, count, count * seconds)
                connection.execute(insert(ACTIVITY).values(row))
                connection.execute(
                    insert(APPLICATION_ACTIVITY).values((at, application, state, count))
                )
            connection.execute(insert(PROVIDER_ERRORS).values((at, channel, provider, 2 * failed)))


def make_up_receipts(settings: Settings) -> None:
    """Writes the sums of two weeks. For the last four days, carriers have filtered one template."""
    now, chance = datetime.now(UTC).replace(minute=0, second=0, microsecond=0), random.Random(1)
    templates = ("sms", "code", 1900), ("sms", "reminder", 300), ("email", "welcome", 900)
    with Stores(settings) as stores, stores.database.writing() as connection:
        for ago, (channel, template, usual) in product(range(1, 348), templates):
            sent = round(usual * chance.uniform(0.7, 1.3))
            share = 0.3 if template == "reminder" and ago < 96 else 0.015
            lost = round(sent * share * chance.uniform(0.6, 1.4))
            provider = settings.channel(channel).providers[0].name
            key = micros(now - timedelta(hours=ago)), channel, provider, template
            counts = sent, round(0.99 * sent) - lost, lost, ago % 2 if channel == "email" else 0
            connection.execute(insert(DELIVERY_SUMS).values((*key, *counts, ago % 3 // 2)))


def send_some_more(client: Client, sandbox: Sandbox) -> None:
    sandbox.script("bo@example.org", Answer(smtp_stage="rcpt", smtp_reply="550 5.1.1 no such user"))
    for id, name, channel, recipient in (
        ("accounts:welcome-81", "welcome", "email", "ada@example.com"),
        ("accounts:welcome-82", "welcome", "email", "bo@example.org"),
        ("accounts:login-5519", "code", "sms", "+491701234512"),
    ):
        samples = Templates(PICTURES.parents[1] / "config" / "templates").get(name).samples
        client.send_template(name, samples, id=id, channel=channel, recipient=recipient)


def send_a_newsletter(client: Client, settings: Settings) -> None:
    """It reaches two people of four: one has opted out, and one has no email address."""
    with Tenants(settings) as tenants, People(settings) as people:
        tenants.put("acme", name="Acme Tools")
        for name in ("cy", "di", "ed"):
            people.put(name, email=f"{name}@acme.example")
        people.put("flo", sms="+491701234530")
        people.set_preferences("di", {"news": {"email": False}})
    news, audience = {"news": "We are now open on Saturdays."}, ["cy", "di", "ed", "flo"]
    client.broadcast("newsletter", news, people=audience, tenant="acme", id="news:march")


def photograph(page: Page, path: str, awaited: str, name: str) -> None:
    """Saves a page once it has the element ``awaited``, with a palette to keep the file small."""
    for _ in range(60):
        page.goto(path)
        if page.locator(awaited).count():
            picture = Image.open(io.BytesIO(page.screenshot(full_page=True, caret="initial")))
            picture.convert("RGB").quantize().save(PICTURES / f"console-{name}.png", optimize=True)
            return
        page.wait_for_timeout(3000)
    raise SystemExit(f"{path} never showed {awaited}")


if __name__ == "__main__":
    main()

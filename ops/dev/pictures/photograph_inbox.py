"""Runs ``notify up``, and photographs the sandbox viewer and the inbox element in Chromium.

With a directory as its argument, it also saves every view there: on a desktop and a phone, in
light and dark, and from right to left.
"""

import io
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path

from PIL import Image
from playwright.sync_api import Page, expect, sync_playwright

from notify import Attachment, Client, Inbox, Notification, load_settings
from notify.config import Settings
from notify.core.directory.person import person_key
from notify.core.workflows.inbox import InboxItem, NewItem
from notify.local.processes import notify
from notify.stores import Stores
from notify.testing.sandbox.push import example_device

PICTURES = Path(__file__).parents[2] / "pictures"
DESK, PHONE = {"width": 1280, "height": 920}, {"width": 375, "height": 620}
# The age in minutes, the title and the body. The first three of each person are unread.
ITEMS = {
    "ada": (
        (2, "Order 4711 has shipped", "Your parcel arrives on Friday, between 9 and 12."),
        (41, "Grace replied to your review", "“Thanks! Which size did you take in the end?”"),
        (190, "Back in stock", "The walnut desk lamp on your list is available again."),
        (1500, "Your invoice is ready", "€84.90 for order 4711, paid by card."),
        (5800, "New sign-in", "Firefox on Linux, near Berlin."),
    ),
    "amal": (
        (2, "تم شحن طلبك 4711", "يصل الطرد يوم الجمعة."),
        (41, "Grace replied to your review", "Which size did you take?"),
        (190, None, "المصباح متوفر من جديد."),
        (1500, "فاتورتك جاهزة", "تم الدفع بالبطاقة."),
    ),
}
ARABIC = {
    "title": "الإشعارات",
    "all": "الكل",
    "unread": "غير المقروءة",
    "archived": "الأرشيف",
    "markAllRead": "تحديد الكل كمقروء",
}
SHOP = """<!doctype html><html lang="{lang}" dir="{dir}"><meta charset="utf-8">
<meta name="viewport" content="width=device-width"><meta name="color-scheme" content="light dark">
<body style="margin: 0; font-family: system-ui; background: light-dark(#f1f3f6, #11141b)">
<header style="display: flex; align-items: center; justify-content: space-between;
  padding: 6px 20px; background: light-dark(#fff, #191d27); box-shadow: 0 1px #8883">
<b>Example Shop</b> <notify-inbox url-from="/sandbox/inbox/url?person={person}"></notify-inbox>
</header><script type="module" src="/sandbox/api/p/inbox.js"></script>"""
LETTER = """<body style="margin: 0; padding: 24px; background: #f3f1ec; font: 15px/1.5 sans-serif">
<div style="max-width: 420px; margin: auto; padding: 12px 28px 20px; background: #fff">
<h2>Your order is on its way</h2><p>Hello Ada, order 4711 left our warehouse today, and arrives
on Friday. The invoice is attached.</p><p><a href="https://shop.example.com/orders/4711"
style="display: inline-block; padding: 9px 18px; border-radius: 6px; background: #14683f;
color: #fff; text-decoration: none">Track the parcel</a></p></div>"""


def main(all_views: Path | None) -> None:
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        up = stack.enter_context(subprocess.Popen(notify("up"), cwd=folder))
        stack.callback(up.terminate)
        while not (folder / "var/up/env").exists():
            assert up.poll() is None
            time.sleep(0.5)
        listed = subprocess.check_output(
            ["sh", "-c", ". var/up/env; env -0"], cwd=folder, text=True
        )
        settings = load_settings(environ=dict(e.split("=", 1) for e in listed.split("\0") if e))
        fill_inboxes(settings)

        chromium = stack.enter_context(sync_playwright()).chromium
        browser = chromium.launch(executable_path=shutil.which("chromium-headless-shell"))
        page = browser.new_page(base_url=f"http://{settings.console.listen}", viewport=DESK)
        page.goto("/sandbox")
        with Client(settings) as client:
            for number, each in enumerate(samples(), 1):
                client.send(each)
                expect(page.locator(".arrivals li")).to_have_count(number, timeout=30_000)
        expect(page.frame_locator("iframe").get_by_role("link")).to_be_visible()
        save(look(page), PICTURES / "sandbox-viewer.png")

        both = Image.new("RGB", (760 + 20 + PHONE["width"], PHONE["height"]), "white")
        both.paste(shop(page, "ada", PHONE | {"width": 760}, "light"))
        both.paste(shop(page, "ada", PHONE, "dark"), (780, 0))
        save(both, PICTURES / "inbox-element.png")
        if all_views:
            save_all_views(page, all_views)


def fill_inboxes(settings: Settings) -> None:
    with Stores(settings) as stores, Inbox(settings) as inbox:
        for person, items in ITEMS.items():
            for number, (minutes, title, body) in enumerate(items):
                at = datetime.now(UTC) - timedelta(minutes=minutes)
                item = InboxItem(id=f"item-{number}", at=at, title=title, body=body, link="/")
                stores.inbox.add([NewItem(person_key(person), at, item)])
            inbox.mark_read(person, ["item-3", "item-4"])


def samples() -> list[Notification]:
    shipped = {"subject": "Order 4711 has shipped", "body": "It arrives on Friday."}
    event = {"type": "order.paid", "order": 4711}
    return [
        Notification(channel="email", recipient="bo@example.org", subject="Welcome", body="Hello"),
        Notification(channel="sms", recipient="+491701234567", body="Your table is ready"),
        Notification(channel="webhook", recipient="https://erp.example.com/orders", data=event),
        Notification(channel="push", recipient=example_device("android"), **shipped),
        Notification(channel="sms", recipient="+491701234512", body="Your parcel is on its way →"),
        Notification(
            channel="email",
            recipient="ada@example.com",
            html=LETTER,
            attachments=(Attachment.from_bytes("invoice-4711.pdf", b"%PDF-1.7" + bytes(8000)),),
            **shipped,
        ),
    ]


def shop(page: Page, person: str, size: dict[str, int], scheme: str) -> Image.Image:
    """The opened element in an application's page."""
    arabic = person == "amal"
    html = SHOP.format(person=person, lang="ar" if arabic else "en", dir="rtl" if arabic else "ltr")
    page.route("/shop", lambda route: route.fulfill(body=html, content_type="text/html"), times=1)
    page.set_viewport_size(size)
    page.emulate_media(color_scheme=scheme)
    page.goto("/shop")
    element = page.locator("notify-inbox")
    element.evaluate("(each, texts) => { each.texts = texts }", ARABIC if arabic else {})
    element.get_by_role("button").click()
    expect(page.get_by_role("listitem")).to_have_count(len(ITEMS[person]))
    page.mouse.move(0, 0)
    return look(page)


def save_all_views(page: Page, folder: Path) -> None:
    page.goto("/sandbox")
    paths = [each.get_attribute("href") for each in page.locator(".arrivals a").all()]
    paths += ["/sandbox", "/sandbox?kind=callback", "/sandbox/inbox?person=ada"]
    for (name, size), scheme in product({"desk": DESK, "phone": PHONE}.items(), ("light", "dark")):
        for person in ITEMS:
            shop(page, person, size, scheme).save(folder / f"{person}-{name}-{scheme}.png")
        for number, path in enumerate(paths):
            page.goto(path)
            expect(page.get_by_text("Loading…")).to_have_count(0)
            # Chromium does not paint a sandboxed frame outside the window.
            page.set_viewport_size(size | {"height": 1100})
            look(page).save(folder / f"viewer-{number}-{name}-{scheme}.png")


def look(page: Page) -> Image.Image:
    return Image.open(io.BytesIO(page.screenshot(caret="initial")))


def save(picture: Image.Image, path: Path) -> None:
    """With a palette, to keep the file small."""
    picture.convert("RGB").quantize(method=Image.Quantize.MAXCOVERAGE).save(path, optimize=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]) if sys.argv[1:] else None)

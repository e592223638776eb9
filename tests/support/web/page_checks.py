"""What every page of the console must be like."""

import os
from pathlib import Path

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page, ViewportSize

DESK = ViewportSize(width=1280, height=800)
PHONE = ViewportSize(width=360, height=740)
HOSTILE = "\"'><img src=x onerror=alert(1)>"

_AXE = """async options => {
    const {violations} = await axe.run({resultTypes: ['violations'], preload: false, ...options});
    return violations.flatMap(rule => rule.nodes.map(node => `${rule.id}: ${node.html}`));
}"""


def check_page(page: Page, name: str) -> None:
    """Asserts axe-core's rules, then the contrast in the dark at 360 pixels, and that it fits.

    If the variable SCREENSHOTS names a directory, both views are saved there under ``name``,
    the phone's at the more common 390 pixels.
    """

    def look(view: str, options: object) -> None:
        if directory := os.environ.get("SCREENSHOTS"):
            size = page.viewport_size or DESK
            page.set_viewport_size({"width": max(size["width"], 390), "height": size["height"]})
            page.screenshot(path=Path(directory, f"{view}.png"), full_page=True, caret="initial")
            page.set_viewport_size(size)
        assert page.evaluate(_AXE, options) == [], view
        assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), view

    page.evaluate(Axe().axe_script)
    look(name, {"rules": {"target-size": {"enabled": True}}})
    page.emulate_media(color_scheme="dark")
    page.set_viewport_size(PHONE)
    look(f"{name}-phone", {"runOnly": ["color-contrast", "scrollable-region-focusable"]})
    page.emulate_media(color_scheme="light")
    page.set_viewport_size(DESK)

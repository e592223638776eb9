"""Debian's Chromium and a site with a console: one of each for all tests of a module."""

import shutil
import signal
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any
from uuid import uuid4

import httpx
import pytest
from playwright.sync_api import Browser, ConsoleMessage, Page, expect, sync_playwright

from notify.local.servers import Servers
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually
from tests.support.web.page_checks import DESK

expect.set_options(timeout=30_000)


@pytest.fixture(scope="module")
def site_options() -> dict[str, Any]:
    """The options of ``site``, for a module to override."""
    return {}


@pytest.fixture(scope="module")
def site(
    servers: Servers,
    tmp_path_factory: pytest.TempPathFactory,
    site_options: dict[str, Any],
) -> Iterator[Deployment]:
    """A deployment whose console runs, without a login. It has no worker and no archiver yet."""
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        deployment = Deployment(
            directory=tmp_path_factory.mktemp("site"),
            sandbox=sandbox,
            servers=servers,
            vhost_url=vhost.url,
            prefix=f"t{uuid4().hex[:8]}",
            options=site_options,
        )
        with closing(deployment):
            process = deployment.api(console=True)
            yield deployment
            assert "is broken" not in process.text(), process.text()


@pytest.fixture
def http(site: Deployment) -> Iterator[httpx.Client]:
    headers = {"Origin": site.console_url}
    with httpx.Client(base_url=site.console_url, headers=headers, timeout=30) as client:
        yield client


def without_console(site: Deployment) -> str:
    return (site.settings.directory / "notify.toml").read_text().partition("[console]")[0]


def configure(site: Deployment, console: str, until: str = "configuration read again") -> None:
    """Gives the running console these keys of ``[console]``."""
    text, process = f"{without_console(site)}[console]\n{console}\n", site.processes[0]
    (site.settings.directory / "notify.toml").write_text(text)
    before = process.text().count(until)
    process.popen.send_signal(signal.SIGHUP)
    eventually(lambda: process.text().count(until) > before, until)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """While Playwright lives, its event loop counts as running: so it ends with the module."""
    chromium = shutil.which("chromium")
    assert chromium, "the console's tests need a browser: apt-get install chromium"
    with sync_playwright() as playwright:
        launched = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        with closing(launched):
            yield launched


@contextmanager
def watched_page(browser: Browser, url: str, **options: Any) -> Iterator[Page]:
    """A page that must see no script error, no violation of the policy, and no other host."""
    problems: list[object] = []
    requested: list[str] = []

    def logged(message: ConsoleMessage) -> None:
        # A refusal is logged with its status, too.
        refusal = "status of" in message.text and "/static/" not in message.location["url"]
        if message.type == "error" and not refusal:
            problems.append(message.text)

    with browser.new_context(base_url=url, viewport=DESK, **options) as context:
        page = context.new_page()
        page.on("console", logged)
        page.on("pageerror", lambda error: problems.append(error))
        page.on("request", lambda request: requested.append(request.url))
        yield page
    assert problems == []
    assert [each for each in requested if not each.startswith((f"{url}/", "data:"))] == []


@pytest.fixture
def page(browser: Browser, site: Deployment) -> Iterator[Page]:
    with watched_page(browser, site.console_url) as opened:
        yield opened


@pytest.fixture
def plain_page(browser: Browser, site: Deployment) -> Iterator[Page]:
    """A page in a browser that runs no script."""
    with watched_page(browser, site.console_url, java_script_enabled=False) as opened:
        yield opened

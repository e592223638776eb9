"""Debian's Chromium and a site with a console: one of each for all tests of a module."""

from collections.abc import Iterator
from contextlib import closing
from typing import Any
from uuid import uuid4

import httpx
import pytest
from playwright.sync_api import Browser, Page, expect

from notify.local.servers import Servers
from notify.testing.sandbox import Sandbox
from tests.support.deployment import Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.web.browser import browser, watched_page

__all__ = ["browser"]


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


@pytest.fixture
def page(browser: Browser, site: Deployment) -> Iterator[Page]:
    with watched_page(browser, site.console_url) as opened:
        yield opened


@pytest.fixture
def plain_page(browser: Browser, site: Deployment) -> Iterator[Page]:
    """A page in a browser that runs no script."""
    with watched_page(browser, site.console_url, java_script_enabled=False) as opened:
        yield opened

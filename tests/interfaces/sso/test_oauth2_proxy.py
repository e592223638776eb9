"""The console behind oauth2-proxy, configured as the guide says, with npm's ``oidc-provider``."""

import os
import re
import secrets
import shutil
import subprocess
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from uuid import uuid4

import httpx
import pytest

from notify.local.servers.ports import choose
from notify.testing.sandbox import Sandbox
from tests.support.deployment import ROOT, Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually

TOOLS = os.environ.get("NOTIFY_SSO_TOOLS", "")
GUIDE = (ROOT / "ops/guides/console.md").read_text().partition("\n### Single sign-on\n")[2]

pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.skipif(not TOOLS, reason="needs ops/test --sso"),
]


def block(file):
    return re.search(rf"```\w+ {re.escape(file)}\n(.*?)```", GUIDE, re.S)[1]


def start(stack, url, *command):
    process = stack.enter_context(subprocess.Popen(command))
    stack.callback(process.kill)

    def answers():
        assert process.poll() is None
        with suppress(httpx.TransportError):
            return httpx.get(url).is_success

    eventually(answers, url)


@pytest.fixture(scope="module")
def url(servers, tmp_path_factory):
    directory, ports = tmp_path_factory.mktemp("sso"), choose(("issuer", "proxy"))
    issuer, proxy = (f"http://127.0.0.1:{port}" for port in ports.values())
    for name in ("client", "cookie"):
        (directory / f"{name}-secret").write_text(secrets.token_hex(16))
    with ExitStack() as stack:
        vhost, sandbox = stack.enter_context(new_vhost(servers)), stack.enter_context(Sandbox())
        site = Deployment(directory, sandbox, servers, vhost.url, f"t{uuid4().hex[:8]}")
        stack.enter_context(closing(site))
        with (directory / "config/notify.toml").open("a") as main:
            main.write(block("config/notify.toml"))
        site.api(console=True)

        (directory / "node_modules").symlink_to(Path(TOOLS, "node_modules"))
        script = shutil.copy(Path(__file__).with_name("provider.mjs"), directory)
        client = (directory / "client-secret").read_text(), f"{proxy}/oauth2/callback"
        node = Path(TOOLS, "bin/node"), script, str(ports["issuer"]), *client
        start(stack, f"{issuer}/.well-known/openid-configuration", *node)

        config = block("/etc/oauth2-proxy/notify.cfg")
        for documented, own in {
            "https://login.example.com": issuer,
            "https://console.example.com": proxy,
            "127.0.0.1:4180": proxy.removeprefix("http://"),
            "http://127.0.0.1:8461": site.console_url,
            "/etc/oauth2-proxy": str(directory),
        }.items():
            assert documented in config
            config = config.replace(documented, own)
        (directory / "proxy.cfg").write_text(f"{config}cookie_secure = false\n")  # no TLS here
        program = Path(TOOLS, "bin/oauth2-proxy"), "--config", directory / "proxy.cfg"
        start(stack, f"{proxy}/ping", *program)
        yield proxy


@pytest.fixture
def browser(url):
    with httpx.Client(base_url=url, follow_redirects=True, timeout=30) as client:
        yield client


def log_in(browser, login):
    """Fills in the provider's two forms, and returns the page to which that leads."""
    page = browser.get("/")
    page = browser.post(page.url, data={"prompt": "login", "login": login, "password": "any"})
    return browser.post(page.url, data={"prompt": "consent"})


def suppress_a_number(browser, url, **headers):
    form = {"recipient": "+491701234567", "reason": "asked"}
    return browser.post("/suppressions/add", data=form, headers={"Origin": url} | headers)


def test_nobody_gets_in_without_logging_in(browser):
    claimed = {"X-Forwarded-Email": "ann@example.com", "X-Forwarded-Groups": "on-call"}
    answer = browser.get("/", headers=claimed, follow_redirects=False)
    assert answer.status_code == 302
    assert "code_challenge_method=S256" in answer.headers["Location"]


def test_a_group_gives_its_role_and_the_audit_log_has_the_name(browser, url):
    assert ">operator<" in log_in(browser, "ann+staff+on-call").text
    assert suppress_a_number(browser, url).is_success
    assert "ann@example.com" in browser.get("/actions").text.partition("<table")[2]


def test_a_viewer_cannot_claim_another_group(browser, url):
    assert ">viewer<" in log_in(browser, "bo+staff").text
    assert suppress_a_number(browser, url, **{"X-Forwarded-Groups": "on-call"}).status_code == 403


@pytest.mark.parametrize("login", ["cy", "cy+sales"])
def test_a_user_without_a_listed_group_is_refused(browser, login):
    assert log_in(browser, login).status_code == 403
    assert browser.get("/", headers={"X-Forwarded-Groups": "on-call"}).status_code == 403

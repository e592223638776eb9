"""The guide's React and Vue components, built with Vite from the packed package, in Chromium."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from playwright.sync_api import expect

from notify import Notification
from tests.interfaces.js_client.packing import compile_typescript, pack, run
from tests.support.deployment import ROOT
from tests.support.manual import fenced
from tests.support.web.browser import browser as browser
from tests.support.web.inbox_application import application as application
from tests.support.web.inbox_application import origin as origin
from tests.support.web.inbox_application import strict_policy, watched_context
from tests.support.workflows.inbox_site import inbox as inbox
from tests.support.workflows.inbox_site import person as person
from tests.support.workflows.inbox_site import site as site

pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.skipif(
        not os.environ.get("NOTIFY_FRAMEWORKS"), reason="needs ops/test --frameworks"
    ),
]
GUIDE = ROOT / "ops/guides/inbox.md"


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("frameworks")
    project = shutil.copytree(Path(__file__).with_name("frameworks"), folder / "project")
    options = "--ignore-scripts", "--no-audit", "--no-fund"
    run("npm", "ci", *options, cwd=project)
    run("npm", "install", *options, pack(folder), cwd=project)
    (project / "react/Bell.tsx").write_text(dict(fenced(GUIDE, "tsx"))["Bell.tsx"])
    (project / "vue/Bell.vue").write_text(dict(fenced(GUIDE, "vue"))["Bell.vue"])
    (project / "vue/vite.config.js").write_text(dict(fenced(GUIDE, "js"))["vite.config.js"])
    return project


@pytest.mark.parametrize("framework", ["react", "vue"])
def test_the_element_works_in_a_built_application(
    project, framework, site, inbox, person, application, origin, browser
):
    run(project / "node_modules/.bin/vite", "build", cwd=project / framework)
    built = project / framework / "dist"
    files = (each for each in built.rglob("*") if each.is_file())
    application.files = {str(each.relative_to(built)): each.read_text() for each in files}
    application.inbox_url = lambda: inbox.url(person)
    # Vue makes a policy of its own.
    application.policy = strict_policy(site.api_url).replace("types 'none'", "types vue")
    with watched_context(browser, origin) as context:
        page = context.new_page()
        with page.expect_response("**/events"):
            page.goto("/")
        for number in (1, 2):
            site.send(Notification(channel="inbox", recipient=person, body="Hi", link="/orders/7"))
            expect(page.get_by_text(f"Unread: {number}")).to_be_visible()
        page.get_by_role("button", name="News, 2 unread").click()
        page.get_by_role("link").first.click()
        expect(page.get_by_role("heading", level=1)).to_have_text("/orders/7")
        expect(page.get_by_text("Unread: 1")).to_be_visible()
        assert page.url == f"{origin}/"

        page.get_by_role("button", name="Toggle").click()
        expect(page.locator("notify-inbox")).to_have_count(0)
        inbox.mark_all_read(person)
        page.get_by_role("button", name="Toggle").click()
        page.get_by_role("button", name="News", exact=True).click()
        expect(page.get_by_role("listitem")).to_have_count(2)


def test_the_react_component_has_correct_types(project):
    options = "--noEmit", "--jsx", "react-jsx", "--module", "preserve"
    compile_typescript(project, *options, "react/main.tsx")


def test_the_client_for_servers_cannot_be_bundled_into_a_page(project):
    script = 'import { Client } from "notify-client"; new Client()'
    (project / "index.html").write_text(f'<script type="module">{script}</script>')
    vite = [project / "node_modules/.bin/vite", "build"]
    done = subprocess.run(vite, cwd=project, capture_output=True, text=True)
    assert done.returncode != 0
    assert "is not exported" in done.stdout + done.stderr

"""The editor on a template's page: as ``notify up`` runs it, and as a production site does."""

import os
import re
import select
import shutil
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from uuid import uuid4

import httpx
import pytest
from playwright.sync_api import expect
from pydantic import ValidationError

from notify.local.servers.ports import choose
from notify.testing.sandbox import Sandbox
from notify.web.console.drafts.draft import DraftForm
from tests.interfaces.console.configuring import configure
from tests.interfaces.console.operating import actions
from tests.support.deployment import PROVIDERS, ROOT, Deployment
from tests.support.rabbitmq.vhosts import new_vhost
from tests.support.waiting import eventually
from tests.support.web.browser import watched_page
from tests.support.web.page_checks import PHONE, check_page

pytestmark = [pytest.mark.broker, pytest.mark.redis]
GREETING = "Welcome to {{ company }}, {{ name }}! {{ start }}"
LOOP = "{% for a in s %}{% for b in s %}{% for c in s %}{% endfor %}{% endfor %}{% endfor %}"
ENDLESS = f"{GREETING}\n{{% set s = '{'x' * 5000}' %}}{LOOP}"


@pytest.fixture(scope="module")
def site(servers, tmp_path_factory):
    """Its email goes to the sandbox. Its second provider of SMS has another address."""
    other = PROVIDERS["sms"].replace("texts", "other").replace("${NOTIFY_SANDBOX_HTTP}", "{url}")
    other = other.format(url=f"http://127.0.0.1:{choose(['port'])['port']}")
    options = {"providers": {"sms": PROVIDERS["sms"] + other, "person": "\n"}}
    with new_vhost(servers) as vhost, Sandbox() as sandbox:
        directory = tmp_path_factory.mktemp("drafts")
        site = Deployment(directory, sandbox, servers, vhost.url, uuid4().hex, options)
        with closing(site):
            shutil.copytree(ROOT / "config/templates", site.settings.templates)
            shutil.copy(ROOT / "config/categories.toml", site.settings.directory)
            with (site.settings.directory / "notify.toml").open("a") as file:
                file.write('[console]\nlogin = "none"\ndrafts = true\n')
            site.environ |= {
                "NOTIFY_API_LISTEN": site.api_url.removeprefix("http://"),
                "NOTIFY_CONSOLE_LISTEN": site.console_url.removeprefix("http://"),
            }
            api = site.start("api", "--sandbox-viewer", sandbox.http_url, "--save-drafts")
            site.until_logged(api, '"event":"ready"')
            yield site
            assert "is broken" not in api.text(), api.text()


@pytest.fixture(autouse=True)
def templates(site):
    yield site.settings.templates
    shutil.copytree(ROOT / "config/templates", site.settings.templates, dirs_exist_ok=True)


def post(http, templates, action, texts, name="welcome", **more):
    """Posts what the page's script would, if it had been opened just now."""
    paths = {e: templates / (e if e.startswith("_shared") else f"{name}/{e}") for e in texts}
    originals = {file: path.read_bytes().decode() for file, path in paths.items()}
    body = {"texts": texts, "originals": originals, **more}
    return http.post(f"/templates/{name}/draft/{action}", json=body).json()


def renderers(site):
    tasks = Path(f"/proc/{site.processes[0].popen.pid}").glob("task/*/children")
    return [Path("/proc", pid) for each in tasks for pid in each.read_text().split()]


def test_the_welcome_email_is_changed_corrected_saved_and_sent(site, page, http, templates):
    worker, file = site.start("worker", "email", "normal"), templates / "welcome/html.html"
    page.goto("/templates/welcome")
    html, status = page.get_by_label("html.html", exact=True), page.locator("#draft-status")
    heading = page.frame_locator("iframe:not(.loading)").get_by_role("heading")
    shipped = file.read_text()
    expect(html).to_have_value(shipped)
    changed = shipped.replace("<h1>Hello", "<h1>Grüß dich,\u200f")
    html.fill(changed)
    page.get_by_label("name (name)").fill("Zoë")
    expect(heading).to_have_text("Grüß dich,\u200f Zoë")
    expect(heading).to_have_css("font-size", "24px")
    expect(page.get_by_role("region", name="SMS")).to_contain_text("2 segments")

    html.fill(changed.replace("up at {{ company }}", "up at {{ compny }}"))
    expect(status).to_have_text("html.html, line 5: variable 'compny' is not declared")
    expect(page.locator(".wrong")).to_contain_text("compny")
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("button", name="Save")).to_be_enabled()
    assert file.read_text() == shipped
    status.get_by_role("link").click()
    assert html.evaluate("e => e.value.slice(e.selectionStart)").startswith("<p>Thank you")
    check_page(page, "draft")

    html.fill(changed)
    page.get_by_role("button", name="Save").click()
    expect(status).to_have_text("Saved html.html.")
    assert file.read_bytes() == changed.encode()
    eventually(lambda: "Grüß dich" in http.get("/templates/welcome/html").text, "the saved version")

    page.get_by_label("subject.txt").fill("Not saved, {{ name }}")
    expect(page.get_by_label("Channel of the test").locator("option")).to_have_text(["Email"])
    page.get_by_role("button", name="Send to the sandbox").click()
    expect(status).to_contain_text("The test was queued")
    id = status.get_by_role("link", name="its status").get_attribute("href").rpartition("/")[2]
    site.until_sent(id)
    worker.stop()
    (email,) = site.sandbox.received()
    assert email.recipient == "ada@example.com"
    assert "Not saved, Zoë" in http.get("/sandbox").text

    (templates / "welcome/subject.txt").write_text("By a colleague")
    page.get_by_role("button", name="Save").click()
    expect(status).to_contain_text("Nothing was saved, because subject.txt changed")
    assert "Not saved" not in (templates / "welcome/subject.txt").read_text()
    assert [each[0] for each in actions(site, "welcome")] == ["template save", "template test"]
    with page.expect_download() as download:
        page.get_by_role("button", name="Download patch").click()
    assert "\n+Not saved, {{ name }}\n" in Path(download.value.path()).read_text()


def test_save_refuses_what_could_not_be_sent_and_says_so_in_full(page, templates):
    page.goto("/templates/welcome")
    status, before = page.locator("#draft-status"), (templates / "welcome/html.html").read_text()
    html = page.get_by_label("html.html", exact=True)
    html.fill(before.replace("block content", "block contnet"))
    expect(status).to_contain_text("has no block 'contnet'; it has content, title")
    expect(page.locator(".wrong")).to_contain_text("contnet")
    html.fill(before)
    page.get_by_label("sms.txt", exact=True).fill(GREETING + "x" * 3000)
    page.get_by_role("button", name="Save").click()
    expect(status).to_contain_text(re.compile(r"sms.txt: with the samples, .* needs 2\d segments"))
    assert "Begin here" in (templates / "welcome/sms.txt").read_text()
    html.fill(before.replace("{{ name }}", "{{ first name }}") + "{# more #}")
    page.get_by_label("sms.txt", exact=True).fill(GREETING + " {{ name ")
    expect(status.get_by_role("link")).to_have_count(2)
    check_page(page, "draft-problems")
    page.set_viewport_size(PHONE)
    assert status.evaluate("e => e.scrollHeight <= e.clientHeight")


def test_a_draft_must_not_break_a_sequence_or_a_schedule(site, http, templates):
    config = site.settings.directory
    for folder in ("sequences", "schedules"):
        (config / folder).mkdir(exist_ok=True)
    (config / "sequences/asking.toml").write_text('[[steps]]\nname = "ask"\nworkflow = "login"\n')
    (config / "schedules/daily.toml").write_text(
        '[daily]\ncron = "0 9 * * *"\nchannel = "sms"\nrecipient = "+491701234567"\n'
        'template = "login"\nvariables = { code = "123456" }\n'
    )
    texts = {
        "template.toml": (templates / "login/template.toml").read_text()
        + '[variables.acknowledge_url]\ntype = "line"\nsample = "x"\n',
        "sms.txt": "{{ code }} {{ acknowledge_url }}",
    }
    found = [each["text"] for each in post(http, templates, "save", texts, "login")["problems"]]
    assert "this would break sequences/asking.toml: step ask: acknowledge_url" in found[0]
    assert "this would break the schedule daily: variables.acknowledge_url" in found[-1]
    for folder in ("sequences", "schedules"):
        shutil.rmtree(config / folder)


def test_nothing_typed_is_lost_or_called_saved_and_colleagues_can_share_a_template(page, templates):
    page.goto("/templates/welcome")
    status, subject = page.locator("#draft-status"), page.get_by_label("subject.txt", exact=True)
    subject.fill("First")
    (templates / "welcome/sms.txt").write_text(GREETING)
    held = []
    page.route("**/draft/save", lambda route: held.append(route))
    with page.expect_request("**/draft/save"):
        page.get_by_role("button", name="Save").click()
    subject.fill("First, and more")
    held[0].continue_()
    expect(status).to_contain_text("Saved subject.txt. What you have typed since is not saved yet.")
    expect(page.get_by_label("sms.txt", exact=True)).to_have_value(GREETING)
    assert (templates / "welcome/subject.txt").read_text() == "First"
    assert (templates / "welcome/sms.txt").read_text() == GREETING

    form = page.locator(".in-use form")
    for recipient, result in (("nobody", "The recipient"), ("bo@example.com", "was queued")):
        form.get_by_label("Recipient").fill(recipient)
        form.get_by_label("Channel").select_option("email")
        form.get_by_role("button", name="Send the test").click()
        expect(form.locator(".notice")).to_contain_text(result)
    expect(subject).to_have_value("First, and more")
    check_page(page, "draft-tested")


def test_a_translation_is_edited_without_losing_the_draft(browser, site, templates):
    (templates / "shipped/de/sms.txt").write_text("{{ broken")
    with watched_page(browser, site.console_url) as page:
        page.goto("/templates/shipped")
        expect(page.locator("#draft-status")).to_contain_text("de/sms.txt, line 1")
        page.get_by_label("de/sms.txt").fill("Unterwegs")
        sms = page.get_by_role("region", name="SMS")
        expect(page.locator("#draft-status")).to_contain_text("Your changes are a draft")
        expect(sms).not_to_contain_text("Unterwegs")
        page.get_by_role("link", name="de", exact=True).click()
        expect(sms).to_contain_text("Unterwegs")


def test_a_drafts_html_runs_no_script_and_connects_nowhere(site, browser):
    # The browser reports what it blocks as errors, so this page is not a watched one.
    with socket.create_server(("127.0.0.1", 0)) as trap, browser.new_context() as context:
        url, page = f"http://127.0.0.1:{trap.getsockname()[1]}/", context.new_page()
        page.goto(f"{site.console_url}/templates/welcome")
        page.get_by_label("html.html", exact=True).fill(
            f'<meta http-equiv="refresh" content="0;{url}"><link rel="preconnect" href="{url}">'
            f'<style>@import "{url}";</style><h1>Calm</h1><img src="{url}"><iframe src="{url}">'
            "</iframe><script>document.querySelector('h1').textContent = 'Ran'</script>"
        )
        heading = page.frame_locator("iframe:not(.loading)").get_by_role("heading")
        expect(heading).to_have_text("Calm")
        assert select.select([trap], [], [], 0.3)[0] == []


def test_drafts_that_loop_are_stopped_at_their_line_while_the_api_responds(site, http, templates):
    with ThreadPoolExecutor() as pool:
        drafts = [{"sms.txt": text} for text in (ENDLESS, GREETING, GREETING, GREETING, GREETING)]
        endless, *others = [pool.submit(post, http, templates, "preview", e) for e in drafts]
        assert [each.result()["problems"] for each in others] == [[]] * 4
        assert len(renderers(site)) <= 2
        assert httpx.get(f"{site.api_url}/v1/templates", timeout=30).status_code == 401
        (problem,) = endless.result()["problems"]
    assert (problem["file"], problem["line"]) == ("sms.txt", 2)
    assert "needs more than 2 seconds" in problem["text"]


def test_a_drafts_process_has_no_secrets_and_is_replaced_if_it_dies(site, http, templates):
    assert post(http, templates, "preview", {})["problems"] == []
    for process in renderers(site):
        assert b"NOTIFY_" not in (process / "environ").read_bytes()
        assert sorted(each.name for each in (process / "fd").iterdir()) == ["0", "1", "2"]
        os.kill(int(process.name), signal.SIGKILL)
        eventually(lambda at=process: ") Z " in (at / "stat").read_text(), "its end")
    assert post(http, templates, "preview", {})["problems"] == []


@pytest.mark.parametrize(
    ("file", "text", "line", "problem"),
    [
        ("sms.txt", "{% set s = 'xx' %}" + "{% set s = s ~ s %}" * 40, 2, "256 MB of memory"),
        ("sms.txt", "{% macro m() %}{{ m() }}{% endmacro %}{{ m() }}", 2, "calls or includes it"),
        ("sms.txt", "{% include '../../notify.toml' %}", 2, 'only files named "_shared/NAME.txt"'),
        ("sms.txt", "{% include '_shared/link.txt' %}", 2, "have no file _shared/link.txt"),
        ("sms.txt", "{% include '_shared/none.txt' %}", 2, "have no file _shared/none.txt"),
        ("sms.txt", "{{ trial_ends }}", 2, "with the required samples"),
        ("sms.txt", "\0", 2, "invalid character U+0000"),
        ("sms.txt", "{{ steps[0].titel }}", 2, "no field 'titel'; available: title, "),
        ("template.toml", "", 1, "is not valid TOML"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_bad_draft_is_refused_at_its_line(http, templates, file, text, line, problem):
    link = templates / "_shared/link.txt"
    link.unlink(missing_ok=True)
    link.symlink_to(templates.parent / "notify.toml")
    (found,) = post(http, templates, "save", {file: f"{GREETING}\r\n{text}"})["problems"]
    assert (found["file"], found["line"]) == (file, line)
    assert problem in found["text"]
    assert "Begin here" in (templates / "welcome/sms.txt").read_text()


def test_a_problem_without_a_line_opens_its_file(page):
    page.goto("/templates/code")
    declaration = page.get_by_label("template.toml", exact=True)
    expect(declaration).to_be_hidden()
    page.get_by_label("sms.txt", exact=True).fill("No variable is left")
    status = page.locator("#draft-status")
    expect(status.get_by_role("link").first).to_have_text("template.toml")
    expect(status).to_contain_text("template.toml: variables.code: is not used by any file")
    expect(declaration).to_be_visible()


@pytest.mark.parametrize("file", ["../code/sms.txt", "../../notify.toml", "_shared/../../x", "x"])
def test_only_the_templates_own_files_can_be_named(http, file):
    body = {"texts": {file: "x"}, "originals": {file: ""}}
    answer = http.post("/templates/welcome/draft/save", json=body)
    assert answer.status_code == 400
    assert "is not a file of this template" in answer.text


@pytest.mark.parametrize(
    ("texts", "said"),
    [
        ({"x" * 100_000: ""}, "is not a file of this template"),
        ({"sms.txt": "{{ " + "x" * 100_000 + " }}"}, "sms.txt"),
    ],
    ids=["file", "variable"],
)
def test_an_error_quotes_only_the_start_of_a_long_name(http, texts, said):
    answer = http.post("/templates/welcome/draft/preview", json={"texts": texts})
    assert said in answer.text
    assert max(len(each["text"]) for each in answer.json()["problems"]) <= 2001


@pytest.mark.parametrize("field", ["texts", "originals", "values"])
def test_many_wrong_entries_do_not_fill_the_memory_with_errors(field):
    body = {"texts": {}, field: dict.fromkeys(map(str, range(10_000)), 1)}
    with pytest.raises(ValidationError) as raised:
        DraftForm.model_validate(body)
    assert raised.value.error_count() == 1


def test_values_are_read_by_their_types_and_do_not_stop_saving(http, templates):
    variables = post(http, templates, "preview", {})["variables"]
    values = {each["name"]: each["sample"] for each in variables}
    assert "Invite your team" in post(http, templates, "preview", {}, values=values)["html"]
    assert "trial" not in post(http, templates, "preview", {}, values={"trial_ends": ""})["html"]
    bad = {"steps": '[{"title": "A", "minutes": "x"}]'}
    (problem,) = post(http, templates, "preview", {}, values=bad)["problems"]
    assert problem["variable"] == "steps"
    assert "saved" in post(http, templates, "save", {"sms.txt": GREETING}, values=bad)


def test_a_change_must_fit_the_other_templates_and_the_sites_settings(http, templates):
    letter = (templates / "_shared/letter.html").read_text()
    problems = post(http, templates, "save", {"_shared/letter.html": letter + "{{ company }}"})
    assert "would break the template comments: _shared/letter.html:" in str(problems)
    assert "saved" in post(http, templates, "save", {"_shared/letter.html": letter + "Bye"})
    workflow = (templates / "login/workflow.toml").read_text().replace("account", "nothing")
    problems = post(http, templates, "patch", {"workflow.toml": workflow}, "login")
    assert "nothing is not in categories.toml" in str(problems)


def test_a_condition_that_is_always_true_is_not_saved(http, templates):
    before = (templates / "login/workflow.toml").read_text()
    condition = "if = \"person.properties.plan == 'pro' or 'team'\""
    workflow = before.replace('{ send = ["email"]', f'{{ {condition}, send = ["email"]')
    (problem,) = post(http, templates, "save", {"workflow.toml": workflow}, "login")["problems"]
    assert "always true" in problem["text"] and problem["file"] == "workflow.toml"
    assert (templates / "login/workflow.toml").read_text() == before


def test_a_channel_with_another_provider_gets_no_test(http, templates):
    for channel in ("sms", "person", "webhook", ""):
        (problem,) = post(http, templates, "test", {}, channel=channel)["problems"]
        assert "only where all providers are the sandbox" in problem["text"]


def test_a_patch_and_saving_give_the_same_bytes_in_each_files_own_style(http, templates, tmp_path):
    cases = {
        "sms.txt": ("Alt\nohne Ende", "Neu ✓\r\nohne Ende", "Neu ✓\nohne Ende"),
        "subject.txt": ("Hi", "Hi\n", "Hi\n"),
        "text.txt": ("\ufeffa\r\nb\u2028c\r\n", "ä\nb\u2028c\nd", "\ufeffä\r\nb\u2028c\r\nd"),
    }
    for file, (old, _, _) in cases.items():
        (templates / "welcome" / file).write_bytes(old.encode())
    (templates / "welcome/sms.txt").chmod(0o664)
    config = tmp_path / "deploy/config"
    shutil.copytree(templates / "welcome", config / "templates/welcome")
    texts = {file: typed for file, (_, typed, _) in cases.items()}
    patch = post(http, templates, "patch", texts)["patch"]
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    subprocess.run(["git", "apply"], input=patch.encode(), cwd=config, check=True)
    assert "saved" in post(http, templates, "save", texts)
    for folder in (config / "templates/welcome", templates / "welcome"):
        for file, (_, _, new) in cases.items():
            assert (folder / file).read_bytes() == new.encode()
    assert (templates / "welcome/sms.txt").stat().st_mode & 0o777 == 0o664
    assert post(http, templates, "save", texts) == {"problems": [{"text": "nothing was changed"}]}


def test_a_large_draft_passes_the_limit_of_other_forms(http, templates):
    html = (templates / "welcome/html.html").read_text() + "{# a comment #}" * 10_000
    assert post(http, templates, "preview", {"html.html": html})["problems"] == []


def test_a_production_site_offers_only_a_patch(site, templates, monkeypatch, tmp_path):
    for name in ("API", "CONSOLE"):
        monkeypatch.setitem(site.environ, f"NOTIFY_{name}_LISTEN", f"{tmp_path}/{name}")
    site.until_logged(api := site.start("api"), '"event":"ready"')
    transport, origin = httpx.HTTPTransport(uds=f"{tmp_path}/CONSOLE"), "http://localhost"
    with httpx.Client(base_url=origin, transport=transport, headers={"Origin": origin}) as http:
        http.timeout = 60
        assert re.findall('data-action="(.*?)"', http.get("/templates/welcome").text) == ["patch"]
        texts = {"sms.txt": GREETING}
        assert "patch" in post(http, templates, "patch", texts)
        assert "download a patch instead" in str(post(http, templates, "save", texts))
        assert "problems" in post(http, templates, "test", texts, channel="email")
    assert "Begin here" in (templates / "welcome/sms.txt").read_text()
    assert api.stop() == 0


def test_drafts_are_for_operators_and_off_by_default(site, http):
    proxy = 'login = "proxy"\ntrusted_proxies = ["127.0.0.1/32"]\ngroups = { "*" = "support" }'
    for settings, headers, status in (
        (f"drafts = true\n{proxy}", {"X-Forwarded-User": "ann"}, 403),
        ("", {}, 404),
    ):
        configure(site, settings)
        page = http.get("/templates/welcome", headers=headers).text
        assert "1 segment" in page
        assert "textarea" not in page
        for action in ("preview", "frame", "patch", "save", "test"):
            path = f"/templates/welcome/draft/{action}"
            assert http.post(path, json={"texts": {}}, headers=headers).status_code == status
    configure(site, "drafts = true")

"""The tutorial as it stands, from an empty directory, and the shipped workflows that it leaves out.

Only the waits are shorter, the editor has a free port, and for ``comments`` it is always night.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from datetime import datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from zoneinfo import ZoneInfo

import pytest
import requests
from playwright.sync_api import expect

from notify import Client, People, load_settings
from notify.local.servers.ports import choose
from notify.local.servers.process import TetheredProcess
from notify.stores import Stores
from notify.testing.sandbox import SandboxClient
from tests.support.deployment import sms
from tests.support.manual import GUIDES, MANUAL, fenced
from tests.support.ports import is_listening
from tests.support.waiting import eventually
from tests.support.web.browser import browser as browser

pytestmark = [pytest.mark.slow, pytest.mark.broker, pytest.mark.redis]

TUTORIAL = MANUAL.with_name("tutorial.md")
PATIENCE = 120


def hours_in_berlin(start, end):
    now = datetime.now(ZoneInfo("Europe/Berlin"))
    return "-".join(f"{now + timedelta(hours=each):%H:%M}" for each in (start, end))


def shorten_waits(config):
    for name, old, new in (
        ("notify.toml", "[broker]\n", "[broker]\nretry_delays = [1, 2]\n"),
        ("templates/login/workflow.toml", '"60s"', '"5s"'),
        ("templates/comments/workflow.toml", '"10m"', '"1s"'),
        ("templates/comments/workflow.toml", "22:00-07:00", hours_in_berlin(-2, 3)),
    ):
        text = (config / name).read_text()
        assert old in text
        (config / name).write_text(text.replace(old, new))


@pytest.fixture(scope="module")
def up(servers, tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("tutorial"), choose(["api"])["api"]
    environ = {name: value for name, value in os.environ.items() if not name.startswith("NOTIFY_")}
    environ["PATH"] = f"{Path(sys.executable).parent}:{environ['PATH']}"
    init, _ = scripts("Start Notify")
    subprocess.run(init, shell=True, cwd=directory, env=environ, capture_output=True, check=True)
    save_files("Start Notify", directory, port)
    shorten_waits(directory / "config")
    log, data = directory / "up.log", directory / "var/up"

    def delete_virtual_host():
        name = (data / "namespace").read_text()
        requests.delete(f"{servers.management_url}/api/vhosts/{name}", timeout=30)

    with ExitStack() as stack:
        command = [sys.executable, "-m", "notify", "up"]
        process = TetheredProcess(
            command, log=log, cwd=directory, env=environ | servers.environment()
        )
        stack.callback(delete_virtual_host)
        stack.callback(process.stop, 60)
        stack.callback(process.ask_to_stop)

        def ready():
            assert process.alive(), log.read_text()
            return "The console: " in log.read_text()

        eventually(ready, "notify up runs", 240)
        exported = [shlex.split(line)[1] for line in (data / "env").read_text().splitlines()]
        own = dict(each.split("=", 1) for each in exported if each.startswith("NOTIFY_"))
        settings = load_settings(environ=own)
        yield SimpleNamespace(
            directory=directory,
            port=port,
            environ=environ | own,
            sandbox=SandboxClient(own["NOTIFY_SANDBOX_HTTP"]),
            stores=stack.enter_context(Stores(settings)),
            client=stack.enter_context(Client(settings)),
            people=stack.enter_context(People(settings)),
        )


def blocks(section):
    """The language, the file's name and the text of each."""
    text = TUTORIAL.read_text().partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    return re.findall(r"^```(\w+) ?([^\n]*)\n(.*?)^```", text, flags=re.M | re.S)


def scripts(section):
    return [text for language, _, text in blocks(section) if language == "sh"]


def save_files(section, directory, port):
    for _, name, text in blocks(section):
        if name:
            (directory / name).parent.mkdir(exist_ok=True)
            (directory / name).write_text(text.replace("8000", str(port)))


def in_terminal(*lines):
    """The second terminal. A request that the API refuses fails it."""
    strict = 'curl() { command curl --silent --show-error --fail-with-body "$@"; }'
    return ["bash", "-ec", "\n".join([scripts("Start Notify")[1], strict, *lines])]


def run_in_terminal(up, *lines):
    options = {"cwd": up.directory, "env": up.environ, "capture_output": True, "text": True}
    ran = subprocess.run(in_terminal(*lines), check=False, **options)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def until_recorded(up, id, *states):
    def found():
        return next((each for each in up.stores.records.get(id) if each.state in states), None)

    return eventually(found, f"{id} is {' or '.join(states)}", PATIENCE)


def comments_to(up, person):
    """The comments in each of the person's digests."""
    emails = up.sandbox.received(f"{person}@example.com")
    return [found for each in emails if (found := re.findall(r"^Ada: (.*?)\r?$", each.body, re.M))]


def test_the_tutorial(up, browser):
    run_in_terminal(up, *scripts("Store three people"))
    follow_the_login(up)
    comment = follow_the_comments(up)

    save_files("Show the inbox", up.directory, up.port)
    serve, third = scripts("Show the inbox")
    command = in_terminal(f"exec {serve.strip().removesuffix('&')}")
    editor = TetheredProcess(command, log=up.directory / "sh.log", cwd=up.directory, env=up.environ)
    with ExitStack() as stack:
        stack.callback(editor.stop, 60)
        stack.callback(editor.ask_to_stop)
        page = stack.enter_context(browser.new_context()).new_page()
        eventually(lambda: is_listening(up.port), "the editor listens", PATIENCE)
        page.goto(f"http://127.0.0.1:{up.port}")
        badge = page.locator("notify-inbox [part~=badge]")
        expect(badge).to_have_text("2", timeout=PATIENCE * 1000)
        run_in_terminal(up, comment, third)
        expect(badge).to_have_text("3", timeout=PATIENCE * 1000)

        email = up.sandbox.received("chen@example.com")[0]
        page.goto(re.search(r"Unsubscribe: (\S+)", email.body)[1])
        with page.expect_response(lambda each: each.request.method == "POST"):
            page.get_by_role("button", name="Unsubscribe").click()
    fourth, find = scripts("Unsubscribe")
    run_in_terminal(up, comment, fourth)
    eventually(lambda: "Shipped." in comments_to(up, "bo")[-1], "Bo's email", PATIENCE)
    eventually(lambda: "opted_out" in run_in_terminal(up, find), "Chen is skipped", PATIENCE)
    assert "Shipped." not in str(comments_to(up, "chen"))
    assert comments_to(up, "ada") == []


def follow_the_login(up):
    send, status = scripts("Send a login code, with a fallback")
    run_in_terminal(up, send)
    (email,) = up.sandbox.wait_for(1, PATIENCE, "ada@example.com")
    assert "552 104" in email.body
    # On a very slow machine, the SMS expires in its queue.
    was_sent = until_recorded(up, "dev:login-1:sms", "sent", "skipped").state == "sent"
    earlier = [each.at < email.at for each in up.sandbox.received("+491709990005")]
    assert earlier == [True] * was_sent
    until_recorded(up, "dev:login-1", "routed")
    assert json.loads(run_in_terminal(up, send))["duplicate"]
    assert "not delivered within 5s" in run_in_terminal(up, status)


def follow_the_comments(up):
    """Returns the definition of the shell function."""
    section = "Tell a document's watchers about a comment"
    save_files(section, up.directory, up.port)
    subscribe, send = scripts(section)
    run_in_terminal(up, subscribe, send)
    for person in ("bo", "chen"):
        (email,) = up.sandbox.wait_for(1, PATIENCE, f"{person}@example.com")
        assert email.subject == "New comments on Roadmap: 2"
        assert email.body.startswith(f"Hello {person.title()},")
        assert sorted(*comments_to(up, person)) == ["Can we ship in May?", "June would also do."]
    return send.partition("\ncomment ")[0]


def test_unsubscribing_from_a_newsletter_stops_only_newsletters(up):
    rows = "recipient,to.email\nemil,emil@example.com\nfay,fay@example.com\n"
    (up.directory / "readers.csv").write_text(rows)
    options = "--channel person --template newsletter --var news=Open. --yes"
    run_in_terminal(up, f"notify send --file readers.csv {options}")
    (email,) = up.sandbox.wait_for(1, PATIENCE, "emil@example.com")
    assert email.headers["list-unsubscribe-post"] == "List-Unsubscribe=One-Click"
    url = email.headers["list-unsubscribe"].strip("<> \r\n")
    assert url in email.body
    requests.post(url, data={"List-Unsubscribe": "One-Click"}, timeout=60).raise_for_status()

    for person in ("emil", "fay"):
        to = {"email": f"{person}@example.com"}
        up.client.send_to(person, "newsletter", {"news": "More."}, to=to, id=f"more-{person}")
    up.client.send_to("emil", "login", {"code": "1"}, to={"email": "emil@example.com"}, id="reset")
    assert until_recorded(up, "more-emil", "skipped").reason == "opted_out"
    up.sandbox.wait_for(2, PATIENCE, "fay@example.com")
    received = up.sandbox.wait_for(2, PATIENCE, "emil@example.com")
    assert [each.id for each in received] == [email.id, "reset:email"]


def test_thirty_comments_become_one_email_when_the_night_is_over(up):
    up.people.put("dora", email="dora@example.com", zone="Europe/Berlin")
    for number in range(1, 31):
        comment = {"post": "Our new office", "author": "Emil", "comment": f"Comment {number}."}
        up.client.send_to("dora", "comments", comment, id=f"comment-{number}")
    for number in range(1, 31):
        until_recorded(up, f"comment-{number}", "routed")
    digest = up.stores.digests.membership("comment-1").digest.id

    def is_held():
        return "quiet hours" in json.dumps(up.stores.ledger.attempts(digest))

    eventually(is_held, "the digest is held", PATIENCE)
    status = run_in_terminal(up, "notify status comment-1")
    assert re.search(r"held for quiet hours until \S+ Europe/Berlin", status)
    assert up.sandbox.received("dora@example.com") == []

    up.people.update("dora", quiet=hours_in_berlin(6, 9))  # her own hours take precedence
    (email,) = up.sandbox.wait_for(1, PATIENCE, "dora@example.com")
    assert email.subject == "30 new comments on Our new office"
    assert re.findall(r"Comment (\d+)\.", email.body) == [str(n) for n in range(1, 31)]


def test_a_number_that_replies_stop_gets_no_sms_until_it_replies_start(up):
    number = sms().recipient
    body = json.dumps({"from": number, "text": "STOP"})
    reply = f"curl $NOTIFY_SANDBOX_HTTP/_sandbox/reply -d '{body}'"
    run_in_terminal(up, reply)
    eventually(lambda: up.stores.suppressions.get("sms", number), "the STOP counts", PATIENCE)
    assert "opted_out" in run_in_terminal(up, "notify suppression list")
    assert until_recorded(up, up.client.send(sms()), "failed").reason == "suppressed"

    run_in_terminal(up, reply.replace("STOP", "START"))
    eventually(lambda: not up.stores.suppressions.get("sms", number), "the START counts", PATIENCE)
    id = up.client.send(sms())
    assert [each.id for each in up.sandbox.wait_for(1, PATIENCE, number)] == [id]


def test_the_requests_of_the_other_guides(up):
    with_own_tests = ("tutorial", "sending", "tenant-accounts")
    found = [
        script
        for page in GUIDES
        for _, script in fenced(page, "sh")
        if "$API" in script and page.stem not in with_own_tests
    ]
    assert len(found) > 10
    start = '. var/up/env; curl() { command curl --silent --fail-with-body "$@" && echo; }\n'
    sent = []
    for script in found:
        command = ["sh", "-ec", start + script]
        ran = subprocess.run(command, cwd=up.directory, capture_output=True, text=True, check=False)
        assert ran.returncode == 0, script + ran.stdout
        may_wait = "send_at" in script or '"person"' in script
        if "$API/notifications " in script and not may_wait:
            sent.append(json.loads(ran.stdout.splitlines()[-1])["id"])

    assert len(sent) > 5
    for id in sent:
        until_recorded(up, id, "sent", "delivered")

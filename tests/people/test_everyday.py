"""The examples of the guide ``everyday.md``, as they stand there, against one ``notify up``.

Only the configuration differs from the shipped one: waits are seconds, and it is always night.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack
from datetime import datetime, timedelta
from types import SimpleNamespace
from unittest.mock import patch
from zoneinfo import ZoneInfo

import pytest
import requests

from notify import Client, People, load_settings
from notify.stores import Stores
from notify.testing.local.process import GuardedProcess
from notify.testing.sandbox import SandboxClient
from tests.deployment import ROOT, sms
from tests.runbooks.reading import commands
from tests.waiting import eventually

pytestmark = [
    pytest.mark.slow,
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.timeout(600),
    pytest.mark.xdist_group("everyday"),
]

GUIDE = ROOT / "ops/guides/everyday.md"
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
    directory = tmp_path_factory.mktemp("everyday")
    shorten_waits(shutil.copytree(ROOT / "config", directory / "config"))
    environ = {name: value for name, value in os.environ.items() if not name.startswith("NOTIFY_")}
    log, data = directory / "up.log", directory / "var/up"

    def delete_virtual_host():
        name = (data / "namespace").read_text()
        requests.delete(f"{servers.management_url}/api/vhosts/{name}", timeout=30)

    with ExitStack() as stack:
        command = [sys.executable, "-m", "notify", "up"]
        process = GuardedProcess(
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
            environ=environ | own,
            sandbox=SandboxClient(own["NOTIFY_SANDBOX_HTTP"]),
            stores=stack.enter_context(Stores(settings)),
            client=stack.enter_context(Client(settings)),
            people=stack.enter_context(People(settings)),
        )


def blocks(section, language):
    text = GUIDE.read_text().partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    return re.findall(rf"^```{language} ?([^\n]*)\n(.*?)^```", text, flags=re.M | re.S)


def run_program(up, section):
    ((_, program),) = blocks(section, "python")
    with patch.dict(os.environ, up.environ, clear=True):
        exec(compile(program, str(GUIDE), "exec"), {})


def run_in_terminal(up, line):
    command = ["sh", "-ec", f". var/up/env; {line}"]
    ran = subprocess.run(
        command, cwd=up.directory, env=up.environ, capture_output=True, text=True, check=False
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout


def lines(section):
    return [each.line for each in commands(GUIDE, section)]


def until_recorded(up, id, *states):
    def found():
        return next((each for each in up.stores.records.get(id) if each.state in states), None)

    return eventually(found, f"{id} is {' or '.join(states)}", PATIENCE)


def test_a_login_code_goes_by_email_if_the_sms_is_not_delivered_in_time(up):
    section = "A login code by SMS, or else by email"
    run_program(up, section)
    (email,) = up.sandbox.wait_for(1, PATIENCE, "ada@example.com")
    assert "552 104" in email.body
    # On a very slow machine, the SMS expires in its queue.
    was_sent = until_recorded(up, "login-1:sms", "sent", "skipped").state == "sent"
    assert [each.at < email.at for each in up.sandbox.received("+491709990005")] == [
        True
    ] * was_sent
    until_recorded(up, "login-1", "routed")
    (status,) = lines(section)
    assert "not delivered within 5s" in run_in_terminal(up, status)


def test_unsubscribing_from_a_newsletter_stops_only_newsletters(up):
    section = "A newsletter with one-click unsubscribe"
    ((name, rows),), (send,) = blocks(section, "csv"), lines(section)
    (up.directory / name).write_text(rows)
    run_in_terminal(up, send)
    (email,) = up.sandbox.wait_for(1, PATIENCE, "bo@example.com")
    assert email.headers["list-unsubscribe-post"] == "List-Unsubscribe=One-Click"
    url = email.headers["list-unsubscribe"].strip("<> \r\n")
    assert url in email.body
    requests.post(url, data={"List-Unsubscribe": "One-Click"}, timeout=60).raise_for_status()

    for person in ("bo", "chen"):
        to = {"email": f"{person}@example.com"}
        up.client.send_to(person, "newsletter", {"news": "More."}, to=to, id=f"more-{person}")
    up.client.send_to("bo", "login", {"code": "1"}, to={"email": "bo@example.com"}, id="reset")
    assert until_recorded(up, "more-bo", "skipped").reason == "opted_out"
    up.sandbox.wait_for(2, PATIENCE, "chen@example.com")
    received = up.sandbox.wait_for(2, PATIENCE, "bo@example.com")
    assert [each.id for each in received] == [email.id, "reset:email"]


def test_thirty_comments_become_one_email_when_the_night_is_over(up):
    section = "Thirty comments in one email, and nothing at night"
    run_program(up, section)
    for number in range(1, 31):
        until_recorded(up, f"comment-{number}", "routed")
    digest = up.stores.digests.membership("comment-1").digest.id

    def is_held():
        return "quiet hours" in json.dumps(up.stores.ledger.attempts(digest))

    eventually(is_held, "the digest is held", PATIENCE)
    (status,) = lines(section)
    assert re.search(r"held for quiet hours until \S+ Europe/Berlin", run_in_terminal(up, status))
    assert up.sandbox.received("dora@example.com") == []

    up.people.update("dora", quiet=hours_in_berlin(6, 9))  # her own hours take precedence
    (email,) = up.sandbox.wait_for(1, PATIENCE, "dora@example.com")
    assert email.subject == "30 new comments on Our new office"
    assert re.findall(r"Comment (\d+)\.", email.body) == [str(n) for n in range(1, 31)]


def test_a_number_that_replies_stop_gets_no_sms_until_it_replies_start(up):
    reply, show = lines("A STOP reply")
    number = sms().recipient
    run_in_terminal(up, reply)
    eventually(lambda: up.stores.suppressions.get("sms", number), "the STOP counts", PATIENCE)
    assert "opted_out" in run_in_terminal(up, show)
    assert until_recorded(up, up.client.send(sms()), "failed").reason == "suppressed"

    run_in_terminal(up, reply.replace("STOP", "START"))
    eventually(lambda: not up.stores.suppressions.get("sms", number), "the START counts", PATIENCE)
    id = up.client.send(sms())
    assert [each.id for each in up.sandbox.wait_for(1, PATIENCE, number)] == [id]

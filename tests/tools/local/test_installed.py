"""The wheel in a new virtual environment: what a new user does, from an empty directory.

Two ``notify up`` start at the same moment and serve most tests. One has no configuration and starts
its own servers. The other follows ``notify init``, and uses the servers of the test session.
"""

import json
import os
import re
import shlex
import signal
import smtplib
import subprocess
import sys
import sysconfig
import venv
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest
import requests
from hatchling.builders.wheel import WheelBuilder

from notify.config.settings import MetricsSettings
from notify.local.servers.process import TetheredProcess
from notify.testing.sandbox import read_record
from notify.web.api.browser_scripts import SCRIPTS
from tests.support.deployment import ROOT
from tests.support.providers.submission import PASSWORD, submission_server
from tests.support.waiting import eventually

pytestmark = [pytest.mark.slow, pytest.mark.broker, pytest.mark.redis]

INSTRUCTIONS = re.compile(r"(?s)(  curl .*)\n(  \. .*  notify find \S+)\n\nThe console: (\S+)\n")
CREATE_KEY = "notify api-key create shop --scope read"
# It is valid only with the URL for receipts that ``notify up`` brings.
REPORTS_CLICKS = """
[[providers]]
name = "clicks"
type = "profile"
profile = "postmark-api"
report_clicks = true
values = { api = "${NOTIFY_SANDBOX_HTTP:-http://127.0.0.1:8025}", sender = "shop@example.com" }
secrets.server_token_file = "receipts-secret"
"""


@dataclass
class Terminal:
    """A shell in a directory of its own, with the virtual environment activated."""

    directory: Path
    environ: dict[str, str]
    earlier_key: str = ""

    def run(self, script, check=True):
        options = {"cwd": self.directory, "env": self.environ, "timeout": 120}
        done = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, **options)
        assert done.returncode == 0 or not check, done.stdout + done.stderr
        return done.stdout.strip()

    def variable(self, name):
        return self.run(f'. var/up/env; echo "${name}"')

    def status_with(self, key):
        headers = {"Authorization": f"Bearer {key}"}
        url = f"{self.variable('API')}/notifications"
        return requests.get(url, headers=headers, timeout=30).status_code

    @property
    def log(self):
        return self.directory.with_suffix(".log")

    def instructions(self):
        found = INSTRUCTIONS.search(self.log.read_text())
        return found and found.groups()

    def received(self):
        return list(read_record(self.directory / "var/up/received.jsonl"))

    def worker_pids(self, worker):
        logs = sorted(self.directory.glob(f"var/up/log/{worker}.*.log"))
        text = "".join(each.read_text() for each in logs)
        return [int(pid) for pid in re.findall(r" ready .*pid=(\d+)", text)]


def delete_virtual_host(terminal, servers):
    """``notify up`` keeps its queues for its next run; here they would only slow the broker."""
    name = (terminal.directory / "var/up/namespace").read_text()
    requests.delete(f"{servers.management_url}/api/vhosts/{name}", timeout=30)


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """The environment variables of a user who has installed the wheel.

    pip installs only the wheel. Its dependencies are those of the test environment, whose directory
    is put on the path without its .pth files, so the checkout cannot be imported.
    """
    root = tmp_path_factory.mktemp("installed")
    (wheel,) = WheelBuilder(str(ROOT)).build(directory=str(root), versions=["standard"])
    venv.create(root / "venv", symlinks=True)
    python = root / "venv/bin/python"
    install = ["install", "--quiet", "--no-deps", "--no-index", "--no-compile", wheel]
    subprocess.run([sys.executable, "-m", "pip", "--python", python, *install], check=True)
    (packages,) = root.glob("venv/lib/python*/site-packages")
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))

    environ = {k: v for k, v in os.environ.items() if not k.startswith(("NOTIFY_", "PYTHON"))}
    environ["PATH"] = f"{python.parent}:{os.environ['PATH']}"
    if server := os.environ.get("NOTIFY_RABBITMQ_SERVER"):
        environ["NOTIFY_RABBITMQ_SERVER"] = server
    where = Terminal(root, environ).run("python -c 'import notify; print(notify.__file__)'")
    assert Path(where).is_relative_to(packages)
    return environ


@pytest.fixture(scope="module")
def both(installed, servers, tmp_path_factory):
    bare = Terminal(tmp_path_factory.mktemp("bare"), installed)
    initialised = Terminal(tmp_path_factory.mktemp("init"), installed | servers.environment())
    initialised.run("notify init")
    initialised.earlier_key = initialised.run(CREATE_KEY)
    (initialised.directory / "config/channels/email.toml").write_text(REPORTS_CLICKS)

    with ExitStack() as stack:
        stack.callback(delete_virtual_host, initialised, servers)
        running = [
            TetheredProcess(command.split(), log=each.log, cwd=each.directory, env=each.environ)
            for each, command in ((bare, "notify up --hello"), (initialised, "notify up --verbose"))
        ]
        for process in running:
            stack.callback(process.stop, 60)
        for process in running:
            stack.callback(process.ask_to_stop)

        def ready():
            logs = bare.log.read_text() + initialised.log.read_text()
            assert all(process.alive() for process in running), logs
            return bare.instructions() and initialised.instructions()

        eventually(ready, "the instructions of both", 240)
        yield bare, initialised
    pids = bare.worker_pids("urgent") + initialised.worker_pids("urgent")
    assert [pid for pid in pids if Path(f"/proc/{pid}").exists()] == []


@pytest.fixture
def bare(both):
    return both[0]


@pytest.fixture
def initialised(both):
    return both[1]


def test_a_fresh_run_has_no_warning_from_the_doctor(bare):
    report = json.loads(bare.run(". var/up/env; notify doctor --json", check=False))
    problems = [each for each in report["findings"] if each["severity"] in ("warning", "critical")]
    # Free space and installed systemd units are properties of the machine.
    assert [each for each in problems if each["check"] not in ("disk", "units")] == []


def test_routine_log_lines_are_shown_only_with_verbose(bare, initialised):
    eventually(lambda: re.search(r"urgent +\| .* ready ", initialised.log.read_text()), "ready")
    start = bare.log.read_text().partition("The console: ")[0]
    assert " INFO " not in start
    assert "unnoticed" not in start + initialised.log.read_text()


def test_a_provider_that_reports_clicks_is_in_use(initialised):
    assert "email    the sandbox (clicks)" in initialised.log.read_text()


def test_hello_reports_three_messages_that_the_sandbox_has(bare, initialised):
    start = bare.log.read_text().partition("The console: ")[0]
    lines = re.findall(r"(?m)^  (\w+) +(\w+) +to \S+ +id (\S+)$", start)
    states = [("sms", "delivered"), ("email", "sent"), ("webhook", "sent")]
    assert [line[:2] for line in lines] == states
    greetings = [each for each in bare.received() if "Hello from" in f"{each.subject}{each.body}"]
    assert [each.channel for each in greetings] == ["sms", "email", "webhook"]
    assert "delivered" in bare.run(f". var/up/env; notify status {lines[0][2]}")
    assert "hello" not in initialised.log.read_text()


def test_the_printed_curl_delivers_an_sms_in_each_of_two_runs(both):
    ids = [json.loads(each.run(each.instructions()[0]))["id"] for each in both]
    for terminal, id in zip(both, ids, strict=True):
        _, find, console = terminal.instructions()

        def called_back(terminal=terminal, id=id):
            events = (each.body for each in terminal.received() if id in each.body)
            return any("notification.delivered" in each for each in events)

        eventually(called_back, "its callback", 60)
        sent = rf" INFO +sent id={id} "
        eventually(lambda log=terminal.log, sent=sent: re.search(sent, log.read_text()), "its line")
        found = terminal.run(find)
        assert re.search(rf"receipt says\s+.*{id}.* delivered .*:\d\d +delivered", found), found
        assert id in requests.get(f"{console}notifications/{id}", timeout=30).text
        assert id in requests.get(f"{console}sandbox", timeout=30).text
        for name in SCRIPTS:  # They are in the wheel.
            assert requests.get(f"{console}sandbox/api/p/{name}", timeout=30).status_code == 200
        texts = [each.id for each in terminal.received() if each.channel == "sms"]
        assert [each for each in texts if "hello" not in each] == [id]
    assert not (both[0].directory / "config").exists()
    callback = r"INFO +sent .*dev\.callback\.invalid"
    eventually(lambda: re.search(callback, both[1].log.read_text()), "the verbose line")
    assert not re.search(callback, both[0].log.read_text())


def test_drafts_are_on_and_are_saved_only_in_the_users_own_configuration(bare, initialised):
    name, answers = "config/templates/code/sms.txt", []
    draft = {
        "texts": {"sms.txt": "{{ code }}, {{ minutes }} min"},
        "originals": {"sms.txt": (ROOT / name).read_text()},
    }
    for terminal in (bare, initialised):
        console = terminal.instructions()[2]
        url, headers = f"{console}templates/code/draft/save", {"Origin": console.rstrip("/")}
        answers.append(requests.post(url, json=draft, headers=headers, timeout=60))
    assert [each.status_code for each in answers] == [400, 200]
    assert "with ./config can save" in answers[0].text
    assert (initialised.directory / name).read_text() == "{{ code }}, {{ minutes }} min"


def test_the_printed_smtp_settings_take_email_from_any_sender(bare):
    host, port = re.search(r"SMTP: host (\S+), port (\d+)", bare.log.read_text()).groups()
    with smtplib.SMTP(host, int(port), timeout=60) as client:
        client.login("wiki", bare.variable("KEY"))
        client.sendmail("", "smtp@example.com", "From: wiki@example.com\nSubject: Hi\n\nHello\n")
    found = eventually(
        lambda: [each for each in bare.received() if each.recipient == "smtp@example.com"], "it"
    )
    assert found[0].headers["reply-to"] == "wiki@example.com"


def test_its_broker_is_set_to_forward_retries_soon_after_a_restart(bare):
    settings = (bare.directory / "var/up/servers/rabbitmq/advanced.config").read_text()
    assert "dead_letter_worker_publisher_confirm_timeout" in settings


def test_two_runs_share_no_port_and_no_namespace(both):
    for name in ("API", "NOTIFY_CONSOLE_LISTEN", "NOTIFY_REDIS_PREFIX"):
        assert both[0].variable(name) != both[1].variable(name)
    for terminal in both:
        metrics = MetricsSettings(first_port=int(terminal.variable("NOTIFY_METRICS_FIRST_PORT")))
        assert requests.get(f"http://127.0.0.1:{metrics.port('api')}/metrics", timeout=30).ok
        assert "no metrics" not in terminal.log.read_text()


def test_a_webhook_for_another_machine_goes_to_the_sandbox(bare):
    bare.run(". var/up/env; notify send webhook https://shop.invalid/orders --data '{\"n\": 7}'")

    def bodies():
        return [x.body for x in bare.received() if x.recipient == "/hook/shop.invalid/orders"]

    assert eventually(bodies, "the webhook", 60) == ['{"n":7}']


def test_a_key_from_before_the_start_works_until_it_is_revoked(initialised):
    key = initialised.earlier_key
    assert initialised.status_with(key) == 200
    initialised.run(f"notify api-key revoke {key.split('_')[2]}")
    eventually(lambda: initialised.status_with(key) == 401, "the revocation")


def test_a_new_key_works_without_a_restart(bare):
    key = bare.run(f". var/up/env; {CREATE_KEY}")
    eventually(lambda: bare.status_with(key) == 200, "the new key")


def test_a_process_that_exits_is_restarted(initialised):
    (first,) = eventually(lambda: initialised.worker_pids("urgent"), "the urgent worker")
    os.kill(first, signal.SIGKILL)
    eventually(lambda: len(initialised.worker_pids("urgent")) == 2, "a new urgent worker", 90)


def test_three_commands_lead_to_an_email_at_a_real_mail_server(installed, servers, tmp_path):
    user = Terminal(tmp_path / "shop", installed | servers.environment() | {"SECRET": PASSWORD})
    user.directory.mkdir()
    with ExitStack() as stack:
        server = stack.enter_context(submission_server(tmp_path))
        user.run("notify init")
        options = shlex.join(server.options)
        user.run(f'echo "$SECRET" | notify providers add smtp {options} --secret password=-')
        command = ["notify", "up", "--hello"]
        up = TetheredProcess(command, log=user.log, cwd=user.directory, env=user.environ)
        stack.callback(delete_virtual_host, user, servers)
        stack.callback(up.stop, 60)
        eventually(lambda: user.instructions() or not up.alive(), "the instructions", 240)
        said = user.log.read_text()
        assert f"email    the mail server 127.0.0.1:{server.port} (smtp)" in said
        assert "sms      the sandbox (sandbox-sms)" in said
        assert "warning: links.url leads to localhost" in said
        assert "email    left out, because not all" in said and "sms      delivered" in said
        instructions = said.partition("Notify runs until")[2]
        assert "YOUR_ADDRESS" in instructions and "+49" not in instructions

        user.run(". var/up/env; notify send email ada@example.com --subject Hi --body Real --id a")
        (mail,) = eventually(lambda: list(server.mails), "the email", 60)
        assert (mail["X-MailFrom"], mail["X-RcptTo"]) == ("shop@example.com", "ada@example.com")
        assert (mail["Subject"], mail.get_payload().strip()) == ("Hi", "Real")
        assert [each for each in user.received() if each.channel == "email"] == []
        assert "sandbox" not in user.run(". var/up/env; notify status a")

        user.run(". var/up/env; notify providers add generic-http --set url=http://127.0.0.1:1/")
        stale = "sms.toml has changed, and the change is not in force"
        eventually(lambda: stale in user.log.read_text(), "the warning")
        rows = json.loads(user.run(". var/up/env; notify providers --json"))
        assert [each["provider"] for each in rows if each["state"] != "in use"] == ["generic-http"]
    assert PASSWORD not in user.log.read_text()

"""The image and the shipped Compose file, under podman-compose. The tests share one stack."""

import json
import re
import shlex
import shutil
import smtplib
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest
import requests

from notify.web.api.browser_scripts import SCRIPTS
from tests.ops.containers.stage import ROOT, only_in, run
from tests.support.manual import commands
from tests.support.waiting import eventually

pytestmark = [only_in("compose"), pytest.mark.timeout(1200)]

IMAGE = "notify:local"
API, CONSOLE, SANDBOX = (f"http://127.0.0.1:{port}" for port in (8460, 8461, 8025))
PROCESSES = ("worker-urgent", "worker-normal", "archiver", "beat", "exporter", "api")
SERVERS = ("rabbitmq", "redis", "postgres")
PHONE = "+491701234567"
PATIENCE = 240
WORKFLOW = {
    "template.toml": 'description = "A parcel"\n[variables.order]\ntype = "line"\nmax_length = 40\n'
    'sample = "7"\n',
    "workflow.toml": 'category = "orders"\nalways = ["inbox"]\nsteps = [{ send = ["sms"] }]\n',
    "sms.txt": "Order {{ order }} has shipped",
    "subject.txt": "Order {{ order }}",
    "inbox.txt": "Order {{ order }} has shipped",
}


class Stack:
    """A copy of the file, so that a developer's own .env and notify.env play no part."""

    def __init__(self, root):
        self.directory = root / "ops/container"
        self.directory.mkdir(parents=True)
        for name in ("compose.yaml", "smtp.yaml", "Dockerfile"):
            shutil.copy(ROOT / "ops/container" / name, self.directory)

    def compose(self, *arguments, check=True):
        options = ("--podman-run-args=--pull=never",) if "up" in arguments else ()
        return run("podman-compose", *options, *arguments, cwd=self.directory, check=check)

    def follow(self, line):
        """Runs a line of the guide."""
        words = shlex.split(line, comments=True)
        assert words[:2] == ["docker", "compose"]
        return self.compose(*words[2:3], *(["-T"] if words[2] == "exec" else []), *words[3:])

    def follow_section(self, section, home):
        """Runs all its lines in one shell."""
        lines = [each.line for each in commands(ROOT / "ops/guides/containers.md", section)]
        compose = "podman-compose --podman-run-args=--pull=never"
        script = "\n".join(lines).replace("docker compose", compose)
        run("bash", "-exo", "pipefail", "-c", script, cwd=self.directory, HOME=str(home))

    def notify(self, *arguments, service="api", check=True):
        return run("podman", "exec", name_of(service), "notify", *arguments, check=check)

    def until_state(self, id, *states):
        def reached():
            shown = self.notify("status", id, "--json", check=False).stdout
            return json.loads(shown)["state"] in states

        eventually(reached, f"{id} is {' or '.join(states)}", PATIENCE)

    def until_healthy(self):
        """Without systemd, podman runs a health check only on request."""
        for name in map(name_of, PROCESSES):
            check = ("podman", "healthcheck", "run", name)
            eventually(lambda c=check: not run(*c, check=False).returncode, name, PATIENCE)


def name_of(service):
    return f"notify_{service}_1"


def inspect(service):
    return json.loads(run("podman", "inspect", name_of(service)).stdout)[0]


def log_of(service):
    done = run("podman", "logs", name_of(service), check=False)
    return done.stdout + done.stderr


def remove_everything():
    """The storage is that of ops/dev/containers, and holds nothing else."""
    run("podman", "pod", "rm", "--all", "--force", "--time", "0", check=False)
    run("podman", "rm", "--all", "--force", "--time", "0", check=False)
    run("podman", "volume", "rm", "--all", "--force")
    run("podman", "network", "prune", "--force")


def texts():
    """How often the sandbox has received each text, also in its earlier containers."""
    record = run("podman", "exec", name_of("sandbox"), "cat", "received.jsonl").stdout
    return Counter(json.loads(line)["body"] for line in record.splitlines())


def guide(section):
    found = commands(ROOT / "ops/guides/containers.md", section)
    return [each.line for each in found if each.words[0] == "docker"]


@pytest.fixture(scope="module")
def stack(tmp_path_factory):
    remove_everything()
    started = Stack(tmp_path_factory.mktemp("checkout"))
    try:
        for line in guide("Start it"):
            started.follow(line)
        yield started
    finally:
        (ROOT / "var/log/compose.log").write_text(
            "".join(f"\n== {each}\n{log_of(each)}" for each in ("prepare", *PROCESSES, *SERVERS))
        )
        remove_everything()


def test_docker_compose_reads_the_file_and_finds_only_loopback_ports(tmp_path):
    command = ("docker-compose", "--profile", "*", "config", "--format", "json")
    services = json.loads(run(*command, cwd=Stack(tmp_path).directory).stdout)["services"]
    ports = [port for each in services.values() for port in each.get("ports", [])]
    assert {port["host_ip"] for port in ports} == {"127.0.0.1"}
    assert [name for name, each in services.items() if "profiles" in each] == ["replay"]
    for name in ("worker-urgent", "worker-normal"):
        worker = services[name]
        assert worker["stop_grace_period"] == "1m30s"
        assert worker["environment"]["NOTIFY_STOP_TIMEOUT"] == "90"
        assert all(worker["depends_on"][each]["restart"] for each in (*SERVERS, "sandbox"))
    (apply,) = (line for line in guide("Use real providers") if "--force-recreate" in line)
    configured = services.keys() - {*SERVERS, "sandbox", "setup", "replay"}
    assert set(apply.partition("--no-deps")[2].split()) == configured
    unit = (ROOT / "systemd/notify-replay.service").read_text().replace("\\\n", "")
    assert services["replay"]["command"][1:] == re.search(r"bin/notify (.*)", unit)[1].split()


def test_the_image_has_no_compiler_and_runs_without_root_or_a_writable_file_system():
    script = "id -u; command -v cc gcc g++ clang make; notify config check"
    script += " && python -c 'import botocore.session, opentelemetry.sdk.trace'"
    options = ("--rm", "--read-only", "--network", "none", "--entrypoint", "sh")
    user, checked, *_ = run("podman", "run", *options, IMAGE, "-c", script).stdout.splitlines()
    assert (user, checked.partition(";")[0]) == ("10001", "configuration is valid")


def test_the_image_refuses_an_archive_of_its_own():
    done = run("podman", "run", "--rm", "--network", "none", IMAGE, "archiver", check=False)
    assert (done.returncode, "a file on a shared volume" in done.stderr) == (3, True)


def test_a_worker_without_servers_honours_the_earliest_sigterm():
    name = run("podman", "run", "--detach", "--network", "none", IMAGE, "worker", "urgent")
    name = name.stdout.strip()
    run("podman", "stop", "--time", "60", name)
    assert run("podman", "wait", name).stdout.strip() in ("0", "143")
    run("podman", "rm", name)


def test_the_guides_first_commands_deliver_an_sms_with_its_receipt(stack):
    stack.until_state("first", "delivered")
    assert texts()["Hello"] == 1
    assert '"event":"audit"' in log_of("api")


def test_the_doctor_has_no_alarm_in_any_container(stack):
    stack.until_healthy()
    stack.notify("api-key", "create", "doctor", "--scope", "read")
    for service in ("api", "worker-urgent"):
        done = stack.notify("doctor", service=service, check=False)
        assert done.returncode == 0, done.stdout


def test_email_webhooks_and_the_console_work(stack):
    stack.notify("send", "email", "ada@example.com", "--subject", "Hi", "--body", "Hi", "--id", "m")
    stack.notify("send", "webhook", "https://shop.example/hook", "--data", "{}", "--id", "w")
    for id in "mw":
        stack.until_state(id, "sent")
    for line in guide("API keys and console users"):
        assert stack.follow(line).stdout
    assert requests.get(CONSOLE, timeout=30).url.startswith(f"{CONSOLE}/login")
    assert requests.get(f"{CONSOLE}/sandbox", timeout=30).status_code == 404


def test_smtp_is_off_until_the_guides_commands_switch_it_on(stack, tmp_path):
    with pytest.raises(ConnectionRefusedError):
        smtplib.SMTP("127.0.0.1", 2525, timeout=30)
    key = stack.notify("api-key", "create", "wiki", "--scope", "send").stdout.strip()
    stack.follow_section("Submission by SMTP", tmp_path)
    stack.until_healthy()
    with smtplib.SMTP("127.0.0.1", 2525, "wiki.example.com", timeout=60) as smtp:
        smtp.login("wiki", key)
        smtp.sendmail("wiki@example.com", ["ada@example.com"], "Subject: Hi\n\nBy SMTP\n")
    eventually(lambda: any("By SMTP" in (each or "") for each in texts()), "the email", PATIENCE)


@pytest.mark.parametrize("name", SCRIPTS)
def test_the_image_serves_the_inbox_element(stack, name):
    served = requests.get(f"{API}/p/{name}", timeout=30)
    assert served.content == (ROOT / "ops/client-js/browser" / name).read_bytes()


def test_the_backup_copies_the_schedules(stack):
    stack.notify("schedule", "add", "bills", "sms", PHONE, "--body", "Pay", "--cron", "0 9 1 1 *")
    for action in ("stop", "start"):
        run("podman", action, name_of("backup"))
    eventually(lambda: "schedules.jsonl: 1 schedules" in log_of("backup"), "the copy", PATIENCE)
    # Another container has another host name, and must not take a removal for a loss.
    stack.notify("schedule", "remove", "bills", "--yes")
    assert "0 schedules" in stack.notify("schedule", "export", service="beat").stdout


def test_nothing_is_lost_when_every_container_is_replaced_during_traffic(stack):
    # The first containers get the workflow in their volume, and the next ones in a directory.
    volume = json.loads(run("podman", "volume", "inspect", "notify_config").stdout)[0]
    folder = Path(volume["Mountpoint"], "templates/parcel")
    folder.mkdir()
    for name, text in WORKFLOW.items():
        (folder / name).write_text(text)
    run("chmod", "-R", "a+rX", folder)
    stack.notify("config", "check")
    run("podman", "kill", "--signal", "HUP", name_of("api"))
    eventually(lambda: "configuration read again" in log_of("api"), "the reload")
    run("podman", "cp", f"{name_of('api')}:/etc/notify", stack.directory / "config")

    scopes = ("--scope", "send", "--scope", "read", "--scope", "people")
    key = stack.notify("api-key", "create", "shop", *scopes).stdout.strip()
    accepted, stop = [], threading.Event()

    def call(method, path, **body):
        headers = {"Authorization": f"Bearer {key}"}
        with suppress(requests.RequestException):
            url = f"{API}/v1/{path}"
            response = requests.request(method, url, json=body or None, headers=headers, timeout=20)
            assert response.ok or response.status_code in (401, 404, 503), response.text
            return response.ok and (response.json() or True)

    def send_until_stopped():
        """Like an application, it repeats a request until that is accepted."""
        while not stop.wait(0.25):
            order = str(len(accepted))
            run = {"channel": "person", "recipient": "u42", "template": "parcel"}
            if call("POST", "notifications", **run, id=order, variables={"order": order}):
                accepted.append(order)

    def inbox():
        items, cursor = [], ""
        while page := call("GET", f"people/u42/inbox?limit=100{cursor}"):
            items += page["items"]
            if not page["next"]:
                return {item["id"]: item for item in items}
            cursor = f"&cursor={page['next']}"
        return {}

    eventually(lambda: call("PUT", "people/u42", sms=PHONE), "the key and the person")
    services = (*PROCESSES, *SERVERS, "sandbox", "backup")
    before = {each: inspect(each)["Id"] for each in services}
    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send_until_stopped)
        try:
            eventually(lambda: len(inbox()) >= 10 or sending.done(), "traffic", PATIENCE)
            assert call("POST", "people/u42/inbox/read", ids=["shop:0:inbox"])["changed"] == 1
            earlier = inbox()
            # Every send is slow, so a worker is stopped during some, and must finish them.
            script = {"recipient": PHONE, "answers": [], "then": {"delay": 5}}
            requests.put(f"{SANDBOX}/_sandbox/script", json=script, timeout=30).raise_for_status()
            count = len(accepted)
            eventually(lambda: len(accepted) > count + 2, "the slow send")
            stack.compose("stop", "worker-urgent", "worker-normal")
            assert inspect("worker-normal")["State"]["ExitCode"] == 0
            log = log_of("worker-normal")
            assert '"outcome":"unknown"' not in log, log
            count = len(accepted)
            eventually(lambda: len(accepted) > count + 10, "a backlog")
            stack.compose("down")
            (stack.directory / ".env").write_text("NOTIFY_CONFIG_DIRECTORY=./config\n")
            stack.compose("up", "--detach")
            count = len(accepted)
            eventually(lambda: len(accepted) > count + 10, "traffic afterwards", PATIENCE)
        finally:
            stop.set()
        sending.result()

    assert [each for each in services if inspect(each)["Id"] == before[each]] == []
    wanted = {f"Order {order} has shipped" for order in accepted}
    eventually(lambda: wanted <= texts().keys(), "every text", PATIENCE)
    assert {count for text, count in texts().items() if text in wanted} == {1}
    eventually(
        lambda: wanted <= {each["body"] for each in inbox().values()}, "every item", PATIENCE
    )
    assert earlier.items() <= inbox().items()
    dead = stack.notify("dead", "list", "--json").stdout
    assert json.loads(dead)["total"] == 0, dead


def test_a_backup_is_restored_into_empty_volumes(stack, tmp_path):
    def secrets():
        return run("podman", "exec", name_of("api"), "sh", "-c", "sha256sum /secrets/*").stdout

    stack.until_state("first", "delivered")
    stack.notify("schedule", "add", "rent", "sms", PHONE, "--body", "Pay", "--cron", "0 9 1 1 *")
    stack.notify("api-key", "create", "restored", "--scope", "read")
    before = secrets()
    key = run("podman", "exec", name_of("api"), "cat", "/secrets/encryption-key").stdout
    stack.follow_section("Back up", tmp_path)
    holders = run("grep", "-rlFf", "-", tmp_path, input=key).stdout.split()
    assert [Path(each).name for each in holders] == ["keys.tar"]

    remove_everything()
    stack.follow_section("Restore", tmp_path)
    stack.until_state("first", "delivered")
    assert secrets() == before
    assert "restored" in stack.notify("api-key", "list").stdout
    assert "1 schedules" in stack.notify("schedule", "export").stdout
    for id, body in (("first", "Hello"), ("second", "Again")):
        stack.notify("send", "sms", PHONE, "--body", body, "--id", id)
    stack.until_state("second", "delivered")
    assert texts() == {"Again": 1}

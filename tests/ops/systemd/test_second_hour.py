"""An operator with sudo finds, stops and retries notifications, and connects an application."""

import json
import re
from pathlib import Path

import pytest

from tests.ops.systemd.host import SANDBOX, Host
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow]

CONNECTING = Path(__file__).parents[3] / "ops/guides/python.md"
PRODUCTION = Path(__file__).parents[3] / "ops/guides/production.md"
RECEIPTS = """
NOTIFY_RECEIPTS_URL=http://127.0.0.1:8460/receipts
NOTIFY_RECEIPTS_SECRET_FILE=receipts-secret
"""
SEND = """
def send(id):
    text = dict(id=id, channel="sms", recipient="+491701234583", body="Hello")
    headers = dict(Authorization="Bearer {key}")
    url = "http://127.0.0.1:8460/v1/notifications"
    return requests.post(url, json=text, headers=headers, timeout=90).status_code
"""
LOG_IN = """
url, page = "http://127.0.0.1:8461", "/notifications/web:first"
assert "/login" in requests.get(url + page).url
form = dict(name="ada", password="{password}", next=page)
print(requests.Session().post(url + "/login", form, headers=dict(Origin=url)).text)
"""
SMTP_TLS = "/etc/notify/smtp-tls"
SUBMIT = """
import smtplib, ssl
trust = ssl.create_default_context(cafile="{folder}/fullchain.pem")
plain = smtplib.SMTP("localhost", 587, timeout=90)
plain.starttls(context=trust)
for smtp in (plain, smtplib.SMTP_SSL("localhost", 465, timeout=90, context=trust)):
    smtp.login("wiki", "{key}")
    smtp.sendmail("wiki@example.com", ["smtp@example.com"], "Subject: Hi\\n\\nHello\\n")
    smtp.quit()
"""
DURING_A_RESTART = """
import itertools, subprocess
with subprocess.Popen(["systemctl", "restart", "notify-api"]) as restart:
    for n in itertools.takewhile(lambda _: restart.poll() is None, itertools.count()):
        print(send(f"n{n}"))
"""


def notify(host: Host, arguments: str) -> str:
    return host.as_ada(f"sudo notify {arguments}")


def until_printed(host: Host, arguments: str, pattern: str) -> str:
    """Repeats a command, whatever its exit code, until its output matches; returns that output."""
    outputs: list[str] = []

    def matches() -> bool:
        outputs.append(host.as_ada(f"sudo notify {arguments}", check=False))
        return bool(re.search(pattern, outputs[-1]))

    try:
        eventually(matches, f"notify {arguments} prints {pattern}")
    finally:
        print(f"$ notify {arguments}", *outputs[-1:], sep="\n")  # noqa: T201
    return outputs[-1]


def test_a_wrong_batch_is_found_in_its_queue_and_cancelled_in_the_operators_name(
    host: Host,
) -> None:
    notify(host, "providers disable sms sandbox-sms --for 15m")
    try:
        eventually(lambda: "provider changed" in host.journal("notify-worker@normal"), "it is seen")
        rows = "".join(f"sms,+4917012346{n:02},Wrong\n" for n in range(30))
        host.as_ada(f"umask 077; printf 'channel,recipient,body\n{rows}' >people.csv")
        assert "30 of 30 published" in notify(host, "send --file people.csv --name oops")
        right = host.send("+491701234580")

        # A worker may have taken it before it paused the queue.
        waits = r"one of 3\d that wait in notify.sms.bulk|it waits for a provider"
        until_printed(host, "status oops:2", rf"({waits}).*disabled")
        queues = until_printed(host, "queues", "notify.sms.bulk is paused: sandbox-sms: disabled")
        assert "notify.delay.normal.3600s" not in queues
        assert "notify.delay.normal.3600s" in notify(host, "queues --all")
        until_printed(host, "doctor", r"(?s)providers: .*disabled.*workers-paused: ")

        assert json.loads(notify(host, "cancel --batch oops --json"))["counts"] == {"waiting": 30}
        notify(host, "cancel --batch oops --yes")
    finally:
        notify(host, "providers enable sms sandbox-sms")
    wrong = {f"oops:{line}" for line in range(2, 32)}
    eventually(lambda: wrong <= host.archived(), "all rows are archived")
    host.wait_delivered(right)
    assert not wrong & host.accepted().keys()
    until_printed(host, "status oops:2", "batch oops was cancelled by ada")
    audit = host.run("journalctl", "-o", "cat", "-t", "notify-audit")
    assert re.search(r'"user": "ada".*cancel.*--yes', audit)


def test_files_behind_sudo_have_the_operators_rights(host: Host) -> None:
    for arguments in (
        "send --file /etc/shadow",
        "send --file /etc/notify/secrets/broker-password",
        "dead export --output /etc/letters.csv",
        "dead export --output /var/lib/notify/letters.csv",
    ):
        (line,) = host.as_ada(f"! sudo notify {arguments}").splitlines()
        assert "Permission denied (behind sudo, files are opened as ada" in line
    notify(host, "dead export --output letters.csv")
    assert host.as_ada("stat -c '%U %a' letters.csv") == "ada 600\n"


def test_a_retry_that_is_ten_minutes_away_is_made_now(host: Host) -> None:
    host.script("+491701234581", "Answer(status=500, retry_after='600')")
    id = host.send("+491701234581")
    until_printed(host, f"status {id}", "waiting for a retry")
    until_printed(host, "retry --yes", r"notify\.delay\.normal\.(640|1280)s")
    until_printed(
        host, f"status {id}", r"(?s): sent\n.*attempt 1 .* failed.*  sent through sandbox-sms"
    )
    assert host.accepted()[id] == 1


def test_without_redis_every_tool_names_the_cause(host: Host) -> None:
    since = f"--since=@{host.shell('date +%s').strip()}"
    host.run("systemctl", "stop", "redis-server")
    try:
        id = host.send("+491701234582")
        until_printed(host, "queues", r"(?s)notify.sms.normal +[1-9].*Redis")
        doctor = until_printed(host, "doctor", "CRITICAL")
        runbook, path = re.findall(r"notify runbook (\S+) +\((\S+)\)", doctor)[0]
        assert runbook == "redis-down"
        assert host.machine.read(path).splitlines()[0] in notify(host, f"runbook {runbook}")
        eventually(lambda: "no answer from Redis" in host.status("notify-exporter"), "the status")
        assert "at 127.0.0.1:6379" in host.journal("notify-*", "-p", "err", since)
    finally:
        host.run("systemctl", "start", "redis-server")
        print(host.journal("notify-*", since))  # noqa: T201
    host.wait_delivered(id)


def test_an_application_is_connected_and_its_password_rotated_by_the_guide(host: Host) -> None:
    text = CONNECTING.read_text(encoding="utf-8").partition("\n## Without the HTTP API\n")[2]
    files = dict(re.findall(r"(?ms)^```\w+ (\S+)\n(.*?)^```", text))
    host.shell("useradd --system shop && python3 -m venv /srv/shop/venv")
    host.follow(re.findall(r"(?m)^ {8}(.+)", text.partition("```toml")[0]))
    host.machine.write("/etc/shop-notify/notify.toml", files["notify.toml"])
    host.machine.write("/srv/shop/notifications.py", files["notifications.py"])
    host.machine.write("/srv/shop/first.py", files["first.py"])
    host.machine.write(
        "/etc/systemd/system/shop.service",
        "[Service]\nType=oneshot\nUser=shop\n"
        "ExecStart=/srv/shop/venv/bin/python /srv/shop/first.py\n",
    )
    host.run("systemctl", "start", "shop")
    host.wait_delivered("shop-1")

    old = host.machine.read("/etc/shop-notify/secrets/publisher-password").strip()
    host.machine.write("/srv/shop/first.py", files["first.py"].replace("shop-1", "shop-2"))
    host.follow(re.findall(r"(?m)^ {4}(.+)", text.partition("## Rotate")[2]))
    host.wait_delivered("shop-2")
    assert not host.machine.ask("rabbitmqctl", "authenticate_user", "--", "notify-publisher", old)


def requesting(host: Host, program: str) -> str:
    """Runs Python with the library requests; returns what it prints."""
    return host.run("/opt/notify/current/bin/python", "-c", f"import requests\n{program}").strip()


def test_a_text_goes_through_the_api_which_refuses_no_connection_in_a_restart(host: Host) -> None:
    host.shell(
        "cd /etc/notify && head -c 32 /dev/urandom | base64 |"
        " install -m 640 -g notify /dev/stdin secrets/receipts-secret"
    )
    host.run("tee", "--append", "/etc/default/notify", stdin=RECEIPTS)
    host.run("systemctl", "restart", "notify-api", "notify-worker@urgent")
    create = "notify api-key create web --scope send --priority urgent 2>/dev/null"
    key = host.as_ada(f"sudo su - -c '{create}'").strip()
    send = SEND.format(key=key)
    eventually(lambda: requesting(host, f"{send}print(send('first'))") == "202", "the key works")
    until_printed(host, "find +491701234583", r"web:first.*delivered|delivered.*web:first")

    before = host.pid("notify-api")
    statuses = requesting(host, send + DURING_A_RESTART).split()
    assert set(statuses) == {"202"}
    assert host.pid("notify-api") != before
    host.wait_delivered(*(f"web:n{n}" for n in range(len(statuses))))


def test_the_console_is_off_until_its_socket_is_enabled_and_is_not_public_without_a_login(
    host: Host,
) -> None:
    listening = "ss -Hltn 'sport = :8460 or sport = :8461'"
    assert ":8461" not in host.shell(listening)
    # The machine has a network of its own.
    drop_in = "/run/systemd/system/notify-console.socket.d/public.conf"
    host.machine.write(drop_in, "[Socket]\nListenStream=\nListenStream=0.0.0.0:8461\n")
    main = "/etc/notify/notify.toml"
    before = host.machine.read(main)
    host.machine.write(main, f'{before}\n[console]\nlogin = "none"\n')
    host.run("systemctl", "enable", "notify-console.socket")
    assert not host.machine.ask("systemctl", "restart", "notify-api")
    eventually(lambda: "console.login: must be" in host.journal("notify-api"), "the reason")
    eventually(lambda: not host.shell(listening), "no request can start it again")

    host.machine.write(main, f'{before}\n[console]\nlogin = "users"\n')
    try:
        password = host.shell("notify console-user set ada --role support 2>/dev/null").strip()
        host.shell(f"rm {drop_in} && systemctl daemon-reload && systemctl restart notify-api")
        assert "delivered" in requesting(host, LOG_IN.format(password=password)).lower()
    finally:
        host.machine.write(main, before)
        host.shell("systemctl disable --now notify-console.socket && systemctl restart notify-api")
    assert ":8461" not in host.shell(listening)


def test_smtp_is_off_until_its_sockets_are_enabled_and_only_the_api_reads_its_key(
    host: Host,
) -> None:
    listening, main = "ss -Hltn 'sport = :587 or sport = :465'", "/etc/notify/notify.toml"
    assert not host.shell(listening)
    host.shell(
        "cd /root && openssl req -x509 -newkey rsa:2048 -nodes -days 90 -subj /CN=localhost"
        " -addext subjectAltName=DNS:localhost -keyout privkey.pem -out fullchain.pem 2>&1"
    )
    key = host.shell("notify api-key create wiki --scope send 2>/dev/null").strip()
    section = PRODUCTION.read_text().partition("## Submission by SMTP")[2].partition("\n## ")[0]
    before = host.machine.read(main)
    try:
        host.follow(re.findall(r"(?m)^ {4}(.+)", section), "/root")
        table = re.findall(r"(?s)```toml.*?\n(.*?)```", section)[0]
        host.machine.write(main, re.sub(r"(?m)^\[smtp\].*\n", table, before))
        host.run("systemctl", "enable", "notify-smtps.socket")
        host.run("systemctl", "restart", "notify-api", "notify-worker@normal")
        requesting(host, SUBMIT.format(key=key, folder=SMTP_TLS))
        eventually(
            lambda: sum(each["recipient"] == "smtp@example.com" for each in host.received()) == 2,
            "both emails",
        )
        for unit, sees_it in (("notify-api", True), ("notify-worker@normal", False)):
            path = f"/proc/{host.pid(unit)}/root{SMTP_TLS}/privkey.pem"
            assert host.machine.ask("test", "-e", path) == sees_it
    finally:
        host.machine.write(main, before)
        host.shell("systemctl disable --now notify-smtp.socket notify-smtps.socket")
        host.run("systemctl", "restart", "notify-api")
    assert not host.shell(listening)


def test_the_doctor_names_a_dead_gateway(host: Host) -> None:
    """This comes last, because it leaves the provider's breaker open for a while."""
    host.run("systemctl", "stop", SANDBOX)
    try:
        rows = "".join(f"sms,+4917012347{n:02},Hello\n" for n in range(30))
        host.run("notify", "send", "--file", "-", stdin=f"channel,recipient,body\n{rows}")
        doctor = until_printed(host, "doctor", "providers: .*sandbox-sms.*breaker")
        assert re.findall(r"notify runbook (\S+)", doctor)[0] == "provider-down"
        assert "no worker consumes it" not in doctor
    finally:
        host.shell(f"systemctl daemon-reload && systemctl start {SANDBOX}")

"""Notify as an operator runs it: installed, watched, cut off, drained, upgraded, rebooted.

The tests follow one host through its life, in this order.
"""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.ops.systemd.host import UNITS, Host
from tests.ops.systemd.runbook import commands, first_step, rolling_back, upgrading
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.slow, pytest.mark.timeout(1800)]

WORKER = "notify-worker@urgent"
NORMAL = "notify-worker@normal"
MAIN = "/etc/notify/notify.toml"
SMS = "/etc/notify/channels/sms.toml"


def statuses(host: Host) -> dict[str, str]:
    return {unit: host.status(unit) for unit in UNITS}


def test_a_fresh_installation_is_green_and_delivers_on_every_channel(host: Host) -> None:
    host.follow(first_step(3)[1:])
    host.wait_green()
    assert "units: not looked at" not in host.follow(first_step(4))
    assert host.queue("notify.sms.urgent")["consumers"] == 1
    *sends, status, received = first_step(5)
    host.follow(sends)
    eventually(lambda: len(host.accepted()) == 3, "a text, an email and a webhook", seconds=60)
    assert "first: sent" in host.shell(status)
    assert "/hook/orders" in host.shell(received)


def test_every_unit_says_what_it_does(host: Host) -> None:
    assert host.run("systemctl", "is-active", "notify.target").strip() == "active"
    told = statuses(host)
    assert told.pop("notify-beat").startswith("leading")
    assert told.pop("notify-archiver") == "archiving from notify.dead"
    assert told.pop("notify-exporter") == "looking at RabbitMQ and Redis"
    assert told.pop("notify-api") == "api at 127.0.0.1:8460"
    assert set(told.values()) == {"consuming"}


def test_the_host_names_its_build_and_keeps_the_wheel(host: Host) -> None:
    build = host.run("notify", "--version").split()[-1]
    assert re.fullmatch(r"1\.0\.0\+b\w{7}", build)
    assert host.version().startswith(build)
    wheels = host.as_ada("ls /opt/notify/current/dist").split()
    assert wheels == [f"notify_pipeline-{build}-py3-none-any.whl"]


def test_once_more_it_has_nothing_to_do(host: Host) -> None:
    before = [host.pid(unit) for unit in UNITS]
    (said,) = host.follow(first_step(2)[1:], "/srv/shared/first").splitlines()
    assert re.match(r"Notify \S+ runs here", said)
    assert [host.pid(unit) for unit in UNITS] == before


def test_secrets_and_permissions_are_the_least(host: Host) -> None:
    modes = host.run("stat", "-c", "%a %U:%G", "/etc/notify/secrets/broker-password").strip()
    assert modes == "640 root:notify"
    users = host.run("rabbitmqctl", "-q", "list_users", "--no-table-headers")
    assert "notify-worker\t[]" in users
    assert "notify-publisher\t[]" in users
    assert "notify-monitor\t[monitoring]" in users
    assert "notify-setup" not in users
    may = host.run("rabbitmqctl", "-q", "list_user_permissions", "notify-publisher")
    assert may.splitlines()[-1].split("\t") == ["notify", "^$", "^notify$", "^$"]
    assert "NOAUTH" in host.run("redis-cli", "ping", check=False)
    assert host.run("stat", "-c", "%a", "/etc/redis/redis.conf").strip() == "640"
    environment = host.shell(f"tr '\\0' '\\n' </proc/{host.pid(WORKER)}/environ")
    password = host.run("cat", "/etc/notify/secrets/broker-password").strip()
    assert password not in environment


def test_a_unit_has_the_secrets_that_it_uses_and_no_others(host: Host) -> None:
    """The others are there by name: each process reads the whole configuration."""
    host.machine.write("/etc/notify/secrets/mail-token", "k-161803")
    host.machine.write("/etc/notify/secrets/text-token", "k-271828")
    with edited(host, SMS, '# secrets = { token_file = "sms', 'secrets = { token_file = "text'):
        host.run("systemctl", "restart", WORKER)

        def given(unit: str) -> dict[str, bool]:
            """Whether each secret is the real one, as the process sees it."""
            place = f"/proc/{host.pid(unit)}/root/run/credentials/{unit}.service/notify_"
            names = host.run("ls", "/etc/notify/secrets").split()
            same = "cmp -s /etc/notify/secrets/{0} " + place + "{0}"
            return {name: host.machine.ask("sh", "-c", same.format(name)) for name in names}

        assert given(WORKER) == {
            "broker-password": True,
            "encryption-key": False,
            "links-secret": False,
            "receipts-secret": False,
            "mail-token": False,
            "management-password": True,
            "publisher-password": False,
            "redis-password": True,
            "text-token": True,
        }
        assert not given("notify-archiver").get("publisher-password")
    host.run("rm", "/etc/notify/secrets/mail-token", "/etc/notify/secrets/text-token")
    host.run("systemctl", "restart", WORKER)


@pytest.mark.parametrize("unit", UNITS)
def test_every_unit_runs_inside_its_sandbox(host: Host, unit: str) -> None:
    pid = host.pid(unit)
    status = dict(re.findall(r"^(\w+):\s+(.*)$", host.run("cat", f"/proc/{pid}/status"), re.M))
    assert status["NoNewPrivs"] == "1"
    assert status["Seccomp"] == "2"
    for kind in ("CapEff", "CapPrm", "CapBnd", "CapInh", "CapAmb"):
        assert int(status[kind], 16) == 0, kind
    assert status["Uid"].split()[0] == host.run("id", "-u", "notify").strip()
    mounts = host.run("cat", f"/proc/{pid}/mountinfo").splitlines()
    options = {line.split()[4]: line.split()[5].split(",") for line in mounts}
    assert "ro" in options["/"]
    state = host.show(unit, "StateDirectory")
    assert {path for path in options if path.startswith("/var/lib/")} == (
        {"/var/lib/notify"} if state else set()
    )
    assert "/etc/notify/secrets" in options, "hidden"
    assert "ro" in options[f"/run/credentials/{unit}.service"]
    scored = host.run("systemd-analyze", "security", "--no-pager", unit).splitlines()[-1]
    found = re.search(r"level for \S+: (\d+\.\d+)", scored)
    assert found, scored
    assert float(found[1]) <= 1.5


def test_normal_ones_leave_the_processors_to_urgent_ones(host: Host) -> None:
    """Inside the sandbox, which forbids most of what changes priorities."""
    nice = {unit: host.run("ps", "-o", "nice=", "-p", str(host.pid(unit))) for unit in UNITS}
    workers = {unit: int(each) for unit, each in nice.items() if "@" in unit}
    assert workers == {unit: 10 if unit == NORMAL else 0 for unit in workers}


def test_systemd_finds_nothing_wrong_with_the_units(host: Host) -> None:
    units = "/usr/local/lib/systemd/system"
    assert host.shell(f"systemd-analyze verify --man=no {units}/notify* 2>&1") == ""


def test_the_wait_for_the_clock_can_ask_the_kernel_from_its_sandbox(host: Host) -> None:
    unit = "clock-for-notify"
    drop_in = f"/run/systemd/system/{unit}.service.d/in-a-container.conf"
    host.machine.write(drop_in, "[Unit]\nConditionVirtualization=\n")
    host.shell(f"systemctl daemon-reload && systemctl start {unit} && journalctl --sync")
    host.shell(f"systemctl stop {unit} && rm {drop_in} && systemctl daemon-reload")
    said = host.run("journalctl", "--identifier", unit, "--output", "cat")
    assert re.match("the clock is (not )?synchronized", said), said


def test_a_killed_worker_is_repaired(host: Host) -> None:
    before = host.pid(WORKER)
    host.run("kill", "-KILL", str(before))
    host.wait_active(WORKER, other_than=before)
    host.wait_delivered(host.send("+491701234569", "--priority", "urgent"))


@pytest.fixture
def short_watchdog(host: Host) -> Iterator[None]:
    """As shipped it takes a minute, which is long for a test."""
    drop_in = f"/run/systemd/system/{WORKER}.service.d/watchdog.conf"
    host.machine.write(drop_in, "[Service]\nWatchdogSec=8\nTimeoutAbortSec=2\n")
    host.shell(f"systemctl daemon-reload && systemctl restart {WORKER}")
    yield
    host.shell(f"rm {drop_in} && systemctl daemon-reload && systemctl restart {WORKER}")


def test_the_watchdog_sees_a_worker_that_only_exists_and_no_broker_at_fault(
    host: Host, short_watchdog: None
) -> None:
    before = host.wait_active(WORKER)
    node = host.shell("pgrep -o beam.smp").strip()
    host.run("kill", "-STOP", node)
    eventually(
        lambda: re.match(r"waiting for RabbitMQ since \d\d:\d\d:\d\d UTC", host.status(WORKER)),
        "the worker says what it waits for",
        seconds=40,
    )
    # Longer than its watchdog's time.
    until = time.monotonic() + 10
    eventually(lambda: time.monotonic() > until, "its time")
    host.run("kill", "-CONT", node)
    eventually(lambda: host.status(WORKER) == "consuming", "it consumes again", seconds=60)
    assert host.pid(WORKER) == before
    host.run("kill", "-STOP", str(before))
    host.wait_active(WORKER, other_than=before)
    assert "Watchdog timeout" in host.journal(WORKER)


def test_a_worker_whose_connections_are_cut_behind_its_back_delivers_again(host: Host) -> None:
    pid = host.wait_active(WORKER)
    lines = host.shell(f"ss -Htnp state established dport = :5672 | grep pid={pid},").splitlines()
    ports = [line.split()[2].rpartition(":")[2] for line in lines]
    assert len(ports) >= 2
    rules = [
        f"add rule inet cut {chain} tcp {side} {{ {', '.join(ports)} }} drop"
        for chain, side in (("out", "sport"), ("in", "dport"))
    ]
    chains = [
        f"add chain inet cut {name} {{ type filter hook {hook} priority 0; }}"
        for name, hook in (("out", "output"), ("in", "input"))
    ]
    host.machine.run("nft", "-f", "-", stdin="\n".join(["add table inet cut", *chains, *rules]))
    try:
        host.wait_delivered(host.send("+491701234570", "--priority", "urgent"), seconds=90)
    finally:
        host.run("nft", "delete", "table", "inet", "cut")
    assert host.accepted()


def test_stopping_finishes_what_is_in_flight_and_hands_the_rest_back(host: Host) -> None:
    # One of its heartbeats would be counted with what is left in the queue.
    host.run("systemctl", "stop", "notify-exporter")
    # At its low priority and beside other tests, the first send could end before the last begins.
    host.shell(f"renice 0 -p $(ls /proc/{host.pid(NORMAL)}/task)")
    recipient = "+491701234571"
    host.slow(recipient, 8)
    ids = [f"drain-{number}" for number in range(40)]
    rows = [f"sms,{recipient},{each},Number {each}" for each in ids]
    file = "\n".join(["channel,recipient,id,body", *rows])
    host.run("notify", "send", "--file", "-", stdin=file)
    eventually(lambda: "32 under way" in host.status(NORMAL), "all bulk sends", seconds=30)
    stopping = host.machine.start("systemctl", "stop", NORMAL)
    eventually(
        lambda: re.match(r"draining; \d+ under way", host.status(NORMAL)) or stopping.poll() == 0,
        "it says that it drains",
    )
    said, _ = stopping.communicate(timeout=60)
    assert stopping.returncode == 0, said
    assert host.show(NORMAL, "Result") == "success"
    finished = host.accepted().keys() & set(ids)
    left = {"ready": len(ids) - len(finished), "unacknowledged": 0}
    # RabbitMQ counts now and then.
    eventually(lambda: left.items() <= host.queue("notify.sms.bulk").items(), f"{left}")
    host.slow(recipient, 0)
    assert len(finished) == 32
    host.run("systemctl", "start", NORMAL, "notify-exporter")
    host.wait_delivered(*ids)
    assert {host.accepted()[each] for each in ids} == {1}
    fields = ("-t", "notify-worker@normal", "NOTIFY_ID=drain-0", "PRIORITY=6")
    eventually(lambda: "sent id=drain-0 " in host.journal(NORMAL, *fields), "its line")


@contextmanager
def edited(host: Host, path: str, old: str, new: str) -> Iterator[None]:
    before = host.machine.read(path)
    assert old in before
    host.machine.write(path, before.replace(old, new, 1))
    try:
        yield
    finally:
        host.machine.write(path, before)


def test_a_reload_takes_what_can_change_and_says_what_cannot(host: Host) -> None:
    pids = [host.pid(unit) for unit in UNITS]
    with edited(host, SMS, "[retry]\n", "[send]\nmax_bytes = 8192\n[retry]\nmax_retries = 3\n"):
        host.follow(commands("guides/production.md", "Processes"))
        eventually(lambda: "channels.sms.send.max_bytes" in host.status(NORMAL), "it says so")
        assert host.status(NORMAL).startswith("consuming; restart to use the new ")
    assert [host.pid(unit) for unit in UNITS] == pids
    host.run("systemctl", "reload", NORMAL)
    eventually(lambda: host.status(NORMAL) == "consuming", "all is as it was")


def test_a_broken_configuration_is_reported_and_not_looped(host: Host) -> None:
    before = host.pid(NORMAL)
    with edited(host, MAIN, "[redis]\n", "[redis]\ntimeout = 'long'\n"):
        assert not host.machine.ask("systemctl", "reload", NORMAL)
        assert (host.pid(NORMAL), host.show(NORMAL, "ActiveState")) == (before, "active")
        assert not host.machine.ask("systemctl", "restart", NORMAL)
        assert host.show(NORMAL, "ExecMainStatus") == "3"
        assert host.show(NORMAL, "ActiveState") == "failed"
        assert f"{MAIN}: redis.timeout" in host.journal(NORMAL, "-p", "err")
    # A loop would have started it again by now: the file has been right for longer than that.
    until = time.monotonic() + 4
    eventually(lambda: time.monotonic() > until, "twice the pause between starts")
    assert host.show(NORMAL, "ActiveState") == "failed"
    host.run("systemctl", "start", NORMAL)


def install_broken(host: Host, checkout: str, like: str) -> str:
    """Puts a version there whose workers cannot start; its name.

    Built by hand, as a copy: to build a third one takes as long as the two before.
    """
    module = "lib/python3*/site-packages/notify/worker/process.py"
    plan = host.run(f"{checkout}/ops/install", "--root", "/nowhere")
    found = re.search(r"would: build /opt/notify/(\S+)", plan)
    assert found
    name = found[1]
    host.shell(
        f"cd /opt/notify && cp -al {like} {name} && sed -i 's,{like},{name},' {name}/bin/notify &&"
        f" sed -i '$a def run_worker(*_, **__): raise RuntimeError(\"broken release\")'"
        f" {name}/{module}"
    )
    return name


@pytest.fixture
def load(host: Host) -> Iterator[None]:
    """Twenty notifications a second until the test is over."""
    script = (Path(__file__).parent / "load.py").read_text()
    host.machine.write("/var/lib/load/load.py", script)
    python = f"/opt/notify/{host.version()}/bin/python"
    publisher = host.machine.start(
        "env",
        "NOTIFY_CONFIG=/etc/notify",
        python,
        "/var/lib/load/load.py",
        "/var/lib/load/confirmed",
        "/var/lib/load/stop",
    )
    eventually(
        lambda: host.machine.ask("test", "-s", "/var/lib/load/confirmed"), "load", seconds=30
    )
    yield
    host.run("touch", "/var/lib/load/stop")
    said, _ = publisher.communicate(timeout=60)
    assert publisher.returncode == 0, said


def test_an_upgrade_a_bad_one_and_a_way_back_under_load_lose_and_double_nothing(
    host: Host, load: None
) -> None:
    first = host.version()
    host.dead_letter("before-upgrade")
    foreign = "/usr/local/lib/systemd/system/notify-report.service"
    host.machine.write(foreign, "[Service]\nExecStart=sleep infinity\n")
    host.run("systemctl", "start", "notify-report")
    foreign_pid = host.pid("notify-report")
    # What was edited stays, and what was not is renewed.
    host.shell(f"sed -i 's/^concurrency = 8/concurrency = 9/' {SMS}")
    checkout = host.checkout("second", "1.0.1")
    host.shell(f"echo '# of 1.0.1' >>{checkout}/config/notify.toml")
    said = host.follow(upgrading("Install")[1:], checkout)
    second = host.version()
    assert "# of 1.0.1" in host.machine.read("/etc/notify/notify.toml")
    assert second.startswith("1.0.1+")
    assert f"Notify {second} runs here" in said
    assert "concurrency = 9" in host.machine.read(SMS)
    host.dead_letter("after-upgrade")

    checkout = host.checkout("third", "1.0.2")
    third = install_broken(host, checkout, second)
    ended = host.machine.call([f"{checkout}/ops/install", "--yes"])
    assert ended.returncode == 1, ended.stdout
    assert f"switch /opt/notify/current to {third}" in ended.stdout
    assert re.search(r"RuntimeError.* run_worker", ended.stdout)
    assert f"rolled back to {second}; all enabled units are running it" in ended.stdout
    assert (host.version(), host.version("previous")) == (second, first)

    for part in ("Preview", "Switch", "Verify"):
        host.follow(rolling_back(part))
    assert (host.version(), host.version("previous")) == (first, second)
    host.dead_letter("after-rollback")
    assert host.archived() >= {"before-upgrade", "after-upgrade"}
    assert host.pid("notify-report") == foreign_pid
    host.shell(f"systemctl stop notify-report && rm {foreign}")
    assert "# of 1.0.1" not in host.machine.read("/etc/notify/notify.toml")
    for unit in UNITS:
        host.wait_active(unit)
        assert f"/opt/notify/{first}/bin/" in host.shell(f"cat /proc/{host.pid(unit)}/cmdline")


def test_what_was_published_meanwhile_arrived_once(host: Host) -> None:
    confirmed = host.machine.read("/var/lib/load/confirmed").split()
    assert len(confirmed) > 200
    host.wait_delivered(*confirmed, seconds=60)
    counts = host.accepted()
    assert {each: counts[each] for each in confirmed if counts[each] != 1} == {}
    assert host.queue("notify.dead")["ready"] == 0


def test_the_next_installation_removes_the_version_that_failed_and_no_other(host: Host) -> None:
    said = host.run("/opt/notify/current/share/ops/install", "--yes")
    assert re.findall(r"remove version ([\d.]+)", said) == ["1.0.2"]


def test_a_reboot_comes_back_by_itself(host: Host) -> None:
    waiting = host.send("+491701234572", "--priority", "urgent")
    host.machine.reboot()
    for unit in UNITS:
        host.wait_active(unit, seconds=90)
    host.wait_delivered(waiting, host.send("+491701234573"), seconds=60)


def test_since_the_reboot_rabbitmq_has_the_setting_for_punctual_retries(host: Host) -> None:
    asked = "application:get_env(rabbit, dead_letter_worker_publisher_confirm_timeout)."
    assert host.run("rabbitmqctl", "-q", "eval", asked).strip() == "{ok,5000}"


def test_a_host_is_drained_and_comes_back(host: Host) -> None:
    host.follow(commands("runbooks/maintenance.md", "Drain a host", "Diagnosis"))
    host.follow(commands("runbooks/maintenance.md", "Drain a host", "Stop"))
    assert [host.show(unit, "ActiveState") for unit in UNITS] == ["inactive"] * len(UNITS)
    assert [host.show(unit, "Result") for unit in UNITS] == ["success"] * len(UNITS)
    host.follow(commands("runbooks/maintenance.md", "Drain a host", "Verify"))
    host.follow(commands("runbooks/maintenance.md", "Drain a host", "Back again"))
    for unit in UNITS:
        host.wait_active(unit)
    host.wait_delivered(host.follow(upgrading("Verify")).split()[-1])

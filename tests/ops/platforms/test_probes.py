"""Probes, waiting for servers, and stopping, of real processes."""

import json
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import requests
from redis import Redis

from notify.runtime.telemetry.vitals import Vitals
from notify.stores.broker.management import Management
from tests.support.deployment import sms
from tests.support.ports import first_of, port_of
from tests.support.rabbitmq.proxy import Proxy
from tests.support.waiting import eventually

WAITING = {"worker normal": "normal", "archiver": "archiver", "beat": "beat"}
NOWHERE = "127.0.0.1:1"


def with_servers(test):
    return pytest.mark.broker(pytest.mark.redis(test))


@pytest.fixture
def site(deploy):
    deployment = deploy(metrics=first_of(12), heartbeat=2)
    deployment.environ["NOTIFY_WAIT_FOR_SERVERS"] = "true"
    return deployment


def probe(site, process, path):
    port = port_of(site.settings.metrics.first_port, process)
    try:
        response = requests.get(f"http://127.0.0.1:{port}{path}", timeout=30)
    except requests.ConnectionError:
        return 0, ""
    return response.status_code, response.text


def until(site, process, status, text=""):
    def seen():
        found = probe(site, process, "/ready")
        return found[0] == status and text in found[1]

    eventually(seen, f"/ready of {process} is {status} {text}")


def with_password(url, password):
    parts = urlsplit(url)
    host = parts.netloc.rpartition("@")[2]
    return parts._replace(netloc=f"{parts.username or 'nobody'}:{password}@{host}").geturl()


def test_a_loop_that_makes_no_round_is_not_live():
    now = 0.0
    vitals = Vitals(clock=lambda: now)
    now += 1000
    assert (vitals.why_not_live(), vitals.why_not_ready()) == ("", "starting")
    vitals.record_round()
    now += 59
    assert vitals.why_not_live() == ""
    now += 2
    assert vitals.why_not_live() == "stuck for 61 s"
    vitals.record_round()
    assert vitals.why_not_live() == ""


@with_servers
def test_processes_wait_for_their_queues_and_then_work(site):
    with closing(Management(site.settings.broker)) as api:
        api.delete_virtual_host()
    started = [site.start(*command.split()) for command in WAITING]
    for process, name in zip(started, WAITING.values(), strict=True):
        until(site, name, 503, "waiting: RabbitMQ")
        assert probe(site, name, "/live") == (200, "ok\n")
        site.until_logged(process, "waiting for a server")

    assert site.run("prepare").returncode == 0
    site.start("exporter")
    for name in (*WAITING.values(), "exporter"):
        until(site, name, 200)
        assert "notify_build_info" in probe(site, name, "/metrics")[1]
    site.send(sms(id="after-the-wait"))
    site.until_sent("after-the-wait")


@with_servers
def test_a_process_that_waits_for_redis_says_so_and_stops_at_once(site):
    site.environ["NOTIFY_REDIS_URL"] = f"redis://{NOWHERE}/0"
    started = [site.start(*command.split()) for command in WAITING]
    for process, name in zip(started, WAITING.values(), strict=True):
        until(site, name, 503, f"waiting: Redis: ConnectionError at {NOWHERE}")
        assert process.stop() == 0

    site.environ["NOTIFY_WAIT_FOR_SERVERS"] = "false"
    assert [site.run(*each).returncode for each in (("worker", "normal"), ("beat",))] == [4, 4]
    site.environ["NOTIFY_WAIT_FOR_SERVERS"] = "maybe"
    assert "NOTIFY_WAIT_FOR_SERVERS: must be true or false" in site.run("api").stderr


@with_servers
def test_wrong_credentials_end_the_wait(site, postgres):
    right = dict(site.environ)
    with postgres.database() as url:
        right["NOTIFY_ARCHIVE_URL"] = url
        for variable, commands in {
            "NOTIFY_BROKER_URLS": (*WAITING, "prepare"),
            "NOTIFY_MANAGEMENT_URL": ("worker normal", "queues declare"),
            "NOTIFY_REDIS_URL": WAITING,
            "NOTIFY_ARCHIVE_URL": ("archiver", "prepare"),
        }.items():
            site.environ = right | {variable: with_password(right[variable], "hunter2")}
            for command in commands:
                done = site.run(*command.split())
                assert (done.returncode, "hunter2" in done.stderr) == (4, False), done.stderr

    site.environ = right | {"NOTIFY_ARCHIVE_URL": f"postgresql://notify@{NOWHERE}/notify"}
    site.start("archiver")
    until(site, "archiver", 503, "waiting: the archive")


@with_servers
def test_an_outage_makes_consumers_unready_and_nothing_else(site):
    with Proxy(site.vhost_url) as proxy:
        site.environ["NOTIFY_BROKER_URLS"] = proxy.url
        site.start("worker", "normal")
        site.start("archiver")
        site.api()
        for name in ("normal", "archiver", "api"):
            until(site, name, 200)
        proxy.pause()
        proxy.cut()
        for name in ("normal", "archiver"):
            until(site, name, 503)
            assert probe(site, name, "/live")[0] == 200

        def statuses():
            urls = (f"{site.api_url}/{path}" for path in ("live", "ready", "health"))
            return [requests.get(url, timeout=30).status_code for url in urls]

        assert statuses() == [200, 200, 503]
        assert probe(site, "api", "/ready")[0] == 200
        proxy.flow()
        for name in ("normal", "archiver"):
            until(site, name, 200)


@with_servers
def test_a_worker_raises_its_limit_on_open_files(site):
    def limits(soft, hard):
        command = ["prlimit", f"--nofile={soft}:{hard}", sys.executable, "-m", "notify"]
        with subprocess.Popen(
            [*command, "worker", "normal"], env=site.environ, stderr=subprocess.PIPE, text=True
        ) as worker:
            try:
                until(site, "normal", 200)
                found = Path(f"/proc/{worker.pid}/limits").read_text()
            finally:
                worker.terminate()
                log = worker.communicate()[1]
        return re.search(r"open files +(\d+)", found)[1], "open files is too low" in log

    assert limits(100, 4096) == ("4096", False)
    assert limits(100, 150) == ("150", True)


@with_servers
def test_the_doctor_notices_a_process_with_another_archive(site, postgres):
    def finding():
        findings = json.loads(site.cli("doctor", "--json").stdout)["findings"]
        return next(each for each in findings if each["check"] == "archive-same")

    def until_noted(count):
        key = f"{site.prefix}:archive-uses"
        eventually(lambda: redis.hlen(key) == count, f"{count} processes noted")

    with postgres.database() as url, closing(Redis.from_url(site.settings.redis.url)) as redis:
        site.start("worker", "urgent")
        api = site.api()
        site.environ["NOTIFY_ARCHIVE_URL"] = url
        site.archiver()
        site.environ["NOTIFY_ARCHIVE_URL"] = url.replace("127.0.0.1", "localhost")
        site.start("beat")
        until_noted(3)
        found = finding()
        assert found["severity"] == "warning"
        assert re.fullmatch(
            r"2 different .* by api on [^;]+; archiver on .*, beat on .*, this command",
            found["what"],
        )
        api.stop()
        until_noted(2)
        assert finding()["severity"] == "fine"

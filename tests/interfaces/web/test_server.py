"""The process ``notify api``: its sockets, its signals, and what cannot hold up sending."""

import io
import json
import select
import shutil
import signal
import socket
import stat
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import Any
from urllib.parse import urlsplit

import pytest
import requests
from fastapi import FastAPI

from notify.config import PROCESSES, load_settings
from notify.maintenance.doctor import api as doctor
from notify.runtime.telemetry.logs import set_up_logging
from notify.runtime.telemetry.metrics import WebMetrics
from notify.web.monitoring import RequestMonitor
from notify.web.uvicorn_internals import WebServer
from tests.support.archive.postgres import PostgresServer
from tests.support.deployment import ROOT, Deployment, Process
from tests.support.monitoring.scrapes import samples, value
from tests.support.ports import first_of, port_of
from tests.support.rabbitmq.proxy import Proxy
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis]


@pytest.fixture
def deployment(deploy: Callable[..., Deployment]) -> Deployment:
    """Its processes have the rights in RabbitMQ that they have on an installed host."""
    made = deploy(providers={"email": None, "webhook": None}, retry_delays=[4])
    made.environ["NOTIFY_BROKER_URLS"] = made.worker_url()
    return made


def new_key(deployment: Deployment, *options: str) -> dict[str, str]:
    made = deployment.cli("api-key", "create", "shop", "--scope=send", "--scope=read", *options)
    return {"Authorization": f"Bearer {made.stdout.strip()}"}


def send(deployment: Deployment, key: dict[str, str], **content: Any) -> int:
    text = {"channel": "sms", "recipient": "+491701234567"} | (content or {"body": "Hello"})
    url = f"{deployment.api_url}/v1/notifications"
    return requests.post(url, json=text, headers=key, timeout=30).status_code


def reload(process: Process) -> None:
    def reloads() -> int:
        return sum(map(process.text().count, ("read again", '"new configuration refused')))

    before = reloads()
    process.popen.send_signal(signal.SIGHUP)
    eventually(lambda: reloads() > before, "the reload")


def test_keys_are_created_and_revoked_without_a_reload(deployment: Deployment) -> None:
    process, file = deployment.api(), deployment.directory / "config/api-keys.toml"
    first, second = new_key(deployment), new_key(deployment)
    eventually(lambda: send(deployment, second) == 202, "the new key")
    assert send(deployment, first) == 202

    def revoke(key: dict[str, str]) -> None:
        assert deployment.cli("api-key", "revoke", key["Authorization"].split("_")[2]).stdout
        eventually(lambda: send(deployment, key) == 401, "the revocation")

    revoke(first)
    valid = file.read_text()
    file.write_text("[broken")
    deployment.until_logged(process, "API keys not updated")
    assert (send(deployment, first), send(deployment, second)) == (401, 202)

    # An invalid table does not keep the last valid key alive.
    file.write_text(f'{valid}\n[Ab12Cd34]\nname = "other"\n')
    revoke(second)

    third = new_key(deployment)
    eventually(lambda: send(deployment, third) == 202, "the third key")
    file.unlink()
    eventually(lambda: send(deployment, third) == 401, "the removal of the file")
    assert "read again" not in process.text()


def test_a_reload_takes_keys_and_templates_and_survives_mistakes(deployment: Deployment) -> None:
    first = first_of(len(PROCESSES))
    deployment.environ["NOTIFY_METRICS_FIRST_PORT"] = str(first)
    config = deployment.directory / "config"
    shutil.copytree(ROOT / "config/templates", config / "templates")
    process = deployment.api(console=True)
    assert requests.get(f"{deployment.console_url}/v1/openapi.json", timeout=30).status_code == 404
    assert send(deployment, {"Authorization": "Bearer wrong"}) == 401
    key = new_key(deployment, "--expires", "1d")
    reload(process)
    assert send(deployment, key, template="code", variables={"code": "1"}) == 202
    shown = samples(port_of(first, "api"))
    assert value(shown, "notify_api_key_expiry_timestamp_seconds", application="shop")
    labels = {"app": "api", "method": "POST", "route": "/v1/notifications", "status": "401"}
    assert value(shown, "notify_http_requests_total", **labels) == 1

    shutil.rmtree(config / "templates/code")
    for name in ("channels/sms.toml", "api-keys.toml", "notify.toml"):
        (config / name).write_text("[broken")
        reload(process)
        assert send(deployment, key) == 202, name
    assert send(deployment, key, template="code", variables={"code": "1"}) == 422


def test_it_reports_to_systemd_and_answers_what_has_begun_before_it_stops(
    deployment: Deployment,
) -> None:
    key = new_key(deployment)
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd,
        Proxy(deployment.environ["NOTIFY_BROKER_URLS"]) as broker,
        ThreadPoolExecutor() as pool,
    ):
        systemd.bind(f"\0{deployment.prefix}")
        systemd.settimeout(30)
        deployment.environ["NOTIFY_SOCKET"] = f"@{deployment.prefix}"
        deployment.environ["NOTIFY_BROKER_URLS"] = broker.url
        process = deployment.api()
        assert systemd.recv(500).startswith(b"READY=1\nSTATUS=api at 127.0.0.1:")
        assert systemd.recv(500) == b"WATCHDOG=1"
        assert send(deployment, key) == 202
        broker.pause(requests=False)
        answer = pool.submit(send, deployment, key)
        deployment.until_depth("notify.sms.normal", 2)
        process.popen.send_signal(signal.SIGTERM)
        eventually(lambda: systemd.recv(500).startswith(b"STOPPING=1"), "it stops")
        broker.flow()
        assert (answer.result(), process.popen.wait(30)) == (202, 0)


def test_an_address_in_use_is_an_error_and_a_dead_socket_is_replaced(
    deployment: Deployment, tmp_path_factory: pytest.TempPathFactory
) -> None:
    path = tmp_path_factory.mktemp("run") / "api"
    with (
        socket.create_server(("127.0.0.1", 0)) as port,
        socket.create_server(str(path), family=socket.AF_UNIX),
    ):
        for listen in (f"127.0.0.1:{port.getsockname()[1]}", str(path)):
            deployment.environ["NOTIFY_API_LISTEN"] = listen
            ran = deployment.run("api")
            assert ran.returncode == 3
            assert f"api.listen: cannot listen on {listen}: Address already in use\n" in ran.stderr
    deployment.until_logged(deployment.start("api"), '"event":"ready"')
    assert stat.S_IMODE(path.stat().st_mode) == 0o660
    found = {
        each.check.name: each.message
        for each in doctor.check(load_settings(environ=deployment.environ))
    }
    assert found["api-answers"] == f"{path} answers /health with 200"


def test_it_starts_and_sends_while_redis_and_sql_hang_and_readers_pile_up(
    deployment: Deployment, postgres: PostgresServer
) -> None:
    key = new_key(deployment)
    with ExitStack() as stack:
        sql = stack.enter_context(Proxy(stack.enter_context(postgres.database(empty=True))))
        redis = stack.enter_context(Proxy(deployment.settings.redis.url))
        deployment.environ |= {"NOTIFY_ARCHIVE_URL": sql.url, "NOTIFY_REDIS_URL": redis.url}
        sql.pause()
        redis.pause()
        stack.callback(deployment.api(console=True).kill)
        listing = f"{deployment.api_url}/v1/notifications"
        readers = []
        for url in map(urlsplit, [listing, f"{deployment.console_url}/actions"] * 42):
            readers.append(
                stack.enter_context(socket.create_connection((url.hostname, url.port or 0)))
            )
            headers = f"Host: {url.netloc}\r\nAuthorization: {key['Authorization']}"
            readers[-1].sendall(f"GET {url.path} HTTP/1.1\r\n{headers}\r\n\r\n".encode())
        assert send(deployment, key) == 202
        assert select.select(readers[:1], [], [], 0)[0] == [], "the first reader still waits"

        sql.flow()
        redis.flow()
        eventually(lambda: requests.get(listing, headers=key, timeout=30).ok, "the new tables")
        eventually(lambda: send(deployment, key, id="a", body="Hi") == 200, "Redis knows a repeat")


def test_stalling_clients_are_dropped_and_the_log_quotes_no_request(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    app, log = FastAPI(), io.StringIO()

    @app.get("/people/{name}")
    def fail(name: str) -> None:
        raise KeyError(name)

    server = WebServer(RequestMonitor(app, "api", WebMetrics()))
    set_up_logging("INFO", "json", log)
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        stack.enter_context(ThreadPoolExecutor()).submit(server.run, [listener])
        stack.callback(setattr, server, "should_exit", True)

        def begin(request: bytes) -> socket.socket:
            client = stack.enter_context(socket.create_connection(listener.getsockname(), 30))
            client.sendall(request)
            return client

        assert b" 500 " in begin(b"GET /people/hidden?q=hidden HTTP/1.1\r\n\r\n").recv(99)
        assert b" 404 " in begin(b"GET /hidden HTTP/1.1\r\n\r\n").recv(99)
        assert b" 400 " in begin(b"GET / HTTP/1.1\r\nCookie: ".ljust(65_537, b"x")).recv(99)
        monkeypatch.setattr("notify.web.uvicorn_internals.REQUEST_TIMEOUT", 0.2)
        assert begin(b"").recv(99) == begin(b"GET / HT").recv(99) == b""
    failed, refused = map(json.loads, log.getvalue().splitlines())
    assert (failed["route"], refused["route"]) == ("/people/{name}", "other")
    assert failed["error"].startswith("KeyError at test_server.py")
    assert "hidden" not in log.getvalue()

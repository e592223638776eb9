"""Celery's own command line, as an operator uses it against our workers."""

import socket
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from urllib.parse import quote, urlsplit

import requests

from tests.support.deployment import ROOT, Deployment
from tests.support.forking import run_python
from tests.support.waiting import eventually

WORKER = f"sms-normal@{socket.gethostname()}"
# Named, a worker's answer is not waited for longer than it takes.
TO_WORKER = ["--timeout=20", f"--destination={WORKER}"]


def celery(deployment: Deployment, *commands: Sequence[str]) -> list[tuple[int, str]]:
    """Runs commands of Celery's; each one's exit code and all that it printed."""

    def run(command: Sequence[str]) -> tuple[int, str]:
        program = ("-m", "celery", "-A", "notify.worker.app")
        done = run_python(*program, *command, environ=deployment.environ)
        return done.returncode, done.stdout + done.stderr

    return [run(command) for command in commands]


def cut(deployment: Deployment) -> None:
    """RabbitMQ closes all connections of the deployment."""
    api = f"{deployment.servers.management_url}/api"
    vhost = urlsplit(deployment.vhost_url).path.strip("/")

    def known() -> list[str]:
        found = requests.get(f"{api}/vhosts/{vhost}/connections", timeout=10).json()
        return [each["name"] for each in found]

    for name in eventually(known, "connections that are known"):
        requests.delete(f"{api}/connections/{quote(name)}", timeout=10)


@contextmanager
def flower(deployment: Deployment, port: int, log: Path) -> Iterator[subprocess.Popen[bytes]]:
    environ = deployment.environ | {"FLOWER_UNAUTHENTICATED_API": "1"}
    options = [f"--port={port}", "--address=127.0.0.1"]
    with log.open("wb") as output:
        process = subprocess.Popen(
            [sys.executable, "-m", "celery", "-A", "notify.worker.app", "flower", *options],
            cwd=ROOT,
            env=environ,
            stdout=output,
            stderr=output,
        )
    try:
        yield process
    finally:
        process.kill()
        process.wait()

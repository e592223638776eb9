"""Runs the real code of earlier releases, which ``benching.checkouts`` takes from git."""

import json
import re
import subprocess
from dataclasses import dataclass
from functools import cache
from urllib.parse import urlsplit

import requests

from benching.checkouts import HERE, Checkout, export
from tests.support.deployment import Deployment, Process

# One interpreter runs many commands, because importing a release costs more than most of them.
_COMMANDS = """
import contextlib, io, json, sys
from notify.cli import main
results = []
for arguments in json.load(sys.stdin):
    streams = [io.TextIOWrapper(io.BytesIO(), encoding="utf-8") for _ in range(2)]
    with contextlib.redirect_stdout(streams[0]), contextlib.redirect_stderr(streams[1]):
        try:
            main(arguments)
        except SystemExit as left:
            code = left.code
    results.append([code, *(each.seek(0) or each.read() for each in streams)])
print(json.dumps(results))
"""
_READY = {"archiver": "archiver consuming"}


@dataclass(frozen=True)
class Release:
    checkout: Checkout

    def start(self, deployment: Deployment, *arguments: str, **variables: str) -> Process:
        """A process that is ready."""
        name = self.checkout.name.replace(" ", "-")
        if self.checkout is not HERE:
            # A child that ignores the working directory would otherwise import today's code.
            variables["PYTHONPATH"] = str(self.checkout.root)
        process = Process(
            arguments,
            deployment.environ | variables,
            deployment.directory / f"{len(deployment.processes):02}-{arguments[0]}-{name}.log",
            fork=self.checkout is HERE,
            python=self.checkout.python,
            root=self.checkout.root,
        )
        deployment.processes.append(process)
        deployment.until_logged(process, _READY.get(arguments[0], '"event":"ready"'), 120)
        return process

    def api(self, deployment: Deployment, url: str, **variables: str) -> Process:
        return self.start(deployment, "api", NOTIFY_API_LISTEN=urlsplit(url).netloc, **variables)

    def python(
        self, deployment: Deployment, *arguments: str, given: str = ""
    ) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [self.checkout.python, *arguments],
            input=given,
            env=deployment.environ,
            cwd=self.checkout.root,
            capture_output=True,
            text=True,
            timeout=600,
        )

    def commands(
        self, deployment: Deployment, *lines: str
    ) -> list[subprocess.CompletedProcess[str]]:
        given = json.dumps([line.split() for line in lines])
        ran = self.python(deployment, "-c", _COMMANDS, given=given)
        assert ran.returncode == 0, ran.stderr
        results = zip(lines, json.loads(ran.stdout), strict=True)
        return [subprocess.CompletedProcess(line, *result) for line, result in results]

    def outputs(self, deployment: Deployment, *lines: str) -> dict[str, str]:
        """Runs commands that must answer: "no" (1) and "in part" (5) are answers too."""
        results = self.commands(deployment, *lines)
        failed = [
            f"{each.args}: {each.returncode}: {each.stderr}"
            for each in results
            if each.returncode not in (0, 1, 5) or "internal error" in each.stderr
        ]
        assert not failed, "\n".join(failed)
        return {each.args: each.stdout for each in results}


TODAY = Release(HERE)


@cache
def release(commit: str) -> Release:
    found = Release(export(commit))
    where = [found.checkout.python, "-c", "import notify; print(notify.__file__)"]
    imported = subprocess.check_output(where, cwd=found.checkout.root, text=True)
    assert imported.startswith(str(found.checkout.root)), f"{commit} imports {imported}"
    return found


def feed(url: str, key: str, field: str = "state") -> dict[str, str]:
    """The latest value of each notification, from an application's feed of changes."""
    states, cursor = {}, "0"
    while True:
        answer = requests.get(
            f"{url}/v1/notifications",
            params={"changed_after": cursor},
            headers={"Authorization": f"Bearer {key}"},
            timeout=60,
        )
        assert answer.status_code == 200, answer.text
        page = answer.json()
        if not page["notifications"]:
            return states
        states |= {each["id"]: each[field] for each in page["notifications"]}
        cursor = page["next"]


def logged_errors(deployment: Deployment) -> list[str]:
    """The lines in which any process has reported a fault.

    On a busy machine, a process may have to wait for SQLite's lock. It then tries again.
    """
    return [
        f"{process.log.name}: {line[:1500]}"
        for process in deployment.processes
        for line in process.text().splitlines()
        if re.search(r'"level":"(error|critical)"|Traceback', line, re.I)
        and "database is locked" not in line
    ]

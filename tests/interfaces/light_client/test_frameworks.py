"""The applications of python.md: their own tests, and their requests to a real site.

``ops/test --frameworks`` adds each Django release that is supported upstream, with the built wheel.
"""

import os
import re
import subprocess
import sys
from pathlib import Path
from uuid import uuid4

import pytest
from hatchling.builders.wheel import WheelBuilder
from notify_client import Client

from tests.support.manual import ROOT, fenced
from tests.support.waiting import eventually

pytestmark = [pytest.mark.broker, pytest.mark.redis, pytest.mark.xdist_group("light-client")]

FILES = dict(fenced(ROOT / "ops/guides/python.md", "python"))
NEW_PYTHON = os.environ.get("NOTIFY_DJANGO_PYTHON")
in_the_stage = pytest.mark.skipif(not NEW_PYTHON, reason="needs ops/test --frameworks")
RELEASES = [pytest.param(each, marks=in_the_stage) for each in ("5.2", "6.0", "6.1")]


class Project:
    """A directory for the guide's files. Its programs have no key until ``connect``."""

    def __init__(self, directory, site):
        self.directory, self.site, self.python = directory, site, sys.executable
        self.order = uuid4().int % 10**7
        self.number, self.email = f"+49171{self.order:07}", f"{self.order}@example.com"
        self.environ = {
            k: v for k, v in os.environ.items() if not k.startswith(("NOTIFY", "PYTEST"))
        }
        self.environ["PYTHONPATH"] = f"{ROOT / 'ops/client'}:{directory}"
        (directory / "notify-site.json").write_text(site.cli("config", "export").stdout)

    def write(self, name):
        with (self.directory / name).open("a" if name.endswith("settings.py") else "w") as file:
            # A busy machine can take longer than a user would wait.
            text = re.sub(r'(timeout(=|": ))3\b', r"\g<1>60", FILES[name])
            file.write(text.replace('ErrorMailHandler",', 'ErrorMailHandler", "timeout": 60,'))

    def install(self, release):
        builder = WheelBuilder(str(ROOT / "ops/client"))
        [wheel] = builder.build(directory=str(self.directory), versions=["standard"])
        self.python, packages = NEW_PYTHON, self.directory / "site-packages"
        self.environ["PYTHONPATH"] = f"{packages}:{self.directory}"
        self.run(
            "-m", "pip", "install", "--no-compile", "-t", packages, wheel, f"django=={release}.*"
        )
        assert self.run("-m", "django", "--version").startswith(release)

    def connect(self):
        self.environ |= {
            "NOTIFY_API_URL": self.site.api_url,
            "NOTIFY_API_KEY": (self.site.directory / "guide").read_text(),
            "NOTIFY_CALLBACK_SECRET": (self.site.directory / "secret").read_text(),
        }

    def start(self, *arguments):
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        command = [self.python, *map(str, arguments)]
        return subprocess.Popen(command, cwd=self.directory, env=self.environ, **output)

    def run(self, *arguments):
        with self.start(*arguments) as process:
            output = process.communicate()[0]
        assert process.returncode == 0, output
        return output

    def visit(self, program):
        path = Path(__file__).with_name(program)
        self.run("-P", path, self.order, self.number, self.email)

    def until_received(self, *recipients):
        received = self.site.sandbox.received
        eventually(lambda: all(map(received, recipients)), f"messages to {recipients}", 60)
        assert [len(received(each)) for each in recipients] == [1] * len(recipients)


@pytest.fixture(scope="module", autouse=True)
def urgent_worker(site):
    worker = site.start("worker", "urgent")
    yield
    worker.stop()


@pytest.mark.slow
@pytest.mark.parametrize("release", ["locked", *RELEASES])
def test_the_django_application(release, site, environment, tmp_path):
    project = Project(tmp_path, site)
    if release != "locked":
        project.install(release)
    project.run("-m", "django", "startproject", "shop", ".")
    for name in FILES:
        if name.startswith("shop/"):
            project.write(name)
    project.run("manage.py", "makemigrations", "shop")
    assert "Ran 2 tests" in project.run("manage.py", "test", "shop")

    project.connect()
    with Client() as client:
        emails = [f"{each}-{project.email}" for each in ("reset", "parts", "admin")]
        for each in emails:
            client.suppress("email", each, scope="optional")
    project.visit("visit_django.py")
    project.until_received(project.number, *emails)
    assert not site.sandbox.received(project.email)
    with project.start("manage.py", "notify_relay") as relay:
        try:
            project.until_received(project.email)
        finally:
            relay.terminate()
        assert relay.communicate()[0].endswith("2 done, 0 set aside\n")


@pytest.mark.slow
def test_the_fastapi_application(site, tmp_path):
    project = Project(tmp_path, site)
    project.write("main.py")
    project.write("test_main.py")
    project.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    assert "2 passed" in project.run("-m", "pytest", "--basetemp=temporary", "test_main.py")

    project.connect()
    project.environ["DATABASE_URL"] = "sqlite+aiosqlite:///shop.db?timeout=60"
    project.visit("visit_fastapi.py")
    project.until_received(project.number, project.email)

"""The Go and Java clients that the guide's commands generate, against a real Notify."""

import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from notify.operations.api_keys import create_key
from tests.support.deployment import ROOT
from tests.support.manual import fenced
from tests.support.workflows.people_site import people_site

GENERATOR = os.environ.get("NOTIFY_OPENAPI_GENERATOR")
LIBRARIES = os.environ.get("NOTIFY_JAVA_LIBRARIES")
HERE = Path(__file__).parent
# The response of a later release.
LATER = '{"id": "later", "state": "queued", "duplicate": false, "new_field": 1}'

pytestmark = [
    pytest.mark.broker,
    pytest.mark.redis,
    pytest.mark.timeout(1200),  # Go first compiles its standard library
    pytest.mark.skipif(not GENERATOR, reason="needs ops/test --generated-clients"),
]


@pytest.fixture(scope="module")
def run(tmp_path_factory, servers):
    with people_site(tmp_path_factory.mktemp("generated"), servers) as site:
        _, key = create_key(site.config, name="shop", scopes=["send", "read"])
        site.deployment.api()
        site.deployment.archiver()
        site.start_worker()
        own = {"URL": site.deployment.api_url, "KEY": key, "LATER": LATER, "CGO_ENABLED": "0"}

        def run(*command, cwd):
            options = {"capture_output": True, "text": True, "timeout": 500}
            done = subprocess.run(command, cwd=cwd, env=os.environ | own, check=False, **options)
            assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
            return done.stdout.splitlines()

        yield run


def generate(run, language, folder):
    blocks = [text for _, text in fenced(ROOT / "ops/guides/sending.md", "text")]
    (command,) = (each for each in blocks if f" -g {language} " in each)
    shutil.copy(ROOT / "ops/openapi.json", folder)
    run("java", "-jar", GENERATOR, *shlex.split(command.replace("\\\n", ""))[1:], cwd=folder)
    return folder / f"notify-{language}"


def test_go(run, tmp_path):
    project = generate(run, "go", tmp_path)
    (project / "example").mkdir()
    shutil.copy(HERE / "main.go", project / "example")
    said = run("go", "run", "./example", cwd=project)
    assert said == ["shop:go-1", "1 1", "0", "delivered", "later"]


def test_java(run, tmp_path):
    project = generate(run, "java", tmp_path)
    sources = [HERE / "Main.java", *(project / "src/main").rglob("*.java")]
    # The generator's archive contains Jackson, so no Maven repository is needed.
    path = f"classes:{GENERATOR}:{LIBRARIES}"
    run(
        "javac",
        "-proc:none",
        "-encoding",
        "UTF-8",
        "-cp",
        path,
        "-d",
        "classes",
        *sources,
        cwd=project,
    )
    said = run("java", "-cp", path, "Main", cwd=project)
    assert said == ["shop:java-1", "1 1", "0", "delivered", "later"]

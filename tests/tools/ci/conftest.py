"""A copy of the CI scripts and ``ops/test``, in which the programs that they call are stand-ins."""

import json
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
RECORDER = f"""#!{sys.executable} -IS
import json, os, sys
with open("calls", "a") as file:
    file.write(json.dumps([sys.argv, dict(os.environ)]) + "\\n")
"""
RECORDED = (
    *("ops/check", "ops/demo", "ops/docs"),
    *("ops/dev/in-debian", "ops/dev/try-up", ".venv/bin/pytest"),
)
# These print where they keep what they have built.
BUILDERS = {
    "ops/setup": "",
    "ops/dev/brokers": "echo $PWD/broker/rabbitmq-server",
    "ops/dev/valkey": "echo $PWD/valkey",
    "ops/dev/conda": "mkdir -p conda/bin; ln -sf /bin/true conda/bin/npm; echo $PWD/conda",
    "ops/dev/openapi-generator": "echo $PWD/generator.jar",
    "ops/dev/containers": 'stage=$1; shift; NOTIFY_TEST_STAGE=$stage exec "$@"',
    "ops/dev/systemd-image": "echo $PWD/image",
    "broker/rabbitmqctl": "echo 4.3.0",
}
# The real ops/versions, but with the stand-in for pytest instead of a new installation.
VERSIONS = """#!/usr/bin/env bash
source "$(dirname "$0")/real-versions"
install_notify() { ln -s "$PWD/.venv" "$venv"; }
check_delivery() { :; }
install_test_tools() { :; }
main "$@"
"""


@dataclass(frozen=True)
class Call:
    program: str
    arguments: list[str]
    environ: dict[str, str]


class Scripts:
    def __init__(self, root: Path) -> None:
        self.root = root
        shutil.copytree(ROOT / ".ci", root / ".ci")
        (root / "tests").symlink_to(ROOT / "tests")
        self.write("ops/test", (ROOT / "ops/test").read_text())
        self.write("ops/real-versions", (ROOT / "ops/versions").read_text())
        self.write("ops/versions", VERSIONS)
        for name in RECORDED:
            self.write(name, RECORDER)
        for name, line in BUILDERS.items():
            self.write(name, f"#!/bin/sh\n{line}\n")
        (root / "var/log").mkdir(parents=True)
        (root / "calls").touch()

    def write(self, name: str, text: str) -> None:
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def run(self, name: str, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environ = {key: os.environ[key] for key in ("PATH", "HOME")} | variables
        command = [self.root / name, *arguments]
        return subprocess.run(command, env=environ, capture_output=True, text=True, timeout=120)

    def calls(self) -> list[Call]:
        lines = map(json.loads, (self.root / "calls").read_text().splitlines())
        return [Call(argv[0], argv[1:], environ) for argv, environ in lines]


@pytest.fixture
def scripts(tmp_path: Path) -> Scripts:
    return Scripts(tmp_path)

"""Packs the npm package as its README says, and installs it without a registry."""

import json
import os
import shutil
import subprocess
import tarfile

from tests.support.deployment import ROOT

SOURCE = ROOT / "ops/client-js"
TOOLS = ROOT / ".venv/client-js/node_modules"
"""What ``ops/setup --node`` has installed from the package's lock."""


def run(*command, cwd, **variables):
    environ = os.environ | {"npm_config_update_notifier": "false"} | variables
    done = subprocess.run(command, cwd=cwd, env=environ, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def pack(folder):
    """Returns the tarball of a copy, so that nothing is written into the checkout."""
    assert TOOLS.exists(), "the package's tools are missing; run: ops/setup --node"
    ignored = shutil.ignore_patterns("node_modules", "dist", "*.tgz")
    copy = shutil.copytree(SOURCE, folder / "source", ignore=ignored)
    (copy / "node_modules").symlink_to(TOOLS)
    run("npm", "pack", "--cache", folder / "cache", cwd=copy)
    (tarball,) = copy.glob("*.tgz")
    return tarball


def install_into_empty_project(folder):
    """Returns the project. The package's dependencies are those of its lock."""
    tarballs = [pack(folder)]
    for path, entry in json.loads((SOURCE / "package-lock.json").read_text())["packages"].items():
        if path and not entry.get("dev"):
            tarballs.append(folder / f"{len(tarballs)}.tgz")
            with tarfile.open(tarballs[-1], "w:gz") as archive:
                archive.add(TOOLS.parent / path, "package")
    project = folder / "project"
    project.mkdir()
    (project / "package.json").write_text('{"private": true, "type": "module"}')
    options = "--offline", "--ignore-scripts", "--no-audit", "--no-fund"
    run("npm", "install", *options, "--cache", folder / "cache", *tarballs, cwd=project)
    return project


def compile_typescript(project, *arguments):
    options = (
        "--strict",
        "--skipDefaultLibCheck",
        "--target",
        "es2022",
        "--lib",
        "es2022,dom,dom.iterable",
    )
    run(TOOLS / ".bin/tsc", *options, *arguments, cwd=project)

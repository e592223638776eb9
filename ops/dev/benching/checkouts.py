"""The code that is measured: this checkout, or a commit from its history."""

import fcntl
import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from benching.children import ROOT
from benching.saying import say
from benching.values import Broken

_LOCK: Final = "ops/requirements.lock"
_TAIL: Final = 2000


@dataclass(frozen=True, kw_only=True)
class Checkout:
    """A version of Notify, and the Python that has its dependencies."""

    name: str
    root: Path
    python: Path


HERE: Final = Checkout(name="this checkout", root=ROOT, python=Path(sys.executable))


def export(revision: str, repository: Path = ROOT) -> Checkout:
    """Returns a commit's files, which are kept in the user's cache. Raises ``Broken``.

    If the commit locks dependencies that we lack, its own ``ops/setup`` installs them.
    """
    commit = _resolve(revision, repository)
    name, root = commit[:8], _cache() / commit
    root.parent.mkdir(parents=True, exist_ok=True)
    with root.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            _unpack(commit, repository, root)
        if not (root / _LOCK).exists():
            raise Broken(f"{name} has no {_LOCK}, so its dependencies are not known")
        if _locked(root) <= _locked(repository):
            return Checkout(name=name, root=root, python=HERE.python)
        say(f"{name} has other dependencies: running its ops/setup in {root}")
        _run(root, root / "ops/setup")
    return Checkout(name=name, root=root, python=root / ".venv/bin/python")


def _locked(root: Path) -> set[str]:
    """The locked packages with their versions, without the lines of hashes."""
    lines = (root / _LOCK).read_text(encoding="utf-8").splitlines()
    return {line for line in lines if not line.startswith(" ")}


def _resolve(revision: str, repository: Path) -> str:
    command = "git", "rev-parse", "--verify", "--end-of-options", f"{revision}^{{commit}}"
    try:
        return _run(repository, *command).strip()
    except Broken as error:
        raise Broken(f"{revision!r} is not a commit of {repository} ({error})") from None


def _cache() -> Path:
    given = Path(os.environ.get("XDG_CACHE_HOME", ""))
    return (given if given.is_absolute() else Path.home() / ".cache") / "notify/commits"


def _unpack(commit: str, repository: Path, root: Path) -> None:
    """``root`` appears only when it is complete."""
    unfinished = root.with_suffix(".new")
    shutil.rmtree(unfinished, ignore_errors=True)
    unfinished.mkdir()
    archive = unfinished / "commit.tar"
    _run(repository, "git", "archive", f"--output={archive}", commit)
    _run(unfinished, "tar", "--extract", f"--file={archive}")
    archive.unlink()
    unfinished.rename(root)


def _run(directory: Path, *command: str | Path) -> str:
    """Runs with this process's interpreter as ``python3``, so that both versions use the same."""
    path = os.pathsep.join([str(HERE.python.resolve().parent), os.environ.get("PATH", "")])
    # Earlier commits let pip resolve their locks, which fails once a package has a newer release.
    environ = os.environ | {"PATH": path, "PIP_NO_DEPS": "1"}
    done = subprocess.run(command, cwd=directory, env=environ, capture_output=True, text=True)
    if done.returncode:
        raise Broken(f"{command[0]}: {done.stderr.strip()[-_TAIL:]}")
    return done.stdout

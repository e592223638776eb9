"""A host as an operator knows it: checkouts, units, notifications that arrive."""

import json
import shutil
from collections import Counter
from pathlib import Path
from typing import Any, Final

from benching.checkouts import export
from tests.ops.systemd.machine import Machine
from tests.ops.systemd.runbook import first_step
from tests.support.waiting import eventually

_ROOT: Final = Path(__file__).parents[3]
_SHIPPED: Final = (
    ".ci",
    ".github",
    "notify",
    "systemd",
    "ops",
    "config",
    "pyproject.toml",
    "README.md",
    "LICENSE",
    "CHANGELOG.md",
    *(str(page.relative_to(_ROOT)) for page in _ROOT.glob("tests/**/README.md")),
)
UNITS: Final = (
    "notify-exporter",
    "notify-archiver",
    "notify-beat",
    "notify-api",
    "notify-worker@urgent",
    "notify-worker@normal",
)
RECEIVED: Final = "/var/lib/notify/received.jsonl"
SANDBOX: Final = "sandbox-gateway"


class Host:
    """What runs on the machine, and what came of it."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.run = machine.run
        self.shell = machine.shell

    def checkout(self, name: str, version: str) -> str:
        """A copy of this project as another version; its directory over there."""
        place = self.machine.shared / name
        for each in _SHIPPED:
            source = _ROOT / each
            if source.is_dir():
                ignore = shutil.ignore_patterns("__pycache__")
                shutil.copytree(source, place / each, ignore=ignore)
            else:
                (place / each).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy2(source, place / each)
        project = place / "pyproject.toml"
        lines = project.read_text().splitlines()
        project.write_text(
            "\n".join(f'version = "{version}"' if x.startswith("version = ") else x for x in lines)
        )
        return f"/srv/shared/{name}"

    def install_release(self, commit: str) -> None:
        """Installs the servers, a release from git's history, and the sandbox."""
        caches = shutil.ignore_patterns("__pycache__", ".venv")
        shutil.copytree(export(commit).root, self.machine.shared / commit, ignore=caches)
        self.follow(first_step(1))
        self.follow(first_step(2)[1:], f"/srv/shared/{commit}")
        self.start_sandbox()
        self.follow(first_step(3)[1:])
        self.wait_green()

    def follow(self, lines: list[str], directory: str = "/") -> str:
        """Runs a runbook's commands in one shell, where each must succeed; what they print."""
        return self.shell("\n".join(["set -e", f"cd {directory}", *lines]))

    def version(self, link: str = "current") -> str:
        return self.run("readlink", f"/opt/notify/{link}").strip()

    def wait_green(self) -> None:
        """Waits until the doctor has no warning."""

        def green() -> bool:
            return self.machine.call(["notify", "doctor"]).returncode == 0

        try:
            eventually(green, "a green doctor")
        except AssertionError as error:
            error.add_note(self.run("notify", "doctor", check=False))
            raise

    def as_ada(self, script: str, *, check: bool = True) -> str:
        """Runs a shell script as the user ada in her home directory; returns what it prints."""
        return self.run("runuser", "--login", "ada", "--command", script, check=check)

    def start_sandbox(self) -> None:
        """Starts the sandbox as the index says, and keeps its unit across stops and reboots."""
        self.follow(first_step(3)[:1])
        self.shell(
            f"cd /etc/systemd/system && cp /run/systemd/transient/{SANDBOX}.service . &&"
            f" ln -s ../{SANDBOX}.service multi-user.target.wants/"
        )
        eventually(lambda: self.shell("ss -Hltn sport = :8025"), "the sandbox listens", seconds=60)

    # --- units ---------------------------------------------------------------------------------

    def show(self, unit: str, name: str) -> str:
        return self.run("systemctl", "show", "--property", name, "--value", unit).strip()

    def pid(self, unit: str) -> int:
        return int(self.show(unit, "MainPID"))

    def status(self, unit: str) -> str:
        return self.show(unit, "StatusText")

    def wait_active(self, unit: str, *, other_than: int = 0, seconds: float = 60) -> int:
        """Its process, once it is ready."""

        def ready() -> int:
            pid = self.pid(unit)
            active = self.show(unit, "ActiveState") == "active"
            return pid if active and pid not in (0, other_than) else 0

        return eventually(ready, f"{unit} ready again", seconds=seconds)

    def journal(self, unit: str, *options: str) -> str:
        return self.run("journalctl", "--no-pager", "-o", "cat", "-u", unit, *options)

    # --- notifications -------------------------------------------------------------------------

    def send(self, recipient: str, *options: str, body: str = "Hello") -> str:
        """The id."""
        return self.run("notify", "send", "sms", recipient, "--body", body, *options).strip()

    def received(self) -> list[dict[str, Any]]:
        lines = self.shell(f"cat {RECEIVED} 2>/dev/null || true").splitlines()
        return [json.loads(line) for line in lines if line.endswith("}")]

    def accepted(self) -> Counter[str]:
        """How often each id was delivered."""
        return Counter(str(each["id"]) for each in self.received() if each["accepted"])

    def wait_delivered(self, *ids: str, seconds: float = 60) -> None:
        eventually(
            lambda: set(ids) <= self.accepted().keys(),
            f"{len(ids)} notifications delivered",
            seconds=seconds,
        )

    def archived(self) -> set[str]:
        """The ids of the dead letters."""
        return set(self.sql("SELECT id FROM dead_letters").split())

    def sql(self, query: str) -> str:
        archive = "/var/lib/notify/archive.sqlite3"
        return self.run("sqlite3", "-readonly", "-cmd", ".timeout 10000", archive, query).strip()

    def dead_letter(self, id: str) -> None:
        """Sends a webhook to a private address, and waits until it is archived as refused."""
        self.run(
            "notify", "send", "webhook", f"http://10.0.0.1/{id}", "--data", '{"a": 1}', "--id", id
        )
        eventually(lambda: id in self.archived(), f"{id} is archived", seconds=60)

    def slow(self, recipient: str, seconds: float) -> None:
        """The gateway takes that long to answer for this recipient."""
        self.script(recipient, f"then=Answer(delay={seconds})")

    def script(self, recipient: str, answers: str) -> None:
        """``answers`` is Python: the further arguments of ``SandboxClient.script``."""
        script = (
            "from notify.testing.sandbox.client import SandboxClient\n"
            "from notify.testing.sandbox.answers import Answer\n"
            "client = SandboxClient('http://127.0.0.1:8025')\n"
            f"client.script({recipient!r}, {answers})\n"
        )
        self.run("/opt/notify/current/bin/python", "-c", script)

    def queue(self, name: str) -> dict[str, Any]:
        """As ``notify queues`` shows it."""
        queues = json.loads(self.run("notify", "queues", "--json"))["queues"]
        return next(each for each in queues if each["name"] == name)

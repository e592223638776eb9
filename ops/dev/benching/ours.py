"""Notify as it is shipped: its configuration with few changes, and its processes."""

import os
import shutil
import subprocess
import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from benching.checkouts import Checkout
from benching.children import Child
from benching.values import Broken
from notify import Client, load_settings
from notify_drills.site import to_toml

CHANNELS: Final = ("sms", "email", "webhook")
READY: Final = '"event":"ready"'
# Everything on, and nothing limited by it: the limiter is asked about each message.
LIMITS: Final[Mapping[str, Any]] = {"rate": "100000/s", "concurrency": 1000}


class Ours:
    """One configuration, and the processes that run with it.

    Without a ``concurrency``, the shipped files are not changed.
    """

    def __init__(
        self,
        checkout: Checkout,
        folder: Path,
        environ: Mapping[str, str],
        *,
        concurrency: int | None,
    ) -> None:
        self._root = checkout.root
        # With -m, Python imports from the working directory before it looks at what is installed.
        self._notify = str(checkout.python), "-m", "notify"
        self._folder = folder
        self.config = config = folder / "config"
        shutil.copytree(checkout.root / "config", config)
        for channel in CHANNELS if concurrency else ():
            path = config / "channels" / f"{channel}.toml"
            values = tomllib.loads(path.read_text(encoding="utf-8"))
            values["queues"] = {p: {"concurrency": concurrency} for p in ("urgent", "normal")}
            for provider in values["providers"]:
                provider["limits"] = provider.get("limits", {}) | LIMITS
            path.write_text(to_toml(values), encoding="utf-8")
        self.environ = {
            **os.environ,
            **environ,
            "NOTIFY_CONFIG": str(config),
            "NOTIFY_ARCHIVE_URL": f"sqlite:///{folder}/archive.sqlite3",
            "NOTIFY_LOG_FORMAT": "json",
        }
        self.environ.pop("PYTHONSAFEPATH", None)
        self._started = 0

    def client(self) -> Client:
        return Client(load_settings(environ=self.environ))

    def declare(self) -> None:
        command = [*self._notify, "queues", "declare"]
        done = subprocess.run(
            command, env=self.environ, cwd=self._root, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise Broken(f"notify queues declare: {done.stderr}")

    def worker(self, queue: str = "sms-normal", *, prefix: str, url: str = "") -> Child:
        """A worker of a queue, such as "sms-urgent" or "sms-normal.2".

        ``prefix`` is that of its keys in Redis: with a new one the same ids can be sent again.
        ``url`` is the gateway's, where it is another.
        """
        changes = {"NOTIFY_REDIS_PREFIX": prefix}
        if url:
            changes["NOTIFY_SANDBOX_HTTP"] = url
        return self.start("worker", queue, **changes)

    def start(self, command: str, *arguments: str, **variables: str) -> Child:
        """Starts a command of ``notify``, with additional environment variables."""
        self._started += 1
        log = self._folder / f"{command}-{self._started}.log"
        return Child(
            [*self._notify, command, *arguments], self.environ | variables, log, self._root
        )

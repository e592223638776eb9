"""The newest requests that a running sandbox has received, each with a number for its URL."""

import json
import re
import threading
from collections import deque
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property
from typing import Any, Final

from notify.errors import NotFound
from notify.local.viewer.emails import WEB_URL
from notify.testing.sandbox import Received, SandboxClient

KEPT: Final = 1000


@dataclass(frozen=True)
class ViewedMessage:
    number: int
    received: Received

    @property
    def at(self) -> datetime:
        return datetime.fromtimestamp(self.received.at, UTC)

    @cached_property
    def json(self) -> Any:
        """The body as JSON, or None if it is something else."""
        return parse_json(self.received.body)

    @cached_property
    def reported(self) -> dict[str, Any] | None:
        """The status that it reports, if it is one of Notify's own callbacks."""
        match self.received.channel, self.json:
            case "webhook", {"type": str(kind), "data": {"id": str(), "state": str()} as data}:
                is_ours = kind.startswith("notification.") or kind.endswith(".received")
                return dict(data) if is_ours else None
        return None

    @property
    def kind(self) -> str:
        return "callback" if self.reported else self.received.channel

    @property
    def status_id(self) -> str:
        """The id of its notification, or "" if the request does not have it."""
        return str(self.reported["id"]) if self.reported else self.received.id

    @property
    def recipient(self) -> str:
        """The sandbox knows a webhook for HOST/PATH by its own path, /hook/HOST/PATH."""
        recipient = self.received.recipient
        return recipient.removeprefix("/hook/") if self.kind == "webhook" else recipient

    @property
    def body_parts(self) -> list[str]:
        """The body as text and links in turn, beginning with text."""
        return re.split(f"({WEB_URL.pattern})", self.received.body, flags=WEB_URL.flags)

    @property
    def summary(self) -> str:
        if self.reported and "text" in self.reported:
            return f"Reply: {self.reported['text']}"[:200]
        if self.reported:
            return f"{self.reported['id']} is {self.reported['state']}"
        return self.received.subject or self.received.body[:200]


def parse_json(text: str | bytes) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return None


class ArrivalFeed:
    """Thread-safe. Methods raise ``Unavailable``."""

    def __init__(self, sandbox: SandboxClient) -> None:
        self.sandbox = sandbox
        self._kept: deque[ViewedMessage] = deque(maxlen=KEPT)
        self._position = 0
        self._lock = threading.Lock()

    def newest_first(self) -> list[ViewedMessage]:
        with self._lock:
            while True:
                items, self._position = self.sandbox.page(self._position, None, 0.0)
                if not items:
                    return [*reversed(self._kept)]
                for each in items:
                    # A page that was opened before a restart must not name another message.
                    last = self._kept[-1].number if self._kept else 0
                    self._kept.append(ViewedMessage(max(last + 1, int(each.at * 1e6)), each))

    def get(self, number: int) -> ViewedMessage:
        """Raises ``NotFound``."""
        for each in self.newest_first():
            if each.number == number:
                return each
        raise NotFound(f"there is no such message among the newest {KEPT:,} of this run")

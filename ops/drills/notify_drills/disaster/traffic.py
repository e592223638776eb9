"""The requests of a round: each way to wait, with each fate, in each phase. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from enum import StrEnum
from itertools import product
from typing import Any, Final

SHORT_WAIT: Final = 12
"""Seconds until a timer ends that is to outlast the backup, but not to meet the loss."""
LONG_WAIT: Final = 60
"""The same for a timer that is to meet the loss."""

_EMAIL: Final = 'steps = [{ send = ["email"] }]'
_WORKFLOWS: Final = {"email": f'always = ["inbox"]\n{_EMAIL}'} | {
    f"{name}-{seconds}": text
    for seconds in (SHORT_WAIT, LONG_WAIT)
    for name, text in {
        "digest": f'digest = {{ wait = "{seconds}s" }}\n{_EMAIL}',
        "steps": f'steps = [{{ send = ["inbox"], until = "read", wait = "{seconds}s" }},'
        ' { send = ["email"] }]',
    }.items()
}
_ITEMS: Final = "{% for item in items %}{{ item.text }}\n{% endfor %}"
WORKFLOW_FILES: Final[Mapping[str, str]] = {"categories.toml": '[drill]\ntitle = "Drill"\n'} | {
    f"templates/{name}/{file}": text
    for name, workflow in _WORKFLOWS.items()
    for file, text in {
        "template.toml": 'description = "A drill."\n[variables.text]\ntype = "line"\nsample = "a"',
        "workflow.toml": f'category = "drill"\n{workflow}\n',
        "subject.txt": "Drill",
        "inbox.txt": "Drill",
        "text.txt": _ITEMS if name.startswith("digest") else "{{ text }}",
    }.items()
}


class WaitsIn(StrEnum):
    """Where a request waits. For a run, a broadcast and an event, a descendant is retried."""

    QUEUE = "queue"
    RETRY = "retry"
    SEND_AT = "send_at"
    UNEXPORTED = "unexported"
    """A ``send_at`` that is accepted after the last export of the schedules."""
    STEP = "step"
    QUIET_HOURS = "quiet"
    DIGEST = "digest"
    RUN = "run"
    BROADCAST = "broadcast"
    EVENT = "event"
    DEAD_LETTER = "dead"


class Phase(StrEnum):
    """When a request is first made: before the backup, after it, or after the recovery."""

    BEFORE = "before"
    AFTER = "after"
    RECOVERED = "recovered"


class Fate(StrEnum):
    """What happens to a request between the backup and the loss."""

    WAITS = "waits"
    SENT = "sent"
    CANCELLED = "cancelled"
    ERASED = "erased"


RETRIED: Final = (WaitsIn.RETRY, WaitsIn.RUN, WaitsIn.BROADCAST, WaitsIn.EVENT)
SCHEDULED: Final = (WaitsIn.SEND_AT, WaitsIn.UNEXPORTED)
_AS_SMS: Final = (WaitsIn.QUEUE, WaitsIn.RETRY, *SCHEDULED, WaitsIn.DEAD_LETTER)


@dataclass(frozen=True, kw_only=True, slots=True)
class Case:
    """One request, for one message. Its person or tenant has the number ``owner``."""

    wait: WaitsIn
    phase: Phase
    fate: Fate
    owner: int

    @property
    def id(self) -> str:
        return f"{self.wait}-{self.phase}-{self.fate}-{self.owner}"

    @property
    def text(self) -> str:
        """What identifies it at the sandbox, also within a digest."""
        return f"({self.id})"

    @property
    def name(self) -> str:
        """The id of its person, topic or tenant."""
        return f"owner-{self.owner}"

    @property
    def addresses(self) -> dict[str, str]:
        return {"sms": f"+49170{self.owner:08d}", "email": f"{self.name}@example.com"}

    @property
    def recipient(self) -> str:
        """As the sandbox knows it."""
        if self.wait is WaitsIn.EVENT:
            return f"/hook/{self.name}"
        return self.addresses["sms" if self.wait in _AS_SMS else "email"]

    @property
    def is_stopped(self) -> bool:
        return self.fate in (Fate.CANCELLED, Fate.ERASED) and self.phase is not Phase.RECOVERED

    @property
    def seconds(self) -> int:
        """The length of its timer, if it has one."""
        return SHORT_WAIT if self.fate is Fate.SENT else LONG_WAIT

    def request(self, first_made: float) -> tuple[str, dict[str, Any]]:
        """The path and the body for the HTTP API."""
        values, body = {"text": self.text}, dict[str, Any](id=self.id, labels={"case": self.id})
        if self.wait is WaitsIn.EVENT:
            return f"tenants/{self.name}/events", body | {"type": "drill.sent", "data": values}
        if self.wait in SCHEDULED:
            body["send_at"] = datetime.fromtimestamp(
                int(first_made) + self.seconds, UTC
            ).isoformat()
        if self.wait in _AS_SMS:
            body |= {"channel": "sms", "recipient": self.recipient, "body": self.text}
            return "notifications", body
        timed = {WaitsIn.DIGEST: f"digest-{self.seconds}", WaitsIn.STEP: f"steps-{self.seconds}"}
        body |= {"template": timed.get(self.wait, "email"), "variables": values}
        if self.wait is WaitsIn.BROADCAST:
            return "broadcasts", body | {"topics": [self.name]}
        return "notifications", body | {"channel": "person", "recipient": self.name}


def disaster_cases() -> list[Case]:
    """After the recovery, each person with a digest also gets a new item for it."""
    earlier = product(WaitsIn, (Phase.BEFORE, Phase.AFTER), Fate)
    later = product(WaitsIn, [Phase.RECOVERED], [Fate.SENT])
    cases = [
        Case(wait=wait, phase=phase, fate=fate, owner=number)
        for number, (wait, phase, fate) in enumerate((*earlier, *later))
        if (wait, fate) != (WaitsIn.EVENT, Fate.ERASED)
        and (wait is not WaitsIn.UNEXPORTED or phase is Phase.AFTER)
        # Workers run after the backup, and empty the queues.
        and (wait, phase, fate) != (WaitsIn.QUEUE, Phase.BEFORE, Fate.WAITS)
    ]
    return cases + [
        replace(each, phase=Phase.RECOVERED)
        for each in cases
        if each.wait is WaitsIn.DIGEST
        and each.phase is not Phase.RECOVERED
        and each.fate is not Fate.ERASED
    ]

"""The people, workflows and runs of the drill ``people``. Pure."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from itertools import cycle, product
from typing import Final

from notify.core.notification import PRIORITIES, Notification
from notify.core.runs import PERSON
from notify.testing.drill.plan import DrillPlan
from notify.testing.drill.traffic import TrafficItem

STEP_SECONDS: Final = 10
"""How long a run waits for the receipt of its SMS."""
CATEGORY: Final = "drill"
_FALLBACK: Final = "fallback"
_DIGEST: Final = "digest"
# Few people share the items, so that many items arrive while a digest closes.
_MIN_READERS: Final = 10
_MAX_ITEMS: Final = 100
_THREADS: Final = 3

_NUMBER: Final = '[variables.number]\ntype = "integer"\nsample = 1\n'
CONFIG_FILES: Final[Mapping[str, str]] = {
    "categories.toml": f'[{CATEGORY}]\ntitle = "Drill"\n',
    f"templates/{_FALLBACK}/template.toml": f'description = "An SMS, else an email."\n{_NUMBER}',
    f"templates/{_FALLBACK}/workflow.toml": f"""
category = "{CATEGORY}"
steps = [
  {{ send = ["sms"], until = "delivered", wait = "{STEP_SECONDS}s" }},
  {{ send = ["email"] }},
]
""",
    f"templates/{_FALLBACK}/sms.txt": "This is run {{ number }} of a drill.",
    f"templates/{_FALLBACK}/subject.txt": "Drill {{ number }}",
    f"templates/{_FALLBACK}/text.txt": "This is run {{ number }} of a drill.",
    f"templates/{_DIGEST}/template.toml": (
        f'description = "A digest."\n{_NUMBER}[variables.thread]\ntype = "integer"\nsample = 1\n'
    ),
    f"templates/{_DIGEST}/workflow.toml": f"""
category = "{CATEGORY}"
digest = {{ wait = "3s", by = "thread", max_items = {_MAX_ITEMS} }}
steps = [{{ send = ["email"] }}]
""",
    f"templates/{_DIGEST}/subject.txt": "{{ count }} in thread {{ thread }}, up to {{ number }}",
    f"templates/{_DIGEST}/text.txt": "{% for item in items %}item {{ item.number }};\n{% endfor %}",
}
"""The files that the drill adds to its configuration, by their paths."""


class RunCase(StrEnum):
    """What happens to a run, or is true of its person."""

    DELIVERED = "SMS delivered"
    UNDELIVERED = "SMS undelivered"
    NO_RECEIPT = "SMS without a receipt"
    REFUSED = "SMS refused"
    NOT_STORED = "person not stored"
    SMS_OFF = "SMS switched off"
    STOPPED = "number suppressed"
    OPTED_OUT = "opted out"
    OPTS_OUT = "opts out after the SMS"
    ITEM = "digest item"
    OPTED_OUT_ITEM = "digest item, opted out"

    @property
    def is_item(self) -> bool:
        return self in (RunCase.ITEM, RunCase.OPTED_OUT_ITEM)


@dataclass(frozen=True, kw_only=True, slots=True)
class PlannedRun(TrafficItem):
    """One run. Its person has the number ``owner``, which only digest items share."""

    run_case: RunCase
    owner: int

    @property
    def person(self) -> str:
        return f"person-{self.owner}"

    @property
    def addresses(self) -> dict[str, str]:
        return {"sms": f"+49170{self.owner:08d}", "email": f"{self.person}@example.com"}

    def notification(self, http_url: str) -> Notification:
        is_item = self.run_case.is_item
        return Notification(
            id=self.id,
            channel=PERSON,
            priority=self.priority,
            recipient=self.person,
            template=_DIGEST if is_item else _FALLBACK,
            data={"number": self.number} | ({"thread": self.number % _THREADS} if is_item else {}),
            to=self.addresses if self.run_case is RunCase.NOT_STORED else {},
        )


def people_traffic(plan: DrillPlan) -> tuple[PlannedRun, ...]:
    """Returns the runs in the order of publishing. Every second one is a digest item."""
    fallbacks = cycle(product(PRIORITIES, (each for each in RunCase if not each.is_item)))
    readers, runs = max(_MIN_READERS, plan.count // _MAX_ITEMS), []
    for number in range(plan.count):
        if number % 2:
            reader = number // 2 % readers
            owner, priority = plan.count + reader, "bulk" if reader % 2 else "normal"
            case = RunCase.ITEM if (reader + 1) % 5 else RunCase.OPTED_OUT_ITEM
        else:
            owner, (priority, case) = number, next(fallbacks)
        runs.append(
            PlannedRun(
                id=f"{plan.application}:{number}",
                number=number,
                channel=PERSON,
                priority=priority,
                fate="accepted",
                run_case=case,
                owner=owner,
            )
        )
    return tuple(runs)


def listed_items(body: str) -> list[int]:
    """Returns the numbers of the items in the text of a digest's email."""
    return [int(each) for each in re.findall(r"item (\d+);", body)]

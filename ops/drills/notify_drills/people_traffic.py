"""The people, workflows and runs of the drill ``people``. Pure."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from itertools import cycle, product
from pathlib import PurePath
from typing import Final

from notify.core.notification import PRIORITIES, Notification
from notify.core.workflows.runs import PERSON
from notify.templates.packing import pack, version_of
from notify.testing.sandbox.push import example_device
from notify_drills.plan import DrillPlan
from notify_drills.traffic import TrafficItem

STEP_SECONDS: Final = 10
"""How long a run waits for the receipt of its SMS."""
CATEGORY: Final = "drill"
ANNOUNCEMENT: Final = "announcement"
"""The workflow of the drill ``broadcast``."""
_FALLBACK: Final = "fallback"
_DIGEST: Final = "digest"
_PUSH: Final = "push"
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
    f"templates/{_PUSH}/template.toml": f'description = "A push, else an email."\n{_NUMBER}',
    f"templates/{_PUSH}/workflow.toml": f"""
category = "{CATEGORY}"
steps = [{{ send = ["push"], wait = "{3 * STEP_SECONDS}s" }}, {{ send = ["email"] }}]
""",
    f"templates/{_PUSH}/push.txt": "This is run {{ number }} of a drill.",
    f"templates/{_PUSH}/subject.txt": "Drill {{ number }}",
    f"templates/{_PUSH}/text.txt": "This is run {{ number }} of a drill.",
    f"templates/{ANNOUNCEMENT}/template.toml": 'description = "An email to everybody."\n',
    f"templates/{ANNOUNCEMENT}/workflow.toml": (
        f'category = "{CATEGORY}"\nsteps = [{{ send = ["email"] }}]\n'
    ),
    f"templates/{ANNOUNCEMENT}/subject.txt": "Drill",
    f"templates/{ANNOUNCEMENT}/text.txt": "This is a broadcast of a drill.",
}
"""The files that the drill adds to its configuration, by their paths."""
_REQUIRED: Final = '[variables.added]\ntype = "line"\nsample = "a"\n'
_EDITS: Final[Sequence[Mapping[str, str]]] = (
    {"subject.txt": ", reworded"},
    {"subject.txt": " {{ added }}", "template.toml": _REQUIRED},
    {"subject.txt": " {{ broken"},
    {},
)


def edited_files(edit: int) -> dict[str, str]:
    """``CONFIG_FILES`` after so many edits: new wording, a required variable, an error, none."""
    added = _EDITS[(edit - 1) % len(_EDITS)]
    return {path: text + added.get(PurePath(path).name, "") for path, text in CONFIG_FILES.items()}


@cache
def _accepted_with(workflow: str) -> tuple[str, str]:
    """The version and the packed files that an application has checked its runs against."""
    folder = PurePath("templates", workflow)
    paths = {PurePath(path): text for path, text in CONFIG_FILES.items()}
    texts = {path.name: text for path, text in paths.items() if path.parent == folder}
    return version_of(texts), pack(texts)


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
    ERASED = "erased after the SMS"
    DEVICE_MOVES = "device moves during retries"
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

    @property
    def device(self) -> str:
        return example_device("android", self.person)

    def notification(self, http_url: str) -> Notification:
        is_item = self.run_case.is_item
        moves = self.run_case is RunCase.DEVICE_MOVES
        workflow = _DIGEST if is_item else _PUSH if moves else _FALLBACK
        version, files = _accepted_with(workflow)
        return Notification(
            id=self.id,
            channel=PERSON,
            priority=self.priority,
            recipient=self.person,
            template=workflow,
            template_version=version,
            data={"number": self.number} | ({"thread": self.number % _THREADS} if is_item else {}),
            to=self.addresses if self.run_case is RunCase.NOT_STORED else {},
        ).with_template_files(files)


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

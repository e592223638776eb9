"""The demo's part about sequences: the shipped onboarding, which a purchase ends."""

import shutil
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from notify.config.sequences import SEQUENCES_FOLDER, load_sequence, sequence_path
from notify.config.shipped import shipped_config
from notify.core.lifecycle.record import State
from notify.core.workflows.sequences import AcknowledgedBy
from notify.intake.sequences.request import SequenceRequest
from notify.lookup.sequence_status import find_plan, sequence_status
from notify.operations.people.people import People
from notify.operations.sequences.ending import acknowledge
from notify.operations.sequences.starting import start_sequence
from notify.schedules.store import Schedules
from notify.stores import Stores

TRIAL: Final = "people:trial"
_SHIPPED: Final = "onboarding"
_OWN: Final = f"demo-{_SHIPPED}"
_WORKFLOW: Final = 'category = "demo"\nsteps = [{ send = ["email"] }]\n'


def write_sequence_config(source: Path, config: Path) -> None:
    """Copies the shipped sequence with its workflows, and links the sequences of ``source``."""
    shipped, folder = shipped_config(), config / SEQUENCES_FOLDER
    for step in load_sequence(shipped, _SHIPPED).steps:
        copy = config / "templates" / f"demo-{step.workflow}"
        shutil.copytree(shipped / "templates" / step.workflow, copy)
        (copy / "workflow.toml").write_text(_WORKFLOW, encoding="utf-8")
    text = sequence_path(shipped, _SHIPPED).read_text(encoding="utf-8")
    folder.mkdir()
    text = text.replace('workflow = "', 'workflow = "demo-')
    sequence_path(config, _OWN).write_text(text, encoding="utf-8")
    for path in source.absolute().glob(f"{SEQUENCES_FOLDER}/*.toml"):
        if not (folder / path.name).exists():
            (folder / path.name).symlink_to(path)


class TrialStory:
    """Starts Gao's onboarding, and ends it once the first email has arrived."""

    def __init__(self, stores: Stores, announce: Callable[[str], None]) -> None:
        self._stores = stores
        self._announce = announce
        self.stopped = 0
        """The steps that the purchase has cancelled."""

    def start(self) -> None:
        People.on(self._stores, by="demo").put("gao", email="gao@people.example.com")
        variables = {"trial_ends": datetime.now(UTC).date() + timedelta(days=14)}
        request = SequenceRequest(id=TRIAL, sequence=_OWN, person="gao", variables=variables)
        with Schedules(self._stores.settings) as schedules:
            plan = start_sequence(request, self._stores, schedules).plan
        later = " and ".join(f"{each.at:%-d %B}" for each in plan.steps[1:])
        self._announce(f"sequence: Gao has begun a trial; emails are due now, and on {later}")

    def purchase(self) -> None:
        stores = self._stores
        with Schedules(stores.settings) as schedules:
            plan = find_plan(TRIAL, stores)
            plan = acknowledge(plan, stores, schedules, how=AcknowledgedBy.COMMAND, by="demo")
            later = sequence_status(plan, stores, schedules).steps[1:]
        self.stopped = sum(each.state is State.CANCELLED for each in later)
        self._announce(f"sequence: Gao has bought a plan, which cancels {self.stopped} emails")
